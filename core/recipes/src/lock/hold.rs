//! The handle that represents an acquired lock, permit, claim or leadership.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use pinfold_client::ErrorCode::{BadVersion, NoNode};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::internal::bind_writes;
use pinfold_client::{Client, Error, MultiOp, MultiResult};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::guard::Guard;
use crate::base::retry::retry_on_disconnect;
use crate::base::session::claim_lost;
use crate::base::znode::none_if_missing;
use crate::lock::claim::EphemeralClaim;
use crate::lock::contender::Contender;

/// How long work may take to return after it has been told to stop.
pub(crate) const STOP_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// The reason that a dismissed leader receives.
pub const DISMISSED: &str = "the candidate is stopping";

/// The reason that the remaining references to a released hold receive.
pub(super) const RELEASED: &str = "released";

/// An acquired lock, semaphore permit, claim or leadership.
///
/// The hold lasts until it is released, dropped or lost.
#[derive(Debug)]
#[must_use = "dropping the hold releases it immediately"]
pub struct Hold {
    kind: Kind,
    pub(crate) client: Client,
    path: String,
    token: i64,
    pub(super) guard: Arc<Guard>,
    /// Why the leader's work has given up a term that was not lost.
    pub(super) failure: Arc<OnceLock<String>>,
    /// Why the holder was told to stop, although it keeps its znode.
    dismissal: watch::Sender<Option<&'static str>>,
    /// The time of the first write after the dismissal.
    finishing_since: OnceLock<Instant>,
    /// The number of [`WriteExtension`]s.
    extensions: Arc<AtomicUsize>,
}

/// The value that owns the hold's znode. Dropping it deletes the znode.
#[derive(Debug)]
enum Kind {
    Contender(Contender),
    Ephemeral(EphemeralClaim),
}

/// A view of a [`Hold`] that does not keep it from being released.
#[derive(Clone, Debug)]
pub(crate) struct HoldStatus {
    guard: Weak<Guard>,
    dismissal: watch::Receiver<Option<&'static str>>,
    loss: watch::Receiver<Option<String>>,
    failure: Arc<OnceLock<String>>,
    extensions: Arc<AtomicUsize>,
}

/// Keeps the period in which a dismissed holder may still write from starting, until it is dropped.
#[derive(Debug)]
pub(crate) struct WriteExtension(Arc<AtomicUsize>);

impl Drop for WriteExtension {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl HoldStatus {
    pub(crate) fn of(hold: &Hold) -> HoldStatus {
        HoldStatus {
            guard: Arc::downgrade(&hold.guard),
            dismissal: hold.dismissal.subscribe(),
            loss: hold.guard.loss(),
            failure: hold.failure.clone(),
            extensions: hold.extensions.clone(),
        }
    }

    pub(crate) fn is_held(&self) -> bool {
        self.guard.upgrade().is_some_and(|guard| guard.is_held())
            && self.dismissal.borrow().is_none()
    }

    /// Returns `true` if the hold was lost or released. Any other dismissal keeps the rivals out.
    pub(super) fn is_lost(&self) -> bool {
        !self.guard.upgrade().is_some_and(|guard| guard.is_held())
            || *self.dismissal.borrow() == Some(RELEASED)
    }

    /// Waits until the hold is lost or released, and returns the reason.
    pub(super) async fn wait_for_loss(&self) -> String {
        let mut loss = self.loss.clone();
        let reason = loss.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
        reason.unwrap_or_else(|| RELEASED.to_owned())
    }

    /// Waits until the hold is dismissed or dropped.
    pub(super) async fn wait_for_dismissal(&self) {
        drop(self.dismissal.clone().wait_for(Option::is_some).await);
    }

    pub(super) fn extend_writes(&self) -> WriteExtension {
        self.extensions.fetch_add(1, Ordering::Relaxed);
        WriteExtension(self.extensions.clone())
    }

    /// Returns why the hold has ended, unless it was released on purpose.
    pub(super) fn loss(&self) -> Option<String> {
        self.loss.borrow().clone().or_else(|| self.failure.get().cloned())
    }
}

impl Hold {
    fn new(kind: Kind, client: Client, path: String, token: i64, guard: Guard) -> Hold {
        Hold {
            kind,
            client,
            path,
            token,
            guard: Arc::new(guard),
            failure: Arc::default(),
            dismissal: watch::Sender::new(None),
            finishing_since: OnceLock::new(),
            extensions: Arc::default(),
        }
    }

