//! Tests of session timeouts, reconnection, restarts and automatic znode deletion. The wire suite
//! in `dev/conformance` covers the basic session lifecycle.

use std::io::Write;

use bytes::BytesMut;
use pinfold_proto::records::{AddWatchRequest, ConnectRequest};
use pinfold_proto::{ErrorCode, OpCode};
use pinfold_server::{Server, ServerError};
use pinfold_testkit::wire::{create, create_ttl, handshake, set};
use pinfold_testkit::{RawClient, Target};

#[test]
fn timeout_is_clamped_to_the_default_bounds() {
    let target = Target::start();
    for (requested, expected) in [(1, 4000), (10_000, 10_000), (1_000_000, 40_000)] {
        let client = RawClient::open(&target.address, &handshake(requested)).unwrap();
        assert_eq!(client.session.granted.timeout_ms, expected);
    }
}

#[test]
fn closing_a_resumed_session_deletes_its_earlier_ephemerals() {
    let target = Target::start();
    let mut first = target.connect();
    let path = target.path("/e");
    first.create_mode(&path, 1);
    let mut second = first.attach(&target.address).unwrap();
    assert_eq!(second.call_raw(OpCode::CloseSession.code(), &[]).err, 0);
    assert_eq!(target.connect().exists(&path, false), ErrorCode::NoNode);
}

#[test]
fn timeout_is_renegotiated_on_each_connection() {
    let target = Target::start();
    let first = target.connect();
    for (requested, expected) in [(5000, 5000), (1, 4000), (1_000_000, 40_000)] {
        let session_id = first.id();
        let request = ConnectRequest {
            session_id,
            password: first.session.granted.password.clone(),
            ..handshake(requested)
        };
        assert_eq!(
            RawClient::open(&target.address, &request).unwrap().session.granted.timeout_ms,
            expected
        );
    }
}

#[test]
fn writes_on_the_old_connection_are_not_applied_after_a_reconnect() {
    let target = Target::start();
    let parent = target.path("/p");
    let mut first = target.connect();
    first.create(&parent, "");
    for _ in 0..3 {
        let mut burst = BytesMut::new();
        for _ in 0..50 {
            let (_, bytes) = first.encode(OpCode::Create, &create(&format!("{parent}/n"), "", 2));
            burst.extend_from_slice(&bytes);
        }
        let mut second = std::thread::scope(|scope| {
            let mut earlier = first.session.connection.socket().try_clone().unwrap();
            // Keep writing until the server closes the old connection.
            scope.spawn(move || while earlier.write_all(&burst).is_ok() {});
            first.attach(&target.address).unwrap()
        });
        let before = second.stat(&parent).num_children;
        // This write is ordered after every request that the server has already accepted.
        second.set(&parent, "");
        assert_eq!(second.stat(&parent).num_children, before);
        first = second;
    }
}

#[test]
fn responses_on_a_replaced_connection_have_no_gaps() {
    let server = Server::start().unwrap();
    let node = create("/n", "", 0);
    RawClient::connect(&server.address()).create("/n", "");
    for round in 0..100 {
        let mut first = RawClient::connect(&server.address());
        let mut batch = BytesMut::new();
        for _ in 0..2 {
            batch.extend_from_slice(&first.encode(OpCode::SetData, &set("/n", "v", -1)).1);
        }
        // A read that follows writes is only answered after those writes.
        batch.extend_from_slice(&first.encode(OpCode::Create, &node).1);
        batch.extend_from_slice(&first.session.encode(OpCode::WhoAmI.code(), &[]).1);
        first.send_bytes(&batch);
        let second = first.attach(&server.address()).unwrap();
        let answered: Vec<i32> =
            std::iter::from_fn(|| first.reply()).map(|reply| reply.xid).collect();
        let expected = [1, 2, 3, 4];
        assert!(expected.starts_with(&answered), "turn {round}: {answered:?}");
        drop(second);
    }
}

/// Adds a persistent watch on `path`. The watch lets the client observe a short-lived znode that is
/// deleted before the client's next request.
fn watch(client: &mut RawClient, path: &str) {
    let request = AddWatchRequest { path: path.into(), mode: 0 };
    assert_eq!(client.code(OpCode::AddWatch, &request), ErrorCode::Ok);
}

#[tokio::test]
async fn failed_start_returns_an_error_inside_a_tokio_runtime() {
    let server = Server::start().unwrap();
    let error = Server::builder().listen(&server.address()).start().unwrap_err();
    assert!(matches!(error, ServerError::Listen { .. }), "{error}");
}

#[test]
fn sessions_and_ephemerals_survive_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let start = || Server::builder().data_dir(directory.path().join("data")).start().unwrap();
    let server = start();
    let mut client = RawClient::connect(&server.address());
    client.create("/p", "v");
    client.create_mode("/p/e-", 3);
    let before = client.stat("/p");
    server.stop().unwrap();
    let server = start();
    let mut resumed = client.attach(&server.address()).unwrap();
    assert_eq!(resumed.id(), client.id());
    assert_eq!(resumed.stat("/p"), before);
    assert_eq!(resumed.create_mode("/p/e-", 3), "/p/e-0000000001");
    assert!(resumed.stat("/p").pzxid >> 32 > before.pzxid >> 32, "the epoch should increase");
    server.stop().unwrap();
}

#[test]
fn empty_containers_and_expired_ttl_znodes_are_deleted() {
    let config = pinfold_server::Config {
        listen: "127.0.0.1:0".into(),
        tick_time_ms: 100,
        max_session_timeout_ms: Some(40_000),
        extended_types: true,
        collect_interval: std::time::Duration::from_millis(50),
        ..pinfold_server::Config::default()
    };
    let server = Server::builder().config(config).temporary_data_dir().start().unwrap();
    let mut client = RawClient::connect(&server.address());
    client.call(OpCode::CreateContainer, &create("/c", "", 4));
    client.create("/c/x", "");
    watch(&mut client, "/t");
    assert_eq!(client.code(OpCode::CreateTtl, &create_ttl("/t", 5, 100)), ErrorCode::Ok);
    let events = [client.event(), client.event()].map(|event| (event.kind, event.path));
    assert_eq!(events, [(1, "/t".to_owned()), (2, "/t".to_owned())]);
    assert_eq!(client.exists("/c", true), ErrorCode::Ok);
    client.delete("/c/x");
    let deleted = client.event();
    assert_eq!((deleted.kind, &*deleted.path), (2, "/c"));
    server.stop().unwrap();
}

#[test]
fn container_check_interval_may_be_shorter_than_a_tick() {
    let builder = Server::builder().tick_time_ms(10_000);
    let server = builder.property("znode.container.checkIntervalMs", "5").unwrap().start().unwrap();
    let mut client = RawClient::connect(&server.address());
    // Each pass deletes one level. At one pass per second, waiting for the event would time out.
    for depth in 1..=40 {
        client.call(OpCode::CreateContainer, &create(&"/c".repeat(depth), "", 4));
    }
    let leaf = client.create(&"/c".repeat(41), "");
    assert_eq!(client.exists("/c", true), ErrorCode::Ok);
    client.delete(&leaf);
    let deleted = client.event();
    assert_eq!((deleted.kind, &*deleted.path), (2, "/c"));
}
