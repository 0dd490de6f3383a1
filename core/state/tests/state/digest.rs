//! Tests that the incrementally updated digest always matches the state.

use bytes::Bytes;
use pinfold_proto::acl::Acl;
use pinfold_state::{Body, CreateKind, Entry, Op, Outcome, StateMachine};
use proptest::prelude::*;

const PATHS: [&str; 9] = [
    "/a",
    "/a/b",
    "/a/b/c",
    "/d",
    "/zookeeper/quota/a",
    "/zookeeper/quota/a/x",
    "/zookeeper/quota/a/zookeeper_limits",
    "/zookeeper/quota/a/zookeeper_stats",
    "/d/s-",
];

/// Returns the snapshot blocks that hold the znodes and sessions. We skip the header block because
/// it contains the zxid. The zxid advances even when a multi fails.
fn state_blocks(machine: &StateMachine) -> Vec<Bytes> {
    machine.snapshot().blocks().skip(1).collect()
}

fn op() -> impl Strategy<Value = Op> {
    let path = proptest::sample::select(&PATHS[..]).prop_map(str::to_owned);
    let data = proptest::option::of(proptest::collection::vec(any::<u8>(), 0..20))
        .prop_map(|data| data.map(Bytes::from));
    let acl =
        any::<bool>().prop_map(|open| if open { Acl::open_unsafe() } else { Acl::read_unsafe() });
    prop_oneof![
        4 => (path.clone(), data.clone(), acl.clone(), 0..4i32).prop_map(
            |(path, data, acl, flags)| {
                Op::Create { path, data, acl, flags, kind: CreateKind::Plain, inherits_acl: false }
            }
        ),
        2 => path.clone().prop_map(|path| Op::Delete { path, version: -1 }),
        2 => (path.clone(), data).prop_map(|(path, data)| Op::SetData { path, data, version: -1 }),
        1 => (path, acl).prop_map(|(path, acl)| Op::SetAcl { path, acl, version: -1 }),
    ]
}

fn body() -> impl Strategy<Value = Body> {
    prop_oneof![
        6 => op().prop_map(Body::Request),
        2 => proptest::collection::vec(op(), 1..5).prop_map(Body::Multi),
        1 => Just(Body::CreateSession { password: [3; 16], timeout_ms: 4000 }),
        1 => (4000..4003).prop_map(|timeout_ms| Body::Attach { password: [3; 16], timeout_ms }),
        1 => Just(Body::CloseSession),
        1 => Just(Body::Epoch),
    ]
}

proptest! {
    #[test]
    fn incremental_digest_matches_recomputed_digest(
        steps in proptest::collection::vec((1..3i64, body()), 1..60)
    ) {
        let mut machine = StateMachine::new();
        for session in 1..3 {
            let open = Body::CreateSession { password: [3; 16], timeout_ms: 4000 };
            machine.apply(&Entry::internal(1, session, open));
        }
        for (time_ms, (session, body)) in steps.into_iter().enumerate() {
            let before = machine.digest();
            let zxid = machine.last_zxid();
            let blocks_before = state_blocks(&machine);
            let applied = machine.apply(&Entry::internal(time_ms as i64, session, body));
            if let Outcome::MultiFailed { .. } = applied.outcome {
                prop_assert_eq!(state_blocks(&machine), blocks_before);
            }
            prop_assert_eq!(machine.digest(), machine.computed_digest());
            if machine.last_zxid() != zxid {
                prop_assert_ne!(machine.digest(), before);
            }
        }
        let restored = StateMachine::restore(machine.snapshot().blocks()).unwrap();
        prop_assert_eq!(restored.digest(), machine.digest());
        prop_assert_eq!(restored.computed_digest(), machine.digest());
    }
}

/// Builds a state with one session and one znode from the given values.
fn state(data: &str, acl: Vec<Acl>, time_ms: i64, timeout_ms: i32) -> StateMachine {
    let mut machine = StateMachine::new();
    let open = Body::CreateSession { password: [3; 16], timeout_ms };
    machine.apply(&Entry::internal(1, 1, open));
    let create = Op::Create {
        path: "/n".to_owned(),
        data: Some(Bytes::from(data.to_owned())),
        acl,
        flags: 0,
        kind: CreateKind::Plain,
        inherits_acl: false,
    };
    machine.apply(&Entry::internal(time_ms, 1, Body::Request(create)));
    machine
}

#[test]
fn different_states_have_different_digests() {
    let baseline = || state("data", Acl::open_unsafe(), 9, 4000);
    assert_eq!(baseline().digest(), baseline().digest());
    let others = [
        state("datb", Acl::open_unsafe(), 9, 4000),
        state("data\0", Acl::open_unsafe(), 9, 4000),
        state("data", Acl::read_unsafe(), 9, 4000),
        state("data", Acl::open_unsafe(), 10, 4000),
        state("data", Acl::open_unsafe(), 9, 4001),
    ];
    for other in &others {
        assert_ne!(other.digest(), baseline().digest());
    }
}

/// The digest must not change between releases, because servers on different releases compare
/// digests during a rolling upgrade.
#[test]
fn digest_matches_released_servers() {
    let mut machine = StateMachine::new();
    let mut apply = |time_ms, body| machine.apply(&Entry::internal(time_ms, 7, body));
    apply(1, Body::CreateSession { password: [7; 16], timeout_ms: 4000 });
    for number in 0..300 {
        let data = (0..number).map(|at| (at * 7 + number) as u8).collect::<Vec<u8>>();
        let path = format!("/{}{number}", "p".repeat(number % 40));
        let create = Op::Create {
            path: path.clone(),
            data: Some(data.into()),
            acl: Acl::open_unsafe(),
            flags: (number % 2) as i32,
            kind: CreateKind::Plain,
            inherits_acl: false,
        };
        apply(number as i64, Body::Request(create));
        if number % 3 == 0 {
            let data = Some(vec![3; number * 5].into());
            let set = Op::SetData { path: path.clone(), data, version: -1 };
            apply(number as i64, Body::Request(set));
        }
        if number % 7 == 0 {
            apply(number as i64, Body::Request(Op::Delete { path, version: -1 }));
        }
    }
    // The expected values were computed with the first build of 0.1.0.
    assert_eq!(machine.digest(), 0x1018_dee6_c94e_4201);
    machine.apply(&Entry::internal(9, 7, Body::CloseSession));
    assert_eq!(machine.digest(), 0x4bde_cf72_8371_64c0);
}
