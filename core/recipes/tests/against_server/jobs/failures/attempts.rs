//! Tests of offers, start records and slots, and of workers that vanish, hang or fail.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{join_all, try_join_all};
use pinfold_client::{Acl, Client, CreateMode};
use pinfold_recipes::{
    Assignment, Cause, Failure, JobId, MasterEvent, Place, TaskOptions, TaskQueue, Worker,
    WorkerEvent,
};

use crate::fixture::{
    Fixture, MULTI, children, connect, connect_with_long_session, next_assignment, start_master,
    start_worker,
};

fn attempts(max_attempts: u32) -> TaskOptions {
    TaskOptions::new().max_attempts(max_attempts).initial_backoff(Duration::ZERO)
}

async fn submit(queue: &TaskQueue, count: usize, max_attempts: u32) -> Vec<JobId> {
    let mut jobs = Vec::new();
    for _ in 0..count {
        jobs.push(queue.submit_with(Bytes::new(), attempts(max_attempts)).await.expect("submit"));
    }
    jobs
}

async fn next_offer(worker: &Worker) -> Assignment {
    match worker.host().next_offer().await {
        Some(WorkerEvent::Assigned(offer)) => offer,
        other => panic!("{other:?}"),
    }
}

async fn next_offers(worker: &Worker, count: usize) -> Vec<Assignment> {
    let mut offers = Vec::new();
    for _ in 0..count {
        offers.push(next_offer(worker).await);
    }
    offers
}

/// Waits until the registration of a worker advertises `capacity`.
async fn wait_for_capacity(client: &Client, root: &str, worker: &str, capacity: u32) {
    let path = format!("{root}/workers/{worker}");
    let wanted = format!("\"capacity\":{capacity},");
    loop {
        let (data, _, mut watch) = client.get_watch(&path).await.expect("read the registration");
        if String::from_utf8_lossy(&data).contains(&wanted) {
            return;
        }
        watch.next().await;
    }
}

/// Registers a worker that does nothing, and waits until it has been assigned a job.
async fn register_frozen_worker(client: &Client, root: &str, registration: &'static str) {
    let parent = format!("{root}/assign/frozen");
    let acl = Acl::open_unsafe();
    let path = format!("{root}/workers/frozen");
    client.create(&path, registration, CreateMode::Ephemeral, &acl).await.expect("register");
    while client.get_children(&parent).await.ok().is_none_or(|(names, _)| names.is_empty()) {}
}

/// The worker starts its offers out of order. Its successor writes the same start record before a
/// master has reclaimed them.
#[tokio::test]
async fn only_started_jobs_of_a_vanished_worker_use_an_attempt() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let master = start_master(&client, &root, "m").await;
    let session = fixture.client().await;
    let crashed = start_worker(&session, &root, "w", 3).await;
    let jobs = submit(&queue, 3, 1).await;
    let offers = next_offers(&crashed, 3).await;
    crashed.host().begin(&offers[1]).await.expect("start a task");
    master.stop().await.expect("stop");
    session.close().await.expect("close");
    crashed.stop().await.expect("stop a worker whose client is closed");

    let worker = start_worker(&client, &root, "w", 3).await;
    let path = format!("{root}/assign/w/t-0000000099");
    let acl = Acl::open_unsafe();
    let record = "{\"attempt\":1}\n";
    client.create(&path, record, CreateMode::Persistent, &acl).await.expect("assign a task");
    let newer = next_assignment(&worker).await;
    worker.complete(&newer, Bytes::new()).await.expect("commit the result");

    let _master = start_master(&client, &root, "m").await;
    for _ in 0..2 {
        let again = next_assignment(&worker).await;
        assert!(again.task != jobs[1] && again.attempt == 1, "{again:?}");
    }
    let reason = queue.result(&jobs[1]).await.expect("get the dead letter").result;
    assert_eq!(reason, Err("worker w vanished during attempt 1".to_owned()));
}

