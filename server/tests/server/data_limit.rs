//! Tests of the limit on the server's data and of its reserves.

use pinfold_proto::ErrorCode::{BadVersion, NoNode, NodeExists, QuotaExceeded};
use pinfold_proto::{ErrorCode, MultiOp, MultiOpResult, OpCode};
use pinfold_server::Server;
use pinfold_testkit::ensemble::Ensemble;
use pinfold_testkit::wire::{create, delete, set};
use pinfold_testkit::{RawClient, ask};

const LIMIT: u64 = 200_000;
const SETTINGS: &str = "pinfold.dataBytes=200000\n4lw.commands.whitelist=*\n";
const EPHEMERAL: i32 = 1;
const SEQUENTIAL: i32 = 2;

fn server() -> (Server, RawClient) {
    let builder = Server::builder().property("pinfold.dataBytes", &LIMIT.to_string()).unwrap();
    let server = builder.temporary_data_dir().start().unwrap();
    let client = RawClient::connect(&server.address());
    (server, client)
}

fn metric(address: &str, name: &str) -> u64 {
    let text = ask(address, "mntr");
    let start = format!("zk_{name}\t");
    text.lines().find_map(|line| line.strip_prefix(&start)).unwrap().parse().unwrap()
}

/// Creates `PREFIX0`, `PREFIX1` and so on until the server refuses one, and returns their number.
fn fill(client: &mut RawClient, prefix: &str, data: &str, flags: i32) -> usize {
    let is_refused = |index: &usize| {
        let code = client.code(OpCode::Create, &create(&format!("{prefix}{index}"), data, flags));
        assert!([ErrorCode::Ok, QuotaExceeded].contains(&code), "{code:?}");
        code == QuotaExceeded
    };
    (0..1000).find(is_refused).expect("the server should refuse a znode")
}

/// Replaces one znode with another, and returns `true` if the server accepts that.
fn replace(client: &mut RawClient, from: &str, to: &str, data: &str) -> bool {
    let ops = vec![MultiOp::Create(create(to, data, 0)), MultiOp::Delete(delete(from, -1))];
    match client.multi(ops).1[0] {
        MultiOpResult::Error(code) => {
            assert_eq!(code, QuotaExceeded.code());
            false
        }
        _ => true,
    }
}

#[test]
fn new_data_stops_at_the_limit_until_znodes_are_deleted() {
    let (server, mut client) = server();
    let address = server.address();
    let data = "x".repeat(5000);
    fill(&mut client, "/big", &data, 0);
    fill(&mut client, "/small-", "", SEQUENTIAL);
    assert!((LIMIT - 300..=LIMIT).contains(&metric(&address, "data_bytes")));
    assert_eq!(metric(&address, "data_bytes_limit"), LIMIT);
    assert_eq!(metric(&address, "writes_rejected"), 2);

    let root = client.stat("/");
    assert_eq!(client.code(OpCode::SetData, &set("/big0", &data.repeat(2), -1)), QuotaExceeded);
    let ops = vec![MultiOp::SetData(set("/big0", &data, 0)), MultiOp::Create(create("/n", "v", 0))];
    let codes = [ErrorCode::Ok, QuotaExceeded].map(|code| MultiOpResult::Error(code.code()));
    assert_eq!(client.multi(ops).1, codes);
    let (stored, stat) = client.get("/big0", false);
    assert_eq!((stored.unwrap(), stat.version, client.stat("/")), (data.clone().into(), 0, root));

    client.set("/big0", &"y".repeat(5000));
    client.delete("/big0");
    client.create("/new", &data);
}

#[test]
fn refused_write_reports_its_own_error_first() {
    let (_server, mut client) = server();
    let data = "x".repeat(20_000);
    fill(&mut client, "/n", &data, 0);
    assert_eq!(client.code(OpCode::Create, &create("/n0", &data, 0)), NodeExists);
    assert_eq!(client.code(OpCode::Create, &create("/absent/child", &data, 0)), NoNode);
    assert_eq!(client.code(OpCode::SetData, &set("/n0", &data.repeat(2), 7)), BadVersion);
}

#[test]
fn each_reserve_is_bounded_and_survives_the_exhaustion_of_the_others() {
    let (server, mut client) = server();
    let address = server.address();
    let name = "n".repeat(1000);
    let tasks = fill(&mut client, "/task", &"x".repeat(5000), 0);
    let result = "x".repeat(10_000);
    let mut finish =
        |n: &usize| replace(&mut client, &format!("/task{n}"), &format!("/r{n}"), &result);
    assert!((20..tasks).contains(&(0..tasks).take_while(&mut finish).count()));
    assert!(metric(&address, "data_bytes") <= LIMIT * 3 / 2);
    assert!(replace(&mut client, "/r0", "/s0", &result), "a write that adds nothing always fits");

    let mut cancel = |n: &usize| {
        replace(&mut client, &format!("/task{n}"), &format!("/dead{n}"), &"x".repeat(5200))
    };
    assert!((tasks - 10..tasks).all(|n| cancel(&n)), "slight growth has a reserve of its own");

    assert!(fill(&mut client, &format!("/empty{name}"), "", 0) >= 8);
    assert!(fill(&mut client, &format!("/lock{name}"), "holder", EPHEMERAL) >= 8);
    assert!(metric(&address, "data_bytes") <= LIMIT * 27 / 16);
    RawClient::connect(&address).delete("/s0");
}

#[test]
fn pipelined_writes_to_a_follower_do_not_overshoot_the_limit() {
    let mut ensemble = Ensemble::with(3, SETTINGS);
    let follower = (ensemble.leader() + 1) % 3;
    let mut client = ensemble.connect(follower);
    let request = create("/n-", &"x".repeat(10_000), SEQUENTIAL);
    for _ in 0..60 {
        client.send(OpCode::Create, &request);
    }
    let created = (0..60).filter(|_| client.reply().unwrap().code() == Some(ErrorCode::Ok)).count();
    assert!((10..=19).contains(&created), "{created}");
    fill(&mut client, "/rest", &"x".repeat(10_000), 0);

    ensemble.stop(follower);
    ensemble.start(follower);
    for index in 0..3 {
        assert_eq!(ensemble.connect(index).code(OpCode::Create, &request), QuotaExceeded);
    }
}

#[test]
fn data_that_is_loaded_above_the_reserves_can_still_be_drained() {
    let dir = tempfile::tempdir().unwrap();
    let start = |limit: u64| {
        let builder = Server::builder().property("pinfold.dataBytes", &limit.to_string()).unwrap();
        let server = builder.data_dir(dir.path()).start().unwrap();
        (RawClient::connect(&server.address()), server)
    };
    let (mut client, server) = start(3 * LIMIT);
    let tasks = fill(&mut client, "/task", &"x".repeat(5000), 0);
    server.stop().unwrap();

    let (mut client, server) = start(LIMIT);
    assert_eq!(client.code(OpCode::Create, &create("/new", "x", 0)), QuotaExceeded);
    let mut assign = |n: &usize| {
        replace(&mut client, &format!("/task{n}"), &format!("/assigned{n}"), &"x".repeat(5200))
    };
    assert!((50..tasks).contains(&(0..tasks).take_while(&mut assign).count()));
    assert!(metric(&server.address(), "data_bytes") <= 3 * LIMIT + LIMIT / 16);
}
