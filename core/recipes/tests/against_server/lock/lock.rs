//! Lock and semaphore tests against a real server, including disconnects.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use futures::FutureExt;
use pinfold_client::{Acl, Client, CreateMode, MultiOp, Options, WatcherType};
use pinfold_recipes::{Hold, Lock, LockLayout, Participant, ReadWriteLock, Semaphore};
use pinfold_server::embedded::Server;

use crate::fixture::{
    CREATES, Fixture, MULTI, children, connect, connect_with_short_session, wait_for_expiry,
};

fn data(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

fn set(path: &str, text: &'static str) -> MultiOp {
    MultiOp::SetData { path: path.to_owned(), data: Some(data(text)), version: -1 }
}

/// Returns the data of each participant, with `*` appended for holders.
fn describe(participants: &[Participant]) -> Vec<String> {
    let show = |participant: &Participant| {
        let suffix = if participant.holds { "*" } else { "" };
        format!("{}{suffix}", String::from_utf8_lossy(&participant.data))
    };
    participants.iter().map(show).collect()
}

/// Waits until the queue at `path` has at least `count` contenders.
async fn wait_for_contenders(client: &Client, path: &str, count: usize) {
    while children(client, path).await.len() < count {}
}

#[tokio::test]
async fn dropping_the_release_future_still_releases() {
    let fixture = Fixture::start();
    let path = fixture.root("lock");
    let lock = Lock::new(fixture.client().await, &path);
    let first = lock.acquire(data("a")).await.unwrap();
    // Poll the release once, then drop it before it completes.
    assert!(first.release().now_or_never().is_none());
    drop(lock.acquire(data("b")).await.unwrap());
}

#[tokio::test]
async fn lock_is_granted_in_queue_order() {
    let fixture = Fixture::start();
    let path = fixture.root("lock");
    let a = fixture.client().await;
    let b = fixture.client().await;
    let lock = Lock::new(a.clone(), &path);
    let first = lock.acquire(data("a")).await.unwrap();
    let mut waiting = Vec::new();
    for (i, name) in ["b", "c", "d"].into_iter().enumerate() {
        let lock = Lock::new(b.clone(), &path);
        waiting.push(tokio::spawn(async move { lock.acquire(data(name)).await.unwrap() }));
        wait_for_contenders(&a, &path, i + 2).await;
    }
    assert_eq!(describe(&lock.participants().await.unwrap()), ["a*", "b", "c", "d"]);
    assert!(lock.try_acquire(data("e")).await.unwrap().is_none());
    assert_eq!(children(&a, &path).await.len(), 4);
    // Cancelling a waiter in the middle of the queue does not affect the others.
    let cancelled = waiting.remove(1);
    cancelled.abort();
    assert!(cancelled.await.unwrap_err().is_cancelled());
    let mut token = first.token();
    first.release().await.unwrap();
    for waiter in waiting {
        let hold = waiter.await.unwrap();
        assert!(hold.token() > token && hold.is_held());
        token = hold.token();
        hold.release().await.unwrap();
    }
    assert!(lock.try_acquire(data("e")).await.unwrap().is_some());
}

#[tokio::test]
async fn writes_of_a_former_holder_are_rejected() {
    let fixture = Fixture::start();
    let path = fixture.root("lock");
    let guarded = format!("{path}-data");
    let a = fixture.client().await;
    let b = fixture.client().await;
    let acl = Acl::open_unsafe();
    a.create(&guarded, "", CreateMode::Persistent, &acl).await.unwrap();
    let hold = Lock::new(a.clone(), &path).acquire(Bytes::new()).await.unwrap();
    assert_eq!(hold.write(vec![set(&guarded, "1")]).await.unwrap().len(), 1);
    // The error's index refers to the caller's operations and does not count the check.
    let missing = format!("{path}-missing");
    let error = hold.write(vec![set(&guarded, "2"), set(&missing, "2")]).await.unwrap_err();
    assert_eq!((error.name(), error.op_index()), ("NO_NODE", Some(1)));
    // The server rejects the check even before this process has noticed the loss.
    let check = hold.check();
    b.delete(hold.path(), -1).await.unwrap();
    let error = a.multi(vec![check, set(&guarded, "3")]).await.unwrap_err();
    assert_eq!(error.op_index(), Some(0));
    assert_eq!(hold.lost().await, format!("{} was removed", hold.path()));
    assert_eq!(hold.write(vec![set(&guarded, "4")]).await.unwrap_err().name(), "CLAIM_LOST");
    assert_eq!(b.get(&guarded).await.unwrap().0, "1");
}

#[tokio::test]
async fn missing_parent_is_created_despite_repeated_disconnects() {
    let fixture = Fixture::start();
    let proxy = fixture.proxy();
    let lock = Lock::new(connect(proxy.address()).await, &fixture.root("lock"));
    let ((), hold) = tokio::join!(proxy.cut_each(CREATES, 4), lock.acquire(Bytes::new()));
    assert!(hold.unwrap().is_held());
}

#[tokio::test]
async fn readers_share_the_lock_and_writers_are_exclusive() {
    let fixture = Fixture::start();
    let path = fixture.root("lock");
    let client = fixture.client().await;
    let lock = ReadWriteLock::new(client.clone(), &path);
    let (one, two) = tokio::join!(lock.read(data("r")), lock.read(data("r")));
    let one = one.unwrap();
    let two = two.unwrap();
    let writing = lock.clone();
    let reading = lock.clone();
    let writer = tokio::spawn(async move { writing.write(data("w")).await.unwrap() });
    wait_for_contenders(&client, &path, 3).await;
    // A reader that arrives after a writer must wait, so that the writer does not starve.
    let reader = tokio::spawn(async move { reading.read(data("r")).await.unwrap() });
    wait_for_contenders(&client, &path, 4).await;
    assert_eq!(describe(&lock.participants().await.unwrap()), ["r*", "r*", "w", "r"]);
    assert!(lock.try_read(data("x")).await.unwrap().is_none());
    assert!(lock.try_write(data("x")).await.unwrap().is_none());
    one.release().await.unwrap();
    assert!(!writer.is_finished());
    two.release().await.unwrap();
    let writer = writer.await.unwrap();
    assert!(!reader.is_finished());
    writer.release().await.unwrap();
    let reader = reader.await.unwrap();
    assert!(lock.try_read(data("x")).await.unwrap().is_some());
    reader.release().await.unwrap();
}

#[tokio::test]
async fn semaphore_never_exceeds_its_permits() {
    let fixture = Fixture::start();
    let path = fixture.root("semaphore");
    let held = Arc::new(AtomicU32::new(0));
    let mut tasks = Vec::new();
    for _ in 0..6 {
        let semaphore = Semaphore::new(fixture.client().await, &path, 2);
        let held = Arc::clone(&held);
        tasks.push(tokio::spawn(async move {
            for _ in 0..10 {
                let lease = semaphore.acquire(Bytes::new()).await.unwrap();
                assert!(held.fetch_add(1, Ordering::SeqCst) < 2);
                tokio::task::yield_now().await;
                held.fetch_sub(1, Ordering::SeqCst);
                lease.release().await.unwrap();
            }
        }));
    }
    for task in tasks {
        task.await.unwrap();
    }
    let client = fixture.client().await;
    assert!(children(&client, &path).await.is_empty());
    let other = Semaphore::new(client.clone(), &path, 3).acquire(Bytes::new()).await.unwrap_err();
    assert!(other.message().contains("3 permits: it was created with \"2\""), "{other}");
    assert!(other.message().ends_with("delete its znode"), "{other}");
    client.delete(&path, -1).await.unwrap();
    let changed = Semaphore::new(client.clone(), &path, 3).acquire(Bytes::new()).await.unwrap();
    changed.release().await.unwrap();
    let none = Semaphore::new(client, &path, 0).try_acquire(Bytes::new()).await.unwrap_err();
    assert_eq!(none.name(), "INVALID_ARGUMENT");
}

#[tokio::test]
async fn each_released_lease_goes_to_the_next_waiter() {
    let fixture = Fixture::start();
    let path = fixture.root("semaphore");
    let client = fixture.client().await;
    let semaphore = Semaphore::new(client.clone(), &path, 2);
    let one = semaphore.acquire(data("a")).await.unwrap();
    let two = semaphore.try_acquire(data("b")).await.unwrap().unwrap();
    assert!(semaphore.try_acquire(data("x")).await.unwrap().is_none());
    let mut waiting = Vec::new();
    for (i, name) in ["c", "d", "e"].into_iter().enumerate() {
        let semaphore = semaphore.clone();
        waiting.push(tokio::spawn(async move { semaphore.acquire(data(name)).await.unwrap() }));
        wait_for_contenders(&client, &path, i + 3).await;
    }
    assert_eq!(describe(&semaphore.participants().await.unwrap()), ["a*", "b*", "c", "d", "e"]);
    // Release both leases at once. This must wake the first waiter and its successor.
    tokio::try_join!(two.release(), one.release()).unwrap();
    let mut held = Vec::new();
    for waiter in waiting.drain(..2) {
        held.push(waiter.await.unwrap());
    }
    held.pop().unwrap().release().await.unwrap();
    waiting.pop().unwrap().await.unwrap().release().await.unwrap();
    assert!(held.iter().all(|lease| lease.is_held()));
}

#[tokio::test]
async fn lock_is_acquired_once_when_the_reply_is_lost() {
    let fixture = Fixture::start();
    let path = fixture.root("lock");
    let direct = fixture.client().await;
    Lock::new(direct.clone(), &path).acquire(Bytes::new()).await.unwrap().release().await.unwrap();
    let proxy = fixture.proxy();
    let client = connect(proxy.address()).await;
    proxy.cut_after(CREATES);
    let hold = Lock::new(client, &path).acquire(Bytes::new()).await.unwrap();
    assert!(proxy.was_cut());
    assert_eq!(children(&direct, &path).await.len(), 1);
    // A guarded write whose reply is lost reports that it may have been applied.
    proxy.cut_after(MULTI);
    let guarded = format!("{path}-data");
    let acl = Acl::open_unsafe();
    direct.create(&guarded, "", CreateMode::Persistent, &acl).await.unwrap();
    let error = hold.write(vec![set(&guarded, "1")]).await.unwrap_err();
    assert_eq!(error.outcome(), pinfold_client::Outcome::MaybeApplied);
    assert_eq!(direct.get(&guarded).await.unwrap().0, "1");
    hold.release().await.unwrap();
    assert!(children(&direct, &path).await.is_empty());
}

#[tokio::test]
async fn isolated_holder_stops_before_the_next_acquires() {
    let fixture = Fixture::start();
    let path = fixture.root("lock");
    let proxy = fixture.proxy();
    let a = connect_with_short_session(proxy.address()).await;
    let b = fixture.client().await;
    let hold = Lock::new(a.clone(), &path).acquire(Bytes::new()).await.unwrap();
    proxy.silence();
    let next = Lock::new(b, &path);
    let (next, reason) = tokio::join!(next.acquire(Bytes::new()), hold.lost());
    assert!(!hold.is_held(), "{reason}");
    let next = next.unwrap();
    assert!(next.token() > hold.token());
    let error = hold.write(Vec::new()).await.unwrap_err();
    assert_eq!(error.name(), "CLAIM_LOST");
    proxy.open();
    wait_for_expiry(&a).await;
}

#[tokio::test]
async fn lock_is_shared_with_curator_and_kazoo_clients() {
    let fixture = Fixture::start();
    let client = fixture.client().await;
    // These are the name formats of Curator's `InterProcessMutex` and kazoo's `Lock`.
    let foreign = [
        (LockLayout::Curator, "_c_4cd1fabc-ad80-444d-a9f0-1d4a7a5b2b5c-lock-"),
        (LockLayout::Kazoo, "0123456789abcdef0123456789abcdef__lock__"),
    ];
    for (layout, name) in foreign {
        let path = fixture.root("lock");
        let lock = Lock::new(client.clone(), &path).with_layout(layout);
        let acl = Acl::open_unsafe();
        client.create(&path, "", CreateMode::Persistent, &acl).await.unwrap();
        let template = format!("{path}/{name}");
        let mode = CreateMode::EphemeralSequential;
        let theirs = client.create(&template, "theirs", mode, &acl).await.unwrap();
        assert!(lock.try_acquire(Bytes::new()).await.unwrap().is_none());
        let waiting = lock.clone();
        let ours: tokio::task::JoinHandle<Hold> =
            tokio::spawn(async move { waiting.acquire(data("ours")).await.unwrap() });
        wait_for_contenders(&client, &path, 2).await;
        assert_eq!(describe(&lock.participants().await.unwrap()), ["theirs*", "ours"]);
        client.delete(&theirs.path, -1).await.unwrap();
        ours.await.unwrap().release().await.unwrap();
    }
}

/// This client has permission to create children, but not to list them. It must fail to acquire the
/// lock, and must not block other clients.
#[tokio::test]
async fn contender_without_read_permission_leaves_the_queue() {
    let fixture = Fixture::start();
    let path = fixture.root("lock");
    let client = fixture.client().await;
    let perms = |perms| [Acl::new(perms, "world", "anyone")];
    let all = 31;
    let all_but_read = 30;
    client.create(&path, "", CreateMode::Persistent, &perms(all_but_read)).await.unwrap();
    let other = fixture.client().await;
    let error = Lock::new(other.clone(), &path).acquire(Bytes::new()).await.unwrap_err();
    assert_eq!(error.name(), "NO_AUTH");
    while !other.get_ephemerals(&path).await.unwrap().is_empty() {}
    client.set_acl(&path, &perms(all), -1).await.unwrap();
    drop(Lock::new(client, &path).acquire(Bytes::new()).await.unwrap());
}

#[tokio::test]
async fn uncontended_lock_needs_at_most_four_requests() {
    // Use a dedicated server, so that other clients do not affect the request count.
    let server = Server::start().unwrap();
    let received = || {
        let report = pinfold_testkit::raw_client::ask(&server.address(), "srvr");
        let count = report.lines().find_map(|line| line.strip_prefix("Received: ")).unwrap();
        count.parse::<u32>().unwrap()
    };
    let client = Client::connect(Options::new(server.address())).await.unwrap();
    let lock = Lock::new(client, "/lock");
    lock.acquire(data("a")).await.unwrap().release().await.unwrap();
    let before = received();
    for _ in 0..10 {
        lock.acquire(data("a")).await.unwrap().release().await.unwrap();
    }
    // Each cycle sends a create, a listing, a delete and possibly a watch request. Allow for one
    // ping in total.
    let requests = received() - before;
    assert!((30..=41).contains(&requests), "{requests}");
}

#[tokio::test]
async fn lock_is_not_held_once_the_client_starts_closing() {
    let server = Server::start().unwrap();
    let client = Client::connect(Options::new(server.address())).await.unwrap();
    let hold = Lock::new(client.clone(), "/lock").acquire(data("a")).await.unwrap();
    assert!(hold.is_held());
    // Another client can acquire the lock before the response to the close arrives.
    let closing = client.close();
    assert!(!hold.is_held());
    closing.await.unwrap();
}

#[tokio::test]
async fn unresponsive_waiter_ties_up_only_its_own_lease() {
    let fixture = Fixture::start();
    let path = fixture.root("semaphore");
    let client = fixture.client().await;
    let proxy = fixture.proxy();
    let semaphore = Semaphore::new(client.clone(), &path, 2);
    let one = semaphore.acquire(data("a")).await.unwrap();
    let two = semaphore.acquire(data("b")).await.unwrap();
    let frozen = Semaphore::new(connect(proxy.address()).await, &path, 2);
    let _frozen = tokio::spawn(async move { frozen.acquire(data("frozen")).await });
    wait_for_contenders(&client, &path, 3).await;
    proxy.silence();
    let session_timeout = std::time::Duration::from_secs(4);
    let options = Options { session_timeout, ..Options::new(&fixture.hosts) };
    let theirs = Client::connect(options).await.unwrap();
    let live = Semaphore::new(theirs.clone(), &path, 2);
    let live = tokio::spawn(async move { live.acquire(data("live")).await });
    let predecessor = semaphore.participants().await.unwrap().remove(2).path;
    while theirs.check_watches(&predecessor, WatcherType::Data).await.is_err() {}
    tokio::try_join!(one.release(), two.release()).unwrap();
    let _lease = live.await.unwrap().unwrap();
    assert_eq!(describe(&semaphore.participants().await.unwrap()), ["frozen*", "live*"]);
}

#[tokio::test]
async fn contender_of_a_removed_semaphore_loses_its_claim() {
    const GET_DATA: i32 = 4;
    let fixture = Fixture::start();
    let path = fixture.root("removed");
    let operator = fixture.client().await;
    let relay = fixture.proxy();
    let semaphore = Semaphore::new(connect(relay.address()).await, &path, 2);

    // The contender's first read is that of the number of leases.
    relay.close_after([GET_DATA; 2]);
    let remove = async {
        while !relay.was_cut() {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
        pinfold_recipes::delete_tree(&operator, &path).await.unwrap();
        relay.open();
    };
    let (acquired, ()) = tokio::join!(semaphore.acquire(Bytes::new()), remove);
    assert_eq!(acquired.unwrap_err().name(), "CLAIM_LOST");
}
