//! Locking queue tests against a real server.

use bytes::Bytes;
use pinfold_client::{Acl, Client, CreateMode, MultiOp, Perms};
use pinfold_recipes::{LockingQueue, Queue};

use crate::fixture::{
    Fixture, MULTI, children, connect, connect_with_short_session, wait_for_expiry,
};

/// Waits until exactly `count` consumers are waiting for an item.
async fn wait_for_consumers(client: &Client, path: &str, count: usize) {
    let lock = format!("{path}/handles/line");
    while client.get_children(&lock).await.map_or(0, |(names, _)| names.len()) != count {}
}

/// Deletes all children of `parent`, as an operator would.
async fn delete_children(client: &Client, parent: &str) {
    let delete = |name| MultiOp::Delete { path: format!("{parent}/{name}"), version: -1 };
    client.multi(children(client, parent).await.into_iter().map(delete).collect()).await.unwrap();
}

#[tokio::test]
async fn stale_consumer_cannot_use_a_recreated_claim() {
    let fixture = Fixture::start();
    let path = fixture.root("locking");
    let direct = fixture.client().await;
    let proxy = fixture.proxy();
    let theirs = LockingQueue::new(direct.clone(), &path);
    theirs.put("item").await.unwrap();
    let isolated = LockingQueue::new(connect(proxy.address()).await, &path);
    for completes in [false, true] {
        let lost = isolated.consume().await.unwrap();
        let version = async || direct.exists(lost.path()).await.unwrap().unwrap().version;
        let before = version().await;
        proxy.silence();
        delete_children(&direct, &format!("{path}/taken")).await;
        // The next claim has the same name and the same version.
        let mut next = theirs.consume().await.unwrap();
        while version().await != before {
            next.release().await.unwrap();
            next = theirs.consume().await.unwrap();
        }
        assert!(direct.multi(vec![lost.check()]).await.is_err());
        direct.multi(vec![next.check()]).await.unwrap();
        let set = set_data_op(&path);
        let late = async {
            if completes { lost.complete().await } else { lost.write(vec![set]).await.map(drop) }
        };
        let (late, ()) = tokio::join!(biased; late, async { proxy.open() });
        assert_eq!(late.unwrap_err().name(), "CLAIM_LOST");
        assert!(next.is_held());
        next.release().await.unwrap();
    }
    assert_eq!(theirs.len().await.unwrap(), 1);
}

#[tokio::test]
async fn item_whose_claim_was_deleted_passes_on_once_its_holder_knows() {
    let fixture = Fixture::start();
    let path = fixture.root("locking");
    let direct = fixture.client().await;
    let proxy = fixture.proxy();
    let theirs = LockingQueue::new(direct.clone(), &path);
    theirs.put("item").await.unwrap();
    let lost = LockingQueue::new(connect(proxy.address()).await, &path).consume().await.unwrap();
    proxy.silence();
    direct.delete(lost.path(), -1).await.unwrap();
    assert!(theirs.try_consume().await.unwrap().is_none());
    proxy.open();
    let _next = theirs.consume().await.unwrap();
    assert!(!lost.is_held() && direct.multi(vec![lost.check()]).await.is_err());
}

/// kazoo creates only the claim.
#[tokio::test]
async fn claims_with_and_without_a_fence_exclude_each_other() {
    let fixture = Fixture::start();
    let path = fixture.root("locking");
    let client = fixture.client().await;
    let queue = LockingQueue::new(client.clone(), &path);
    queue.put("item").await.unwrap();
    let item = queue.consume().await.unwrap();
    let claim = format!("{path}/taken/entry-100-0000000000");
    let take = || client.create(&claim, "", CreateMode::Ephemeral, &Acl::open_unsafe());
    assert_eq!(take().await.unwrap_err().name(), "NODE_EXISTS");
    item.release().await.unwrap();
    take().await.unwrap();
    assert!(queue.try_consume().await.unwrap().is_none());
}

#[tokio::test]
async fn completion_spares_a_new_item_with_the_same_name() {
    let fixture = Fixture::start();
    let path = fixture.root("locking");
    let client = fixture.client().await;
    let queue = LockingQueue::new(client.clone(), &path);
    queue.put("old").await.unwrap();
    let old = queue.consume().await.unwrap();
    pinfold_recipes::delete_tree(&client, &format!("{path}/entries")).await.unwrap();
    queue.put("new").await.unwrap();
    assert_eq!(old.complete().await.unwrap_err().name(), "CLAIM_LOST");
    assert_eq!(queue.consume().await.unwrap().item().data, "new");
}

#[tokio::test]
async fn released_item_is_consumed_next() {
    let fixture = Fixture::start();
    let queue = LockingQueue::new(fixture.client().await, &fixture.root("locking"));
    queue.put_many(["a", "b", "c"].map(Bytes::from).to_vec(), 100).await.unwrap();
    queue.consume().await.unwrap().release().await.unwrap();
    assert_eq!(queue.consume().await.unwrap().item().data, "a");
}

#[tokio::test]
async fn unreadable_item_does_not_block_other_items() {
    let fixture = Fixture::start();
    let path = fixture.root("queue");
    let client = fixture.client().await;
    let plain = Queue::new(client.clone(), &path);
    let locking = LockingQueue::new(client, &path);
    plain.put("plain").await.unwrap();
    locking.put("locking").await.unwrap();
    let owner = fixture.client().await;
    let deny_all = [Acl::new(Perms::ALL, "ip", "192.0.2.1")];
    for parent in [path.clone(), format!("{path}/entries")] {
        let foreign = format!("{parent}/entry-000-0000000000");
        owner.create(&foreign, "", CreateMode::Persistent, &deny_all).await.unwrap();
    }
    assert_eq!(plain.peek().await.unwrap().unwrap().data, "plain");
    assert_eq!(plain.take().await.unwrap().data, "plain");
    assert_eq!(plain.peek().await.unwrap(), None);
    assert_eq!(plain.try_take().await.unwrap(), None);
    let held = locking.consume().await.unwrap();
    assert_eq!(held.item().data, "locking");
    assert!(locking.try_consume().await.unwrap().is_none());
}

