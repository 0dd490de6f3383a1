//! Tests that writes follow ZooKeeper's semantics.

use std::sync::Arc;

use pinfold_proto::acl::{Acl, Id};
use pinfold_proto::error::ErrorCode;
use pinfold_state::{
    Applied, Body, CreateKind, Entry, Op, OpOutcome, Outcome, StateMachine, TreeEventKind,
};

const SESSION: i64 = 0x0100_0000_0000_0001;

struct Fixture {
    machine: StateMachine,
    time_ms: i64,
    auth: Vec<Id>,
}

impl Fixture {
    fn new() -> Fixture {
        let mut fixture = Fixture { machine: StateMachine::new(), time_ms: 1000, auth: Vec::new() };
        fixture.open(SESSION);
        fixture
    }

    fn open(&mut self, id: i64) -> Applied {
        self.body(id, Body::CreateSession { password: [7; 16], timeout_ms: 4000 })
    }

    fn body(&mut self, session_id: i64, body: Body) -> Applied {
        self.time_ms += 1;
        let auth = Arc::new(self.auth.clone());
        let entry = Entry { auth, cxid: 1, ..Entry::internal(self.time_ms, session_id, body) };
        self.machine.apply(&entry)
    }

    fn op(&mut self, op: Op) -> Outcome {
        self.body(SESSION, Body::Request(op)).outcome
    }

    fn created(&mut self, path: &str, flags: i32) -> String {
        match self.op(create(path, flags)) {
            Outcome::Done(OpOutcome::Created { path, .. }) => path.to_string(),
            other => panic!("{path}: {other:?}"),
        }
    }

    fn failed(&mut self, op: Op) -> ErrorCode {
        match self.op(op) {
            Outcome::Failed(error) => error,
            other => panic!("{other:?}"),
        }
    }
}

fn create(path: &str, flags: i32) -> Op {
    let data = Some(bytes::Bytes::from_static(b"v"));
    Op::Create {
        path: path.into(),
        data,
        acl: Acl::open_unsafe(),
        flags,
        kind: CreateKind::Plain,
        inherits_acl: false,
    }
}

fn collect(path: &str, unused_after_ms: i64) -> Op {
    Op::Collect { path: path.into(), unused_after_ms }
}

fn create_ttl(path: &str, flags: i32, ttl_ms: i64, enabled: bool) -> Op {
    let kind = CreateKind::Ttl { ttl_ms, enabled };
    Op::Create {
        path: path.into(),
        data: None,
        acl: Acl::open_unsafe(),
        flags,
        kind,
        inherits_acl: false,
    }
}

fn delete(path: &str, version: i32) -> Op {
    Op::Delete { path: path.into(), version }
}

fn set(path: &str, version: i32) -> Op {
    Op::SetData { path: path.into(), data: Some("w".into()), version }
}

fn check(path: &str, version: i32) -> Op {
    Op::Check { path: path.into(), version }
}

#[test]
fn new_tree_has_same_counters_as_zookeeper() {
    let fixture = Fixture::new();
    let stat = |path: &str| fixture.machine.exists(path, &[]).unwrap();
    assert_eq!((stat("/").cversion, stat("/").num_children), (-1, 1));
    assert_eq!((stat("/zookeeper").cversion, stat("/zookeeper").num_children), (-2, 2));
    assert_eq!(fixture.machine.node_count(), 4);
}

#[test]
fn every_write_consumes_a_zxid_even_if_it_fails() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.machine.last_zxid(), 1);
    fixture.failed(delete("/none", -1));
    assert_eq!(fixture.machine.last_zxid(), 2);
    fixture.created("/a", 0);
    assert_eq!(fixture.machine.exists("/a", &[]).unwrap().czxid, 3);
    fixture.body(SESSION, Body::Multi(vec![create("/b", 0), create("/c", 0)]));
    assert_eq!(fixture.machine.last_zxid(), 4);
    assert_eq!(fixture.machine.exists("/c", &[]).unwrap().czxid, 4);
    let epoch = fixture.body(0, Body::Epoch);
    assert_eq!(epoch.zxid, 1 << 32);
    fixture.created("/d", 0);
    assert_eq!(fixture.machine.last_zxid(), (1 << 32) + 1);
}

