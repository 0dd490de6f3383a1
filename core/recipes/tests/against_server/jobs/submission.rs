//! Tests of the order of submissions, and of the outcomes that they report after a failure.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use pinfold_client::{Acl, Client, Error, Options, Outcome, Perms};
use pinfold_recipes::{JobId, Queue, TaskOptions, TaskQueue, delete_tree};
use pinfold_server::embedded::Server;
use tokio::time::Instant;

use crate::fixture::{
    Fixture, MULTI, children, connect, connect_with_short_session, wait_for_expiry,
};

fn keyed(key: &str) -> TaskOptions {
    TaskOptions::new().key(key)
}

async fn submit(queue: &TaskQueue) -> Result<JobId, Error> {
    queue.submit_with(Bytes::new(), TaskOptions::new()).await
}

/// Waits for the next job, completes it and returns its ID.
async fn complete_next(queue: &TaskQueue) -> JobId {
    let claim = queue.claim("w").await.expect("claim a task");
    claim.complete(Bytes::new()).await.expect("commit the result");
    claim.job.clone()
}

#[tokio::test]
async fn concurrent_submissions_keep_their_order_in_a_new_queue() {
    let fixture = Fixture::start();
    let client = connect(&fixture.hosts).await;
    let queue = TaskQueue::new(client, &fixture.root("queue"));
    let jobs = join_all((0..1_000).map(|_| submit(&queue))).await;
    let jobs: Vec<JobId> = jobs.into_iter().collect::<Result<_, _>>().expect("submit");
    assert!(jobs.is_sorted(), "tasks are out of order, starting at {}", jobs[0]);
}

#[tokio::test]
async fn job_is_found_after_its_queue_was_recreated() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let proxy = fixture.proxy();
    let direct = fixture.client().await;
    let queue = TaskQueue::new(connect(proxy.address()).await, &root);
    queue.submit_many(vec![Bytes::new(); 5]).await.expect("submit");
    // The numbers of the new queue are lower than those that the handle has seen.
    delete_tree(&direct, &root).await.expect("delete the queue");
    let first = pinfold_recipes::submit(&direct, &root, "").await.expect("submit");
    proxy.cut_after(MULTI);
    let expected = [first, submit(&queue).await.expect("submit")].map(|job| job.to_string());
    assert_eq!(children(&direct, &format!("{root}/tasks")).await, expected);
    delete_tree(&direct, &root).await.expect("delete the queue");
    submit(&queue).await.expect("recreate the queue");
}

#[tokio::test]
async fn concurrent_submissions_share_one_connect_timeout() {
    let fixture = Fixture::start();
    let proxy = fixture.proxy();
    proxy.close();
    let connect_timeout = Duration::from_millis(200);
    let options = Options { connect_timeout, ..Options::new(proxy.address()) };
    let queue = TaskQueue::new(Client::start(options, None).expect("start"), "/queue");
    let started = Instant::now();
    for outcome in join_all((0..200).map(|_| submit(&queue))).await {
        let error = outcome.expect_err("no server is reachable");
        assert_eq!((error.name(), error.outcome()), ("NOT_CONNECTED", Outcome::NotApplied));
    }
    assert!(started.elapsed() < 150 * connect_timeout, "the calls timed out one by one");
}

