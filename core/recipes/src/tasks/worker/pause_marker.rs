//! Ties the pause marker of a generated worker ID to the worker's session.
//!
//! A marker is persistent, so that it also pauses later workers with the same ID. A generated ID is
//! never used again, so its worker makes the marker ephemeral. The marker then disappears with the
//! worker, even after a crash.

use bytes::Bytes;
use pinfold_client::{Acl, Client, CreateMode, Error, MultiOp};

use crate::base::session::{ErrorClass, classify};

/// Replaces the marker at `path` with an ephemeral one, if it exists and is persistent.
pub(crate) async fn adopt(client: &Client, path: &str) -> Result<(), Error> {
    if client.exists(path).await?.is_none_or(|stat| stat.ephemeral_owner != 0) {
        return Ok(());
    }
    let delete = MultiOp::Delete { path: path.to_owned(), version: -1 };
    write(client, vec![delete, create_op(path)]).await
}

/// Creates the marker at `path` again, after it was deleted with the worker's previous session.
pub(super) async fn restore(client: &Client, path: &str) -> Result<(), Error> {
    write(client, vec![create_op(path)]).await
}

/// Deletes the marker at `path`, because its worker has stopped.
pub(super) async fn remove(client: &Client, path: &str) -> Result<(), Error> {
    write(client, vec![MultiOp::Delete { path: path.to_owned(), version: -1 }]).await
}

fn create_op(path: &str) -> MultiOp {
    MultiOp::create(path, Bytes::new(), CreateMode::Ephemeral, &Acl::client_default())
}

/// Applies `ops`. A rejection is ignored: an operator has changed the marker in the meantime, or
/// the worker may not change it.
async fn write(client: &Client, ops: Vec<MultiOp>) -> Result<(), Error> {
    match client.multi(ops).await {
        Err(error) if classify(&error) != ErrorClass::Rejected => Err(error),
        _ => Ok(()),
    }
}
