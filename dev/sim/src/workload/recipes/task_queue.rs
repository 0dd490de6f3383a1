//! Workloads for the task queues.
//!
//! Submitters create jobs, masters assign them and workers run them. On the queue without a master,
//! claimers take the jobs directly.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::Error;
use pinfold_recipes::{
    Assignment, Claim, Failure, JobId, Master, MasterOptions, TaskOptions, TaskQueue, Worker,
    WorkerEvent, WorkerOptions,
};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::sleep;

use super::{CLAIMS, QUEUE, User, Waiting};
use crate::Random;
use crate::checks::payload::{Serial, encode_result, last_u64};
use crate::world::phase::Phase;

/// The deadline for jobs that have one, in milliseconds. Some jobs deliberately take longer, so
/// that they are reclaimed.
const DEADLINE: Duration = Duration::from_millis(700);

/// The number of jobs that a client claims and runs concurrently.
const CONCURRENCY: usize = 2;

/// The name of an ability that a job can require. Only client 0 offers this ability, through its
/// worker and its claimers.
const ABILITY: &str = "press";
/// The number of urgent jobs that `starve` keeps in flight.
const URGENT_JOBS: usize = 8;
/// The latest start time at which a client still runs `starve`. After a later start, the run could
/// end before the low-priority job is assigned.
pub(super) const STARVE_UNTIL_MS: u64 = 2_000;

fn abilities(user: &User) -> Vec<String> {
    Vec::from_iter((user.number == 0).then(|| ABILITY.to_owned()))
}

/// The ID of a submitted job, and a handle that completes when the job has finished.
type Submitted = (JobId, JoinHandle<()>);

fn options(random: &mut Random) -> TaskOptions {
    let mut options = TaskOptions::new().initial_backoff(Duration::from_millis(100));
    if random.one_in(3) {
        options = options.max_attempts(1 + random.below(3) as u32);
    }
    if random.one_in(4) {
        options = options.delay(Duration::from_millis(random.below(800)));
    }
    options = options.priority(random.below(3) as i32);
    if random.one_in(8) {
        options = options.schedule_to_start(2 * DEADLINE);
    }
    if random.one_in(3) {
        options = options.start_to_close(DEADLINE);
    }
    if random.one_in(8) {
        options = options.heartbeat(DEADLINE);
    }
    options
}

/// Repeatedly submits jobs and checks their outcomes. Some of the jobs are cancelled.
pub(super) async fn submit((mut user, mut random): (User, Random), root: &'static str) {
    while user.phase.is_busy() {
        let submitted = user.submit_one(root, options(&mut random)).await;
        if let Some((job, _)) = submitted.filter(|_| random.one_in(12)) {
            let queue = TaskQueue::new(user.client.clone(), root);
            let _ = queue.cancel(&job, "not wanted any more").await;
        }
        sleep(Duration::from_millis(random.below(700))).await;
    }
}

/// Tests that urgent jobs cannot starve a low-priority job. This function submits one low-priority
/// job, and keeps submitting urgent jobs until the low-priority job finishes. If it never finishes,
/// the final check reports a violation.
pub(super) async fn starve((mut user, _): (User, Random), root: &'static str) {
    // Limit the low-priority job to a single attempt. The run could end before a retry is assigned.
    let options = |priority| TaskOptions::new().priority(priority).needs([ABILITY]);
    let mut urgent = JoinSet::new();
    let mut low_priority = None;
    while user.phase.is_busy() && low_priority.is_none() {
        low_priority = user.submit_one(root, options(0).max_attempts(1)).await;
    }
    let Some((_, low_priority)) = low_priority else { return };
    while !low_priority.is_finished() && !user.phase.is_closing() {
        match user.submit_one(root, options(9)).await {
            Some((_, end)) => drop(urgent.spawn(end)),
            None => continue,
        }
        if urgent.len() >= URGENT_JOBS {
            urgent.join_next().await;
        }
    }
}

/// Runs a master, either as the leader or as a standby, until `Phase::Closing`.
pub(super) async fn run_master(
    (mut user, _): (User, Random),
    root: &'static str,
    options: MasterOptions,
) {
    while !user.phase.is_closing() {
        let master = match Master::start(&user.client, root, options.clone()).await {
            Ok(master) => master,
            Err(error) => {
                user.recover("starting a master", error).await;
                continue;
            }
        };
        let ended = async { while master.next().await.is_some() {} };
        tokio::select! {
            () = ended => {}
            () = user.phase.reached(Phase::Closing) => {}
        }
        if let Err(error) = master.stop().await {
            user.recover("stopping a master", error).await;
        }
    }
}

