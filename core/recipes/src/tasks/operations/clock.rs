//! Wall-clock time according to the servers.
//!
//! The queue uses the servers' clock, so the clocks of submitters, masters and workers do not need
//! to agree. A client sees that clock only in the timestamps of its own writes, and extrapolates in
//! between. Its estimate is therefore wrong from a step of the servers' clock until its next write.

pub(crate) mod poller;

use bytes::Bytes;
use pinfold_client::ErrorCode::NoNode;
use pinfold_client::{Acl, Client, CreateMode, Error, MultiOp};

use crate::base::retry::retry_on_disconnect;
use crate::base::session::unique_id;
use crate::tasks::layout::Layout;

/// Returns the servers' time in milliseconds since the Unix epoch. The client learns this time when
/// it creates a znode. Until then, this function uses the local clock.
pub(crate) fn now(client: &Client) -> i64 {
    client.server_ms().unwrap_or_else(|| client.wall_ms())
}

/// Fetches the servers' time if the client has not learned it yet.
pub(crate) async fn ensure_server_time(client: &Client, layout: &Layout) {
    if client.server_ms().is_none() {
        refresh_server_time(client, layout).await;
    }
}

/// Fetches the servers' time, and retries after a disconnect.
///
/// Returns `false` if the server rejects the request or the session has ended. The client then
/// keeps its previous estimate or uses the local clock.
pub(crate) async fn refresh_server_time(client: &Client, layout: &Layout) -> bool {
    let fetched = retry_on_disconnect(client, || fetch_server_time(client, layout)).await;
    fetched.inspect_err(|error| tracing::debug!(%error, "cannot fetch the servers' time")).is_ok()
}

/// Creates, sets and deletes a znode in one multi.
///
/// The reply to the set includes the time in every ZooKeeper release. Because the multi is atomic,
/// dropping this future leaves no znode behind.
async fn fetch_server_time(client: &Client, layout: &Layout) -> Result<(), Error> {
    let path = format!("{}/clock-{}", layout.progress(), unique_id(client));
    let create = MultiOp::Create {
        path: path.clone(),
        data: Some(Bytes::new()),
        mode: CreateMode::Ephemeral,
        acl: Acl::client_default(),
        ttl_ms: 0,
    };
    let set = MultiOp::SetData { path: path.clone(), data: Some(Bytes::new()), version: -1 };
    let ops = vec![create, set, MultiOp::Delete { path, version: -1 }];
    match client.multi(ops).await {
        // The queue's znodes do not exist yet. Creating them also reveals the servers' time.
        Err(error) if error.is(NoNode) => layout.prepare(client).await,
        outcome => outcome.map(drop),
    }
}
