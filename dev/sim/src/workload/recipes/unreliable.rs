//! The workload of the `workers` scenario, in which workers crash, hang, fail or start late.
//!
//! Client 0 submits the tasks, and the other clients are workers. The seed decides whether they
//! claim their tasks or receive them from a master, whether some tasks crash them, and how the
//! worker of [`MISBEHAVING_CLIENT`] misbehaves.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::Error;
use pinfold_recipes::{
    Assignment, Claim, MasterOptions, OFFER_TIMEOUT, SubmitOptions, TaskQueue, Worker, WorkerEvent,
    WorkerOptions,
};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::{User, Waiting, tasks};
use crate::checks::payload::{Serial, encode_result, last_u64};
use crate::checks::recipes::workers::{Fate, UNRELIABLE};
use crate::faults::schedule::MISBEHAVING_CLIENT;
use crate::world::network::Host;
use crate::world::phase::{CurrentPhase, Phase};
use crate::{Bug, Random};

/// The time limit of an attempt, for the tasks that have one, in milliseconds.
const LIMIT_MS: u64 = 1_200;
/// The time at which the first task is submitted, in milliseconds. The workers have registered by
/// then, so that a retry has another worker to go to.
const FIRST_TASK_MS: u64 = 2_000;
/// A start that is refused within this time was never recorded. A slower refusal may follow a fault
/// that struck after the start was recorded.
const PROMPT_REFUSAL: Duration = Duration::from_millis(100);

/// The way in which a worker misbehaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Misbehaviour {
    None,
    FailsEverything,
    /// Its handlers never return.
    HangsInHandlers,
    /// It receives offers but never starts them, like a process whose event loop is blocked.
    HangsOnOffers,
    /// It starts each task at about the time at which the offer is withdrawn.
    StartsTasksLate,
    /// No worker starts until long after the first task was submitted.
    AllStartLate,
}

/// The effect of a task on its handler. This is the first byte of the payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TaskKind {
    Healthy,
    /// Crashes the worker's process, in half of the runs before it can record the start.
    Poison,
    /// Like `Poison`, but with `max_attempts` set to 1.
    PoisonOnce,
    /// Exceeds its time limit, and keeps running after it has been revoked.
    Overrunning,
}

/// The decisions that all clients of a run share.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Script {
    are_claiming: bool,
    has_poison: bool,
    /// Whether every task has a time limit, which passes before a crashed worker's session ends.
    has_limits: bool,
    misbehaviour: Misbehaviour,
    capacity: u32,
}

impl Script {
    pub(crate) fn new(seed: u64) -> Script {
        use Misbehaviour::*;
        let mut random = Random::new(seed ^ 0x5c21);
        let are_claiming = random.one_in(3);
        // A worker that claims its tasks receives no offers.
        let all = [FailsEverything, HangsInHandlers, AllStartLate, HangsOnOffers, StartsTasksLate];
        let misbehaviour = *random.pick(&all[..if are_claiming { 3 } else { all.len() }]);
        let (has_poison, capacity) = (!random.one_in(3), 2 + random.below(4) as u32);
        // Under a short time limit, crashes can use up all but the last attempt of a healthy task.
        // That attempt must not go to a worker that hangs or fails, so these are not combined.
        let has_poison = has_poison && misbehaviour != HangsInHandlers;
        let has_limits = match misbehaviour {
            HangsInHandlers => true,
            FailsEverything => false,
            _ => has_poison && random.one_in(2),
        };
        Script { are_claiming, has_poison, has_limits, misbehaviour, capacity }
    }

    /// Returns the options of a task. A healthy task gets one attempt, one for being next to a
    /// crash, and one for reaching a worker that runs tasks badly.
    fn options(&self, kind: TaskKind) -> SubmitOptions {
        let hangs = self.misbehaviour == Misbehaviour::HangsInHandlers;
        let costs_attempt = hangs || self.misbehaviour == Misbehaviour::FailsEverything;
        let max_attempts = match kind {
            TaskKind::Healthy => 1 + u32::from(self.has_poison) + u32::from(costs_attempt),
            TaskKind::Poison => 3,
            TaskKind::PoisonOnce | TaskKind::Overrunning => 1,
        };
        let has_limit = self.has_limits || kind == TaskKind::Overrunning;
        SubmitOptions {
            max_attempts: Some(max_attempts),
            initial_backoff_ms: 100,
            start_to_close_ms: if has_limit { LIMIT_MS } else { 0 },
            ..SubmitOptions::default()
        }
    }
}

