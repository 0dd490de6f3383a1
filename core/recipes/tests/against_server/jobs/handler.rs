//! Tests that a worker settles the job and keeps running however its handler fails or hangs.

use std::future::pending;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use pinfold_client::{Acl, Client, CreateMode};
use pinfold_recipes::internal::FailedAttempt;
use pinfold_recipes::{
    Assignment, Cause, Failure, Functions, JobId, MAX_PAYLOAD, MasterEvent, Place, TaskOptions,
    TaskQueue, Worker, WorkerOptions,
};
use tokio::sync::{mpsc, watch};
use tokio::task::unconstrained;

use crate::fixture::{Fixture, spawn_echo_worker, start_master, start_worker};

/// A handler whose behavior is selected by the payload.
async fn run_command(job: Assignment, hung: mpsc::UnboundedSender<()>) -> Result<Bytes, Failure> {
    match &job.payload[..] {
        b"fail" => Err("it did not work".into()),
        b"panic" => unwind(String::from("no way")),
        b"large" => Ok(Bytes::from(vec![0; MAX_PAYLOAD + 1])),
        b"hang" => {
            // The guard notifies the test when this future is dropped.
            let _guard = Guard(hung);
            pending().await
        }
        _ => Ok(job.payload),
    }
}

/// Panics without running the panic hook. On a busy machine, printing a backtrace can block the
/// test's only thread until the worker's session expires.
fn unwind(message: impl Send + 'static) -> ! {
    std::panic::resume_unwind(Box::new(message))
}

struct Guard(mpsc::UnboundedSender<()>);

impl Drop for Guard {
    fn drop(&mut self) {
        let _ = self.0.send(());
    }
}

#[tokio::test]
async fn worker_survives_every_kind_of_handler_failure() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let _leader = start_master(&client, &root, "m").await;
    let w = start_worker(&fixture.client().await, &root, "w", 1).await;
    let (hung, mut dropped) = mpsc::unbounded_channel();
    let serving = tokio::spawn(async move {
        w.serve(move |job: Assignment| {
            if job.payload == "at once" {
                unwind("before any await");
            }
            run_command(job, hung.clone())
        })
        .await;
    });
    let queue = TaskQueue::new(client, &root);
    let cases = [
        ("fail", Cause::Failed, "it did not work"),
        ("panic", Cause::Failed, "the handler panicked: no way"),
        ("at once", Cause::Failed, "before any await"),
        ("large", Cause::Failed, "has 1000001 bytes"),
        ("hang", Cause::Deadline, "300 ms"),
    ];
    for (payload, cause, reason) in cases {
        // An oversized result must not be retried, even if attempts remain.
        let options = TaskOptions::new()
            .max_attempts(if payload == "large" { 3 } else { 1 })
            .start_to_close(Duration::from_millis(if payload == "hang" { 300 } else { 0 }));
        let job = queue.submit_with(Bytes::from(payload), options).await.expect("submit");
        queue.result(&job).await.expect("get the dead letter");
        let letter =
            queue.dead_letter(&job).await.expect("send the query").expect("find the dead letter");
        assert_eq!(letter.cause, cause, "{payload}: {}", letter.reason);
        assert!(letter.reason.contains(reason), "{payload}: {}", letter.reason);
        assert_eq!(letter.attempt, 1);
    }
    let stopped = tokio::time::timeout(Duration::from_secs(30), dropped.recv()).await;
    stopped.expect("the handler of a revoked task should be dropped");
    let last = queue.submit_with(Bytes::from("done"), TaskOptions::new()).await;
    let result = queue.result(&last.expect("submit")).await.expect("get the result").result;
    assert_eq!(result, Ok(Bytes::from("done")));
    serving.abort();
}

fn named(name: &str) -> TaskOptions {
    TaskOptions::new().name(name)
}

async fn shout(job: Assignment) -> Result<Bytes, Failure> {
    Ok(job.payload.to_ascii_uppercase().into())
}

async fn count(job: Assignment) -> Result<Bytes, Failure> {
    Ok(job.payload.len().to_string().into())
}

