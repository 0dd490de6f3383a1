//! The workload of the `limits` scenario, in which every key always has tasks that wait for it.
//!
//! Client 0 submits the tasks, and the other clients are workers. Every client is a master
//! candidate that resigns after a few seconds of leadership. Workers start some offers late and
//! return others, and handlers fail or keep running after their task was revoked.

use std::sync::Arc;
use std::time::Duration;

use pinfold_client::Error;
use pinfold_recipes::{
    Assignment, KeyLimit, Master, MasterEvent, MasterOptions, SubmitOptions, TaskQueue, Worker,
    WorkerEvent, WorkerOptions,
};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{User, Waiting};
use crate::checks::payload::{encode_result, last_u64};
use crate::checks::recipes::limits::{KEYS, LIMITED, LimitedKey};
use crate::world::network::Host;
use crate::world::phase::{CurrentPhase, Phase};
use crate::{Bug, Random};

const WORKER_CAPACITY: u32 = 6;
/// The time limit of the tasks that overrun, in milliseconds.
const TIME_LIMIT_MS: u64 = 500;
/// How long the handler of a revoked task runs, in milliseconds. This is longer than the master
/// waits for the worker's report.
const OVERRUN_MS: u64 = 3_500;

/// The behaviour of a task's handler. This is the second byte of the payload.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Handling {
    Finish,
    ExceedTimeLimit,
    CancelAndContinue,
}

/// Runs the process of the client `number`. `is_calm` is set if the run has no faults.
pub(crate) async fn run(
    servers: String,
    host: Host,
    (seed, number): (u64, u64),
    (phase, is_calm): (CurrentPhase, bool),
    bug: Option<Bug>,
) {
    let mut random = Random::new(seed);
    let mut user = User::connect(servers, host, (seed, number), phase, bug, &mut random).await;
    let options = MasterOptions::new(format!("m{number}"));
    tokio::spawn(lead_and_resign((user.clone(), Random::new(random.next_u64())), LIMITED, options));
    if number == 0 {
        tokio::spawn(submit(user.clone(), random));
        return user.write_heartbeats().await;
    }
    while !user.phase.is_closing() {
        if let Err(error) = work(&user, is_calm, &mut random).await {
            user.recover("running a worker", error).await;
        }
    }
    // Keep the session open, because closing it would hide leaked znodes.
    std::future::pending().await
}

/// Runs a master candidate that resigns after a few seconds of leadership, and starts again.
pub(super) async fn lead_and_resign(
    (mut user, mut random): (User, Random),
    root: &str,
    options: MasterOptions,
) {
    while !user.phase.is_closing() {
        let term = async {
            let master = Master::start(&user.client, root, options.clone()).await?;
            while master.next().await.is_some_and(|it| !matches!(it, MasterEvent::Elected { .. })) {
            }
            sleep(Duration::from_millis(200 + random.below(6_000))).await;
            master.stop().await
        };
        if let Err(error) = term.await {
            user.recover("running a master", error).await;
        }
        user.renew().await;
    }
}

/// Keeps the backlog of every key above its limit.
async fn submit(mut user: User, mut random: Random) {
    // The run must not end while a submission is in flight.
    let _submitting = Waiting::begin(&user.recorder, "the last submission");
    while user.phase.is_busy() {
        let mut batch = Vec::new();
        for (index, key) in KEYS.iter().enumerate() {
            let backlog = user.recorder.with(|checks| checks.recipes.limits.backlog(index));
            for _ in backlog..2 + key.max_running.max(key.max_starts) as usize {
                let handling = match random.below(24) {
                    0 => Handling::ExceedTimeLimit,
                    1 => Handling::CancelAndContinue,
                    _ => Handling::Finish,
                };
                user.serial += 1;
                let payload = [&[index as u8, handling as u8], &user.serial.to_be_bytes()[..]];
                batch.push((payload.concat().into(), options(key, handling, &mut random)));
            }
        }
        if let Err(error) = TaskQueue::new(user.client.clone(), LIMITED).submit_batch(batch).await {
            user.recover("submitting tasks", error).await;
        }
        sleep(Duration::from_millis(random.below(1_000))).await;
    }
}

fn options(key: &LimitedKey, handling: Handling, random: &mut Random) -> SubmitOptions {
    let &LimitedKey { name, max_running, max_starts, period_ms } = key;
    let options = SubmitOptions {
        max_attempts: Some(2),
        initial_backoff_ms: 100,
        priority: random.below(2) as i32,
        start_to_close_ms: if handling == Handling::ExceedTimeLimit { TIME_LIMIT_MS } else { 0 },
        ..SubmitOptions::default()
    };
    options.with_limit(KeyLimit { key: name.to_owned(), max_running, max_starts, period_ms })
}

/// Runs a worker until `Phase::Closing`.
async fn work(user: &User, is_calm: bool, random: &mut Random) -> Result<(), Error> {
    let options = WorkerOptions::new(format!("w{}-{}", user.number, user.host.id), WORKER_CAPACITY);
    let worker = Arc::new(Worker::start(&user.client, LIMITED, options).await?);
    let mut running = JoinSet::new();
    loop {
        let event = tokio::select! {
            event = worker.host().next_offer() => event,
            () = user.phase.reached(Phase::Closing) => None,
        };
        match event {
            Some(WorkerEvent::Assigned(offer)) => {
                let random = Random::new(random.next_u64());
                running.spawn(run_offer(user.clone(), worker.clone(), (offer, is_calm), random));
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
    user: User,
    worker: Arc<Worker>,
    (offer, is_calm): (Assignment, bool),
    mut random: Random,
) {
    match random.below(12) {
        0 => return worker.host().free_slot(&offer),
        1 | 2 => sleep(Duration::from_millis(random.below(2_500))).await,
        _ => {}
    }
    if worker.host().begin(&offer).await.is_err() {
        return;
    }
    // A worker that a fault has cut off cannot report its handlers.
    if is_calm {
        let key = usize::from(offer.payload[0]);
        user.check(|checks| checks.recipes.limits.on_handler_start(key, offer.token));
    }
    let is = |handling: Handling| offer.payload[1] == handling as u8;
    if is(Handling::CancelAndContinue) {
        // If the session has ended, the task simply finishes.
        drop(TaskQueue::new(user.client.clone(), LIMITED).cancel(&offer.task, "").await);
    }
    let duration_ms = if is(Handling::Finish) { random.below(600) } else { OVERRUN_MS };
    sleep(Duration::from_millis(duration_ms)).await;
    user.recorder.with(|checks| checks.recipes.limits.on_handler_return(offer.token));
    let result = encode_result(last_u64(&offer.payload, 0).unwrap_or_default(), offer.token);
    // An error means that the task was revoked, which the checks of the log cover.
    drop(match random.one_in(8) {
        true => worker.fail(&offer, "the handler failed").await,
        false => worker.complete(&offer, result.into()).await,
    });
}
