//! Tests with foreign znodes under a task queue's root, and with requests that the server rejects.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Acl, Client, CreateMode, MultiOp, Options};
use pinfold_recipes::{
    Cause, JobId, MAX_PAYLOAD, MasterEvent, TaskOptions, TaskQueue, Worker, WorkerOptions,
};
use pinfold_server::embedded::Server;

use crate::fixture::{
    Fixture, next_assignment, spawn_echo_worker, start_master, start_worker, wait_until_elected,
};

const READ: i32 = 1;
const ADMIN: i32 = 16;
const ALL: i32 = 31;

fn body(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

fn without_backoff(max_attempts: u32) -> TaskOptions {
    TaskOptions::new().initial_backoff(Duration::ZERO).max_attempts(max_attempts)
}

async fn create(client: &Client, path: &str, data: &'static str) {
    let created = client.create(path, data, CreateMode::Persistent, &Acl::open_unsafe()).await;
    created.unwrap();
}

/// Replaces the ACL of `path` with one that grants `perms` to every client.
async fn set_permissions(client: &Client, path: &str, perms: i32) {
    let acl = [Acl::new(perms, "world", "anyone")];
    client.set_acl(path, &acl, -1).await.unwrap();
}

/// Creates a task queue at `root` and adds foreign znodes to it.
async fn queue_with_foreign_znodes(client: &Client, root: &str) -> TaskQueue {
    let queue = TaskQueue::new(client.clone(), root);
    let job = queue.submit_with(body("p"), without_backoff(1)).await.unwrap();
    assert!(queue.cancel(&job, "not needed").await.unwrap());
    let foreign = [
        ("notes", "hello"),
        ("tasks/readme", "hello"),
        ("tasks/t-x", "hello"),
        ("workers/odd", "no record"),
        ("assign/odd", ""),
        ("assign/odd/readme", "hello"),
        ("assign/gone", ""),
        ("assign/gone/t-0000000007", "no record"),
        ("results/readme", "hello"),
        ("dead/readme", "hello"),
        ("master/readme", "hello"),
        ("progress/t-0000000001", "no record"),
    ];
    for (name, data) in foreign {
        create(client, &format!("{root}/{name}"), data).await;
    }
    queue
}

#[tokio::test]
async fn masters_and_workers_ignore_foreign_znodes() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let queue = queue_with_foreign_znodes(&client, &root).await;
    let leader = start_master(&client, &root, "m").await;
    wait_until_elected(&leader).await;
    let w = spawn_echo_worker(start_worker(&fixture.client().await, &root, "w", 4).await);
    for text in ["one", "two", "three"] {
        let job = queue.submit_with(body(text), without_backoff(1)).await.unwrap();
        assert_eq!(queue.result(&job).await.unwrap().result, Ok(body(text)));
    }
    // The malformed assignment of the missing worker becomes a dead letter.
    let malformed = JobId::parse("t-0000000007").unwrap();
    queue.result(&malformed).await.unwrap();
    let letter = queue.dead_letter(&malformed).await.unwrap().unwrap();
    assert_eq!((letter.cause, &letter.payload), (Cause::Unreadable, &body("no record")));
    let names = crate::fixture::children(&client, &format!("{root}/tasks")).await;
    assert_eq!(names, ["readme", "t-x"]);
    queue.drain().await.unwrap();
    queue.metrics().await.unwrap();
    assert_eq!(queue.dead_letters(None, 9).await.unwrap().len(), 2);
    w.abort();
}

#[tokio::test]
async fn claims_ignore_foreign_znodes() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let queue = queue_with_foreign_znodes(&client, &root).await;
    // Add a job that is not a valid record, and a job that cannot be deleted.
    create(&client, &format!("{root}/tasks/t-0000000003"), "what").await;
    create(&client, &format!("{root}/tasks/t-0000000004"), "{\"attempt\":1}\n").await;
    create(&client, &format!("{root}/tasks/t-0000000004/child"), "").await;
    let job = queue.submit_with(body("p"), without_backoff(1)).await.unwrap();
    let claim = queue.claim("w").await.unwrap();
    assert_eq!(claim.job, job);
    claim.complete(Bytes::new()).await.unwrap();
    let malformed = JobId::parse("t-0000000003").unwrap();
    let letter = queue.dead_letter(&malformed).await.unwrap().unwrap();
    assert_eq!(letter.cause, Cause::Unreadable);
    assert!(letter.reason.starts_with("not a record"), "{}", letter.reason);
    // A malformed job can be replayed, with its raw data as the payload.
    let again = queue.replay(&malformed).await.unwrap();
    let claim = queue.claim("w").await.unwrap();
    assert_eq!((&claim.job, &claim.payload), (&again, &body("what")));
}

