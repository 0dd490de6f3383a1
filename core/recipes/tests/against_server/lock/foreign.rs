//! Tests of locks and elections whose path has contenders of another layout or recipe.

use std::pin::pin;

use bytes::Bytes;
use pinfold_client::{Acl, Client, CreateMode, ErrorKind, WatcherType};
use pinfold_recipes::{LeaderElection, Lock, LockLayout, Semaphore};

use crate::fixture::{Fixture, children};

/// Creates the znode of a kazoo lock, which ignores the contenders of the default layout.
async fn join_as_kazoo(client: &Client, path: &str) -> String {
    let name = format!("{path}/0123456789abcdef0123456789abcdef__lock__");
    let mode = CreateMode::EphemeralSequential;
    client.create(&name, "", mode, &Acl::client_default()).await.expect("create").path
}

#[tokio::test]
async fn earlier_foreign_contender_is_refused_with_the_remedy() {
    let fixture = Fixture::start();
    let client = fixture.client().await;
    let path = fixture.root("foreign");
    let lock = Lock::new(client.clone(), &path);
    let kazoo = lock.clone().with_layout(LockLayout::Kazoo).acquire(Bytes::new()).await.unwrap();

    let election = LeaderElection::new(client.clone(), &path);
    let semaphore = Semaphore::new(client.clone(), &path, 2);
    let errors = [
        lock.acquire(Bytes::new()).await.unwrap_err(),
        lock.try_acquire(Bytes::new()).await.unwrap_err(),
        semaphore.acquire(Bytes::new()).await.unwrap_err(),
        election.run("", async |_| Ok(())).await.unwrap_err(),
    ];
    for error in errors {
        assert_eq!(error.kind(), ErrorKind::InvalidArgument);
        assert!(error.message().contains("use the layout kazoo"), "{error}");
    }
    assert_eq!(children(&client, &path).await.len(), 1);

    kazoo.release().await.unwrap();
    let _lease = semaphore.acquire(Bytes::new()).await.unwrap();
    let error = lock.acquire(Bytes::new()).await.unwrap_err();
    assert!(error.message().contains("use a semaphore"), "{error}");
}

#[tokio::test]
async fn waiter_outlasts_a_later_foreign_contender() {
    let fixture = Fixture::start();
    let (client, other) = (fixture.client().await, fixture.client().await);
    let path = fixture.root("foreign");
    let hold = Lock::new(other.clone(), &path).acquire(Bytes::new()).await.unwrap();
    let lock = Lock::new(client.clone(), &path);
    let mut waiter = pin!(lock.acquire(Bytes::new()));

    let release_beside_kazoo = async {
        while children(&other, &path).await.len() < 2 {}
        let kazoo = join_as_kazoo(&other, &path).await;
        hold.release().await.unwrap();
        while client.check_watches(&kazoo, WatcherType::Data).await.is_err() {}
        kazoo
    };
    let kazoo = tokio::select! {
        outcome = &mut waiter => panic!("the wait has ended beside kazoo: {outcome:?}"),
        kazoo = release_beside_kazoo => kazoo,
    };
    other.delete(&kazoo, -1).await.unwrap();
    assert!(waiter.await.unwrap().is_held());
}

#[tokio::test]
async fn nested_lock_with_the_name_of_a_contender_is_ignored() {
    let fixture = Fixture::start();
    let client = fixture.client().await;
    let path = fixture.root("foreign");
    let mut nested = Vec::new();
    for (name, is_container) in [("c-2024-0000000000", false), ("car-lease-0000000042", true)] {
        let lock = Lock::new(client.clone(), &format!("{path}/{name}"));
        nested.push(lock.remove_when_empty(is_container).acquire(Bytes::new()).await.unwrap());
    }
    assert!(Lock::new(client, &path).try_acquire(Bytes::new()).await.unwrap().is_some());
}
