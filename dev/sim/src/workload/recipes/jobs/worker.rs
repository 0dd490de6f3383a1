//! Runs handlers that fail, overrun, outlast a cancellation, and return the outputs of other tasks,
//! which can close cycles. A worker also starts some offers late and returns others.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Error, ErrorKind};
use pinfold_recipes::{
    Assignment, Failure, HandlerOutcome, JobBatch, Receipts, TaskId, TaskOptions, Worker,
    WorkerEvent, WorkerOptions, to_json,
};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Script;
use super::operator::{Repair, repair};
use crate::Random;
use crate::checks::recipes::functions::HOOK;
use crate::checks::recipes::jobs::{Call, Handling, JOBS, SCRAP};
use crate::workload::recipes::{User, Waiting};
use crate::world::phase::Phase;

const CAPACITY: u32 = 6;
/// How long the handler of a revoked task runs. This is longer than the master waits for the
/// worker's report.
const OVERRUN: Duration = Duration::from_millis(3_500);

/// Runs tasks until `Phase::Closing`.
pub(super) async fn run((mut user, mut random): (User, Random), script: Script) {
    while !user.phase.is_closing() {
        let worked = match script.has_master {
            true => serve_offers(&user, script, &mut random).await,
            false => claim_tasks(&user, &mut random).await,
        };
        if let Err(error) = worked {
            user.recover("running a worker", error).await;
        }
    }
}

fn options(user: &User) -> WorkerOptions {
    let id = format!("w{}-{}", user.number, user.host.id);
    WorkerOptions::new(id, CAPACITY).with_functions(["", "alert", SCRAP, HOOK])
}

/// Checks a task's payload, and returns its result after a while.
async fn handle(
    user: &User,
    task: &TaskId,
    call: &Call,
    random: &mut Random,
) -> Result<Bytes, Failure> {
    user.check(|checks| checks.recipes.jobs.check_call(task.as_str(), call));
    sleep(Duration::from_millis(random.below(300))).await;
    match random.one_in(if call.handling == Handling::FailOften { 2 } else { 16 }) {
        true => Err("the handler failed".into()),
        false => Ok(format!("\"{task}\"").into()),
    }
}

async fn serve_offers(user: &User, script: Script, random: &mut Random) -> Result<(), Error> {
    let worker = Arc::new(Worker::start(&user.client, JOBS, options(user)).await?);
    let mut running = JoinSet::new();
    loop {
        let event = tokio::select! {
            event = worker.host().next_offer() => event,
            () = user.phase.reached(Phase::Closing) => None,
        };
        match event {
            Some(WorkerEvent::Assigned(offer)) => {
                let user = (user.clone(), Random::new(random.next_u64()));
                running.spawn(run_offer(user, script, worker.clone(), offer));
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

async fn run_offer(
    (user, mut random): (User, Random),
    script: Script,
    worker: Arc<Worker>,
    offer: Assignment,
) {
    let host = worker.host();
    match random.below(16) {
        0 => return host.free_slot(&offer),
        1 => sleep(Duration::from_millis(random.below(2_500))).await,
        _ => {}
    }
    let begun = host.begin(&offer).await;
    let Some(task) = begun.ok().and_then(|()| host.resolved(&offer)) else {
        return host.free_slot(&offer);
    };
    // A worker that a fault has cut off cannot report its handlers.
    if script.is_calm {
        user.check(|checks| checks.recipes.limits.on_handler_start(task.token));
        user.check(|checks| checks.recipes.jobs.on_handler_start(task.task.as_str(), task.token));
    }
    let call = Call::decode(&task.payload);
    let mut outcome = handle(&user, &task.task, &call, &mut random).await;
    let mut output = None;
    if call.handling == Handling::FanOut {
        output = fan_out(&user, &task.task).await.ok().filter(|_| random.one_in(2));
        outcome = Err("the handler failed after it had submitted its parts".into());
    } else if script.has_workflows && random.one_in(6) {
        output = user.pick_recent(&mut random);
    }
    if call.handling == Handling::CancelAndContinue && user.phase.is_busy() {
        let _repairing = Waiting::begin(&user.recorder, "the last retry");
        // If the session has ended, the task simply finishes.
        drop(user.job_queue().cancel(&task.task, "").await);
        let way = *random.pick(&[Repair::Retry, Repair::Replay]);
        drop(repair(&user, script, way, vec![task.task.clone()]).await);
    }
    if matches!(call.handling, Handling::Overrun | Handling::CancelAndContinue) {
        sleep(OVERRUN).await;
    }
    user.recorder.with(|checks| checks.recipes.limits.on_handler_return(task.token));
    user.with_jobs(|jobs| jobs.on_handler_return(task.token));
    // An error means that the task was revoked, which the checks of the log cover.
    drop(match output {
        Some(other) => host.finish(&task, HandlerOutcome::Forwarded(other)).await,
        None => worker.report(task, outcome).await,
    });
}

/// Submits the parts of `parent`, unless an earlier attempt has, and returns the last one.
async fn fan_out(user: &User, parent: &TaskId) -> Result<TaskId, Error> {
    // The run must not end while a call is in flight.
    let _submitting = Waiting::begin(&user.recorder, "the last fan-out");
    let (mut receipts, mut names, mut calls) = (Receipts::new(parent.clone()), vec![], vec![]);
    for number in 0..2 {
        let part = Some((parent.to_string(), number));
        let payload = to_json(&Call { part, handling: Handling::FailOften, ..Call::default() })?;
        names.push(receipts.take("", "", &payload, "", &[]));
        calls.push((payload, TaskOptions::new().max_attempts(1).keep_result(Duration::ZERO)));
    }
    let batch = JobBatch::new(calls, true)?.with_receipts(&names)?;
    Ok(batch.submit(&user.job_queue()).await?.remove(1))
}

async fn claim_tasks(user: &User, random: &mut Random) -> Result<(), Error> {
    let (queue, options) = (user.job_queue(), options(user));
    loop {
        let claim = tokio::select! {
            claim = queue.claim_able(&options.id, &options.abilities) => claim?,
            () = user.phase.reached(Phase::Closing) => return Ok(()),
        };
        let settled = match handle(user, &claim.task, &Call::decode(&claim.payload), random).await {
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