#[test]
fn stat_tracks_data_acl_and_child_changes() {
    let mut fixture = Fixture::new();
    fixture.created("/a", 0);
    let new = fixture.machine.exists("/a", &[]).unwrap();
    assert_eq!((new.czxid, new.mzxid, new.pzxid), (2, 2, 2));
    assert_eq!((new.version, new.cversion, new.aversion, new.data_length), (0, 0, 0, 1));
    assert_eq!(new.ctime, new.mtime);
    fixture.op(set("/a", 0));
    let set_once = fixture.machine.exists("/a", &[]).unwrap();
    assert_eq!((set_once.version, set_once.mzxid, set_once.pzxid), (1, 3, 2));
    assert!(set_once.mtime > set_once.ctime);
    fixture.op(Op::SetAcl { path: "/a".into(), acl: Acl::open_unsafe(), version: 0 });
    let acl_set = fixture.machine.exists("/a", &[]).unwrap();
    assert_eq!((acl_set.aversion, acl_set.mzxid, acl_set.mtime), (1, 3, set_once.mtime));
    fixture.created("/a/b", 0);
    fixture.created("/a/b/c", 0);
    fixture.op(set("/a/b", -1));
    let parent = fixture.machine.exists("/a", &[]).unwrap();
    assert_eq!((parent.cversion, parent.pzxid, parent.num_children), (1, 5, 1));
    assert_eq!((parent.version, parent.mzxid), (1, 3));
    fixture.op(delete("/a/b/c", -1));
    fixture.op(delete("/a/b", -1));
    let parent = fixture.machine.exists("/a", &[]).unwrap();
    assert_eq!((parent.cversion, parent.pzxid, parent.num_children), (2, 9, 0));
    let null = Op::SetData { path: "/a".into(), data: None, version: -1 };
    fixture.op(null);
    let (data, stat) = fixture.machine.get_data("/a", &[]).unwrap();
    assert_eq!((data, stat.data_length), (None, 0));
}

#[test]
fn sequence_numbers_count_creations_at_the_parent() {
    let mut fixture = Fixture::new();
    fixture.created("/q", 0);
    assert_eq!(fixture.created("/q/n-", 2), "/q/n-0000000000");
    fixture.created("/q/plain", 0);
    fixture.op(delete("/q/plain", -1));
    fixture.failed(create("/q/n-0000000000", 0));
    assert_eq!(fixture.created("/q/n-", 3), "/q/n-0000000002");
    assert_eq!(fixture.created("/q/", 2), "/q/0000000003");
}

#[test]
fn create_fails_in_zookeeper_order() {
    let mut fixture = Fixture::new();
    let bad_acl = |path: &str| match create(path, 0) {
        Op::Create { path, data, flags, kind, .. } => {
            Op::Create { path, data, flags, kind, acl: Vec::new(), inherits_acl: false }
        }
        other => other,
    };
    assert_eq!(fixture.failed(create("/x", 9)), ErrorCode::BadArguments);
    assert_eq!(fixture.failed(create_ttl("/x", 5, 0, false)), ErrorCode::Unimplemented);
    assert_eq!(fixture.failed(create_ttl("/x", 5, 0, true)), ErrorCode::BadArguments);
    assert_eq!(fixture.failed(create_ttl("/x", 0, 5, true)), ErrorCode::BadArguments);
    assert_eq!(fixture.failed(create("x", 0)), ErrorCode::BadArguments);
    assert_eq!(fixture.failed(create("/x\0y", 0)), ErrorCode::BadArguments);
    assert_eq!(fixture.failed(bad_acl("/no/x")), ErrorCode::InvalidAcl);
    assert_eq!(fixture.failed(create("/no/../x", 0)), ErrorCode::NoNode);
    assert_eq!(fixture.failed(create("/../x", 0)), ErrorCode::NoNode);
    assert_eq!(fixture.failed(create("/..", 0)), ErrorCode::BadArguments);
    assert_eq!(fixture.failed(create("/", 0)), ErrorCode::NodeExists);
    fixture.created("/e", 1);
    assert_eq!(fixture.failed(create("/e/x", 0)), ErrorCode::NoChildrenForEphemerals);
    assert_eq!(fixture.failed(create("/e", 0)), ErrorCode::NodeExists);
    let unknown = fixture.body(5, Body::Request(create("/y", 0))).outcome;
    assert_eq!(unknown, Outcome::Failed(ErrorCode::SessionExpired));
}

