//! The workload of the `workers` scenario, in which workers crash, hang, fail or start late.
//!
//! Client 0 submits the jobs, and the other clients are workers. The seed decides their kind of
//! host, whether some jobs crash their process, and how the worker of [`MISBEHAVING_CLIENT`]
//! misbehaves.

use std::future::pending;
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::Error;
use pinfold_recipes::internal::{HandlerOutcome, OFFER_TIMEOUT};
use pinfold_recipes::{Assignment, Claim, Failure, JobId, MasterOptions, TaskOptions, TaskQueue};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::hosts::{Application, AttemptEnd, RunningHandler, WorkerHost, failed};
use super::{User, Waiting, task_queue};
use crate::checks::payload::{Serial, encode_result, last_u64};
use crate::checks::recipes::handlers::{Handler, HostKind};
use crate::checks::recipes::workers::{Fate, UNRELIABLE};
use crate::faults::schedule::MISBEHAVING_CLIENT;
use crate::world::network::Host;
use crate::world::phase::{CurrentPhase, Phase};
use crate::{Bug, Random};

/// The time limit of an attempt, for the jobs that have one, in milliseconds.
const LIMIT_MS: u64 = 1_200;
/// The earliest time at which a job is submitted, in milliseconds.
const FIRST_JOB_MS: u64 = 2_000;
/// A start that is refused within this time was never recorded. A slower refusal may follow a fault
/// that struck after the start was recorded.
const PROMPT_REFUSAL: Duration = Duration::from_millis(100);
/// The kinds of host among which the seed chooses, each as often as it is listed.
const HOST_KINDS: [HostKind; 8] = {
    use HostKind::{Claimer, InProcess, Plain, Supervised};
    [Claimer, Claimer, Plain, InProcess, InProcess, InProcess, Supervised, Supervised]
};

/// The way in which a worker misbehaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Misbehaviour {
    None,
    FailsEverything,
    /// Its handlers never return.
    HangsInHandlers,
    /// It receives offers but never starts them, like a process whose event loop is blocked.
    HangsOnOffers,
    /// It starts each job at about the time at which the offer is withdrawn.
    StartsJobsLate,
    /// No worker starts until long after the first job was submitted.
    AllStartLate,
}

/// The effect of a job on its handler. This is the first byte of the payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum JobKind {
    Healthy,
    /// Crashes its process, in half of the runs before the worker can record the start. Under a
    /// supervisor, that only fails the attempt.
    Poison,
    /// Like `Poison`, but with `max_attempts` set to 1.
    PoisonOnce,
    /// Exceeds its time limit, and keeps running after it has been revoked.
    Overrunning,
}

impl JobKind {
    fn is_kind_of(self, payload: &[u8]) -> bool {
        payload.first() == Some(&(self as u8))
    }
}

/// The decisions that all clients of a run share.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Script {
    host_kind: HostKind,
    has_poison: bool,
    /// Whether every job has a time limit, which passes before a crashed worker's session ends.
    has_limits: bool,
    misbehaviour: Misbehaviour,
    capacity: u32,
}

impl Script {
    pub(crate) fn new(seed: u64) -> Script {
        use Misbehaviour::*;
        let mut random = Random::new(seed ^ 0x5c21);
        let host_kind = *random.pick(&HOST_KINDS);
        let are_claiming = host_kind == HostKind::Claimer;
        // A worker that claims its jobs receives no offers.
        let all = [FailsEverything, HangsInHandlers, AllStartLate, HangsOnOffers, StartsJobsLate];
        let misbehaviour = *random.pick(&all[..if are_claiming { 3 } else { all.len() }]);
        let (has_poison, capacity) = (!random.one_in(3), 2 + random.below(4) as u32);
        // Under a short time limit, crashes can use up all but the last attempt of a healthy job.
        // That attempt must not go to a worker that hangs or fails, so these are not combined.
        let has_poison = has_poison && misbehaviour != HangsInHandlers;
        let has_limits = match misbehaviour {
            HangsInHandlers => true,
            FailsEverything => false,
            _ => has_poison && random.one_in(2),
        };
        Script { host_kind, has_poison, has_limits, misbehaviour, capacity }
    }

