//! Tests of ensembles that start from restored data, or that have lost their disks.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use pinfold_proto::records::SyncRequest;
use pinfold_proto::{Acl, ErrorCode, OpCode};
use pinfold_replication::{HardState, LogStore, Membership, SnapshotMeta};
use pinfold_server::Server;
use pinfold_server::log_store::{DiskLog, adopt, write_snapshot};
use pinfold_state::{Body, CreateKind, Entry, Op, StateMachine};
use pinfold_storage::{Claim, DataDir, Identity, LogOptions, OsFileSystem};
use pinfold_testkit::ensemble::Ensemble;
use pinfold_testkit::{RawClient, ask, wire};
use pinfold_testkit::{free_port, wait_until};

const ALL_WORDS: &str = "4lw.commands.whitelist=*\n";
const SESSION: i64 = 7;
const PASSWORD: [u8; 16] = [9; 16];

/// Returns the state of a former ensemble with three members and one session.
fn old_state(peer_port: u16, timeout_ms: i32) -> StateMachine {
    let mut state = StateMachine::new();
    let members = (1..=3).map(|id| format!("server.{id}=127.0.0.1:{peer_port}:0\n")).collect();
    for body in [Body::Epoch, Body::Found(members)] {
        state.apply(&Entry::internal(1, 0, body));
    }
    let open = Body::CreateSession { password: PASSWORD, timeout_ms };
    state.apply(&Entry::internal(1, SESSION, open));
    state
}

fn claim(directory: &Path) -> Claim {
    DataDir::claim(Arc::new(OsFileSystem), directory).unwrap()
}

/// Writes the directory that `pinfold restore` of release 10b8943 created. The server `1` is its
/// only voter, but the state keeps the old members.
fn restore_like_10b8943(directory: &Path, state: &StateMachine) {
    let membership = Membership::single(1);
    let note = membership.encode().iter().map(|byte| format!("{byte:02x}")).collect();
    let directory = claim(directory).open(|| Identity { cluster: u64::MAX, note }).unwrap();
    let mut opened = DiskLog::open(&directory, &membership, LogOptions::default()).unwrap();
    let meta = SnapshotMeta { index: 1, term: 1, membership };
    write_snapshot(&opened.snapshots, &meta, state.snapshot().blocks()).unwrap();
    opened.log.save_membership(1, &meta.membership).unwrap();
    opened.log.save_hard_state(&HardState { term: 1, commit: 1, ..HardState::default() }).unwrap();
}

fn has_metrics(ensemble: &Ensemble, index: usize, metrics: &[&str]) -> bool {
    let mntr = ask(&ensemble.address(index), "mntr");
    metrics.iter().all(|metric| mntr.contains(&format!("\nzk_{metric}\n")))
}

fn is_serving(address: &str) -> bool {
    ask(address, "srvr").contains("Mode: ")
}

/// Starts the servers of an ensemble whose first server has data, and checks that they form one
/// ensemble with three real voters.
fn assert_forms(mut ensemble: Ensemble) {
    ensemble.start(0);
    assert!(!is_serving(&ensemble.address(0)), "one of three voters must not serve");
    ensemble.start(1);
    ensemble.connect(1).create("/formed", "");
    let leader = ensemble.leader();
    let two = ["quorum_size\t3", "missing_voters\t0", "synced_followers\t1"];
    wait_until("two servers are in sync", || has_metrics(&ensemble, leader, &two));
    ensemble.start(2);
    let three = ["synced_followers\t2"];
    wait_until("all are in sync", || has_metrics(&ensemble, ensemble.leader(), &three));
    let mut client = ensemble.connect(2);
    let lines = ensemble.texts[0].lines().filter(|line| line.starts_with("server."));
    let lines: Vec<&str> = lines.collect();
    wait_until("/zookeeper/config lists the new members", || {
        let config = client.get("/zookeeper/config", false).0.unwrap();
        String::from_utf8_lossy(&config).lines().take(3).eq(lines.iter().copied())
    });
    ensemble.stop(0);
    let mut client = ensemble.connect(2);
    client.stat("/formed");
    client.create("/without-the-first", "");
}