#[test]
fn delete_set_and_check_fail_in_zookeeper_order() {
    let mut fixture = Fixture::new();
    for permanent in ["/", "/zookeeper", "/zookeeper/quota", "/zookeeper/config", "x"] {
        assert_eq!(fixture.failed(delete(permanent, -1)), ErrorCode::BadArguments);
    }
    fixture.created("/a", 0);
    fixture.created("/a/b", 0);
    assert_eq!(fixture.failed(delete("/a/c", 3)), ErrorCode::NoNode);
    assert_eq!(fixture.failed(delete("/a", 3)), ErrorCode::BadVersion);
    assert_eq!(fixture.failed(delete("/a", 0)), ErrorCode::NotEmpty);
    assert_eq!(fixture.failed(set("/a/", -1)), ErrorCode::BadArguments);
    assert_eq!(fixture.failed(set("/none", 4)), ErrorCode::NoNode);
    assert_eq!(fixture.failed(set("/a", 4)), ErrorCode::BadVersion);
    assert_eq!(fixture.op(check("/a", 0)), Outcome::Done(OpOutcome::Checked));
    assert_eq!(fixture.failed(check("/a", 1)), ErrorCode::BadVersion);
}

#[test]
fn acls_restrict_writes_and_reads() {
    let mut fixture = Fixture::new();
    let me = Id { scheme: "digest".into(), id: "me:hash".into() };
    let mine = vec![Acl { perms: 31, id: me.clone() }];
    fixture.created("/p", 0);
    fixture.op(Op::SetAcl { path: "/p".into(), acl: mine.clone(), version: -1 });
    assert_eq!(fixture.failed(set("/p", -1)), ErrorCode::NoAuth);
    assert_eq!(fixture.failed(create("/p/x", 0)), ErrorCode::NoAuth);
    assert_eq!(fixture.failed(check("/p", -1)), ErrorCode::NoAuth);
    let again = Op::SetAcl { path: "/p".into(), acl: mine, version: 9 };
    assert_eq!(fixture.failed(again), ErrorCode::NoAuth);
    assert_eq!(fixture.machine.get_data("/p", &[]), Err(ErrorCode::NoAuth));
    // ACLs are not inherited, and a delete only requires permission on the parent.
    fixture.auth = vec![me.clone()];
    fixture.created("/p/x", 0);
    assert!(fixture.machine.get_data("/p/x", &[]).is_ok());
    fixture.auth = Vec::new();
    assert_eq!(fixture.failed(delete("/p/x", -1)), ErrorCode::NoAuth);
    fixture.auth = vec![Id { scheme: "super".into(), id: String::new() }];
    assert_eq!(fixture.op(delete("/p/x", -1)), Outcome::Done(OpOutcome::Deleted));
    assert_eq!(fixture.machine.get_acl("/p", &[me]).unwrap().0[0].id.id, "me:hash");
}

