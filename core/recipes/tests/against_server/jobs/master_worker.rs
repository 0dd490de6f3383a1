//! Tests of masters and workers against a real server, including failovers and lost replies.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Acl, CreateMode, Outcome, WatcherType};
use pinfold_recipes::{
    Assignment, Cause, Master, MasterEvent, MasterOptions, Question, TaskOptions, TaskQueue,
    Worker, WorkerEvent, WorkerOptions,
};
use pinfold_server::embedded::Server;

use crate::fixture::{
    Fixture, MULTI, all_results, children, connect, connect_with_short_session, next_assignment,
    spawn_echo_worker, start_master, start_worker, wait_for_expiry, wait_for_start_record,
    wait_until_elected,
};

fn payloads(count: u32) -> Vec<Bytes> {
    (0..count).map(|n| Bytes::from(format!("payload {n}"))).collect()
}

#[tokio::test]
async fn every_job_is_run_and_completed_once() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let master = start_master(&client, &root, "m1").await;
    wait_until_elected(&master).await;
    let mut workers = Vec::new();
    let runs = Arc::new(AtomicUsize::new(0));
    for id in ["w1", "w2", "w3"] {
        let worker = start_worker(&fixture.client().await, &root, id, 8).await;
        let runs = runs.clone();
        let echo = move |job: Assignment| {
            runs.fetch_add(1, Ordering::Relaxed);
            std::future::ready(Ok(job.payload))
        };
        workers.push(tokio::spawn(async move { worker.serve(echo).await }));
    }
    let queue = TaskQueue::new(client, &root);
    let payloads = payloads(300);
    let jobs = queue.submit_many(payloads.clone()).await.expect("submit");
    assert_eq!(all_results(&queue, &jobs).await, payloads);

    // A worker that pauses returns its prefetched jobs, which are then assigned again.
    let mut assigned = BTreeSet::new();
    let mut completed = 0;
    while completed < 300 {
        match master.next().await.expect("receive an event") {
            MasterEvent::Assigned { task: job, .. } => {
                assigned.insert(job);
            }
            MasterEvent::Completed { worker, .. } => {
                assert!(worker.starts_with('w'), "{worker:?}");
                completed += 1;
            }
            MasterEvent::WorkerJoined { worker } => assert!(worker.starts_with('w')),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!((assigned.len(), runs.load(Ordering::Relaxed)), (300, 300));
    let counts = queue.counts().await.expect("get the counts");
    assert_eq!((counts.waiting, counts.assigned, counts.done, counts.dead), (0, 0, 300, 0));
    assert_eq!((counts.workers, counts.master.as_deref()), (3, Some(&b"m1"[..])));
    master.stop().await.expect("stop");
    assert_eq!(queue.counts().await.expect("get the counts").master, None);
    for worker in &workers {
        worker.abort();
    }
}

/// The previous worker deletes the `assign/<id>` znode when it stops, so the master must recreate
/// it.
#[tokio::test]
async fn worker_that_waited_for_its_id_receives_jobs() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let other = fixture.client().await;
    let master = start_master(&client, &root, "m1").await;
    wait_until_elected(&master).await;
    let first = start_worker(&client, &root, "w1", 1).await;
    let next_client = other.clone();
    let next_root = root.clone();
    let next = tokio::spawn(async move { start_worker(&next_client, &next_root, "w1", 1).await });
    while other.check_watches(&format!("{root}/workers/w1"), WatcherType::Data).await.is_err() {}
    first.stop().await.expect("stop");
    let next = next.await.expect("start a worker");
    let queue = TaskQueue::new(client, &root);
    let job = queue.submit_with(Bytes::from("one"), TaskOptions::new()).await.expect("submit");
    assert_eq!(next_assignment(&next).await.task, job);
    next.complete(&job, Bytes::new()).await.expect("commit the result");
}