#[tokio::test]
async fn one_key_for_different_payloads_is_rejected() {
    let fixture = Fixture::start();
    let queue = TaskQueue::new(fixture.client().await, &fixture.root("queue"));
    let batch =
        |payloads: [&'static str; 2]| payloads.map(|payload| (payload.into(), keyed("k"))).to_vec();
    let error =
        queue.submit_batch_with(batch(["a", "b"])).await.expect_err("one key for two tasks");
    assert!(error.message().contains("payloads 1 and 2"), "{error}");
    assert_eq!(queue.counts().await.expect("get the counts").waiting, 0);
    let jobs = queue.submit_batch_with(batch(["a", "a"])).await.expect("submit one task twice");
    assert_eq!(jobs[0], jobs[1]);
}

#[tokio::test]
async fn job_that_was_forgotten_before_the_reconnect_is_not_sent_again() {
    let fixture = Fixture::start();
    for options in [TaskOptions::new(), keyed("k")] {
        let root = fixture.root("queue");
        let proxy = fixture.proxy();
        let direct = TaskQueue::new(fixture.client().await, &root);
        let queue = TaskQueue::new(connect(proxy.address()).await, &root);
        submit(&queue).await.expect("submit");
        complete_next(&direct).await;
        proxy.close_after(MULTI);
        let forgetting = async {
            assert!(direct.forget(&complete_next(&direct).await).await.expect("forget"));
            proxy.open();
        };
        let (submitted, ()) = tokio::join!(queue.submit_with(Bytes::new(), options), forgetting);
        assert_eq!(submitted.expect_err("no trace is left").outcome(), Outcome::MaybeApplied);
        assert_eq!(direct.counts().await.expect("get the counts").waiting, 0);
    }
}

/// Retries leave gaps in the job numbers, and retention deletes results all the time. Neither may
/// keep a submitter from sending a job again that never reached the server.
#[tokio::test]
async fn lost_request_is_sent_again_although_later_jobs_were_deleted() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let proxy = fixture.proxy();
    let direct = TaskQueue::new(fixture.client().await, &root);
    let queue = TaskQueue::new(connect(proxy.address()).await, &root);
    submit(&queue).await.expect("submit");
    proxy.lose_requests();
    let others = async {
        proxy.lost(1_000).await;
        submit(&direct).await.expect("submit");
        direct.claim("w").await.expect("claim a task").release().await.expect("release the task");
        for _ in 0..2 {
            assert!(direct.forget(&complete_next(&direct).await).await.expect("forget"));
        }
        proxy.cut();
        // A later request of the same handle must not hide that the first one never arrived.
        submit(&queue).await.expect("submit")
    };
    let lost = queue.submit_with(vec![0; 1_000].into(), TaskOptions::new());
    let (lost, later) = tokio::join!(lost, others);
    let mut jobs = [lost.expect("submit"), later];
    jobs.sort();
    assert_eq!(jobs, [complete_next(&direct).await, complete_next(&direct).await]);
    assert_eq!(direct.counts().await.expect("get the counts").waiting, 0);
}

#[tokio::test]
async fn job_that_the_submitter_may_not_read_is_not_sent_again() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let proxy = fixture.proxy();
    let queue = TaskQueue::new(connect(proxy.address()).await, &root);
    submit(&queue).await.expect("submit");
    let auth = vec![("digest".to_owned(), "worker:example".into())];
    let options = Options { auth, default_acl: Acl::creator_all(), ..Options::new(&fixture.hosts) };
    let private = TaskQueue::new(Client::connect(options).await.expect("connect"), &root);
    complete_next(&private).await;
    proxy.close_after(MULTI);
    let running = async {
        let claim = private.claim("w").await.expect("claim the task");
        proxy.open();
        claim
    };
    let (submitted, _claim) = tokio::join!(submit(&queue), running);
    assert_eq!(submitted.expect_err("the task is unreadable").outcome(), Outcome::MaybeApplied);
    assert_eq!(private.counts().await.expect("get the counts").waiting, 0);
}

/// Such a client can write neither a marker nor the guard of a key.
#[tokio::test]
async fn client_submits_although_its_default_acl_only_lets_it_read() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let proxy = fixture.proxy();
    let direct = TaskQueue::new(fixture.client().await, &root);
    submit(&direct).await.expect("submit");
    let default_acl = vec![Acl::new(Perms::READ, "world", "anyone")];
    let options = Options { default_acl, ..Options::new(proxy.address()) };
    let queue = TaskQueue::new(Client::connect(options).await.expect("connect"), &root);
    let job = queue.submit_with(Bytes::new(), keyed("k")).await.expect("submit");
    assert_eq!(queue.submit_with(Bytes::new(), keyed("k")).await.expect("submit again"), job);
    proxy.lose_requests();
    let cut = async {
        proxy.lost(1_000).await;
        proxy.cut();
    };
    let lost = queue.submit_with(vec![0; 1_000].into(), TaskOptions::new());
    tokio::join!(lost, cut).0.expect("send the task again");
    assert_eq!(direct.counts().await.expect("get the counts").waiting, 3);
}

#[tokio::test]
async fn batch_is_found_after_a_lost_reply_although_most_of_it_was_deleted() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let proxy = fixture.proxy();
    let direct = TaskQueue::new(fixture.client().await, &root);
    let queue = TaskQueue::new(connect(proxy.address()).await, &root);
    proxy.close_after(MULTI);
    let running = async {
        let mut jobs = Vec::new();
        for _ in 0..3 {
            jobs.push(complete_next(&direct).await);
        }
        for job in [&jobs[0], &jobs[2]] {
            assert!(direct.forget(job).await.expect("forget"));
        }
        proxy.open();
        jobs
    };
    let (submitted, jobs) = tokio::join!(queue.submit_many(vec![Bytes::new(); 3]), running);
    assert_eq!(submitted.expect("submit"), jobs);
}