#[test]
fn multi_is_atomic() {
    let mut fixture = Fixture::new();
    fixture.created("/m", 0);
    let before = (fixture.machine.exists("/m", &[]), fixture.machine.node_count());
    let outcome = fixture.body(
        SESSION,
        Body::Multi(vec![
            create("/m/s-", 2),
            create("/m/a", 1),
            create("/m/a/b", 0),
            delete("/m/none", -1),
        ]),
    );
    let failed = Outcome::MultiFailed { index: 2, error: ErrorCode::NoChildrenForEphemerals };
    assert_eq!(outcome.outcome, failed);
    assert!(outcome.events.is_empty());
    assert_eq!(before, (fixture.machine.exists("/m", &[]), fixture.machine.node_count()));
    assert!(fixture.machine.ephemerals(SESSION, "/").is_empty());
    let outcome = fixture.body(
        SESSION,
        Body::Multi(vec![
            create("/m/a", 0),
            create("/m/a/b-", 2),
            create("/m/a/b-", 2),
            set("/m/a", 0),
            check("/m/a", 1),
            delete("/m/a/b-0000000000", 0),
        ]),
    );
    let Outcome::Multi(results) = &outcome.outcome else { panic!("{outcome:?}") };
    assert_eq!(results.len(), 6);
    assert!(fixture.machine.exists("/m/a/b-0000000001", &[]).is_ok());
    assert_eq!(outcome.events.len(), 9);
    let empty = fixture.body(SESSION, Body::Multi(Vec::new()));
    assert_eq!(empty.outcome, Outcome::Multi(Vec::new()));
}

#[test]
fn failed_multi_rolls_back_all_nodes_and_child_lists() {
    let mut fixture = Fixture::new();
    for path in ["/m", "/m/a", "/m/b", "/m/b/c", "/empty"] {
        fixture.created(path, 0);
    }
    let snapshot = |fixture: &Fixture| -> Vec<_> {
        // Skip the header block. It contains the zxid, which advances even when a multi fails.
        fixture.machine.snapshot().blocks().skip(1).collect()
    };
    let before = snapshot(&fixture);
    let ops = vec![
        create("/empty/first", 1),
        set("/m", -1),
        create("/m/new", 0),
        delete("/m/b/c", -1),
        delete("/m/b", -1),
        create("/m/b", 1),
        delete("/m/new", -1),
        delete("/m/a", -1),
        set("/m", -1),
        create("/m/a", 0),
        check("/none", -1),
    ];
    let outcome = fixture.body(SESSION, Body::Multi(ops)).outcome;
    assert_eq!(outcome, Outcome::MultiFailed { index: 10, error: ErrorCode::NoNode });
    assert_eq!(snapshot(&fixture), before);
    assert_eq!(fixture.machine.digest(), fixture.machine.computed_digest());
    let children = |path| fixture.machine.get_children(path, &[]).unwrap().0;
    assert_eq!((children("/m"), children("/empty")), (vec!["a", "b"], vec![]));
}

#[test]
fn closing_a_session_deletes_its_ephemerals_with_one_zxid() {
    let mut fixture = Fixture::new();
    fixture.created("/p", 0);
    fixture.created("/p/e1", 1);
    fixture.created("/p/e2", 3);
    fixture.created("/stays", 0);
    let closed = fixture.body(SESSION, Body::CloseSession);
    assert_eq!(closed.outcome, Outcome::SessionClosed);
    let kinds: Vec<_> = closed.events.iter().map(|e| (e.kind, &*e.path)).collect();
    assert_eq!(
        kinds,
        [
            (TreeEventKind::Deleted, "/p/e1"),
            (TreeEventKind::ChildrenChanged, "/p"),
            (TreeEventKind::Deleted, "/p/e20000000001"),
            (TreeEventKind::ChildrenChanged, "/p"),
        ]
    );
    assert!(closed.events.iter().all(|e| e.zxid == closed.zxid));
    assert!(fixture.machine.exists("/stays", &[]).is_ok());
    assert!(fixture.machine.sessions().is_empty());
    assert_eq!(fixture.failed(create("/x", 0)), ErrorCode::SessionExpired);
    let twice = fixture.body(SESSION, Body::CloseSession).outcome;
    assert_eq!(twice, Outcome::Failed(ErrorCode::SessionExpired));
}

