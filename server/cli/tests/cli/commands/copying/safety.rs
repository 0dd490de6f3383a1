//! Tests that `follow` and `import` destroy nothing, and check a copy before they start it.

use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

use pinfold_client::{Acl, Client, CreateMode, Options};
use pinfold_proto::ErrorCode;
use pinfold_server::Server;
use pinfold_server::log_store::adopt;
use pinfold_state::StateMachine;
use pinfold_storage::{DataDir, OsFileSystem};
use pinfold_testkit::RawClient;
use pinfold_testkit::ensemble::Ensemble;
use pinfold_testkit::relay::Relay;

use super::super::znodes::{stderr_of, stdout_of};
use super::super::{Running, pinfold, run, server, text};
use super::{AUTH, OPEN, finish, import, populate, wait_for};

fn follow(target: &Server, source: &str, flags: &[&str]) -> Running {
    let mut command = pinfold(target, &["follow", source, "--session-timeout", "4s", AUTH]);
    command.args(flags).stderr(Stdio::piped());
    let mut following = Running::start(command);
    assert!(following.line().starts_with("the copy is complete"));
    following
}

/// Waits until `follow` fails, and checks its message.
fn expect_failure(mut following: Running, reason: &str) {
    let mut error = String::new();
    following.child.stderr.take().unwrap().read_to_string(&mut error).unwrap();
    assert!(following.status() == Some(125) && error.contains(reason), "{error}");
}

fn offline(directory: &Path, line: &str) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
    let output = command.current_dir(directory).args(line.split(' ')).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// Follows a source that has the backup `backup` and one more znode. Then `replace` creates the
/// directory `next`, on which the source returns.
fn stops_when_the_source_returns_with(replace: fn(&Path), reason: &str) {
    let scratch = tempfile::tempdir().unwrap();
    let new = server();
    let at = |name: &str| Server::builder().data_dir(scratch.path().join(name));
    let old = at("data").start().unwrap();
    populate(&old);
    offline(scratch.path(), "backup data backup");
    let address = old.address();
    let following = follow(&new, &old.address(), &[]);
    stdout_of(&old, &["create", "/app/late"]);
    wait_for(&new, "/app/late");
    let copied = stdout_of(&new, &["export", "/"]);
    replace(scratch.path());
    old.stop().unwrap();
    let _returned = at("next").listen(&address).start().unwrap();
    expect_failure(following, reason);
    assert_eq!(stdout_of(&new, &["export", "/"]), copied);
}

#[test]
fn follow_stops_when_the_source_returns_empty() {
    stops_when_the_source_returns_with(|_| {}, "has lost data or was replaced");
}

#[test]
fn follow_stops_when_a_new_source_has_a_higher_zxid() {
    let replace = |scratch: &Path| {
        let other = Server::builder().data_dir(scratch.join("next")).start().unwrap();
        let mut client = RawClient::connect(&other.address());
        for _ in 0..100 {
            client.set("/", "");
        }
        client.create("/app", "");
    };
    stops_when_the_source_returns_with(replace, "/ has lost a change of its children");
}

#[test]
fn follow_stops_when_the_source_is_restored() {
    let restore = |scratch: &Path| offline(scratch, "restore backup next");
    stops_when_the_source_returns_with(restore, "was restored from a backup");
}

/// Starts a server that has been restored from `state`, and whose zxid is at least the clock's.
fn restored(directory: &Path, state: &StateMachine) -> Server {
    let claim = DataDir::claim_to_restore(Arc::new(OsFileSystem), directory, None).unwrap();
    adopt(claim, 1, state).unwrap();
    Server::builder().data_dir(directory).start().unwrap()
}

#[test]
fn stopping_follow_fails_if_the_target_cannot_advance_its_zxid() {
    // A target advances its zxid only as far as the clock.
    const YEAR_2100_MS: i64 = 4_102_444_800_000;
    let mut state = StateMachine::new();
    state.begin_history(YEAR_2100_MS);
    let data = tempfile::tempdir().unwrap();
    let old = restored(data.path(), &state);

    let new = server();
    let mut following = follow(&new, &old.address(), &[]);
    stdout_of(&old, &["create", "/late", "whole"]);
    following.signal("-INT");
    assert_eq!(following.rest(), "", "clients must not be told to switch");
    expect_failure(following, "the copy is complete, but fencing tokens would go backwards");
    assert_eq!(RawClient::connect(&new.address()).get("/late", false).0.unwrap(), "whole");
}

#[test]
fn follow_advances_the_zxid_while_a_member_is_down() {
    let data = tempfile::tempdir().unwrap();
    let old = restored(data.path(), &StateMachine::new());

    // After its restart, the first server has never heard from the stopped one.
    let mut ensemble = Ensemble::of(3);
    ensemble.stop(2);
    ensemble.stop(0);
    ensemble.start(0);
    ensemble.connect(0);
    finish(follow(ensemble.servers[0].as_ref().unwrap(), &old.address(), &[]));
}

