//! Barrier tests against a real server, including disconnects.

use pinfold_client::{Acl, CreateMode};
use pinfold_recipes::{Barrier, DoubleBarrier};
use tokio::task::JoinSet;

use crate::fixture::{
    Fixture, MULTI, children, connect, connect_with_short_session, wait_for_expiry,
};

#[tokio::test]
async fn barrier_blocks_until_it_is_removed() {
    let fixture = Fixture::start();
    let path = format!("{}/deep/barrier", fixture.root("barrier"));
    let a = fixture.client().await;
    let b = fixture.client().await;
    let ours = Barrier::new(a, &path);
    let theirs = Barrier::new(b.clone(), &path);
    theirs.wait().await.unwrap();
    ours.set().await.unwrap();
    ours.set().await.unwrap();
    assert!(theirs.is_set().await.unwrap());
    let waiting = tokio::spawn(async move { theirs.wait().await.unwrap() });
    // Give the waiter time to set its watch. We do this with a round trip on the waiter's session,
    // in which requests are processed in order.
    b.sync(&path).await.unwrap();
    assert!(!waiting.is_finished());
    ours.remove().await.unwrap();
    ours.remove().await.unwrap();
    waiting.await.unwrap();
    assert!(!ours.is_set().await.unwrap());
}

#[tokio::test]
async fn barrier_change_is_applied_once_when_its_reply_is_lost() {
    let fixture = Fixture::start();
    let path = fixture.root("barrier");
    let direct = fixture.client().await;
    let proxy = fixture.proxy();
    let theirs = Barrier::new(direct.clone(), &path);
    let ours = Barrier::new(connect(proxy.address()).await, &path);
    let change = async |barrier: &Barrier, sets: bool| {
        if sets { barrier.set().await } else { barrier.remove().await }.unwrap();
    };
    for sets in [true, false] {
        change(&ours, !sets).await;
        proxy.close_after(MULTI);
        // Another client reverses the change while the first client is disconnected.
        let next = async {
            while theirs.is_set().await.unwrap() != sets {}
            change(&theirs, !sets).await;
            proxy.open();
        };
        tokio::join!(change(&ours, sets), next);
        assert_eq!(theirs.is_set().await.unwrap(), !sets);
    }
}

#[tokio::test]
async fn waiter_passes_a_barrier_that_is_immediately_set_again() {
    let fixture = Fixture::start();
    let path = fixture.root("barrier");
    let client = fixture.client().await;
    let barrier = Barrier::new(client.clone(), &path);
    barrier.set().await.unwrap();
    let waiter = barrier.clone();
    let waiting = tokio::spawn(async move { waiter.wait().await.unwrap() });
    // Give the waiter time to read the barrier. We do this with a round trip on the waiter's
    // session, in which requests are processed in order.
    client.sync(&path).await.unwrap();
    let delete = client.delete(&path, -1);
    let acl = Acl::open_unsafe();
    let create = client.create(&path, "", CreateMode::Persistent, &acl);
    delete.await.unwrap();
    create.await.unwrap();
    waiting.await.unwrap();
    assert!(barrier.is_set().await.unwrap());
}

#[tokio::test]
async fn double_barrier_members_enter_and_leave_together() {
    let fixture = Fixture::start();
    let path = fixture.root("double");
    let client = fixture.client().await;
    for _ in 0..3 {
        let barrier = DoubleBarrier::new(client.clone(), &path, 3);
        let mut entering = JoinSet::new();
        for _ in 0..2 {
            let barrier = barrier.clone();
            entering.spawn(async move { barrier.enter().await.unwrap() });
        }
        while fixture.barrier_members(&client, &path).await < 2 {}
        assert!(entering.try_join_next().is_none());
        let last = barrier.enter().await.unwrap();
        let mut inside = entering.join_all().await;
        inside.push(last);
        assert!(inside.iter().all(pinfold_recipes::Round::is_in));
        let last = inside.remove(0);
        let mut leaving = JoinSet::new();
        for round in inside {
            leaving.spawn(async move { round.leave().await.unwrap() });
        }
        // The other members cannot finish leaving while one member remains.
        tokio::task::yield_now().await;
        assert!(leaving.try_join_next().is_none());
        last.leave().await.unwrap();
        leaving.join_all().await;
        assert_eq!(children(&client, &path).await, Vec::<String>::new());
    }
}

#[tokio::test]
async fn double_barrier_rounds_can_overlap() {
    let fixture = Fixture::start();
    let path = fixture.root("double");
    let client = fixture.client().await;
    let barrier = DoubleBarrier::new(client.clone(), &path, 2);
    // The first member in the queue leaves last. Enter one member at a time, so that we know which
    // member is first.
    let first = barrier.clone();
    let a = tokio::spawn(async move { first.enter().await });
    while fixture.barrier_members(&client, &path).await < 1 {}
    let b = barrier.enter().await;
    let a = a.await.unwrap();
    let (c, d) = tokio::join!(barrier.enter(), barrier.enter());
    let leaving = tokio::spawn(async move { b.unwrap().leave().await.unwrap() });
    while fixture.barrier_members(&client, &path).await > 3 {}
    // The member that remains from the first round is not counted toward a new round.
    let (e, f) = tokio::join!(barrier.enter(), barrier.enter());
    let stat = client.exists(&path).await.unwrap().unwrap();
    assert_eq!(stat.version, 3, "expected one write per round");
    assert!(!leaving.is_finished());
    a.unwrap().leave().await.unwrap();
    leaving.await.unwrap();
    for round in [(c, d), (e, f)] {
        let one = round.0.unwrap().leave();
        let other = round.1.unwrap().leave();
        let (one, other) = tokio::join!(one, other);
        one.and(other).unwrap();
    }
}

#[tokio::test]
async fn expired_member_counts_as_having_left() {
    let fixture = Fixture::start();
    let path = fixture.root("double");
    let a = fixture.client().await;
    let proxy = fixture.proxy();
    let b = connect_with_short_session(proxy.address()).await;
    let barrier = DoubleBarrier::new(a.clone(), &path, 2);
    let theirs = DoubleBarrier::new(b.clone(), &path, 2);
    let (ours, theirs) = tokio::join!(barrier.enter(), theirs.enter());
    let ours = ours.unwrap();
    let theirs = theirs.unwrap();
    proxy.silence();
    ours.leave().await.unwrap();
    assert!(!theirs.is_in());
    proxy.open();
    wait_for_expiry(&b).await;
    // Leftovers from the aborted round do not open a new round.
    let next = barrier.clone();
    let waiting = tokio::spawn(async move { next.enter().await.unwrap() });
    while fixture.barrier_members(&a, &path).await < 1 {}
    assert!(!waiting.is_finished());
    waiting.abort();
    assert!(waiting.await.unwrap_err().is_cancelled());
    while fixture.barrier_members(&a, &path).await > 0 {}
}
