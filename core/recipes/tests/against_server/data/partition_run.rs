//! Tests of a partitioner's run, and of the conditions for the even division.

use std::sync::Arc;

use bytes::Bytes;
use pinfold_client::{Client, Error, ErrorCode, ErrorKind, MultiOp, Options, SessionState};
use pinfold_recipes::{Group, Hold, Partitioner};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use crate::fixture::{Fixture, children, connect_with_long_session, pass_time};
use crate::warnings::Warnings;

/// A call of the work, which returns when the test sends its result.
struct Call {
    item: String,
    hold: Arc<Hold>,
    result: oneshot::Sender<Result<(), Error>>,
}

/// A member with the even division, whose calls the test controls.
struct Consumer {
    calls: mpsc::UnboundedReceiver<Call>,
    stop: oneshot::Sender<()>,
    run: JoinHandle<Result<(), Error>>,
}

impl Consumer {
    async fn start(client: &Client, path: &str, id: &str, items: usize) -> Consumer {
        let partitioner = start_even(client, path, id, items).await;
        let (sender, calls) = mpsc::unbounded_channel();
        let (stop, stopped) = oneshot::channel();
        let run = tokio::spawn(partitioner.run_until(stopped, move |item, hold| {
            let (result, received) = oneshot::channel();
            drop(sender.send(Call { item, hold, result }));
            async move { received.await.unwrap_or(Ok(())) }
        }));
        Consumer { calls, stop, run }
    }

    async fn call(&mut self) -> Call {
        self.calls.recv().await.unwrap()
    }
}

async fn start_even(client: &Client, path: &str, id: &str, items: usize) -> Partitioner {
    let items = (0..items).map(|number| number.to_string());
    Partitioner::builder(client, path, id, items).even(true).start().await.unwrap()
}

/// Releases revoked items until the members own these numbers of items.
async fn wait_for_shares(members: &[Partitioner], shares: &[usize]) {
    while !members.iter().map(|member| member.held().len()).eq(shares.iter().copied()) {
        let events = members.iter().map(|member| Box::pin(member.next()));
        let (event, index, _) = futures::future::select_all(events).await;
        if let Some(pinfold_recipes::PartitionEvent::Revoked { item }) = event {
            members[index].release(&item).await.unwrap();
        }
    }
}

#[tokio::test]
async fn revoked_item_moves_after_its_last_write() {
    let fixture = Fixture::start();
    let (client, path) = (fixture.client().await, fixture.root("run"));
    let mut first = Consumer::start(&client, &path, "a", 2).await;
    let (left, right) = (first.call().await, first.call().await);
    let mut second = Consumer::start(&client, &path, "b", 2).await;

    let left_is_revoked = tokio::select! {
        _ = left.hold.lost() => true,
        _ = right.hold.lost() => false,
    };
    let (revoked, kept) = if left_is_revoked { (left, right) } else { (right, left) };
    assert!(!revoked.hold.is_held() && kept.hold.is_held());
    revoked.hold.write(vec![MultiOp::set(&path, "last", -1)]).await.unwrap();
    assert!(second.calls.is_empty());

    revoked.result.send(Ok(())).unwrap();
    assert_eq!(second.call().await.item, revoked.item);
    assert_eq!(revoked.hold.write(vec![]).await.unwrap_err().name(), "CLAIM_LOST");
}

#[tokio::test]
async fn error_stops_all_items_and_names_its_own() {
    let fixture = Fixture::start();
    let (client, path) = (fixture.client().await, fixture.root("run"));
    let mut consumer = Consumer::start(&client, &path, "a", 2).await;
    let (failing, other) = (consumer.call().await, consumer.call().await);

    // An outage ends only the ownership.
    failing.result.send(Err(Error::protocol(ErrorCode::ConnectionLoss))).unwrap();
    let failing = consumer.call().await;
    assert!(other.hold.is_held());

    failing.result.send(Err(Error::protocol(ErrorCode::BadVersion))).unwrap();
    other.hold.lost().await;
    assert_eq!(children(&client, &format!("{path}/members")).await, ["a"]);
    other.result.send(Err(Error::protocol(ErrorCode::NoNode))).unwrap();

    let error = consumer.run.await.unwrap().unwrap_err();
    assert!(error.is(ErrorCode::BadVersion));
    assert!(error.message().contains(&format!("item {:?}", failing.item)), "{error}");
    assert!(children(&client, &format!("{path}/members")).await.is_empty());
}

