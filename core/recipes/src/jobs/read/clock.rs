//! Wall-clock time according to the servers.
//!
//! The queue uses the servers' clock, so the clocks of submitters, masters and workers do not need
//! to agree. A client sees that clock only in the timestamps of its own writes, and extrapolates in
//! between. Its estimate is therefore wrong from a step of the servers' clock until its next write.

pub(crate) mod poller;

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::ErrorCode::NoNode;
use pinfold_client::{Client, Error, MultiOp};

use crate::base::retry::retry_on_disconnect;
use crate::base::session::unique_id;
use crate::jobs::layout::Layout;

/// Returns the servers' time in milliseconds since the Unix epoch. The client learns this time when
/// it creates a znode. Until then, this function uses the local clock.
pub(crate) fn now(client: &Client) -> i64 {
    client.server_ms().unwrap_or_else(|| client.wall_ms())
}

/// Calls [`read_server_time`] if the client has not learned the servers' time yet.
pub(crate) async fn ensure_server_time(client: &Client, layout: &Layout) {
    if client.server_ms().is_none() {
        read_server_time(client, layout).await;
    }
}

/// Fetches the servers' time like [`refresh_server_time`], but does not create the queue.
pub(crate) async fn read_server_time(client: &Client, layout: &Layout) {
    is_fetched(retry_on_disconnect(client, || fetch_server_time(client, layout)).await);
}

/// Fetches the servers' time, and retries after a disconnect. Creates the queue if it is missing.
///
/// Returns `false` if the server rejects the request or the session has ended. The client then
/// keeps its previous estimate or uses the local clock.
pub(crate) async fn refresh_server_time(client: &Client, layout: &Layout) -> bool {
    let fetch = || async {
        match fetch_server_time(client, layout).await {
            // Creating the queue's znodes also reveals the servers' time.
            Err(error) if error.is(NoNode) => layout.prepare(client).await,
            outcome => outcome,
        }
    };
    is_fetched(retry_on_disconnect(client, fetch).await)
}

fn is_fetched(fetched: Result<(), Error>) -> bool {
    fetched.inspect_err(|error| tracing::debug!(%error, "cannot fetch the servers' time")).is_ok()
}

/// Creates, sets and deletes a znode in one multi.
///
/// The reply to the set includes the time in every ZooKeeper release. Because the multi is atomic,
/// dropping this future leaves no znode behind.
async fn fetch_server_time(client: &Client, layout: &Layout) -> Result<(), Error> {
    let creator = layout.probe_creator(client).await?;
    let path = format!("{}/clock-{}", layout.progress(), unique_id(client));
    let create = creator.ephemeral_op(&path);
    let set = MultiOp::SetData { path: path.clone(), data: Some(Bytes::new()), version: -1 };
    let ops = vec![create, set, MultiOp::Delete { path, version: -1 }];
    client.multi(ops).await.map(drop)
}

/// Converts a duration to the unit and the type of the servers' time, saturating on overflow.
pub(crate) fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