#[tokio::test]
async fn worker_dead_letters_a_malformed_assignment_and_continues() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let w = start_worker(&client, &root, "w", 4).await;
    create(&client, &format!("{root}/assign/w/t-0000000009"), "no record").await;
    let queue = TaskQueue::new(client.clone(), &root);
    let malformed = JobId::parse("t-0000000009").unwrap();
    let result = queue.result(&malformed).await.unwrap();
    assert!(result.result.unwrap_err().starts_with("not a record"));
    let _leader = start_master(&client, &root, "m").await;
    let job = queue.submit_with(body("p"), without_backoff(1)).await.unwrap();
    assert_eq!(next_assignment(&w).await.task, job);
}

#[tokio::test]
async fn forbidden_root_error_includes_the_path() {
    let fixture = Fixture::start();
    let root = fixture.root("closed");
    let owner = fixture.client().await;
    owner.add_auth("digest", "owner:secret").await.unwrap();
    let created = owner.create(&root, "", CreateMode::Persistent, &Acl::creator_all()).await;
    created.unwrap();
    let stranger = fixture.client().await;
    let queue = TaskQueue::new(stranger.clone(), &root);
    let refused = [
        queue.submit_with(body("p"), without_backoff(1)).await.unwrap_err(),
        queue.claim("w").await.unwrap_err(),
        Worker::start(&stranger, &root, WorkerOptions::new("w", 1)).await.unwrap_err(),
    ];
    for error in refused {
        assert_eq!(error.name(), "NO_AUTH");
        assert!(error.path().is_some_and(|path| path.starts_with(&root)), "{error:?}");
        assert!(error.to_string().contains(&root), "{error}");
    }
    // Once the queue's znodes exist, a client can use them without permission to create them.
    owner.set_acl(&root, &Acl::open_unsafe(), -1).await.unwrap();
    TaskQueue::new(owner.clone(), &root).submit_with(body("p"), without_backoff(1)).await.unwrap();
    set_permissions(&owner, &root, READ).await;
    assert_eq!(queue.claim("w").await.unwrap().payload, "p");
}

#[tokio::test]
async fn job_can_be_failed_after_its_result_is_rejected() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let leader = start_master(&client, &root, "m").await;
    wait_until_elected(&leader).await;
    let w = start_worker(&fixture.client().await, &root, "w", 1).await;
    let queue = TaskQueue::new(client.clone(), &root);
    set_permissions(&client, &format!("{root}/results"), READ + ADMIN).await;
    let job = queue.submit_with(body("p"), without_backoff(1)).await.unwrap();
    let held = next_assignment(&w).await;
    let error = w.complete(&held, body("r")).await.unwrap_err();
    assert_eq!((error.name(), error.path()), ("NO_AUTH", Some(&*format!("{root}/results/{job}"))));
    let large = w.complete(&held, vec![0; MAX_PAYLOAD + 1].into()).await.unwrap_err();
    let assignment = format!("{root}/assign/w/{job}");
    assert_eq!((large.name(), large.path()), ("INVALID_ARGUMENT", Some(&*assignment)));
    assert!(large.message().contains(job.as_str()), "{large}");
    // The worker still holds the assignment.
    w.fail(&held, error.to_string()).await.unwrap();
    let reason = queue.result(&job).await.unwrap().result.unwrap_err();
    assert!(reason.contains(&format!("{root}/results/{job}")), "{reason}");
    // The server rejects the commit, and we then drop the claim. The job must fail with the
    // server's error as its reason.
    let claims = TaskQueue::new(fixture.client().await, &root);
    w.stop().await.unwrap();
    let job = queue.submit_with(body("p"), without_backoff(1)).await.unwrap();
    let claim = claims.claim("c").await.unwrap();
    claim.complete(body("r")).await.unwrap_err();
    drop(claim);
    let reason = queue.result(&job).await.unwrap().result.unwrap_err();
    assert!(reason.contains(&format!("{root}/results/{job}")), "{reason}");
    set_permissions(&client, &format!("{root}/results"), ALL).await;
    let job = queue.submit_with(body("p"), without_backoff(1)).await.unwrap();
    let claim = claims.claim("c").await.unwrap();
    claim.complete(body("r")).await.unwrap();
    assert!(queue.result(&job).await.unwrap().result.is_ok());
}