#[tokio::test]
async fn item_is_released_after_an_outage_although_its_hold_is_still_referenced() {
    let fixture = Fixture::start();
    let relay = fixture.proxy();
    let client = connect_with_long_session(relay.address()).await;
    let mut consumer = Consumer::start(&client, &fixture.root("run"), "a", 1).await;
    let Call { hold, result, .. } = consumer.call().await;

    relay.close();
    client.states().wait_for(|state| *state != SessionState::Connected).await.unwrap();
    result.send(Err(Error::protocol(ErrorCode::ConnectionLoss))).unwrap();
    hold.lost().await;

    relay.open();
    assert!(consumer.call().await.hold.token() > hold.token());
}

#[tokio::test]
async fn stop_keeps_the_items_until_their_work_has_returned() {
    let fixture = Fixture::start();
    let (client, path) = (fixture.client().await, fixture.root("run"));
    let mut consumer = Consumer::start(&client, &path, "a", 1).await;
    let call = consumer.call().await;

    consumer.stop.send(()).unwrap();
    call.hold.lost().await;
    call.hold.write(vec![MultiOp::set(&path, "last", -1)]).await.unwrap();
    call.result.send(Ok(())).unwrap();

    consumer.run.await.unwrap().unwrap();
    assert!(consumer.calls.recv().await.is_none());
    assert!(children(&client, &format!("{path}/claims")).await.is_empty());
}

#[tokio::test]
async fn log_names_the_failed_item_at_once_and_the_stuck_item_later() {
    let fixture = Fixture::start();
    let mut warnings = Warnings::collect();
    let client = connect_with_long_session(&fixture.hosts).await;
    let mut consumer = Consumer::start(&client, &fixture.root("run"), "a", 3).await;
    let (failing, stuck, prompt) =
        (consumer.call().await, consumer.call().await, consumer.call().await);

    failing.result.send(Err(Error::other("record 17 is malformed"))).unwrap();
    let line = warnings.next_with("record 17 is malformed").await;
    assert!(line.contains(&format!("item={:?}", failing.item)), "{line}");

    prompt.result.send(Ok(())).unwrap();
    pass_time(&client, 70).await;
    let [line] = &warnings.take("still running")[..] else { panic!("expected one line") };
    assert!(line.contains(&format!("item={:?}", stuck.item)), "{line}");

    drop(stuck);
    let error = consumer.run.await.unwrap().unwrap_err();
    assert_eq!(std::error::Error::source(&error).unwrap().to_string(), "record 17 is malformed");
}

#[tokio::test]
async fn releases_in_an_outage_leave_room_for_other_requests() {
    // A release takes two requests, so releasing all items at once would exceed the limit. The
    // limit must still admit the watches of all claims: the retry of a rejected watch could follow
    // the `sync`, and would then take room during the outage.
    const ITEMS: usize = 600;
    let in_flight_limit = 1_024;

    let fixture = Fixture::start();
    let relay = fixture.proxy();
    let session_timeout = std::time::Duration::from_secs(40);
    let options = Options { in_flight_limit, session_timeout, ..Options::new(relay.address()) };
    let client = Client::connect(options).await.unwrap();
    let mut consumer = Consumer::start(&client, &fixture.root("run"), "a", ITEMS).await;
    let mut calls = Vec::new();
    while calls.len() < ITEMS {
        calls.push(consumer.call().await);
    }
    client.sync("/").await.unwrap();

    // A full client is a sign of this outage too.
    relay.close();
    client.states().wait_for(|state| *state != SessionState::Connected).await.unwrap();
    for Call { hold, result, .. } in calls {
        result.send(Err(Error::new(ErrorKind::InFlightFull, ""))).unwrap();
        hold.lost().await;
    }
    let reads: Vec<_> = (0..in_flight_limit / 2).map(|_| client.exists("/")).collect();

    relay.open();
    futures::future::try_join_all(reads).await.unwrap();
    let mut again = Vec::new();
    while again.len() < ITEMS {
        again.push(consumer.call().await);
    }
}

#[tokio::test]
async fn division_is_even_only_while_all_members_ask_for_it() {
    let fixture = Fixture::start();
    let (client, path) = (fixture.client().await, fixture.root("even"));
    let mut members = Vec::new();
    for id in ["w1", "w2", "w3"] {
        members.push(start_even(&client, &path, id, 6).await);
    }
    wait_for_shares(&members, &[2, 2, 2]).await;

    // This is the record of a plain group member.
    let group = Group::new(client.clone(), &format!("{path}/members"));
    let earlier = group.join("earlier", Bytes::new(), 0).await.unwrap();
    wait_for_shares(&members, &[1, 1, 4]).await;
    earlier.leave().await.unwrap();
    wait_for_shares(&members, &[2, 2, 2]).await;

    let items = ["other".to_owned()];
    let different = Partitioner::builder(&client, &path, "different", items).capacity(0).even(true);
    let _different = different.start().await.unwrap();
    wait_for_shares(&members, &[1, 1, 4]).await;
}