#[tokio::test]
async fn offers_that_are_never_started_go_to_another_worker() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let _master = start_master(&client, &root, "m").await;
    let mut jobs = submit(&queue, 3, 1).await;
    // One worker is dead, one never answers its offer, and one never asks for a job.
    register_frozen_worker(&client, &root, "{\"capacity\":1}\n").await;
    let hung = start_worker(&client, &root, "hung", 1).await;
    let ignored = next_offer(&hung).await;
    let deaf = start_worker(&client, &root, "deaf", 1).await;
    while queue.counts().await.expect("get the counts").waiting > 0 {}

    let healthy = start_worker(&client, &root, "healthy", 1).await;
    for _ in 0..3 {
        let job = next_assignment(&healthy).await;
        assert_eq!(job.attempt, 1);
        jobs.retain(|other| *other != job.task);
        healthy.complete(&job, Bytes::new()).await.expect("commit the result");
    }
    assert_eq!(jobs, []);
    healthy.stop().await.expect("stop");
    for worker in ["frozen", "hung", "deaf"] {
        wait_for_capacity(&client, &root, worker, 0).await;
    }
    // The workers receive jobs again as soon as they respond.
    assert_eq!(hung.host().begin(&ignored).await.expect_err("withdrawn").name(), "CLAIM_LOST");
    submit(&queue, 2, 1).await;
    tokio::join!(next_offer(&hung), next_assignment(&deaf));
}

/// The master rewrites the registration before the worker knows that it has created it.
#[tokio::test]
async fn suspended_worker_recognizes_a_registration_whose_reply_was_lost() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let _master = start_master(&client, &root, "m").await;
    let proxy = fixture.proxy();
    let session = connect_with_long_session(proxy.address()).await;
    // The delay keeps the reply in the proxy while the registration is already visible.
    proxy.set_delay(Duration::from_millis(50));
    let lose_reply = async {
        let path = format!("{root}/workers/w");
        while client.exists(&path).await.expect("look for the registration").is_none() {}
        proxy.close();
        submit(&queue, 1, 1).await;
        wait_for_capacity(&client, &root, "w", 0).await;
        proxy.set_delay(Duration::ZERO);
        proxy.open();
    };
    let (worker, ()) = tokio::join!(start_worker(&session, &root, "w", 1), lose_reply);
    assert_eq!(next_assignment(&worker).await.attempt, 1);
}

#[tokio::test]
async fn live_worker_restores_the_capacity_that_a_master_reset() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let _worker = start_worker(&client, &root, "w", 2).await;
    let suspended = "{\"capacity\":0}\n";
    client.set(&format!("{root}/workers/w"), suspended, -1).await.expect("reset the capacity");
    wait_for_capacity(&client, &root, "w", 2).await;
}

#[tokio::test]
async fn starts_and_results_are_batched_and_fail_separately() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let _master = start_master(&client, &root, "m").await;
    let worker = start_worker(&client, &root, "w", 9).await;
    submit(&queue, 9, 1).await;
    let offers = next_offers(&worker, 9).await;
    assert!(queue.cancel(&offers[0].task, "not needed").await.expect("cancel"));
    let started = join_all(offers.iter().map(|offer| worker.host().begin(offer))).await;
    assert_eq!(started.iter().position(Result::is_ok), Some(1));
    assert!(started[1..].iter().all(Result::is_ok), "{started:?}");
    assert_eq!(worker.host().next_offer().now_or_never(), None, "an offer should not be revoked");
    let (_, record) = client.get(&format!("{root}/assign/w")).await.expect("read the record");
    assert_eq!(record.version, 1, "one write should record all starts");

    let complete = |offer| worker.complete(offer, Bytes::new());
    let (first, second) = offers.split_at(5);
    try_join_all(first[1..].iter().map(complete)).await.expect("commit the results");
    let mut zxids = Vec::new();
    for name in children(&client, &format!("{root}/results")).await {
        zxids.push(client.get(&format!("{root}/results/{name}")).await.expect("read").1.czxid);
    }
    assert_eq!(zxids, [zxids[0]; 4], "one multi should commit all results");
    // An existing result makes the server reject the next batch.
    let path = format!("{root}/results/{}", second[1].task);
    let acl = Acl::open_unsafe();
    client.create(&path, "", CreateMode::Persistent, &acl).await.expect("create a result");
    let committed = join_all(second.iter().map(complete)).await;
    assert_eq!(committed.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, false, true, true]);
}