fn set_data_op(path: &str) -> MultiOp {
    MultiOp::SetData { path: path.to_owned(), data: None, version: -1 }
}

#[tokio::test]
async fn item_stays_in_the_queue_until_completed() {
    let fixture = Fixture::start();
    let path = fixture.root("locking");
    let client = fixture.client().await;
    let queue = LockingQueue::new(client.clone(), &path);
    assert!(queue.try_consume().await.unwrap().is_none());
    queue.put("b").await.unwrap();
    queue.put_at("a", 5).await.unwrap();
    let other = LockingQueue::new(fixture.client().await, &path);
    let a = queue.consume().await.unwrap();
    assert_eq!((&a.item().data[..], a.item().priority), (&b"a"[..], 5));
    assert_eq!(other.peek().await.unwrap().unwrap().data, "b");
    let b = other.consume().await.unwrap();
    assert_eq!(b.item().data, "b");
    assert!(b.token() > a.token() && a.is_held());
    assert!(queue.try_consume().await.unwrap().is_none());
    assert_eq!(queue.len().await.unwrap(), 2);
    // A released item goes to the waiting consumer, and a completed item is deleted.
    let waiter = tokio::spawn(async move { (other.consume().await, other) });
    wait_for_consumers(&client, &path, 1).await;
    a.release().await.unwrap();
    let (a, other) = waiter.await.unwrap();
    let a = a.unwrap();
    assert_eq!(a.item().data, "a");
    a.write(vec![set_data_op(&path)]).await.unwrap();
    a.complete().await.unwrap();
    drop(b);
    let b = other.consume().await.unwrap();
    let done = format!("{path}/done");
    let acl = Acl::open_unsafe();
    let mode = CreateMode::Persistent;
    let create = MultiOp::Create { path: done, data: None, mode, acl, ttl_ms: 0 };
    b.complete_with(vec![create.clone()]).await.unwrap();
    // If one of the extra operations is rejected, the item stays in the queue.
    other.put("c").await.unwrap();
    let error = other.consume().await.unwrap().complete_with(vec![create]).await.unwrap_err();
    assert_eq!((error.code(), error.op_index()), (-110, Some(0)));
    let c = other.consume().await.unwrap();
    assert_eq!(c.item().data, "c");
    // A failure to delete the item is not attributed to one of the extra operations.
    let item = c.item().path.clone();
    let child = format!("{}/child", c.item().path);
    client.create(&child, "", mode, &Acl::open_unsafe()).await.unwrap();
    let error = c.complete_with(vec![set_data_op(&path)]).await.unwrap_err();
    assert_eq!((error.name(), error.op_index()), ("NOT_EMPTY", None));
    assert_eq!(error.path(), Some(&*item));
}

#[tokio::test]
async fn item_of_an_expired_consumer_goes_to_the_next() {
    let fixture = Fixture::start();
    let path = fixture.root("locking");
    let direct = fixture.client().await;
    let proxy = fixture.proxy();
    let theirs = connect_with_short_session(proxy.address()).await;
    let queue = LockingQueue::new(direct.clone(), &path);
    queue.put("a").await.unwrap();
    let lost = LockingQueue::new(theirs.clone(), &path).consume().await.unwrap();
    proxy.silence();
    let (next, reason) = tokio::join!(queue.consume(), lost.lost());
    let next = next.unwrap();
    assert!(!lost.is_held(), "{reason}");
    assert!(next.token() > lost.token());
    proxy.open();
    wait_for_expiry(&theirs).await;
    assert_eq!(lost.complete().await.unwrap_err().name(), "CLAIM_LOST");
    next.complete().await.unwrap();
    assert!(children(&direct, &format!("{path}/entries")).await.is_empty());
    assert!(children(&direct, &format!("{path}/taken")).await.is_empty());
}

#[tokio::test]
async fn lost_replies_do_not_leak_claims_or_items() {
    let fixture = Fixture::start();
    let path = fixture.root("locking");
    let direct = fixture.client().await;
    let proxy = fixture.proxy();
    let queue = LockingQueue::new(connect(proxy.address()).await, &path);
    queue.put_many(vec![Bytes::from("a"), Bytes::from("b")], 100).await.unwrap();
    proxy.cut_after(MULTI);
    let a = queue.consume().await.unwrap();
    assert!(proxy.was_cut());
    assert_eq!(a.item().data, "a");
    proxy.cut_after(MULTI);
    a.complete().await.unwrap();
    assert!(proxy.was_cut());
    // Lose the reply to the claim, and drop the future before the client recovers.
    proxy.cut_after(MULTI);
    let consuming =
        tokio::spawn(async move { queue.consume().await.map(|consumption| consumption.token()) });
    while !proxy.was_cut() {
        tokio::task::yield_now().await;
    }
    consuming.abort();
    let other = LockingQueue::new(direct.clone(), &path);
    other.consume().await.unwrap().complete().await.unwrap();
    assert_eq!(other.len().await.unwrap(), 0);
    assert!(children(&direct, &format!("{path}/taken")).await.is_empty());
}
