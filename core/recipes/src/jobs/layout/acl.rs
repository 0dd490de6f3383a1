//! Gives the znodes of a queue the queue's ACL, unless the client has a default ACL.
//!
//! The queue's ACL is that of `<root>/tasks`, or that of the root until `tasks` exists. A server
//! sends no event when an ACL changes, so a client that creates znodes reads the ACL again once its
//! copy is older than [`QUEUE_ACL_LIFETIME`]. To keep that read off a job's path, workers,
//! leading masters and recent submitters renew their copy before it expires.
//!
//! A client that cannot copy the ACL of a private queue gets no [`Creator`], because its znodes
//! would be open to everyone. Only the outcomes that a worker already owes are still stored.

use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture, Shared, WeakShared, join};
use pinfold_client::ErrorCode::{BadVersion, ConnectionLoss, InvalidAcl, NoAuth, ThrottledOp};
use pinfold_client::internal::{InheritedAcl, has_default_acl};
use pinfold_client::{Acl, Client, Error, MultiOp, Outcome, Perms};
use pinfold_system::internal::lock;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::{Creator, Layout};
use crate::base::session::{ErrorClass, classify};
use crate::base::znode::{is_copyable, parent};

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
    /// The reason why new znodes would be more open than the queue, if they would.
    exposure: watch::Sender<Option<&'static str>>,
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
}

/// The result of reading an ACL.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Found {
    Acl(Vec<Acl>),
    /// The client may not read the ACL, or may not see its password hashes.
    Hidden,
    /// The client may not see the ACL's password hashes, but everyone may use the znode.
    Public,
    Missing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AclVerdict {
    Inherit,
    /// The client's default is no more open than the queue, or the client cannot create znodes.
    Default,
    /// The client's default exposes its znodes, for the given reason.
    Exposed(&'static str),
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
        let reason = (*self.acl.exposure.borrow())?;
        let message = format!(
            "the znodes that this client creates in the queue would be open to everyone, because \
             {reason}, or set default_acl (PINFOLD_DEFAULT_ACL)"
        );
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
        match self.find_acl(client).await? {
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
            None => self.check(client, &model, &found).await?,
        };
        let exposure = match verdict {
            Some(AclVerdict::Exposed(reason)) => Some(reason),
            _ => None,
        };
        if exposure.is_none() {
            // Even the default is named, or the server would choose an ACL that was not checked.
            self.acl.inherited.set(match (&found, verdict) {
                (Found::Acl(acl), Some(AclVerdict::Inherit) | None) => acl,
                _ => &client.options().default_acl,
            });
        }
        self.acl.exposure.send_if_modified(|known| std::mem::replace(known, exposure) != exposure);

        let mut state = self.state();
        // Another client can create the queue at any moment.
        state.read_at = (found != Found::Missing).then(Instant::now);
        state.checked = verdict.map(|verdict| (found, verdict));
        Ok(())
    }

    /// Returns the znode that has the queue's ACL, and that ACL.
    async fn find_acl(&self, client: &Client) -> Result<(String, Found), Error> {
        // Until the queue is known to exist, the root's ACL is read in the same round trip.
        let may_be_new = matches!(self.state().checked, None | Some((Found::Missing, _)));
        let of_root = OptionFuture::from(may_be_new.then(|| read(client, self.root())));
        let (of_jobs, of_root) = join(read(client, &self.jobs()), of_root).await;
        Ok(match of_jobs? {
            Found::Missing => match of_root {
                Some(found) => (self.root().to_owned(), found?),
                None => (self.root().to_owned(), read(client, self.root()).await?),
            },
            found => (self.jobs(), found),
        })
    }

    /// Decides whether the client can inherit the ACL of the znode `model`. Returns `None` if the
    /// server cannot tell now, for example because a quota is full.
    async fn check(
        &self,
        client: &Client,
        model: &str,
        found: &Found,
    ) -> Result<Option<AclVerdict>, Error> {
        let default = &client.options().default_acl;
        let reason = match found {
            Found::Missing => return check_ancestors(client, self.root()).await.map(Some),
            Found::Public => return Ok(Some(AclVerdict::Default)),
            Found::Acl(acl) if acl == default || acl.is_empty() => {
                return Ok(Some(AclVerdict::Default));
            }
            Found::Acl(acl) => match try_acl(client, model, acl).await? {
                Some(error) if error.is(BadVersion) => return Ok(Some(AclVerdict::Inherit)),
                Some(error) if error.is(InvalidAcl) && is_public(acl) => {
                    return Ok(Some(AclVerdict::Default));
                }
                Some(error) if error.is(NoAuth) => {
                    "the queue's ACL would not let the client use them; grant it cdrwa there"
                }
                Some(error) if error.is(InvalidAcl) => {
                    "the server rejects a copy of the queue's ACL; correct that ACL"
                }
                _ => return Ok(None),
            },
            Found::Hidden => "the client may not copy the queue's ACL; grant it cdrwa there",
        };

        // The default ACL exposes nothing if the client may not create and use a znode with it.
        for parent in [model, self.root()] {
            if !try_acl(client, parent, default).await?.is_some_and(|error| error.is(NoAuth)) {
                return Ok(Some(AclVerdict::Exposed(reason)));
            }
        }
        Ok(Some(AclVerdict::Default))
    }
}

