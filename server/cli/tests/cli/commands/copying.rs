//! Tests that `follow`, `export` and `import` make complete copies.

mod jobs;
mod safety;

use std::process::Stdio;

use pinfold_proto::{CreateMode, ErrorCode, MultiOp};
use pinfold_server::Server;
use pinfold_testkit::ensemble::Ensemble;
use pinfold_testkit::relay::Relay;
use pinfold_testkit::wire;
use pinfold_testkit::{RawClient, wait_until};

use super::znodes::{stderr_of, stdout_of};
use super::{Running, pinfold, run, server, text};

/// The credentials without which a copy cannot fill a read-only znode.
const AUTH: &str = "--auth=digest:copier:secret";
const OPEN: &str = r#""acl":["world:anyone:cdrwa"]"#;

fn create_sequential(client: &mut RawClient, prefix: &str) -> String {
    client.create_mode(prefix, CreateMode::PersistentSequential.flags())
}

/// Creates `/app/queue`, whose counter is 5 although it has no children, and the read-only znode
/// `/app/sealed` with one child.
fn populate(server: &Server) {
    let mut client = RawClient::connect(&server.address());
    for path in ["/app", "/app/queue", "/app/sealed", "/app/sealed/child"] {
        client.create(path, "");
    }
    for _ in 0..5 {
        let item = create_sequential(&mut client, "/app/queue/n-");
        client.delete(&item);
    }
    stdout_of(server, &["acl", "/app/sealed", "world:anyone:r"]);
}

/// Imports `input` at `/to`, and returns the error message if the command fails.
fn import(server: &Server, input: impl AsRef<[u8]>, flags: &[&str]) -> Result<(), String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, input).unwrap();
    let output = run(server, &[&["import", "/to", file.path().to_str().unwrap()], flags].concat());
    output.status.success().then_some(()).ok_or_else(|| text(&output.stderr).to_owned())
}

fn wait_for(server: &Server, path: &str) {
    let mut client = RawClient::connect(&server.address());
    while client.exists(path, true) != ErrorCode::Ok {
        client.event();
    }
}

fn finish(mut following: Running) {
    following.signal("-INT");
    assert!(following.line().starts_with("both are the same"));
    assert_eq!(following.status(), Some(0));
}

#[test]
fn import_continues_the_sequence_numbers_of_an_export() {
    let server = server();
    populate(&server);
    let exported = stdout_of(&server, &["export", "/app"]);
    import(&server, &exported, &[AUTH]).unwrap();
    assert_eq!(stdout_of(&server, &["export", "/to"]), exported);
    assert_eq!(stdout_of(&server, &["create", "-s", "/to/queue/n-"]), "/to/queue/n-0000000005\n");
}