    pub(crate) fn from_contender(contender: Contender) -> Hold {
        let client = contender.client.clone();
        let (path, token) = contender.znode();
        let path = path.to_owned();
        let guard = Guard::start(&client, &path, token);
        Hold::new(Kind::Contender(contender), client, path, token, guard)
    }

    pub(crate) fn from_claim(mut claim: EphemeralClaim) -> Hold {
        claim.bound_writes = Some(bind_writes(&claim.client));
        let client = claim.client.clone();
        let path = claim.path.clone();
        let token = claim.token();
        let guard = Guard::start_all(&client, vec![claim.fence.clone(), path.clone()], token);
        Hold::new(Kind::Ephemeral(claim), client, path, token, guard)
    }

    /// Returns the fencing token, which is greater than that of every previous holder.
    pub fn token(&self) -> i64 {
        self.token
    }

    /// Returns the path of the znode that represents this hold.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Returns a check operation to include in a multi. If this hold has ended, the check makes the
    /// multi fail, even if this process has not noticed the loss yet.
    ///
    /// For an item of a queue, the check names a second znode, because the next consumer reuses
    /// [`Hold::path`]. If an operator deletes only the znode at that path, the check passes until
    /// this client has noticed the deletion. Pinfold's consumers wait for that, but kazoo's do not.
    pub fn check(&self) -> MultiOp {
        let path = match &self.kind {
            _ if is_planted(&self.client, Failpoint::GuardByReusedName) => &self.path,
            Kind::Contender(_) => &self.path,
            Kind::Ephemeral(claim) => &claim.fence,
        };
        MultiOp::Check { path: path.clone(), version: -1 }
    }

    /// Returns the operations that guard a write.
    fn checks(&self) -> Vec<MultiOp> {
        let check = |path: &str, version| MultiOp::Check { path: path.to_owned(), version };
        match &self.kind {
            _ if is_planted(&self.client, Failpoint::CommitWithoutCheck) => vec![check("/", -1)],
            Kind::Contender(_) => vec![self.check()],
            Kind::Ephemeral(claim) => vec![self.check(), check(&claim.path, claim.version)],
        }
    }

    /// Returns `true` if the holder may continue working, based on the local monotonic clock.
    ///
    /// An Apache ZooKeeper server that is partitioned from its leader keeps responding for up to
    /// `tickTime` times `syncLimit`. This can then return `true` although another client is already
    /// the holder, and only writes that use [`Hold::write`] or [`Hold::check`] are safe.
    pub fn is_held(&self) -> bool {
        self.guard.is_held() && self.dismissal.borrow().is_none()
    }

    /// Waits until the holder must stop working, and returns the reason.
    ///
    /// If the client loses contact, this completes before the server can grant the hold to another
    /// client. After the loss, every call returns immediately. This method is cancel safe.
    pub async fn lost(&self) -> String {
        let mut dismissal = self.dismissal.subscribe();
        tokio::select! {
            biased;
            reason = self.guard.lost() => reason,
            Ok(reason) = dismissal.wait_for(Option::is_some) => {
                reason.unwrap_or_default().to_owned()
            }
        }
    }

    /// Tells the holder to stop as if the hold were lost, but keeps its znode.
    pub(crate) fn dismiss(&self, reason: &'static str) {
        self.dismissal.send_modify(|first| _ = first.get_or_insert(reason));
    }

    /// Returns a future that does not borrow the hold, and yields the reason of its dismissal. It
    /// yields `None` if the hold is dropped first.
    pub(super) fn dismissed(&self) -> impl Future<Output = Option<&'static str>> + Send + use<> {
        let mut dismissal = self.dismissal.subscribe();
        async move { *dismissal.wait_for(Option::is_some).await.ok()? }
    }

    /// Ends the hold although its znode may still exist. Later writes fail.
    pub(crate) fn report_loss(&self, reason: String) {
        self.guard.report_loss(reason);
    }

