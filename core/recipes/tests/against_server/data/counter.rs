//! Counter tests against a real server, including disconnects.

use pinfold_recipes::Counter;
use tokio::task::JoinSet;

use crate::fixture::{CREATES, Fixture, MULTI, children, connect};

#[tokio::test]
async fn concurrent_updates_are_each_applied_once() {
    let fixture = Fixture::start();
    let path = fixture.root("counter");
    let client = fixture.client().await;
    let mut adding = JoinSet::new();
    for _ in 0..4 {
        let counter = Counter::new(fixture.client().await, &path);
        adding.spawn(async move {
            for _ in 0..25 {
                counter.add(1).await.unwrap();
            }
        });
    }
    adding.join_all().await;
    let counter = Counter::new(client.clone(), &path);
    assert_eq!(counter.get().await.unwrap(), 100);
    counter.set(7).await.unwrap();
    assert!(!counter.compare_and_set(6, 1).await.unwrap());
    assert!(counter.compare_and_set(7, i64::MAX).await.unwrap());
    let error = counter.add(1).await.unwrap_err();
    assert_eq!(error.name(), "INVALID_ARGUMENT");
    assert_eq!(counter.add(-1).await.unwrap(), i64::MAX - 1);
    drop(counter);
    while children(&client, &path).await.iter().any(|name| name.starts_with("m-")) {}
    client.set(&path, "many", -1).await.unwrap();
    let error = Counter::new(client, &path).add(1).await.unwrap_err();
    assert!(error.to_string().contains("many"), "{error}");
}

#[tokio::test]
async fn update_is_applied_once_when_its_reply_is_lost() {
    let fixture = Fixture::start();
    let path = fixture.root("counter");
    let direct = fixture.client().await;
    let proxy = fixture.proxy();
    let counter = Counter::new(connect(proxy.address()).await, &path);
    proxy.cut_after(CREATES);
    assert_eq!(counter.add(1).await.unwrap(), 1);
    assert!(proxy.was_cut());
    for number in 2..5 {
        proxy.cut_after(MULTI);
        assert_eq!(counter.add(1).await.unwrap(), number);
        assert!(proxy.was_cut());
    }
    // Lose the reply to our update while another client also updates the counter. We must still
    // detect that our update was applied.
    let theirs = Counter::new(direct.clone(), &path);
    proxy.cut_after(MULTI);
    let (ours, others) = tokio::join!(counter.add(1), theirs.add(10));
    let mut numbers = [ours.unwrap(), others.unwrap()];
    numbers.sort_unstable();
    assert!([[5, 15], [14, 15]].contains(&numbers), "{numbers:?}");
    assert_eq!(theirs.get().await.unwrap(), 15);
}

#[tokio::test]
async fn counter_recreates_its_deleted_znodes() {
    let fixture = Fixture::start();
    let path = fixture.root("counter");
    let client = fixture.client().await;
    let counter = Counter::new(client.clone(), &path);
    assert_eq!(counter.add(1).await.unwrap(), 1);
    let delete_children = async || {
        for name in children(&client, &path).await {
            client.delete(&format!("{path}/{name}"), -1).await.unwrap();
        }
    };
    delete_children().await;
    assert_eq!(counter.add(1).await.unwrap(), 2);
    delete_children().await;
    client.delete(&path, -1).await.unwrap();
    assert_eq!(counter.add(1).await.unwrap(), 1);
}

#[tokio::test]
async fn handle_dropped_while_disconnected_deletes_its_marker() {
    let fixture = Fixture::start();
    let path = fixture.root("counter");
    let direct = fixture.client().await;
    let proxy = fixture.proxy();
    let client = connect(proxy.address()).await;
    let counter = Counter::new(client.clone(), &path);
    assert_eq!(counter.add(1).await.unwrap(), 1);
    proxy.close();
    drop(counter);
    proxy.open();
    while children(&direct, &path).await.iter().any(|name| name.starts_with("m-")) {}
    // Check that the session is still alive. This proves that the marker znode was deleted by the
    // handle, and not by session expiry.
    assert!(client.exists(&path).await.unwrap().is_some());
}

#[tokio::test]
async fn repeated_conflicts_fall_back_to_the_lock() {
    let fixture = Fixture::start();
    let path = fixture.root("counter");
    let client = fixture.client().await;
    let counter = Counter::new(client.clone(), &path);
    assert_eq!(counter.add(1).await.unwrap(), 1);
    // Hold the lock that a client must acquire after three conflicts.
    let lock = format!("{path}/line");
    let hold = pinfold_recipes::Lock::new(client.clone(), &lock);
    let hold = hold.acquire(bytes::Bytes::new()).await.unwrap();
    let theirs = Counter::new(fixture.client().await, &path);
    let adding = tokio::spawn(async move { theirs.add(1).await.unwrap() });
    // Keep causing conflicts until the other client queues for the lock.
    while children(&client, &lock).await.len() < 2 && !adding.is_finished() {
        client.set(&path, "1", -1).await.unwrap();
    }
    if !adding.is_finished() {
        hold.release().await.unwrap();
    }
    assert_eq!(adding.await.unwrap(), 2);
}

#[tokio::test]
async fn update_without_conflicts_waits_for_the_clients_that_have_them() {
    let fixture = Fixture::start();
    let path = fixture.root("counter");
    let client = fixture.client().await;
    let line = format!("{path}/line");
    let distant = pinfold_recipes::Lock::new(client.clone(), &line);
    let distant = distant.acquire(bytes::Bytes::new()).await.unwrap();
    let nearby = Counter::new(fixture.client().await, &path);
    let adding = tokio::spawn(async move { nearby.add(1).await.unwrap() });
    while children(&client, &line).await.len() < 2 && !adding.is_finished() {}
    client.set(&path, "10", -1).await.unwrap();
    distant.release().await.unwrap();
    assert_eq!(adding.await.unwrap(), 11);
}
