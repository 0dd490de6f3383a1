//! Tests that the jobs of one multi, which have the same fencing token, stay independent.

use std::future::pending;

use bytes::Bytes;
use pinfold_client::{Acl, Client, CreateMode, MultiOp};
use pinfold_recipes::app::{App, AttemptError, Handlers, Task};
use pinfold_recipes::internal::{Handover, HostHandle};
use pinfold_recipes::{Assignment, JobId, TaskOptions, TaskQueue, Worker};
use serde_json::{Value, json};
use tokio::sync::{mpsc, watch};

use crate::fixture::{
    Fixture, children, next_assignment, start_master, start_worker, wait_for_start_record,
};

/// Assigns waiting jobs to `worker` with one multi, as a master does.
async fn assign_together(client: &Client, root: &str, worker: &str, jobs: &[JobId]) {
    let mut ops = Vec::new();
    for job in jobs {
        let waiting = format!("{root}/tasks/{job}");
        let (record, stat) = client.get(&waiting).await.expect("read the task");
        let (head, payload) = str::from_utf8(&record).unwrap().split_once('\n').unwrap();
        let mut head: Value = serde_json::from_str(head).unwrap();
        // A third assignment has the longest deadline, which a busy machine does not miss.
        (head["turn"], head["ordinary"]) = (json!(3), json!(true));

        let path = format!("{root}/assign/{worker}/{job}");
        let record = format!("{head}\n{payload}");
        ops.push(MultiOp::delete(waiting, stat.version));
        ops.push(MultiOp::create(path, record, CreateMode::Persistent, &Acl::open_unsafe()));
    }
    client.multi(ops).await.expect("assign the tasks");
}

/// A queue without a master, whose worker has been assigned three jobs with one token.
struct Scene {
    fixture: Fixture,
    root: String,
    queue: TaskQueue,
    session: Client,
    worker: Worker,
    jobs: Vec<JobId>,
}

impl Scene {
    async fn start() -> Scene {
        let fixture = Fixture::start();
        let root = fixture.root("shared");
        let (client, session) = (fixture.client().await, fixture.client().await);
        let queue = TaskQueue::new(client.clone(), &root);
        let worker = start_worker(&session, &root, "w", 3).await;
        let mut jobs = Vec::new();
        for _ in 0..3 {
            jobs.push(queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit"));
        }
        assign_together(&client, &root, "w", &jobs).await;
        Scene { fixture, root, queue, session, worker, jobs }
    }
}

/// Returns the next `count` jobs that the worker hands over, in however many batches.
async fn handed_jobs(host: &HostHandle, count: usize) -> Vec<Assignment> {
    let mut jobs = Vec::new();
    while jobs.len() < count {
        match host.next_handover().await {
            Some(Handover::Jobs(batch)) => jobs.extend(batch),
            other => panic!("expected tasks, got {other:?}"),
        }
    }
    jobs
}

/// Reports its job when the handler's future is dropped.
struct DropNotice(mpsc::UnboundedSender<JobId>, JobId);

impl Drop for DropNotice {
    fn drop(&mut self) {
        drop(self.0.send(self.1.clone()));
    }
}

#[tokio::test]
async fn cancellation_aborts_only_the_handler_of_its_job() {
    let Scene { fixture: _fixture, queue, worker, jobs, .. } = Scene::start().await;
    let (start, mut started) = mpsc::unbounded_channel();
    let (end, mut ended) = mpsc::unbounded_channel();
    let (finish, may_finish) = watch::channel(false);
    let handler = move |job: Assignment| {
        start.send(job.token).unwrap();
        let notice = DropNotice(end.clone(), job.task);
        let mut may_finish = may_finish.clone();
        async move {
            let _notice = notice;
            may_finish.wait_for(|may| *may).await.unwrap();
            Ok(Bytes::from("done"))
        }
    };
    tokio::spawn(async move { worker.serve(handler).await });
    let token = started.recv().await;
    assert_eq!([started.recv().await, started.recv().await], [token; 2]);

    assert!(queue.cancel(&jobs[1], "").await.expect("cancel"));
    assert_eq!(ended.recv().await.as_ref(), Some(&jobs[1]));
    assert!(ended.is_empty(), "another handler was aborted");
    finish.send_replace(true);
    for job in [&jobs[0], &jobs[2]] {
        assert_eq!(queue.result(job).await.expect("result").result, Ok("done".into()));
    }
}

#[tokio::test]
async fn app_cancels_only_the_attempt_of_the_cancelled_job() {
    const WAIT: Task<(), ()> = Task::new("wait");
    let fixture = Fixture::start();
    let (root, client) = (fixture.root("shared"), fixture.client().await);
    let app = App::builder(&root).hosts(&fixture.hosts).build().unwrap();
    let mut jobs = Vec::new();
    for _ in 0..3 {
        jobs.push(app.submit(WAIT, ()).await.expect("submit"));
    }
    let ids: Vec<JobId> = jobs.iter().map(|job| job.id().clone()).collect();
    TaskQueue::new(client.clone(), &root).pause().await.expect("pause");

    let (start, mut started) = mpsc::unbounded_channel();
    let handlers = Handlers::new().task(WAIT, move |attempt, ()| {
        start.send(attempt).unwrap();
        pending::<Result<(), AttemptError>>()
    });
    let workers = format!("{root}/workers");
    let (_, _, mut registered) = client.get_children_watch(&workers).await.expect("watch");
    let working = app.clone();
    tokio::spawn(async move { working.work_until(handlers, 3, pending()).await });
    registered.next().await;
    assign_together(&client, &root, &children(&client, &workers).await[0], &ids).await;

    let mut attempts = Vec::new();
    for _ in 0..3 {
        attempts.push(started.recv().await.unwrap());
    }
    attempts.sort_by_key(|attempt| attempt.job_id().clone());
    assert!(jobs[0].cancel().await.expect("cancel"));
    attempts[0].cancelled().await;
    assert!(!attempts[1].is_cancelled() && !attempts[2].is_cancelled());
}

#[tokio::test]
async fn host_admits_each_job_on_its_own() {
    let Scene { fixture: _fixture, queue, worker, jobs, .. } = Scene::start().await;
    let host = worker.host();
    let handed = handed_jobs(host, 3).await;
    assert_eq!(Vec::from_iter(handed.iter().map(|job| job.task.clone())), jobs);
    let token = handed[0].token;
    host.free_slot(&handed[1]);

    let admitted = [2, 1, 0, 0].map(|at| host.admit(&jobs[at], token).is_some());
    assert_eq!(admitted, [true, false, true, false]);
    host.report_detached(&handed[2], "done".into());
    assert_eq!(queue.result(&jobs[2]).await.expect("result").result, Ok("done".into()));
    assert!(host.holds(&handed[0]));
}

#[tokio::test]
async fn crash_uses_an_attempt_of_only_the_jobs_that_had_started() {
    let Scene { fixture, root, session, worker, jobs, .. } = Scene::start().await;
    let client = fixture.client().await;
    assert_eq!(next_assignment(&worker).await.task, jobs[0]);
    wait_for_start_record(&client, &root, "w").await;
    session.close().await.expect("close");

    let _master = start_master(&client, &root, "m").await;
    let successor = start_worker(&client, &root, "successor", 3).await;
    let mut attempts = Vec::new();
    for _ in 0..3 {
        let Assignment { task: job, attempt, .. } = next_assignment(&successor).await;
        attempts.push((job, attempt));
    }
    attempts.sort();
    assert_eq!(attempts, Vec::from_iter(jobs.into_iter().zip([2, 1, 1])));
}
