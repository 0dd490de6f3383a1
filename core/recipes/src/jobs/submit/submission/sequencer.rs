//! The state that all submissions through one queue handle share.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use futures::FutureExt;
use futures::future::join;
use pinfold_client::{Client, Error, ErrorKind, SessionState, Watch};
use pinfold_system::internal::lock;
use tokio::task::JoinSet;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, sleep};

use crate::base::session::{ErrorClass, classify};
use crate::jobs::layout::Layout;
use crate::jobs::model::options::key_policy::KeyPolicy;
use crate::jobs::read::clock::now;
use crate::jobs::record::JobId;
use crate::jobs::submit::submission::admission::Admission;
use crate::jobs::submit::submission::checkpoint::Checkpoint;
use crate::jobs::submit::submission::marker::Markers;
use crate::jobs::submit::submission::order::{KeyOrder, PlaceInLine};

/// The age at which the next submission replaces the checkpoint. This keeps the search after a
/// lost reply short.
const CHECKPOINT_LIFETIME: Duration = Duration::from_secs(1);
/// The age at which a submission waits for a new checkpoint before it sends its jobs. The search
/// after a lost reply reads every job since the checkpoint.
const MAX_CHECKPOINT_AGE: Duration = Duration::from_secs(10);

/// Lets concurrent submissions send their jobs in the order in which they started, and keeps the
/// latest checkpoint of the queue.
#[derive(Debug, Default)]
pub(crate) struct Sequencer {
    /// A fair lock. It is held across a request only if no job may be sent before the reply: until
    /// the queue and the marker exist, and while the room in the queue and the keys are read.
    turn: tokio::sync::Mutex<TurnState>,
    known: Mutex<Option<KnownState>>,
    /// The task that renews the queue's ACL. It is aborted when it is replaced or dropped.
    acl_renewal: Mutex<JoinSet<()>>,
    pub(super) markers: Markers,
    key_order: KeyOrder,
}

/// The latest `NOT_CONNECTED` error of a submission that held the turn. The submissions that were
/// waiting fail with it too. Otherwise each of them would wait for a full connect timeout in turn.
#[derive(Debug)]
struct ConnectFailure {
    error: Error,
    at: Instant,
}

/// The state that belongs to the submission that holds the turn.
#[derive(Debug, Default)]
pub(super) struct TurnState {
    failure: Option<ConnectFailure>,
    /// A watch on the `tasks` znode of the checkpoint, unless the client may not read it.
    watch: Option<Watch>,
    pub(super) admission: Admission,
}

impl TurnState {
    /// Returns `true` if the `tasks` znode may have been replaced by one with another numbering.
    fn may_be_replaced(&mut self, client: &Client) -> bool {
        self.watch.as_mut().is_some_and(|watch| {
            client.state() != SessionState::Connected
                || unconstrained(watch.next()).now_or_never().is_some()
        })
    }

    /// Records the error of a request that was made during the turn.
    pub(super) fn record_error(&mut self, error: &Error) {
        if error.kind() == ErrorKind::NotConnected {
            self.failure = Some(ConnectFailure { error: error.clone(), at: Instant::now() });
        }
    }
}

/// The right to send jobs, which passes to the next submission when it is dropped.
type Turn<'a> = tokio::sync::MutexGuard<'a, TurnState>;

#[derive(Clone, Copy, Debug)]
struct KnownState {
    checkpoint: Checkpoint,
    /// When a submission last began to read a checkpoint.
    requested_at: Instant,
    /// A lower bound on the numbers of all jobs that are sent from now on.
    floor: u64,
}

