//! Recovery of orphaned jobs when there is no master.
//!
//! A job is orphaned when it is still assigned to a worker that has vanished.

use bytes::Bytes;
use pinfold_client::ErrorCode::{NoNode, NodeExists, QuotaExceeded};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, MultiOp};

use crate::base::session::{ErrorClass, classify};
use crate::base::znode::none_if_unreadable;
use crate::jobs::layout::Layout;
use crate::jobs::record::{DEFAULT_MAX_ATTEMPTS, JobId};
use crate::jobs::settle::reclaim::{Keep, Reclaim, vanished_failure};

/// Returns the orphaned jobs of `worker` to the queue.
///
/// Pass `None` as `since` if the worker has vanished. All of its jobs are then reclaimed, and its
/// `assign/<id>` znode is deleted. If the caller has just registered the worker, pass the czxid of
/// the new registration. Only the assignments that predate this registration are then reclaimed.
pub(super) async fn reclaim_orphans(
    client: &Client,
    layout: &Layout,
    worker: &str,
    since: Option<i64>,
) -> Result<(), Error> {
    let listed = client.get_children(&layout.assignments(worker)).await;
    let Some((names, _)) = none_if_unreadable(listed)? else { return Ok(()) };

    let path = layout.worker(worker);
    let (mut guard, keep) = match since {
        Some(czxid) => (vec![MultiOp::Check { path, version: -1 }], Keep::Since(czxid)),
        // These two operations make a multi fail if the worker is registered.
        None => {
            let creator = layout.creator(client).await?;
            let create = creator.persistent_op(path.clone(), Bytes::new());
            (vec![create, MultiOp::Delete { path, version: -1 }], Keep::Nothing)
        }
    };

    for job in names.iter().filter_map(|name| JobId::parse(name)) {
        let guard = guard.clone();
        let failure = vanished_failure(worker, DEFAULT_MAX_ATTEMPTS);
        let reclaim = Reclaim { client, layout, worker, job: &job, guard, keep, failure };
        match reclaim.run().await {
            // The guard operations failed. Either the vanished worker has registered again, or the
            // caller has lost its own registration.
            Err(error) if matches!(error.kind(), Protocol(NoNode | NodeExists)) => {}
            // The caller tries again later if there is no room.
            Err(error) if classify(&error) == ErrorClass::Rejected && !error.is(QuotaExceeded) => {
                tracing::warn!(%error, worker, task = %job, "cannot reclaim an orphaned job");
            }
            Err(error) => return Err(error),
            Ok(_) => {}
        }
    }

    if since.is_some() {
        return Ok(());
    }
    guard.push(MultiOp::Delete { path: layout.assignments(worker), version: -1 });
    match client.multi(guard).await {
        Err(error) if classify(&error) != ErrorClass::Rejected => Err(error),
        _ => Ok(()),
    }
}
