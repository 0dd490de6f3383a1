//! Tests of cancelling a job in each of its states.

use bytes::Bytes;
use pinfold_recipes::{Cause, JobId, TaskOptions, TaskQueue, WorkerEvent};

use crate::fixture::{
    Fixture, MULTI, connect, next_assignment, start_master, start_worker, wait_until_elected,
};

async fn submitted(queue: &TaskQueue) -> JobId {
    let options = TaskOptions::new();
    queue.submit_with(Bytes::from_static(b"p"), options).await.expect("submit")
}

#[tokio::test]
async fn cancelled_waiting_job_is_never_claimed() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let first = submitted(&queue).await;
    let second = submitted(&queue).await;
    assert!(queue.cancel(&first, "not wanted").await.expect("cancel"));
    let claim = queue.claim("w").await.expect("claim a task");
    assert_eq!(claim.job, second);
    let dead = queue.result(&first).await.expect("get the dead letter");
    assert_eq!((dead.result, dead.worker.as_str()), (Err("not wanted".to_owned()), ""));
    // Cancelling has no effect on a dead, completed or unknown job.
    assert!(!queue.cancel(&first, "again").await.expect("cancel"));
    claim.complete(Bytes::new()).await.expect("commit the result");
    assert!(!queue.cancel(&second, "late").await.expect("cancel"));
    let unknown = JobId::parse("t-0000099999").expect("valid job ID");
    assert!(!queue.cancel(&unknown, "nobody").await.expect("handle a missing task"));
    assert!(queue.result(&second).await.expect("get the result").result.is_ok());
}

#[tokio::test]
async fn claim_reports_the_cancellation_reason() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let job = submitted(&queue).await;
    let claim = queue.claim("w").await.expect("claim a task");
    claim.progress(b"half").await.expect("report progress");
    let other = TaskQueue::new(fixture.client().await, &root);
    assert!(other.cancel(&job, "stop it").await.expect("cancel"));
    assert_eq!(claim.lost().await, (Cause::Cancelled, "stop it".to_owned()));
    let error = claim.complete(Bytes::new()).await.expect_err("task was cancelled");
    assert_eq!(error.name(), "CLAIM_LOST");
    let dead = queue.result(&job).await.expect("get the dead letter");
    assert_eq!((dead.worker.as_str(), dead.result), ("w", Err("stop it".to_owned())));
    let client = fixture.client().await;
    assert!(crate::fixture::children(&client, &format!("{root}/progress")).await.is_empty());
}

#[tokio::test]
async fn cancellation_revokes_the_job_and_frees_the_worker() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let leader = start_master(&client, &root, "m").await;
    wait_until_elected(&leader).await;
    let w = start_worker(&fixture.client().await, &root, "w", 1).await;
    let queue = TaskQueue::new(client, &root);
    let first = submitted(&queue).await;
    let second = submitted(&queue).await;
    let held = next_assignment(&w).await;
    assert_eq!(held.task, first);
    assert!(queue.cancel(&first, "stop it").await.expect("cancel"));
    match w.next().await.expect("receive an event") {
        WorkerEvent::Revoked { task: job, token, cause, reason } => {
            assert_eq!((job, token, cause), (first, held.token, Cause::Cancelled));
            assert_eq!(reason, "stop it");
        }
        other => panic!("{other:?}"),
    }
    let error = w.complete(&held, Bytes::new()).await.expect_err("task was revoked");
    assert_eq!(error.name(), "CLAIM_LOST");
    assert_eq!(next_assignment(&w).await.task, second);
}

#[tokio::test]
async fn cancel_reports_success_after_a_lost_reply() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let direct = TaskQueue::new(fixture.client().await, &root);
    let job = submitted(&direct).await;
    let proxy = fixture.proxy();
    let queue = TaskQueue::new(connect(proxy.address()).await, &root);
    proxy.cut_after(MULTI);
    assert!(queue.cancel(&job, "once").await.expect("cancel"));
    assert!(proxy.was_cut());
    assert_eq!(
        direct.result(&job).await.expect("get the dead letter").result,
        Err("once".to_owned())
    );
}

#[tokio::test]
async fn exactly_one_of_cancel_and_complete_succeeds() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let user = TaskQueue::new(fixture.client().await, &root);
    for _ in 0..30 {
        let job = submitted(&user).await;
        let claim = queue.claim("w").await.expect("claim a task");
        let (cancelled, completed) =
            tokio::join!(user.cancel(&job, "race"), claim.complete(Bytes::new()));
        let cancelled = cancelled.expect("cancel");
        assert_eq!(cancelled, completed.is_err(), "{completed:?}");
        let result = user.result(&job).await.expect("get the outcome").result;
        assert_eq!(result.is_err(), cancelled);
    }
    let counts = user.counts().await.expect("get the counts");
    assert_eq!((counts.waiting, counts.assigned, counts.done + counts.dead), (0, 0, 30));
}