impl Sequencer {
    fn known(&self) -> MutexGuard<'_, Option<KnownState>> {
        lock(&self.known)
    }

    /// Puts a call after the earlier calls that share one of its `keys`. `policies` has an entry
    /// for each job of the call.
    pub(crate) fn join(&self, keys: Vec<String>, policies: &[KeyPolicy]) -> PlaceInLine<'_> {
        self.key_order.join(keys, if let [only] = policies { Some(*only) } else { None })
    }

    /// Waits for the submissions that started earlier, and returns the latest checkpoint. The
    /// caller must send its first jobs before it drops the guard.
    ///
    /// This method creates the queue's znodes if the queue is new. It also creates them if the
    /// latest checkpoint is `refuted`, which is one after which a create found its parent missing.
    pub(super) async fn take_turn(
        &self,
        client: &Client,
        layout: &Layout,
        refuted: Option<Checkpoint>,
    ) -> Result<(Turn<'_>, Checkpoint), Error> {
        let queued_at = Instant::now();
        // If the task had used up its cooperative budget, `lock` would yield before it joins the
        // lock's queue, and a later submission could overtake this one.
        let mut turn = unconstrained(self.turn.lock()).await;
        if let Some(failure) = turn.failure.as_ref().filter(|failure| failure.at > queued_at) {
            return Err(failure.error.clone());
        }
        let recent = self.known().filter(|known| known.requested_at.elapsed() < MAX_CHECKPOINT_AGE);
        let latest = recent.map(|known| known.checkpoint);
        let is_refuted = latest.is_some() && latest == refuted;
        if let Some(checkpoint) = latest
            && !is_refuted
            && !turn.may_be_replaced(client)
        {
            return Ok((turn, checkpoint));
        }
        // If the lookup of the quota fails, the admission repeats it.
        let quota = turn.admission.find_quota(client, layout);
        let (opened, _) = Box::pin(join(open_watched(client, layout, is_refuted), quota)).await;
        let (checkpoint, watch) = opened.inspect_err(|error| turn.record_error(error))?;
        turn.watch = watch;
        self.store(client, layout, checkpoint);
        Ok((turn, checkpoint))
    }

    /// Returns `true` if the caller should read a new checkpoint. Only one caller is chosen for
    /// each `CHECKPOINT_LIFETIME`.
    pub(super) fn claim_refresh(&self) -> bool {
        let now = Instant::now();
        let mut known = self.known();
        let stale = known.as_mut().filter(|known| now >= known.requested_at + CHECKPOINT_LIFETIME);
        stale.map(|known| known.requested_at = now).is_some()
    }

    /// Stores a new checkpoint, and keeps the queue's ACL fresh for as long as that is usable.
    /// After that, a submission reads both in one round trip.
    pub(super) fn store(&self, client: &Client, layout: &Layout, checkpoint: Checkpoint) {
        let floor = self.floor(&checkpoint);
        *self.known() = Some(KnownState { checkpoint, requested_at: Instant::now(), floor });

        let client = client.clone();
        let layout = layout.clone();
        let mut renewal = JoinSet::new();
        renewal
            .spawn(async move { layout.keep_acl_fresh(&client, sleep(MAX_CHECKPOINT_AGE)).await });
        *lock(&self.acl_renewal) = renewal;
    }

    /// Returns a lower bound on the number of a job that is sent now to the queue that
    /// `checkpoint` describes. Numbers start over if a queue is deleted and recreated.
    pub(super) fn floor(&self, checkpoint: &Checkpoint) -> u64 {
        let known = self.known().filter(|known| known.is_same_queue(checkpoint));
        known.map_or(0, |known| known.floor).max(checkpoint.next_number())
    }

    /// Records that `job` was created in the queue that `checkpoint` describes.
    pub(super) fn record(&self, checkpoint: &Checkpoint, job: &JobId) {
        if let Some(known) = self.known().as_mut().filter(|known| known.is_same_queue(checkpoint)) {
            known.floor = known.floor.max(job.sequence().saturating_add(1));
        }
    }
}

impl KnownState {
    fn is_same_queue(&self, checkpoint: &Checkpoint) -> bool {
        self.checkpoint.jobs.czxid == checkpoint.jobs.czxid
    }
}

/// Reads a checkpoint, after creating the queue's znodes if the queue is new. Returns once jobs
/// may be sent with the checkpoint's numbering.
pub(super) async fn open_queue(client: &Client, layout: &Layout) -> Result<Checkpoint, Error> {
    let mut checkpoint = Checkpoint::read(client, layout).await?;
    if checkpoint.is_queue_missing {
        layout.prepare(client).await?;
        checkpoint = Checkpoint::read(client, layout).await?;
    }
    wait_for_numbering(client, &checkpoint).await;
    Ok(checkpoint)
}

/// Opens the queue like [`open_queue`], and also returns a watch on its `tasks` znode. If the queue
/// `is_incomplete`, its missing znodes are created first.
async fn open_watched(
    client: &Client,
    layout: &Layout,
    mut is_incomplete: bool,
) -> Result<(Checkpoint, Option<Watch>), Error> {
    loop {
        if is_incomplete {
            layout.prepare(client).await?;
        }
        // The watch comes first, so that it reports any replacement after the checkpoint.
        let watched = client.exists_watch(&layout.jobs());
        let checkpoint = Checkpoint::read(client, layout).await?;
        let watch = match watched.await {
            Ok((Some(_), watch)) if !checkpoint.is_queue_missing => Some(watch),
            Ok(_) => {
                is_incomplete = true;
                continue;
            }
            Err(error) if classify(&error) == ErrorClass::Rejected => None,
            Err(error) => return Err(error),
        };
        wait_for_numbering(client, &checkpoint).await;
        return Ok((checkpoint, watch));
    }
}

async fn wait_for_numbering(client: &Client, checkpoint: &Checkpoint) {
    let delay = checkpoint.numbering().delay(now(client));
    if !delay.is_zero() {
        sleep(delay).await;
    }
}
