//! Tests of claims, including dropping them before and after they reach the caller.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use pinfold_client::WatcherType;
use pinfold_recipes::{Cause, JobId, MAX_PAYLOAD, TaskOptions, TaskQueue};

use crate::fixture::{Fixture, MULTI, advance_clock, children, connect, connect_with_long_session};

async fn submitted(queue: &TaskQueue, options: TaskOptions) -> JobId {
    queue.submit_with(Bytes::from_static(b"p"), options).await.expect("submit")
}

fn no_backoff() -> TaskOptions {
    TaskOptions::new().initial_backoff(Duration::ZERO)
}

#[tokio::test]
async fn dropping_the_claim_future_returns_the_job() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let direct = TaskQueue::new(fixture.client().await, &root);
    let first = submitted(&direct, no_backoff()).await;
    let proxy = fixture.proxy();
    let queue = TaskQueue::new(connect(proxy.address()).await, &root);
    proxy.cut_after(MULTI);
    tokio::select! {
        biased;
        () = async { while !proxy.was_cut() { tokio::task::yield_now().await } } => {}
        claim = queue.claim("w") => panic!("{claim:?}"),
    }
    // The server applied the claim, but the future that requested it has been dropped.
    let claim = direct.claim("other").await.expect("claim a task");
    assert_eq!((&claim.job, claim.attempt), (&first, 1));
    // Dropping the future does not break the `TaskQueue`, which can still claim the next job.
    let second = submitted(&direct, no_backoff()).await;
    let claim = queue.claim("w").await.expect("claim a task");
    assert_eq!((&claim.job, claim.attempt), (&second, 1));
}

/// The dispatcher needs several passes to find the only job that the worker can run.
#[tokio::test]
async fn claim_finds_its_job_after_many_unsuitable_ones() {
    let fixture = Fixture::start();
    let queue = TaskQueue::new(fixture.client().await, &fixture.root("queue"));
    let options = TaskOptions::new().needs(["gpu"]);
    queue.submit_batch_with(vec![(Bytes::new(), options); 2_200]).await.expect("submit");
    let last = submitted(&queue, no_backoff()).await;
    assert_eq!(queue.claim("w").await.expect("claim a task").job, last);
}

#[tokio::test]
async fn claim_future_can_be_dropped_at_any_point() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let job = submitted(&queue, no_backoff()).await;
    let mut dropped = 0;
    let mut taken = 0;
    while taken < 5 {
        let yields = dropped;
        tokio::select! {
            claim = queue.claim("w") => {
                let claim = claim.expect("claim a task");
                assert_eq!((&claim.job, claim.attempt), (&job, 1));
                claim.release().await.expect("release the task");
                taken += 1;
            }
            () = async { for _ in 0..yields { tokio::task::yield_now().await } } => dropped += 1,
        }
    }
    assert!(dropped > 20, "{dropped}");
    queue
        .claim("w")
        .await
        .expect("claim a task")
        .complete(Bytes::new())
        .await
        .expect("commit the result");
    assert_eq!(queue.drain().await.expect("drain").done, 1);
}

#[tokio::test]
async fn claim_dropped_during_registration_does_not_block_the_id() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let job = submitted(&queue, no_backoff()).await;
    let other = fixture.client().await;
    let path = format!("{root}/workers/w");
    let mut claiming = Box::pin(queue.claim("w"));
    // Poll the `claim` future only occasionally. This lets the server register the worker before
    // the future has processed the reply.
    let mut polls = 0;
    while other.exists(&path).await.expect("send the query").is_none() {
        if polls % 5 == 0 {
            assert!(claiming.as_mut().now_or_never().is_none());
        }
        polls += 1;
    }
    drop(claiming);
    assert_eq!(queue.claim("w").await.expect("claim a task").job, job);
}