#[test]
fn containers_and_ttl_nodes_are_collected_once_eligible() {
    let mut fixture = Fixture::new();
    let container = Op::Create {
        path: "/c".into(),
        data: None,
        acl: Acl::open_unsafe(),
        flags: 4,
        kind: CreateKind::Container,
        inherits_acl: false,
    };
    fixture.op(container);
    fixture.op(create_ttl("/t", 5, 10, true));
    assert_eq!(fixture.machine.exists("/t", &[]).unwrap().ephemeral_owner, 0);
    assert!(fixture.machine.collectable(fixture.time_ms, 0).is_empty());
    fixture.created("/c/x", 0);
    assert!(fixture.machine.collectable(fixture.time_ms, 0).is_empty());
    fixture.op(delete("/c/x", -1));
    let due: Vec<_> = fixture.machine.collectable(fixture.time_ms + 20, 0);
    assert_eq!(due.iter().map(|p| &**p).collect::<Vec<_>>(), ["/c", "/t"]);
    assert_eq!(fixture.failed(collect("/t", 0)), ErrorCode::BadArguments);
    fixture.time_ms += 20;
    assert_eq!(fixture.op(collect("/t", 0)), Outcome::Done(OpOutcome::Deleted));
    assert_eq!(fixture.op(collect("/c", 0)), Outcome::Done(OpOutcome::Deleted));
}

#[test]
fn snapshot_is_isolated_and_restores_completely() {
    let mut fixture = Fixture::new();
    for i in 0..3000 {
        fixture.created(&format!("/n{i}"), 0);
        fixture.created(&format!("/n{i}/e"), if i % 3 == 0 { 1 } else { 0 });
    }
    fixture.open(77);
    let digest = fixture.machine.digest();
    let snapshot = fixture.machine.snapshot();
    for i in 0..3000 {
        fixture.op(delete(&format!("/n{i}/e"), -1));
        fixture.op(set(&format!("/n{i}"), -1));
    }
    fixture.body(SESSION, Body::CloseSession);
    assert_ne!(fixture.machine.digest(), digest);
    let blocks: Vec<_> = snapshot.blocks().collect();
    assert!(blocks.len() > 3);
    let restored = StateMachine::restore(blocks.clone()).unwrap();
    assert_eq!(restored.digest(), digest);
    assert!(
        restored.snapshot().blocks().eq(blocks.iter().cloned()),
        "the restored state must produce the same blocks"
    );
    assert_eq!(restored.ephemerals(SESSION, "/").len(), 1000);
    assert_eq!(restored.ephemerals(SESSION, " ").len(), 1000);
    assert_eq!(restored.sessions().len(), 2);
    assert!(StateMachine::restore(blocks[..blocks.len() - 1].to_vec()).is_err());
    assert!(StateMachine::restore(blocks[1..].to_vec()).is_err());
    let cut = blocks[2].slice(..blocks[2].len() - 3);
    assert!(StateMachine::restore([blocks[0].clone(), blocks[1].clone(), cut]).is_err());
    let mut mixed = blocks.clone();
    let mut twice = blocks;
    mixed.swap(2, 3);
    assert!(StateMachine::restore(mixed).is_err());
    twice[3] = twice[2].clone();
    assert!(StateMachine::restore(twice).is_err());
}

#[test]
fn lists_children_and_counts_descendants() {
    let mut fixture = Fixture::new();
    for path in ["/a", "/a/z", "/a/b", "/a/b/c", "/ab"] {
        fixture.created(path, 0);
    }
    let (names, stat) = fixture.machine.get_children("/a", &[]).unwrap();
    assert_eq!((names, stat.num_children), (vec!["b", "z"], 2));
    assert_eq!(fixture.machine.get_children("/", &[]).unwrap().0, ["a", "ab", "zookeeper"]);
    assert_eq!(fixture.machine.count_descendants("/a", &[]), Ok(3));
    assert_eq!(fixture.machine.count_descendants("/", &[]), Ok(8));
    assert_eq!(fixture.machine.count_descendants("/x", &[]), Err(ErrorCode::NoNode));
}

