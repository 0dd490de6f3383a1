//! Tests that the recipes stay within the limits of their client.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Acl, Client, CreateMode, Options, Perms};
use pinfold_recipes::internal::inspect::JobReader;
use pinfold_recipes::{
    Group, JobId, Lock, Place, Queue, TaskOptions, TaskQueue, TreeCache, copy_tree, delete_tree,
    ensure_path, max_payload,
};
use pinfold_server::embedded::Server;

use crate::fixture::{
    Fixture, all_results, children, next_assignment, spawn_echo_worker, start_master, start_worker,
};

#[tokio::test]
async fn multis_are_split_by_their_encoded_size() {
    let fixture = Fixture::start();
    // The chroot, the ACL and the names each make up a large part of an operation.
    let chroot = fixture.root(&"c".repeat(200));
    ensure_path(&fixture.client().await, &chroot).await.unwrap();
    let mut default_acl = Acl::open_unsafe();
    default_acl.extend((0..12).map(|host| Acl::new(Perms::READ, "ip", format!("10.0.0.{host}"))));
    let options = Options::new(format!("{}{chroot}", fixture.hosts));
    let client =
        Client::connect(Options { default_acl, max_request: 4_096, ..options }).await.unwrap();
    for number in 0..40 {
        ensure_path(&client, &format!("/from/{number:0200}")).await.unwrap();
    }
    copy_tree(&client, "/from", "/to").await.unwrap();
    assert_eq!(children(&client, "/to").await.len(), 40);
    delete_tree(&client, "/from").await.unwrap();
    assert_eq!(client.exists("/from").await.unwrap(), None);
    let queue = Queue::new(client, "/queue");
    queue.put_many(vec![Bytes::new(); 40]).await.unwrap();
    assert_eq!(queue.len().await.unwrap(), 40);
}

#[tokio::test]
async fn listings_exceed_the_in_flight_limit() {
    let fixture = Fixture::start();
    let root = fixture.root("many");
    let writer = fixture.client().await;
    ensure_path(&writer, &root).await.unwrap();
    for _ in 0..50 {
        let mode = CreateMode::PersistentSequential;
        let acl = Acl::open_unsafe();
        writer.create(&format!("{root}/a-write-"), "", mode, &acl).await.unwrap();
    }
    let options = Options { in_flight_limit: 8, ..Options::new(&fixture.hosts) };
    let client = Client::connect(options).await.unwrap();
    assert_eq!(Group::new(client.clone(), &root).members().await.unwrap().len(), 50);
    assert_eq!(Lock::new(client.clone(), &root).participants().await.unwrap().len(), 50);
    let cache = TreeCache::start(client.clone(), &root, None).unwrap();
    assert!(cache.filled().await);
    assert_eq!(cache.children(&root).len(), 50);
    drop(cache);
    let copy = format!("{root}-copy");
    copy_tree(&client, &root, &copy).await.unwrap();
    delete_tree(&client, &copy).await.unwrap();
}

#[tokio::test]
async fn status_of_a_waiting_job_fits_a_small_in_flight_limit() {
    let fixture = Fixture::start();
    let root = fixture.root("status");
    let submitter = TaskQueue::new(fixture.client().await, &root);
    let jobs = submitter.submit_many(vec![Bytes::new()]).await.unwrap();
    for in_flight_limit in 3..=5 {
        let options = Options { in_flight_limit, ..Options::new(&fixture.hosts) };
        let queue = TaskQueue::new(Client::connect(options).await.unwrap(), &root);
        let status = queue.status(&jobs[0]).await.unwrap().unwrap();
        assert_eq!(status.state, Place::Waiting);
    }
}

#[tokio::test]
async fn counts_fit_a_small_in_flight_limit() {
    let fixture = Fixture::start();
    let root = fixture.root("counts");
    let submitter = TaskQueue::new(fixture.client().await, &root);
    let submit = async |options: TaskOptions, count| {
        submitter.submit_batch_with(vec![(Bytes::new(), options); count]).await.unwrap()
    };
    let due = submit(TaskOptions::new(), 1_000).await;
    let blocked = TaskOptions::new().after(due[..2].iter().map(JobId::as_str));
    submit(blocked, 300).await;
    submit(TaskOptions::new().delay(Duration::from_secs(3_600)), 3_000).await;
    submitter.cancel(&due[999], "").await.unwrap();

    for in_flight_limit in [8, 16, 64, 16_384] {
        let options = Options { in_flight_limit, ..Options::new(&fixture.hosts) };
        let queue = TaskQueue::new(Client::connect(options).await.unwrap(), &root);
        let counts = JobReader::open(&queue).await.unwrap().counts().await.unwrap();
        let counts = serde_json::json!(counts);
        let states = ["waiting", "blocked", "delayed", "cancelled"].map(|state| &counts[state]);
        assert_eq!(states, [999, 300, 3_000, 1], "limit {in_flight_limit}: {counts}");
        assert_eq!(counts["is_estimate"], false);
    }
}

