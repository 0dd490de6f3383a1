//! Cancels and replays running jobs with the operators of both versions, while the masters of both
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

    // A released master that joins after a cancellation must not run the job again.
    let running = fleet.start_job(host).await?;
    fleet.operate(CURRENT, "cancel", &running.task)?;
    ensure!(fleet.queue.dead_jobs(&[]).await?.last() != Some(&running.task), "it has no mark");
    fleet.fail_over().await?;
    client.close().await?;
    fleet.wait_for_letter(&running.task).await
}

impl Fleet<'_> {
    /// Cancels a job on each worker, changes the master, and expects a replay to start each again.
    async fn run_round(&mut self, host: &HostHandle, operator: usize) -> Result<()> {
        let assignment = self.start_job(host).await?;
        let job = self.queue.submit_with("hang".into(), TaskOptions::new()).await?;
        self.wait_until_running(&job).await?;
        for job in [&assignment.task, &job] {
            self.operate(operator, "cancel", job)?;
            let cause = self.queue.result_with_cause(job).await?.1;
            ensure!(cause == Some(Cause::Cancelled), "{job} has ended with {cause:?}");
        }
        expect_cancellation(host, &assignment).await?;
        // A job that gave up its place now could overlap with the next one of its key.
        let is_dead = self.queue.dead_jobs(&[]).await?.contains(&assignment.task);
        ensure!(!is_dead, "the {} operator has not marked {}", VERSIONS[operator], assignment.task);
        self.fail_over().await?;
        host.free_slot(&assignment);
        self.wait_for_letter(&assignment.task).await?;

        let replayed = self.operate(operator, "replay", &assignment.task)?;
        let assignment = next_start(host).await?;
        ensure!(
            assignment.task == replayed,
            "{} has started instead of {replayed}",
            assignment.task
        );
        host.finish(&assignment, HandlerOutcome::Done("".into())).await?;
        let replayed = self.operate(operator, "replay", &job)?;
        self.wait_until_running(&replayed).await?;
        ensure!(self.queue.cancel(&replayed, "").await?, "{replayed} has ended by itself");
        Ok(())
    }

    async fn start_job(&self, host: &HostHandle) -> Result<Assignment> {
        let job = self.queue.submit_with("".into(), TaskOptions::new().name("hang")).await?;
        let assignment = next_start(host).await?;
        ensure!(assignment.task == job, "{} has started instead of {job}", assignment.task);
        Ok(assignment)
    }

    /// Cancels or replays a job with the program of `version`, and returns the job's ID.
    fn operate(&self, version: usize, action: &str, job: &JobId) -> Result<JobId> {
        let arguments = [self.hosts, ROOT, action, job.as_str()];
        let operator = || QueueProcess::output(&self.programs[version], arguments);
        JobId::parse(tokio::task::block_in_place(operator)?.trim()).context("no job ID")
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

    async fn wait_until_running(&self, job: &JobId) -> Result<()> {
        loop {
            let status = self.queue.status(job).await?.context("the job is missing")?;
            if status.state == Place::Assigned && status.waits_for.is_empty() {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn wait_for_letter(&self, job: &JobId) -> Result<()> {
        while !self.queue.dead_jobs(&[]).await?.contains(job) {
            let state = self.queue.status(job).await?.map(|status| status.state);
            ensure!(state == Some(Place::Dead), "the cancelled {job} is {state:?}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

async fn next_start(host: &HostHandle) -> Result<Assignment> {
    match host.next_offer().await {
        Some(WorkerEvent::Assigned(assignment)) => {
            Ok(host.begin(&assignment).await.map(|()| assignment)?)
        }
        event => bail!("expected a job, but the worker reports {event:?}"),
    }
}

async fn expect_cancellation(host: &HostHandle, assignment: &Assignment) -> Result<()> {
    match host.next_offer().await {
        Some(WorkerEvent::Revoked { task, cause: Cause::Cancelled, .. })
            if task == assignment.task =>
        {
            Ok(())
        }
        event => {
            bail!(
                "expected the cancellation of {}, but the worker reports {event:?}",
                assignment.task
            )
        }
    }
}
