//! Tests of job scheduling against a real server: priorities, delays, abilities, backoff and
//! deadlines.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::Client;
use pinfold_recipes::{Cause, Failure, TaskOptions, TaskQueue, Worker, WorkerEvent, WorkerOptions};

use crate::fixture::{
    Fixture, connect, next_assignment, start_master, start_worker, wait_until_elected,
};

fn body(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

fn plain() -> TaskOptions {
    TaskOptions::new()
}

async fn worker_with(client: &Client, root: &str, id: &str, abilities: &[&str]) -> Worker {
    let abilities = abilities.iter().map(|ability| (*ability).to_owned()).collect();
    let options = WorkerOptions { abilities, ..WorkerOptions::new(id, 16) };
    Worker::start(client, root, options).await.expect("start a worker")
}

async fn revoked(worker: &Worker) -> (i64, Cause, String) {
    loop {
        match worker.next().await.expect("receive an event") {
            WorkerEvent::Revoked { token, cause, reason, .. } => return (token, cause, reason),
            _ => continue,
        }
    }
}

/// Returns jobs whose order does not depend on when the delay of `late` ends.
fn batch() -> Vec<(Bytes, TaskOptions)> {
    vec![
        (body("tomorrow"), plain().delay(Duration::from_secs(86_400)).priority(9)),
        (body("late"), plain().delay(Duration::from_millis(700)).priority(-2)),
        (body("low"), plain().priority(-1)),
        (body("first"), plain()),
        (body("second"), plain()),
        (body("high"), plain().priority(5)),
        (body("gpu"), plain().needs(["gpu"]).priority(9)),
    ]
}

#[tokio::test]
async fn master_assigns_by_priority_delay_and_ability() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let leader = start_master(&client, &root, "m").await;
    wait_until_elected(&leader).await;
    let queue = TaskQueue::new(client.clone(), &root);
    let submitted = tokio::time::Instant::now();
    queue.submit_batch_with(batch()).await.expect("submit");
    let w = worker_with(&client, &root, "w", &[]).await;
    let mut order = Vec::new();
    for _ in 0..5 {
        let assignment = next_assignment(&w).await;
        order.push(assignment.payload.clone());
        w.complete(&assignment, assignment.payload.clone()).await.expect("commit the result");
    }
    assert_eq!(order, ["high", "first", "second", "low", "late"]);
    assert!(submitted.elapsed().as_millis() >= 690, "the delayed task started early");
    let g = worker_with(&client, &root, "g", &["cpu", "gpu"]).await;
    assert_eq!(next_assignment(&g).await.payload, "gpu");
}

#[tokio::test]
async fn resumed_queue_starts_with_its_most_urgent_job() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let _leader = start_master(&client, &root, "m").await;
    let w = start_worker(&client, &root, "w", 1).await;
    let queue = TaskQueue::new(client.clone(), &root);
    // A completed job shows that the master has finished its scan and is assigning.
    queue.submit_with(body("p"), plain()).await.expect("submit");
    w.complete(&next_assignment(&w).await, Bytes::new()).await.expect("commit the result");
    queue.pause().await.expect("pause");
    let mut burst = vec![(body("normal"), plain()); 1_000];
    burst.push((body("urgent"), plain().priority(1)));
    queue.submit_batch_with(burst).await.expect("submit");
    queue.resume().await.expect("resume");
    assert_eq!(next_assignment(&w).await.payload, "urgent");
}

#[tokio::test]
async fn claims_follow_priority_delay_and_ability() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let submitted = tokio::time::Instant::now();
    queue.submit_batch_with(batch()).await.expect("submit");
    for expected in ["high", "first", "second", "low", "late"] {
        let claim = queue.claim("w").await.expect("claim a task");
        assert_eq!(claim.payload, expected);
        claim.complete(Bytes::new()).await.expect("commit the result");
    }
    assert!(submitted.elapsed().as_millis() >= 690, "the delayed task started early");
    let claim = queue.claim_able("g", &["gpu".to_owned()]).await.expect("claim a task");
    assert_eq!(claim.payload, "gpu");
    claim.release().await.expect("release the task");
}

#[tokio::test]
async fn failure_backs_off_and_fatal_failure_is_not_retried() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let _leader = start_master(&client, &root, "m").await;
    let w = start_worker(&client, &root, "w", 4).await;
    let queue = TaskQueue::new(client.clone(), &root);
    let options = plain().initial_backoff(Duration::from_millis(300));
    let job = queue.submit_with(body("p"), options).await.expect("submit");
    let first = next_assignment(&w).await;
    let failed = tokio::time::Instant::now();
    w.fail(&first, "not yet").await.expect("fail the attempt");
    let second = next_assignment(&w).await;
    assert_eq!((second.attempt, &second.task), (2, &job));
    assert!(failed.elapsed().as_millis() >= 290, "retried after only {:?}", failed.elapsed());
    // The first attempt cannot commit, even though the same worker holds the job again.
    let error = w.complete(&first, Bytes::new()).await.expect_err("stale assignment");
    assert_eq!(error.name(), "CLAIM_LOST");
    w.fail(&second, Failure::fatal("never")).await.expect("fail the task");
    let result = queue.result(&job).await.expect("get the dead letter");
    assert_eq!((result.attempt, result.result), (2, Err("never".to_owned())));
}

