//! The workload of the `capacity` scenario, in which jobs arrive faster than there is room.
//!
//! Client 0 fills a znode quota, a byte quota or the servers before the other clients start their
//! masters and workers. Results are much larger than their jobs, so some of them have to wait for
//! retention to free room, for longer than their time limit.
//!
//! With [`Shortage::Traces`], results are small. Instead, every attempt fails with a large stack
//! trace until `Phase::Finishing`, and nothing deletes the dead letters.

use std::time::Duration;

use bytes::Bytes;
use futures::stream::{StreamExt, unfold};
use pinfold_client::ErrorCode::{NodeExists, QuotaExceeded};
use pinfold_client::{Acl, CreateMode, Error, MultiOp};
use pinfold_recipes::{
    Assignment, Failure, MasterOptions, TaskOptions, TaskQueue, Worker, WorkerEvent, WorkerOptions,
};
use tokio::time::sleep;

use super::task_queue::run_master;
use super::{User, Waiting};
use crate::checks::payload::{encode_result, last_u64};
use crate::checks::recipes::task_queue::FULL;
use crate::faults::schedule::is_calm;
use crate::world::network::Host;
use crate::world::phase::{CurrentPhase, Phase};
use crate::{Bug, Random};

/// The time at which the masters and workers start.
const WORKERS_START_MS: u64 = 5_000;
const TIME_LIMIT: Duration = Duration::from_millis(1_500);
const RETENTION: Duration = Duration::from_secs(3);
const RESULT_PADDING_BYTES: usize = 2_000;
const MAX_BATCH: u64 = 40;
const LONG_BACKOFF: Duration = Duration::from_secs(8);

/// The limit that a run reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shortage {
    Znodes,
    Bytes,
    Server,
    /// The servers' limit, whose reserve the stack traces of failed attempts use up.
    Traces,
}

impl Shortage {
    pub(crate) fn of(seed: u64) -> Shortage {
        if seed % 5 == 2 {
            return Shortage::Traces;
        }
        [Shortage::Bytes, Shortage::Server, Shortage::Znodes][(seed % 3) as usize]
    }

    /// Returns the line that the servers need in `zoo.cfg`.
    pub(crate) fn setting(self) -> &'static str {
        match self {
            Shortage::Znodes | Shortage::Bytes => "enforceQuota=true\n",
            Shortage::Server => "pinfold.dataBytes=40000\n",
            // The last reserve, 1/16 of the limit, must hold a short failure for each slot.
            Shortage::Traces => "pinfold.dataBytes=150000\n",
        }
    }

    /// Returns the data of the quota's limits znode, if the queue has a quota.
    fn quota(self) -> Option<&'static str> {
        match self {
            Shortage::Znodes => Some("count=-1,bytes=-1=;countHardLimit=60"),
            Shortage::Bytes => Some("count=-1,bytes=-1=;byteHardLimit=30000"),
            Shortage::Server | Shortage::Traces => None,
        }
    }
}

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
    if number == 0 {
        tokio::spawn(submit(user.clone(), Shortage::of(run_seed), random));
        return rewrite_root(user).await;
    }
    sleep(Duration::from_millis(WORKERS_START_MS.saturating_sub(user.now_ms()))).await;
    let options = MasterOptions { retention: Some(RETENTION), ..MasterOptions::new("m") };
    tokio::spawn(run_master((user.clone(), random), FULL, options));
    while !user.phase.is_closing() {
        if let Err(error) = work(&user, Shortage::of(run_seed), is_calm(run_seed)).await {
            user.recover("running a worker", error).await;
        }
    }
    std::future::pending().await
}

/// Shows that writes make progress, without creating a znode for which there may be no room.
async fn rewrite_root(mut user: User) {
    loop {
        drop(user.client.set("/", "", -1).await);
        user.renew().await;
        sleep(Duration::from_millis(400)).await;
    }
}