/// Leftover `assign/<id>` znodes would slow down every search for a job.
#[tokio::test]
async fn assignment_parents_of_vanished_workers_are_deleted() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let proxy = fixture.proxy();
    let lost =
        start_worker(&connect_with_short_session(proxy.address()).await, &root, "lost", 1).await;
    for name in ["old", "older"] {
        let parent = format!("{root}/assign/{name}");
        let open = Acl::open_unsafe();
        client
            .create(&parent, "", CreateMode::Persistent, &open)
            .await
            .expect("create a parent znode");
    }
    let master = start_master(&client, &root, "m1").await;
    wait_until_elected(&master).await;
    let queue = TaskQueue::new(client.clone(), &root);
    let job = queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    assert_eq!(next_assignment(&lost).await.task, job);
    proxy.silence();
    let next = spawn_echo_worker(start_worker(&fixture.client().await, &root, "next", 1).await);
    assert_eq!(queue.result(&job).await.expect("get the result").worker, "next");
    for name in ["old", "older", "lost"] {
        let parent = format!("{root}/assign/{name}");
        while let (Some(_), mut watch) = client.exists_watch(&parent).await.expect("send the query")
        {
            watch.next().await;
        }
    }
    assert_eq!(children(&client, &format!("{root}/assign")).await, ["next"]);
    next.abort();
}

/// Waits for the next question from a master that has no strategy.
async fn next_question(master: &Master) -> Question {
    loop {
        if let MasterEvent::Asked(question) = master.next().await.expect("receive an event") {
            return question;
        }
    }
}

#[tokio::test]
async fn application_assigns_jobs_without_a_strategy() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let options = MasterOptions { strategy: None, ..MasterOptions::new("m1") };
    let master = Master::start(&client, &root, options).await.expect("start a master");
    let w1 = start_worker(&fixture.client().await, &root, "w1", 1).await;
    let w2 = spawn_echo_worker(start_worker(&fixture.client().await, &root, "w2", 1).await);
    let queue = TaskQueue::new(client, &root);
    let gpu_job = TaskOptions::new().needs(["gpu"]);
    let gpu_job = queue.submit_with(Bytes::from("for later"), gpu_job).await.expect("submit");
    let job = queue.submit_with(Bytes::from("one"), TaskOptions::new()).await.expect("submit");
    let mut question = next_question(&master).await;
    // Decline the job until both workers have registered.
    while question.workers.len() < 2 {
        master.assign(question.job, None);
        question = next_question(&master).await;
    }
    assert_eq!((&question.job, question.attempt, question.size), (&job, 1, 3));
    // If the chosen worker leaves before the answer arrives, the master asks again.
    w1.stop().await.expect("stop");
    while !matches!(master.next().await.expect("receive an event"), MasterEvent::WorkerLeft { .. })
    {
    }
    master.assign(job.clone(), Some("w1".into()));
    let question = next_question(&master).await;
    assert_eq!((&question.job, question.workers.len()), (&job, 1));
    master.assign(job.clone(), Some("w2".into()));
    assert_eq!(queue.result(&job).await.expect("get the result").worker, "w2");
    // The master asks about the other job once a worker with the required ability registers.
    let gpu_options =
        WorkerOptions { abilities: vec!["gpu".into()], ..WorkerOptions::new("w3", 1) };
    let w3 =
        Worker::start(&fixture.client().await, &root, gpu_options).await.expect("start a worker");
    let question = next_question(&master).await;
    assert_eq!((&question.job, question.workers[0].worker.as_str()), (&gpu_job, "w3"));
    master.assign(gpu_job.clone(), Some("w3".into()));
    assert_eq!(next_assignment(&w3).await.task, gpu_job);
    w2.abort();
}

