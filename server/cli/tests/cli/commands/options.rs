//! Tests of options given on the command line, in environment variables and in files.

use std::process::Stdio;

use pinfold_proto::records::{CreateRequest, CreateResponse};
use pinfold_proto::{Acl, OpCode};
use pinfold_testkit::{RawClient, wire};

use crate::commands::{pinfold, run, server, text};

#[test]
fn credentials_are_read_from_a_variable_or_a_file() {
    let server = server();
    // The ACL contains ZooKeeper's digest of `ann:sesame`.
    let mut client = RawClient::connect(&server.address());
    let acl = vec![Acl::new(31, "digest", "ann:e0/UbRUWA/yp14hg1Vp2sckqKYo=")];
    let closed = CreateRequest { acl, ..wire::create("/closed", "", 0) };
    client.ask::<CreateResponse>(OpCode::Create, &closed);
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str, content: &str| {
        let path = directory.path().join(name);
        std::fs::write(&path, content).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let credentials = path("auth", "\ndigest:ann:sesame\n");
    let hosts = path("hosts", &format!("{}\n", server.address()));
    let lock = |options: &[&str], auth: Option<&str>| {
        let args = [&["lock", "/closed/lock", "--no-wait"], options, &["--", "true"]].concat();
        let mut command = pinfold(&server, &args);
        command.env("PINFOLD_HOSTS", format!("@{hosts}"));
        if let Some(auth) = auth {
            command.env("PINFOLD_AUTH", auth);
        }
        command.output().unwrap().status.code()
    };
    assert_eq!(lock(&[], None), Some(125));
    assert_eq!(lock(&["--auth", "digest:ann:sesame"], None), Some(0));
    assert_eq!(lock(&["--auth", &format!("@{credentials}")], None), Some(0));
    assert_eq!(lock(&["--auth-file", &credentials], None), Some(0));
    assert_eq!(lock(&[], Some("digest:bob:other\ndigest:ann:sesame")), Some(0));
    assert_eq!(lock(&[], Some(&format!("@{credentials}"))), Some(0));
}

#[test]
fn credentials_never_appear_in_output() {
    let server = server();
    for (args, expected) in [
        (&["lock", "/lock", "--", "true"][..], "digest:USER:PASSWORD"),
        (&["lock", "--help"], "PINFOLD_AUTH"),
        (&["lock", "--no-such-option"], "--no-such-option"),
    ] {
        let mut command = pinfold(&server, args);
        command.env("PINFOLD_AUTH", "sesame").env("PINFOLD_LOG", "trace");
        let result = command.output().unwrap();
        let output = format!("{}{}", text(&result.stdout), text(&result.stderr));
        assert!(output.contains(expected) && !output.contains("sesame"), "{args:?}: {output}");
    }
}

#[test]
fn mistyped_option_gets_a_suggestion() {
    let server = server();
    for (args, suggestion) in [
        (&["lock", "/lock", "--nowait", "--", "true"][..], "--no-wait"),
        (&["elect", "/election", "--piority", "1", "--", "true"], "--priority"),
        (&["queue", "submit", "/q", "p", "--max-attempt", "1"], "--max-attempts"),
        (&["queue", "sumbit", "/q", "p"], "submit"),
        (&["lock", "/lock", "--wait", "5", "--", "true"], "5s"),
    ] {
        let rejected = run(&server, args);
        assert_eq!(rejected.status.code(), Some(2), "{args:?}: {rejected:?}");
        assert!(text(&rejected.stderr).contains(suggestion), "{args:?}: {rejected:?}");
    }
}

#[test]
fn errors_name_the_path_as_it_was_typed() {
    let server = server();
    let output = |args: &[&str]| {
        let mut command = pinfold(&server, args);
        command.env("PINFOLD_HOSTS", format!("{}/app/jobs", server.address()));
        let result = command.output().unwrap();
        assert_eq!(result.status.code(), Some(125), "{args:?}: {result:?}");
        text(&result.stderr).to_owned()
    };
    let missing = output(&["queue", "replay", "/q/", "t-0000000007"]);
    assert!(missing.contains("pinfold: /q/: the chroot /app/jobs given in"), "{missing}");
    let mut client = RawClient::connect(&server.address());
    client.create("/app", "");
    client.create("/app/jobs", "");
    assert_eq!(
        output(&["queue", "replay", "/q/", "t-0000000007"]).split(": ").nth(1),
        Some("/q/"),
        "the path must appear as it was typed"
    );
    for args in [["lock", "locks/a", "--", "true"], ["elect", "locks/a", "--", "true"]] {
        let reason = "invalid path \"locks/a\": it must start with '/'";
        assert_eq!(output(&args), format!("pinfold: {reason}\n"));
    }
}

#[test]
fn submit_replay_and_drain_print_json() {
    let server = server();
    let json = |args: &[&str]| -> serde_json::Value {
        let printed = run(&server, &[&["queue"], args, &["--json"]].concat());
        serde_json::from_slice(&printed.stdout).unwrap()
    };
    let submitted = json(&["submit", "/q", "p"]);
    let task = submitted["task"].as_str().unwrap();
    assert!(task.starts_with("t-"), "{task}");
    assert_eq!(run(&server, &["queue", "cancel", "/q", task]).status.code(), Some(0));
    let replayed = json(&["replay", "/q", task]);
    assert!(replayed["task"].as_str().unwrap() > task, "{replayed}");
    let replayed = replayed["task"].as_str().unwrap();
    assert_eq!(run(&server, &["queue", "cancel", "/q", replayed]).status.code(), Some(0));
    assert_eq!(json(&["drain", "/q"])["waiting"], 0);
}

#[test]
fn help_wraps_to_the_terminal_width() {
    let server = server();
    for args in [
        &["serve", "--help"][..],
        &["lock", "--help"],
        &["queue", "submit", "--help"],
        &["log", "dump", "--help"],
    ] {
        for width in [60, 100] {
            let mut command = pinfold(&server, args);
            command.env("COLUMNS", width.to_string()).stderr(Stdio::null());
            let help = command.output().unwrap().stdout;
            let longest = text(&help).lines().map(|line| line.chars().count()).max().unwrap();
            assert!(longest <= width && longest > width - 15, "{args:?}: {longest} of {width}");
        }
    }
}

#[test]
fn errors_name_the_flag_instead_of_the_client_option() {
    let output = run(&server(), &["ls", "/", "--tls-ca", "/missing.pem"]);
    assert!(text(&output.stderr).contains("cannot use --tls-ca /missing.pem"), "{output:?}");
}

#[test]
fn remove_when_empty_deletes_the_znode_of_a_lock_or_election() {
    let server = server();
    for args in [
        &["lock", "/jobs/exclusive"][..],
        &["lock", "/jobs/shared", "--read"],
        &["lock", "/jobs/semaphore", "--permits", "2"],
        &["elect", "/jobs/election"],
    ] {
        let output = run(&server, &[args, &["--remove-when-empty", "--", "true"]].concat());
        assert!(output.status.success(), "{output:?}");
        assert_eq!(text(&run(&server, &["ls", "/jobs"]).stdout), "", "{args:?}");
    }
}

#[test]
fn chroot_after_each_address_is_refused_with_its_correct_form() {
    let server = server();
    let address = server.address();
    let output = run(&server, &["ls", "/", "--hosts", &format!("{address}/app;{address}/app")]);

    assert_eq!(output.status.code(), Some(125));
    let advice = format!("give the chroot once, at the end, as in {address},{address}/app;");
    assert!(text(&output.stderr).contains(&advice), "{output:?}");
}
