//! Queue tests against a real server, including disconnects.

use bytes::Bytes;
use futures::FutureExt;
use pinfold_client::{Acl, Client, CreateMode};
use pinfold_recipes::{Counter, Lock, PriorityQueue, Queue};

use crate::fixture::{
    Fixture, MULTI, children, connect, connect_with_short_session, wait_for_expiry,
};

fn text(data: &Bytes) -> String {
    String::from_utf8_lossy(data).into_owned()
}

/// Waits until exactly `count` consumers are waiting for an item.
async fn wait_for_consumers(client: &Client, path: &str, count: usize) {
    let lock = format!("{path}-handles/line");
    while client.get_children(&lock).await.map_or(0, |(names, _)| names.len()) != count {}
}

#[tokio::test]
async fn items_are_taken_in_fifo_order() {
    let fixture = Fixture::start();
    let path = fixture.root("queue");
    let client = fixture.client().await;
    let queue = Queue::new(client.clone(), &path);
    assert_eq!(queue.try_take().await.unwrap(), None);
    assert_eq!((queue.peek().await.unwrap(), queue.len().await.unwrap()), (None, 0));
    queue.put("first").await.unwrap();
    let many: Vec<Bytes> = (0..1_000).map(|i| Bytes::from(format!("{i}"))).collect();
    queue.put_many(many.clone()).await.unwrap();
    // Add an item with the name that kazoo would use, and a child that is not an item.
    let sequential = CreateMode::PersistentSequential;
    let acl = Acl::open_unsafe();
    client.create(&format!("{path}/entry-100-"), "last", sequential, &acl).await.unwrap();
    client.create(&format!("{path}/other"), "", CreateMode::Persistent, &acl).await.unwrap();
    assert_eq!(queue.len().await.unwrap(), 1_002);
    assert_eq!(text(&queue.peek().await.unwrap().unwrap().data), "first");
    // With two consumers, each item is delivered to exactly one of them.
    let other = Queue::new(fixture.client().await, &path);
    let mut taken = vec![text(&queue.take().await.unwrap().data)];
    assert_eq!(taken, ["first"]);
    let drain = async |queue: &Queue| {
        let mut items = Vec::new();
        while let Some(item) = queue.try_take().await.unwrap() {
            items.push(item);
        }
        items
    };
    let (ours, theirs) = tokio::join!(drain(&queue), drain(&other));
    for items in [&ours, &theirs] {
        assert!(items.is_sorted_by(|a, b| a.path < b.path));
    }
    taken.extend(ours.iter().chain(&theirs).map(|item| text(&item.data)));
    let mut expected: Vec<String> = many.iter().map(text).collect();
    expected.extend(["first".to_owned(), "last".to_owned()]);
    taken.sort();
    expected.sort();
    assert_eq!(taken, expected);
    assert!(queue.put(vec![0; 1_000_001]).await.is_err());
}

#[tokio::test]
async fn cancelled_take_does_not_skip_an_item() {
    let fixture = Fixture::start();
    let proxy = fixture.proxy();
    let queue = Queue::new(connect(proxy.address()).await, &fixture.root("queue"));
    queue.put_many(["a", "b", "c"].map(Bytes::from).to_vec()).await.unwrap();
    assert_eq!(queue.take().await.unwrap().data, "a");
    proxy.silence();
    tokio::select! {
        biased;
        item = queue.try_take() => panic!("{item:?}"),
        () = tokio::task::yield_now() => {}
    }
    queue.settled().await;
    proxy.open();
    assert_eq!(queue.take().await.unwrap().data, "b");
}

#[tokio::test]
async fn queue_recreates_its_deleted_znodes() {
    let fixture = Fixture::start();
    let path = fixture.root("queue");
    let client = fixture.client().await;
    let queue = Queue::new(client.clone(), &path);
    queue.put("old").await.unwrap();
    let old = queue.take().await.unwrap();
    client.delete(&path, -1).await.unwrap();
    queue.put_many(vec![Bytes::from("new"); 200]).await.unwrap();
    assert_eq!(queue.len().await.unwrap(), 200);
    while queue.try_take().await.unwrap().is_some() {}
    client.delete(&path, -1).await.unwrap();
    let handles = format!("{path}-handles");
    for name in children(&client, &handles).await {
        client.delete(&format!("{handles}/{name}"), -1).await.unwrap();
    }
    queue.put_back(old.clone()).await.unwrap();
    assert_eq!(queue.take().await.unwrap(), old);
}

