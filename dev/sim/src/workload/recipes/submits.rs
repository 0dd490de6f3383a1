//! The workload of the `submits` scenario, in which distant clients submit jobs that move quickly.
//!
//! Client 0 runs the master and a worker, whose handler often gives a job back. Retention deletes
//! most results at once. In some runs, the other clients may not read what client 0 creates. They
//! submit single jobs and batches, half of them with one of a few keys, and also ask for the status
//! of jobs and delete results. In some runs, they also relay the rows of an outbox.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::ErrorCode::NoAuth;
use pinfold_client::{Acl, Error, Options};
use pinfold_recipes::{
    Assignment, JobId, KeyUntil, MasterOptions, TaskOptions, TaskQueue, Worker, WorkerEvent,
    WorkerOptions,
};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::task_queue::run_master;
use super::{User, Waiting, options, relay};
use crate::checks::recipes::submits::{Call, NO_KEY, SUBMITS, lifetime};
use crate::world::client::{ClientWorld, Distance};
use crate::world::network::Host;
use crate::world::phase::{CurrentPhase, Phase};
use crate::{Bug, Random};

pub(super) const KEYS: u64 = 6;
/// The key for which nearby and distant clients compete in some runs. It lasts until its job has
/// finished.
const HOT_KEY: u64 = 1;
/// The number of concurrent callers that share one queue handle.
const CALLERS: u64 = 3;
const RETENTION: Duration = Duration::from_secs(3);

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
    let is_private = run_seed % 5 == 1;
    let has_hot_key = run_seed % 4 == 2 && !is_private;
    let world = match (number, has_hot_key) {
        (0, _) | (1, true) => world,
        (_, true) => world.at(Distance::FAR),
        (_, false) => world.at(Distance::random(&mut random)),
    };
    let mut options = options(servers, world, &mut random);
    if number == 0 && is_private {
        let auth = vec![("digest".to_owned(), "worker:secret".into())];
        options = Options { auth, default_acl: Acl::creator_all(), ..options };
    }
    let mut user = User::connect_with(options, host, number, phase).await;
    if number > 0 {
        let queue = TaskQueue::new(user.client.clone(), SUBMITS);
        for caller in 1..=CALLERS {
            let user = User { serial: user.serial + (caller << 24), ..user.clone() };
            tokio::spawn(submit(user, queue.clone(), has_hot_key, Random::new(random.next_u64())));
        }
        if run_seed % 2 == 1 {
            tokio::spawn(relay::run(user.clone(), queue, Random::new(random.next_u64())));
        }
        return user.write_heartbeats().await;
    }
    // A submitter must create the queue, which would otherwise be private too.
    while !matches!(user.client.exists(&format!("{SUBMITS}/keys")).await, Ok(Some(_))) {
        user.renew().await;
        sleep(Duration::from_millis(100)).await;
    }
    let options = MasterOptions { retention: Some(RETENTION), ..MasterOptions::new("m") };
    tokio::spawn(run_master((user.clone(), Random::new(0)), SUBMITS, options));
    while !user.phase.is_closing() {
        if let Err(error) = work(&user, &mut random).await {
            user.recover("running a worker", error).await;
        }
    }
    std::future::pending().await
}

async fn submit(mut user: User, queue: TaskQueue, has_hot_key: bool, mut random: Random) {
    // The run must not end while a submission is in flight.
    let _submitting = Waiting::begin(&user.recorder, "the last submission");
    while user.phase.is_busy() {
        let outcome = match user.submit_batch(&queue, has_hot_key, &mut random).await {
            // This creates the key again while a distant client is about to take it over.
            Ok(job) if has_hot_key && user.number == 1 => {
                drop(queue.result(&job).await);
                sleep(Duration::from_millis(200 + random.below(500))).await;
                drop(queue.forget(&job).await);
                continue;
            }
            Ok(job) => user.use_job(&queue, &job, &mut random).await,
            Err(error) => Err(error),
        };
        match outcome {
            Err(error) if !error.is(NoAuth) => user.recover("submitting jobs", error).await,
            _ => sleep(Duration::from_millis(random.below(400))).await,
        }
    }
}

impl User {
    /// Submits one job or a few, checks the outcome and returns the first job.
    async fn submit_batch(
        &mut self,
        queue: &TaskQueue,
        has_hot_key: bool,
        random: &mut Random,
    ) -> Result<JobId, Error> {
        let (mut calls, mut batch, first_key) = (Vec::new(), Vec::new(), random.below(KEYS));
        for index in 0..if has_hot_key { 1 } else { *random.pick(&[1, 1, 1, 2, 4]) } {
            self.serial += 1;
            let key = if random.one_in(2) { NO_KEY } else { 1 + (first_key + index) % KEYS };
            let key = if has_hot_key { HOT_KEY } else { key };
            let padding = vec![0; *random.pick(&[0, 0, 0, 2_000])];
            let payload = [&padding[..], &key.to_be_bytes(), &self.serial.to_be_bytes()].concat();
            calls.push(Call { serial: self.serial, key, began_ms: self.now_ms() });
            batch.push((Bytes::from(payload), task_options(key, has_hot_key, random)));
        }
        let outcome = queue.submit_batch_with(batch).await;
        for (index, call) in calls.into_iter().enumerate() {
            let outcome = outcome.as_ref().map(|jobs| &jobs[index]);
            self.check(|checks| checks.recipes.submits.check_submit(call, outcome));
        }
        Ok(outcome?.swap_remove(0))
    }

    /// Sometimes asks for the status of a job, or deletes its result with or without its key.
    async fn use_job(
        &self,
        queue: &TaskQueue,
        job: &JobId,
        random: &mut Random,
    ) -> Result<(), Error> {
        match random.below(12) {
            0..=2 if queue.status(job).await?.is_none() => {
                self.check(|checks| checks.recipes.submits.check_missing(job));
            }
            3 | 4 => _ = queue.forget(job).await?,
            5 => _ = self.client.living().delete(&format!("{SUBMITS}/results/{job}"), -1).await,
            _ => {}
        }
        Ok(())
    }
}

pub(super) fn task_options(key: u64, has_hot_key: bool, random: &mut Random) -> TaskOptions {
    let options = TaskOptions::new();
    let is_kept = has_hot_key || random.one_in(4);
    let options = if is_kept { options } else { options.keep_result(Duration::ZERO) };
    let options = options.max_attempts(1000);
    match (key, lifetime(key)) {
        (NO_KEY, _) => options,
        (_, until) => {
            options.key(format!("k{key}")).key_until(until).replace(until == KeyUntil::Started)
        }
    }
}

/// Runs a worker until `Phase::Closing`.
async fn work(user: &User, random: &mut Random) -> Result<(), Error> {
    let options = WorkerOptions::new(format!("w{}", user.host.id), 16);
    let worker = Arc::new(Worker::start(&user.client, SUBMITS, options).await?);
    let mut running = JoinSet::new();
    loop {
        let event = tokio::select! {
            event = worker.next() => event,
            () = user.phase.reached(Phase::Closing) => None,
        };
        match event {
            Some(WorkerEvent::Assigned(job)) => {
                running.spawn(handle(worker.clone(), job, Random::new(random.next_u64())));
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

async fn handle(worker: Arc<Worker>, job: Assignment, mut random: Random) {
    sleep(Duration::from_millis(random.below(150))).await;
    drop(if random.one_in(2) {
        worker.release(&job).await
    } else {
        worker.complete(&job, Bytes::new()).await
    });
}