#[tokio::test]
async fn master_scans_more_workers_than_its_in_flight_limit() {
    let fixture = Fixture::start();
    let root = fixture.root("crowd");
    let client = fixture.client().await;
    for number in 0..40 {
        spawn_echo_worker(start_worker(&client, &root, &format!("w{number}"), 1).await);
    }
    let options = Options { in_flight_limit: 32, ..Options::new(&fixture.hosts) };
    let limited = Client::connect(options).await.unwrap();
    let _master = start_master(&limited, &root, "m").await;
    let queue = TaskQueue::new(client, &root);
    let jobs = queue.submit_many(vec![Bytes::from("x")]).await.unwrap();
    assert_eq!(all_results(&queue, &jobs).await, ["x"]);
}

#[tokio::test]
async fn master_and_worker_handle_more_jobs_than_their_in_flight_limit() {
    let fixture = Fixture::start();
    let client = fixture.client().await;
    let options = Options { in_flight_limit: 32, ..Options::new(&fixture.hosts) };
    let limited = Client::connect(options).await.unwrap();
    for (master_client, worker_client) in [(&limited, &client), (&client, &limited)] {
        let root = fixture.root("backlog");
        let queue = TaskQueue::new(client.clone(), &root);
        queue.submit_many(vec![Bytes::new(); 300]).await.unwrap();
        let worker = start_worker(worker_client, &root, "w", 300).await;
        let _master = start_master(master_client, &root, "m").await;
        for _ in 0..300 {
            next_assignment(&worker).await;
        }
        assert_eq!(queue.counts().await.unwrap().assigned, 300);
    }
}

#[tokio::test]
async fn claims_continue_after_payloads_larger_than_their_cache() {
    let server = Server::builder().property("jute.maxbuffer", "16777216").unwrap().start().unwrap();
    let options = Options { max_request: 16 << 20, ..Options::new(server.address()) };
    let queue = TaskQueue::new(Client::connect(options).await.unwrap(), "/jobs");
    for size in [10 << 20, 1] {
        queue.submit_with(vec![7; size].into(), TaskOptions::new()).await.unwrap();
        let claim = queue.claim("w").await.unwrap();
        assert_eq!(claim.payload.len(), size);
        claim.complete(Bytes::new()).await.unwrap();
    }
}

#[tokio::test]
async fn payload_limit_follows_max_request() {
    let server = Server::builder().property("jute.maxbuffer", "2097152").unwrap().start().unwrap();
    let options = Options { max_request: 2 << 20, ..Options::new(server.address()) };
    let client = Client::connect(options).await.unwrap();
    let queue = TaskQueue::new(client.clone(), "/jobs");
    let limit = max_payload(&client);
    let submit = |size| queue.submit_with(vec![7; size].into(), TaskOptions::new());
    assert_eq!(submit(limit + 1).await.unwrap_err().name(), "INVALID_ARGUMENT");
    submit(limit).await.unwrap();
    assert_eq!(queue.claim("w").await.unwrap().payload.len(), 2_048_577);
}

/// Each burst of 64 jobs or results exceeds the limit of the recipes' own watches.
#[tokio::test]
async fn jobs_complete_although_watches_overflow() {
    let fixture = Fixture::start();
    let root = fixture.root("jobs");
    let options = Options { unread_event_limit: 16, ..Options::new(&fixture.hosts) };
    let client = Client::connect(options).await.unwrap();
    let queue = TaskQueue::new(client.clone(), &root);
    let _master = start_master(&client, &root, "m").await;
    spawn_echo_worker(start_worker(&client, &root, "w", 64).await);
    let jobs = queue.submit_many(vec![Bytes::from("x"); 64]).await.unwrap();
    assert_eq!(all_results(&queue, &jobs).await, ["x"; 64]);
}