#[test]
fn restored_server_forms_an_ensemble_with_and_without_reconfig() {
    for reconfig in ["reconfigEnabled=false\n", "reconfigEnabled=true\n"] {
        let ensemble = Ensemble::prepared(3, 0, &format!("{ALL_WORDS}{reconfig}"));
        adopt(claim(ensemble.folders[0].path()), 1, &old_state(free_port(), 4000)).unwrap();
        assert_forms(ensemble);
    }
}

#[test]
fn directory_restored_by_10b8943_forms_an_ensemble() {
    let ensemble = Ensemble::prepared(3, 0, ALL_WORDS);
    restore_like_10b8943(ensemble.folders[0].path(), &old_state(free_port(), 4000));
    assert_forms(ensemble);
}

#[test]
fn restored_copy_never_contacts_the_old_members() {
    let old_member = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    old_member.set_nonblocking(true).unwrap();
    let state = old_state(old_member.local_addr().unwrap().port(), 4000);
    let current = tempfile::tempdir().unwrap();
    let released = tempfile::tempdir().unwrap();
    adopt(claim(current.path()), 1, &state).unwrap();
    restore_like_10b8943(released.path(), &state);
    for directory in [&current, &released] {
        let server = Server::builder().data_dir(directory.path()).start().unwrap();
        RawClient::connect(&server.address()).create("/copy", "");
    }
    // An ensemble of one replaces the old members with its own line.
    let mut single = Ensemble::prepared(1, 0, "standaloneEnabled=false\n");
    restore_like_10b8943(single.folders[0].path(), &state);
    single.start(0);
    let mut client = single.connect(0);
    wait_until("/zookeeper/config lists one member", || {
        let config = client.get("/zookeeper/config", false).0.unwrap();
        String::from_utf8_lossy(&config).matches("server.").count() == 1
    });
    assert!(old_member.accept().is_err());
}

#[test]
fn sessions_and_observers_survive_a_restart_during_the_wait() {
    let mut ensemble = Ensemble::prepared(2, 1, ALL_WORDS);
    adopt(claim(ensemble.folders[0].path()), 1, &old_state(free_port(), 10_000)).unwrap();
    ensemble.start(0);
    ensemble.start(2);
    ensemble.stop(0);
    ensemble.start(0);
    ensemble.start(1);
    let mut request = wire::handshake(10_000);
    request.session_id = SESSION;
    request.password = Some(PASSWORD.to_vec().into());
    assert_eq!(ensemble.open(0, &request).id(), SESSION);
    wait_until("the observer serves", || {
        ask(&ensemble.address(2), "srvr").contains("Mode: observer")
    });
}

#[test]
fn separately_restored_servers_never_mix() {
    let mut ensemble = Ensemble::prepared(3, 0, ALL_WORDS);
    for index in 0..2 {
        let directory = claim(ensemble.folders[index].path());
        adopt(directory, index as u64 + 1, &old_state(free_port(), 4000)).unwrap();
        ensemble.start(index);
    }
    ensemble.start(2);
    ensemble.connect(2).create("/first", "");
    let mut client = ensemble.connect(0);
    assert_eq!(client.code(OpCode::Sync, &SyncRequest { path: "/".to_owned() }), ErrorCode::Ok);
    client.stat("/first");
    assert!(!is_serving(&ensemble.address(1)));
}

#[test]
fn zxids_grow_when_the_same_state_is_restored_again() {
    let state = old_state(free_port(), 4000);
    let mut highest = 1000 << 32;
    for _ in 0..3 {
        let directory = tempfile::tempdir().unwrap();
        adopt(claim(directory.path()), 1, &state).unwrap();
        for restart in 0..3 {
            let server = Server::builder().data_dir(directory.path()).start().unwrap();
            let mut client = RawClient::connect(&server.address());
            let path = client.create(&format!("/n{restart}"), "");
            let czxid = client.stat(&path).czxid;
            assert!((highest + 1..1 << 53).contains(&czxid), "{czxid:#x} after {highest:#x}");
            highest = czxid;
        }
    }
}

