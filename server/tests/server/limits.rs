//! Tests of the resource limits that keep one client from starving the others.

use std::time::Duration;

use bytes::BytesMut;
use pinfold_proto::records::{AddWatchRequest, ExistsRequest, GetDataRequest, SetWatches2};
use pinfold_proto::{ErrorCode, MultiOp, MultiOpResult, OpCode};
use pinfold_server::{Config, Server};
use pinfold_testkit::raw_client::{RawClient, ask, connection};
use pinfold_testkit::wire::{create, handshake, multi, set};

fn server(properties: &str) -> Server {
    let mut config = Config { listen: "127.0.0.1:0".to_owned(), ..Config::default() };
    config.properties("test", properties).unwrap();
    Server::builder().config(config).temporary_data_dir().start().unwrap()
}

/// Returns a metric from `mntr`, or `None` if the metric is missing or the connection is rejected.
fn metric(server: &Server, name: &str) -> Option<u64> {
    let text = ask(&server.address(), "mntr");
    let start = format!("zk_{name}\t");
    text.lines().find_map(|line| line.strip_prefix(start.as_str()))?.parse().ok()
}

#[test]
fn too_many_identities_close_only_the_offending_connection() {
    let server = Server::start().unwrap();
    let mut greedy = RawClient::connect(&server.address());
    let user = "u".repeat(1_200);
    let codes: Vec<_> = (0..4).map(|i| greedy.auth("digest", &format!("{user}{i}:pw"))).collect();
    let ok = Some(ErrorCode::Ok);
    let auth_failed = Some(ErrorCode::AuthFailed);
    assert_eq!(codes, [ok, ok, ok, auth_failed]);
    assert!(greedy.reply().is_none());
    let mut other = RawClient::connect(&server.address());
    assert_eq!(other.code(OpCode::Create, &create("/a", "v", 0)), ErrorCode::Ok);
}

#[test]
fn connection_over_the_limit_is_closed_immediately() {
    for property in ["-Dzookeeper.maxCnxns=2", "-Dzookeeper.maxClientCnxns=2"] {
        let server = server(property);
        let first = RawClient::connect(&server.address());
        let mut second = RawClient::connect(&server.address());
        assert_eq!(connection(&server.address()).rest().unwrap(), "", "{property}");
        second.create("/a", "still connected");
        drop(first);
        // The server accepts a new connection once it notices that the first one was closed.
        let rejected = loop {
            if let Some(rejected) = metric(&server, "connection_rejected") {
                break rejected;
            }
        };
        assert!(rejected >= 1, "{property}");
    }
}

#[test]
fn burst_of_connections_cannot_exceed_the_limit() {
    let server = server("-Dzookeeper.maxCnxns=5");
    // Open all connections before sending any handshake.
    let mut burst: Vec<_> = (0..60).map(|_| connection(&server.address())).collect();
    let mut request = BytesMut::new();
    handshake(10_000).encode(&mut request);
    // Sending may fail on the connections that the server has already closed.
    for connection in &mut burst {
        let _ = connection.send_frame(&request);
    }
    let served = burst.iter_mut().filter_map(|connection| connection.frame().ok()).count();
    assert_eq!(served, 5);
}

#[test]
fn multi_read_rejects_operations_beyond_the_byte_limit() {
    let server = server("-Dpinfold.connectionBytes=100000");
    let mut client = RawClient::connect(&server.address());
    client.create("/big", &"x".repeat(60_000));
    let read = || {
        let path = "/big".to_owned();
        MultiOp::GetData(GetDataRequest { path, watch: false })
    };
    let ops = (0..3).map(|_| read()).collect();
    let reply = client.call_raw(OpCode::MultiRead.code(), &multi(ops));
    assert_eq!(reply.err, 0);
    let results = reply.results().unwrap();
    assert!(matches!(results[..2], [MultiOpResult::GetData(_), MultiOpResult::GetData(_)]));
    assert!(matches!(results[2], MultiOpResult::Error(-125)));
    assert_eq!(metric(&server, "reads_rejected"), Some(1));
}

