//! Gives the znodes of a queue the queue's ACL, unless the client has a default ACL.
//!
//! The queue's ACL is that of `<root>/tasks`, or that of the root until `tasks` exists. While
//! the root is missing, its nearest ancestor stands in for it. The creates name that ACL, because
//! Apache ZooKeeper lets no znode inherit one.
//!
//! A server sends no event when an ACL changes, so a client that creates znodes reads the ACL again
//! once its copy is older than [`QUEUE_ACL_LIFETIME`]. To keep that read off a job's path, workers,
//! leading masters and recent submitters renew their copy before it expires.
//!
//! A client that cannot copy the ACL of a private queue gets no [`Creator`], because its znodes
//! would be open to everyone. Only the outcomes that a worker already owes are still stored.

mod model;
mod verdict;

use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture, Shared, WeakShared, join};
use pinfold_client::ErrorCode::NoAuth;
use pinfold_client::internal::{InheritedAcl, has_default_acl};
use pinfold_client::{Client, Error};
use pinfold_system::internal::lock;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use self::model::{Found, Model, read_ancestor, read_own};
use self::verdict::AclVerdict;
use super::{Creator, Layout};

/// How long a client creates znodes with its copy of a queue's ACL before it reads the ACL again.
pub const QUEUE_ACL_LIFETIME: Duration = Duration::from_secs(3);

/// The age at which [`Layout::renew_acl`] renews a copy. The reply has the rest of the copy's
/// lifetime to arrive.
const RENEWAL_AGE: Duration = Duration::from_secs(2);

/// The copy of a queue's ACL that the clones of one [`Layout`] share.
#[derive(Debug, Default)]
pub(super) struct QueueAcl {
    inherited: Arc<InheritedAcl>,
    state: Mutex<AclState>,
    /// The message of the refusal, if new znodes would be more open than the queue.
    exposure: watch::Sender<Option<String>>,
}

/// A read of the ACL. Its error comes with the session in which it occurred.
type Read = BoxFuture<'static, Result<(), (Client, Error)>>;

#[derive(Debug, Default)]
struct AclState {
    /// When the copy arrived, or `None` if it must not be used again.
    read_at: Option<Instant>,
    /// The read that concurrent callers share.
    read: Option<WeakShared<Read>>,
    /// The last ACL that has been checked with the server, and the verdict.
    checked: Option<(Found, AclVerdict)>,
    /// Whether the last read found no root.
    is_root_missing: bool,
}

impl Layout {
    /// Returns the creator of the queue's znodes. Reads the ACL first if the copy has expired.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the znodes would be more open than the queue. Also fails if the
    /// connection is lost or the session ends.
    pub(crate) async fn creator(&self, client: &Client) -> Result<Creator, Error> {
        let creator = self.probe_creator(client).await?;
        self.refusal().map_or(Ok(creator), Err)
    }

    /// Returns the creator of [`Layout::creator`], or `None` if that would send a request or fail.
    pub(crate) fn try_creator(&self, client: &Client) -> Option<Creator> {
        let is_ready = !self.is_acl_stale(client) && self.refusal().is_none();
        is_ready.then(|| Creator::new(self.acl.inherited.clone()))
    }

    /// Returns the layout for the outcome of a job that a worker already holds. If the client can
    /// no longer copy the queue's ACL, that outcome gets the last one that it could.
    pub(crate) fn for_outcome(&self) -> Layout {
        Layout { is_for_outcome: true, ..self.clone() }
    }

    /// Waits until a renewal shows that the client can no longer copy the queue's ACL.
    pub(crate) async fn wait_for_refusal(&self) -> Error {
        let mut exposure = self.acl.exposure.subscribe();
        loop {
            if let Some(error) = self.refusal() {
                return error;
            }
            // The sender lives as long as `self`.
            drop(exposure.changed().await);
        }
    }

    fn refusal(&self) -> Option<Error> {
        if self.is_for_outcome {
            return None;
        }
        let message = self.acl.exposure.borrow().clone()?;
        Some(Error::new(NoAuth, message).with_path(self.root()))
    }

    /// Returns a creator for a znode that the same multi deletes, and that can expose nothing.
    pub(crate) async fn probe_creator(&self, client: &Client) -> Result<Creator, Error> {
        self.refresh_acl(client).await?;
        Ok(Creator::new(self.acl.inherited.clone()))
    }

    /// Returns the creator for a pause or a limit, which uses the queue's ACL even if the client
    /// has a default ACL. A pause that the masters and workers cannot read would have no effect.
    pub(crate) async fn control_creator(&self, client: &Client) -> Result<Creator, Error> {
        match self.find_own_acl(client).await? {
            (_, Found::Acl(acl)) => Ok(Creator::with_acl(&acl)),
            _ => self.creator(client).await,
        }
    }

    /// Runs `work`, and renews the copy of the ACL meanwhile. If the copy has expired, its read
    /// shares a round trip with the first request of `work`.
    pub(crate) fn keep_acl_fresh<T>(
        &self,
        client: &Client,
        work: impl Future<Output = T>,
    ) -> impl Future<Output = T> {
        // Without the box, the returned future would be twice the size of `work`.
        let work = Box::pin(work);
        async move {
            tokio::select! {
                biased;
                never = self.renew_acl(client) => match never {},
                output = work => output,
            }
        }
    }

