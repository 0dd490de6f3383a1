//! Tests which assignments a master combines in one multi, and that a rejection keeps their order.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use pinfold_client::{Acl, Client, Perms};
use pinfold_recipes::{
    JobId, KeyLimit, Master, MasterOptions, Strategy, TaskOptions, TaskQueue, WaitingJob, Worker,
    WorkerLoad,
};

use crate::fixture::{Fixture, connect, next_assignment, start_master, start_worker};

/// The number of waiting jobs, which needs several multis.
const BACKLOG: usize = 200;

/// A queue with an idle worker that has room for the whole backlog, and without a master.
struct Scene {
    fixture: Fixture,
    root: String,
    client: Client,
    queue: TaskQueue,
    worker: Worker,
}

impl Scene {
    async fn start() -> Scene {
        let fixture = Fixture::start();
        let (root, client) = (fixture.root("batches"), fixture.client().await);
        let queue = TaskQueue::new(client.clone(), &root);
        let worker = start_worker(&client, &root, "w", 2 * BACKLOG as u32).await;
        Scene { fixture, root, client, queue, worker }
    }

    async fn submit(&self, options: TaskOptions) -> Vec<JobId> {
        let batch = vec![(Bytes::new(), options); BACKLOG];
        self.queue.submit_batch_with(batch).await.expect("submit")
    }

    /// Checks that the worker receives `jobs` in order, and returns their distinct tokens.
    async fn expect_in_order(&self, jobs: &[JobId]) -> BTreeSet<i64> {
        let mut tokens = BTreeSet::new();
        for job in jobs {
            let assignment = next_assignment(&self.worker).await;
            assert_eq!((&assignment.task, assignment.attempt), (job, 1));
            tokens.insert(assignment.token);
        }
        tokens
    }
}

#[tokio::test]
async fn backlog_of_ordinary_jobs_needs_few_writes() {
    let scene = Scene::start().await;
    let jobs = scene.submit(TaskOptions::new()).await;
    let _master = start_master(&scene.client, &scene.root, "m").await;
    assert_eq!(scene.expect_in_order(&jobs).await.len(), BACKLOG.div_ceil(64));
}

#[tokio::test]
async fn each_job_of_a_limit_key_has_its_own_token() {
    let scene = Scene::start().await;
    let key = "customer".to_owned();
    let limit = KeyLimit { key, max_running: BACKLOG as u32, max_starts: 0, period_ms: 0 };
    let jobs = scene.submit(TaskOptions::new().limit(limit)).await;
    let _master = start_master(&scene.client, &scene.root, "m").await;
    assert_eq!(scene.expect_in_order(&jobs).await.len(), BACKLOG);
}

/// Deletes a job that the master has already planned to assign, before that is sent.
#[derive(Debug)]
struct DeleteBehind {
    hosts: String,
    /// The job whose planning causes the deletion.
    trigger: JobId,
    path: String,
}

impl Strategy for DeleteBehind {
    fn choose(&self, job: &WaitingJob<'_>, _: &[WorkerLoad<'_>]) -> Option<usize> {
        if *job.job == self.trigger {
            // The trigger is planned again after the rollback, when the znode is already gone.
            let delete = async { drop(connect(&self.hosts).await.delete(&self.path, -1).await) };
            std::thread::scope(|scope| {
                scope.spawn(|| tokio::runtime::Runtime::new().unwrap().block_on(delete));
            });
        }
        Some(0)
    }
}

#[tokio::test]
async fn later_multis_do_not_overtake_a_rejected_one() {
    let scene = Scene::start().await;
    let mut jobs = scene.submit(TaskOptions::new()).await;
    let strategy = DeleteBehind {
        hosts: scene.fixture.hosts.clone(),
        trigger: jobs[BACKLOG - 1].clone(),
        path: format!("{}/tasks/{}", scene.root, jobs.remove(70)),
    };
    let options = MasterOptions { strategy: Some(Arc::new(strategy)), ..MasterOptions::new("m") };
    let _master = Master::start(&scene.client, &scene.root, options).await.unwrap();
    scene.expect_in_order(&jobs).await;
}

#[tokio::test]
async fn master_continues_after_another_client_has_written_assign() {
    let scene = Scene::start().await;
    let jobs = scene.submit(TaskOptions::new()).await;
    let _master = start_master(&scene.client, &scene.root, "m").await;
    scene.expect_in_order(&jobs).await;

    scene.client.set(&format!("{}/assign", scene.root), "", -1).await.unwrap();
    // The write can pass for a rejected multi, so the order of these jobs is undefined.
    let mut pending = BTreeSet::from_iter(scene.submit(TaskOptions::new()).await);
    let mut tokens = BTreeSet::new();
    while !pending.is_empty() {
        let assignment = next_assignment(&scene.worker).await;
        assert!(pending.remove(&assignment.task) && assignment.attempt == 1, "{assignment:?}");
        tokens.insert(assignment.token);
    }
    assert!(tokens.len() < BACKLOG, "no multi is shared any more");
}

#[tokio::test]
async fn master_that_may_not_write_assign_sends_each_assignment_by_itself() {
    let scene = Scene::start().await;
    let jobs = scene.submit(TaskOptions::new()).await;
    let mut acl = Acl::open_unsafe();
    acl[0].perms = Perms::ALL & !Perms::WRITE;
    scene.client.set_acl(&format!("{}/assign", scene.root), &acl, -1).await.unwrap();
    let _master = start_master(&scene.client, &scene.root, "m").await;
    assert_eq!(scene.expect_in_order(&jobs).await.len(), BACKLOG);
}
