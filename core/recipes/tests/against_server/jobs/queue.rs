//! Tests of the task queue without a master, and of submissions whose replies are lost.

use std::collections::HashSet;

use bytes::Bytes;
use pinfold_client::{Client, Options, Outcome};
use pinfold_recipes::{MAX_PAYLOAD, QueueCounts, TaskOptions, TaskQueue, submit};

use crate::fixture::{Fixture, MULTI, children, connect, connect_with_short_session};

#[tokio::test]
async fn workers_claim_jobs_without_a_master() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let payloads = ["one", "two", "three"].map(Bytes::from).to_vec();
    let jobs = queue.submit_many(payloads.clone()).await.expect("submit");
    for (job, payload) in jobs.iter().zip(&payloads) {
        let claim = queue.claim("w1").await.expect("claim a task");
        assert_eq!((&claim.job, &claim.payload, claim.attempt), (job, payload, 1));
        assert!(claim.is_held());
        claim.complete(payload.to_ascii_uppercase().into()).await.expect("commit the result");
        let again = claim.complete(Bytes::new()).await.expect_err("already committed");
        assert_eq!(again.name(), "CLAIM_LOST");
    }
    for (job, payload) in jobs.iter().zip(&payloads) {
        let result = queue.result(job).await.expect("get the result");
        assert_eq!(result.result, Ok(payload.to_ascii_uppercase().into()));
        assert_eq!((result.worker.as_str(), result.attempt), ("w1", 1));
    }
    let expected = QueueCounts { done: 3, workers: 1, ..QueueCounts::default() };
    assert_eq!(queue.counts().await.expect("get the counts"), expected);
}

#[tokio::test]
async fn first_batch_in_a_new_queue_keeps_its_order() {
    let fixture = Fixture::start();
    // The first case exceeds the window of creates in flight, and the second exceeds the byte
    // limit.
    for (count, size) in [(1_100, 1), (12, MAX_PAYLOAD)] {
        let root = fixture.root("queue");
        let queue = TaskQueue::new(fixture.client().await, &root);
        let other = TaskQueue::new(fixture.client().await, &root);
        let payloads = vec![Bytes::from(vec![b'x'; size]); count];
        // A second client creates the queue's parent znodes concurrently.
        let (jobs, more) =
            tokio::join!(queue.submit_many(payloads), other.submit_many(vec![Bytes::new(); 50]));
        for jobs in [jobs.expect("submit"), more.expect("submit")] {
            assert!(jobs.is_sorted(), "tasks are out of order, starting at {}", jobs[0]);
        }
    }
}

#[tokio::test]
async fn competing_claims_never_get_the_same_job() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let payloads: Vec<Bytes> = (0..60).map(|n| Bytes::from(format!("{n}"))).collect();
    let jobs = queue.submit_many(payloads).await.expect("submit");
    let mut claiming = Vec::new();
    for id in ["a", "b", "c"] {
        let queue = TaskQueue::new(fixture.client().await, &root);
        claiming.push(tokio::spawn(async move {
            loop {
                let claim = queue.claim(id).await.expect("claim a task");
                claim.complete(claim.payload.clone()).await.expect("commit the result");
            }
        }));
    }
    let bodies = crate::fixture::all_results(&queue, &jobs).await;
    assert_eq!(bodies.len(), 60);
    for claimant in &claiming {
        claimant.abort();
    }
}

#[tokio::test]
async fn claim_and_result_wait_for_the_job() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let user = fixture.client().await;
    let worker = fixture.client().await;
    let queue = TaskQueue::new(worker, &root);
    let claiming = tokio::spawn(async move {
        let claim = queue.claim("w").await.expect("claim a task");
        claim.complete(Bytes::from_static(b"done")).await
    });
    let job = submit(&user, &root, "payload").await.expect("submit");
    let result = TaskQueue::new(user, &root).result(&job).await.expect("get the result");
    assert_eq!(result.result, Ok(Bytes::from_static(b"done")));
    claiming.await.expect("join the task").expect("commit the result");
}