#[test]
fn copy_from_before_the_ensemble_formed_follows_the_leader() {
    let mut ensemble = Ensemble::prepared(3, 0, ALL_WORDS);
    let state = old_state(free_port(), 4000);
    restore_like_10b8943(ensemble.folders[0].path(), &state);
    for index in 0..3 {
        ensemble.start(index);
    }
    for index in 0..3 {
        ensemble.connect(index).create(&format!("/n{index}"), "");
    }
    let three = ["synced_followers\t2"];
    wait_until("all are in sync", || has_metrics(&ensemble, ensemble.leader(), &three));
    ensemble.stop(0);
    wipe(ensemble.folders[0].path());
    restore_like_10b8943(ensemble.folders[0].path(), &state);
    ensemble.start(0);
    ensemble.connect(0).stat("/n2");
}

/// Deletes everything but `myid`.
fn wipe(directory: &Path) {
    let id = fs::read(directory.join("myid")).unwrap();
    fs::remove_dir_all(directory).unwrap();
    fs::create_dir(directory).unwrap();
    fs::write(directory.join("myid"), id).unwrap();
}

#[test]
fn voter_that_only_one_file_lists_is_reported_as_missing() {
    let mut ensemble = Ensemble::with(3, ALL_WORDS);
    ensemble.connect(0);
    ensemble.stop(0);
    ensemble.texts[0].push_str(&format!("server.4=127.0.0.1:{}:0\n", free_port()));
    ensemble.start(0);
    let metrics = ["quorum_size\t3", "missing_voters\t1"];
    wait_until("server 4 is missing", || has_metrics(&ensemble, 0, &metrics));
}

#[test]
fn empty_majority_waits_for_the_last_voter() {
    let mut ensemble = Ensemble::with(3, ALL_WORDS);
    ensemble.connect(2).create("/kept", "");
    let addresses = [ensemble.address(0), ensemble.address(1)];
    for index in 0..3 {
        ensemble.stop(index);
    }
    for index in 0..2 {
        wipe(ensemble.folders[index].path());
    }
    let empty = [ensemble.begin(0), ensemble.begin(1)];
    wait_until("both listen", || {
        addresses.iter().all(|address| TcpStream::connect(address).is_ok())
    });
    // No event marks the absence of a bootstrap, so outlast the grace period of one second.
    sleep(Duration::from_secs(2));
    assert!(empty.iter().all(|start| !start.is_finished()));
    ensemble.start(2);
    let _joined = empty.map(|start| start.join().unwrap());
    let identity = |index: usize| cluster_of(ensemble.folders[index].path());
    assert_eq!([identity(0), identity(1)], [identity(2), identity(2)]);
}

/// Returns the line of a directory's identity file that names its ensemble.
fn cluster_of(directory: &Path) -> String {
    let text = fs::read_to_string(directory.join("pinfold.id")).unwrap();
    text.lines().find(|line| line.contains("cluster")).unwrap().to_owned()
}

/// Returns a state with the task queue `/q`, whose counters are about to run out.
fn state_with_old_queue() -> StateMachine {
    let mut state = old_state(free_port(), 4000);
    for path in ["/q", "/q/tasks", "/q/assign", "/q/results", "/q/dead"] {
        let create = Op::Create {
            path: path.to_owned(),
            data: None,
            acl: Acl::open_unsafe(),
            flags: 0,
            kind: CreateKind::Plain,
            inherits_acl: false,
        };
        state.apply(&Entry::internal(1, SESSION, Body::Request(create)));
    }
    // Each call uses half of the remaining numbers.
    for _ in 0..20 {
        state.skip_sequences(i32::MAX);
    }
    state
}

#[test]
fn queue_counter_is_widened_while_a_member_is_down() {
    let mut ensemble = Ensemble::prepared(3, 0, "tickTime=100\n");
    adopt(claim(ensemble.folders[0].path()), 1, &state_with_old_queue()).unwrap();
    for index in 0..2 {
        ensemble.start(index);
    }
    wait_until("the counter is wide", || ensemble.connect(0).stat("/q/tasks").version == 1);
    ensemble.start(2);

    let mut last = String::new();
    for index in 0..3 {
        let next = ensemble.connect(index).create_mode("/q/tasks/t-", 2);
        assert!(next > last && next.len() == "/q/tasks/t-".len() + 19, "{next} after {last}");
        last = next;
    }
}
