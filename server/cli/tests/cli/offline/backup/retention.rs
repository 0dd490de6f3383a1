//! Tests of `backup --keep`.

use pinfold_server::Server;
use pinfold_testkit::RawClient;

use super::{Scratch, files};

/// Creates `znode` in the directory `data`, and writes until there is a snapshot that has it.
fn create_with_snapshot(scratch: &Scratch, znode: &str) {
    let builder = Server::builder().data_dir(scratch.path("data"));
    let server = builder.property("snapCount", "20").unwrap().start().unwrap();
    let mut client = RawClient::connect(&server.address());
    let has_znode = || scratch.run("snapshot dump data").out.contains(znode);
    client.create(znode, "");
    while !has_znode() {
        client.set(znode, "");
    }
    server.stop().unwrap();
}

#[test]
fn old_history_is_deleted_and_the_rest_is_restored() {
    let scratch = Scratch::new();
    for znode in ["/first", "/second", "/third"] {
        create_with_snapshot(&scratch, znode);
        scratch.json("backup data backup --keep 7d");
    }
    let [first, third] = ["/first", "/third"].map(|znode| scratch.record("backup", znode));
    scratch.restore(&format!("backup --at {}", first["index"]));

    scratch.create("data", "/last");
    let summary = scratch.json("backup data backup --keep 1ms");
    assert!(summary["first"].as_u64() >= third["index"].as_u64(), "{summary}");
    assert_eq!(files(&scratch.path("backup"), "snapshots").len(), 1);
    assert!(!scratch.path(first["file"].as_str().unwrap()).exists());

    scratch.json("backup --verify backup");
    scratch.json("backup backup copy");
    for folder in ["backup", "copy"] {
        let (_, paths) = scratch.restore(folder);
        assert!(paths.contains(&"/first".into()) && paths.contains(&"/last".into()), "{paths:?}");
    }
    scratch.fails(&format!("restore backup new --at {}", first["index"]), 2, "cannot reach");
}

#[test]
fn zero_deletes_nothing_and_still_copies() {
    let scratch = Scratch::new();
    for znode in ["/first", "/second"] {
        create_with_snapshot(&scratch, znode);
        scratch.json("backup data backup");
    }
    let first = scratch.record("backup", "/first");

    scratch.create("data", "/last");
    let result = scratch.run("backup data backup --keep 0");
    assert_eq!(result.status, Some(0), "{result:?}");
    assert!(result.err.contains("--keep 0 deletes nothing"), "{result:?}");
    scratch.restore(&format!("backup --at {}", first["index"]));
    assert!(scratch.restore("backup").1.contains(&"/last".into()));
}

#[test]
fn only_a_backup_of_the_source_is_pruned() {
    let scratch = Scratch::populated();
    scratch.create("other", "/other");
    scratch.fails("backup other backup --keep 1ms", 2, "the backup of another data directory");
    scratch.fails("backup backup data --keep 1ms", 2, "is the data directory of a server");
}