#[tokio::test]
async fn failures_count_as_attempts_but_releases_do_not() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let options = TaskOptions::new().max_attempts(2);
    let job = queue.submit_with(Bytes::from_static(b"p"), options).await.expect("submit");
    let claim = queue.claim("w").await.expect("claim a task");
    claim.release().await.expect("release the task");
    let claim = queue.claim("w").await.expect("claim a task");
    assert_eq!(claim.attempt, 1);
    claim.fail("first").await.expect("fail the attempt");
    let claim = queue.claim("w").await.expect("claim a task");
    assert_eq!(claim.attempt, 2);
    claim.fail("second").await.expect("fail the task");
    let result = queue.result(&job).await.expect("get the dead letter");
    assert_eq!((result.result, result.attempt), (Err("second".to_owned()), 2));
    assert_eq!(queue.counts().await.expect("get the counts").dead, 1);
}

#[tokio::test]
async fn claiming_worker_reclaims_jobs_of_a_vanished_worker() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let proxy = fixture.proxy();
    let lost = TaskQueue::new(connect_with_short_session(proxy.address()).await, &root);
    let job = lost.submit_with(Bytes::from_static(b"p"), TaskOptions::new()).await;
    let job = job.expect("submit");
    let claim = lost.claim("a").await.expect("claim a task");
    proxy.silence();
    let other = TaskQueue::new(fixture.client().await, &root);
    let again = other.claim("b").await.expect("claim the orphaned task");
    assert!(!claim.is_held());
    assert_eq!((&again.job, again.attempt), (&job, 2));
    assert!(again.token() > claim.token());
    let parent = format!("{root}/assign/a");
    assert!(
        fixture.client().await.exists(&parent).await.expect("send the query").is_none(),
        "{parent} should be deleted"
    );
    again.complete(Bytes::from_static(b"b")).await.expect("commit the result");
    proxy.open();
    claim.complete(Bytes::from_static(b"a")).await.expect_err("session has ended");
    let result = other.result(&job).await.expect("get the result");
    assert_eq!((result.worker.as_str(), result.result), ("b", Ok(Bytes::from_static(b"b"))));
}

#[tokio::test]
async fn lost_reply_does_not_duplicate_submitted_jobs() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let direct = fixture.client().await;
    submit(&direct, &root, "first").await.expect("submit");
    let proxy = fixture.proxy();
    let queue = TaskQueue::new(connect(proxy.address()).await, &root);
    let payloads: Vec<Bytes> = (0..200).map(|n| Bytes::from(format!("{n}"))).collect();
    proxy.cut_after(MULTI);
    let jobs = queue.submit_many(payloads.clone()).await.expect("submit");
    assert!(proxy.was_cut());
    let unique: HashSet<_> = jobs.iter().collect();
    assert_eq!(unique.len(), 200);
    assert_eq!(children(&direct, &format!("{root}/tasks")).await.len(), 201);
    for (job, payload) in jobs.iter().zip(&payloads) {
        let data = direct.get(&format!("{root}/tasks/{job}")).await.expect("read the task").0;
        assert!(data.ends_with(payload), "{job} should have the payload {payload:?}");
    }
}

/// The search must skip jobs that existed before the submission. In this test, they are too large
/// for the client to read.
#[tokio::test]
async fn search_after_a_lost_reply_skips_older_jobs() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let others = TaskQueue::new(fixture.client().await, &root);
    let large = Bytes::from(vec![0; 10_000]);
    let mut before = others.submit_many(vec![large; 3]).await.expect("submit");
    others
        .claim("w")
        .await
        .expect("claim a task")
        .complete(Bytes::new())
        .await
        .expect("commit the result");
    let proxy = fixture.proxy();
    let options = Options { max_reply: 1_000, ..Options::new(proxy.address()) };
    let queue = TaskQueue::new(Client::connect(options).await.expect("connect"), &root);
    proxy.cut_after(MULTI);
    let job = queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    assert!(proxy.was_cut());
    before.push(job);
    assert!(before.is_sorted(), "{before:?}");
    assert_eq!(others.counts().await.expect("get the counts").waiting, 3);
}

