//! The workload of the `workflows` scenario, in which tasks form random graphs.
//!
//! Client 0 submits, cancels and retries tasks, and the other clients are workers. Handlers fail,
//! and return the outputs of other tasks, which can close cycles. In most runs every client is a
//! master candidate with a short retention that resigns after a few seconds. In the others there is
//! no master, and the workers claim their tasks.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Error, ErrorKind};
use pinfold_recipes::{
    Assignment, Failure, HandlerOutcome, MasterOptions, TaskId, TaskOptions, TaskQueue, Worker,
    WorkerEvent, WorkerOptions, from_json, to_json,
};
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::limits::lead_and_resign;
use super::{User, Waiting};
use crate::checks::recipes::workflows::{Call, FLOWS};
use crate::world::network::Host;
use crate::world::phase::{CurrentPhase, Phase};
use crate::{Bug, Random};

const RETENTION: Duration = Duration::from_secs(2);
/// The number of recent tasks among which inputs, outputs and cancelled tasks are chosen.
const RECENT: usize = 16;

/// Runs the process of the client `number`. `run_seed` is the seed of the whole run.
pub(crate) async fn run(
    servers: String,
    host: Host,
    (seed, number): (u64, u64),
    (phase, run_seed): (CurrentPhase, u64),
    bug: Option<Bug>,
) {
    let mut random = Random::new(seed);
    let mut user = User::connect(servers, host, (seed, number), phase, bug, &mut random).await;
    let has_master = run_seed % 5 != 2;
    if has_master {
        let options = MasterOptions::new(format!("m{number}"));
        let options = MasterOptions { retention: Some(RETENTION), ..options };
        tokio::spawn(lead_and_resign(
            (user.clone(), Random::new(random.next_u64())),
            FLOWS,
            options,
        ));
    }
    if number == 0 {
        tokio::spawn(manage(user.clone(), random));
        return user.write_heartbeats().await;
    }
    while !user.phase.is_closing() {
        let worked = match has_master {
            true => work(&user, &mut random).await,
            false => claim(&user, &mut random).await,
        };
        if let Err(error) = worked {
            user.recover("running a worker", error).await;
        }
    }
    // Keep the session open, because closing it would hide leaked znodes.
    std::future::pending().await
}

fn pick(names: &[String], random: &mut Random) -> Option<TaskId> {
    TaskId::parse(names.get(random.below(names.len().clamp(1, RECENT) as u64) as usize)?)
}

fn pick_recent(user: &User, random: &mut Random) -> Option<TaskId> {
    pick(&user.recorder.with(|checks| checks.recipes.workflows.newest(RECENT)), random)
}

/// Submits, cancels and retries tasks.
async fn manage(mut user: User, mut random: Random) {
    // The run must not end while a call is in flight.
    let _managing = Waiting::begin(&user.recorder, "the last submission");
    while user.phase.is_busy() {
        let queue = TaskQueue::new(user.client.clone(), FLOWS);
        let outcome = match random.below(8) {
            0 => match pick_recent(&user, &mut random).filter(|_| random.one_in(2)) {
                Some(task) => queue.cancel(&task, "").await.map(drop),
                None => Ok(()),
            },
            1 | 2 => retry(&user, &queue, &mut random).await,
            _ => {
                let batch = (0..=random.below(3)).map(|_| new_task(&user, &mut random));
                queue.submit_batch_with(batch.collect()).await.map(drop)
            }
        };
        match outcome {
            Err(error) if error.message().ends_with("has expired") => {}
            Err(error) => user.recover("managing tasks", error).await,
            Ok(()) => {}
        }
        sleep(Duration::from_millis(random.below(200))).await;
    }
}

async fn retry(user: &User, queue: &TaskQueue, random: &mut Random) -> Result<(), Error> {
    let failed = user.recorder.with(|checks| checks.recipes.workflows.failed());
    if let Some(task) = pick(&failed, random)
        && queue.retry(&task).await?
    {
        user.check(|checks| checks.recipes.workflows.check_retried(task.as_str()));
    }
    Ok(())
}

fn new_task(user: &User, random: &mut Random) -> (Bytes, TaskOptions) {
    let mut choose = |max: u64| -> Vec<TaskId> {
        (0..random.below(max + 1)).filter_map(|_| pick_recent(user, random)).collect()
    };
    let (inputs, after) = (choose(3), choose(1));
    let call = Call {
        inputs: inputs.iter().map(TaskId::to_string).collect(),
        values: vec![Value::Null; inputs.len()],
        after: after.iter().map(TaskId::to_string).collect(),
        has_on_failure: random.one_in(5),
        args: Vec::new(),
    };
    let pointers = (0..).map(|index| format!("/values/{index}"));
    let options = TaskOptions::new()
        .inputs(pointers.zip(inputs))
        .after(after)
        .on_failure(if call.has_on_failure { "alert" } else { "" })
        .max_attempts(2)
        .initial_backoff(Duration::from_millis(100))
        .delay(Duration::from_millis(if random.one_in(12) { random.below(4_000) } else { 0 }))
        .priority(random.below(2) as i32);
    (to_json(&call).unwrap_or_default(), options)
}

fn worker_options(user: &User) -> WorkerOptions {
    let id = format!("w{}-{}", user.number, user.host.id);
    WorkerOptions::new(id, 3).with_functions(["", "alert"])
}

/// Checks a task's payload, and returns its result after a while.
async fn handle(
    user: &User,
    (task, payload): (&TaskId, &[u8]),
    random: &mut Random,
) -> Result<Bytes, Failure> {
    user.check(|checks| {
        let call = from_json(payload).map_err(|error| error.to_string())?;
        checks.recipes.workflows.check_call(task.as_str(), &call)
    });
    sleep(Duration::from_millis(random.below(150))).await;
    match random.below(12) {
        0 => Err("the handler failed".into()),
        _ => Ok(format!("\"{task}\"").into()),
    }
}

/// Runs a worker until `Phase::Closing`.
async fn work(user: &User, random: &mut Random) -> Result<(), Error> {
    let worker = Arc::new(Worker::start(&user.client, FLOWS, worker_options(user)).await?);
    let mut running = JoinSet::new();
    loop {
        let event = tokio::select! {
            event = worker.next() => event,
            () = user.phase.reached(Phase::Closing) => None,
        };
        match event {
            Some(WorkerEvent::Assigned(task)) => {
                let random = Random::new(random.next_u64());
                running.spawn(run_assignment(user.clone(), worker.clone(), task, random));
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

async fn run_assignment(user: User, worker: Arc<Worker>, task: Assignment, mut random: Random) {
    let outcome = handle(&user, (&task.task, &task.payload), &mut random).await;
    // An error means that the task was revoked, which the checks of the log cover.
    drop(match pick_recent(&user, &mut random).filter(|_| random.one_in(10)) {
        Some(other) => worker.host().finish(&task, HandlerOutcome::Forwarded(other)).await,
        None => worker.report(task, outcome).await,
    });
}

/// Claims and runs tasks until `Phase::Closing`.
async fn claim(user: &User, random: &mut Random) -> Result<(), Error> {
    let (queue, options) = (TaskQueue::new(user.client.clone(), FLOWS), worker_options(user));
    loop {
        let claim = tokio::select! {
            claim = queue.claim_able(&options.id, &options.abilities) => claim?,
            () = user.phase.reached(Phase::Closing) => return Ok(()),
        };
        let settled = match handle(user, (&claim.task, &claim.payload), random).await {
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