#[test]
fn follow_copies_the_deletions_that_it_missed() {
    let old = server();
    let new = server();
    for path in ["/a", "/a/b", "/c"] {
        stdout_of(&old, &["create", path]);
    }
    let relay = Relay::to(&old.address()).unwrap();
    let following = follow(&new, relay.address(), &[]);
    relay.close();
    for args in [&["delete", "-r", "/a"][..], &["delete", "/c"], &["create", "/c", "new"]] {
        stdout_of(&old, args);
    }
    relay.open();
    finish(following);
    assert_eq!(stdout_of(&new, &["export", "/"]), stdout_of(&old, &["export", "/"]));
}

#[test]
fn stopping_follow_keeps_the_changes_of_other_clients() {
    let old = server();
    populate(&old);
    for (change, reason) in [
        (&["set", "/app", "early"][..], "/app: another client has changed"),
        (&["acl", "/app", "world:anyone:cdra"], "/app: another client has changed"),
        (&["create", "/other"], "/other: another client has created"),
        (&["delete", "/app/queue"], "/app/queue: another client has deleted"),
    ] {
        let new = server();
        let following = follow(&new, &old.address(), &["--overwrite"]);
        stdout_of(&new, change);
        let changed = stdout_of(&new, &["export", "/"]);
        following.signal("-TERM");
        expect_failure(following, reason);
        assert_eq!(stdout_of(&new, &["export", "/"]), changed);
    }
}

#[test]
fn follow_stops_before_it_overwrites_another_client() {
    for (theirs, ours) in [
        (&["set", "/app", "theirs"][..], &["set", "/app", "ours"][..]),
        (&["set", "/app", "theirs"], &["delete", "/app"]),
        (&["create", "/app/theirs"], &["delete", "/app"]),
    ] {
        let old = server();
        let new = server();
        stdout_of(&old, &["create", "/app"]);
        let following = follow(&new, &old.address(), &[]);
        stdout_of(&new, theirs);
        let changed = stdout_of(&new, &["export", "/"]);
        stdout_of(&old, ours);
        expect_failure(following, "another client has");
        assert_eq!(stdout_of(&new, &["export", "/"]), changed);
    }
}

#[test]
fn follow_continues_when_znodes_expire_on_the_target() {
    let old = server();
    let builder = Server::builder();
    let new = builder.property("znode.container.checkIntervalMs", "50").unwrap().start().unwrap();
    let mut writer = RawClient::connect(&old.address());
    let mut reader = RawClient::connect(&new.address());
    for path in ["/idle", "/locks", "/locks/one"] {
        writer.create(path, "");
        stdout_of(&new, &["create", "-c", path]);
    }
    let leaves = ["/idle/held", "/locks/one/held"];
    for path in leaves {
        writer.create(path, "");
        reader.create(path, "");
    }
    let following = follow(&new, &old.address(), &["--overwrite"]);
    for path in leaves {
        writer.delete(path);
    }
    for path in ["/idle", "/locks"] {
        while reader.exists(path, true) == ErrorCode::Ok {
            reader.event();
        }
    }
    writer.create("/locks/one/next", "");
    wait_for(&new, "/locks/one/next");
    finish(following);
    // The counter of the root is higher on the target, where its children were created twice.
    for path in ["/idle", "/locks"] {
        assert_eq!(stdout_of(&new, &["export", path]), stdout_of(&old, &["export", path]));
    }
}

#[test]
fn overwrite_updates_read_only_znodes() {
    let old = server();
    let new = server();
    stdout_of(&old, &["create", "/locked", "one", "world:anyone:ra"]);
    stdout_of(&old, &["create", "/fixed", "one", "world:anyone:r"]);
    stdout_of(&new, &["follow", &old.address(), "--once"]);
    for args in [
        &["acl", "/locked", "world:anyone:cdrwa"][..],
        &["set", "/locked", "two"],
        &["create", "/locked/child"],
        &["acl", "/locked", "world:anyone:ra"],
        &["delete", "/fixed"],
        &["create", "/fixed", "two", "world:anyone:r"],
    ] {
        stdout_of(&old, args);
    }
    finish(follow(&new, &old.address(), &["--overwrite"]));
    assert_eq!(stdout_of(&new, &["export", "/"]), stdout_of(&old, &["export", "/"]));
}

#[test]
fn import_overwrites_a_znode_that_it_may_not_read() {
    let server = server();
    stdout_of(&server, &["create", "/to", "old", "world:anyone:wa"]);
    let input = r#"{"path":"","acl":["world:anyone:wa"],"data":"new"}"#;
    import(&server, input, &["--overwrite"]).unwrap();
    stdout_of(&server, &["acl", "/to", "world:anyone:r"]);
    assert_eq!(RawClient::connect(&server.address()).get("/to", false).0.unwrap(), "new");
}

