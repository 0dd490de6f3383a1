//! Tests of pausing, draining and queue metrics.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use pinfold_recipes::{JobId, Latency, QueueCounts, TaskOptions, TaskQueue};

use crate::fixture::{
    Fixture, SESSION_TIMEOUT, connect_with_short_session, next_assignment, start_master,
    start_worker, wait_until_elected,
};

async fn submitted(queue: &TaskQueue) -> JobId {
    let options = TaskOptions::new();
    queue.submit_with(Bytes::from_static(b"p"), options).await.expect("submit")
}

/// Waits until the master or the claiming client has seen all earlier jobs, and returns the number
/// of jobs that it has left waiting. Even in a paused queue, it fails the dependants of a failure.
async fn left_waiting(queue: &TaskQueue) -> u64 {
    let submit = |options| queue.submit_with(Bytes::new(), options);
    let input = submit(TaskOptions::new().needs(["absent"])).await.expect("submit");
    let dependant = submit(TaskOptions::new().after([&input])).await.expect("submit");
    assert!(queue.cancel(&input, "").await.expect("cancel"));
    assert!(queue.result(&dependant).await.expect("get the dead letter").result.is_err());
    queue.counts().await.expect("get the counts").waiting
}

#[tokio::test]
async fn paused_queue_blocks_claims() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    assert!(!queue.is_paused().await.expect("send the query"));
    queue.resume().await.expect("resume a running queue");
    queue.pause().await.expect("pause");
    queue.pause().await.expect("pause again");
    assert!(queue.is_paused().await.expect("send the query"));
    let job = submitted(&queue).await;
    let claims = TaskQueue::new(fixture.client().await, &root);
    let mut claiming = Box::pin(claims.claim("w"));
    // Poll the `claim` future until the worker is registered. The future only starts looking for
    // jobs after that.
    while queue.counts().await.expect("get the counts").workers == 0 {
        assert!(claiming.as_mut().now_or_never().is_none());
    }
    tokio::select! {
        claim = &mut claiming => panic!("{claim:?}"),
        waiting = left_waiting(&queue) => assert_eq!(waiting, 1),
    }
    queue.resume().await.expect("resume");
    assert_eq!(claiming.await.expect("claim a task").job, job);
}

#[tokio::test]
async fn paused_queue_assigns_no_jobs_to_workers() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    queue.pause().await.expect("pause");
    let leader = start_master(&client, &root, "m").await;
    wait_until_elected(&leader).await;
    let w = start_worker(&fixture.client().await, &root, "w", 1).await;
    let first = submitted(&queue).await;
    let second = submitted(&queue).await;
    assert_eq!(left_waiting(&queue).await, 2);
    queue.resume().await.expect("resume");
    let held = next_assignment(&w).await;
    assert_eq!(held.task, first);
    // A job that is already assigned can still be completed while the queue is paused.
    queue.pause().await.expect("pause");
    w.complete(&held, Bytes::new()).await.expect("commit the result");
    assert!(queue.result(&first).await.expect("get the result").result.is_ok());
    assert_eq!(left_waiting(&queue).await, 1);
    queue.resume().await.expect("resume");
    assert_eq!(next_assignment(&w).await.task, second);
}

#[tokio::test]
async fn paused_worker_is_skipped_while_others_receive_jobs() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let leader = start_master(&client, &root, "m").await;
    wait_until_elected(&leader).await;
    let a = start_worker(&fixture.client().await, &root, "a", 10).await;
    let b = start_worker(&fixture.client().await, &root, "b", 10).await;
    for (paused, other) in [(&a, &b), (&b, &a)] {
        other.resume().await;
        paused.pause().await;
        for _ in 0..5 {
            let job = submitted(&queue).await;
            let held = next_assignment(other).await;
            assert_eq!(held.task, job);
            other.complete(&held, Bytes::new()).await.expect("commit the result");
        }
    }
    // Resuming a drained worker does not register it again.
    b.drain().await;
    b.resume().await;
    assert_eq!(queue.counts().await.expect("get the counts").workers, 1);
}

#[tokio::test]
async fn queue_handle_pauses_and_drains_one_worker() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let leader = start_master(&client, &root, "m").await;
    wait_until_elected(&leader).await;
    let a = start_worker(&fixture.client().await, &root, "a", 10).await;
    let first = submitted(&queue).await;
    let held = next_assignment(&a).await;
    let draining = {
        let queue = queue.clone();
        tokio::spawn(async move { queue.drain_worker("a").await })
    };
    // The worker updates its registration once it has seen the pause.
    let registration = format!("{root}/workers/a");
    while client.get(&registration).await.expect("read the registration").1.version == 0 {}
    assert!(!draining.is_finished());
    let b = start_worker(&fixture.client().await, &root, "b", 10).await;
    let second = submitted(&queue).await;
    assert_eq!((held.task.clone(), next_assignment(&b).await.task), (first, second));
    a.complete(&held, Bytes::new()).await.expect("commit the result");
    draining.await.expect("join the task").expect("drain");
    // The pause also applies to a new worker with the same ID.
    a.stop().await.expect("stop");
    let again = start_worker(&fixture.client().await, &root, "a", 10).await;
    let (head, _) = client.get(&registration).await.expect("read the registration");
    assert!(String::from_utf8_lossy(&head).contains("\"capacity\":0"), "{head:?}");
    b.pause().await;
    let third = submitted(&queue).await;
    queue.resume_worker("a").await.expect("resume");
    assert_eq!(next_assignment(&again).await.task, third);
    queue.drain_worker("nobody").await.expect("drain an unknown worker");
    assert!(queue.pause_worker("no/body").await.is_err());
}