#[tokio::test]
async fn unreadable_job_does_not_block_other_jobs() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let first = queue.submit_with(body("secret"), without_backoff(1)).await.unwrap();
    set_permissions(&client, &format!("{root}/tasks/{first}"), ALL - READ).await;
    let second = queue.submit_with(body("p"), without_backoff(1)).await.unwrap();
    let leader = start_master(&client, &root, "m").await;
    let w = start_worker(&fixture.client().await, &root, "w", 4).await;
    let held = next_assignment(&w).await;
    assert_eq!(held.task, second);
    w.complete(&held, Bytes::new()).await.unwrap();
    loop {
        match leader.next().await.unwrap() {
            MasterEvent::Completed { task: job, .. } => break assert_eq!(job, second),
            MasterEvent::Deposed { reason } => panic!("{reason}"),
            _ => {}
        }
    }
    w.stop().await.unwrap();
    leader.stop().await.unwrap();
    let third = queue.submit_with(body("p"), without_backoff(1)).await.unwrap();
    assert_eq!(queue.claim("c").await.unwrap().job, third);
}

#[tokio::test]
async fn batch_error_identifies_the_oversized_payload() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let payloads = vec![body("small"), vec![0; MAX_PAYLOAD + 1].into()];
    let error = queue.submit_many(payloads).await.unwrap_err();
    let expected = "payload 2 of 2 has 1000001 bytes, the limit is 1000000";
    assert_eq!((error.name(), error.message()), ("INVALID_ARGUMENT", expected));
    assert_eq!(error.path(), Some(&*format!("{root}/tasks")));
    // The valid payload was not submitted either.
    assert_eq!(queue.counts().await.unwrap().waiting, 0);
}

/// Masters, workers and claims must skip znodes that they cannot read. This applies to the znodes
/// of workers, jobs, results and dead letters.
#[tokio::test]
async fn unreadable_znodes_are_skipped() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let first = queue.submit_with(body("first"), without_backoff(1)).await.unwrap();
    let owner = fixture.client().await;
    owner.add_auth("digest", "owner:secret").await.unwrap();
    create(&client, &format!("{root}/assign/gone"), "").await;
    create(&client, &format!("{root}/assign/w"), "").await;
    for name in [
        "workers/odd",
        "assign/gone/t-0000000077",
        "assign/w/t-0000000078",
        "results/t-0000000079",
        "dead/t-0000000080",
        "tasks/t-0000000081",
    ] {
        let path = format!("{root}/{name}");
        let acl = Acl::creator_all();
        owner.create(&path, "", CreateMode::Persistent, &acl).await.unwrap();
    }
    let claim = queue.claim("c").await.unwrap();
    assert_eq!(claim.job, first);
    claim.release().await.unwrap();
    let leader = start_master(&client, &root, "m").await;
    wait_until_elected(&leader).await;
    let w = spawn_echo_worker(start_worker(&fixture.client().await, &root, "w", 4).await);
    let next = queue.submit_with(body("next"), without_backoff(1)).await.unwrap();
    for (job, result) in [(&first, "first"), (&next, "next")] {
        assert_eq!(queue.result(job).await.unwrap().result, Ok(body(result)));
    }
    let mut results = queue.results();
    let received = [results.next().await, results.next().await].map(|result| result.unwrap());
    assert!(received.iter().all(Result::is_ok), "{received:?}");
    assert!(queue.dead_letters(None, 9).await.unwrap().is_empty());
    queue.metrics().await.unwrap();
    w.abort();
}

