//! A client process that uses all recipes concurrently and passes their results to the checks.
//!
//! The process runs many tasks, called users, which share one session until that session ends.

mod barriers;
mod caches;
pub(crate) mod capacity;
mod counter;
mod deployments;
pub(crate) mod drain;
mod hosts;
pub(crate) mod jobs;
mod locks;
mod partitions;
mod queues;
mod relay;
mod schedules;
mod shards;
pub(crate) mod submits;
mod task_queue;
pub(crate) mod unreliable;

use std::sync::Arc;
use std::time::Duration;

use pinfold_client::{Acl, Client, CreateMode, Error, MultiOp, MultiResult, Options, Outcome};
use pinfold_recipes::MasterOptions;
use tokio::time::sleep;

use crate::checks::Checks;
use crate::checks::payload::Serial;
use crate::checks::recipes::GUARDED;
use crate::checks::recipes::exclusion::Share;
use crate::checks::recipes::schedules::SCHEDULED;
use crate::checks::recorder::Recorder;
use crate::world::client::{ClientWorld, Distance};
use crate::world::network::Host;
use crate::world::phase::{CurrentPhase, Phase};
use crate::{Bug, Random};

/// The root of the task queue that is managed by a master.
const QUEUE: &str = "/q";
/// The root of the task queue whose jobs are claimed directly, without a master.
const CLAIMS: &str = "/claims";
/// The path of the heartbeat znode. Clients write to this znode until the run ends, to show that
/// writes still make progress.
const HEARTBEAT: &str = "/pulse";

/// The session timeout of the client that is far from the servers.
const DISTANT_TIMEOUT: Duration = Duration::from_secs(3);

