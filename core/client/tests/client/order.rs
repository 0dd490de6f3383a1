//! Tests the order in which results, events and state changes reach the sink.

use bytes::Bytes;
use pinfold_client::{
    Acl, CreateMode, ErrorCode, EventKind, Outcome, Request, Response, SessionState,
};

use crate::recorder::{SinkCall, collect_until_closed, record};
use crate::{client, options, server};

fn create(path: &str) -> Request {
    Request::Create {
        path: path.to_owned(),
        data: Some(Bytes::from_static(b"x")),
        mode: CreateMode::Persistent,
        acl: Acl::open_unsafe(),
        ttl_ms: 0,
    }
}

/// Pipelines 10,000 requests. The responses must arrive in call order, and each version of the node
/// must appear exactly once. The watch event for a change must arrive before any response that
/// shows the change.
#[tokio::test]
async fn pipelined_responses_and_events_arrive_in_order() {
    const PAIRS: u64 = 5000;
    let server = server();
    let (client, mut sink_calls) = record(options(server.address()));
    client.connected().await.unwrap();
    client.submit(1, create("/x")).unwrap();
    for pair in 0..PAIRS {
        let path = "/x".to_owned();
        client.submit(2 + 2 * pair, Request::GetData { path, watch: true }).unwrap();
        let path = "/x".to_owned();
        let data = Some(Bytes::from(pair.to_string()));
        client.submit(3 + 2 * pair, Request::SetData { path, data, version: -1 }).unwrap();
    }
    let closed = client.close();
    let all = collect_until_closed(&mut sink_calls).await;
    closed.await.unwrap();
    assert_eq!(all[0], SinkCall::State(SessionState::Connected));
    let mut all = all.into_iter().skip(1);
    assert!(matches!(all.next(), Some(SinkCall::Reply(1, Ok(Response::Created { .. })))));
    for pair in 0..PAIRS {
        let Some(SinkCall::Reply(ticket, Ok(Response::Data { stat, .. }))) = all.next() else {
            panic!("expected the response to get {pair}");
        };
        assert_eq!((ticket, u64::try_from(stat.version)), (2 + 2 * pair, Ok(pair)));
        let Some(SinkCall::Event(watch, event)) = all.next() else {
            panic!("expected the event for set {pair}")
        };
        assert_eq!((watch, event.kind), (ticket, EventKind::DataChanged));
        let Some(SinkCall::Reply(ticket, Ok(Response::Stat(stat)))) = all.next() else {
            panic!("expected the response to set {pair}");
        };
        assert_eq!((ticket, u64::try_from(stat.version)), (3 + 2 * pair, Ok(pair + 1)));
        assert_eq!(event.zxid, stat.mzxid);
    }
    assert_eq!(all.next(), Some(SinkCall::State(SessionState::Closed)));
    assert_eq!(all.next(), Some(SinkCall::Closed));
}

/// Requests that are submitted before `close` complete before the session closes. Requests that are
/// submitted afterwards are rejected.
#[tokio::test]
async fn close_completes_every_ticket() {
    let server = server();
    let (client, mut sink_calls) = record(options(server.address()));
    client.connected().await.unwrap();
    for ticket in 0..1000 {
        client.submit(ticket, create(&format!("/{ticket}"))).unwrap();
    }
    let first = client.close();
    let second = client.close();
    let rejected = client.submit(1000, create("/late")).unwrap_err();
    assert_eq!((rejected.name(), rejected.outcome()), ("CLOSED", Outcome::NotApplied));
    first.await.unwrap();
    second.await.unwrap();
    client.close().await.unwrap();
    let calls = collect_until_closed(&mut sink_calls).await;
    let replies = calls.iter().filter(|call| matches!(call, SinkCall::Reply(_, Ok(_))));
    assert_eq!(replies.count(), 1000);
    let late = client.exists("/late").await.unwrap_err();
    assert_eq!((late.name(), late.path()), ("CLOSED", Some("/late")));
}

/// A client that never reaches a server can still be closed, and its queued requests complete.
#[tokio::test]
async fn close_fails_queued_requests_if_never_connected() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (client, mut sink_calls) = record(options(listener.local_addr().unwrap().to_string()));
    client.submit(1, create("/x")).unwrap();
    client.close().await.unwrap();
    let all = collect_until_closed(&mut sink_calls).await;
    let Some(SinkCall::Reply(1, Err(error))) = all.first() else { panic!("{all:?}") };
    assert_eq!((error.name(), error.outcome()), ("CLOSED", Outcome::NotApplied));
}

/// A request is queued when its future is created, and stays queued if the future is dropped.
#[tokio::test]
async fn futures_keep_call_order() {
    let server = server();
    let client = client(&server).await;
    let acl = Acl::open_unsafe();
    let created = client.create("/f", "0", CreateMode::Persistent, &acl);
    let watched = client.get_watch("/f");
    drop(client.set("/f", "1", 0));
    let last = client.get("/f").await.unwrap();
    assert_eq!((&last.0[..], last.1.version), (&b"1"[..], 1));
    let (data, stat, mut watch) = watched.await.unwrap();
    assert_eq!((&data[..], stat.version), (&b"0"[..], 0));
    assert_eq!(watch.next().await.map(|event| event.kind), Some(EventKind::DataChanged));
    assert_eq!(watch.next().await, None);
    assert_eq!(created.await.unwrap().path, "/f");
    assert!(client.delete("/f", 0).await.unwrap_err().is(ErrorCode::BadVersion));
}