/// If a job exceeds the client's `max_reply`, the search fails and the outcome is unknown.
#[tokio::test]
async fn submit_is_maybe_applied_if_the_search_fails() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let others = TaskQueue::new(fixture.client().await, &root);
    others.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    let proxy = fixture.proxy();
    let options = Options { max_reply: 1_000, ..Options::new(proxy.address()) };
    let queue = TaskQueue::new(Client::connect(options).await.expect("connect"), &root);
    proxy.cut_after(MULTI);
    let lost = queue
        .submit_with(vec![0; 2_000].into(), TaskOptions::new())
        .await
        .expect_err("the task exceeds max_reply");
    assert_eq!((lost.name(), lost.outcome()), ("MARSHALLING_ERROR", Outcome::MaybeApplied));
    assert!(lost.message().contains("max_reply"), "{lost}");
    queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit again");
}

#[tokio::test]
async fn complete_reports_success_after_a_lost_reply() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let proxy = fixture.proxy();
    let queue = TaskQueue::new(connect(proxy.address()).await, &root);
    let options = TaskOptions::new();
    let job = queue.submit_with(Bytes::from_static(b"p"), options).await.expect("submit");
    let claim = queue.claim("w").await.expect("claim a task");
    proxy.cut_after(MULTI);
    claim.complete(Bytes::from_static(b"r")).await.expect("commit the result");
    assert!(proxy.was_cut());
    assert_eq!(
        queue.result(&job).await.expect("get the result").result,
        Ok(Bytes::from_static(b"r"))
    );
}

#[tokio::test]
async fn commit_is_maybe_applied_if_result_is_forgotten_before_reconnect() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let proxy = fixture.proxy();
    let direct = fixture.client().await;
    let submitter = TaskQueue::new(direct, &root);
    let job = submitter.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    let client = connect(proxy.address()).await;
    let claim = TaskQueue::new(client, &root).claim("w").await.expect("claim a task");
    proxy.close_after(MULTI);
    let forgetting = async {
        assert_eq!(submitter.result(&job).await.expect("get the result").result, Ok(Bytes::new()));
        assert!(submitter.forget(&job).await.expect("forget"));
        proxy.open();
    };
    let (committed, ()) = tokio::join!(claim.complete(Bytes::new()), forgetting);
    let error = committed.expect_err("outcome is unknown");
    assert_eq!((error.name(), error.outcome()), ("CLAIM_LOST", Outcome::MaybeApplied));
    let again = claim.complete(Bytes::new()).await.expect_err("outcome is unknown");
    assert_eq!(again.outcome(), Outcome::MaybeApplied);
}

#[tokio::test]
async fn oversized_payloads_and_invalid_ids_are_rejected() {
    let fixture = Fixture::start();
    let queue = TaskQueue::new(fixture.client().await, &fixture.root("queue"));
    let large = Bytes::from(vec![0; MAX_PAYLOAD + 1]);
    let error = queue.submit_with(large, TaskOptions::new()).await.expect_err("too large");
    assert_eq!(error.name(), "INVALID_ARGUMENT");
    assert!(error.message().contains("1000001") && error.message().contains("1000000"));
    let largest = Bytes::from(vec![7; MAX_PAYLOAD]);
    let job = queue.submit_with(largest.clone(), TaskOptions::new()).await.expect("submit");
    let claim = queue.claim("w").await.expect("claim the largest payload");
    assert_eq!(claim.payload.len(), MAX_PAYLOAD);
    claim.complete(largest).await.expect("commit the largest result");
    assert!(queue.result(&job).await.expect("get the result").result.is_ok());
    for id in ["a/b", ".."] {
        let error = queue.claim(id).await.expect_err("invalid worker ID");
        assert_eq!(error.name(), "INVALID_ARGUMENT", "{id}");
    }
}
