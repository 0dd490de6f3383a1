//! Tests the contents and ordering of the inbox against a real server.

use std::time::Duration;

use bytes::Bytes;
use pinfold_glue::{
    Client, Item, Op, Options, Request, Server, ServerOptions, SessionState, Value,
};

const TIMEOUT: Option<Duration> = Some(Duration::from_secs(60));

fn open(server: &Server) -> Client {
    let mut options = Options::new(server.address());
    options.set("session_timeout_ms", 40_000_u32).unwrap();
    let client = Client::open(options).unwrap();
    client.wait_connected().unwrap();
    client
}

/// Drains the inbox until the client has closed, and returns all items.
fn drain_until_closed(client: &Client) -> Vec<Item> {
    let mut items = Vec::new();
    while client.wait(TIMEOUT) {
        items.extend(client.drain(usize::MAX));
    }
    items
}

fn submit_task(payload: String) -> Op {
    Op::recipe("task_queue_submit", vec!["/queue".into(), Bytes::from(payload).into()]).unwrap()
}

#[test]
fn pipelined_tasks_are_numbered_in_call_order() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let client = open(&server);
    client.call(submit_task("first".to_owned()), TIMEOUT).unwrap();
    let tickets: Vec<u64> =
        (0..200).map(|i| client.submit(submit_task(i.to_string())).unwrap()).collect();
    let mut tasks = Vec::new();
    while tasks.len() < tickets.len() {
        assert!(client.wait(TIMEOUT));
        for item in client.drain(usize::MAX) {
            if let Item::Reply { ticket, result } = item {
                match result.unwrap() {
                    Value::Job(task) => tasks.push((ticket, task)),
                    other => panic!("{other:?}"),
                }
            }
        }
    }
    tasks.sort_unstable();
    assert!(tasks.windows(2).all(|pair| pair[0].1 < pair[1].1), "{tasks:?}");
}

#[test]
fn close_completes_every_ticket_and_closed_is_last() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let client = open(&server);
    let campaign = Op::recipe("election_campaign", vec!["/election".into()]).unwrap();
    let leadership = client.call(campaign.clone(), TIMEOUT).unwrap();
    assert!(leadership.handle().is_some(), "{leadership:?}");
    let pending = client.submit(campaign).unwrap();
    let syncs: Vec<u64> = (0..50)
        .map(|_| client.submit(Request::Sync { path: "/".to_owned() }.into()).unwrap())
        .collect();
    client.close();
    client.close();
    let error = client.submit(Request::Sync { path: "/".to_owned() }.into()).unwrap_err();
    assert_eq!(error.name, "CLOSED");
    let items = drain_until_closed(&client);
    assert_eq!(items.last(), Some(&Item::Closed));
    let closed = items.iter().filter(|item| matches!(item, Item::Closed)).count();
    assert_eq!(closed, 1);
    assert!(items.contains(&Item::State(SessionState::Closed)));
    for expected in syncs.into_iter().chain([pending]) {
        let replies = items
            .iter()
            .filter(|item| matches!(item, Item::Reply { ticket, .. } if *ticket == expected));
        assert_eq!(replies.count(), 1, "ticket {expected}");
    }
}

#[test]
fn timed_out_call_fails_and_leaves_the_client_usable() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let client = open(&server);
    let wait = Op::recipe("task_queue_claim", vec!["/empty".into(), "w".into()]).unwrap();
    let error = client.call(wait, Some(Duration::ZERO)).unwrap_err();
    assert_eq!(error.name, "TIMEOUT");
    client.call(Request::Sync { path: "/".to_owned() }.into(), TIMEOUT).unwrap();
}
