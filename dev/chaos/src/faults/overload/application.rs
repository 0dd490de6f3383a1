//! A master, slow workers and fast producers, which record what happens to each job.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, Bytes};
use pinfold_client::{Error, ErrorCode};
use pinfold_recipes::{
    Assignment, Failure, JobId, Master, MasterOptions, TaskOptions, TaskQueue, Worker,
    WorkerOptions,
};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::harness::{SESSION_TIMEOUT, connect};

const ROOT: &str = "/overload";
/// The payload size of each producer. Large jobs fill the servers first, and smaller ones take
/// their place, which fragments the servers' memory.
const PAYLOAD_BYTES: [usize; 4] = [100, 4 << 10, 512 << 10, 512 << 10];
/// The size of a result, which is larger than the smallest job and so draws on the reserve.
const RESULT_BYTES: usize = 1000;
const WORKERS: usize = 2;
const SLOTS: u32 = 16;
/// The pause after a refused submit, and between two checks of a condition.
const BACKOFF: Duration = Duration::from_millis(50);

/// The numbers of submits and jobs so far.
#[derive(Clone, Copy, Debug, Default, serde::Serialize)]
pub(super) struct Counts {
    accepted: u64,
    pub(super) refused: u64,
    /// The submits that were accepted after the first one had been refused.
    accepted_again: u64,
    runs: u64,
}

/// The history of the jobs. A job's number is at the start of its payload.
#[derive(Debug, Default)]
struct Ledger {
    counts: Counts,
    /// For each number, whether the submit was accepted and how often the job has run.
    jobs: Vec<(bool, u32)>,
    failure: Option<Error>,
}

#[derive(Debug, Default)]
struct Shared {
    ledger: Mutex<Ledger>,
    is_draining: AtomicBool,
}

/// The running clients. Dropping the value stops them.
pub(super) struct Application {
    shared: Arc<Shared>,
    queue: TaskQueue,
    producers: JoinSet<()>,
    _workers: JoinSet<()>,
    _master: Master,
}

impl Application {
    /// Starts the clients, each with its own session.
    pub(super) async fn start(hosts: &str) -> Result<Application> {
        let (shared, session) = (Arc::<Shared>::default(), || connect(hosts, SESSION_TIMEOUT * 3));
        let (client, mut options) = (session().await?, MasterOptions::new("master"));
        options.retention = Some(Duration::from_secs(5));
        let master = Master::start(&client, ROOT, options).await?;
        let (mut workers, mut producers) = (JoinSet::new(), JoinSet::new());
        for index in 0..WORKERS {
            let options = WorkerOptions::new(format!("worker-{index}"), SLOTS);
            let (worker, shared) =
                (Worker::start(&session().await?, ROOT, options).await?, shared.clone());
            workers.spawn(async move { worker.serve(move |job| shared.clone().run(job)).await });
        }
        for bytes in PAYLOAD_BYTES {
            producers.spawn(shared.clone().produce(TaskQueue::new(session().await?, ROOT), bytes));
        }
        let queue = TaskQueue::new(client, ROOT);
        Ok(Application { shared, queue, producers, _workers: workers, _master: master })
    }

    /// Returns the counts, or an error if a submit has failed for any reason but a full server.
    pub(super) fn counts(&self) -> Result<Counts> {
        let ledger = self.shared.ledger();
        match &ledger.failure {
            Some(error) => bail!("a submit has failed: {error}"),
            None => Ok(ledger.counts),
        }
    }

    /// Stops the producers and lets the workers finish. Checks that the largest job is accepted
    /// again, that each accepted job has run once, and that no refused job has run.
    pub(super) async fn drain(&mut self) -> Result<Counts> {
        self.shared.is_draining.store(true, Relaxed);
        while self.producers.join_next().await.transpose()?.is_some() {}
        let left = loop {
            match self.queue.counts().await? {
                left if left.waiting + left.assigned == 0 => break left,
                _ => sleep(BACKOFF).await,
            }
        };
        ensure!(left.dead == 0, "{} jobs have become dead letters", left.dead);
        // Retention may still have to delete results.
        let largest = PAYLOAD_BYTES[PAYLOAD_BYTES.len() - 1];
        let job = loop {
            match self.shared.submit(&self.queue, largest).await? {
                Some(job) => break job,
                None => sleep(BACKOFF).await,
            }
        };
        self.queue.result(&job).await.context("the job after the overload has no result")?;
        for (number, (is_accepted, runs)) in self.shared.ledger().jobs.iter().enumerate() {
            let kind = if *is_accepted { "accepted" } else { "refused" };
            ensure!(*runs == u32::from(*is_accepted), "the {kind} job {number} ran {runs} times");
        }
        self.counts()
    }
}

impl Shared {
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().expect("the lock is not poisoned")
    }

    async fn produce(self: Arc<Self>, queue: TaskQueue, bytes: usize) {
        while !self.is_draining.load(Relaxed) {
            match self.submit(&queue, bytes).await {
                Ok(Some(_)) => {}
                Ok(None) => sleep(BACKOFF).await,
                Err(error) => return self.ledger().failure = Some(error),
            }
        }
    }

    /// Submits a job of `bytes` bytes. Returns `None` if the servers are full.
    async fn submit(&self, queue: &TaskQueue, bytes: usize) -> Result<Option<JobId>, Error> {
        let (mut payload, number) = (vec![0; bytes], self.ledger().add_job());
        payload[..8].copy_from_slice(&(number as u64).to_be_bytes());
        let submitted = queue.submit_with(payload.into(), TaskOptions::new()).await;
        let Ledger { counts, jobs, .. } = &mut *self.ledger();
        match submitted {
            Ok(job) => {
                jobs[number].0 = true;
                counts.accepted += 1;
                counts.accepted_again += u64::from(counts.refused > 0);
                Ok(Some(job))
            }
            Err(error) if error.is(ErrorCode::QuotaExceeded) => {
                counts.refused += 1;
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    async fn run(self: Arc<Self>, mut job: Assignment) -> Result<Bytes, Failure> {
        self.ledger().record_run(job.payload.get_u64() as usize);
        // Waiting for a refused submit makes the workers slower than the producers on any machine.
        let refused = self.ledger().counts.refused;
        while self.ledger().counts.refused == refused && !self.is_draining.load(Relaxed) {
            sleep(BACKOFF).await;
        }
        Ok(vec![0; RESULT_BYTES].into())
    }
}

impl Ledger {
    fn add_job(&mut self) -> usize {
        self.jobs.push((false, 0));
        self.jobs.len() - 1
    }

    fn record_run(&mut self, number: usize) {
        self.jobs[number].1 += 1;
        self.counts.runs += 1;
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Counts { accepted, refused, accepted_again, runs } = self;
        write!(
            out,
            "{accepted} submits accepted ({accepted_again} after the first refusal), {refused} \
             refused, {runs} jobs run"
        )
    }
}