#[tokio::test]
async fn standby_master_takes_over_from_stored_state() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let proxy = fixture.proxy();
    let user = fixture.client().await;
    let first = start_master(&connect_with_short_session(proxy.address()).await, &root, "m1").await;
    let token = wait_until_elected(&first).await;
    let second = start_master(&fixture.client().await, &root, "m2").await;
    let w1 = start_worker(&fixture.client().await, &root, "w1", 2).await;
    let queue = TaskQueue::new(user, &root);
    let payloads = payloads(20);
    let jobs = queue.submit_many(payloads.clone()).await.expect("submit");
    let a = next_assignment(&w1).await;
    let b = next_assignment(&w1).await;
    // Disconnect the first master while two jobs are assigned and the rest are waiting.
    proxy.silence();
    w1.complete(&a.task, a.payload).await.expect("commit without a master");
    w1.complete(&b.task, b.payload).await.expect("commit without a master");
    let w1 = spawn_echo_worker(w1);
    assert!(wait_until_elected(&second).await > token);
    assert_eq!(all_results(&queue, &jobs).await, payloads);
    proxy.open();
    loop {
        // The first master learns that it has lost leadership, and rejoins the election.
        if let MasterEvent::Deposed { .. } = first.next().await.expect("receive an event") {
            break;
        }
    }
    second.stop().await.expect("stop");
    wait_until_elected(&first).await;
    w1.abort();
}

#[tokio::test]
async fn deposed_master_stops_assigning() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let first = start_master(&client, &root, "m1").await;
    wait_until_elected(&first).await;
    let second = start_master(&fixture.client().await, &root, "m2").await;
    let candidates = format!("{root}/master");
    let mut names = crate::fixture::children(&client, &candidates).await;
    while names.len() < 2 {
        names = crate::fixture::children(&client, &candidates).await;
    }
    names.sort_by_key(|name| name[name.len() - 10..].to_owned());
    client.delete(&format!("{candidates}/{}", names[0]), -1).await.expect("delete the candidate");
    wait_until_elected(&second).await;
    loop {
        if let MasterEvent::Deposed { reason } = first.next().await.expect("receive an event") {
            assert!(reason.ends_with("was removed"), "{reason}");
            break;
        }
    }
    let w = spawn_echo_worker(start_worker(&fixture.client().await, &root, "w", 4).await);
    let queue = TaskQueue::new(client, &root);
    let payloads = payloads(10);
    let jobs = queue.submit_many(payloads.clone()).await.expect("submit");
    assert_eq!(all_results(&queue, &jobs).await, payloads);
    w.abort();
}

#[tokio::test]
async fn reassigned_job_has_one_result() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let leader = start_master(&client, &root, "m").await;
    wait_until_elected(&leader).await;
    let proxy = fixture.proxy();
    let cut_off = connect_with_short_session(proxy.address()).await;
    let w1 = start_worker(&cut_off, &root, "w1", 1).await;
    let queue = TaskQueue::new(client.clone(), &root);
    let options = TaskOptions::new();
    let job = queue.submit_with(Bytes::from_static(b"p"), options).await.expect("submit");
    let first = next_assignment(&w1).await;
    assert_eq!((&first.task, first.attempt), (&job, 1));

    wait_for_start_record(&client, &root, "w1").await;
    proxy.silence();
    let w2 = start_worker(&fixture.client().await, &root, "w2", 1).await;
    let second = next_assignment(&w2).await;
    assert_eq!((&second.task, second.attempt), (&job, 2));
    assert!(second.token > first.token);
    // The first worker reported the revocation before the job could be reassigned.
    match w1.next().await {
        Some(WorkerEvent::Revoked { task: revoked, token, cause, .. }) => {
            assert_eq!((&revoked, token, cause), (&job, first.token, Cause::Vanished));
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(w1.next().await, Some(WorkerEvent::SessionLost));
    w2.complete(&job, Bytes::from_static(b"w2")).await.expect("commit the result");
    proxy.open();
    wait_for_expiry(&cut_off).await;
    let late = w1.complete(&job, Bytes::from_static(b"w1")).await.expect_err("task was lost");
    assert_eq!(late.name(), "CLAIM_LOST");
    assert_eq!(w1.next().await, Some(WorkerEvent::SessionRenewed));

    let result = queue.result(&job).await.expect("get the result");
    assert_eq!((result.worker.as_str(), result.attempt), ("w2", 2));
    assert_eq!(result.result, Ok(Bytes::from_static(b"w2")));
    let counts = queue.counts().await.expect("get the counts");
    assert_eq!((counts.done, counts.assigned, counts.waiting), (1, 0, 0));
    // The first worker receives jobs again on its new session.
    let options = TaskOptions::new();
    w2.stop().await.expect("stop");
    let job = queue.submit_with(Bytes::from_static(b"q"), options).await.expect("submit");
    assert_eq!(next_assignment(&w1).await.task, job);
    w1.complete(&job, Bytes::new()).await.expect("commit the result");
}

#[tokio::test]
async fn commit_is_maybe_applied_if_result_is_forgotten_before_next_session() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let proxy = fixture.proxy();
    let leader = start_master(&client, &root, "m").await;
    wait_until_elected(&leader).await;
    let cut_off = connect_with_short_session(proxy.address()).await;
    let worker = start_worker(&cut_off, &root, "w", 1).await;
    let queue = TaskQueue::new(client, &root);
    let job = queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    let assignment = next_assignment(&worker).await;
    proxy.close_after(MULTI);
    let (committed, ()) = tokio::join!(worker.complete(&assignment, Bytes::new()), async {
        queue.result(&job).await.expect("get the result");
        assert!(queue.forget(&job).await.expect("forget"));
        wait_for_expiry(&cut_off).await;
        proxy.open();
    });
    let error = committed.expect_err("outcome is unknown");
    assert_eq!((error.name(), error.outcome()), ("CLAIM_LOST", Outcome::MaybeApplied));
}