#[test]
fn watches_on_long_paths_count_several_times() {
    let server = server("-Dpinfold.watchesPerConnection=10");
    let mut client = RawClient::connect(&server.address());
    let long = |end: &str| format!("/{}{end}", "n".repeat(256 * 4));
    assert_eq!(client.exists(&long("a"), true), ErrorCode::NoNode);
    assert_eq!(client.exists(&long("b"), true), ErrorCode::NoNode);
    let one_more = ExistsRequest { path: long("c"), watch: true };
    assert_eq!(client.code(OpCode::Exists, &one_more), ErrorCode::QuotaExceeded);
    // Once a watch has fired, it stops counting toward the limit.
    client.create(&long("a"), "");
    assert_eq!(client.code(OpCode::Exists, &one_more), ErrorCode::NoNode);
}

#[test]
fn oversized_frame_closes_the_connection() {
    let server = server("-Djute.maxbuffer=1000");
    let mut client = RawClient::connect(&server.address());
    client.create("/a", &"x".repeat(500));
    client.send(OpCode::Create, &create("/b", &"x".repeat(1000), 0));
    assert!(client.reply().is_none());
    assert_eq!(metric(&server, "large_requests_rejected"), Some(1));
    assert_eq!(RawClient::connect(&server.address()).exists("/b", false), ErrorCode::NoNode);
}

#[test]
fn watch_memory_is_limited_for_each_connection_and_in_total() {
    const LIMIT: u64 = 1_000_000;
    let server = server(&format!("-Dpinfold.watchBytes={LIMIT}"));
    let fill = |name: &str| {
        let mut client = RawClient::connect(&server.address());
        let is_refused = |index: &usize| {
            let path = format!("/{}{index}", name.repeat(10_000));
            client.code(OpCode::Exists, &ExistsRequest { path, watch: true })
                == ErrorCode::QuotaExceeded
        };
        ((0..200).find(is_refused), client)
    };
    let greedy = ["a", "b", "c"].map(fill);
    assert_eq!(greedy.each_ref().map(|(count, _)| *count), [Some(48), Some(25), Some(0)]);
    assert!((LIMIT / 2..=LIMIT / 4 * 3).contains(&metric(&server, "watch_bytes").unwrap()));
    assert_eq!(metric(&server, "watch_bytes_limit"), Some(LIMIT));
    let mut modest = [(); 20].map(|()| RawClient::connect(&server.address()));
    for (index, client) in modest.iter_mut().enumerate() {
        assert_eq!(client.exists(&format!("/lock{index}"), true), ErrorCode::NoNode);
    }

    // Restored watches may use the reserve. Beyond it, the client must learn that they are not set.
    let restore = |name: &str| {
        let exist = vec![format!("/{}", name.repeat(150_000))];
        let request = SetWatches2 { relative_zxid: 1, exist, ..SetWatches2::default() };
        let mut client = RawClient::connect(&server.address());
        (client.call(OpCode::SetWatches2, &request), client)
    };
    let (accepted, _moved) = restore("d");
    let (refused, mut closed) = restore("e");
    assert_eq!(accepted.code(), Some(ErrorCode::Ok));
    assert_eq!((refused.code(), refused.zxid), (Some(ErrorCode::QuotaExceeded), 1));
    assert!(closed.reply().is_none());
}

#[test]
fn watches_are_limited_per_connection() {
    let server = server("-Dpinfold.watchesPerConnection=3");
    let mut greedy = RawClient::connect(&server.address());
    let mut other = RawClient::connect(&server.address());
    let data = |path: &str| GetDataRequest { path: path.into(), watch: true };
    for path in ["/a", "/b", "/c"] {
        greedy.create(path, "");
    }
    greedy.get("/a", true);
    greedy.get("/b", true);
    assert_eq!(greedy.watch_children("/a"), ErrorCode::Ok);
    assert_eq!(greedy.code(OpCode::GetData, &data("/c")), ErrorCode::QuotaExceeded);
    let missing = ExistsRequest { path: "/none".into(), watch: true };
    assert_eq!(greedy.code(OpCode::Exists, &missing), ErrorCode::QuotaExceeded);
    let watch = AddWatchRequest { path: "/c".into(), mode: 0 };
    assert_eq!(greedy.code(OpCode::AddWatch, &watch), ErrorCode::QuotaExceeded);
    let restore = ["/a", "/b", "/c", "/d"].map(str::to_owned).to_vec();
    let restore = SetWatches2 { relative_zxid: i64::MAX, data: restore, ..SetWatches2::default() };
    let mut moved = RawClient::connect(&server.address());
    assert_eq!(moved.code(OpCode::SetWatches2, &restore), ErrorCode::QuotaExceeded);
    assert!(moved.reply().is_none());
    assert_eq!(metric(&server, "watches_rejected"), Some(4));
    assert_eq!(metric(&server, "watch_count"), Some(3), "rejected watches should not be set");
    // Setting an existing watch again does not count toward the limit. A watch also stops counting
    // once it has fired.
    greedy.get("/a", true);
    other.set("/b", "new");
    greedy.event();
    greedy.get("/c", true);
    other.get("/a", true);
    assert_eq!(metric(&server, "watch_count"), Some(4), "the limit should be per connection");
}

