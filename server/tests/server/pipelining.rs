//! Tests of the order of responses and events when many requests are in flight.

use bytes::BytesMut;
use pinfold_proto::records::GetDataRequest;
use pinfold_proto::{OpCode, XID_NOTIFICATION};
use pinfold_testkit::wire::{create, set};
use pinfold_testkit::{RawClient, Target};

/// Sends `requests` from another thread while reading `count` responses. Returns the client along
/// with the xid, error code and zxid of each response.
fn burst(
    mut client: RawClient,
    requests: BytesMut,
    count: usize,
) -> (RawClient, Vec<(i32, i32, i64)>) {
    let mut sending = client.session.connection.socket().try_clone().unwrap();
    let sender = std::thread::spawn(move || {
        use std::io::Write;
        sending.write_all(&requests).unwrap();
    });
    let mut responses = Vec::new();
    while responses.len() < count {
        let reply = client.reply().expect("missing response");
        responses.push((reply.xid, reply.err, reply.zxid));
    }
    sender.join().unwrap();
    (client, responses)
}

#[test]
fn ten_thousand_pipelined_requests_complete_in_order() {
    let target = Target::start();
    let mut client = target.connect();
    let path = target.path("/x");
    client.create(&path, "");
    let mut requests = BytesMut::new();
    let mut xids = Vec::new();
    for round in 0..5000 {
        let read = GetDataRequest { path: path.clone(), watch: round % 10 == 0 };
        let (xid, bytes) = client.encode(OpCode::GetData, &read);
        xids.push(xid);
        requests.extend_from_slice(&bytes);
        let (xid, bytes) = client.encode(OpCode::SetData, &set(&path, &round.to_string(), round));
        xids.push(xid);
        requests.extend_from_slice(&bytes);
    }
    let (mut client, responses) = burst(client, requests, xids.len());
    assert_eq!(responses.iter().map(|(xid, ..)| *xid).collect::<Vec<_>>(), xids);
    assert!(responses.iter().all(|(_, err, _)| *err == 0), "writes should apply in order");
    assert!(responses.windows(2).all(|pair| pair[0].2 <= pair[1].2), "zxids should not decrease");
    assert_eq!(client.session.events.len(), 500);
    assert_eq!(client.stat(&path).version, 5000);
}

#[test]
fn event_immediately_precedes_the_response_to_its_write() {
    let target = Target::start();
    let mut client = target.connect();
    let path = target.path("/x");
    client.create(&path, "");
    let mut requests = BytesMut::new();
    let mut expected = Vec::new();
    for _ in 0..200 {
        let read = GetDataRequest { path: path.clone(), watch: true };
        let (get, bytes) = client.encode(OpCode::GetData, &read);
        requests.extend_from_slice(&bytes);
        let (put, bytes) = client.encode(OpCode::SetData, &set(&path, "", -1));
        requests.extend_from_slice(&bytes);
        expected.extend([get, XID_NOTIFICATION, put]);
    }
    client.send_bytes(&requests);
    for xid in expected {
        let frame = client.frame().unwrap();
        assert_eq!(i32::from_be_bytes(frame[..4].try_into().unwrap()), xid);
    }
}

#[test]
fn concurrent_sessions_each_receive_their_responses_in_order() {
    let target = Target::start();
    let workers: Vec<_> = (0..64)
        .map(|number| {
            let mut client = target.connect();
            let path = target.path(&format!("/s{number}"));
            std::thread::spawn(move || {
                client.create(&path, "");
                let mut pending = std::collections::VecDeque::new();
                for round in 0..100 {
                    let name = format!("{path}/n{round}");
                    pending.push_back(client.send(OpCode::Create, &create(&name, "v", 0)));
                    if pending.len() == 16 {
                        let reply = client.reply().unwrap();
                        assert_eq!((Some(reply.xid), reply.err), (pending.pop_front(), 0));
                    }
                }
                for xid in pending {
                    assert_eq!(client.reply().unwrap().xid, xid);
                }
                assert_eq!(client.stat(&path).num_children, 100);
            })
        })
        .collect();
    for worker in workers {
        worker.join().unwrap();
    }
}

#[test]
fn large_backlog_of_responses_is_delivered_in_full() {
    let target = Target::start();
    let mut client = target.connect();
    let path = target.path("/big");
    client.create(&path, &"x".repeat(100_000));
    let mut requests = BytesMut::new();
    for _ in 0..600 {
        let read = GetDataRequest { path: path.clone(), watch: false };
        requests.extend_from_slice(&client.encode(OpCode::GetData, &read).1);
    }
    // The responses add up to 60 MB, and the requests are sent without waiting for any of them.
    let (_, responses) = burst(client, requests, 600);
    assert!(responses.iter().all(|(_, err, _)| *err == 0));
}
