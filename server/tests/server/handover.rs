//! Tests of leadership transfer, both on command and when the leader shuts down.

use std::sync::Arc;

use pinfold_replication::{LogStore, Membership};
use pinfold_server::Server;
use pinfold_server::log_store::DiskLog;
use pinfold_storage::{DataDir, LogOptions, OsFileSystem};
use pinfold_testkit::ensemble::Ensemble;
use pinfold_testkit::{RawClient, ask};

#[test]
fn hand_transfers_leadership() {
    let ensemble = Ensemble::with(3, "4lw.commands.whitelist=hand\n");
    let leader = ensemble.leader();
    let mut client = ensemble.connect(leader);
    let session = client.id();
    client.create_mode("/e", 1);
    let follower = (leader + 1) % 3;
    // The follower may not be serving yet.
    drop(ensemble.connect(follower));
    let response = ask(&ensemble.address(follower), "hand");
    assert_eq!(response, format!("not the leader: server {} leads\n", leader + 1));
    let response = ask(&ensemble.address(leader), "hand");
    let next = response.strip_prefix("handed over: server ");
    let next = next.and_then(|rest| rest.strip_suffix(" leads\n")).expect(&response);
    let next: usize = next.parse().unwrap();
    assert_ne!(next, leader + 1);
    assert!(ask(&ensemble.address(leader), "srvr").contains("Mode: follower"));
    assert_eq!(ensemble.leader(), next - 1);
    // The client of the old leader keeps its connection and its session.
    client.create("/after", "");
    assert_eq!(client.stat("/e").ephemeral_owner, session);
}

#[test]
fn hand_must_be_whitelisted_by_name_and_fails_on_a_standalone_server() {
    let serve = |whitelist| {
        let builder = Server::builder().property("4lw.commands.whitelist", whitelist).unwrap();
        builder.start().unwrap()
    };
    let server = serve("*");
    let refusal = "hand is not executed because it is not in the whitelist.\n";
    assert_eq!(ask(&server.address(), "hand"), refusal);
    assert_eq!(ask(&server.address(), "ruok"), "imok");
    let server = serve("*,hand");
    assert_eq!(ask(&server.address(), "ruok"), "imok");
    let response = ask(&server.address(), "hand");
    assert_eq!(response, "not handed over: no other server could take over\n");
    RawClient::connect(&server.address()).create("/after", "");
}

/// Returns the term of each entry in the log of a stopped server.
fn terms(ensemble: &Ensemble, index: usize) -> Vec<u64> {
    let dir = ensemble.folders[index].path();
    let directory = DataDir::open(Arc::new(OsFileSystem), dir, 0).unwrap();
    let membership = Membership { voters: vec![1, 2], ..Membership::default() };
    let log = DiskLog::open(&directory, &membership, LogOptions::default()).unwrap().log;
    (log.first_index()..=log.last_index()).map(|at| log.term(at).unwrap()).collect()
}

#[test]
fn stopping_leader_waits_for_a_successor() {
    // With two servers, an election needs both votes. The follower can therefore only win if the
    // old leader votes for it before shutting down.
    let mut ensemble = Ensemble::of(2);
    let leader = ensemble.leader();
    let mut client = ensemble.connect(leader);
    for round in 0..100 {
        client.create(&format!("/n{round}"), "");
    }
    ensemble.stop(leader);
    let terms = terms(&ensemble, leader);
    let last = terms[terms.len() - 1];
    let original = terms[terms.len() - 50];
    assert!(last > original, "the log has no entry from a new leader: {terms:?}");
    ensemble.start(leader);
    ensemble.connect(leader).stat("/n99");
}