#[tokio::test]
async fn drain_waits_for_waiting_and_assigned_jobs() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let empty = queue.drain().await.expect("query without a root");
    assert_eq!(empty, QueueCounts::default());
    for _ in 0..20 {
        submitted(&queue).await;
    }
    let claims = TaskQueue::new(fixture.client().await, &root);
    let draining = {
        let queue = queue.clone();
        tokio::spawn(async move { queue.drain().await })
    };
    for n in 0..20 {
        let claim = claims.claim("w").await.expect("claim a task");
        assert!(!draining.is_finished(), "the drain returned after only {n} tasks");
        if n == 10 {
            claim.release().await.expect("release the task");
            claims
                .claim("w")
                .await
                .expect("claim again")
                .complete(Bytes::new())
                .await
                .expect("complete the task");
        } else {
            claim.complete(Bytes::new()).await.expect("commit the result");
        }
    }
    let counts = draining.await.expect("join the task").expect("drain");
    assert_eq!((counts.waiting, counts.assigned, counts.done), (0, 0, 20));
}

#[tokio::test]
async fn metrics_report_depth_age_and_latency() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let none = queue.metrics().await.expect("query without a root");
    assert_eq!((none.oldest_waiting_ms, none.waited), (None, Latency::default()));
    let start = tokio::time::Instant::now();
    for _ in 0..4 {
        submitted(&queue).await;
    }
    for n in 0..2 {
        let claim = queue.claim("w").await.expect("claim a task");
        // Simulate a stored result without timestamps.
        let plain = format!("{{\"attempt\":1,\"worker\":\"w\"}}\n{n}");
        claim.complete(Bytes::from_static(b"r")).await.expect("commit the result");
        if n == 1 {
            let path = format!("{root}/results/{}", claim.job);
            client.set(&path, plain, -1).await.expect("overwrite the znode");
        }
    }
    let _held = queue.claim("w").await.expect("claim a task");
    queue.pause().await.expect("pause");
    let metrics = queue.metrics().await.expect("get the metrics");
    let elapsed = u64::try_from(start.elapsed().as_millis()).expect("duration fits in u64") + 1;
    let counts = &metrics.counts;
    assert_eq!((counts.waiting, counts.assigned, counts.done, counts.workers), (1, 1, 2, 1));
    assert!(metrics.is_paused);
    assert!(metrics.oldest_waiting_ms.is_some_and(|age| age <= elapsed), "{metrics:?}");
    assert_eq!((metrics.waited.count, metrics.worked.count), (1, 1));
    assert!(metrics.waited.max_ms <= elapsed && metrics.worked.max_ms <= elapsed, "{metrics:?}");
}

#[tokio::test]
async fn stop_within_returns_only_jobs_that_exceed_the_limit() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let _leader = start_master(&client, &root, "m").await;
    let a = start_worker(&fixture.client().await, &root, "a", 2).await;
    let quick = submitted(&queue).await;
    let held = next_assignment(&a).await;
    let done = tokio::spawn(async move {
        // The only job completes first, so the stop does not have to wait for its limit.
        a.complete(&held, Bytes::new()).await.expect("commit the result");
        a
    });
    done.await
        .expect("complete the task")
        .stop_within(Duration::from_secs(60))
        .await
        .expect("stop");
    assert!(queue.result(&quick).await.expect("get the result").result.is_ok());
    let b = start_worker(&fixture.client().await, &root, "b", 1).await;
    let slow = submitted(&queue).await;
    assert_eq!(next_assignment(&b).await.task, slow);
    b.stop_within(Duration::from_millis(50)).await.expect("stop");
    let c = start_worker(&fixture.client().await, &root, "c", 1).await;
    let again = next_assignment(&c).await;
    assert_eq!((again.task, again.attempt), (slow, 1));
}

#[tokio::test]
async fn stopping_does_not_wait_for_unreachable_servers() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let proxy = fixture.proxy();
    let leader = start_master(&connect_with_short_session(proxy.address()).await, &root, "m").await;
    wait_until_elected(&leader).await;
    let [a, b, c] = ["a", "b", "c"].map(|id| {
        let address = proxy.address();
        let root = root.clone();
        async move { start_worker(&connect_with_short_session(address).await, &root, id, 1).await }
    });
    let (a, b, c) = tokio::join!(a, b, c);
    let queue = TaskQueue::new(fixture.client().await, &root);
    submitted(&queue).await;
    let held = tokio::select! {
        held = next_assignment(&a) => held,
        held = next_assignment(&b) => held,
        held = next_assignment(&c) => held,
    };
    assert_eq!(held.attempt, 1);
    proxy.silence();
    let stops = async {
        // The drain returns when the session is lost, which revokes the worker's jobs.
        a.drain().await;
        let limit = Duration::from_millis(50);
        tokio::join!(a.stop(), b.stop(), c.stop_within(limit), leader.stop())
    };
    let stopped = tokio::time::timeout(SESSION_TIMEOUT * 10, stops).await;
    drop(stopped.expect("stop before the timeout"));
}