/// Runs the process of the client `number`.
pub(crate) async fn run(
    servers: String,
    host: Host,
    (seed, number): (u64, u64),
    (phase, script): (CurrentPhase, Script),
    bug: Option<Bug>,
) {
    let mut random = Random::new(seed);
    let user = User::connect(servers, host, (seed, number), phase, bug, &mut random).await;
    user.recorder.with(|checks| checks.recipes.workers.are_claiming = script.are_claiming);
    if number <= MISBEHAVING_CLIENT && !script.are_claiming {
        let options = MasterOptions::new(format!("m{number}"));
        tokio::spawn(tasks::run_master((user.clone(), random.clone()), UNRELIABLE, options));
    }
    if number == 0 {
        tokio::spawn(submit(user.clone(), script, random));
        return user.write_heartbeats().await;
    }
    if script.misbehaviour == Misbehaviour::AllStartLate {
        let start_ms = 6_000 + random.below(3_000);
        sleep(Duration::from_millis(start_ms.saturating_sub(user.now_ms()))).await;
    }
    let is_misbehaving = number == MISBEHAVING_CLIENT;
    let misbehaviour = if is_misbehaving { script.misbehaviour } else { Misbehaviour::None };
    let mut process = WorkerProcess { user, misbehaviour, script };
    while !process.user.phase.is_closing() {
        let ended = match script.are_claiming {
            true => process.claim_tasks(&mut random).await,
            false => process.serve_offers(&mut random).await,
        };
        if let Err(error) = ended {
            process.user.recover("running a worker", error).await;
        }
    }
    // Keep the session open, because closing it would hide leaked znodes.
    std::future::pending().await
}

/// Submits tasks in bursts, so that workers run several at once.
async fn submit(mut user: User, script: Script, mut random: Random) {
    // The run must not end while a submission is in flight.
    let _submitting = Waiting::begin(&user.recorder, "the last submission");
    sleep(Duration::from_millis(FIRST_TASK_MS.saturating_sub(user.now_ms()))).await;
    while user.phase.is_busy() {
        let mut batch = Vec::new();
        for _ in 0..1 + random.below(2 * u64::from(script.capacity)) {
            let kind = match random.below(16) {
                0 | 1 if script.has_poison => {
                    *random.pick(&[TaskKind::Poison, TaskKind::Poison, TaskKind::PoisonOnce])
                }
                2 => TaskKind::Overrunning,
                _ => TaskKind::Healthy,
            };
            user.serial += 1;
            let (serial, options) = (user.serial, script.options(kind));
            let (is_healthy, max) = (kind == TaskKind::Healthy, options.max_attempts.unwrap_or(1));
            user.recorder.with(|checks| checks.recipes.workers.on_submit(serial, is_healthy, max));
            batch.push(([&[kind as u8], &serial.to_be_bytes()[..]].concat().into(), options));
        }
        let queue = TaskQueue::new(user.client.clone(), UNRELIABLE);
        if let Err(error) = queue.submit_batch(batch).await {
            user.recover("submitting tasks", error).await;
        }
        sleep(Duration::from_millis(random.below(1_000))).await;
    }
}

/// One process of a worker. The simulation replaces it after a crash.
#[derive(Clone)]
struct WorkerProcess {
    user: User,
    misbehaviour: Misbehaviour,
    script: Script,
}

impl WorkerProcess {
    fn worker_id(&self) -> String {
        format!("w{}-{}", self.user.number, self.user.host.id)
    }

    /// Runs a worker in the way that the language bindings do, until `Phase::Closing`.
    async fn serve_offers(&self, random: &mut Random) -> Result<(), Error> {
        let options = WorkerOptions::new(self.worker_id(), self.script.capacity);
        let worker = Arc::new(Worker::start(&self.user.client, UNRELIABLE, options).await?);
        let mut running = JoinSet::new();
        loop {
            let event = tokio::select! {
                event = worker.host().next_offer() => event,
                () = self.user.phase.reached(Phase::Closing) => None,
            };
            match event {
                Some(WorkerEvent::Assigned(offer)) => {
                    let random = Random::new(random.next_u64());
                    running.spawn(self.clone().run_offer(worker.clone(), offer, random));
                }
                Some(_) => {}
                None => break,
            }
        }
        running.shutdown().await;
        match Arc::into_inner(worker) {
            Some(worker) => worker.stop().await,
            None => Ok(()),
        }
    }

    async fn run_offer(self, worker: Arc<Worker>, offer: Assignment, mut random: Random) {
        match self.misbehaviour {
            Misbehaviour::HangsOnOffers => return std::future::pending().await,
            Misbehaviour::StartsTasksLate => {
                let jitter = Duration::from_millis(random.below(200));
                sleep(OFFER_TIMEOUT + jitter - Duration::from_millis(150)).await;
            }
            _ => {}
        }
        let (attempt, asked) = ((serial(&offer.payload), offer.token), Instant::now());
        self.set_fate(attempt, Some(Fate::Open));
        if worker.host().begin(&offer).await.is_err() {
            return self
                .set_fate(attempt, (asked.elapsed() > PROMPT_REFUSAL).then_some(Fate::Lost));
        }
        // The process may have been paused since the start was recorded.
        if !asked.elapsed().is_zero() && !worker.holds(&offer) {
            self.set_fate(attempt, Some(Fate::Lost));
            return worker.host().free_slot(&offer);
        }
        self.check_no_overlap(&offer);
        let outcome = self.handle(&offer.payload, (offer.token, offer.attempt), &mut random).await;
        if worker.holds(&offer) {
            self.check_no_overlap(&offer);
        }
        let settled = match outcome {
            Some(result) => worker.complete(&offer, result).await,
            None => worker.fail(&offer, "this worker fails everything").await,
        };
        if settled.is_err() {
            self.set_fate(attempt, Some(Fate::Lost));
        }
    }

