//! Tests of `quota`, `lock ls`, `why`, the ensemble commands and `follow`.

use pinfold_server::Server;
use pinfold_testkit::RawClient;
use pinfold_testkit::ensemble::Ensemble;
use serde_json::{Value, json};

use super::znodes::{stderr_of, stdout_of};
use super::{Running, pinfold, server};

fn object(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

#[test]
fn quota_is_set_enforced_and_deleted() {
    let server = Server::builder().property("enforceQuota", "true").unwrap().start().unwrap();
    stdout_of(&server, &["create", "/app", "1234"]);
    assert!(stderr_of(&server, &["quota", "/app"]).contains("the znode has no quota"));
    assert!(stderr_of(&server, &["quota", "/", "-N", "5"]).contains("cannot have a quota"));
    stdout_of(&server, &["quota", "/app", "-n", "5"]);
    stdout_of(&server, &["quota", "/app", "-N", "2"]);
    let quota = object(&stdout_of(&server, &["quota", "/app", "--json"]));
    assert_eq!((&quota["znodes"], &quota["bytes"]), (&json!(1), &json!(4)), "{quota}");
    assert_eq!((&quota["most_znodes"], &quota["most_znodes_hard"]), (&json!(5), &json!(2)));
    stdout_of(&server, &["create", "/app/one"]);
    assert!(stderr_of(&server, &["create", "/app/two"]).contains("QUOTA_EXCEEDED"));
    stdout_of(&server, &["quota", "/app", "--delete"]);
    stdout_of(&server, &["create", "/app/two"]);
}

#[test]
fn lock_ls_and_why_list_the_holder_and_waiters() {
    let server = server();
    let hold = |path: &str, name: &str| {
        let args = ["lock", path, "--data", name, "--", "sh", "-c", "echo here; sleep 600"];
        Running::start(pinfold(&server, &args))
    };
    let mut first = hold("/lock", "one\u{1b}[2J");
    assert_eq!(first.line(), "here");
    let waiter = hold("/lock", "other");
    let listed = loop {
        let listed = stdout_of(&server, &["lock", "ls", "/lock"]);
        if listed.lines().count() == 2 {
            break listed;
        }
    };
    let lines: Vec<&str> = listed.lines().collect();
    assert!(lines[0].starts_with("has it  since 20") && lines[0].contains("one\\u{1b}[2J"));
    assert!(lines[1].starts_with("waits  since 20") && lines[1].ends_with("other"), "{listed}");
    let why = object(&stdout_of(&server, &["why", "/lock", "--json"]));
    let holder = &why["contenders"][0];
    assert_eq!((&holder["holds"], &why["contenders"][1]["data"]), (&json!(true), &json!("other")));
    let why = object(&stdout_of(&server, &["why", "--json", holder["path"].as_str().unwrap()]));
    assert_eq!(why["session"], holder["session"]);
    assert!(why["client"].as_str().unwrap().starts_with("127.0.0.1:"), "{why}");
    assert!(
        stderr_of(&server, &["lock", "ls", "/none"]).contains("/none: the znode does not exist")
    );
    drop((first, waiter));
}

#[test]
fn ensemble_commands_report_roles_and_remove_a_member() {
    let settings = "reconfigEnabled=true\nskipACL=yes\n4lw.commands.whitelist=*\n";
    let ensemble = Ensemble::with(3, settings);
    // A majority can elect a leader without the third server. A server that has opened a session
    // has its role and the data.
    for index in 0..3 {
        drop(ensemble.connect(index));
    }
    let leader = ensemble.leader();
    let server = ensemble.servers[0].as_ref().unwrap();
    let found = stdout_of(server, &["leader"]);
    assert!(found.starts_with(&format!("{}  127.0.0.1:", leader + 1)), "{found}");
    let members = stdout_of(server, &["members", "--json"]);
    let modes: Vec<Value> = members.lines().map(|line| object(line)["mode"].clone()).collect();
    assert_eq!(modes.iter().filter(|mode| **mode == "follower").count(), 2, "{members}");
    let top = stdout_of(server, &["top", "--count", "2", "--every", "100ms", "--json"]);
    assert_eq!(top.lines().count(), 6);
    assert!(top.lines().all(|line| object(line)["znodes"].is_u64()), "{top}");

    let removed = (1..=3).find(|id| *id != leader + 1 && *id != 1).unwrap().to_string();
    let changed = stdout_of(server, &["reconfig", "--remove", &removed]);
    assert!(!changed.contains(&format!("server.{removed}=")) && changed.contains("version="));
    assert!(stderr_of(server, &["reconfig"]).contains("--add, --remove or --members"));
    assert!(stderr_of(server, &["reconfig", "--add", "nonsense"]).contains("BAD_ARGUMENTS"));
    assert!(stderr_of(server, &["leader", "/none"]).contains("the election has no leader"));
}

#[test]
fn follow_mirrors_changes_until_interrupted() {
    let old = server();
    let new = server();
    for args in [["create", "/app", "one"], ["create", "/app/below", "x"]] {
        stdout_of(&old, &args);
    }
    let mut held = RawClient::connect(&old.address());
    held.create_mode("/held", 1);
    let address = old.address();
    let mut following = Running::start(pinfold(&new, &["follow", &address]));
    assert_eq!(following.line(), "the copy is complete: 3 znodes");
    stdout_of(&old, &["set", "/app", "two"]);
    stdout_of(&old, &["create", "/app/later", "y"]);
    stdout_of(&old, &["delete", "/app/below"]);
    // An ACL change triggers no watch event, so only the final comparison copies it.
    stdout_of(&old, &["acl", "/app/later", "world:anyone:r"]);
    while stdout_of(&new, &["ls", "/app"]) != "later\n" {
        pinfold_testkit::pause();
    }
    following.signal("-INT");
    assert_eq!(following.line(), "both are the same: 3 znodes; clients can switch to the copy");
    assert_eq!(following.status(), Some(0));
    assert_eq!(stdout_of(&new, &["export", "/"]), stdout_of(&old, &["export", "/"]));
    assert_eq!(stdout_of(&new, &["acl", "/app/later"]), "world:anyone:r\n");
    assert!(stderr_of(&new, &["follow", &address]).contains("--overwrite"));
    stdout_of(&new, &["create", "/extra"]);
    stdout_of(&new, &["follow", &address, "--once", "--overwrite"]);
    assert_eq!(stdout_of(&new, &["ls", "/"]), "app\nzookeeper\n");
}