#[tokio::test]
async fn overdue_job_is_revoked_and_retried() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let _leader = start_master(&client, &root, "m").await;
    let w = start_worker(&client, &root, "w", 1).await;
    let queue = TaskQueue::new(client.clone(), &root);
    let options = plain()
        .start_to_close(Duration::from_millis(400))
        .initial_backoff(Duration::ZERO)
        .max_attempts(2);
    let job = queue.submit_with(body("p"), options).await.expect("submit");
    let first = next_assignment(&w).await;
    let (token, cause, reason) = revoked(&w).await;
    assert_eq!((token, cause), (first.token, Cause::Deadline));
    assert_eq!(reason, "not done within 400 ms during attempt 1");
    let second = next_assignment(&w).await;
    assert!(second.token > first.token);
    let error = w.complete(&first, body("late")).await.expect_err("task was lost");
    assert_eq!(error.name(), "CLAIM_LOST");
    let (_, cause, reason) = revoked(&w).await;
    assert_eq!(
        (cause, reason.as_str()),
        (Cause::Deadline, "not done within 400 ms during attempt 2")
    );
    let result = queue.result(&job).await.expect("get the dead letter");
    assert_eq!((result.attempt, result.worker.as_str()), (2, "w"));
    assert_eq!(result.result, Err("not done within 400 ms during attempt 2".to_owned()));
}

#[tokio::test]
async fn released_job_goes_to_another_worker() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let _leader = start_master(&client, &root, "m").await;
    let a = start_worker(&client, &root, "a", 1).await;
    let b = start_worker(&client, &root, "b", 1).await;
    let queue = TaskQueue::new(client.clone(), &root);
    queue.submit_with(body("p"), plain()).await.expect("submit");
    let (first, other) = tokio::select! {
        assignment = next_assignment(&a) => {
            a.release(&assignment).await.expect("release the task");
            (assignment, &b)
        }
        assignment = next_assignment(&b) => {
            b.release(&assignment).await.expect("release the task");
            (assignment, &a)
        }
    };
    let second = next_assignment(other).await;
    assert_eq!((second.task, second.attempt), (first.task, 1));
}

#[tokio::test]
async fn worker_detects_reassignment_during_a_disconnect() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let proxy = fixture.proxy();
    let _leader = start_master(&client, &root, "m").await;
    let w = start_worker(&connect(proxy.address()).await, &root, "w", 1).await;
    let queue = TaskQueue::new(client.clone(), &root);
    let options =
        plain().start_to_close(Duration::from_millis(300)).initial_backoff(Duration::ZERO);
    let job = queue.submit_with(body("p"), options).await.expect("submit");
    let first = next_assignment(&w).await;
    proxy.close();
    let path = format!("{root}/assign/w/{job}");
    while client
        .exists(&path)
        .await
        .expect("receive a reply")
        .is_none_or(|s| s.czxid == first.token)
    {
        tokio::task::yield_now().await;
    }
    proxy.open();
    let (token, ..) = revoked(&w).await;
    assert_eq!(token, first.token);
    assert!(next_assignment(&w).await.token > first.token);
}

#[tokio::test]
async fn progress_resets_the_heartbeat_deadline() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let _leader = start_master(&client, &root, "m").await;
    let w = start_worker(&client, &root, "w", 1).await;
    let queue = TaskQueue::new(client.clone(), &root);
    let options = plain().heartbeat(Duration::from_millis(1_500)).max_attempts(1);
    let job = queue.submit_with(body("p"), options).await.expect("submit");
    let only = next_assignment(&w).await;
    let start = tokio::time::Instant::now();
    // Keep working for longer than the heartbeat timeout.
    let mut ticks = tokio::time::interval(std::time::Duration::from_millis(200));
    while start.elapsed().as_millis() < 2_000 {
        ticks.tick().await;
        w.progress(&only, b"going on").await.expect("report progress");
    }
    let (_, cause, reason) = revoked(&w).await;
    assert_eq!(cause, Cause::Deadline);
    assert_eq!(reason, "no sign of progress for 1500 ms during attempt 1");
    assert_eq!(w.progress(&only, b"").await.expect_err("task was lost").name(), "CLAIM_LOST");
    assert!(queue.result(&job).await.expect("get the dead letter").result.is_err());
    let parent = format!("{root}/progress");
    assert!(
        crate::fixture::children(&client, &parent).await.is_empty(),
        "the progress znode should be deleted"
    );
}

#[tokio::test]
async fn missed_start_deadline_creates_a_dead_letter() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let options = plain().schedule_to_start(Duration::from_millis(200));
    let before = queue.submit_with(body("p"), options.clone()).await.expect("submit");
    let _leader = start_master(&client, &root, "m").await;
    let after = queue.submit_with(body("p"), options).await.expect("submit");
    for job in [before, after] {
        let result = queue.result(&job).await.expect("get the dead letter");
        assert_eq!(result.result, Err("no worker took it within 200 ms".to_owned()));
        assert_eq!((result.attempt, result.worker.as_str()), (1, ""));
    }
}

#[tokio::test]
async fn invalid_options_are_rejected() {
    let fixture = Fixture::start();
    let queue = TaskQueue::new(fixture.client().await, &fixture.root("queue"));
    let invalid = [
        plain().max_attempts(0),
        plain().backoff_factor(0.5),
        plain().backoff_factor(f64::NAN),
        plain().not_before_ms(-1),
        plain().needs([String::new()]),
        plain().needs(["x".repeat(4_000)]),
        plain().key(String::new()),
        plain().key("k".repeat(256)),
    ];
    for options in invalid {
        let error =
            queue.submit_with(Bytes::new(), options.clone()).await.expect_err("invalid options");
        assert_eq!(error.name(), "INVALID_ARGUMENT", "{options:?}");
    }
}
