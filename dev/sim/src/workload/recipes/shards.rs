//! A workload in which jobs follow the owners of their shards, while the owners come and go.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Client, Error};
use pinfold_recipes::internal::{
    AppHost, HandlerOutcome, Handover, HostHandle, ProvidedHold, Provider, is_lost,
};
use pinfold_recipes::{Assignment, Hold, Partitioner, TaskOptions, TaskQueue, WorkerEvent};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::User;
use crate::Random;
use crate::checks::recipes::exclusion::Share;
use crate::checks::recipes::shards::ROUTED;
use crate::checks::recorder::Recorder;
use crate::world::phase::Phase;

const GROUP: &str = "/routed-shards";
const SHARDS: [&str; 4] = ["shard-0", "shard-1", "shard-2", "shard-3"];
const TASK: &str = "store";
/// The grace period of a move, which the slowest handlers exceed.
const GRACE: Duration = Duration::from_millis(300);
const STEP: Duration = Duration::from_millis(50);

/// Submits the jobs in the last client, and serves them in the others.
pub(super) async fn run(user: (User, Random)) {
    if user.0.number == 3 { submit(user).await } else { serve(user).await }
}

/// Submits jobs while the run is busy, and checks in the end that all are done.
async fn submit((mut user, mut random): (User, Random)) {
    while user.phase.is_busy() {
        let shard = SHARDS[random.below(SHARDS.len() as u64) as usize];
        let options = TaskOptions::new().name(TASK).needs([shard]).max_attempts(100);
        let options = options.max_backoff(Duration::from_secs(1));
        let queue = TaskQueue::new(user.client.clone(), ROUTED);
        if let Err(error) = queue.submit_with(Bytes::from(shard), options).await {
            user.recover("submitting a job of a shard", error).await;
        }
        sleep(Duration::from_millis(random.below(200))).await;
    }

    user.phase.reached(Phase::Closing).await;
    user.renew().await;
    for place in ["tasks", "dead"] {
        let listed = user.client.get_children(&format!("{ROUTED}/{place}")).await;
        let (jobs, _) = listed.unwrap_or_default();
        user.check(|_| verify!(jobs.is_empty(), "{ROUTED}/{place} still has {jobs:?}"));
    }
}

/// Runs one shard server after another. The last one stays until `Phase::Closing`.
async fn serve((mut user, mut random): (User, Random)) {
    while !user.phase.is_closing() {
        let server = ShardServer { user: user.clone(), owned: Arc::default() };
        if let Err(error) = server.run(&mut random).await {
            user.recover("serving shards", error).await;
        }
        sleep(Duration::from_millis(random.below(1_000))).await;
    }
}

/// A worker with a session of its own, and the shards that its process provides.
#[derive(Clone)]
struct ShardServer {
    user: User,
    owned: Arc<Mutex<BTreeMap<String, Arc<Hold>>>>,
}

/// A guard that records the end of a handler, even if the handler is aborted.
struct Running(Recorder, i64);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.with(|checks| checks.recipes.shards.on_end(self.1));
    }
}

impl ShardServer {
    async fn run(&self, random: &mut Random) -> Result<(), Error> {
        let user = &self.user;
        let client = Client::connect(user.client.renewal()).await?;
        let app = AppHost::new(ROUTED).tasks([TASK]);
        let worker = app.worker().capacity(3).start(&client).await?;
        let id = format!("p{}", user.number);
        let member = Partitioner::builder(&user.client, GROUP, &id, SHARDS.map(str::to_owned));
        let member = member.start().await?;

        let lifetime = Duration::from_millis(1_000 + random.below(6_000));
        let replaced = async {
            sleep(lifetime).await;
            if !user.phase.is_busy() {
                user.phase.reached(Phase::Closing).await;
            }
        };
        let provider = worker.provider();
        let own = |shard, hold| self.clone().own(provider.clone(), shard, hold);
        let outcome = tokio::select! {
            outcome = member.run_until(replaced, own) => outcome,
            () = self.dispatch(worker.worker().host(), random) => Ok(()),
        };
        worker.stop().await.and(outcome)
    }

