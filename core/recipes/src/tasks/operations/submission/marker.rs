//! The znode that proves which of a submitter's requests the servers have applied.
//!
//! Every request is a multi that also writes its serial number to the marker. A session's requests
//! are applied in order, so a request whose number exceeds the marker's has not been applied.
//! Deleting the marker then makes sure that it never will be.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::ErrorCode::{BadVersion, NoAuth, NoNode};
use pinfold_client::{Client, Error, MultiOp, MultiResult};
use tokio::task::coop::unconstrained;
use tokio::time::Instant;

use crate::base::bulk;
use crate::base::owned_znode::OwnedZnode;
use crate::base::session::{ErrorClass, classify};
use crate::tasks::layout::Layout;

/// How long a submitter does without a marker after an ACL or a quota has denied it one.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(60);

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
        let retired = current.marker.take_if(|it| it.client != *client || it.end.get().is_some());
        if retired.is_some_and(|marker| marker.end.get() == Some(&End::Denied)) {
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
    /// The serial number of the last request that was sent.
    sent: Mutex<u64>,
    /// Set once the marker must not be used for further requests.
    end: OnceLock<End>,
    /// The outcome of deleting the marker, which all lost requests share.
    fence: tokio::sync::OnceCell<Fence>,
}

#[derive(Debug, PartialEq, Eq)]
enum End {
    Deleted,
    /// The client's own default ACL does not let it write the marker.
    Denied,
}

/// What a marker proves once it has been deleted.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fence {
    /// The request with this number was applied. No later one was, or will be.
    After(u64),
    /// No further request will be applied. The marker was missing, so the last one is unknown.
    Unnumbered,
    /// The marker could not be deleted.
    Open,
}

/// A request's serial number, and the marker to which it writes that number.
#[derive(Debug)]
pub(super) struct Stamp {
    marker: Arc<Marker>,
    pub(super) serial: u64,
}

impl Marker {
    async fn create(client: &Client, layout: &Layout) -> Result<Marker, Error> {
        Ok(Marker {
            client: client.clone(),
            znode: OwnedZnode::create(client, &layout.submitters(), encode_serial(0)).await?,
            sent: Mutex::default(),
            end: OnceLock::new(),
            fence: tokio::sync::OnceCell::new(),
        })
    }

    /// Sends `ops` in one multi, whose first operation writes the next serial number.
    pub(super) fn send(
        self: &Arc<Self>,
        ops: Vec<MultiOp>,
    ) -> (Stamp, impl Future<Output = Result<Vec<MultiResult>, Error>> + use<>) {
        // The lock keeps the order of the numbers and that of the requests the same.
        let mut sent = self.sent.lock().unwrap_or_else(PoisonError::into_inner);
        *sent += 1;
        let (path, data) = (self.znode.path().to_owned(), Some(encode_serial(*sent)));
        let write = MultiOp::SetData { path, data, version: -1 };
        let reply = bulk::multi_in_order(&self.client, std::iter::once(write).chain(ops).collect());
        (Stamp { marker: self.clone(), serial: *sent }, reply)
    }

    /// Deletes the marker at the version that was read, so that the number read is the last one.
    async fn delete(&self, client: &Client) -> Result<Fence, Error> {
        let path = self.znode.path();
        loop {
            let (synced, read) = (client.sync(path), client.get(path));
            let attempt = async {
                synced.await?;
                let (data, stat) = read.await?;
                client.delete(path, stat.version).await?;
                Ok::<_, Error>(str::from_utf8(&data).ok().and_then(|text| text.parse().ok()))
            };
            return match attempt.await {
                Ok(last) => Ok(last.map_or(Fence::Unnumbered, Fence::After)),
                Err(error) if error.is(BadVersion) => continue,
                Err(error) if error.is(NoNode) => Ok(Fence::Unnumbered),
                Err(error) if classify(&error) == ErrorClass::Rejected => Ok(Fence::Open),
                Err(error) => Err(error),
            };
        }
    }
}

impl Stamp {
    /// Deletes the marker, unless that has been done. `client` may belong to a later session.
    pub(super) async fn fence(&self, client: &Client) -> Result<Fence, Error> {
        let _ = self.marker.end.set(End::Deleted);
        self.marker.fence.get_or_try_init(|| self.marker.delete(client)).await.copied()
    }

    /// Returns `true` if the request failed only because of its marker, which is then retired.
    pub(super) fn is_cause_of(&self, error: &Error) -> bool {
        let end = match error.op_index() {
            Some(0) if error.is(NoNode) => End::Deleted,
            Some(0) if error.is(NoAuth) => End::Denied,
            _ => return false,
        };
        let _ = self.marker.end.set(end);
        true
    }
}

/// Encodes a number with a fixed width, so that writing it needs no room in a quota.
fn encode_serial(serial: u64) -> Bytes {
    format!("{serial:020}").into()
}
