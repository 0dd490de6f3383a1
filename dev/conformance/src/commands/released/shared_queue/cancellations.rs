//! Cancels and replays running tasks with the operators of both versions, while the masters of both
//! versions take over from each other.
//!
//! The released worker is a process. The current one belongs to an App in this process, whose
//! handlers run until the check frees their slots.

use anyhow::{Context, Result, bail, ensure};
use pinfold_client::{Client, Options};
use pinfold_recipes::internal::{AppHost, HandlerOutcome, HostHandle};
use pinfold_recipes::{Assignment, Cause, JobId, Place, TaskOptions, TaskQueue, WorkerEvent};
use xtask::build::release::Programs;

use super::{POLL_INTERVAL, QueueProcess, VERSIONS};

const ROOT: &str = "/cancelled";
const RELEASED: usize = 0;
const CURRENT: usize = 1;

struct Fleet<'a> {
    hosts: &'a str,
    programs: &'a [Programs; 2],
    queue: TaskQueue,
    /// The version and the process of the leading master.
    master: (usize, QueueProcess),
}

pub(super) async fn run(hosts: &str, programs: &[Programs; 2]) -> Result<()> {
    let start = |version: usize, role| {
        QueueProcess::start(&programs[version], [hosts, ROOT, role, VERSIONS[version]])
    };
    let queue = TaskQueue::new(Client::connect(Options::new(hosts)).await?, ROOT);
    let mut fleet = Fleet { hosts, programs, queue, master: (CURRENT, start(CURRENT, "master")?) };
    let _released_worker = start(RELEASED, "worker")?;
    let client = Client::connect(Options::new(hosts)).await?;
    let mut app = AppHost::new(ROOT).tasks(["hang"]).worker().start(&client).await?;
    app.resign();
    let host = app.worker().host();
    // Each round ends under the other master, so each operator meets both.
    for operator in [CURRENT, CURRENT, RELEASED, RELEASED] {
        fleet.run_round(host, operator).await?;
    }

    // A released master that joins after a cancellation must not run the task again.
    let running = fleet.start_job(host).await?;
    fleet.operate(CURRENT, "cancel", &running.task)?;
    ensure!(fleet.queue.dead_jobs(&[]).await?.last() != Some(&running.task), "it has no mark");
    fleet.fail_over().await?;
    client.close().await?;
    fleet.wait_for_letter(&running.task).await
}

impl Fleet<'_> {
    /// Cancels a task on each worker, changes the master, and expects a replay to start each again.
    async fn run_round(&mut self, host: &HostHandle, operator: usize) -> Result<()> {
        let job = self.start_job(host).await?;
        let task = self.queue.submit_with("hang".into(), TaskOptions::new()).await?;
        self.wait_until_running(&task).await?;
        for task in [&job.task, &task] {
            self.operate(operator, "cancel", task)?;
            let cause = self.queue.result_with_cause(task).await?.1;
            ensure!(cause == Some(Cause::Cancelled), "{task} has ended with {cause:?}");
        }
        expect_cancellation(host, &job).await?;
        // A task that gave up its place now could overlap with the next one of its key.
        let is_dead = self.queue.dead_jobs(&[]).await?.contains(&job.task);
        ensure!(!is_dead, "the {} operator has not marked {}", VERSIONS[operator], job.task);
        self.fail_over().await?;
        host.free_slot(&job);
        self.wait_for_letter(&job.task).await?;

        let replayed = self.operate(operator, "replay", &job.task)?;
        let job = next_start(host).await?;
        ensure!(job.task == replayed, "{} has started instead of {replayed}", job.task);
        host.finish(&job, HandlerOutcome::Done("".into())).await?;
        let replayed = self.operate(operator, "replay", &task)?;
        self.wait_until_running(&replayed).await?;
        ensure!(self.queue.cancel(&replayed, "").await?, "{replayed} has ended by itself");
        Ok(())
    }

    async fn start_job(&self, host: &HostHandle) -> Result<Assignment> {
        let task = self.queue.submit_with("".into(), TaskOptions::new().name("hang")).await?;
        let job = next_start(host).await?;
        ensure!(job.task == task, "{} has started instead of {task}", job.task);
        Ok(job)
    }

    /// Cancels or replays a task with the program of `version`, and returns the task's ID.
    fn operate(&self, version: usize, action: &str, task: &JobId) -> Result<JobId> {
        let arguments = [self.hosts, ROOT, action, task.as_str()];
        let operator = || QueueProcess::output(&self.programs[version], arguments);
        JobId::parse(tokio::task::block_in_place(operator)?.trim()).context("no task ID")
    }

    /// Kills the master, and waits until one of the other version leads.
    async fn fail_over(&mut self) -> Result<()> {
        let version = 1 - self.master.0;
        let arguments = [self.hosts, ROOT, "master", VERSIONS[version]];
        self.master = (version, QueueProcess::start(&self.programs[version], arguments)?);
        while self.queue.counts().await?.master.is_none_or(|id| id != VERSIONS[version]) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn wait_until_running(&self, task: &JobId) -> Result<()> {
        loop {
            let status = self.queue.status(task).await?.context("the task is missing")?;
            if status.state == Place::Assigned && status.waits_for.is_empty() {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn wait_for_letter(&self, task: &JobId) -> Result<()> {
        while !self.queue.dead_jobs(&[]).await?.contains(task) {
            let state = self.queue.status(task).await?.map(|status| status.state);
            ensure!(state == Some(Place::Dead), "the cancelled {task} is {state:?}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

async fn next_start(host: &HostHandle) -> Result<Assignment> {
    match host.next_offer().await {
        Some(WorkerEvent::Assigned(job)) => Ok(host.begin(&job).await.map(|()| job)?),
        event => bail!("expected a job, but the worker reports {event:?}"),
    }
}

async fn expect_cancellation(host: &HostHandle, job: &Assignment) -> Result<()> {
    match host.next_offer().await {
        Some(WorkerEvent::Revoked { task, cause: Cause::Cancelled, .. }) if task == job.task => {
            Ok(())
        }
        event => {
            bail!("expected the cancellation of {}, but the worker reports {event:?}", job.task)
        }
    }
}
