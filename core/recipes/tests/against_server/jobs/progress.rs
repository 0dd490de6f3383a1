//! Tests of the progress stream that a submitter reads.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use pinfold_recipes::{Progress, TaskOptions, TaskQueue};

use crate::fixture::{Fixture, connect};

async fn next_report(progress: &mut Progress) -> (u32, Bytes) {
    let item = progress.next().await.expect("receive a report").expect("read the stream");
    assert_eq!(item.worker, "w");
    assert!(item.at_ms > 0);
    (item.attempt, item.data)
}

#[tokio::test]
async fn progress_is_streamed_until_the_job_finishes() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let options = TaskOptions::new().initial_backoff(Duration::ZERO);
    let job = queue.submit_with(Bytes::new(), options).await.expect("submit");
    let user = TaskQueue::new(fixture.client().await, &root);
    let mut progress = user.progress(&job);
    let claim = queue.claim("w").await.expect("claim a task");
    for text in ["one", "two", "three"] {
        claim.progress(text.as_bytes()).await.expect("report progress");
        assert_eq!(next_report(&mut progress).await, (1, Bytes::from(text)));
    }
    claim.fail("try again").await.expect("fail the attempt");
    let claim = queue.claim("w").await.expect("claim a task");
    claim.progress(b"four").await.expect("report progress");
    assert_eq!(next_report(&mut progress).await, (2, Bytes::from_static(b"four")));
    // A stream that is opened later starts with the latest report.
    let mut late = user.progress(&job);
    assert_eq!(next_report(&mut late).await, (2, Bytes::from_static(b"four")));
    let last = user.last_progress(&job).await.expect("read the progress");
    assert_eq!(last.map(|report| report.data), Some(Bytes::from_static(b"four")));
    claim.complete(Bytes::new()).await.expect("commit the result");
    assert!(progress.next().await.is_none() && late.next().await.is_none());
    assert!(user.progress(&job).next().await.is_none());
    assert_eq!(user.last_progress(&job).await.expect("read the progress"), None);
}

#[tokio::test]
async fn latest_progress_arrives_after_a_reconnect() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let job = queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    let proxy = fixture.proxy();
    let mut progress = TaskQueue::new(connect(proxy.address()).await, &root).progress(&job);
    let claim = queue.claim("w").await.expect("claim a task");
    claim.progress(b"0").await.expect("report progress");
    assert_eq!(next_report(&mut progress).await.1, Bytes::from_static(b"0"));
    proxy.close();
    for n in 1..=50 {
        claim.progress(n.to_string().as_bytes()).await.expect("report progress");
    }
    proxy.open();
    // An older report may have been read before the connection was lost.
    while next_report(&mut progress).await.1 != "50" {}
    proxy.close();
    assert!(queue.cancel(&job, "enough").await.expect("cancel"));
    proxy.open();
    assert!(progress.next().await.is_none());
}

#[tokio::test]
async fn closing_the_session_ends_the_stream_with_an_error() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let job = queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    let mut progress = queue.progress(&job);
    client.close().await.expect("close");
    let error = progress.next().await.expect("receive an item").expect_err("session is closed");
    assert_eq!(error.name(), "CLOSED");
    assert!(progress.next().await.is_none());
}

/// The progress znode is deleted when the job finishes. This holds even if the worker dropped the
/// `progress` future that created the znode.
#[tokio::test]
async fn progress_from_a_dropped_future_is_deleted_with_the_job() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let other = fixture.client().await;
    let queue = TaskQueue::new(client, &root);
    let job = queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    let claim = queue.claim("w").await.expect("claim a task");
    assert!(Box::pin(claim.progress(b"half")).as_mut().now_or_never().is_none());
    let path = format!("{root}/progress/{job}");
    while other.exists(&path).await.expect("send the query").is_none() {}
    claim.complete(Bytes::new()).await.expect("commit the result");
    assert!(other.exists(&path).await.expect("send the query").is_none());
}