/// Submits batches, most of which are refused.
async fn submit(mut user: User, shortage: Shortage, mut random: Random) {
    // The run must not end while a submission is in flight.
    let _submitting = Waiting::begin(&user.recorder, "the last submission");
    while let Err(error) = create_quota(&user, shortage).await {
        user.recover("creating the quota", error).await;
    }
    let mut options = TaskOptions::new().start_to_close(TIME_LIMIT);
    if shortage == Shortage::Traces {
        let backoff = *random.pick(&[Duration::from_secs(1), LONG_BACKOFF]);
        let attempts = *random.pick(&[1, 3, 20]);
        options = options.max_attempts(attempts).initial_backoff(backoff).max_backoff(LONG_BACKOFF);
    }
    let queue = TaskQueue::new(user.client.clone(), FULL);
    while user.phase.is_busy() {
        let batch = (0..=random.below(MAX_BATCH)).map(|_| {
            user.serial += 1;
            (Bytes::copy_from_slice(&user.serial.to_be_bytes()), options.clone())
        });
        match queue.submit_batch_with(batch.collect()).await {
            Ok(_) => {}
            Err(error) if error.is(QuotaExceeded) => {
                user.recorder.with(|checks| checks.recipes.task_queue.refusals += 1);
            }
            Err(error) => user.recover("submitting jobs", error).await,
        }
        sleep(Duration::from_millis(random.below(300))).await;
    }
}

async fn create_quota(user: &User, shortage: Shortage) -> Result<(), Error> {
    let Some(limits) = shortage.quota() else { return Ok(()) };
    let quota = format!("/zookeeper/quota{FULL}");
    let znodes = [
        (FULL.to_owned(), ""),
        (quota.clone(), ""),
        (format!("{quota}/zookeeper_limits"), limits),
        (format!("{quota}/zookeeper_stats"), ""),
    ];
    let create =
        |(path, data)| MultiOp::create(path, data, CreateMode::Persistent, &Acl::open_unsafe());
    // A master may have created the root, if a fault has delayed this client.
    for ops in znodes.map(create).split_inclusive(|op| op.path() == FULL) {
        match user.client.multi(ops.to_vec()).await {
            Err(error) if !error.is(NodeExists) => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// Runs a worker until `Phase::Closing`. `is_calm` is set if the run has no faults.
async fn work(user: &User, shortage: Shortage, is_calm: bool) -> Result<(), Error> {
    let options = WorkerOptions::new(format!("w{}-{}", user.number, user.host.id), 2);
    let worker = Worker::start(&user.client, FULL, options).await?;
    let serve = async {
        match shortage {
            Shortage::Traces => serve_through_outage(user, &worker, is_calm).await,
            _ => serve_large_results(user, &worker, is_calm).await,
        }
    };
    tokio::select! {
        () = serve => {}
        () = user.phase.reached(Phase::Closing) => {}
    }
    worker.stop().await
}

async fn serve_large_results(user: &User, worker: &Worker, is_calm: bool) {
    let recorder = user.recorder.clone();
    let handler = move |job: Assignment| {
        let serial = last_u64(&job.payload, 0).unwrap_or_default();
        if is_calm {
            recorder.check(|checks| checks.recipes.task_queue.on_handler_start(serial, 0));
        }
        async move {
            sleep(Duration::from_millis(serial % 200)).await;
            Ok([vec![0; RESULT_PADDING_BYTES], encode_result(serial, job.token)].concat().into())
        }
    };
    worker.serve(handler).await;
}

/// Runs jobs whose dependency is down until `Phase::Finishing`.
async fn serve_through_outage(user: &User, worker: &Worker, is_calm: bool) {
    let run = async |event| {
        let WorkerEvent::Assigned(job) = event else { return };
        let serial = last_u64(&job.payload, 0).unwrap_or_default();
        if is_calm {
            let failures = job.attempt - 1;
            user.recorder
                .check(|checks| checks.recipes.task_queue.on_handler_start(serial, failures));
        }
        sleep(Duration::from_millis(serial % 50)).await;

        // An error means that the worker has lost the job, which a master then reclaims.
        drop(if user.phase.is_busy() {
            let reason = "502 Bad Gateway. ".repeat(1 + serial as usize % 30);
            let failure = Failure { reason, retryable: !serial.is_multiple_of(16) };
            let trace = "  at a frame of the stack\n".repeat(40 + serial as usize % 7 * 50);
            worker.fail_traced(&job, failure, trace).await
        } else {
            worker.complete(&job, encode_result(serial, job.token).into()).await
        });
    };
    let events = unfold((), async |()| Some((worker.next().await?, ())));
    events.for_each_concurrent(None, run).await;
}