#[test]
fn large_counter_takes_few_requests_and_never_decreases() {
    let server = server();
    let mut client = RawClient::connect(&server.address());
    let before = client.set("/", "").mzxid;
    import(&server, format!(r#"{{"path":"",{OPEN},"sequence":20000}}"#), &[]).unwrap();
    assert!(client.set("/", "").mzxid - before < 30);
    let lower = format!(r#"{{"path":"","data":"new",{OPEN},"sequence":3}}"#);
    import(&server, lower, &["--overwrite"]).unwrap();
    assert_eq!(client.get("/to", false).0.unwrap(), "new");
    assert_eq!(create_sequential(&mut client, "/to/n-"), "/to/n-0000020000");
}

#[test]
fn export_without_counters_continues_after_its_children() {
    let server = server();
    let lines = ["", "/n-0000000041", "/backup-1700000000"];
    let lines = lines.map(|path| format!(r#"{{"path":"{path}","data":"",{OPEN}}}"#));
    // An editor on Windows adds a byte order mark, carriage returns and blank lines.
    import(&server, format!("\u{feff}{}\r\n \r\n", lines.join("\r\n\r\n")), &[]).unwrap();
    assert_eq!(stdout_of(&server, &["create", "-s", "/to/n-"]), "/to/n-0000000042\n");
}

#[test]
fn invalid_input_is_rejected_before_anything_is_imported() {
    let server = server();
    let root = format!("{{\"path\":\"\",{OPEN}}}\n");
    for (line, reason) in [
        (format!(r#"{{"path":"/a/b",{OPEN}}}"#), "/to/a: NO_NODE"),
        (r#"{"path":"/a","acl":[]}"#.to_owned(), "line 2: acl is empty"),
        (r#"{"path":"/a","acl":["all"]}"#.to_owned(), "line 2: invalid ACL entry"),
        (format!(r#"{{"path":"/a",{OPEN},"sequence":2147483648}}"#), "line 2: sequence"),
        ("{\0}\0".to_owned(), "line 2: the input is not UTF-8 text"),
    ] {
        let error = import(&server, root.clone() + &line, &[]).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
    assert!(import(&server, "\n", &[]).unwrap_err().contains("contains no znodes"));
    let endless = stderr_of(&server, &["import", "/to", "/dev/zero"]);
    assert!(endless.contains("line 1: the line exceeds the limit of 8388608 bytes"), "{endless}");
    assert_eq!(stdout_of(&server, &["ls", "/"]), "zookeeper\n");
}

#[test]
fn follow_copies_a_busy_source_across_a_disconnect() {
    let old = server();
    let new = server();
    populate(&old);
    let relay = Relay::to(&old.address()).unwrap();
    let mut writer = RawClient::connect(&old.address());
    let following = std::thread::scope(|scope| {
        let watcher = scope.spawn(|| {
            let mut command = pinfold(&new, &["follow", relay.address(), AUTH]);
            command.stderr(Stdio::null());
            let mut following = Running::start(command);
            assert!(following.line().starts_with("the copy is complete"));
            stdout_of(&old, &["create", "/live"]);
            wait_for(&new, "/live");
            relay.close();
            stdout_of(&old, &["create", "/missed"]);
            relay.open();
            wait_for(&new, "/missed");
            following
        });
        let mut previous = create_sequential(&mut writer, "/app/queue/n-");
        while !watcher.is_finished() {
            let next = create_sequential(&mut writer, "/app/queue/n-");
            let update = MultiOp::SetData(wire::set("/app", &next, -1));
            writer.multi(vec![update, MultiOp::Delete(wire::delete(&previous, -1))]);
            previous = next;
        }
        watcher.join().unwrap()
    });
    finish(following);
    assert_eq!(stdout_of(&new, &["export", "/"]), stdout_of(&old, &["export", "/"]));
    let next = ["create", "-s", "/app/queue/n-"];
    assert_eq!(stdout_of(&new, &next), stdout_of(&old, &next));
}

#[test]
fn follow_seals_a_new_read_only_znode_without_another_change() {
    let old = server();
    let new = server();
    let mut following = Running::start(pinfold(&new, &["follow", &old.address(), AUTH]));
    assert!(following.line().starts_with("the copy is complete"));
    // While `follow` is suspended, it cannot see the znode before it becomes read-only.
    following.signal("-STOP");
    populate(&old);
    following.signal("-CONT");
    wait_for(&new, "/app/sealed/child");
    // A change of an ACL triggers no watch event, so we poll.
    wait_until("the copy is equal", || {
        stdout_of(&new, &["export", "/app"]) == stdout_of(&old, &["export", "/app"])
    });
    assert_eq!(stdout_of(&new, &["acl", "/app/sealed"]), "world:anyone:r\n");
    finish(following);
}

#[test]
fn tokens_of_the_copy_exceed_those_of_the_source() {
    let zxid_of = |server: &Server| RawClient::connect(&server.address()).set("/", "").mzxid;
    let write_often = |server: &Server| {
        let mut client = RawClient::connect(&server.address());
        (0..300).map(|_| client.set("/", "").mzxid).last().unwrap()
    };
    let (old, new) = (server(), server());
    let last = write_often(&old);
    stdout_of(&new, &["follow", &old.address(), "--once"]);
    assert!(zxid_of(&new) > last);

    // This target is ahead at the start, so only the final comparison has to advance it.
    let (old, new) = (server(), server());
    let ahead = write_often(&new);
    let mut following = Running::start(pinfold(&new, &["follow", &old.address()]));
    assert!(following.line().starts_with("the copy is complete"));
    assert!(zxid_of(&new) < ahead + 100);
    write_often(&old);
    let last = write_often(&old);
    finish(following);
    assert!(zxid_of(&new) > last);
}

#[test]
fn follow_waits_for_a_lagging_source_server() {
    let mut old = Ensemble::of(3);
    let new = server();
    let leader = old.leader();
    let faults = tempfile::NamedTempFile::new().unwrap();
    let lagging = (leader + 1) % 3;
    old.stop(lagging);
    old.texts[lagging] += &format!("pinfold.diskFaults={}\n", faults.path().display());
    old.start(lagging);
    let mut writer = old.connect(leader);
    let mut following = Running::start(pinfold(&new, &["follow", &old.address(lagging)]));
    assert!(following.line().starts_with("the copy is complete"));
    std::fs::write(&faults, "slow 500").unwrap();
    writer.create("/acknowledged", "");
    finish(following);
    assert_eq!(stdout_of(&new, &["ls", "/"]), "acknowledged\nzookeeper\n");
}

#[test]
fn follow_rejects_arguments_that_would_destroy_data() {
    let full = server();
    let empty = server();
    populate(&full);
    let before = stdout_of(&full, &["export", "/"]);
    let swapped = stderr_of(&full, &["follow", &empty.address(), "--overwrite", "--once"]);
    assert!(swapped.contains("check that --hosts names the servers to copy to"), "{swapped}");
    let whole = full.address();
    let part = format!("{}/app/queue", full.address());
    for (from, to) in [(&whole, &part), (&part, &whole)] {
        let nested = stderr_of(&full, &["follow", from, "--hosts", to, "--overwrite", "--once"]);
        assert!(nested.contains("a subtree of the other"), "{nested}");
    }
    let missing = stderr_of(&empty, &["follow", &format!("{whole}/none")]);
    assert!(missing.contains("/none: the chroot does not exist"), "{missing}");
    assert_eq!(stdout_of(&full, &["export", "/"]), before);
    let same = stderr_of(&full, &["follow", &whole, "--overwrite", "--once"]);
    assert!(same.contains("the source and the target are the same tree"), "{same}");
}