    /// A task with a time limit is exempt, because its worker learns of a revocation late.
    fn check_no_overlap(&self, Assignment { payload, token, .. }: &Assignment) {
        if !self.script.has_limits {
            let run = (serial(payload), *token);
            self.user.check(|checks| checks.recipes.workers.check_no_overlap(run));
        }
    }

    /// Runs one claim loop for each slot, until `Phase::Closing` or until a claim fails.
    async fn claim_tasks(&self, random: &mut Random) -> Result<(), Error> {
        let queue = TaskQueue::new(self.user.client.clone(), UNRELIABLE);
        let mut loops = JoinSet::new();
        for _ in 0..self.script.capacity {
            let (process, queue) = (self.clone(), queue.clone());
            let mut random = Random::new(random.next_u64());
            loops.spawn(async move {
                loop {
                    match queue.claim(&process.worker_id()).await {
                        Ok(claim) => process.run_claim(claim, &mut random).await,
                        Err(error) => return error,
                    }
                }
            });
        }
        let ended = tokio::select! {
            ended = loops.join_next() => ended.and_then(Result::ok),
            () = self.user.phase.reached(Phase::Closing) => None,
        };
        loops.shutdown().await;
        ended.map_or(Ok(()), Err)
    }

    async fn run_claim(&self, claim: Claim, random: &mut Random) {
        let attempt = (serial(&claim.payload), claim.token());
        self.set_fate(attempt, Some(Fate::Open));
        let settled =
            match self.handle(&claim.payload, (claim.token(), claim.attempt), random).await {
                Some(result) => claim.complete(result).await,
                None => claim.fail("this worker fails everything").await,
            };
        if settled.is_err() {
            self.set_fate(attempt, Some(Fate::Lost));
        }
    }

    /// Runs the handler of a task, and returns its result or `None` for a failure.
    async fn handle(
        &self,
        payload: &[u8],
        (token, attempt): (i64, u32),
        random: &mut Random,
    ) -> Option<Bytes> {
        let (serial, host) = (serial(payload), self.user.host.id);
        self.user.check(|checks| {
            let capacity = self.script.capacity;
            checks.recipes.workers.on_handler_start((serial, token), attempt, host, capacity)
        })?;
        let _running = RunningHandler(&self.user, (serial, token));
        let is = |kind: TaskKind| payload.first() == Some(&(kind as u8));
        if !self.script.has_limits && !is(TaskKind::Overrunning) {
            let worker = self.worker_id();
            self.user
                .recorder
                .with(|checks| checks.recipes.workers.on_hold((serial, token), worker));
        }
        if matches!(
            self.misbehaviour,
            Misbehaviour::FailsEverything | Misbehaviour::HangsInHandlers
        ) {
            self.set_fate((serial, token), Some(Fate::Misbehaved));
            if self.misbehaviour == Misbehaviour::HangsInHandlers {
                std::future::pending::<()>().await;
            }
            return None;
        }
        if is(TaskKind::Poison) || is(TaskKind::PoisonOnce) {
            sleep(Duration::from_millis(random.below(2) * random.below(100))).await;
            self.user.recorder.with(|checks| checks.recipes.workers.on_crash(host));
            std::future::pending::<()>().await;
        }
        let duration_ms = if is(TaskKind::Overrunning) { 2 * LIMIT_MS } else { random.below(400) };
        sleep(Duration::from_millis(duration_ms)).await;
        Some(encode_result(serial, token).into())
    }

    fn set_fate(&self, (serial, token): (Serial, i64), fate: Option<Fate>) {
        let host = self.user.host.id;
        self.user
            .recorder
            .with(|checks| checks.recipes.workers.set_fate(serial, token, host, fate));
    }
}

/// Counts as a running handler until it is dropped.
struct RunningHandler<'a>(&'a User, (Serial, i64));

impl Drop for RunningHandler<'_> {
    fn drop(&mut self) {
        let &mut RunningHandler(user, run) = self;
        user.recorder.with(|checks| checks.recipes.workers.on_handler_return(run, user.host.id));
    }
}

fn serial(payload: &[u8]) -> Serial {
    last_u64(payload, 0).unwrap_or_default()
}