#[tokio::test]
async fn failing_job_becomes_a_dead_letter() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let options = MasterOptions { max_attempts: 2, ..MasterOptions::new("m") };
    let leader = Master::start(&client, &root, options).await.expect("start a master");
    let w = start_worker(&client, &root, "w", 1).await;
    let queue = TaskQueue::new(client, &root);
    let options = TaskOptions::new();
    let job = queue.submit_with(Bytes::from_static(b"p"), options).await.expect("submit");
    for attempt in 1..=2 {
        let assignment = next_assignment(&w).await;
        assert_eq!(assignment.attempt, attempt);
        w.fail(&job, format!("failure {attempt}")).await.expect("fail the attempt");
    }
    let result = queue.result(&job).await.expect("get the dead letter");
    assert_eq!((result.result, result.attempt), (Err("failure 2".to_owned()), 2));
    loop {
        if let MasterEvent::Dead { task: dead, reason } =
            leader.next().await.expect("receive an event")
        {
            assert_eq!((dead, reason.as_str()), (job, "failure 2"));
            break;
        }
    }
    // An invalid job record becomes a dead letter that explains the problem, and does not block
    // the queue.
    let client = fixture.client().await;
    let path = format!("{root}/tasks/t-9999999999");
    let acl = pinfold_client::Acl::open_unsafe();
    let mode = pinfold_client::CreateMode::Persistent;
    client.create(&path, "junk", mode, &acl).await.expect("create an invalid task");
    let junk = pinfold_recipes::JobId::parse("t-9999999999").expect("valid job ID");
    let result = queue.result(&junk).await.expect("get the dead letter");
    assert!(result.result.expect_err("task failed").starts_with("not a record"));
}

#[tokio::test]
async fn vanished_worker_counts_as_a_failed_attempt() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let options = MasterOptions { max_attempts: 1, ..MasterOptions::new("m") };
    let leader = Master::start(&client, &root, options).await.expect("start a master");
    let proxy = fixture.proxy();
    let w = start_worker(&connect_with_short_session(proxy.address()).await, &root, "w", 1).await;
    let queue = TaskQueue::new(client, &root);
    let options = TaskOptions::new();
    let job = queue.submit_with(Bytes::from_static(b"p"), options).await.expect("submit");
    next_assignment(&w).await;
    proxy.silence();
    let result = queue.result(&job).await.expect("get the dead letter");
    assert!(result.result.expect_err("task failed").contains("vanished"));
    drop((leader, w));
}