#[test]
fn copy_of_a_read_only_parent_asks_for_credentials_before_its_first_write() {
    let (old, new) = (server(), server());
    populate(&old);
    let refusals = [
        import(&new, stdout_of(&old, &["export", "/app"]), &[]).unwrap_err(),
        stderr_of(&new, &["follow", &old.address(), "--once"]),
    ];
    for refusal in refusals {
        assert!(refusal.contains("/sealed: NO_AUTH") && refusal.contains("--auth"), "{refusal}");
    }
    assert_eq!(stdout_of(&new, &["ls", "/"]), "zookeeper\n");
}

#[test]
fn interrupted_import_with_credentials_admits_only_their_owner() {
    let server = Server::builder().property("enforceQuota", "true").unwrap().start().unwrap();
    let lines =
        ["", "/a", "/b"].map(|path| format!(r#"{{"path":"{path}","acl":["world:anyone:r"]}}"#));
    let input = lines.join("\n");
    let flags = ["--overwrite", "--auth", "digest:alice:secret"];
    stdout_of(&server, &["create", "/to"]);
    stdout_of(&server, &["quota", "/to", "-N", "2"]);
    assert!(import(&server, &input, &flags).unwrap_err().contains("QUOTA_EXCEEDED"));
    assert_eq!(stdout_of(&server, &["acl", "/to"]), "world:anyone:r\ndigest:alice:x:cdrwa\n");
    stdout_of(&server, &["delete", "-r", "/zookeeper/quota/to"]);
    import(&server, &input, &flags).unwrap();
    assert_eq!(stdout_of(&server, &["acl", "/to"]), "world:anyone:r\n");
    assert_eq!(stdout_of(&server, &["ls", "/to"]), "a\nb\n");
}

#[test]
fn import_checks_the_target_before_it_changes_anything() {
    let server = server();
    stdout_of(&server, &["create", "/to", "old"]);
    // Unlike a raw session, this client sends heartbeats, so its znode outlasts slow imports.
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let holder = runtime.block_on(Client::connect(Options::new(server.address()))).unwrap();
    let held = holder.create("/to/held", "", CreateMode::Ephemeral, &Acl::client_default());
    runtime.block_on(held).unwrap();
    let before = stdout_of(&server, &["export", "/"]);
    let large = "x".repeat(1_048_560);
    for (lines, reason) in [
        (format!(r#"{{"path":"/held",{OPEN}}}"#), "/to/held: the target has an ephemeral znode"),
        (format!(r#"{{"path":"/z","data":"{large}",{OPEN}}}"#), "/to/z: writing the data takes"),
        (r#"{"path":"/z","acl":["ip:nowhere:r"]}"#.to_owned(), "/to/z: INVALID_ACL"),
        (r#"{"path":"/z","acl":["ip:192.0.2.1:cdr"],"sequence":9}"#.to_owned(), "/to/z: NO_AUTH"),
        (format!(r#"{{"path":"/z",{OPEN},"format":3}}"#), "line 2: the export has format 3"),
    ] {
        let input = format!("{{\"path\":\"\",\"data\":\"new\",{OPEN}}}\n{lines}");
        let error = import(&server, input, &["--overwrite"]).unwrap_err();
        assert!(error.contains(reason), "{error}");
        assert_eq!(stdout_of(&server, &["export", "/"]), before);
    }
    assert!(stderr_of(&server, &["export", "/to/held"]).contains("nothing to export"));
}

#[test]
fn import_leaves_out_a_skip_that_would_take_too_long() {
    let server = server();
    let file = tempfile::NamedTempFile::new().unwrap();
    let line = format!(r#"{{"path":"",{OPEN},"sequence":7,"skipped":536000000}}"#);
    std::fs::write(&file, line).unwrap();
    let output = run(&server, &["import", "/to", file.path().to_str().unwrap()]);
    let has_warned = text(&output.stderr).contains("such as /to can reuse sequence numbers");
    assert!(output.status.success() && has_warned, "{output:?}");
    assert_eq!(stdout_of(&server, &["create", "-s", "/to/n-"]), "/to/n-0000000007\n");
}

#[test]
fn filtered_export_is_imported() {
    let server = server();
    populate(&server);
    let exported = stdout_of(&server, &["export", "/app"]);
    let kept = Vec::from_iter(exported.lines().filter(|line| !line.contains("/queue")));
    import(&server, kept.join("\n"), &[AUTH]).unwrap();
    assert_eq!(stdout_of(&server, &["ls", "/to"]), "sealed\n");
}

#[test]
fn follow_rejects_paths_that_belong_to_the_servers() {
    let old = server();
    let new = server();
    for path in ["/services", "/services/zookeeper"] {
        stdout_of(&old, &["create", path]);
    }
    let source = format!("{}/services", old.address());
    let reserved = stderr_of(&new, &["follow", &source, "--once"]);
    assert!(reserved.contains("/zookeeper: the target's servers reserve this path"), "{reserved}");
    stdout_of(&old, &["create", "/services/zookeeper/config"]);
    let hidden = stderr_of(&old, &["export", "/", "--hosts", &source]);
    assert!(hidden.contains("/zookeeper/config: under a chroot"), "{hidden}");
}
