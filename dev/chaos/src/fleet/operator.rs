//! Submits and manages jobs, and records each call and its reply in the ledger.
//!
//! The operator makes one call at a time and never abandons one, so its calls take effect in the
//! order of their lines.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use pinfold_client::{Client, Error};
use pinfold_recipes::{
    Cause, JobId, JobStatus, Overlap, Place, PurgeOptions, ScheduleDefinition, Schedules, TaskQueue,
};
use tokio::time::{sleep, timeout};

use super::history::History;
use super::job::NewJob;
use super::ledger::Ledger;
use crate::cluster::Cluster;
use crate::harness::{POLL_INTERVAL, SERVING_TIMEOUT, SESSION_TIMEOUT, connect};

const ROOT: &str = "/fleet";
const SCHEDULES: [&str; 2] = ["a", "b"];
const SCHEDULE_INTERVAL: Duration = Duration::from_millis(500);
/// The number of short jobs that each worker must start in the calm phase.
const SHORT_JOBS: usize = 3;
/// Maximum time for each wait before the random faults. The judge's bound on progress in the calm
/// phase is much lower.
const CALM_TIMEOUT: Duration = Duration::from_secs(180);
/// Maximum time for the remaining jobs to end, once no fault is left and no handler sleeps.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(180);

pub(super) struct Operator<'a> {
    client: Client,
    queue: TaskQueue,
    ledger: &'a Ledger,
    random: Rng,
}