#[tokio::test]
async fn stopped_worker_returns_its_jobs() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let leader = start_master(&client, &root, "m").await;
    let w1 = start_worker(&client, &root, "w1", 4).await;
    let queue = TaskQueue::new(client.clone(), &root);
    let payloads = payloads(4);
    let jobs = queue.submit_many(payloads.clone()).await.expect("submit");
    for _ in &jobs {
        next_assignment(&w1).await;
    }
    w1.stop().await.expect("stop");
    let w2 = start_worker(&client, &root, "w2", 4).await;
    for _ in &jobs {
        let assignment = next_assignment(&w2).await;
        assert_eq!(assignment.attempt, 1, "a graceful stop should not count as an attempt");
        w2.complete(&assignment.task, assignment.payload).await.expect("commit the result");
    }
    assert_eq!(all_results(&queue, &jobs).await, payloads);
    drop(leader);
}

#[tokio::test]
async fn no_job_is_lost_when_master_and_worker_lose_replies() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let for_master = fixture.proxy();
    let for_worker = fixture.proxy();
    let leader = start_master(&connect(for_master.address()).await, &root, "m").await;
    wait_until_elected(&leader).await;
    let w =
        spawn_echo_worker(start_worker(&connect(for_worker.address()).await, &root, "w", 8).await);
    let queue = TaskQueue::new(fixture.client().await, &root);
    let payloads = payloads(400);
    let jobs = queue.submit_many(payloads.clone()).await.expect("submit");
    let mut results = queue.results();
    let mut seen = 0;
    while seen < jobs.len() {
        let one = results.next().await.expect("get the result").expect("read the stream");
        assert!(one.result.is_ok());
        seen += 1;
        match seen {
            50 | 250 => for_master.cut_after(MULTI),
            150 | 350 => for_worker.cut_after(MULTI),
            _ => {}
        }
    }
    assert!(for_master.was_cut() && for_worker.was_cut());
    assert_eq!(all_results(&queue, &jobs).await, payloads);
    let counts = queue.counts().await.expect("get the counts");
    assert_eq!((counts.waiting, counts.assigned, counts.done, counts.dead), (0, 0, 400, 0));
    w.abort();
}

#[tokio::test]
async fn queue_continues_after_a_server_restart() {
    let dir = tempfile::tempdir().expect("create a temporary directory");
    let serve = |listen: String| {
        Server::builder().data_dir(dir.path()).tick_time_ms(100).listen(&listen).start()
    };
    let server = serve("127.0.0.1:0".to_owned()).expect("start a server");
    let address = server.address();
    let mut options = pinfold_client::Options::new(&address);
    options.session_timeout = Duration::from_secs(4);
    let mut clients = Vec::new();
    for _ in 0..4 {
        clients.push(pinfold_client::Client::connect(options.clone()).await.expect("connect"));
    }
    let root = "/app";
    let leader = start_master(&clients[0], root, "m").await;
    wait_until_elected(&leader).await;
    let w1 = spawn_echo_worker(start_worker(&clients[1], root, "w1", 8).await);
    let w2 = spawn_echo_worker(start_worker(&clients[2], root, "w2", 8).await);
    let queue = TaskQueue::new(clients[3].clone(), root);
    let payloads = payloads(500);
    let submitting = {
        let queue = queue.clone();
        let payloads = payloads.clone();
        tokio::spawn(async move { queue.submit_many(payloads).await })
    };
    let mut results = queue.results();
    for _ in 0..100 {
        results.next().await.expect("get the result").expect("read the stream");
    }
    drop(results);
    // `stop` blocks until the server's threads exit, so it must not run on the clients' runtime
    // thread.
    let stopped = tokio::task::spawn_blocking(move || server.stop());
    stopped.await.expect("join the task").expect("stop");
    let server = serve(address).expect("restart the server");
    let jobs = submitting.await.expect("join the task").expect("submit");
    assert_eq!(all_results(&queue, &jobs).await, payloads);
    let counts = queue.counts().await.expect("get the counts");
    assert_eq!((counts.waiting, counts.assigned, counts.done, counts.dead), (0, 0, 500, 0));
    w1.abort();
    w2.abort();
    drop(leader);
    let stopped = tokio::task::spawn_blocking(move || server.stop());
    stopped.await.expect("join the task").expect("stop");
}
