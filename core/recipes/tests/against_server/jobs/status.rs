//! Tests of job status, and of waiting for a job that does not exist.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Acl, Perms};
use pinfold_recipes::{
    Cause, Failure, JobId, JobStatus, Place, TaskOptions, TaskQueue, Worker, WorkerEvent,
    WorkerOptions,
};

use crate::fixture::{
    Fixture, connect, next_assignment, start_master, start_worker, wait_for_start_record,
    wait_until_elected,
};

const NO_NODE: i32 = -101;

#[tokio::test]
async fn status_reports_every_job_state() {
    let fixture = Fixture::start();
    let root = fixture.root("status");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let options = TaskOptions::new().max_attempts(2).initial_backoff(Duration::from_millis(10));
    let job = queue.submit_with(Bytes::from_static(b"p"), options).await.expect("submit");
    let status = async |state, attempt, worker: &str, setback: Option<(Cause, &str)>| {
        let job = job.clone();
        let worker = worker.to_owned();
        let setback = setback.map(|(cause, reason)| (cause, reason.to_owned()));
        let found = queue.status(&job).await.expect("get the status").expect("find the task");
        // `waits_for` depends on timing, because the job is briefly not due between two attempts.
        let waits_for = found.waits_for.clone();
        let expected = JobStatus { job, state, attempt, worker, setback, waits_for };
        assert_eq!(found, expected);
    };
    status(Place::Waiting, 1, "", None).await;
    let claim = queue.claim("w").await.expect("claim a task");
    status(Place::Assigned, 1, "w", None).await;
    claim.fail("no paper").await.expect("fail the attempt");
    let setback = Some((Cause::Failed, "no paper"));
    status(Place::Waiting, 2, "", setback).await;
    let claim = queue.claim("w").await.expect("claim the retry");
    status(Place::Assigned, 2, "w", setback).await;
    claim.fail(Failure::fatal("no ink")).await.expect("fail the task");
    status(Place::Dead, 2, "w", Some((Cause::Failed, "no ink"))).await;
    let again = queue.replay(&job).await.expect("replay");
    queue
        .claim("w")
        .await
        .expect("claim a task")
        .complete(Bytes::new())
        .await
        .expect("commit the result");
    let done = queue.status(&again).await.expect("get the status").expect("find the task");
    assert_eq!((done.state, done.attempt, done.setback), (Place::Done, 1, None));
    assert_eq!(queue.status(&job).await.expect("get the status"), None);
}

#[tokio::test]
async fn status_distinguishes_an_offer_from_a_running_job() {
    let fixture = Fixture::start();
    let root = fixture.root("status");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let _master = start_master(&client, &root, "m").await;
    let worker = start_worker(&client, &root, "w", 1).await;
    let job = queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    let status = async || queue.status(&job).await.expect("get the status").expect("find it");
    // On a slow machine, the master can withdraw an offer before the test starts it.
    loop {
        let event = worker.host().next_offer().await.expect("the worker stopped");
        let WorkerEvent::Assigned(offer) = event else { continue };
        let offered = status().await;
        if worker.host().begin(&offer).await.is_ok() {
            assert_eq!(offered.state, Place::Assigned);
            assert!(offered.waits_for.contains("not started"), "{offered:?}");
            break;
        }
    }
    wait_for_start_record(&client, &root, "w").await;
    let running = status().await;
    assert_eq!((running.state, running.waits_for.as_str()), (Place::Assigned, ""));
}

#[tokio::test]
async fn waiting_for_a_missing_job_fails_with_no_node() {
    let fixture = Fixture::start();
    let root = fixture.root("status");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let never = JobId::parse("t-0000000123").expect("valid job ID");
    let error = queue.result(&never).await.expect_err("no such task");
    let path = format!("{root}/tasks/{never}");
    assert_eq!((error.code(), error.path()), (NO_NODE, Some(path.as_str())));
    let item = queue.progress(&never).next().await.expect("receive a reply");
    assert_eq!(item.expect_err("no such task").code(), NO_NODE);

    // Forget a job while another call is waiting for its result.
    let job = queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    let claim = queue.claim("w").await.expect("claim a task");
    assert_eq!(claim.job, job);
    let waiting = tokio::spawn({
        let queue = queue.clone();
        let job = job.clone();
        async move { queue.result(&job).await }
    });
    claim.complete(Bytes::from_static(b"r")).await.expect("commit the result");
    queue.forget(&job).await.expect("forget");
    // The waiter may have read the result before it was deleted.
    match waiting.await.expect("join the task") {
        Ok(result) => assert_eq!(result.result, Ok(Bytes::from_static(b"r"))),
        Err(error) => assert_eq!(error.code(), NO_NODE),
    }
}