#[test]
fn throttled_requests_are_delayed_but_not_dropped() {
    let properties = [
        "-Dzookeeper.globalOutstandingLimit=1",
        "-Dpinfold.outstandingBytes=100",
        "-Dpinfold.connectionBytes=100",
    ];
    for property in properties {
        let server = server(property);
        let mut clients: Vec<RawClient> =
            (0..4).map(|_| RawClient::connect(&server.address())).collect();
        let mut expected = vec![Vec::new(); clients.len()];
        for (number, client) in clients.iter_mut().enumerate() {
            let mut batch = Vec::new();
            for node in 0..100 {
                let (xid, bytes) =
                    client.encode(OpCode::Create, &create(&format!("/n-{number}-{node}"), "v", 0));
                batch.extend_from_slice(&bytes);
                expected[number].push(xid);
            }
            client.send_bytes(&batch);
        }
        for (client, expected) in clients.iter_mut().zip(expected) {
            for xid in expected {
                let reply = client.reply().expect("missing response");
                assert_eq!((reply.xid, reply.err), (xid, 0), "{property}");
            }
        }
        let waits = metric(&server, "request_throttle_wait_count").unwrap();
        assert!(waits > 0, "{property}: no request was throttled");
        assert_eq!(metric(&server, "outstanding_requests"), Some(0));
    }
}

/// While a slow client has a backlog of responses, the server does not read that client's pings. To
/// keep the session alive, the server must treat the client as active whenever the client reads a
/// response.
#[test]
fn slow_reader_keeps_its_session() {
    let server = server("-Dzookeeper.tickTime=500");
    let mut other = RawClient::connect(&server.address());
    other.create("/large", &"x".repeat(1_000_000));
    let [mut slow, mut silent] =
        [(); 2].map(|()| RawClient::open(&server.address(), &handshake(1_000)).unwrap());
    // Shrink the client's socket buffer. To the server, data that the kernel has only buffered
    // looks the same as data that the client has read.
    slow.session.connection.limit_unread(64 << 10).unwrap();
    slow.create_mode("/slow", 1);
    silent.create_mode("/silent", 1);
    let get = GetDataRequest { path: "/large".into(), watch: false };
    for _ in 0..300 {
        slow.send(OpCode::GetData, &get);
    }
    // Keep reading until an idle session with the same timeout has expired.
    while other.exists("/silent", false) == ErrorCode::Ok {
        assert_eq!(slow.reply().map(|reply| reply.err), Some(0));
        // Read slowly, so that we do not run out of responses before the loop ends.
        std::thread::sleep(Duration::from_millis(10));
    }
    assert_eq!(other.exists("/slow", false), ErrorCode::Ok);
}

#[test]
fn client_that_stops_reading_is_disconnected_without_blocking_others() {
    let server = server("-Dpinfold.unreadBytes=100000");
    let mut writer = RawClient::connect(&server.address());
    let node = format!("/{}", "n".repeat(2_000));
    writer.create(&node, "");
    let mut silent = RawClient::connect(&server.address());
    silent.session.connection.limit_unread(64 << 10).unwrap();
    silent.call(OpCode::AddWatch, &AddWatchRequest { path: "/".into(), mode: 1 });
    // Keep writing until the server disconnects the slow client. Events only count toward the limit
    // once the kernel's socket buffers are full.
    while metric(&server, "slow_clients_closed") == Some(0) {
        for _ in 0..200 {
            writer.send(OpCode::SetData, &set(&node, "v", -1));
        }
        for _ in 0..200 {
            assert_eq!(writer.reply().unwrap().err, 0);
        }
    }
    assert_eq!(metric(&server, "slow_clients_closed"), Some(1));
    // The session survives the disconnect and can be resumed.
    let resumed = silent.attach(&server.address()).unwrap();
    assert_eq!(resumed.id(), silent.id());
}