/// When a worker restarts with the same ID, its previous jobs return to the queue. We test two
/// cases. In one, the old session has already ended. In the other, the new worker has to wait for
/// the old session to end.
#[tokio::test]
async fn restarted_worker_reclaims_its_previous_jobs() {
    let fixture = Fixture::start();
    for session_ended in [true, false] {
        let root = fixture.root("queue");
        let before = fixture.client().await;
        let queue = TaskQueue::new(before.clone(), &root);
        let job = submitted(&queue, no_backoff()).await;
        // Leak the claim to simulate a killed process.
        std::mem::forget(queue.claim("w").await.expect("claim a task"));
        if session_ended {
            before.close().await.expect("close");
        }
        let client = fixture.client().await;
        let queue = TaskQueue::new(client.clone(), &root);
        let claiming = tokio::spawn(async move { queue.claim("w").await });
        if !session_ended {
            let path = format!("{root}/workers/w");
            while client.check_watches(&path, WatcherType::Data).await.is_err() {
                tokio::task::yield_now().await;
            }
            before.close().await.expect("close");
        }
        let claim = claiming.await.expect("join the task").expect("claim a task");
        assert_eq!((&claim.job, claim.attempt), (&job, 2));
        claim.complete(Bytes::from_static(b"r")).await.expect("commit the result");
    }
}

#[tokio::test]
async fn dropping_a_claim_fails_the_attempt() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let options = no_backoff().max_attempts(2);
    let job = submitted(&queue, options).await;
    for attempt in 1..=2 {
        let claim = queue.claim("w").await.expect("claim a task");
        assert_eq!((&claim.job, claim.attempt), (&job, attempt));
    }
    let reason = "the worker dropped the claim without settling it".to_owned();
    assert_eq!(queue.result(&job).await.expect("get the dead letter").result, Err(reason));
    // Dropping a settled claim has no effect.
    let job = submitted(&queue, no_backoff()).await;
    let claim = queue.claim("w").await.expect("claim a task");
    claim.complete(Bytes::new()).await.expect("commit the result");
    drop(claim);
    assert!(queue.result(&job).await.expect("get the result").result.is_ok());
    assert_eq!(queue.drain().await.expect("drain").dead, 1);
}

#[tokio::test]
async fn oversized_result_becomes_the_dead_letter_reason() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let job = submitted(&queue, no_backoff().max_attempts(1)).await;
    let claim = queue.claim("w").await.expect("claim a task");
    let large = Bytes::from(vec![0; MAX_PAYLOAD + 1]);
    let error = claim.complete(large).await.expect_err("too large");
    assert_eq!(error.name(), "INVALID_ARGUMENT");
    assert!(error.message().contains(job.as_str()), "{error}");
    assert!(claim.is_held(), "the claim should still be held");
    drop(claim);
    queue.result(&job).await.expect("get the dead letter");
    let letter =
        queue.dead_letter(&job).await.expect("send the query").expect("find the dead letter");
    assert_eq!((letter.cause, letter.worker.as_str()), (Cause::Failed, "w"));
    assert!(letter.reason.contains("has 1000001 bytes"), "{}", letter.reason);
    let next = submitted(&queue, no_backoff()).await;
    assert_eq!(queue.claim("w").await.expect("claim again").job, next);
}

#[tokio::test]
async fn leave_returns_only_unsettled_jobs() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let job = submitted(&queue, no_backoff().max_attempts(1)).await;
    let claim = queue.claim("w").await.expect("claim a task");
    claim.leave().await.expect("release the task");
    let claim = queue.claim("w").await.expect("claim a task");
    assert_eq!((&claim.job, claim.attempt), (&job, 1));
    let large = Bytes::from(vec![0; MAX_PAYLOAD + 1]);
    claim.complete(large).await.expect_err("too large");
    claim.leave().await.expect("fail the task");
    let reason =
        queue.result(&job).await.expect("get the dead letter").result.expect_err("task failed");
    assert!(reason.contains("has 1000001 bytes"), "{reason}");
    let job = submitted(&queue, no_backoff()).await;
    let claim = queue.claim("w").await.expect("claim a task");
    claim.complete(Bytes::new()).await.expect("commit the result");
    claim.leave().await.expect("leave a settled claim");
    assert!(queue.result(&job).await.expect("get the result").result.is_ok());
}

