//! Tests of attempts that fail with an explicit delay before the next one.

use std::time::Duration;

use bytes::Bytes;
use pinfold_recipes::{TaskOptions, TaskQueue};

use crate::fixture::{Fixture, connect, next_assignment, start_master, start_worker};

const HOUR: Duration = Duration::from_secs(3_600);

#[tokio::test]
async fn explicit_delay_replaces_the_backoff_and_the_attempt_counts() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let _master = start_master(&client, &root, "m").await;
    let worker = start_worker(&client, &root, "w", 1).await;
    let queue = TaskQueue::new(client.clone(), &root);
    let submit = async |initial_backoff_ms| {
        let options = TaskOptions::new()
            .max_attempts(2)
            .initial_backoff(Duration::from_millis(initial_backoff_ms));
        queue.submit_with(Bytes::new(), options).await.expect("submit")
    };
    let retry = async |delay| {
        let assignment = next_assignment(&worker).await;
        worker.retry_after(&assignment, delay, "busy", "trace").await.expect("ask for a retry");
        assignment.attempt
    };

    let postponed = submit(0).await;
    retry(HOUR).await;
    let status = queue.status(&postponed).await.expect("read the status").expect("find the task");
    assert_eq!((status.attempt, status.waits_for.as_str()), (2, "the job is not due yet"));

    let hastened = submit(3_600_000).await;
    assert_eq!([retry(Duration::from_millis(1)).await, retry(HOUR).await], [1, 2]);
    let letter = queue.dead_letter(&hastened).await.expect("read").expect("find the dead letter");
    assert_eq!((letter.reason.as_str(), letter.trace.as_str()), ("busy", "trace"));
}

#[tokio::test]
async fn stream_reports_a_retry_that_succeeded_while_it_was_disconnected() {
    let fixture = Fixture::start();
    let root = fixture.root("stream");
    let relay = fixture.proxy();
    let queue = TaskQueue::new(fixture.client().await, &root);
    let job = queue.submit_with("".into(), TaskOptions::new()).await.unwrap();
    queue.cancel(&job, "").await.unwrap();
    let mut results = TaskQueue::new(connect(relay.address()).await, &root).results();
    assert!(results.next().await.unwrap().unwrap().result.is_err());
    relay.close();
    queue.retry(&job).await.unwrap();
    queue.claim("w").await.unwrap().complete("done".into()).await.unwrap();
    relay.open();
    assert_eq!(results.next().await.unwrap().unwrap().result, Ok("done".into()));
}
