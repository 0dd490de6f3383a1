//! Tests of the znode commands, shell completion and manual pages.

use std::io::Write;
use std::process::Stdio;

use pinfold_server::Server;
use serde_json::{Value, json};

use super::{pinfold, run, server, text};

/// Runs a command that must succeed and returns its standard output.
pub(super) fn stdout_of(server: &Server, args: &[&str]) -> String {
    let output = run(server, args);
    assert!(output.status.success(), "{args:?}: {}", text(&output.stderr));
    text(&output.stdout).to_owned()
}

/// Runs a command that must fail and returns its standard error.
pub(super) fn stderr_of(server: &Server, args: &[&str]) -> String {
    let output = run(server, args);
    assert!(!output.status.success(), "{args:?}: {}", text(&output.stdout));
    text(&output.stderr).to_owned()
}

#[test]
fn znodes_are_created_read_updated_and_deleted() {
    let server = server();
    assert_eq!(stdout_of(&server, &["create", "/a", "one"]), "/a\n");
    assert_eq!(stdout_of(&server, &["create", "-s", "/a/n-"]), "/a/n-0000000000\n");
    assert_eq!(stdout_of(&server, &["get", "/a"]), "one");
    stdout_of(&server, &["set", "-v", "0", "/a", "two"]);
    assert!(stderr_of(&server, &["set", "-v", "0", "/a", "three"]).contains("/a: BAD_VERSION"));
    let stat = stdout_of(&server, &["get", "-s", "/a"]);
    assert!(stat.starts_with("two\ncZxid = 0x") && stat.contains("\ndataVersion = 1\n"), "{stat}");
    assert_eq!(stdout_of(&server, &["ls", "/"]), "a\nzookeeper\n");
    assert_eq!(stdout_of(&server, &["ls", "-R", "/a"]), "/a\n/a/n-0000000000\n");
    assert_eq!(stdout_of(&server, &["tree", "/a"]), "/a (3 bytes)\n  n-0000000000 (0 bytes)\n");
    let listed: Value = serde_json::from_str(&stdout_of(&server, &["ls", "--json", "/a"])).unwrap();
    assert_eq!(listed, json!({"path": "/a", "children": ["n-0000000000"]}));
    stdout_of(&server, &["acl", "/a/n-0000000000", "world:anyone:ra"]);
    assert_eq!(stdout_of(&server, &["acl", "/a/n-0000000000"]), "world:anyone:ra\n");
    assert!(stderr_of(&server, &["delete", "/a"]).contains("NOT_EMPTY"));
    assert!(stderr_of(&server, &["delete", "-r", "/"]).contains("cannot be deleted"));
    stdout_of(&server, &["delete", "-r", "/a"]);
    assert!(stderr_of(&server, &["get", "/a"]).contains("/a: NO_NODE"));
}

#[test]
fn subtree_round_trips_through_export_and_import() {
    let server = server();
    let directory = tempfile::tempdir().unwrap();
    let path_of = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    let valid = path_of("whole");
    let broken = path_of("broken");
    stdout_of(&server, &["create", "/from", "text\n\u{1b}[2J"]);
    let mut binary = pinfold(&server, &["create", "/from/b", "-"]);
    let mut binary = binary.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    binary.stdin.take().unwrap().write_all(&[0xff, 0, 1]).unwrap();
    assert!(binary.wait().unwrap().success());
    stdout_of(&server, &["create", "/from/b/c", "", "world:anyone:r"]);

    let exported = stdout_of(&server, &["export", "/from"]);
    assert_eq!(exported.lines().count(), 3, "{exported}");
    std::fs::write(&valid, &exported).unwrap();
    std::fs::write(&broken, exported.clone() + "{").unwrap();
    assert!(stderr_of(&server, &["import", "/to", &broken]).contains("broken, line 4"));
    assert!(stderr_of(&server, &["import", "/from", &valid]).contains("--overwrite"));
    assert_eq!(
        stdout_of(&server, &["ls", "/"]),
        "from\nzookeeper\n",
        "a failed import must not change the tree"
    );
    stdout_of(&server, &["import", "/to", &valid]);
    assert_eq!(stdout_of(&server, &["export", "/to"]), exported);
    assert_eq!(stdout_of(&server, &["get", "/to"]), "text\n\u{1b}[2J");
}

#[test]
fn commands_that_overwrite_or_delete_refuse_a_final_slash() {
    let server = server();
    stdout_of(&server, &["create", "/tenants/", "kept"]);
    stdout_of(&server, &["create", "/tenants/a"]);
    stdout_of(&server, &["quota", "/tenants", "-n", "9"]);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, stdout_of(&server, &["export", "/tenants/a/"])).unwrap();
    let read_all =
        || ["export", "acl", "quota"].map(|read| stdout_of(&server, &[read, "/tenants/"]));
    let before = read_all();

    for args in [
        &["delete", "-r", "/tenants/"][..],
        &["delete", "/tenants/a/"],
        &["set", "/tenants/", "new"],
        &["acl", "/tenants/", "world:anyone:r"],
        &["quota", "/tenants/", "-n", "1"],
        &["quota", "/tenants/", "--delete"],
        &["import", "/tenants/", file.path().to_str().unwrap(), "--overwrite"],
    ] {
        assert!(stderr_of(&server, args).contains("remove the slash"), "{args:?}");
    }
    let source = super::server();
    stdout_of(&source, &["create", "/other"]);
    let target = format!("{}/tenants/", server.address());
    let follow = ["follow", &source.address(), "--once", "--overwrite", "--hosts", &target];
    assert!(stderr_of(&server, &follow).contains("invalid connect string"));

    assert_eq!(read_all(), before);
    stdout_of(&server, &["set", "/", "root"]);
}

#[test]
fn completion_scripts_and_manual_pages_are_generated() {
    let server = server();
    for shell in ["bash", "zsh", "fish"] {
        assert!(stdout_of(&server, &["completion", shell]).contains("hand-over"), "{shell}");
    }
    assert!(stdout_of(&server, &["manual"]).contains(".TH"));
    assert!(stdout_of(&server, &["manual", "queue", "submit"]).contains("submit"));
    assert!(stderr_of(&server, &["manual", "nonsense"]).contains("nonsense"));
}