impl<'a> Operator<'a> {
    pub(super) async fn connect(
        cluster: &Cluster,
        ledger: &'a Ledger,
        random: Rng,
    ) -> Result<Operator<'a>> {
        let client = connect(&cluster.hosts(cluster.ids()), SESSION_TIMEOUT).await?;
        Ok(Operator { queue: TaskQueue::new(client.clone(), ROOT), client, ledger, random })
    }

    /// Waits until the worker of each language has completed a job.
    pub(super) async fn wait_for_workers(&self, languages: &[&str]) -> Result<()> {
        for language in languages {
            let NewJob { payload, options, .. } = NewJob::probe(language);
            let job = self.queue.submit_with(payload, options).await?;
            let result = timeout(SERVING_TIMEOUT, self.queue.result_with_cause(&job)).await;
            let (result, cause) =
                result.with_context(|| format!("no {language} worker runs"))??;
            ensure!(cause.is_none(), "the first job of the {language} worker failed: {result:?}");
        }
        Ok(())
    }

    /// Keeps the children of every worker computing until short jobs have started beside them.
    pub(super) async fn run_calm_phase(&mut self) -> Result<()> {
        self.ledger.write("calm begins")?;
        let workers = Vec::from_iter(self.ledger.read()?.workers.values().cloned());
        let mut computing = Vec::new();
        for worker in &workers {
            let job = NewJob::computing(&mut self.random, &worker.language);
            // Every child gets such a job, unless that would leave no slot free.
            for _ in 0..worker.processes.min(worker.slots - 1) {
                computing.push(self.submit_new(&job).await?);
            }
        }
        let have_started = |history: &History, jobs: &[JobId]| {
            jobs.iter().all(|job| history.has_started(job.as_str()))
        };
        let started = self.wait_until(|history| have_started(history, &computing)).await;
        started.context("an idle worker does not start its job")?;

        let mut short = Vec::new();
        for worker in &workers {
            for _ in 0..SHORT_JOBS {
                short.push(self.submit_new(&NewJob::probe(&worker.language)).await?);
            }
        }
        // If these jobs wait for the computing ones to end, the judge reports them.
        let started = self.wait_until(|history| have_started(history, &short)).await;
        started.context("a busy worker does not start its jobs")?;

        self.ledger.write("calm ends")?;
        for job in &computing {
            self.call("cancel", job, self.queue.cancel(job, "chaos")).await?;
        }
        Ok(())
    }

    /// Submits a job while the servers have no fault, and waits until its handler has been called.
    pub(super) async fn start(&self, job: &NewJob) -> Result<()> {
        let id = self.submit_new(job).await?;
        let started = self.wait_until(|history| history.has_started(id.as_str())).await;
        started.with_context(|| format!("{id} does not start"))
    }

    /// Submits a [`NewJob::canary`] for each language.
    pub(super) async fn submit_canaries(&mut self, languages: &[&str]) -> Result<Vec<JobId>> {
        let mut canaries = Vec::new();
        for language in languages {
            let job = NewJob::canary(&mut self.random, language);
            canaries.push(self.submit_new(&job).await?);
        }
        Ok(canaries)
    }

    /// Adds the schedules, and then takes random actions until `end`.
    pub(super) async fn work_until(&mut self, end: Instant) -> Result<()> {
        for name in SCHEDULES {
            let NewJob { payload, options, .. } = NewJob::draw(&mut self.random, Some(name));
            let schedule = ScheduleDefinition::every(name, SCHEDULE_INTERVAL);
            let schedule = schedule.payload(payload).options(options).overlap(Overlap::Skip);
            repeat(async || self.schedules().add(&schedule).await).await?;
        }
        while Instant::now() < end {
            sleep(Duration::from_millis(self.random.u64(..200))).await;
            // Each action has its own generator, so that its draws do not shift the later actions.
            let mut random = self.random.fork();
            match random.u8(..100) {
                0..82 => self.submit(NewJob::draw(&mut random, None)).await?,
                82..99 => self.manage_job(&mut random).await?,
                _ => {
                    self.ledger.write("note pause")?;
                    repeat(async || self.queue.pause().await).await?;
                    sleep(Duration::from_millis(random.u64(..1_000))).await;
                    repeat(async || self.queue.resume().await).await?;
                    self.ledger.write("note resume")?;
                }
            }
        }
        Ok(())
    }

    /// Removes the schedules, waits for all jobs to end, and records the outcome of each.
    pub(super) async fn finish(&self) -> Result<()> {
        for name in SCHEDULES {
            repeat(async || self.schedules().remove(name).await).await?;
        }
        // After a timeout, the judge reports the jobs that are unfinished.
        let drained = timeout(DRAIN_TIMEOUT, repeat(async || self.queue.drain().await)).await;
        drained.ok().transpose()?;
        let jobs: Vec<String> = self.ledger.read()?.jobs.keys().cloned().collect();
        for job in jobs {
            let job = parse_id(&job)?;
            let status = repeat(async || self.queue.status(&job).await).await?;
            let worker = status.as_ref().map(|status| status.worker.clone()).unwrap_or_default();
            self.ledger.write(&format!("outcome {job} {} {worker}", describe(status)))?;
        }
        Ok(())
    }

    fn schedules(&self) -> Schedules {
        Schedules::new(self.client.living(), ROOT)
    }

    async fn wait_until(&self, is_reached: impl Fn(&History) -> bool) -> Result<()> {
        let deadline = Instant::now() + CALM_TIMEOUT;
        while !is_reached(&*self.ledger.read()?) {
            ensure!(Instant::now() < deadline, "timed out after {CALM_TIMEOUT:?}");
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Submits a job without a key while the servers have no fault.
    async fn submit_new(&self, job: &NewJob) -> Result<JobId> {
        let id = self.queue.submit_with(job.payload.clone(), job.options.clone()).await?;
        self.ledger.write(&format!("submitted {id} {}", job.terms))?;
        Ok(id)
    }

    /// Submits a job whose key may be taken, and tolerates a failure.
    async fn submit(&self, NewJob { payload, options, terms }: NewJob) -> Result<()> {
        match self.queue.find_or_submit(vec![(payload, options)]).await.as_deref() {
            Ok([job]) if !job.existed => {
                self.ledger.write(&format!("submitted {} {terms}", job.id))
            }
            Ok(_) => Ok(()),
            Err(error) => self.ledger.write(&format!("note a submit failed: {error}")),
        }
    }

    /// Cancels, retries or purges a job, usually one whose handler is running.
    async fn manage_job(&self, random: &mut Rng) -> Result<()> {
        let (action, is_any_job) = (random.u8(..10), random.u8(..5) == 0);
        let job = {
            let history = self.ledger.read()?;
            let jobs: Vec<&String> = if is_any_job {
                history.jobs.keys().collect()
            } else {
                let open = history.runs.iter().rev().filter(|run| run.end.is_none());
                open.take(8).map(|run| &run.job).collect()
            };
            let Some(job) = random.choice(jobs) else { return Ok(()) };
            parse_id(job)?
        };
        let cancel = self.call("cancel", &job, self.queue.cancel(&job, "chaos"));
        let retry = self.call("retry", &job, self.queue.retry(&job));
        match action {
            0..2 => cancel.await,
            2..6 => cancel.await.and(retry.await),
            6..9 => retry.await,
            _ => {
                let states = [Place::Waiting, Place::Assigned, Place::Dead];
                let options = PurgeOptions::new().states(states).only([job.clone()]);
                self.call("purge", &job, async { Ok(self.queue.purge(&options).await? > 0) }).await
            }
        }
    }

    /// Records and makes a call that returns whether it has taken effect.
    async fn call(
        &self,
        action: &str,
        job: &JobId,
        call: impl Future<Output = Result<bool, Error>>,
    ) -> Result<()> {
        self.ledger.write(&format!("call {action} {job}"))?;
        self.ledger.write(match call.await {
            Ok(true) => "reply yes",
            Ok(false) => "reply no",
            Err(_) => "reply unknown",
        })
    }
}

/// Repeats an idempotent call until it succeeds, for up to [`SERVING_TIMEOUT`].
async fn repeat<T>(call: impl AsyncFn() -> Result<T, Error>) -> Result<T> {
    let deadline = Instant::now() + SERVING_TIMEOUT;
    loop {
        match call().await {
            Err(_) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
            result => return Ok(result?),
        }
    }
}

fn parse_id(job: &str) -> Result<JobId> {
    JobId::parse(job).with_context(|| format!("invalid job ID {job:?} in the ledger"))
}

/// Returns the state in a job's `outcome` line.
fn describe(status: Option<JobStatus>) -> &'static str {
    match status.map(|status| (status.state, status.setback)) {
        None => "missing",
        Some((Place::Done, _)) => "done",
        Some((Place::Dead, Some((Cause::Cancelled, _)))) => "cancelled",
        Some((Place::Dead, _)) => "failed",
        Some(_) => "unfinished",
    }
}