#[tokio::test]
async fn jobs_are_dispatched_by_function_name() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let leader = start_master(&client, &root, "m").await;
    // Wait for the election before starting workers. If a new leader's scan misses a worker, the
    // leader may delete that worker's `assign/<id>` znode.
    crate::fixture::wait_until_elected(&leader).await;
    let functions =
        Functions::new("shout", shout).with("count", count).expect("add a second function");
    let twice = Functions::new("count", count).with("count", shout).expect_err("duplicate name");
    assert!(twice.message().contains("count"), "{twice}");
    let options = WorkerOptions::new("w", 4);
    let options = WorkerOptions { abilities: functions.abilities(), ..options };
    let w = Worker::start(&client, &root, options).await.expect("start a worker");
    let serving = tokio::spawn(async move { w.serve(functions).await });
    let queue = TaskQueue::new(client.clone(), &root);
    // Simulate a master that does not support functions by assigning an unnamed job directly. Our
    // worker must decline the job. The job can then go to a worker that has no named functions.
    let plain = format!("{root}/assign/w/t-0999999999");
    let record = "{\"attempt\":1}\nplain";
    client
        .create(&plain, record, CreateMode::Persistent, &Acl::open_unsafe())
        .await
        .expect("create the assignment");
    for (name, result) in [("shout", "HELLO"), ("count", "5")] {
        let job = queue.submit_with(Bytes::from("hello"), named(name)).await.expect("submit");
        let done = queue.result(&job).await.expect("get the result");
        assert_eq!((done.worker.as_str(), done.result), ("w", Ok(Bytes::from(result))));
    }
    let unknown = queue.submit_with(Bytes::new(), named("paint")).await.expect("submit");
    let other = start_worker(&fixture.client().await, &root, "plain", 9).await;
    let assignment = crate::fixture::next_assignment(&other).await;
    assert_eq!((assignment.payload.as_ref(), assignment.name.as_str()), (&b"plain"[..], ""));
    let status = queue.status(&unknown).await.expect("send the query").expect("find the task");
    assert_eq!(status.state, Place::Waiting);
    let abilities = ["paint()".to_owned()];
    let claim = queue.claim_able("painter", &abilities).await.expect("claim a task");
    assert_eq!((&claim.job, claim.name.as_str()), (&unknown, "paint"));
    claim.fail(Failure::fatal("no brush")).await.expect("fail the task");
    let letter =
        queue.dead_letter(&unknown).await.expect("send the query").expect("find the dead letter");
    assert_eq!(letter.options, named("paint"));
    serving.abort();
}

#[tokio::test]
async fn failure_is_reported_and_kept_in_dead_letter_and_replay() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let _leader = start_master(&client, &root, "m").await;
    let w = start_worker(&client, &root, "w", 1).await;
    let queue = TaskQueue::new(client.clone(), &root);
    let options = TaskOptions::new().initial_backoff(Duration::ZERO);
    let job = queue.submit_with(Bytes::new(), options).await.expect("submit");
    let first = crate::fixture::next_assignment(&w).await;
    let trace = "File \"a.py\", line 1".to_owned();
    let (event, failed) =
        tokio::join!(w.host().next_failure(), w.fail_traced(&first, "no", trace.clone()));
    failed.expect("fail the attempt");
    let reason = "no".to_owned();
    assert_eq!(event, FailedAttempt { job: job.clone(), attempt: 1, reason, trace });
    crate::fixture::next_assignment(&w).await;
    // A cancellation has no stack trace, so the dead letter keeps the trace of the last failure.
    assert!(queue.cancel(&job, "enough").await.expect("cancel"));
    let letter =
        queue.dead_letter(&job).await.expect("send the query").expect("find the dead letter");
    assert_eq!((letter.reason.as_str(), letter.trace.len()), ("enough", 19));
    queue.pause().await.expect("pause");
    let again = queue.replay(&job).await.expect("replay");
    let status = queue.status(&again).await.expect("send the query").expect("find a waiting task");
    assert_eq!(status.setback, Some((Cause::Cancelled, "enough".to_owned())));
}

/// Submits short jobs until more than `slots` of them are assigned at once, and returns them.
async fn submit_until_prefetched(client: &Client, root: &str, slots: usize) -> Vec<JobId> {
    let queue = TaskQueue::new(client.clone(), root);
    let mut jobs = Vec::new();
    loop {
        let counts = queue.counts().await.expect("count the tasks");
        if counts.assigned > slots as u64 {
            return jobs;
        }
        if counts.waiting < 100 {
            jobs.extend(queue.submit_many(vec![Bytes::new(); 200]).await.expect("submit"));
        }
    }
}

#[tokio::test]
async fn prefetched_jobs_go_to_another_worker_when_handlers_become_slow() {
    const SLOTS: usize = 8;
    let fixture = Fixture::start();
    let client = fixture.client().await;
    let root = fixture.root("prefetch");
    let master = start_master(&client, &root, "m").await;
    let worker = start_worker(&client, &root, "w", SLOTS as u32).await;
    let (is_slow, slow) = watch::channel(false);
    let (hung_tx, mut hung) = mpsc::unbounded_channel();
    let serve = worker.serve(move |job: Assignment| {
        let hung = slow.borrow().then(|| hung_tx.send(job.task.clone()));
        async move { if hung.is_some() { pending().await } else { Ok(job.payload) } }
    });
    let drive = async {
        let queue = TaskQueue::new(client.clone(), &root);
        let mut jobs = submit_until_prefetched(&client, &root, SLOTS).await;
        is_slow.send_replace(true);
        jobs.extend(queue.submit_many(vec![Bytes::new(); 50]).await.expect("submit"));
        for _ in 0..SLOTS {
            let stuck = hung.recv().await.expect("the handler is alive");
            jobs.retain(|job| *job != stuck);
        }
        spawn_echo_worker(start_worker(&client, &root, "other", 16).await);
        for job in &jobs {
            assert_eq!(queue.result(job).await.expect("result").attempt, 1, "{job}");
        }
    };
    tokio::select! {
        () = serve => panic!("the worker stopped"),
        () = drive => {}
    }
    assert!(hung.try_recv().is_err(), "more handlers ran than the worker has slots");
    while let Some(Some(event)) = unconstrained(master.next()).now_or_never() {
        assert!(!matches!(event, MasterEvent::Reassigned { .. }), "the master stepped in");
    }
}
