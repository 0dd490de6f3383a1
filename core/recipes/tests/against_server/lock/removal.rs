//! Tests of locks whose znode is removed when it is empty.

use std::sync::Mutex;

use bytes::Bytes;
use futures::future::join_all;
use pinfold_recipes::{Lock, ReadWriteLock, Semaphore};

use crate::fixture::{Fixture, children};

#[tokio::test]
async fn last_holder_removes_the_znode() {
    let fixture = Fixture::start();
    let root = fixture.root("locks");
    let client = fixture.client().await;
    let shared =
        ReadWriteLock::new(client.clone(), &format!("{root}/shared")).remove_when_empty(true);
    let semaphore = |permits| {
        Semaphore::new(client.clone(), &format!("{root}/leases"), permits).remove_when_empty(true)
    };
    let mut first = Vec::new();
    let mut second = Vec::new();
    for holds in [&mut first, &mut second] {
        holds.push(shared.read(Bytes::new()).await.unwrap());
        holds.push(semaphore(2).acquire(Bytes::new()).await.unwrap());
    }
    assert_eq!(semaphore(3).acquire(Bytes::new()).await.unwrap_err().name(), "INVALID_ARGUMENT");
    for (holds, remaining) in [(first, 2), (second, 0)] {
        for hold in holds {
            hold.release().await.unwrap();
        }
        assert_eq!(children(&client, &root).await.len(), remaining);
    }
}

#[tokio::test]
async fn tokens_grow_while_contenders_race_with_the_removal() {
    let fixture = Fixture::start();
    let path = fixture.root("lock");
    let tokens = Mutex::new(Vec::new());
    let contend = async |_| {
        let lock = Lock::new(fixture.client().await, &path).remove_when_empty(true);
        for _ in 0..30 {
            if let Some(hold) = lock.try_acquire(Bytes::new()).await.unwrap() {
                tokens.lock().unwrap().push(hold.token());
                hold.release().await.unwrap();
            }
        }
    };
    join_all((0..3).map(contend)).await;
    let tokens = tokens.into_inner().unwrap();
    assert!(!tokens.is_empty() && tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
    assert_eq!(fixture.client().await.exists(&path).await.unwrap(), None);
}
