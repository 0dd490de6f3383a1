//! Tests of `--default-acl` and `--hide-credentials`, and of keys that are given instead of a path.

use std::process::Command;

use pinfold_server::Server;
use pinfold_testkit::certificates::{Authority, write};

use super::znodes::{stderr_of, stdout_of};
use super::{pinfold, server, text};

/// Runs a command as a user whose znodes are private, and returns its standard output.
fn as_alice(server: &Server, args: &[&str]) -> String {
    let mut command = pinfold(server, args);
    command.env("PINFOLD_AUTH", "digest:alice:secret").env("PINFOLD_DEFAULT_ACL", "auth::cdrwa");
    let output = command.env("PINFOLD_TLS_PASSWORD", "secret").output().unwrap();
    assert!(output.status.success(), "{args:?}: {output:?}");
    text(&output.stdout).to_owned()
}

#[test]
fn default_acl_applies_to_every_created_znode() {
    let server = server();
    for args in [
        &["create", "/team"][..],
        &["queue", "submit", "/team/q", "x"],
        &["queue", "work", "/team/q", "--tasks", "1", "--", "cat"],
        &["queue", "schedule", "add", "/team/q", "yearly", "x", "--cron", "@yearly"],
        &["lock", "/team/locks/a", "--", "true"],
        &["elect", "/team/leader", "--", "true"],
    ] {
        as_alice(&server, args);
    }
    let exported = as_alice(&server, &["export", "/team"]);
    assert!(exported.lines().all(|line| line.contains(r#""acl":["digest:alice:"#)), "{exported}");
    assert!(stderr_of(&server, &["queue", "submit", "/team/q", "x"]).contains("NO_AUTH"));
    as_alice(&server, &["create", "/public", "", "world:anyone:r"]);
    assert_eq!(as_alice(&server, &["acl", "/public"]), "world:anyone:r\n");
    let invalid = stderr_of(&server, &["create", "/a", "--default-acl", "alice"]);
    assert!(invalid.contains("--default-acl: invalid ACL entry"), "{invalid}");
}

#[test]
fn quota_below_a_private_znode_is_readable_but_not_writable() {
    let server = server();
    let operator = "--auth=digest:operator:secret";
    stdout_of(&server, &["acl", "/zookeeper/quota", "auth::cdrwa", operator]);
    stdout_of(&server, &["create", "/team"]);
    stdout_of(&server, &["quota", "/team", "-N", "5", operator]);

    let limits = "/zookeeper/quota/team/zookeeper_limits";
    assert!(stdout_of(&server, &["get", limits]).contains("countHardLimit=5"));
    assert!(stderr_of(&server, &["set", limits, ""]).contains("NO_AUTH"));
}

#[test]
fn programs_inherit_credentials_unless_they_are_hidden() {
    let server = server();
    let program = ["--", "sh", "-c", "env | grep -c '^PINFOLD_.*secret'; true"];
    for (flags, count) in [(&[][..], "2\n"), (&["--hide-credentials"], "0\n")] {
        for command in [["lock", "/lock"], ["elect", "/leader"]] {
            assert_eq!(as_alice(&server, &[&command, flags, &program].concat()), count);
        }
        let task = as_alice(&server, &["queue", "submit", "/q", "x"]);
        as_alice(&server, &[&["queue", "work", "/q", "--tasks", "1"], flags, &program].concat());
        assert_eq!(as_alice(&server, &["queue", "show", "/q", task.trim()]), count);
    }
}

#[test]
fn key_that_is_given_instead_of_its_path_is_not_printed() {
    let server = server();
    let key = "-----BEGIN PRIVATE KEY-----\nhunter2\n-----END PRIVATE KEY-----\n";
    let dir = tempfile::tempdir().unwrap();
    let cert = write(dir.path(), "cert.pem", &Authority::new("CA").issue("client").certificate);
    let assert_hidden = |command: &mut Command, expected: &str| {
        let output = command.output().unwrap();
        let printed = [text(&output.stdout), text(&output.stderr)].concat();
        assert!(printed.contains(expected) && !printed.contains("hunter2"), "{printed}");
    };

    for variable in ["PINFOLD_TLS_CA", "PINFOLD_TLS_CERT", "PINFOLD_TLS_KEY"] {
        for (args, expected) in [(["ls", "/"], "not a path"), (["ls", "--help"], variable)] {
            let mut command = pinfold(&server, &args);
            assert_hidden(command.env("PINFOLD_TLS_CERT", &cert).env(variable, key), expected);
        }
    }
    assert_hidden(&mut pinfold(&server, &["ls", "/", "--tls-key", key]), "-----BEGIN ...");

    let mut serve = pinfold(&server, &["serve", "--listen-secure=127.0.0.1:0"]);
    serve.args(["--listen=127.0.0.1:0", "--data-dir"]).arg(dir.path().join("data"));
    assert_hidden(serve.arg(format!("-Dssl.keyStore.location={key}")), "not a path");
}