#[test]
fn entries_from_a_stale_attachment_are_rejected() {
    let mut fixture = Fixture::new();
    let with_attachment = |attachment: u32, body: Body| Entry {
        attachment: Some(attachment),
        ..Entry::internal(2000, SESSION, body)
    };
    let attach = |password| Body::Attach { password: [password; 16], timeout_ms: 9000 };
    let before = fixture.machine.last_zxid();
    let wrong = fixture.machine.apply(&with_attachment(0, attach(8)));
    assert_eq!(wrong.outcome, Outcome::Failed(ErrorCode::SessionExpired));
    let right = fixture.machine.apply(&with_attachment(0, attach(7)));
    assert_eq!(right.outcome, Outcome::SessionAttached { attachment: 1 });
    assert_eq!(fixture.machine.last_zxid(), before, "attaching must not consume a zxid");
    assert_eq!(fixture.machine.sessions().get(SESSION).map(|s| s.timeout_ms), Some(9000));

    let late = fixture.machine.apply(&with_attachment(0, Body::Request(create("/late", 0))));
    assert_eq!(late.outcome, Outcome::Failed(ErrorCode::SessionMoved));
    let late = fixture.machine.apply(&with_attachment(0, Body::CloseSession));
    assert_eq!(late.outcome, Outcome::Failed(ErrorCode::SessionMoved));
    let now = fixture.machine.apply(&with_attachment(1, Body::Request(create("/now", 0))));
    assert!(matches!(now.outcome, Outcome::Done(_)), "{now:?}");
    // The attachment number is preserved across a snapshot.
    let restored = StateMachine::restore(fixture.machine.snapshot().blocks()).unwrap();
    assert_eq!(restored.sessions().get(SESSION), fixture.machine.sessions().get(SESSION));
    // Internal entries apply regardless of the session's attachment number.
    let expired = fixture.machine.apply(&Entry::internal(2001, SESSION, Body::CloseSession));
    assert_eq!(expired.outcome, Outcome::SessionClosed);
    let gone = fixture.machine.apply(&with_attachment(1, attach(7)));
    assert_eq!(gone.outcome, Outcome::Failed(ErrorCode::SessionExpired));
}

#[test]
fn unused_container_is_collected_after_timeout() {
    let mut fixture = Fixture::new();
    let container = Op::Create {
        path: "/c".into(),
        data: None,
        acl: Acl::open_unsafe(),
        flags: 4,
        kind: CreateKind::Container,
        inherits_acl: false,
    };
    assert!(matches!(fixture.op(container), Outcome::Done(_)));
    assert_eq!(fixture.failed(collect("/c", 0)), ErrorCode::BadArguments);
    assert_eq!(fixture.failed(collect("/c", 50)), ErrorCode::BadArguments);
    let created_ms = fixture.time_ms;
    assert!(fixture.machine.collectable(created_ms + 100, 0).is_empty());
    assert_eq!(fixture.machine.collectable(created_ms + 100, 50).len(), 1);
    fixture.time_ms += 100;
    assert_eq!(fixture.op(collect("/c", 50)), Outcome::Done(OpOutcome::Deleted));
}

// Read by 0.2.0.
#[test]
fn snapshot_has_the_flag_that_lets_creates_inherit() {
    let header = StateMachine::new().snapshot().blocks().next().unwrap();
    assert_eq!(header.last(), Some(&1));
}

#[test]
fn advanced_zxid_follows_a_plausible_clock_and_discards_nothing() {
    let mut fixture = Fixture::new();
    let mut advance_at = |time_ms| {
        fixture.time_ms = time_ms;
        fixture.body(SESSION, Body::AdvanceZxid).zxid
    };
    let noon_ms = 1_780_228_800_000;
    assert_eq!(advance_at(0), 2);
    let at_noon = advance_at(noon_ms);
    assert_eq!(at_noon >> 32, noon_ms / 3_600_000);
    assert_eq!(advance_at(noon_ms - 60_000), at_noon + 1);
    assert!(!fixture.machine.is_discarded(at_noon - 1));
    fixture.created("/of-the-same-session", 1);
}
