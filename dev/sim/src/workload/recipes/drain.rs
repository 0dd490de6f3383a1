//! The workload of the `drain` scenario, in which short jobs are assigned in batches.
//!
//! Client 0 runs a master, submits bursts of jobs, and cancels some of them while they are being
//! assigned. That makes the server reject multis while others are in flight. The other clients are
//! workers, whose connections are torn or slow. They stop or crash just after a handler has
//! returned, when its result may be waiting for a commit. A run without faults has a single worker,
//! which never crashes.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use pinfold_client::Error;
use pinfold_recipes::internal::HandlerOutcome;
use pinfold_recipes::{Assignment, JobId, MasterOptions, TaskOptions, TaskQueue};
use tokio::sync::Notify;
use tokio::time::sleep;

use super::hosts::{Application, WorkerHost};
use super::task_queue::run_master;
use super::{User, Waiting, options};
use crate::checks::payload::{encode_result, last_u64};
use crate::checks::recipes::drain::DRAIN;
use crate::checks::recipes::handlers::HostKind;
use crate::faults::schedule::is_calm;
use crate::world::client::{ClientWorld, Distance};
use crate::world::network::Host;
use crate::world::phase::CurrentPhase;
use crate::{Bug, Random};

const CAPACITY: u32 = 16;
const MAX_BURST: u64 = 120;
const CANCELLATIONS_PER_BURST: usize = 8;
/// The limits of a burst of large jobs. Together, they can exceed a worker's room for downloads.
const MAX_LARGE_BURST: u64 = 36;
const MAX_PAYLOAD_BYTES: u64 = 100_000;
/// The mean number of results after which a worker is replaced, and after which it crashes.
const RESULTS_PER_STOP: u64 = 200;
const RESULTS_PER_CRASH: u64 = 500;

/// Runs the process of the client `number`. `run_seed` is the seed of the whole run.
pub(crate) async fn run(
    servers: String,
    host: Host,
    (seed, number): (u64, u64),
    (phase, run_seed): (CurrentPhase, u64),
    bug: Option<Bug>,
) {
    let mut random = Random::new(seed);
    let world = ClientWorld::new(host.clone(), seed, bug);
    let world = match number {
        0 => world,
        1 if run_seed % 8 >= 4 => world.at(Distance::REMOTE_OFFICE),
        _ => world.torn(),
    };
    let options = options(servers, world, &mut random);
    let mut user = User::connect_with(options, host, number, phase).await;
    if number == 0 {
        user.recorder.with(|checks| checks.recipes.drain.is_calm = is_calm(run_seed));
        tokio::spawn(run_master((user.clone(), random.clone()), DRAIN, MasterOptions::new("m")));
        tokio::spawn(submit(user.clone(), random));
        return user.write_heartbeats().await;
    }

    // The master of client 0 must win the election, because a new one could change the order.
    sleep(Duration::from_secs(1)).await;
    let kind = *random.pick(&[HostKind::Plain, HostKind::InProcess, HostKind::Supervised]);
    while !user.phase.is_closing() && (number == 1 || !is_calm(run_seed)) {
        let host = WorkerHost {
            kind,
            // The checks must learn of each job before its start is recorded.
            uses_handover: false,
            root: DRAIN,
            functions: &[""],
            id: format!("w{number}-{}", user.host.id),
            capacity: CAPACITY,
            session_timeout: user.client.session_timeout(),
            retention: (None, None),
        };
        let handlers =
            Handlers { user: user.clone(), stop: Arc::default(), may_crash: !is_calm(run_seed) };
        if let Err(error) = host.run(&user, &handlers, handlers.stop.notified(), &mut random).await
        {
            user.recover("running a worker", error).await;
        }
    }
    // Keep the session open, because closing it would hide leaked znodes.
    pending().await
}

async fn submit(mut user: User, mut random: Random) {
    // The run must not end while a submission is in flight.
    let _submitting = Waiting::begin(&user.recorder, "the last submission");
    while user.phase.is_busy() {
        if let Err(error) = submit_burst(&mut user, &mut random).await {
            user.recover("submitting jobs", error).await;
        }
        sleep(Duration::from_millis(500 + random.below(1_500))).await;
    }
}

async fn submit_burst(user: &mut User, random: &mut Random) -> Result<(), Error> {
    let queue = TaskQueue::new(user.client.clone(), DRAIN);
    let is_large = random.one_in(8);
    let burst = (0..=random.below(if is_large { MAX_LARGE_BURST } else { MAX_BURST })).map(|_| {
        user.serial += 1;
        let mut payload =
            vec![0; if is_large { random.below(MAX_PAYLOAD_BYTES) as usize } else { 0 }];
        payload.extend(user.serial.to_be_bytes());
        (Bytes::from(payload), TaskOptions::new())
    });
    let jobs = queue.submit_batch_with(burst.collect()).await?;

    let cancel = async |job: &JobId, delay| {
        sleep(delay).await;
        queue.cancel(job, "").await
    };
    let cancellations: Vec<_> = (0..CANCELLATIONS_PER_BURST)
        .map(|_| cancel(random.pick(&jobs), Duration::from_millis(random.below(60))))
        .collect();
    try_join_all(cancellations).await.map(drop)
}

#[derive(Clone)]
struct Handlers {
    user: User,
    /// Makes an App's worker drain and stop.
    stop: Arc<Notify>,
    may_crash: bool,
}

impl Handlers {
    /// Sometimes stops or crashes the worker within the longest wait for a commit.
    fn disturb(&self, random: &mut Random) {
        if random.one_in(RESULTS_PER_STOP) {
            self.stop.notify_one();
        } else if self.may_crash && self.user.phase.is_busy() && random.one_in(RESULTS_PER_CRASH) {
            let (user, delay) = (self.user.clone(), Duration::from_millis(random.below(10)));
            tokio::spawn(async move {
                sleep(delay).await;
                user.recorder.with(|checks| checks.recipes.workers.on_crash(user.host.id));
            });
        }
    }
}

impl Application for Handlers {
    async fn accept(&self, offer: &Assignment, _: &mut Random) -> bool {
        let id = (offer.token, offer.task.to_string());
        self.user.recorder.with(|checks| checks.recipes.drain.on_received(id));
        true
    }

    /// Some handlers outlast the delay after which the worker records their start.
    async fn handle(&self, job: &Assignment, random: &mut Random) -> HandlerOutcome {
        sleep(Duration::from_millis(random.below(30))).await;
        self.user.check(|checks| checks.recipes.drain.on_returned(job.task.as_str()));
        self.disturb(random);
        let serial = last_u64(&job.payload, 0).unwrap_or_default();
        HandlerOutcome::Done(encode_result(serial, job.token).into())
    }

    fn ignores_stop(&self, _: &Assignment) -> bool {
        false
    }
}
