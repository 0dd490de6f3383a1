//! Tests of a job whose key passes to a later one.

use std::time::Duration;

use bytes::Bytes;
use pinfold_recipes::{Cause, Failure, RetryOutcome, TaskOptions, TaskQueue};
use pinfold_server::embedded::Server;

use crate::fixture::{Fixture, connect, next_assignment, start_master, start_worker};

const HOUR: Duration = Duration::from_secs(3_600);

fn debounced() -> TaskOptions {
    TaskOptions::new().key("plan").replace(true).initial_backoff(Duration::ZERO)
}

#[tokio::test]
async fn replacement_waits_for_the_running_job_which_never_starts_again() {
    let fixture = Fixture::start();
    let (root, client) = (fixture.root("queue"), fixture.client().await);
    let queue = TaskQueue::new(client.clone(), &root);
    let _master = start_master(&client, &root, "m").await;
    let worker = start_worker(&client, &root, "w", 3).await;
    let old = queue.submit_with("old".into(), debounced()).await.expect("submit");
    let running = next_assignment(&worker).await;

    // The order also holds across a successor that is cancelled before it starts.
    let cancelled = queue.submit_with("cancelled".into(), debounced()).await.expect("submit");
    assert!(queue.cancel(&cancelled, "").await.expect("cancel"));
    let new = queue.submit_with("new".into(), debounced()).await.expect("submit");
    let other = queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    assert_eq!(next_assignment(&worker).await.task, other);

    worker.fail(&running, "busy").await.expect("fail the attempt");
    let next = next_assignment(&worker).await;
    assert_eq!(next.task, new);
    worker.complete(&next, "indexed".into()).await.expect("complete");
    let outcome = tokio::select! {
        outcome = queue.result(&old) => outcome.expect("wait for the result"),
        again = next_assignment(&worker) => panic!("{again:?}"),
    };
    assert_eq!(outcome.result, Ok("indexed".into()));
}

#[tokio::test]
async fn replacement_is_claimed_only_after_the_running_job_has_ended() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let rival = TaskQueue::new(fixture.client().await, &root);
    queue.submit_with("old".into(), debounced()).await.expect("submit");
    let running = queue.claim("first").await.expect("claim");

    let new = queue.submit_with("new".into(), debounced()).await.expect("submit");
    let other = queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    let overtaking = rival.claim("second").await.expect("claim");
    assert_eq!(overtaking.job, other);

    let (next, completed) = tokio::join!(rival.claim("second"), running.complete(Bytes::new()));
    completed.expect("complete");
    assert_eq!(next.expect("claim").job, new);
}

#[tokio::test]
async fn retry_cancels_a_replaced_job_whose_successor_was_deleted() {
    let fixture = Fixture::start();
    let queue = TaskQueue::new(fixture.client().await, &fixture.root("queue"));
    let old = queue.submit_with("old".into(), debounced()).await.expect("submit");
    queue.claim("w").await.expect("claim").fail(Failure::fatal("no")).await.expect("fail");
    let new = queue.submit_with("new".into(), debounced()).await.expect("submit");
    queue.claim("w").await.expect("claim").complete(Bytes::new()).await.expect("complete");
    assert!(queue.forget(&new).await.expect("forget"));

    assert!(queue.retry(&old).await.expect("retry"));
    let other = queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    assert_eq!(queue.claim("w").await.expect("claim").job, other);
    let (_, cause) = queue.result_with_cause(&old).await.expect("wait for the result");
    assert_eq!(cause, Some(Cause::Cancelled));
}

#[tokio::test]
async fn failed_job_holds_its_key_as_long_as_a_result_and_is_then_superseded() {
    let server = Server::start().expect("start a server");
    let queue = TaskQueue::new(connect(&server.address()).await, "/queue");
    let options = TaskOptions::new().key("sync").keep_result(HOUR);
    let submit = async || queue.submit_with(Bytes::new(), options.clone()).await.expect("submit");
    let failed = submit().await;
    queue.claim("w").await.expect("claim").fail(Failure::fatal("no")).await.expect("fail");
    assert_eq!(submit().await, failed);

    server.step_clock(2 * 3_600_000);
    let later = submit().await;
    assert_ne!(later, failed);
    queue.claim("w").await.expect("claim").complete(Bytes::new()).await.expect("complete");
    assert!(queue.forget(&later).await.expect("forget"));

    let retried = queue.retry_many(std::slice::from_ref(&failed)).await.remove(0);
    assert!(matches!(retried, Ok(RetryOutcome::Refused(_))), "{retried:?}");
    assert_eq!(queue.replay(&failed).await.expect("replay"), failed);
    let counts = queue.counts().await.expect("count");
    assert_eq!((counts.waiting, counts.dead), (0, 1));
}
