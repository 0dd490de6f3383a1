//! The znode that proves which of a submitter's requests the servers have applied.
//!
//! Every request is a multi that also advances the marker's version, and fails unless all earlier
//! requests were applied. The version is therefore the number of applied requests. After the first
//! request that was not applied, the submitter continues with a new marker.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::ErrorCode::{BadVersion, NoAuth, NoNode};
use pinfold_client::{Client, Error, MultiOp, MultiResult};
use pinfold_system::internal::lock;
use tokio::task::coop::unconstrained;
use tokio::time::Instant;

use crate::base::bulk;
use crate::base::owned_znode::OwnedZnode;
use crate::base::session::{ErrorClass, classify};
use crate::base::znode::none_if_missing;
use crate::jobs::layout::Layout;

/// How long a submitter does without a marker after an ACL or a quota has denied it one.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(60);
/// The number of requests after which a marker is replaced, long before its version wraps.
const MAX_REQUESTS: i32 = 1 << 30;

/// The current marker of a queue handle.
#[derive(Debug, Default)]
pub(super) struct Markers(tokio::sync::Mutex<Current>);

#[derive(Debug, Default)]
struct Current {
    marker: Option<Arc<Marker>>,
    refused_at: Option<Instant>,
}

impl Markers {
    /// Returns the marker for the next request of `client`, and creates one if necessary. Returns
    /// `None` if the client may not have one.
    pub(super) async fn get(
        &self,
        client: &Client,
        layout: &Layout,
    ) -> Result<Option<Arc<Marker>>, Error> {
        let mut current = unconstrained(self.0.lock()).await;
        let retired = current.marker.take_if(|marker| {
            marker.client != *client || marker.is_retired.load(Ordering::Relaxed)
        });
        if retired.is_some_and(|marker| marker.is_denied.load(Ordering::Relaxed)) {
            current.refused_at = Some(Instant::now());
        }
        let is_refused = current.refused_at.is_some_and(|at| at.elapsed() < REFUSAL_LIFETIME);
        if current.marker.is_none() && !is_refused {
            match Box::pin(Marker::create(client, layout)).await {
                Ok(marker) => current.marker = Some(Arc::new(marker)),
                Err(error) if classify(&error) == ErrorClass::Rejected => {
                    tracing::debug!(%error, "cannot create a marker; submitting without one");
                    current.refused_at = Some(Instant::now());
                }
                Err(error) => return Err(error),
            }
        }
        Ok(current.marker.clone())
    }
}

#[derive(Debug)]
pub(super) struct Marker {
    client: Client,
    znode: OwnedZnode,
    /// The number of requests that have been sent.
    sent: Mutex<i32>,
    /// Whether further requests need another marker.
    is_retired: AtomicBool,
    /// Whether the client's own default ACL does not let it write the marker.
    is_denied: AtomicBool,
    /// The marker's last known state. The lock lets one read serve all lost requests.
    findings: tokio::sync::Mutex<Findings>,
}

#[derive(Debug, Default)]
struct Findings {
    /// The version that was last read.
    applied: i32,
    /// Whether a delete at that version has been sent, whose reply may have been lost.
    is_deleting: bool,
    /// The verdict on all later requests, once it is final.
    rest: Option<Verdict>,
}

/// The outcome of a request, according to its marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Applied,
    /// The request was not applied, and never will be.
    NotApplied,
    /// The marker has disappeared. The request may have been applied before, but cannot be now.
    Settled,
    /// The marker could not be read or deleted.
    Open,
}

/// A request's marker, and the version that the request expects it to have.
#[derive(Debug)]
pub(super) struct Stamp {
    marker: Arc<Marker>,
    version: i32,
}

impl Marker {
    async fn create(client: &Client, layout: &Layout) -> Result<Marker, Error> {
        let creator = layout.creator(client).await?;
        Ok(Marker {
            client: client.clone(),
            znode: creator.create_owned(client, &layout.submitters()).await?,
            sent: Mutex::default(),
            is_retired: AtomicBool::new(false),
            is_denied: AtomicBool::new(false),
            findings: tokio::sync::Mutex::default(),
        })
    }

    /// Sends `ops` in one multi, whose first operation advances the marker.
    pub(super) fn send(
        self: &Arc<Self>,
        ops: Vec<MultiOp>,
    ) -> (Stamp, impl Future<Output = Result<Vec<MultiResult>, Error>> + use<>) {
        // The lock keeps the order of the versions and that of the requests the same.
        let mut sent = lock(&self.sent);
        let version = *sent;
        *sent += 1;
        if *sent == MAX_REQUESTS {
            self.retire();
        }
        let advance = MultiOp::set(self.znode.path(), Bytes::new(), version);
        let ops = std::iter::once(advance).chain(ops).collect();
        (Stamp { marker: self.clone(), version }, bulk::multi_in_order(&self.client, ops))
    }

    fn retire(&self) {
        self.is_retired.store(true, Ordering::Relaxed);
    }

    /// Reads the version. If the request that expects `version` has not been applied, this also
    /// deletes the marker, so that the request cannot arrive later.
    async fn examine(
        &self,
        client: &Client,
        version: i32,
        known: &mut Findings,
    ) -> Result<(), Error> {
        let path = self.znode.path();
        let synced = client.sync(path);
        let stat = client.exists(path);
        none_if_missing(synced.await)?;
        let Some(stat) = stat.await? else {
            self.retire();
            // In a later session, the marker may also have expired after a further request.
            let was_deleted = known.is_deleting && *client == self.client;
            known.rest = Some(if was_deleted { Verdict::NotApplied } else { Verdict::Settled });
            return Ok(());
        };
        known.applied = stat.version;
        known.is_deleting = version >= stat.version;
        if known.is_deleting {
            self.retire();
            match client.delete(path, stat.version).await {
                Ok(()) => known.rest = Some(Verdict::NotApplied),
                Err(error) if error.is(BadVersion) || error.is(NoNode) => known.is_deleting = false,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

impl Stamp {
    /// Finds out whether the request was applied. `client` may belong to a later session.
    pub(super) async fn verdict(&self, client: &Client) -> Result<Verdict, Error> {
        let mut known = self.marker.findings.lock().await;
        loop {
            match known.rest {
                _ if self.version < known.applied => return Ok(Verdict::Applied),
                Some(verdict) => return Ok(verdict),
                None => {}
            }
            match self.marker.examine(client, self.version, &mut known).await {
                Err(error) if classify(&error) == ErrorClass::Rejected => return Ok(Verdict::Open),
                examined => examined?,
            }
        }
    }

    /// Retires the marker after the request has failed with `error` and was not applied. Returns
    /// `true` if the marker was the only reason.
    pub(super) fn on_failure(&self, error: &Error) -> bool {
        let is_marker = error.op_index() == Some(0);
        if is_marker && error.is(NoAuth) {
            self.marker.is_denied.store(true, Ordering::Relaxed);
        }
        self.marker.retire();
        is_marker && (error.is(BadVersion) || error.is(NoNode) || error.is(NoAuth))
    }
}
