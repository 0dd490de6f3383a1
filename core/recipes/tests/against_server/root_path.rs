//! Tests of the recipes at the path `/`, which a client with a chroot is likely to pass.

use std::fmt::Debug;

use bytes::Bytes;
use pinfold_client::{Client, Error, ErrorKind};
use pinfold_recipes::{
    Counter, DoubleBarrier, Group, LeaderElection, Lock, LockingQueue, Partitioner, Queue,
    Semaphore, ensure_path,
};

use crate::fixture::{Fixture, children, connect};

async fn chrooted_client(fixture: &Fixture) -> Client {
    let root = fixture.root("chroot");
    ensure_path(&fixture.client().await, &root).await.unwrap();
    connect(&format!("{}{root}", fixture.hosts)).await
}

#[track_caller]
fn assert_refused(outcome: Result<impl Debug, Error>) {
    let error = outcome.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidArgument);
    assert!(error.to_string().contains("needs a znode of its own"), "{error}");
}

#[tokio::test]
async fn recipe_that_needs_its_own_znode_refuses_the_root_and_creates_nothing() {
    let fixture = Fixture::start();
    let client = chrooted_client(&fixture).await;
    let data = Bytes::new;

    assert_refused(Lock::new(client.clone(), "/").acquire(data()).await);
    assert_refused(Semaphore::new(client.clone(), "/", 2).acquire(data()).await);
    assert_refused(DoubleBarrier::new(client.clone(), "/", 1).enter().await);
    assert_refused(Counter::new(client.clone(), "/").add(1).await);
    assert_refused(Partitioner::start(&client, "/", "a", ["item".to_owned()], 1).await);

    let election = LeaderElection::new(client.clone(), "/");
    assert_refused(election.campaign(data()).await);
    assert_refused(election.clone().with_priority(1).campaign(data()).await);
    assert_eq!(election.candidates().await.unwrap(), []);

    let group = Group::new(client.clone(), "/");
    assert_refused(group.join("a", data(), 1).await);
    assert_refused(group.members().await);
    assert_refused(group.watch());

    assert!(children(&client, "/").await.is_empty());
}

#[tokio::test]
async fn queues_work_at_the_root() {
    let fixture = Fixture::start();
    let client = chrooted_client(&fixture).await;

    let queue = Queue::new(client.clone(), "/");
    queue.put("plain").await.unwrap();
    assert_eq!(queue.take().await.unwrap().data, "plain");

    let queue = LockingQueue::new(client, "/");
    queue.put("locked").await.unwrap();
    let item = queue.consume().await.unwrap();
    assert_eq!(item.item().data, "locked");
    item.complete().await.unwrap();
}