#[tokio::test]
async fn put_back_restores_the_original_position() {
    let fixture = Fixture::start();
    let queue = Queue::new(fixture.client().await, &fixture.root("queue"));
    queue.put_many(vec![Bytes::from("a"), Bytes::from("b")]).await.unwrap();
    let item = queue.take().await.unwrap();
    queue.put_back(item.clone()).await.unwrap();
    assert_eq!(queue.put_back(item.clone()).await.unwrap_err().code(), -110);
    assert_eq!(queue.take().await.unwrap(), item);
    let elsewhere = Queue::new(fixture.client().await, "/other");
    assert!(elsewhere.put_back(item).await.is_err());
}

#[tokio::test]
async fn lowest_priority_value_is_taken_first() {
    let fixture = Fixture::start();
    let path = fixture.root("queue");
    let queue = PriorityQueue::new(fixture.client().await, &path);
    for (data, priority) in [("c", 100), ("e", 999), ("d", 100), ("a", 0), ("b", 7)] {
        queue.put(data, priority).await.unwrap();
    }
    assert!(queue.put("", 1_000).await.is_err());
    let consumer = PriorityQueue::new(fixture.client().await, &path);
    let mut taken = Vec::new();
    while let Some(item) = consumer.try_take().await.unwrap() {
        taken.push((text(&item.data), item.priority));
    }
    let expected = [("a", 0), ("b", 7), ("c", 100), ("d", 100), ("e", 999)];
    assert_eq!(taken, expected.map(|(data, priority)| (data.to_owned(), priority)));
}

#[tokio::test]
async fn each_item_wakes_one_waiting_consumer() {
    let fixture = Fixture::start();
    let path = fixture.root("queue");
    let client = fixture.client().await;
    let mut consumers = Vec::new();
    for count in 1..=4 {
        let queue = Queue::new(fixture.client().await, &path);
        consumers.push(tokio::spawn(async move { queue.take().await.unwrap() }));
        wait_for_consumers(&client, &path, count).await;
    }
    let queue = Queue::new(client.clone(), &path);
    queue.put("one").await.unwrap();
    assert_eq!(consumers.remove(0).await.unwrap().data, "one");
    wait_for_consumers(&client, &path, 3).await;
    queue.put_many(vec![Bytes::from("two"), Bytes::from("three")]).await.unwrap();
    assert_eq!(consumers.remove(0).await.unwrap().data, "two");
    assert_eq!(consumers.remove(0).await.unwrap().data, "three");
    // A cancelled consumer stops waiting and does not take an item.
    consumers[0].abort();
    wait_for_consumers(&client, &path, 0).await;
    queue.put("four").await.unwrap();
    assert_eq!(queue.take().await.unwrap().data, "four");
}

#[tokio::test]
async fn item_taken_for_a_dropped_future_is_put_back() {
    let fixture = Fixture::start();
    let path = fixture.root("queue");
    let direct = fixture.client().await;
    let proxy = fixture.proxy();
    let client = connect(proxy.address()).await;
    let queue = Queue::new(client.clone(), &path);
    queue.put_many(vec![Bytes::from("a"), Bytes::from("b")]).await.unwrap();
    let names = children(&direct, &path).await;
    // Lose the reply to the delete, and drop the future before the client recovers.
    proxy.cut_after(MULTI);
    let taking = tokio::spawn(async move {
        let _ = queue.take().await;
    });
    while !proxy.was_cut() {
        tokio::task::yield_now().await;
    }
    taking.abort();
    while children(&direct, &path).await != names {}
    let next = Queue::new(direct, &path);
    assert_eq!(next.take().await.unwrap().data, "a");
    assert_eq!(next.take().await.unwrap().data, "b");
}

#[tokio::test]
async fn undelivered_item_is_put_back_after_its_session_has_expired() {
    let fixture = Fixture::start();
    let path = fixture.root("queue");
    let direct = fixture.client().await;
    let proxy = fixture.proxy();
    let client = connect_with_short_session(proxy.address()).await;
    let queue = Queue::new(client.clone(), &path);
    queue.put("a").await.unwrap();
    let mut take = Box::pin(queue.try_take());
    assert!(take.as_mut().now_or_never().is_none());
    while queue.len().await.unwrap() > 0 {}
    proxy.close();
    wait_for_expiry(&client).await;
    proxy.open();
    drop(take);
    queue.settled().await;
    assert_eq!(children(&direct, &path).await.len(), 1);
}