/// Returns `true` if `acl` lets everyone use a znode, so that an open one exposes nothing more.
fn is_public(acl: &[Acl]) -> bool {
    let public = acl.iter().filter(|entry| entry.id.scheme == "world");
    public.fold(Perms::ADMIN, |perms, entry| perms | entry.perms) & Perms::ALL == Perms::ALL
}

async fn read(client: &Client, path: &str) -> Result<Found, Error> {
    match client.get_acl(path).await {
        Ok((acl, _)) if is_copyable(&acl) => Ok(Found::Acl(acl)),
        Ok((acl, _)) if is_public(&acl) => Ok(Found::Public),
        Ok(_) => Ok(Found::Hidden),
        Err(error) if error.is(NoAuth) => Ok(Found::Hidden),
        Err(error) if error.is(ThrottledOp) => Err(error),
        // The caller's own request reports an invalid path.
        Err(error) if classify(&error) == ErrorClass::Rejected => Ok(Found::Missing),
        Err(error) => Err(error),
    }
}

/// Checks whether a new `root` would be open although its nearest ancestor is private.
async fn check_ancestors(client: &Client, root: &str) -> Result<AclVerdict, Error> {
    let is_readable = |entry: &Acl| entry.id.scheme == "world" && entry.perms & Perms::READ != 0;
    let mut path = root;
    while path != "/" {
        path = parent(path);
        match read(client, path).await? {
            Found::Missing => continue,
            Found::Acl(acl) if acl.is_empty() || acl.iter().any(is_readable) => break,
            Found::Public => break,
            _ => {}
        }
        let denial = try_acl(client, path, &client.options().default_acl).await?;
        if denial.is_some_and(|error| error.is(NoAuth)) {
            break;
        }
        return Ok(AclVerdict::Exposed(
            "a new root does not inherit the ACL of its parent; create the root with an ACL first",
        ));
    }
    Ok(AclVerdict::Default)
}

/// Creates and uses a child of `parent` with `acl`, in a multi that is sure to fail, and returns
/// the rejection. It is `BAD_VERSION` if the server has allowed every operation.
///
/// Only the server knows whether the client is a super user, and which entries match it.
async fn try_acl(client: &Client, parent: &str, acl: &[Acl]) -> Result<Option<Error>, Error> {
    let probe = format!("{}/acl-probe", parent.trim_end_matches('/'));
    let child = format!("{probe}/child");
    let creator = Creator::with_acl(acl);
    let ops = vec![
        creator.persistent_op(probe.clone(), Bytes::new()),
        MultiOp::set(&probe, "", -1),
        creator.persistent_op(child.clone(), Bytes::new()),
        MultiOp::delete(&child, -1),
        MultiOp::check(&probe, i32::MAX),
    ];
    match client.multi(ops).await {
        Err(error) if error.is(ConnectionLoss) => Err(error.with_outcome(Outcome::NotApplied)),
        Err(error) if classify(&error) != ErrorClass::Rejected => Err(error),
        outcome => Ok(outcome.err()),
    }
}
