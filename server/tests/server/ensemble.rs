//! Tests of replication, failover and recovery in an ensemble.

mod links;

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use pinfold_proto::records::{ConnectRequest, SyncRequest};
use pinfold_proto::{ErrorCode, OpCode};
use pinfold_server::{Server, ServerError};
use pinfold_storage::{DataDir, OsFileSystem};
use pinfold_testkit::ensemble::Ensemble;
use pinfold_testkit::wire::{handshake, set};
use pinfold_testkit::{RawClient, ask};

fn sync(client: &mut RawClient) {
    let path = "/".to_owned();
    assert_eq!(client.call(OpCode::Sync, &SyncRequest { path }).err, 0);
}

#[test]
fn writes_through_any_server_are_visible_on_all_servers() {
    let ensemble = Ensemble::of(3);
    let mut clients: Vec<RawClient> = (0..3).map(|index| ensemble.connect(index)).collect();
    for (index, client) in clients.iter_mut().enumerate() {
        client.create(&format!("/n{index}"), "value");
        // A client can read its own write without a sync.
        client.stat(&format!("/n{index}"));
    }
    for client in &mut clients {
        sync(client);
        for index in 0..3 {
            assert_eq!(client.get(&format!("/n{index}"), true).0, Some(Bytes::from("value")));
        }
    }
    // A single write fires the watches on all three servers.
    clients[0].call(OpCode::SetData, &set("/n2", "new", -1));
    assert_eq!(clients[0].take_events(), [(3, "/n2".to_owned())]);
    for client in &mut clients[1..] {
        assert_eq!(client.event().path, "/n2");
    }
    // All servers take sequence numbers from the same counter.
    let names: Vec<String> =
        (0..30).map(|round| clients[round % 3].create_mode("/s-", 2)).collect();
    assert!(names.is_sorted(), "{names:?}");
}

#[test]
fn session_survives_the_loss_of_the_leader() {
    let mut ensemble = Ensemble::of(3);
    let leader = ensemble.leader();
    let mut client = ensemble.connect(leader);
    let ephemeral = client.create_mode("/e", 1);
    ensemble.stop(leader);
    let next = (leader + 1) % 3;
    let mut resumed = ensemble.open(next, &client.session.takeover());
    assert_eq!(resumed.id(), client.id());
    assert_eq!(resumed.stat(&ephemeral).ephemeral_owner, client.id());
    resumed.create("/later", "");
    // The old leader catches up after a restart.
    ensemble.start(leader);
    let mut rejoined = ensemble.connect(leader);
    sync(&mut rejoined);
    rejoined.stat("/later");
    assert_eq!(rejoined.stat(&ephemeral).ephemeral_owner, client.id());
}

#[test]
fn acknowledged_writes_survive_a_restart_of_all_servers() {
    let mut ensemble = Ensemble::of(3);
    for index in 0..3 {
        ensemble.connect(index).create(&format!("/n{index}"), "");
    }
    for index in 0..3 {
        ensemble.stop(index);
    }
    let started: Vec<_> = (0..3)
        .map(|index| ensemble.config(index))
        .map(|config| std::thread::spawn(|| Server::builder().config(config).start().unwrap()))
        .collect();
    for (index, server) in started.into_iter().enumerate() {
        ensemble.servers[index] = Some(server.join().unwrap());
    }
    let mut client = ensemble.connect(1);
    sync(&mut client);
    for index in 0..3 {
        client.stat(&format!("/n{index}"));
    }
}

#[test]
fn lagging_server_catches_up_from_a_snapshot() {
    let mut ensemble = Ensemble::with(3, "snapCount=50\n");
    let leader = ensemble.leader();
    let lagging = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    ensemble.connect(lagging).create("/before", "");
    ensemble.stop(lagging);
    let mut client = ensemble.connect(other);
    // These writes trigger several snapshots. As a result, the running servers discard the log
    // entries that the stopped server would need to catch up.
    for round in 0..1000 {
        client.create(&format!("/n{round}"), "1234567890");
    }
    ensemble.start(lagging);
    let mut rejoined = ensemble.connect(lagging);
    sync(&mut rejoined);
    rejoined.stat("/before");
    rejoined.stat("/n0");
    rejoined.stat("/n999");
    rejoined.create("/after", "");
    sync(&mut client);
    client.stat("/after");
    // The server must also restart successfully when a snapshot covers all of the leader's entries.
    ensemble.stop(lagging);
    ensemble.start(lagging);
    ensemble.connect(lagging).stat("/after");
}

