//! The workload of the `jobs` scenario, in which jobs have random combinations of all options.
//!
//! Client 0 submits the jobs, and the other clients are workers. Two clients are also operators,
//! who cancel, retry, replay, forget, purge, pause, limit and end delays at the same time. In most
//! runs the seed chooses each worker's kind of host, and every client has a master candidate with a
//! short retention. An App's candidate resigns when a deployment replaces its worker, and any other
//! after a few seconds of leadership. In the remaining runs there is no master, and the workers
//! claim their jobs.

mod operator;
mod submitter;
mod worker;
mod workflows;

use std::time::Duration;

use pinfold_recipes::{JobId, Master, MasterEvent, MasterOptions, TaskQueue};
use tokio::time::sleep;

use super::User;
use crate::checks::recipes::handlers::HostKind;
use crate::checks::recipes::jobs::{DEAD_RETENTION, JOBS, JobChecks, RETENTION};
use crate::world::network::Host;
use crate::world::phase::CurrentPhase;
use crate::{Bug, Random};

/// The number of recent jobs among which inputs and the operators' targets are chosen.
const RECENT: usize = 16;

/// The decisions that all clients of a run share.
#[derive(Clone, Copy, Debug)]
struct Script {
    seed: u64,
    has_master: bool,
    /// Whether jobs depend on each other. If not, a replay gives a job a new ID.
    has_workflows: bool,
    /// Whether every limit key always has jobs that wait for it.
    saturates_limits: bool,
    dead_retention: Option<Duration>,
}

impl Script {
    fn new(seed: u64) -> Script {
        let has_master = seed % 5 != 2;
        Script {
            seed,
            has_master,
            has_workflows: seed % 7 != 4,
            saturates_limits: has_master && seed % 3 == 1,
            dead_retention: (seed % 8 >= 4).then_some(DEAD_RETENTION),
        }
    }

    /// Returns the way in which the client `number` runs its handlers.
    fn host_kind(&self, number: u64) -> HostKind {
        use HostKind::{Claimer, InProcess, Plain, Supervised};
        let mut random = Random::new(self.seed ^ (number << 40));
        if self.has_master {
            *random.pick(&[Supervised, Supervised, InProcess, Plain])
        } else {
            Claimer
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
    let (mut random, script) = (Random::new(seed), Script::new(run_seed));
    let user = User::connect(servers, host, (seed, number), phase, bug, &mut random).await;
    let mut fork = || (user.clone(), Random::new(random.next_u64()));
    if script.has_master && (number == 0 || script.host_kind(number) == HostKind::Plain) {
        tokio::spawn(lead_and_resign(fork(), script));
    }
    if number < 2 {
        tokio::spawn(operator::run(fork()));
    }
    if number == 0 {
        tokio::spawn(submitter::run(fork(), script));
        return user.write_heartbeats().await;
    }
    worker::run(fork(), script).await;
    // Keep the session open, because closing it would hide leaked znodes.
    std::future::pending().await
}

/// Runs a master candidate that resigns after a few seconds of leadership, and starts again.
async fn lead_and_resign((mut user, mut random): (User, Random), script: Script) {
    let options = MasterOptions {
        retention: Some(RETENTION),
        dead_retention: script.dead_retention,
        ..MasterOptions::new(format!("m{}", user.number))
    };
    while !user.phase.is_closing() {
        let term = async {
            let master = Master::start(&user.client, JOBS, options.clone()).await?;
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

impl User {
    fn job_queue(&self) -> TaskQueue {
        TaskQueue::new(self.client.clone(), JOBS)
    }

    fn with_jobs<T>(&self, read: impl FnOnce(&mut JobChecks) -> T) -> T {
        self.recorder.with(|checks| read(&mut checks.recipes.jobs))
    }

    fn pick_recent(&self, random: &mut Random) -> Option<JobId> {
        pick(&self.with_jobs(|jobs| jobs.newest(RECENT)), random)
    }
}

/// Picks one of the first few `names`.
fn pick(names: &[String], random: &mut Random) -> Option<JobId> {
    JobId::parse(names.get(random.below(names.len().clamp(1, RECENT) as u64) as usize)?)
}
