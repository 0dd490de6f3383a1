//! Tests of the znode commands, shell completion and manual pages.

use std::io::Write;
use std::process::Stdio;

use pinfold_server::Server;
use pinfold_testkit::ask;
use serde_json::{Value, json};

use super::{Running, pinfold, run, server, text};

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
fn watch_prints_events_as_they_arrive() {
    let server = server();
    let mut watch = Running::start(pinfold(&server, &["watch", "-R", "/", "--json"]));
    while !ask(&server.address(), "mntr").contains("zk_watch_count\t1\n") {
        std::thread::yield_now();
    }
    stdout_of(&server, &["create", "/new"]);
    let event: Value = serde_json::from_str(&watch.line()).unwrap();
    assert_eq!(event, json!({"event": "NodeCreated", "path": "/new"}));
    watch.signal("-INT");
    assert_eq!(watch.status(), None, "watch must die from SIGINT, so that a shell sees it");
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