/// A result replaces its assignment, so it needs no additional znode.
#[tokio::test]
async fn job_can_be_completed_when_the_znode_quota_is_full() {
    // Always use an embedded server, because ZooKeeper does not enforce quotas by default.
    let builder = Server::builder().property("enforceQuota", "true").unwrap();
    let server = builder.start().unwrap();
    let client = Client::connect(Options::new(server.address())).await.unwrap();
    let queue = TaskQueue::new(client.clone(), "/app");
    let job = queue.submit_with(body("p"), without_backoff(1)).await.unwrap();
    let claim = queue.claim("w").await.unwrap();
    let count = client.get_all_children_number("/app").await.unwrap() + 1;
    let limits = format!("count=-1,bytes=-1=;countHardLimit={count}");
    for (name, data) in [("", ""), ("/zookeeper_limits", &limits), ("/zookeeper_stats", "")] {
        let path = format!("/zookeeper/quota/app{name}");
        let mode = CreateMode::Persistent;
        let created = client.create(&path, data.to_owned(), mode, &Acl::open_unsafe()).await;
        created.unwrap();
    }
    claim.complete(body("r")).await.unwrap();
    assert_eq!(queue.result(&job).await.unwrap().result.unwrap(), "r");
}

/// A client that may not delete jobs gets an error instead of waiting forever.
#[tokio::test]
async fn claim_without_permission_returns_no_auth() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    queue.submit_with(body("p"), without_backoff(1)).await.unwrap();
    set_permissions(&client, &format!("{root}/tasks"), READ | ADMIN).await;
    let error = queue.claim("w").await.unwrap_err();
    assert_eq!(error.name(), "NO_AUTH");
    set_permissions(&client, &format!("{root}/tasks"), ALL).await;
    drop(queue.claim("w").await.unwrap());
}

/// One job cannot be moved to the dead letters, and another cannot be reclaimed. They must not
/// block the remaining jobs.
#[tokio::test]
async fn immovable_jobs_do_not_block_other_jobs() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let needs = vec!["gpu".to_owned()];
    let late = without_backoff(1).schedule_to_start(Duration::from_millis(1)).needs(needs);
    let late = queue.submit_with(body("late"), late).await.unwrap();
    set_permissions(&client, &format!("{root}/dead"), READ | ADMIN).await;
    let stuck = queue.submit_with(body("stuck"), without_backoff(1)).await.unwrap();
    let orphaned = queue.submit_with(body("left"), without_backoff(2)).await.unwrap();
    // A worker claims both jobs and disappears. One of its assignments has a foreign child.
    let gone = fixture.client().await;
    let elsewhere = TaskQueue::new(gone.clone(), &root);
    for expected in [&stuck, &orphaned] {
        let claim = elsewhere.claim("gone").await.unwrap();
        assert_eq!(claim.job, *expected);
        std::mem::forget(claim);
    }
    create(&client, &format!("{root}/assign/gone/{stuck}/child"), "").await;
    gone.close().await.unwrap();
    let claim = queue.claim("w").await.unwrap();
    assert_eq!((&claim.job, claim.attempt), (&orphaned, 2));
    assert!(client.exists(&format!("{root}/tasks/{late}")).await.unwrap().is_some());
}

/// A queue can contain more znodes than the client's limit on requests in flight.
#[tokio::test]
async fn master_loads_more_znodes_than_the_in_flight_limit() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    start_master(&client, &root, "first").await.stop().await.unwrap();
    create(&client, &format!("{root}/assign/gone"), "").await;
    let create = |path| MultiOp::Create {
        path,
        data: Some(body("{\"attempt\":1}\n")),
        mode: CreateMode::Persistent,
        acl: Acl::open_unsafe().to_vec(),
        ttl_ms: 0,
    };
    let count = 400;
    let orphaned = (0..count).map(|job| create(format!("{root}/assign/gone/t-{job:010}")));
    let malformed = (0..count).map(|worker| create(format!("{root}/workers/w{worker}")));
    client.multi(orphaned.chain(malformed).collect()).await.unwrap();
    let options = Options { in_flight_limit: 300, ..Options::new(&fixture.hosts) };
    let leader = start_master(&Client::connect(options).await.unwrap(), &root, "m").await;
    for _ in 0..count {
        while !matches!(leader.next().await.unwrap(), MasterEvent::Reassigned { .. }) {}
    }
}