#[tokio::test]
async fn job_is_found_in_a_new_session() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let proxy = fixture.proxy();
    let client = connect_with_short_session(proxy.address()).await;
    let queue = TaskQueue::new(client.clone(), &root);
    let first = submit(&queue).await.expect("submit");
    proxy.close_after(MULTI);
    let outage = async {
        wait_for_expiry(&client).await;
        proxy.open();
    };
    let (second, ()) = tokio::join!(submit(&queue), outage);
    let expected = [first, second.expect("find the task")].map(|job| job.to_string());
    assert_eq!(children(&fixture.client().await, &format!("{root}/tasks")).await, expected);
}

#[tokio::test]
async fn closing_the_client_after_a_lost_reply_reports_maybe_applied() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let proxy = fixture.proxy();
    let client = connect(proxy.address()).await;
    let queue = TaskQueue::new(client.clone(), &root);
    submit(&queue).await.expect("submit");
    proxy.close_after(MULTI);
    let closing = async {
        drop(client.states().wait_for(|state| !state.is_connected()).await);
        drop(client.close().await);
    };
    let (submitted, ()) = tokio::join!(submit(&queue), closing);
    assert_eq!(submitted.expect_err("the client is closed").outcome(), Outcome::MaybeApplied);
}

#[tokio::test]
async fn partly_applied_batches_report_maybe_applied() {
    // Always use an embedded server, because ZooKeeper does not enforce quotas by default.
    let builder = Server::builder().property("enforceQuota", "true").expect("set the property");
    let server = builder.start().expect("start a server");
    let client = connect(&server.address()).await;
    for root in ["/tasks", "/items"] {
        for path in [root.to_owned(), format!("/zookeeper/quota{root}/zookeeper_limits")] {
            pinfold_recipes::ensure_path(&client, &path).await.expect("create the path");
        }
        let quota = format!("/zookeeper/quota{root}");
        let limits = "count=-1,bytes=-1=;countHardLimit=150";
        client.set(&format!("{quota}/zookeeper_limits"), limits, -1).await.expect("set the quota");
        let stats = format!("{quota}/zookeeper_stats");
        pinfold_recipes::ensure_path(&client, &stats).await.expect("create the path");
    }
    let jobs = TaskQueue::new(client.clone(), "/tasks");
    let items = Queue::new(client, "/items");
    let batch = || vec![Bytes::new(); 200];
    // The first calls fill the quota, and the second calls can add nothing.
    for outcome in [Outcome::MaybeApplied, Outcome::NotApplied] {
        let errors = [jobs.submit_many(batch()).await.err(), items.put_many(batch()).await.err()];
        for error in errors.map(|error| error.expect("the batch exceeds the quota")) {
            assert_eq!((error.name(), error.outcome()), ("QUOTA_EXCEEDED", outcome), "{error}");
        }
    }
}

#[tokio::test]
async fn only_the_default_backoff_limit_yields_to_a_longer_initial_backoff() {
    let fixture = Fixture::start();
    let queue = TaskQueue::new(fixture.client().await, &fixture.root("queue"));
    let slow = TaskOptions::new().initial_backoff(Duration::from_secs(300));
    let limited = slow.clone().max_backoff(Duration::from_millis(10));
    for (options, limit) in [(slow, 300_000), (limited, 10), (TaskOptions::new(), 60_000)] {
        let job = queue.submit_with(Bytes::new(), options).await.expect("submit");
        // A dead letter shows the options that were stored with the job.
        queue.cancel(&job, "").await.expect("cancel");
        let letter = queue.dead_letter(&job).await.expect("read").expect("a dead letter");
        assert_eq!(letter.options.get_max_backoff().as_millis(), limit);
    }
}

#[tokio::test]
async fn ids_do_not_repeat_after_the_jobs_znode_is_deleted() {
    let fixture = Fixture::start();
    let client = connect(&fixture.hosts).await;
    let root = fixture.root("queue");
    let [first, second] = [(); 2].map(|()| TaskQueue::new(client.clone(), &root));
    let mut jobs = Vec::new();
    for _ in 0..3 {
        // From the second round on, `second` last saw a `tasks` znode that `first` has replaced.
        let cancelled = submit(&first).await.expect("submit");
        let other = submit(&second).await.expect("submit");
        assert!(first.cancel(&cancelled, "unwanted").await.expect("cancel"));
        let replayed = second.replay(&cancelled).await.expect("replay");
        jobs.extend([cancelled, other, replayed]);
        let parents = if jobs.len() > 3 { &["tasks"][..] } else { &["results", "dead", "tasks"] };
        for parent in parents {
            delete_tree(&client, &format!("{root}/{parent}")).await.expect("delete the records");
        }
    }
    assert!(jobs.is_sorted_by(|a, b| a < b), "{jobs:?}");
}