/// Runs a worker that processes the jobs assigned by the master, until `Phase::Closing`.
pub(super) async fn run_worker((mut user, mut random): (User, Random)) {
    let mut options = WorkerOptions::new(format!("w{}", user.number), 1 + random.below(4) as u32);
    options.abilities = abilities(&user);
    while !user.phase.is_closing() {
        let worker = match Worker::start(&user.client, QUEUE, options.clone()).await {
            Ok(worker) => Arc::new(worker),
            Err(error) => {
                user.recover("starting a worker", error).await;
                continue;
            }
        };
        let mut running = JoinSet::new();
        loop {
            let event = tokio::select! {
                event = worker.next() => event,
                () = user.phase.reached(Phase::Closing) => None,
            };
            match event {
                Some(WorkerEvent::Assigned(assignment)) => {
                    let random = Random::new(random.next_u64());
                    running.spawn(user.clone().run_assigned(worker.clone(), assignment, random));
                }
                Some(_) => {}
                None => break,
            }
        }
        running.shutdown().await;
        if let Some(worker) = Arc::into_inner(worker)
            && let Err(error) = worker.stop().await
        {
            user.recover("stopping a worker", error).await;
        }
    }
}

/// Claims and runs jobs from the queue that has no master, until `Phase::Closing`.
pub(super) async fn run_claimers((mut user, mut random): (User, Random)) {
    while !user.phase.is_closing() {
        let queue = TaskQueue::new(user.client.clone(), CLAIMS);
        let mut claimers = JoinSet::new();
        for _ in 0..CONCURRENCY {
            let random = Random::new(random.next_u64());
            claimers.spawn(user.clone().run_claimer(queue.clone(), random));
        }
        let ended = tokio::select! {
            ended = claimers.join_next() => ended,
            () = user.phase.reached(Phase::Closing) => None,
        };
        claimers.shutdown().await;
        if let Some(Ok(error)) = ended {
            user.recover("claiming a job", error).await;
        }
    }
}

impl User {
    /// Submits a job and waits for its outcome in the background. Returns `None` if submission
    /// fails.
    async fn submit_one(&mut self, root: &'static str, options: TaskOptions) -> Option<Submitted> {
        self.serial += 1;
        let serial = self.serial;
        let queue = TaskQueue::new(self.client.clone(), root);
        let payload = Bytes::copy_from_slice(&serial.to_be_bytes());
        match queue.submit_with(payload, options).await {
            Ok(job) => {
                let end = tokio::spawn(self.clone().await_outcome(root, job.clone(), serial));
                Some((job, end))
            }
            Err(error) => {
                self.recover("submitting a job", error).await;
                None
            }
        }
    }

    /// Waits for the outcome of a job and checks it, opening new sessions as needed.
    async fn await_outcome(mut self, root: &str, job: JobId, serial: Serial) {
        let waiting = Waiting::begin(&self.recorder, "a job to finish");
        loop {
            let queue = TaskQueue::new(self.client.clone(), root);
            match queue.result(&job).await {
                Ok(outcome) => {
                    let result = outcome.result.ok();
                    let result = result.map(|data| last_u64(&data, 1).unwrap_or_default());
                    let name = format!("{root}/{job}");
                    self.check(|checks| {
                        checks.recipes.task_queue.check_result(&name, serial, result)
                    });
                    return drop(waiting);
                }
                Err(error) => self.recover("waiting for a result", error).await,
            }
        }
    }

    /// Runs an assigned job for a random time, and then completes, fails or releases it.
    async fn run_assigned(self, worker: Arc<Worker>, assigned: Assignment, mut random: Random) {
        let serial = last_u64(&assigned.payload, 0).unwrap_or_default();
        sleep(duration(&mut random)).await;
        if random.one_in(5) {
            let _ = worker.progress(&assigned, b"half-way").await;
        }
        let result = match random.below(16) {
            0 => return drop(worker.fail(&assigned, "this time").await),
            1 => return drop(worker.fail(&assigned, Failure::fatal("for ever")).await),
            2 => return drop(worker.release(&assigned).await),
            _ => worker.complete(&assigned, encode_result(serial, assigned.token).into()).await,
        };
        self.check_commit(QUEUE, &assigned.task, assigned.token, result);
    }

    /// Claims and runs jobs one at a time until claiming fails, and returns that error.
    async fn run_claimer(self, queue: TaskQueue, mut random: Random) -> Error {
        let (name, abilities) = (format!("c{}", self.number), abilities(&self));
        loop {
            match queue.claim_able(&name, &abilities).await {
                Ok(claim) => self.run_claimed(claim, &mut random).await,
                Err(error) => return error,
            }
        }
    }

    async fn run_claimed(&self, claim: Claim, random: &mut Random) {
        let serial = last_u64(&claim.payload, 0).unwrap_or_default();
        sleep(duration(random)).await;
        let result = match random.below(16) {
            0 => return drop(claim.fail("this time").await),
            1 => return drop(claim.fail(Failure::fatal("for ever")).await),
            2 => return drop(claim.release().await),
            3 => return drop(claim),
            _ => claim.complete(encode_result(serial, claim.token()).into()).await,
        };
        self.check_commit(CLAIMS, &claim.job, claim.token(), result);
    }

    /// Checks the result of an attempt to complete a job.
    fn check_commit(&self, root: &str, job: &JobId, token: i64, result: Result<(), Error>) {
        let name = format!("{root}/{job}");
        self.check(|checks| checks.recipes.task_queue.commits.check_result(&name, token, result));
    }
}

/// Returns a random job duration, which is usually shorter than `DEADLINE`.
fn duration(random: &mut Random) -> Duration {
    if random.one_in(12) { 3 * DEADLINE } else { Duration::from_millis(random.below(250)) }
}
