//! Tests of the operations on a selection of jobs.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Acl, ErrorCode, Outcome, Perms};
use pinfold_recipes::internal::inspect::{JobReader, JobSelection, JobState};
use pinfold_recipes::{JobId, PurgeOptions, TaskOptions, TaskQueue};

use crate::fixture::{Fixture, MULTI, connect};

async fn submit_delayed(queue: &TaskQueue, names: &[&str]) -> Vec<JobId> {
    let options = TaskOptions::new().delay(Duration::from_secs(3_600));
    let batch = names.iter().map(|name| (Bytes::new(), options.clone().name(*name)));
    queue.submit_batch_with(batch.collect()).await.unwrap()
}

fn of_f(state: JobState) -> JobSelection {
    JobSelection::new([state]).names(["f"])
}

#[tokio::test]
async fn selection_spans_pages_and_purge_can_be_restricted_to_ids() {
    let fixture = Fixture::start();
    let queue = TaskQueue::new(fixture.client().await, &fixture.root("queue"));
    let mut names = ["other"; 4_200];
    names[0] = "f";
    names[4_198] = "f";
    names[4_199] = "f";
    let jobs = submit_delayed(&queue, &names).await;
    let [first, second, last] = [0, 4_198, 4_199].map(|index| jobs[index].clone());
    assert!(queue.run_now(&last).await.unwrap());
    let delayed = of_f(JobState::Delayed);
    assert_eq!(queue.select_jobs(&delayed).await.unwrap(), [first.clone(), second.clone()]);
    let options = PurgeOptions::from(delayed).only([first, jobs[1].clone(), last.clone()]);
    assert_eq!(queue.purge(&options).await.unwrap(), 1);
    assert_eq!(queue.select_jobs(&JobSelection::all().names(["f"])).await.unwrap(), [second, last]);
}

#[tokio::test]
async fn protected_job_does_not_hold_back_the_others() {
    let fixture = Fixture::start();
    let client = fixture.client().await;
    let root = fixture.root("queue");
    let queue = TaskQueue::new(client.clone(), &root);
    let jobs = submit_delayed(&queue, &["f"; 3]).await;
    for (job, perms) in jobs.iter().zip([Perms::ADMIN, Perms::READ]) {
        let acl = [Acl::new(perms, "world", "anyone")];
        client.set_acl(&format!("{root}/tasks/{job}"), &acl, -1).await.unwrap();
    }
    let readable = queue.select_jobs(&of_f(JobState::Delayed)).await.unwrap();
    assert_eq!(readable, jobs[1..]);
    let errors = [
        queue.run_now_many(&readable).await.unwrap_err(),
        queue.purge_jobs(of_f(JobState::Waiting)).await.unwrap_err(),
    ];
    for error in errors {
        assert!(error.is(ErrorCode::NoAuth) && error.outcome() == Outcome::MaybeApplied, "{error}");
    }
    assert_eq!(queue.select_jobs(&JobSelection::all()).await.unwrap(), jobs[1..2]);
}

#[tokio::test]
async fn lost_replies_do_not_change_the_counts() {
    let fixture = Fixture::start();
    let proxy = fixture.proxy();
    let queue = TaskQueue::new(connect(proxy.address()).await, &fixture.root("queue"));
    let jobs = submit_delayed(&queue, &["f"; 20]).await;
    proxy.cut_after(MULTI);
    assert_eq!(queue.run_now_many(&jobs).await.unwrap(), 20);
    assert!(proxy.was_cut());
    for job in &jobs {
        queue.cancel(job, "").await.unwrap();
    }
    proxy.cut_after(MULTI);
    assert_eq!(queue.retry_jobs(&of_f(JobState::Cancelled)).await.unwrap(), 20);
    proxy.cut_after(MULTI);
    assert_eq!(queue.purge_jobs(of_f(JobState::Waiting)).await.unwrap(), 20);
    assert_eq!(queue.counts().await.unwrap().waiting, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn selection_misses_no_job_that_is_retried_meanwhile() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let mut jobs = submit_delayed(&queue, &["f"; 16]).await;
    jobs.sort();
    let operator = TaskQueue::new(fixture.client().await, &root);
    let moves = futures::future::join_all(jobs.iter().map(async |job| {
        for _ in 0..20 {
            assert!(operator.cancel(job, "").await.unwrap());
            assert!(operator.retry(job).await.unwrap());
        }
    }));
    let listings = async {
        loop {
            assert_eq!(queue.select_jobs(&JobSelection::all()).await.unwrap(), jobs);
        }
    };
    tokio::select! { _ = moves => {}, () = listings => {} }
}

#[tokio::test]
async fn estimate_finds_due_jobs_between_delayed_ones() {
    let fixture = Fixture::start();
    let queue = TaskQueue::new(fixture.client().await, &fixture.root("queue"));
    submit_delayed(&queue, &["f"; 3_000]).await;
    queue.submit_batch_with(vec![(Bytes::new(), TaskOptions::new()); 1_000]).await.unwrap();
    submit_delayed(&queue, &["f"; 12_000]).await;
    let counts = JobReader::open(&queue).await.unwrap().counts().await.unwrap();
    let counts = serde_json::json!(counts);
    assert_eq!(counts["is_estimate"], true);
    assert!((800..=1_200).contains(&counts["waiting"].as_u64().unwrap()), "{counts}");
}

#[tokio::test]
async fn estimate_finds_the_newest_due_jobs_and_those_of_regular_batches() {
    let fixture = Fixture::start();
    let client = fixture.client().await;
    type IsDue = fn(usize) -> bool;
    let patterns: [(IsDue, _); 2] =
        [(|at| at >= 20_450, 30..=30), (|at| at % 128 >= 64, 8_000..=12_500)];
    for (number, (is_due, expected)) in patterns.into_iter().enumerate() {
        let queue = TaskQueue::new(client.clone(), &fixture.root(&format!("queue-{number}")));
        let delay = |at| Duration::from_secs(if is_due(at) { 0 } else { 3_600 });
        let jobs = (0..20_480).map(|at| (Bytes::new(), TaskOptions::new().delay(delay(at))));
        queue.submit_batch_with(jobs.collect()).await.unwrap();
        let counts = JobReader::open(&queue).await.unwrap().counts().await.unwrap();
        let counts = serde_json::json!(counts);
        assert!(expected.contains(&counts["waiting"].as_u64().unwrap()), "{counts}");
    }
}