/// Flips a bit of znode data in the latest snapshot, and rewrites the snapshot with valid
/// checksums.
fn corrupt_snapshot(directory: &Path) {
    let directory = DataDir::open(Arc::new(OsFileSystem), directory, 0).unwrap();
    let store = directory.snapshots().unwrap();
    let reader = store.latest_valid().unwrap().0.unwrap();
    let mut writer = store.create(reader.id(), reader.note()).unwrap();
    let mut corrupted = 0;
    for block in reader {
        let mut block = block.unwrap().to_vec();
        if let Some(at) = block.windows(6).position(|bytes| bytes == b"123456") {
            block[at] ^= 1;
            corrupted += 1;
        }
        writer.write_block(&block).unwrap();
    }
    writer.finish().unwrap();
    assert!(corrupted > 0);
}

#[test]
fn diverged_server_shuts_down_while_the_others_keep_serving() {
    let mut ensemble = Ensemble::with(3, "snapCount=40\npinfold.digestEvery=10\n");
    let leader = ensemble.leader();
    let wrong = (leader + 1) % 3;
    let mut client = ensemble.connect(leader);
    for round in 0..60 {
        client.create(&format!("/n{round}"), "123456");
    }
    ensemble.stop(wrong);
    corrupt_snapshot(ensemble.folders[wrong].path());
    ensemble.start(wrong);
    // Write only a few entries, so that the other servers keep all of them in their logs. With more
    // entries, the leader would send a snapshot, and that snapshot would repair the corrupted
    // server.
    for round in 60..80 {
        client.create(&format!("/n{round}"), "123456");
    }
    let server = ensemble.servers[wrong].take().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(server.failed());
    let error = server.stop().unwrap_err();
    assert!(matches!(&error, ServerError::Diverged { servers, .. } if servers.len() == 2));
    assert!(error.to_string().contains("pinfold snapshot diff --at"), "{error}");
    client.create("/after", "");
    ensemble.connect((leader + 2) % 3).stat("/after");
}

#[test]
fn observers_serve_clients_but_do_not_vote() {
    let mut ensemble = Ensemble::mixed(2, 2, "4lw.commands.whitelist=*\n");
    let leader = ensemble.leader();
    assert!(leader < 2);
    let query = |ensemble: &Ensemble, index: usize, word| ask(&ensemble.address(index), word);
    let mut clients: Vec<RawClient> = (0..4).map(|index| ensemble.connect(index)).collect();
    clients[3].create("/from-observer", "");
    for client in &mut clients {
        sync(client);
        client.stat("/from-observer");
    }
    assert!(query(&ensemble, 3, "srvr").contains("Mode: observer\n"));
    assert!(query(&ensemble, 1 - leader, "srvr").contains("Mode: follower\n"));
    assert!(query(&ensemble, leader, "srvr").contains("\nProposal sizes last/min/max: "));
    let conf = query(&ensemble, 2, "conf");
    for line in ["\nserverId=3\n", "\npeerType=1\n", "\nmembership: \nserver.1=", ":observer;"] {
        assert!(conf.contains(line), "{line:?} in {conf}");
    }
    let expected = ["quorum_size\t2", "learners\t3", "synced_followers\t1", "synced_observers\t2"];
    loop {
        // Retry, because the leader may still be connecting to its peers after the election.
        let mntr = query(&ensemble, leader, "mntr");
        if expected.iter().all(|line| mntr.contains(&format!("\nzk_{line}\n"))) {
            break;
        }
        pinfold_testkit::pause();
    }
    // Three of the four servers are still running. However, one of the two voters is stopped, so
    // there is no quorum.
    ensemble.stop(1 - leader);
    while !query(&ensemble, 3, "conf").contains("not currently serving") {
        pinfold_testkit::pause();
    }
    assert!(RawClient::open(&ensemble.address(2), &handshake(10_000)).is_none());
    ensemble.start(1 - leader);
    ensemble.connect(3).create("/again", "");
}

#[test]
fn server_with_foreign_data_or_a_duplicate_id_cannot_join() {
    let mut ours = Ensemble::of(3);
    let mut theirs = Ensemble::of(3);
    let outsider = (ours.leader() + 1) % 3;
    let mut foreign = theirs.connect(outsider);
    foreign.create("/theirs", "");
    ours.stop(outsider);
    for index in 0..3 {
        theirs.stop(index);
    }
    let text = ours.texts[outsider].clone();
    let dir = |ensemble: &Ensemble| ensemble.folders[outsider].path().display().to_string();
    ours.texts[outsider] = text.replace(&dir(&ours), &dir(&theirs));
    ours.start(outsider);
    let mut client = ours.connect((outsider + 1) % 3);
    client.create("/ours", "");
    assert_eq!(client.exists("/theirs", false), ErrorCode::NoNode);
    assert!(ask(&ours.address(outsider), "srvr").contains("not currently serving"));
    ours.stop(outsider);
    // Give the server the same ID as a server that is already running.
    std::fs::write(
        theirs.folders[outsider].path().join("myid"),
        format!("{}", (outsider + 1) % 3 + 1),
    )
    .unwrap();
    let error = Server::builder().config(ours.config(outsider)).start().unwrap_err().to_string();
    assert!(error.contains("the port is in use by another process"), "{error}");
    ours.texts[outsider] = text;
    ours.start(outsider);
    ours.connect(outsider).stat("/ours");
}