    /// Keeps reading the ACL shortly before the copy expires.
    pub(crate) async fn renew_acl(&self, client: &Client) -> Infallible {
        if has_default_acl(client) {
            return std::future::pending().await;
        }
        loop {
            let read_at = self.state().read_at;
            if let Some(read_at) = read_at.filter(|at| at.elapsed() < RENEWAL_AGE) {
                sleep_until(read_at + RENEWAL_AGE).await;
                continue;
            }
            // A call that joined a read during an outage would share its earlier connect timeout.
            if client.state().is_connected() {
                // After a failure the copy expires, and the next create reads the ACL itself.
                drop(self.join_read(client).await);
            }
            sleep(RENEWAL_AGE).await;
        }
    }

    fn is_acl_stale(&self, client: &Client) -> bool {
        !has_default_acl(client)
            && self.state().read_at.is_none_or(|at| at.elapsed() >= QUEUE_ACL_LIFETIME)
    }

    /// Reads the ACL if the copy has expired.
    pub(crate) async fn refresh_acl(&self, client: &Client) -> Result<(), Error> {
        while self.is_acl_stale(client) {
            match self.join_read(client).await {
                Err((reader, _)) if reader != *client => {}
                outcome => return outcome.map_err(|(_, error)| error),
            }
        }
        Ok(())
    }

    /// Makes the next update read the ACL.
    pub(super) fn expire_acl(&self) {
        self.state().read_at = None;
    }

    fn state(&self) -> MutexGuard<'_, AclState> {
        lock(&self.acl.state)
    }

    /// Returns the read that is in progress, or starts one.
    fn join_read(&self, client: &Client) -> Shared<Read> {
        let mut state = self.state();
        state.read.as_ref().and_then(WeakShared::upgrade).unwrap_or_else(|| {
            let layout = self.clone();
            let client = client.clone();
            let read = async move {
                let outcome = layout.read_acl(&client).await;
                layout.state().read = None;
                outcome.map_err(|error| (client, error))
            };
            let read = read.boxed().shared();
            state.read = read.downgrade();
            read
        })
    }

    async fn read_acl(&self, client: &Client) -> Result<(), Error> {
        let (model, found) = self.find_acl(client).await?;
        // A hidden ACL may have changed, so that the client can now create znodes.
        let known = self.state().checked.clone();
        let known = known.filter(|checked| {
            checked.0 == found && *checked != (Found::Hidden, AclVerdict::Default)
        });
        let verdict = match &known {
            Some((_, verdict)) => Some(*verdict),
            None => verdict::check(client, &model, &found, self.root()).await?,
        };
        let exposure = match verdict {
            Some(AclVerdict::Exposed(obstacle)) => Some(obstacle.explain(&model)),
            _ => None,
        };
        if exposure.is_none() {
            // Even the default is named, or the server would choose an ACL that was not checked.
            self.acl.inherited.set(match (&found, verdict) {
                (Found::Acl(acl), Some(AclVerdict::Inherit) | None) => acl,
                _ => &client.options().default_acl,
            });
        }
        self.acl.exposure.send_if_modified(|known| std::mem::replace(known, exposure) != *known);

        let mut state = self.state();
        state.is_root_missing = matches!(model, Model::Ancestor(_));
        // Another client can create the queue at any moment.
        state.read_at = (!state.is_root_missing).then(Instant::now);
        state.checked = verdict.map(|verdict| (found, verdict));
        Ok(())
    }

    /// Returns the znode that has the queue's ACL, and that ACL.
    async fn find_acl(&self, client: &Client) -> Result<(Model, Found), Error> {
        let read = || read_ancestor(client, &self.root);
        // If the root was missing, the ancestors are read in the same round trip.
        let of_ancestor = OptionFuture::from(self.state().is_root_missing.then(read));
        let (own, of_ancestor) = join(self.find_own_acl(client), of_ancestor).await;
        match (own?, of_ancestor) {
            ((_, Found::Missing), Some(of_ancestor)) => of_ancestor,
            ((_, Found::Missing), None) => read().await,
            ((path, found), _) => Ok((Model::Own(path), found)),
        }
    }

    /// Returns the path and the ACL of `tasks`, or those of the root if `tasks` is missing.
    async fn find_own_acl(&self, client: &Client) -> Result<(String, Found), Error> {
        let jobs = self.jobs();
        // Until the queue is known to exist, the root's ACL is read in the same round trip.
        let may_be_new = {
            let state = self.state();
            state.checked.is_none() || state.is_root_missing
        };
        let of_root = OptionFuture::from(may_be_new.then(|| read_own(client, self.root())));
        let (of_jobs, of_root) = join(read_own(client, &jobs), of_root).await;
        Ok(match (of_jobs?, of_root) {
            (Found::Missing, Some(found)) => (self.root().to_owned(), found?),
            (Found::Missing, None) => {
                (self.root().to_owned(), read_own(client, self.root()).await?)
            }
            (found, _) => (jobs, found),
        })
    }
}