#[tokio::test]
async fn status_explains_why_a_job_is_waiting() {
    let fixture = Fixture::start();
    let root = fixture.root("status");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let plain = TaskOptions::new();
    let options = plain.clone().name("paint");
    let paint = queue.submit_with(Bytes::new(), options).await.expect("submit");
    let late = plain.clone().delay(Duration::from_secs(3_600));
    let late = queue.submit_with(Bytes::new(), late).await.expect("submit");
    let any = queue.submit_with(Bytes::new(), plain).await.expect("submit");
    let waits_for = async |job: &JobId| {
        queue.status(job).await.expect("get the status").expect("find the task").waits_for
    };
    assert_eq!(waits_for(&late).await, "the job is not due yet");
    assert_eq!(waits_for(&any).await, "no worker is registered");
    // Workers with default options generate distinct IDs.
    let workers = [WorkerOptions::default(), WorkerOptions::default()].map(|options| {
        let client = client.clone();
        let root = root.clone();
        async move { Worker::start(&client, &root, options).await.expect("start a worker") }
    });
    let [first, second] = workers;
    let (first, second) = tokio::join!(first, second);
    assert_ne!(first.id(), second.id());
    assert_eq!(waits_for(&paint).await, "no worker has the task paint");
    assert!(waits_for(&any).await.starts_with("no master is running"));
    queue.pause().await.expect("pause");
    assert_eq!(waits_for(&any).await, "the queue is paused");
    queue.resume().await.expect("resume");
    let leader = start_master(&client, &root, "").await;
    wait_until_elected(&leader).await;
    let (held, holder) = tokio::select! {
        held = next_assignment(&first) => (held, first.id()),
        held = next_assignment(&second) => (held, second.id()),
    };
    wait_for_start_record(&client, &root, holder).await;
    assert_eq!((held.task.clone(), waits_for(&held.task).await), (any, String::new()));
}

#[tokio::test]
async fn report_takes_an_unreadable_result_for_a_finished_input() {
    let fixture = Fixture::start();
    let root = fixture.root("status");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let input = queue.submit_with("".into(), TaskOptions::new()).await.unwrap();
    queue.claim("w").await.unwrap().complete("".into()).await.unwrap();
    let after = |job: &JobId| TaskOptions::new().after([job.as_str()]).needs(["gpu"]);
    let dependent = queue.submit_with("".into(), after(&input)).await.unwrap();
    queue.submit_with("".into(), after(&dependent)).await.unwrap();
    let mut acl = Acl::open_unsafe();
    acl[0].perms = Perms::ADMIN;
    client.set_acl(&format!("{root}/results/{input}"), &acl, -1).await.unwrap();
    let metrics = queue.metrics().await.unwrap();
    assert_eq!((metrics.due, metrics.blocked), (1, 1));
}

#[tokio::test]
async fn status_in_a_routed_fleet_does_not_read_every_registration() {
    let fixture = Fixture::start();
    let root = fixture.root("fleet");
    let client = fixture.client().await;
    let proxy = fixture.proxy();
    let names: Vec<_> = (0..200).map(|number| format!("function-number-{number}")).collect();
    let mut workers = Vec::new();
    for number in 0..12 {
        let options = WorkerOptions::new(format!("a{number}"), 1);
        let options = options.with_functions(names.iter().map(String::as_str));
        workers.push(Worker::start(&client, &root, options).await.unwrap());
    }
    let options = WorkerOptions::new("z", 1).with_functions(["rare"]);
    let worker = Worker::start(&client, &root, options).await.unwrap();
    let _master = start_master(&client, &root, "m").await;
    let queue = TaskQueue::new(connect(proxy.address()).await, &root);
    let batch = vec![(Bytes::new(), TaskOptions::new().name("rare")); 2];
    let jobs = queue.submit_batch_with(batch).await.unwrap();
    next_assignment(&worker).await;

    assert_eq!(queue.status(&jobs[0]).await.unwrap().unwrap().worker, "z");
    assert_eq!(queue.status(&jobs[1]).await.unwrap().unwrap().waits_for, "");
    let before = proxy.replied_bytes();
    assert_eq!(queue.status(&jobs[1]).await.unwrap().unwrap().waits_for, "");
    assert!(proxy.replied_bytes() - before < names.concat().len());
}