#[test]
fn unresolvable_peer_does_not_prevent_a_quorum() {
    // The third server's host name does not resolve, but the other two still form a quorum.
    let mut ensemble = Ensemble::of(2);
    ensemble.connect(0).create("/n", "");
    for index in 0..2 {
        ensemble.stop(index);
    }
    let port = pinfold_testkit::free_port();
    for index in 0..2 {
        let line = format!("server.3=no-such-host.invalid:{port}:0;127.0.0.1:0\n");
        ensemble.texts[index].push_str(&line);
    }
    for index in 0..2 {
        ensemble.start(index);
    }
    ensemble.connect(1).stat("/n");
}

#[test]
fn read_only_clients_are_served_without_a_quorum() {
    let mut ensemble = Ensemble::with(3, "readonlymode.enabled=true\n");
    let mut client = ensemble.connect(0);
    client.create("/n", "v");
    let existing = ConnectRequest { read_only: Some(true), ..client.session.takeover() };
    // A client that allows read-only mode still gets a read-write session as long as the ensemble
    // has a quorum.
    let fresh = ConnectRequest { read_only: Some(true), ..handshake(10_000) };
    assert_eq!(ensemble.open(0, &fresh).session.granted.read_only, Some(false));
    ensemble.stop(1);
    ensemble.stop(2);
    while ask(&ensemble.address(0), "isro") != "ro" {
        pinfold_testkit::pause();
    }
    assert!(ask(&ensemble.address(0), "srvr").contains("Mode: read-only"));
    assert!(RawClient::open(&ensemble.address(0), &handshake(10_000)).is_none());
    let mut reader = RawClient::open(&ensemble.address(0), &fresh).unwrap();
    assert_eq!(reader.session.granted.read_only, Some(true));
    assert_ne!(reader.id(), 0);
    assert_eq!(reader.get("/n", true).0, Some(Bytes::from("v")));
    let not_read_only = ErrorCode::NotReadOnly.code();
    assert_eq!(reader.call(OpCode::SetData, &set("/n", "new", -1)).err, not_read_only);
    let path = "/".to_owned();
    assert_eq!(reader.call(OpCode::Sync, &SyncRequest { path }).err, not_read_only);
    assert_eq!(reader.get("/n", false).0, Some(Bytes::from("v")));
    // An existing session can be resumed in read-only mode, but only with the correct password.
    let resumed = RawClient::open(&ensemble.address(0), &existing).unwrap();
    assert_eq!(resumed.id(), existing.session_id);
    let wrong = ConnectRequest { password: Some(vec![1; 16].into()), ..existing.clone() };
    assert_eq!(RawClient::open(&ensemble.address(0), &wrong).unwrap().id(), 0);
    // When the quorum is restored, read-only clients are disconnected and have to reconnect.
    ensemble.start(1);
    assert!(reader.frame().is_none());
    let mut rejoined = ensemble.open(0, &existing);
    assert_eq!(rejoined.session.granted.read_only, Some(false));
    assert_eq!(rejoined.call(OpCode::SetData, &set("/n", "new", -1)).err, 0);
}

#[test]
fn wiped_server_recovers_all_data_from_the_leader() {
    let mut ensemble = Ensemble::of(3);
    let leader = ensemble.leader();
    let wiped = (leader + 1) % 3;
    let mut client = ensemble.connect(leader);
    for round in 0..20 {
        client.create(&format!("/n{round}"), "v");
    }
    // Make sure that the server has acknowledged the writes before we delete its log and snapshots.
    sync(&mut ensemble.connect(wiped));
    ensemble.stop(wiped);
    let dir = ensemble.folders[wiped].path().to_owned();
    for name in ["log", "snapshots"] {
        std::fs::remove_dir_all(dir.join(name)).unwrap();
    }
    for name in ["pinfold.id", "consensus"] {
        std::fs::remove_file(dir.join(name)).unwrap();
    }
    ensemble.start(wiped);
    // The leader has not changed, so it remembers which entries the wiped server acknowledged. It
    // wrongly assumes that the server still has those entries.
    let mut rejoined = ensemble.connect(wiped);
    sync(&mut rejoined);
    rejoined.stat("/n0");
    rejoined.stat("/n19");
    rejoined.create("/after", "");
    sync(&mut client);
    client.stat("/after");
    assert_eq!(ensemble.leader(), leader);
}