#[tokio::test]
async fn start_survives_a_lost_reply() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let proxy = fixture.proxy();
    let queue = TaskQueue::new(client.clone(), &root);
    let _master = start_master(&client, &root, "m").await;
    let session = connect(proxy.address()).await;
    let worker = start_worker(&session, &root, "w", 2).await;
    let job = submit(&queue, 1, 1).await.remove(0);
    let offer = next_offer(&worker).await;
    proxy.cut_after(MULTI);
    worker.host().begin(&offer).await.expect("start the task");
    assert!(proxy.was_cut());
    worker.host().begin(&offer).await.expect_err("a task should start only once");
    assert_eq!(worker.host().next_offer().now_or_never(), None);
    session.close().await.expect("close");
    assert!(queue.result(&job).await.expect("get the dead letter").result.is_err());
}

#[tokio::test]
async fn revoked_handler_keeps_its_slot_until_it_returns() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let _master = start_master(&client, &root, "m").await;
    let worker = start_worker(&client, &root, "w", 1).await;
    let jobs = submit(&queue, 2, 1).await;
    let running = next_offer(&worker).await;
    worker.host().begin(&running).await.expect("start the task");
    assert!(queue.cancel(&running.task, "not needed").await.expect("cancel"));
    let revoked = worker.host().next_offer().await;
    assert!(matches!(revoked, Some(WorkerEvent::Revoked { cause: Cause::Cancelled, .. })));
    let blocked = async {
        wait_for_capacity(&client, &root, "w", 0).await;
        let place =
            async || queue.status(&jobs[1]).await.expect("query").map(|status| status.state);
        while place().await != Some(Place::Waiting) {}
    };
    tokio::select! {
        event = worker.host().next_offer() => panic!("{event:?}"),
        () = blocked => {}
    }
    // A new registration does not free the slot either.
    client.delete(&format!("{root}/workers/w"), -1).await.expect("delete the registration");
    assert_eq!(worker.host().next_offer().await, Some(WorkerEvent::SessionLost));
    assert_eq!(worker.host().next_offer().await, Some(WorkerEvent::SessionRenewed));
    wait_for_capacity(&client, &root, "w", 0).await;
    worker.host().free_slot(&running);
    let next = next_offer(&worker).await;
    assert_eq!((&next.task, next.attempt), (&jobs[1], 1));
}

#[tokio::test]
async fn suspects_are_retried_apart_across_a_change_of_master() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let mut master = start_master(&client, &root, "m").await;
    let crashed = start_worker(&client, &root, "crashed", 3).await;
    submit(&queue, 3, 2).await;
    for _ in 0..3 {
        next_assignment(&crashed).await;
    }
    crashed.abandon().await.expect("abandon the tasks");
    let worker = start_worker(&client, &root, "w", 3).await;
    for waiting in (0..3).rev() {
        let suspect = next_assignment(&worker).await;
        master.stop().await.expect("stop");
        master = start_master(&client, &root, "m").await;
        while !matches!(master.next().await, Some(MasterEvent::Assigned { .. })) {}
        let counts = queue.counts().await.expect("get the counts");
        assert_eq!((suspect.attempt, counts.assigned, counts.waiting), (2, 1, waiting));
        worker.complete(&suspect, Bytes::new()).await.expect("commit the result");
    }
}

#[tokio::test]
async fn survivors_of_a_crash_run_together_until_their_last_attempt() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let _master = start_master(&client, &root, "m").await;
    submit(&queue, 8, 3).await;
    for attempt in 1..=2 {
        let crashed = start_worker(&client, &root, &format!("crashed-{attempt}"), 8).await;
        // No job ends in this loop, so all eight run at once.
        for _ in 0..8 {
            assert_eq!(next_assignment(&crashed).await.attempt, attempt);
        }
        crashed.abandon().await.expect("abandon the tasks");
    }
    let worker = start_worker(&client, &root, "w", 8).await;
    for waiting in (0..8).rev() {
        let last = next_assignment(&worker).await;
        let counts = queue.counts().await.expect("get the counts");
        assert_eq!((last.attempt, counts.assigned, counts.waiting), (3, 1, waiting));
        worker.complete(&last, Bytes::new()).await.expect("commit the result");
    }
}