    /// Returns the options of a job. A healthy job gets one attempt, one for being next to a crash,
    /// and one for reaching a worker that runs jobs badly.
    fn options(&self, kind: JobKind) -> TaskOptions {
        let hangs = self.misbehaviour == Misbehaviour::HangsInHandlers;
        let costs_attempt = hangs || self.misbehaviour == Misbehaviour::FailsEverything;
        let max_attempts = match kind {
            JobKind::Healthy => 1 + u32::from(self.has_poison) + u32::from(costs_attempt),
            JobKind::Poison => 3,
            JobKind::PoisonOnce | JobKind::Overrunning => 1,
        };
        let has_limit = self.has_limits || kind == JobKind::Overrunning;
        TaskOptions::new()
            .max_attempts(max_attempts)
            .initial_backoff(Duration::from_millis(100))
            .start_to_close(Duration::from_millis(if has_limit { LIMIT_MS } else { 0 }))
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
    let are_claiming = script.host_kind == HostKind::Claimer;
    user.recorder.with(|checks| checks.recipes.workers.are_claiming = are_claiming);
    // Each worker of an App has its own master candidate.
    if number <= MISBEHAVING_CLIENT && script.host_kind == HostKind::Plain {
        let options = MasterOptions::new(format!("m{number}"));
        tokio::spawn(task_queue::run_master((user.clone(), random.clone()), UNRELIABLE, options));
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
        let ended = if are_claiming {
            process.claim_jobs(&mut random).await
        } else {
            process.serve_offers(&mut random).await
        };
        if let Err(error) = ended {
            process.user.recover("running a worker", error).await;
        }
    }
    // Keep the session open, because closing it would hide leaked znodes.
    pending().await
}

/// Returns the number of registered workers.
fn count_workers(user: &User) -> i32 {
    let path = format!("{UNRELIABLE}/workers");
    let stat = user.recorder.with(|checks| checks.model.state().exists(&path, &[]));
    stat.map_or(0, |stat| stat.num_children)
}

/// Submits jobs in bursts, so that workers run several at once.
async fn submit(mut user: User, script: Script, mut random: Random) {
    // The run must not end while a submission is in flight.
    let _submitting = Waiting::begin(&user.recorder, "the last submission");
    sleep(Duration::from_millis(FIRST_JOB_MS.saturating_sub(user.now_ms()))).await;
    // A retry needs another worker to go to, and a worker's first connection can take longer.
    while script.misbehaviour != Misbehaviour::AllStartLate
        && user.phase.is_busy()
        && count_workers(&user) < 2
    {
        sleep(Duration::from_millis(100)).await;
    }
    while user.phase.is_busy() {
        let mut batch = Vec::new();
        for _ in 0..1 + random.below(2 * u64::from(script.capacity)) {
            let kind = match random.below(16) {
                0 | 1 if script.has_poison => {
                    *random.pick(&[JobKind::Poison, JobKind::Poison, JobKind::PoisonOnce])
                }
                2 => JobKind::Overrunning,
                _ => JobKind::Healthy,
            };
            user.serial += 1;
            let (serial, options) = (user.serial, script.options(kind));
            let (is_healthy, max) =
                (kind == JobKind::Healthy, options.get_max_attempts().unwrap_or(1));
            user.recorder.with(|checks| checks.recipes.workers.on_submit(serial, is_healthy, max));
            batch.push(([&[kind as u8], &serial.to_be_bytes()[..]].concat().into(), options));
        }
        let queue = TaskQueue::new(user.client.clone(), UNRELIABLE);
        if let Err(error) = queue.submit_batch_with(batch).await {
            user.recover("submitting jobs", error).await;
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

    /// Runs a worker until `Phase::Closing`.
    async fn serve_offers(&self, random: &mut Random) -> Result<(), Error> {
        let host = WorkerHost {
            kind: self.script.host_kind,
            // The checks must learn of each attempt before its start is recorded.
            uses_handover: false,
            root: UNRELIABLE,
            functions: &[""],
            id: self.worker_id(),
            capacity: self.script.capacity,
            session_timeout: self.user.client.session_timeout(),
            retention: (None, None),
        };
        host.run(&self.user, self, pending(), random).await
    }

    /// Runs one claim loop for each slot, until `Phase::Closing` or until a claim fails.
    async fn claim_jobs(&self, random: &mut Random) -> Result<(), Error> {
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
        let handler = Handler::of_claim(self.user.host.id, self.script.capacity);
        let running = RunningHandler::start(&self.user, (claim.token(), &claim.job), handler);
        let run = (claim.token(), &claim.job, claim.attempt);
        let outcome = self.run_handler(&claim.payload, run, random).await;
        drop(running);
        let settled = match outcome {
            Ok(result) => claim.complete(result).await,
            Err(failure) => claim.fail(failure).await,
        };
        if settled.is_err() {
            self.set_fate(attempt, Some(Fate::Lost));
        }
    }

    async fn run_handler(
        &self,
        payload: &[u8],
        (token, job, attempt): (i64, &JobId, u32),
        random: &mut Random,
    ) -> Result<Bytes, Failure> {
        let (serial, id) = (serial(payload), (token, job.to_string()));
        self.user.check(|checks| {
            let recipes = &mut checks.recipes;
            recipes.workers.on_handler_start((serial, attempt), &id, &recipes.assignments)
        });
        if matches!(
            self.misbehaviour,
            Misbehaviour::FailsEverything | Misbehaviour::HangsInHandlers
        ) {
            self.set_fate((serial, token), Some(Fate::Misbehaved));
            if self.misbehaviour == Misbehaviour::HangsInHandlers {
                pending::<()>().await;
            }
            return Err("this worker fails everything".into());
        }
        if JobKind::Poison.is_kind_of(payload) || JobKind::PoisonOnce.is_kind_of(payload) {
            sleep(Duration::from_millis(random.below(2) * random.below(100))).await;
            if self.script.host_kind == HostKind::Supervised {
                return Err("the handler crashed its process".into());
            }
            self.user.recorder.with(|checks| checks.recipes.workers.on_crash(self.user.host.id));
            pending::<()>().await;
        }
        let overruns = JobKind::Overrunning.is_kind_of(payload);
        sleep(Duration::from_millis(if overruns { 2 * LIMIT_MS } else { random.below(400) })).await;
        Ok(encode_result(serial, token).into())
    }

    fn set_fate(&self, (serial, token): (Serial, i64), fate: Option<Fate>) {
        let host = self.user.host.id;
        self.user
            .recorder
            .with(|checks| checks.recipes.workers.set_fate(serial, token, host, fate));
    }
}

impl Application for WorkerProcess {
    async fn accept(&self, offer: &Assignment, random: &mut Random) -> bool {
        match self.misbehaviour {
            Misbehaviour::HangsOnOffers => pending().await,
            Misbehaviour::StartsJobsLate => {
                let jitter = Duration::from_millis(random.below(200));
                sleep(OFFER_TIMEOUT + jitter - Duration::from_millis(150)).await;
            }
            _ => {}
        }
        self.set_fate((serial(&offer.payload), offer.token), Some(Fate::Open));
        true
    }

    async fn handle(&self, job: &Assignment, random: &mut Random) -> HandlerOutcome {
        let run = (job.token, &job.task, job.attempt);
        self.run_handler(&job.payload, run, random).await.map_or_else(failed, HandlerOutcome::Done)
    }

    fn ignores_stop(&self, job: &Assignment) -> bool {
        self.misbehaviour == Misbehaviour::HangsInHandlers
            || !JobKind::Healthy.is_kind_of(&job.payload)
    }

    fn on_end(&self, job: &Assignment, end: AttemptEnd) {
        let (serial, token) = (serial(&job.payload), job.token);
        let fate = match end {
            AttemptEnd::Settled => return,
            // The supervisor has killed the handler at its time limit, which is not a fault.
            AttemptEnd::Lost if self.misbehaviour == Misbehaviour::HangsInHandlers => return,
            AttemptEnd::Refused(after) => (after > PROMPT_REFUSAL).then_some(Fate::Lost),
            AttemptEnd::Lost => Some(Fate::Lost),
            AttemptEnd::Interrupted => {
                let recorder = &self.user.recorder;
                recorder.with(|checks| checks.recipes.workers.on_interrupted(serial, token));
                Some(Fate::Lost)
            }
        };
        self.set_fate((serial, token), fate);
    }
}

fn serial(payload: &[u8]) -> Serial {
    last_u64(payload, 0).unwrap_or_default()
}