    /// Returns what the work of a `run` holds, for the log.
    pub(super) fn subject(&self) -> &'static str {
        match self.kind {
            Kind::Contender(_) => "leadership",
            Kind::Ephemeral(_) => "item",
        }
    }

    /// Applies `ops` atomically, provided that the hold is still valid.
    ///
    /// The hold is checked in the same multi. The check is not included in the results, and an
    /// error's operation index refers to `ops`.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` if the hold has ended. Also fails if the server rejects one of the
    /// operations or the session ends.
    ///
    /// Returns `CONNECTION_LOSS` if the connection drops, or if no server responds before the hold
    /// is lost. The write is not retried, and may have been applied.
    pub async fn write(&self, ops: Vec<MultiOp>) -> Result<Vec<MultiResult>, Error> {
        // A dismissed holder may store the result of a step of any length. However, work that only
        // ends when a write fails must end too.
        let dismissal = *self.dismissal.borrow();
        if let Some(reason) = dismissal
            && self.extensions.load(Ordering::Relaxed) == 0
            && self.finishing_since.get_or_init(Instant::now).elapsed() >= STOP_GRACE_PERIOD
        {
            let holder = if matches!(self.kind, Kind::Contender(_)) { "leader" } else { "owner" };
            tracing::warn!(
                path = self.path,
                "rejected a write, because the {holder} has kept writing for {} s after a stop",
                STOP_GRACE_PERIOD.as_secs()
            );
            return Err(claim_lost(&self.path, reason));
        }
        if !self.guard.is_held() {
            return Err(claim_lost(&self.path, "the lock or claim is no longer held"));
        }

        // The local check cannot rule out a loss before the request arrives, so the server checks
        // again. Its checks come first, so that a loss takes precedence over an error in `ops`.
        let mut guarded = self.checks();
        let offset = guarded.len();
        guarded.extend(ops);
        match self.guard.await_write(self.client.multi(guarded)).await {
            Ok(mut results) => Ok(results.split_off(offset)),
            Err(error) => Err(self.handle_write_error(error, offset)),
        }
    }

    /// Converts the error of a multi that starts with `checks` checks of this hold, and reports the
    /// loss if one of them shows that the hold has ended.
    fn handle_write_error(&self, error: Error, checks: usize) -> Error {
        let Some(index) = error.op_index() else { return error };
        if index < checks && matches!(error.kind(), Protocol(NoNode | BadVersion)) {
            self.guard.report_loss(format!("{} was removed", self.path));
            return claim_lost(&self.path, "the holder's znode was removed or replaced");
        }
        error.with_op_index(index.checked_sub(checks))
    }

    /// Releases the hold. On success, the next waiting client can acquire it.
    ///
    /// # Errors
    /// Returns an error if the session ends, which also releases the hold.
    pub async fn release(mut self) -> Result<(), Error> {
        // A `HoldStatus` must see the end before a rival can.
        self.dismiss(RELEASED);
        self.guard.stop();
        match &mut self.kind {
            Kind::Contender(contender) => contender.withdraw().await,
            Kind::Ephemeral(claim) => claim.withdraw().await,
        }
    }

    /// Returns the operations that delete this hold's znodes. They fail if the hold has ended.
    pub(crate) fn delete_ops(&self) -> Vec<MultiOp> {
        match &self.kind {
            Kind::Contender(_) => vec![MultiOp::Delete { path: self.path.clone(), version: -1 }],
            Kind::Ephemeral(claim) => claim.delete_ops(),
        }
    }

    /// Returns a future like [`Hold::lost`] that does not borrow the hold, and ignores a dismissal.
    pub(crate) fn lost_owned(&self) -> impl Future<Output = String> + Send + use<> {
        self.guard.lost_owned()
    }

    /// Consumes the hold after the caller has deleted its znode.
    pub(crate) fn mark_deleted(mut self) {
        self.guard.stop();
        if let Kind::Ephemeral(claim) = &mut self.kind {
            claim.mark_deleted();
        }
    }
}

/// Releases a hold, even if its work or a write in flight still has a reference to it. The session
/// orders the release after that write.
///
/// # Errors
/// Returns the errors of [`Hold::release`].
pub async fn release_shared_claim(hold: Arc<Hold>) -> Result<(), Error> {
    let shared = match Arc::try_unwrap(hold) {
        Ok(hold) => return hold.release().await,
        Err(shared) => shared,
    };
    shared.dismiss(RELEASED);
    shared.guard.stop();
    match &shared.kind {
        Kind::Ephemeral(claim) => claim.delete_znodes().await,
        // The name is never reused, so the last reference can safely delete it again.
        Kind::Contender(_) => {
            let Hold { client, path, .. } = &*shared;
            none_if_missing(retry_on_disconnect(client, || client.delete(path, -1)).await).map(drop)
        }
    }
}