#[tokio::test]
async fn closing_after_settled_loses_no_item() {
    let fixture = Fixture::start();
    let path = fixture.root("queue");
    let direct = fixture.client().await;
    let proxy = fixture.proxy();
    let client = connect(proxy.address()).await;
    let queue = Queue::new(client.clone(), &path);
    queue.put("a").await.unwrap();
    // Lose the reply to the delete, and drop the future before the client recovers.
    proxy.cut_after(MULTI);
    let consumer = queue.clone();
    let taking = tokio::spawn(async move { consumer.take().await });
    while !proxy.was_cut() {
        tokio::task::yield_now().await;
    }
    taking.abort();
    assert!(taking.await.is_err());
    queue.settled().await;
    client.close().await.unwrap();
    assert_eq!(Queue::new(direct, &path).try_take().await.unwrap().unwrap().data, "a");
}

#[tokio::test]
async fn lost_replies_do_not_duplicate_puts_or_takes() {
    let fixture = Fixture::start();
    let path = fixture.root("queue");
    let direct = fixture.client().await;
    let proxy = fixture.proxy();
    let queue = Queue::new(connect(proxy.address()).await, &path);
    queue.put("a").await.unwrap();
    proxy.cut_after(MULTI);
    queue.put("b").await.unwrap();
    assert!(proxy.was_cut());
    proxy.cut_after(MULTI);
    let many: Vec<Bytes> = (0..5_000).map(|i| Bytes::from(format!("{i}"))).collect();
    queue.put_many(many.clone()).await.unwrap();
    assert!(proxy.was_cut());
    assert_eq!(children(&direct, &path).await.len(), 5_002);
    for expected in ["a", "b"] {
        proxy.cut_after(MULTI);
        assert_eq!(queue.take().await.unwrap().data, expected);
        assert!(proxy.was_cut());
    }
    assert_eq!(queue.take().await.unwrap().data, "0");
    assert_eq!(children(&direct, &path).await.len(), 4_999);
}

#[tokio::test]
async fn stalled_first_waiter_does_not_block_other_consumers() {
    let fixture = Fixture::start();
    let path = fixture.root("queue");
    let client = fixture.client().await;
    // Hold the lock indefinitely, which simulates a first waiter that is disconnected.
    let lock = Lock::new(client.clone(), &format!("{path}-handles/line"));
    let first = lock.acquire(Bytes::new()).await.unwrap();
    let queue = Queue::new(connect_with_short_session(&fixture.hosts).await, &path);
    let consumer = queue.clone();
    let second = tokio::spawn(async move { consumer.take().await });
    wait_for_consumers(&client, &path, 2).await;
    queue.put("one").await.unwrap();
    assert_eq!(second.await.unwrap().unwrap().data, "one");
    assert!(first.is_held());
}

#[tokio::test]
async fn waiting_take_fails_when_the_session_expires() {
    let fixture = Fixture::start();
    let path = fixture.root("queue");
    let direct = fixture.client().await;
    let proxy = fixture.proxy();
    let theirs = connect_with_short_session(proxy.address()).await;
    let queue = Queue::new(theirs.clone(), &path);
    let first = tokio::spawn(async move { queue.take().await });
    wait_for_consumers(&direct, &path, 1).await;
    proxy.silence();
    wait_for_consumers(&direct, &path, 0).await;
    proxy.open();
    wait_for_expiry(&theirs).await;
    assert_eq!(first.await.unwrap().unwrap_err().name(), "SESSION_EXPIRED");
}

#[tokio::test]
async fn cancelled_write_is_not_mistaken_for_the_next_write() {
    let fixture = Fixture::start();
    let path = fixture.root("counter");
    let client = fixture.client().await;
    let counter = Counter::new(client.clone(), &path);
    counter.add(1).await.unwrap();
    let mut sum = 1;
    for _ in 0..40 {
        // The short timeout cancels the update at varying stages.
        let cancelled = tokio::time::timeout(std::time::Duration::from_micros(400), counter.add(1));
        drop(cancelled.await);
        let now = counter.add(1_000).await.unwrap();
        assert!(now == sum + 1_000 || now == sum + 1_001, "{now} after {sum}");
        assert_eq!(counter.get().await.unwrap(), now);
        sum = now;
    }
}

#[tokio::test]
async fn item_with_children_does_not_block_other_items() {
    let fixture = Fixture::start();
    let path = fixture.root("queue");
    let client = fixture.client().await;
    let queue = Queue::new(client.clone(), &path);
    queue.put_many(vec!["odd".into(), "next".into()]).await.unwrap();
    let child = format!("{}/child", queue.peek().await.unwrap().unwrap().path);
    client.create(&child, "", CreateMode::Persistent, &Acl::open_unsafe()).await.unwrap();
    assert_eq!(queue.take().await.unwrap().data, "next");
    assert_eq!(queue.try_take().await.unwrap(), None);
    client.delete(&child, -1).await.unwrap();
    assert_eq!(queue.take().await.unwrap().data, "odd");
}