/// A guard that marks a caller as blocked. Dropping the guard removes the mark.
struct Waiting(Recorder, &'static str);

impl Waiting {
    fn begin(recorder: &Recorder, awaited: &'static str) -> Waiting {
        recorder.with(|checks| *checks.recipes.waiting.entry(awaited).or_default() += 1);
        Waiting(recorder.clone(), awaited)
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.with(|checks| *checks.recipes.waiting.entry(self.1).or_default() -= 1);
    }
}

/// A task that uses a recipe. All clones of a `User` initially share one session. When that session
/// ends, each clone opens a separate session.
#[derive(Clone)]
struct User {
    client: Client,
    recorder: Recorder,
    phase: CurrentPhase,
    /// The number of the client. A replacement for a killed client has the same number.
    number: u64,
    /// The last serial number assigned to a write, job, item or addition. Bits 24 to 31 identify
    /// the user, and the bits above them identify the host.
    serial: Serial,
    host: Host,
}

/// Runs all recipe users of the client `number`.
pub(crate) async fn run(
    servers: String,
    host: Host,
    (seed, number): (u64, u64),
    (phase, run_seed): (CurrentPhase, u64),
    bug: Option<Bug>,
) {
    let mut random = Random::new(seed);
    let options = Options {
        renew_session: random.one_in(2),
        read_only: random.one_in(2),
        ..options(servers, ClientWorld::new(host.clone(), seed, bug), &mut random)
    };
    let first = User::connect_with(options.clone(), host.clone(), number, phase).await;
    let mut users = 0;
    let mut user = || {
        users += 1;
        let user = User { serial: first.serial + (users << 24), ..first.clone() };
        (user, Random::new(seed ^ (users << 50)))
    };
    for _ in 0..2 {
        tokio::spawn(locks::contend(user()));
    }
    tokio::spawn(task_queue::submit(user(), if number % 2 == 0 { QUEUE } else { CLAIMS }));
    if number < 2 && first.now_ms() < task_queue::STARVE_UNTIL_MS && random.one_in(2) {
        tokio::spawn(task_queue::starve(user(), if number == 0 { QUEUE } else { CLAIMS }));
    }
    if number < 2 {
        let options = MasterOptions::new(format!("m{number}"));
        tokio::spawn(task_queue::run_master(user(), QUEUE, options));
    }
    if number != 1 {
        tokio::spawn(task_queue::run_worker(user()));
    }
    if number != 2 {
        tokio::spawn(task_queue::run_claimers(user()));
    }
    tokio::spawn(partitions::join(user(), run_seed));
    tokio::spawn(barriers::enter_and_leave(user()));
    tokio::spawn(counter::add(user()));
    if number < 2 {
        tokio::spawn(barriers::close_and_open(user()));
        tokio::spawn(queues::put(user()));
    } else {
        tokio::spawn(barriers::pass(user()));
        tokio::spawn(queues::take(user()));
    }
    if number < 3 {
        let options = MasterOptions::new(format!("s{number}"));
        tokio::spawn(task_queue::run_master(user(), SCHEDULED, options));
    } else {
        tokio::spawn(schedules::change(user()));
    }
    tokio::spawn(locks::lead(user()));
    tokio::spawn(caches::follow(user()));
    if number == 2 {
        tokio::spawn(caches::change(user()));
    }
    if number == 1 {
        tokio::spawn(deployments::run_remaining(user(), run_seed));
    } else if number != 3 {
        tokio::spawn(deployments::run_canaries(user()));
    } else {
        tokio::spawn(deployments::submit(user()));
    }
    // Jobs that follow a shard's owner take another queue and further sessions, so they are rare.
    if run_seed % 4 == 2 {
        tokio::spawn(shards::run(user()));
    }
    if number == 3 {
        let world = Some(Arc::new(ClientWorld::new(host, !seed, bug).at(Distance::FAR)) as _);
        let options = Options { session_timeout: DISTANT_TIMEOUT, world, ..options };
        tokio::spawn(run_distant(user(), options));
    }
    let (user, _) = user();
    user.write_heartbeats().await;
}

/// Runs the users of a second session in the process of `nearby`, which is far from the servers.
async fn run_distant((nearby, random): (User, Random), options: Options) {
    let User { host, number, phase, .. } = nearby.clone();
    let distant = User::connect_with(options, host, number, phase).await;
    tokio::spawn(caches::follow((distant.clone(), random)));
    caches::work_from_afar(distant, nearby).await;
}

/// Returns the options of a client in `world`, with a random session timeout.
fn options(servers: String, world: ClientWorld, random: &mut Random) -> Options {
    Options {
        session_timeout: Duration::from_millis(1500 + random.below(3000)),
        world: Some(Arc::new(world)),
        ..Options::new(servers)
    }
}

impl User {
    /// Opens the first session of a process, with a random session timeout. One process in three
    /// is at a distance from the servers.
    async fn connect(
        servers: String,
        host: Host,
        (seed, number): (u64, u64),
        phase: CurrentPhase,
        bug: Option<Bug>,
        random: &mut Random,
    ) -> User {
        let world = ClientWorld::new(host.clone(), seed, bug);
        let world = if random.one_in(3) { world.at(Distance::random(random)) } else { world };
        User::connect_with(options(servers, world, random), host, number, phase).await
    }

    async fn connect_with(options: Options, host: Host, number: u64, phase: CurrentPhase) -> User {
        let client = loop {
            match Client::connect(options.clone()).await {
                Ok(client) => break client,
                Err(_) => sleep(Duration::from_millis(200)).await,
            }
        };
        let serial = u64::from(host.id) << 32;
        let recorder = host.network.recorder();
        User { client, recorder, phase, number, serial, host }
    }

    /// Returns the index of this user within its process.
    fn index(&self) -> u64 {
        self.serial >> 24 & 0xff
    }

    /// Returns the ID of this user among the users of all processes.
    fn holder(&self) -> u64 {
        self.serial >> 24
    }

    /// Returns the current session ID, or 0 if there is no session.
    fn session(&self) -> i64 {
        self.client.session().map_or(0, |own| own.id)
    }

    fn now_ms(&self) -> u64 {
        self.host.network.now_ms()
    }

    /// Runs `check`, and records a violation if it fails.
    fn check<T>(&self, check: impl FnOnce(&mut Checks) -> Result<T, String>) -> Option<T> {
        self.recorder.check(check)
    }

    /// Records a violation with the given message.
    fn report(&self, message: String) {
        self.check(|_| Err::<(), _>(message));
    }

    /// Records that this user currently believes it holds a share of `resource`.
    fn check_held(&self, resource: &str, share: Share, token: i64) {
        let (holder, now_ms) = (self.holder(), self.now_ms());
        self.check(|checks| {
            checks.recipes.exclusion.check_held(resource, share, (token, holder), now_ms)
        });
    }

    /// Performs a write that only the holder of `resource` may make. The `write` closure must
    /// submit the operations through the recipe's guarded write method.
    async fn write<W>(&mut self, resource: &str, token: i64, write: impl FnOnce(Vec<MultiOp>) -> W)
    where
        W: Future<Output = Result<Vec<MultiResult>, Error>>,
    {
        self.serial += 1;
        let (serial, path) = (self.serial, format!("{GUARDED}{}", resource.replace('/', "-")));
        let data = [serial.to_be_bytes(), token.to_be_bytes()].concat();
        let set = MultiOp::SetData { path: path.clone(), data: Some(data.into()), version: -1 };
        match write(vec![set]).await {
            Err(error) if error.name() == "NO_NODE" => {
                let (mode, acl) = (CreateMode::Persistent, Acl::open_unsafe());
                let _ = self.client.create(&path, "", mode, &acl).await;
            }
            result => {
                self.check(|checks| checks.outcomes.check_result(serial, result));
            }
        }
    }

    /// Revokes the first claim under `parent`, in name order.
    async fn revoke_first(&self, parent: &str) {
        let Ok((mut names, _)) = self.client.get_children(parent).await else { return };
        names.sort_unstable();
        if let Some(name) = names.first() {
            self.revoke(&format!("{parent}/{name}")).await;
        }
    }

    /// Deletes the claim at `path` if another session owns it. This simulates an operator who
    /// breaks a lock by hand.
    async fn revoke(&self, path: &str) {
        let Ok(Some(stat)) = self.client.exists(path).await else { return };
        let session = self.session();
        if session == stat.ephemeral_owner {
            return;
        }

        // Another user of this session can take the name before the delete is applied. The checks
        // must not mistake that delete for a release.
        self.recorder.with(|checks| checks.recipes.begin_revocation(session, path));
        let deleted = self.client.delete(path, stat.version).await;
        if deleted.is_err_and(|error| error.outcome() == Outcome::NotApplied) {
            self.recorder.with(|checks| checks.recipes.end_revocation(session, path));
        }
    }

    /// Deletes a claim under `parent` together with its fence, if another session owns them.
    async fn revoke_item(&self, parent: &str) {
        let client = self.client.living();
        let Ok((names, _)) = client.get_children(parent).await else { return };
        let Some(fence) = names.iter().filter(|name| name.contains('~')).min() else { return };
        let fence = format!("{parent}/{fence}");
        let Ok(Some(stat)) = client.exists(&fence).await else { return };
        if client.session().is_some_and(|own| own.id != stat.ephemeral_owner) {
            let claim = fence.split('~').next().unwrap_or_default();
            let delete = |path: &str| MultiOp::Delete { path: path.to_owned(), version: -1 };
            let _ = client.multi(vec![delete(&fence), delete(claim)]).await;
        }
    }

    /// Handles an error that a recipe returned during `action`.
    ///
    /// If the session has ended, this method opens a new session. If the connection was lost, this
    /// method waits briefly. Any other error cannot occur on a healthy tree and is reported as a
    /// violation.
    async fn recover(&mut self, action: &str, error: Error) {
        match error.outcome() {
            Outcome::SessionOver => self.renew().await,
            Outcome::MaybeApplied => {}
            Outcome::NotApplied if error.name() == "NOT_CONNECTED" => {}
            Outcome::NotApplied => self.report(format!("unexpected error while {action}: {error}")),
        }
        sleep(Duration::from_millis(50)).await;
    }

    /// Opens a new session if the current one has ended. With `renew_session`, it never has.
    async fn renew(&mut self) {
        while self.client.state().is_final() {
            match self.client.renew().await {
                Ok(client) => self.client = client,
                Err(_) => sleep(Duration::from_millis(200)).await,
            }
        }
    }

    /// Writes to `HEARTBEAT` forever, even after all recipes have been closed.
    async fn write_heartbeats(mut self) {
        loop {
            let result = self.client.set(HEARTBEAT, "", -1).await;
            if result.is_err_and(|error| error.name() == "NO_NODE") {
                let (mode, acl) = (CreateMode::Persistent, Acl::open_unsafe());
                let _ = self.client.create(HEARTBEAT, "", mode, &acl).await;
            }
            self.renew().await;
            sleep(Duration::from_millis(400)).await;
        }
    }

    /// Waits until the run reaches `Phase::Finishing`.
    async fn finishing(&self) {
        self.phase.reached(Phase::Finishing).await;
    }
}