#[tokio::test]
async fn failing_worker_does_not_receive_its_own_retries() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let (broken, healthy) = tokio::join!(
        start_worker(&client, &root, "broken", 4),
        start_worker(&client, &root, "ok", 1)
    );
    submit(&queue, 30, 2).await;
    let _master = start_master(&client, &root, "m").await;
    let counts = tokio::select! {
        () = broken.serve(async |_| Err(Failure::from("out of memory"))) => unreachable!(),
        () = healthy.serve(async |_| Ok(Bytes::new())) => unreachable!(),
        counts = queue.drain() => counts.expect("drain"),
    };
    assert_eq!((counts.done, counts.dead), (30, 0));
}

#[tokio::test]
async fn progress_is_coalesced() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let job = submit(&queue, 1, 1).await.remove(0);
    let claim = queue.claim("w").await.expect("claim a task");
    for row in 1..=10_000 {
        claim.progress(row.to_string().as_bytes()).await.expect("report progress");
    }
    let mut reports = queue.progress(&job);
    while reports.next().await.expect("receive a report").expect("read").data != "10000" {}
    let (_, stat) = client.get(&format!("{root}/progress/{job}")).await.expect("read the report");
    assert!(stat.version < 1_000, "{} writes", stat.version);
    claim.complete(Bytes::new()).await.expect("commit the result");
}

#[tokio::test]
async fn stopping_a_master_succeeds_after_its_client_is_closed() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let (master, worker) =
        tokio::join!(start_master(&client, &root, "m"), start_worker(&client, &root, "w", 1));
    client.close().await.expect("close");
    while master.next().await.is_some() || worker.next().await.is_some() {}
    master.stop().await.expect("stop the master");
    worker.stop().await.expect("stop the worker");
}

#[tokio::test]
async fn suspects_are_claimed_one_at_a_time() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let jobs = submit(&queue, 2, 2).await;
    let claims = try_join_all([queue.claim("w"), queue.claim("w")]).await.expect("claim");
    try_join_all(claims.into_iter().map(|claim| claim.abandon())).await.expect("abandon");
    let first = queue.claim("w").await.expect("claim a task");
    let mut second = Box::pin(queue.claim("w"));
    assert!(second.as_mut().now_or_never().is_none());
    // Another process can claim the other suspect, which shows that it was left in the queue.
    let elsewhere = TaskQueue::new(fixture.client().await, &root);
    let other = elsewhere.claim("v").await.expect("claim a task");
    assert!(jobs.contains(&other.job) && other.attempt == 2, "{other:?}");
    other.release().await.expect("release the task");
    first.complete(Bytes::new()).await.expect("commit the result");
    assert_eq!(second.await.expect("claim a task").job, other.job);
}

#[tokio::test]
async fn failing_claimer_leaves_retries_to_another_worker() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let broken = TaskQueue::new(client.clone(), &root);
    let healthy = TaskQueue::new(client.clone(), &root);
    submit(&healthy, 12, 2).await;
    let busy = healthy.claim("healthy").await.expect("claim a task");
    for _ in 0..5 {
        let claim = broken.claim("broken").await.expect("claim a task");
        assert_eq!(claim.attempt, 1);
        claim.fail("out of memory").await.expect("fail the attempt");
    }
    // The worker's next claim is a probe, which waits for the pause after its last failure.
    let probe = broken.claim("broken").await.expect("claim a task");
    let (registration, _) = client.get(&format!("{root}/workers/broken")).await.expect("read");
    assert!(String::from_utf8_lossy(&registration).contains("\"failing\":true"));
    assert_eq!(probe.attempt, 1);
    probe.fail("out of memory").await.expect("fail the attempt");
    // Once it is the only worker, it is not throttled.
    busy.complete(Bytes::new()).await.expect("commit the result");
    drop((busy, healthy));
    while client.exists(&format!("{root}/workers/healthy")).await.expect("query").is_some() {}
    let claims = try_join_all((0..11).map(|_| broken.claim("broken"))).await.expect("claim");
    assert_eq!(claims.iter().filter(|claim| claim.attempt == 2).count(), 6);
}