/// A claim may have to wait for a job, or for its worker ID to become available. This must not
/// block other claims on the same `TaskQueue`.
#[tokio::test]
async fn outage_uses_no_attempt_but_does_not_start_an_only_attempt_again() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let proxy = fixture.proxy();
    let client = connect_with_long_session(proxy.address()).await;
    let queue = TaskQueue::new(client.clone(), &root);
    let mut claims = Vec::new();
    for max_attempts in [1, 1, 1, 2] {
        submitted(&queue, no_backoff().max_attempts(max_attempts)).await;
        claims.push(queue.claim("w").await.expect("claim a task"));
    }
    let [released, left, undelivered, repeatable] = claims.try_into().expect("four claims");
    proxy.silence();
    // The claims lapse after nine tenths of the session timeout.
    advance_clock(client.session_timeout().mul_f64(0.9) + Duration::from_millis(100)).await;
    for claim in [&released, &undelivered, &repeatable] {
        assert_eq!(claim.lost().await.0, Cause::Vanished);
    }
    assert!(!left.is_held());
    proxy.open();

    let failed = [&released, &left].map(|assignment| assignment.job.clone());
    let returned = [&undelivered, &repeatable].map(|assignment| assignment.job.clone());
    released.release().await.expect("release");
    left.leave().await.expect("leave");
    pinfold_recipes::internal::drop_undelivered(undelivered);
    repeatable.leave().await.expect("leave");
    for job in failed {
        assert!(client.exists(&format!("{root}/dead/{job}")).await.expect("exists").is_some());
    }
    for _ in &returned {
        let claim = queue.claim("w").await.expect("claim a task");
        assert!(returned.contains(&claim.job) && claim.attempt == 1, "{claim:?}");
        claim.complete(Bytes::new()).await.expect("complete");
    }
}

#[tokio::test]
async fn released_job_does_not_starve_later_ones() {
    let fixture = Fixture::start();
    let queue = TaskQueue::new(fixture.client().await, &fixture.root("queue"));
    let unwanted = submitted(&queue, no_backoff()).await;
    submitted(&queue, no_backoff()).await;
    for _ in 0..20 {
        let claim = queue.claim("w").await.expect("claim a task");
        if claim.job != unwanted {
            return;
        }
        claim.release().await.expect("release the task");
    }
    panic!("the worker only receives the task that it has released");
}

#[tokio::test]
async fn claims_on_one_queue_do_not_block_each_other() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let other = fixture.client().await;
    let mut plain = Box::pin(queue.claim("plain"));
    while other.exists(&format!("{root}/workers/plain")).await.expect("send the query").is_none() {
        assert!(plain.as_mut().now_or_never().is_none());
    }
    let taken = TaskQueue::new(other.clone(), &root);
    let mut duplicate = Box::pin(taken.claim("plain"));
    assert!(duplicate.as_mut().now_or_never().is_none());
    let needs = vec!["gpu".to_owned()];
    let gpu = submitted(&taken, no_backoff().needs(needs.clone())).await;
    let claim = tokio::select! {
        biased;
        claim = &mut plain => panic!("{claim:?}"),
        claim = &mut duplicate => panic!("{claim:?}"),
        claim = queue.claim_able("able", &needs) => claim.expect("claim a task"),
    };
    assert_eq!(claim.job, gpu);
    // The ID stays registered until its queue handle is dropped.
    drop(plain);
    let next = submitted(&taken, no_backoff()).await;
    let claim = taken.claim("third").await.expect("a claim that waits for its ID should not block");
    assert_eq!(claim.job, next);
}

