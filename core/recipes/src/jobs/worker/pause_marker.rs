//! Ties the pause marker of a generated worker ID to the worker's session.
//!
//! A marker is persistent, so that it also pauses later workers with the same ID. A generated ID is
//! never used again, so its worker makes the marker ephemeral. The marker then disappears with the
//! worker, even after a crash.

use pinfold_client::{Client, Error, MultiOp};

use crate::base::session::{ErrorClass, classify};
use crate::jobs::layout::Layout;

/// Replaces the marker of `worker` with an ephemeral one, if it exists and is persistent.
pub(crate) async fn adopt(client: &Client, layout: &Layout, worker: &str) -> Result<(), Error> {
    let path = &layout.paused_worker(worker);
    if client.exists(path).await?.is_none_or(|stat| stat.ephemeral_owner != 0) {
        return Ok(());
    }
    let creator = layout.creator(client).await?;
    let delete = MultiOp::Delete { path: path.to_owned(), version: -1 };
    write(client, vec![delete, creator.ephemeral_op(path)]).await
}

/// Creates the marker of `worker` again, after it was deleted with its previous session.
pub(super) async fn restore(client: &Client, layout: &Layout, worker: &str) -> Result<(), Error> {
    let creator = layout.creator(client).await?;
    write(client, vec![creator.ephemeral_op(&layout.paused_worker(worker))]).await
}

/// Deletes the marker at `path`, because its worker has stopped.
pub(super) async fn remove(client: &Client, path: &str) -> Result<(), Error> {
    write(client, vec![MultiOp::Delete { path: path.to_owned(), version: -1 }]).await
}

/// Applies `ops`. A rejection is ignored: an operator has changed the marker in the meantime, or
/// the worker may not change it.
async fn write(client: &Client, ops: Vec<MultiOp>) -> Result<(), Error> {
    match client.multi(ops).await {
        Err(error) if classify(&error) != ErrorClass::Rejected => Err(error),
        _ => Ok(()),
    }
}