    async fn own(self, provider: Provider, shard: String, hold: Arc<Hold>) -> Result<(), Error> {
        self.with_owned(|owned| owned.insert(shard.clone(), hold.clone()));
        provider.provide(&shard, &ProvidedHold::of(&hold), GRACE).await?;
        self.user.check(|checks| checks.recipes.shards.check_move(&shard, hold.token()));
        self.with_owned(|owned| owned.remove(&shard));
        Ok(())
    }

    fn with_owned<T>(&self, access: impl FnOnce(&mut BTreeMap<String, Arc<Hold>>) -> T) -> T {
        access(&mut self.owned.lock().expect("a panic ends the simulation"))
    }

    /// Starts the worker's jobs, either as Python and Node do or as Rust and C do.
    async fn dispatch(&self, host: &Arc<HostHandle>, random: &mut Random) {
        let uses_handover = random.one_in(2);
        let (mut attempts, mut revocations) = (JoinSet::new(), BTreeMap::new());
        loop {
            let next = if uses_handover {
                host.next_handover().await
            } else {
                host.next_offer().await.map(Handover::Event)
            };
            let jobs = match next {
                Some(Handover::Jobs(jobs)) => jobs,
                Some(Handover::Event(WorkerEvent::Assigned(job))) => vec![job],
                Some(Handover::Event(WorkerEvent::Revoked { task: job, token, .. })) => {
                    revocations.remove(&(token, job));
                    continue;
                }
                Some(Handover::Event(_)) => continue,
                Some(Handover::Probe) => {
                    host.confirm_responsive();
                    continue;
                }
                None => return,
            };
            for job in jobs {
                let (revocation, revoked) = oneshot::channel();
                revocations.insert((job.token, job.task.clone()), revocation);
                let (server, host) = (self.clone(), Arc::clone(host));
                let mut random = Random::new(random.next_u64());
                attempts.spawn(async move {
                    if admit(&host, &job, uses_handover, &mut random).await {
                        let outcome = server.handle(&job, revoked, &mut random).await;
                        // This fails if the worker has lost the job.
                        drop(host.finish(&job, outcome).await);
                    }
                });
            }
        }
    }

    /// Takes some steps, and needs one more to react to a revocation.
    async fn handle(
        &self,
        job: &Assignment,
        mut revoked: oneshot::Receiver<()>,
        random: &mut Random,
    ) -> HandlerOutcome {
        let user = &self.user;
        let shard = String::from_utf8_lossy(&job.payload);
        let hold = self.with_owned(|owned| owned.get(&*shard).cloned()).filter(|it| it.is_held());
        let token = hold.as_ref().map(|hold| hold.token());
        user.check(|checks| checks.recipes.shards.on_start(&shard, token));
        let Some(hold) = hold else { return pending().await };
        let _running = Running(user.recorder.clone(), hold.token());

        for _ in 0..random.below(12) {
            if !is_lost(&hold) {
                user.check_held(&format!("{GROUP}/{shard}"), Share::EXCLUSIVE, hold.token());
            }
            tokio::select! {
                biased;
                _ = &mut revoked => {
                    sleep(STEP).await;
                    return HandlerOutcome::Stopped;
                }
                () = sleep(STEP) => {}
            }
        }
        HandlerOutcome::Done(Bytes::new())
    }
}

/// Returns `true` if the handler of `job` may be called now. A busy process asks late.
async fn admit(
    host: &HostHandle,
    job: &Assignment,
    uses_handover: bool,
    random: &mut Random,
) -> bool {
    if !uses_handover && host.begin(job).await.is_err() {
        return false;
    }
    sleep(Duration::from_millis(random.below(40))).await;
    if uses_handover { host.admit(&job.task, job.token).is_some() } else { host.confirm_holds(job) }
}
