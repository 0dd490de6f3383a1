//! Tests that waits for results and progress outlive their session, but not their job.

use std::time::Duration;

use bytes::Bytes;
use pinfold_recipes::{Cause, TaskOptions, TaskQueue, delete_tree};
use tokio::time::sleep;

use crate::fixture::{Fixture, connect_with_short_session, wait_for_expiry};

#[tokio::test]
async fn result_and_progress_continue_in_a_new_session() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let proxy = fixture.proxy();
    let direct = TaskQueue::new(fixture.client().await, &root);
    let job = direct.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    let client = connect_with_short_session(proxy.address()).await;
    let queue = TaskQueue::new(client.clone(), &root);
    let mut progress = queue.progress(&job);
    let work = async {
        let claim = direct.claim("w").await.expect("claim a task");
        claim.progress(b"before").await.expect("report progress");
        assert_eq!(progress.next().await.expect("a report").expect("no error").data, "before");
        proxy.close();
        wait_for_expiry(&client).await;
        proxy.open();
        claim.progress(b"after").await.expect("report progress");
        assert_eq!(progress.next().await.expect("a report").expect("no error").data, "after");
        direct.cancel(&job, "enough").await.expect("cancel");
        assert!(progress.next().await.is_none());
    };
    let (finished, ()) = tokio::join!(queue.result_with_cause(&job), work);
    let (result, cause) = finished.expect("get the dead letter");
    assert_eq!((result.result, cause), (Err("enough".to_owned()), Some(Cause::Cancelled)));
}

#[tokio::test]
async fn result_and_progress_fail_when_the_job_disappears() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let job = queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    let mut progress = queue.progress(&job);
    let deleting = async {
        // Let the waiters' first check, which comes after one second, find the job. If that check
        // is late, the test still passes.
        sleep(Duration::from_millis(1_300)).await;
        delete_tree(&client.living(), &root).await.expect("delete the queue");
    };
    let (result, report, ()) = tokio::join!(queue.result(&job), progress.next(), deleting);
    assert_eq!(result.expect_err("the task is gone").name(), "NO_NODE");
    assert_eq!(report.expect("an item").expect_err("the task is gone").name(), "NO_NODE");
}

#[tokio::test]
async fn results_are_read_only_a_little_ahead_of_the_reader() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let jobs = queue.submit_many(vec![Bytes::new(); 120]).await.expect("submit");
    for job in &jobs {
        queue.cancel(job, "old").await.expect("cancel");
    }
    let mut results = queue.results();
    results.next().await.expect("an item").expect("no error");
    // The stream can only see this change if it has not read the last dead letter yet.
    let last = format!("{root}/dead/{}", jobs[119]);
    client.set(&last, "{\"attempt\":1,\"reason\":\"new\"}\n", -1).await.expect("overwrite");
    let mut reasons = Vec::new();
    for _ in 1..jobs.len() {
        reasons.extend(results.next().await.expect("an item").expect("no error").result.err());
    }
    assert_eq!(reasons.iter().filter(|reason| *reason == "new").count(), 1);
}
