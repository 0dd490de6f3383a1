//! Tests of locks for which one client has many waiters.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use pinfold_client::Client;
use pinfold_recipes::{Hold, Lock, ReadWriteLock};
use tokio::task::JoinSet;

use crate::fixture::Fixture;

async fn wait_for_length(client: &Client, path: &str, length: i32) {
    while client.exists(path).await.unwrap().unwrap().num_children < length {}
}

#[tokio::test]
async fn holder_keeps_its_lock_while_thousands_start_to_wait() {
    const WAITERS: i32 = 10_000;
    let fixture = Fixture::start();
    let client = fixture.client().await;
    let path = fixture.root("crowd");
    let lock = Lock::new(client.clone(), &path);
    let hold = lock.acquire(Bytes::new()).await.unwrap();

    let mut waiters = JoinSet::new();
    for _ in 0..WAITERS {
        let lock = lock.clone();
        waiters.spawn(async move { lock.acquire(Bytes::new()).await });
    }
    wait_for_length(&client, &path, WAITERS + 1).await;
    hold.write(Vec::new()).await.unwrap();
    assert!(hold.is_held());

    hold.release().await.unwrap();
    assert!(waiters.join_next().await.unwrap().unwrap().unwrap().is_held());
    client.close().await.unwrap();
}

/// Fails if `hold` overlaps a writer, and returns its token.
async fn take_turn(hold: Hold, is_writer: bool, has_writer: &AtomicBool) -> i64 {
    assert!(!has_writer.swap(is_writer, Ordering::Relaxed), "a writer holds the lock");
    hold.write(Vec::new()).await.unwrap();
    assert_eq!(has_writer.swap(false, Ordering::Relaxed), is_writer);
    let token = hold.token();
    hold.release().await.unwrap();
    token
}

#[tokio::test]
async fn long_queue_of_two_clients_is_served_in_order_despite_cancellations() {
    const WAITERS: i32 = 150;
    let fixture = Fixture::start();
    let clients = [fixture.client().await, fixture.client().await];
    let path = fixture.root("crowd");
    let hold = Lock::new(clients[0].clone(), &path).acquire(Bytes::new()).await.unwrap();

    let has_writer = Arc::new(AtomicBool::new(false));
    let mut waiters = JoinSet::new();
    let mut cancelled = Vec::new();
    for index in 0..WAITERS {
        let lock = ReadWriteLock::new(clients[usize::from(index % 3 == 0)].clone(), &path);
        let (has_writer, is_writer) = (has_writer.clone(), index % 5 < 3);
        let waiter = waiters.spawn(async move {
            let data = Bytes::new();
            let hold = if is_writer { lock.write(data).await } else { lock.read(data).await };
            (take_turn(hold.unwrap(), is_writer, &has_writer).await, is_writer)
        });
        cancelled.extend((index % 7 == 0).then_some(waiter));
        wait_for_length(&clients[0], &path, index + 2).await;
    }
    cancelled.iter().for_each(|waiter| waiter.abort());
    hold.release().await.unwrap();

    let mut turns = Vec::new();
    while let Some(turn) = waiters.join_next().await {
        match turn {
            Ok(turn) => turns.push(turn),
            Err(error) => assert!(error.is_cancelled(), "{error}"),
        }
    }
    assert_eq!(turns.len() + cancelled.len(), WAITERS as usize);
    assert!(turns.iter().filter(|(_, is_writer)| *is_writer).is_sorted());
}
