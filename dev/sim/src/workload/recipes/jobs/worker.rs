//! Runs handlers that fail, overrun, outlast a cancellation, and return the outputs of other jobs,
//! which can close cycles. A worker also starts some offers late and returns others.

use std::future::pending;
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Error, ErrorKind};
use pinfold_recipes::internal::HandlerOutcome;
use pinfold_recipes::{Assignment, Failure, JobId, WorkerOptions};
use tokio::time::sleep;

use super::Script;
use super::operator::{Repair, repair};
use super::workflows::fan_out;
use crate::Random;
use crate::checks::recipes::functions::HOOK;
use crate::checks::recipes::handlers::{Handler, HostKind};
use crate::checks::recipes::jobs::{Call, Handling, JOBS, RETENTION, SCRAP};
use crate::workload::recipes::hosts::{Application, RunningHandler, WorkerHost, failed};
use crate::workload::recipes::{User, Waiting};
use crate::world::phase::Phase;

const FUNCTIONS: [&str; 4] = ["", "alert", SCRAP, HOOK];
const CAPACITY: u32 = 6;
/// How long the handler of a revoked job runs. This is longer than the master waits for the
/// worker's report.
const OVERRUN: Duration = Duration::from_millis(3_500);
/// A session timeout that lets a frozen supervisor keep its session for long after a time limit.
const LONG_SESSION: Duration = Duration::from_secs(8);

/// Runs jobs until `Phase::Closing`.
pub(super) async fn run((mut user, mut random): (User, Random), script: Script) {
    let kind = script.host_kind(user.number);
    while !user.phase.is_closing() {
        let worked = match kind {
            HostKind::Claimer => claim_jobs(&user, &mut random).await,
            _ => deploy(&user, script, kind, &mut random).await,
        };
        if let Err(error) = worked {
            user.recover("running a worker", error).await;
        }
    }
}

fn worker_id(user: &User) -> String {
    format!("w{}-{}", user.number, user.host.id)
}

/// Runs a worker. While the run is busy, the next deployment replaces an App's worker after a few
/// seconds.
async fn deploy(
    user: &User,
    script: Script,
    kind: HostKind,
    random: &mut Random,
) -> Result<(), Error> {
    let has_long_session = kind == HostKind::Supervised && random.one_in(4);
    let host = WorkerHost {
        kind,
        uses_handover: kind == HostKind::InProcess && !random.one_in(3),
        root: JOBS,
        functions: &FUNCTIONS,
        id: format!("{}-{}", worker_id(user), user.now_ms()),
        capacity: CAPACITY,
        session_timeout: if has_long_session {
            LONG_SESSION
        } else {
            user.client.session_timeout()
        },
        retention: (Some(RETENTION), script.dead_retention),
    };
    let lifetime = Duration::from_millis(2_000 + random.below(12_000));
    let replaced = async {
        sleep(lifetime).await;
        if !user.phase.is_busy() {
            pending().await
        }
    };
    host.run(user, &Handlers { user: user.clone(), script }, replaced, random).await
}

/// Checks a job's payload, and returns its result after a while.
async fn handle(
    user: &User,
    (job, token): (&JobId, i64),
    call: &Call,
    random: &mut Random,
) -> Result<Bytes, Failure> {
    user.check(|checks| checks.recipes.jobs.check_call(job.as_str(), token, call));
    // The longest handlers outlast a session timeout.
    let longest_ms = if call.is_slow { *random.pick(&[1_000, 8_000]) } else { 300 };
    sleep(Duration::from_millis(random.below(longest_ms))).await;
    if random.one_in(if call.handling == Handling::FailOften { 2 } else { 16 }) {
        Err("the handler failed".into())
    } else {
        Ok(format!("\"{job}\"").into())
    }
}

#[derive(Clone)]
struct Handlers {
    user: User,
    script: Script,
}

impl Application for Handlers {
    async fn accept(&self, _: &Assignment, random: &mut Random) -> bool {
        let choice = random.below(16);
        if choice == 1 {
            sleep(Duration::from_millis(random.below(2_500))).await;
        }
        choice != 0
    }

    async fn handle(&self, job: &Assignment, random: &mut Random) -> HandlerOutcome {
        let (&Handlers { ref user, script }, call) = (self, Call::decode(&job.payload));
        let outcome = handle(user, (&job.task, job.token), &call, random).await;
        let mut outcome = outcome.map_or_else(failed, HandlerOutcome::Done);
        let mut output = None;
        if call.handling == Handling::FanOut {
            output = fan_out(user, (&job.task, &call), random).await.ok();
            output = output.filter(|_| random.one_in(2));
            outcome = failed("the handler failed after it had submitted its parts".into());
        } else if script.has_workflows && random.one_in(6) {
            output = user.pick_recent(random);
        }
        if call.handling == Handling::CancelAndContinue && user.phase.is_busy() {
            let _repairing = Waiting::begin(&user.recorder, "the last retry");
            // If the session has ended, the job simply finishes.
            drop(user.job_queue().cancel(&job.task, "").await);
            let way = *random.pick(&[Repair::Retry, Repair::Replay]);
            drop(repair(user, way, vec![job.task.clone()]).await);
        }
        if matches!(call.handling, Handling::Overrun | Handling::CancelAndContinue) {
            sleep(OVERRUN).await;
        }
        if let Some(output) = &output {
            user.with_jobs(|jobs| jobs.on_output(job.task.as_str(), output.to_string()));
        }
        output.map_or(outcome, HandlerOutcome::Forwarded)
    }

    fn ignores_stop(&self, job: &Assignment) -> bool {
        !matches!(Call::decode(&job.payload).handling, Handling::Finish | Handling::FailOften)
    }
}

async fn claim_jobs(user: &User, random: &mut Random) -> Result<(), Error> {
    let queue = user.job_queue();
    let options = WorkerOptions::new(worker_id(user), 1).with_functions(FUNCTIONS);
    loop {
        let claim = tokio::select! {
            claim = queue.claim_able(&options.id, &options.abilities) => claim?,
            () = user.phase.reached(Phase::Closing) => return Ok(()),
        };
        let handler = Handler::of_claim(user.host.id, options.capacity);
        let running = RunningHandler::start(user, (claim.token(), &claim.job), handler);
        let outcome =
            handle(user, (&claim.job, claim.token()), &Call::decode(&claim.payload), random).await;
        drop(running);
        let settled = match outcome {
            Ok(result) => claim.complete(result).await,
            Err(failure) => claim.fail(failure).await,
        };
        if let Err(error) = settled
            && error.kind() != ErrorKind::ClaimLost
        {
            return Err(error);
        }
    }
}