#[tokio::test]
async fn paused_worker_claims_no_jobs() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let first = submitted(&queue, no_backoff()).await;
    let held = queue.claim("w").await.expect("claim a task");
    assert_eq!(held.job, first);
    queue.pause_worker("w").await.expect("pause");
    let second = submitted(&queue, no_backoff()).await;
    let mut claiming = Box::pin(queue.claim("w"));
    assert!(claiming.as_mut().now_or_never().is_none());
    let claim = queue.claim("v").await.expect("claim a task");
    assert_eq!(claim.job, second);
    assert!(claiming.as_mut().now_or_never().is_none());
    claim.release().await.expect("release the task");
    held.complete(Bytes::new()).await.expect("commit the result");
    queue.drain_worker("w").await.expect("drain the worker");
    queue.resume_worker("w").await.expect("resume");
    assert_eq!(claiming.await.expect("claim a task").job, second);
}

/// Without a master, the claiming worker enforces the job's deadlines.
#[tokio::test]
async fn deadlines_are_enforced_without_a_master() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let options = no_backoff().heartbeat(Duration::from_millis(400)).max_attempts(2);
    let job = submitted(&queue, options).await;
    let claim = queue.claim("w").await.expect("claim a task");
    claim.progress(b"half").await.expect("report progress");
    let reason = "no sign of progress for 400 ms";
    assert_eq!(claim.lost().await, (Cause::Deadline, reason.to_owned()));
    assert!(!claim.is_held());
    let error = claim.complete(Bytes::new()).await.expect_err("claim has expired");
    assert_eq!(error.name(), "CLAIM_LOST");
    let claim = queue.claim("w").await.expect("claim a task");
    assert_eq!((&claim.job, claim.attempt), (&job, 2));
    claim.complete(Bytes::new()).await.expect("commit the result");
    // No worker has this ability, so the job misses its start deadline.
    let needs = vec!["gpu".to_owned()];
    let options = no_backoff().schedule_to_start(Duration::from_millis(200)).needs(needs);
    let waiting = submitted(&queue, options).await;
    tokio::select! {
        claim = queue.claim("w") => panic!("{claim:?}"),
        result = queue.result(&waiting) => drop(result.expect("get the dead letter")),
    }
    let letter =
        queue.dead_letter(&waiting).await.expect("send the query").expect("find the dead letter");
    assert_eq!((letter.cause, letter.worker.as_str()), (Cause::Deadline, ""));
}

/// The worker's `assign/<id>` znode must be deleted. Otherwise, every other worker would check that
/// znode for orphaned jobs.
#[tokio::test]
async fn unregistering_deletes_the_assignment_parent() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    submitted(&queue, no_backoff()).await;
    let claim = queue.claim("w").await.expect("claim a task");
    claim.complete(Bytes::new()).await.expect("commit the result");
    drop((claim, queue));
    let registered = format!("{root}/workers/w");
    while let (Some(_), mut watch) = client.exists_watch(&registered).await.expect("send the query")
    {
        watch.next().await;
    }
    assert!(children(&client, &format!("{root}/assign")).await.is_empty());
}

#[tokio::test]
async fn retry_goes_to_another_worker() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let failing = TaskQueue::new(fixture.client().await, &root);
    let other = TaskQueue::new(fixture.client().await, &root);
    submitted(&other, no_backoff()).await;
    let _held = other.claim("other").await.expect("register the other worker");
    let job = submitted(&failing, no_backoff()).await;
    let claim = failing.claim("failing").await.expect("claim a task");
    claim.fail("broken").await.expect("fail the attempt");
    let newer = submitted(&failing, no_backoff()).await;
    let claim = failing.claim("failing").await.expect("claim a task");
    assert_eq!(claim.job, newer);
    let retry = other.claim("other").await.expect("claim the retry");
    assert_eq!((&retry.job, retry.attempt), (&job, 2));
}
