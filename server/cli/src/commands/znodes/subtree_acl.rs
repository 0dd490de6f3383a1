//! Sets the ACL of a subtree while other clients create and delete its znodes.

use std::collections::HashSet;
use std::time::Duration;

use pinfold_client::{Acl, Client, ErrorCode, Stat};
use pinfold_recipes::internal::QUEUE_ACL_LIFETIME;

use super::{BATCH_SIZE, list_with_stats};
use crate::commands::Failure;
use crate::output::Progress;

/// The time that is allowed for a create to arrive after its client has chosen the ACL.
const TRANSIT_TIME: Duration = Duration::from_secs(1);

/// Sets the ACL of `root` and its descendants.
///
/// The clients of a task queue keep creating znodes with the queue's previous ACL for a short time.
/// If the subtree has a queue that is in use, a second pass covers those znodes.
pub(super) async fn set(client: &Client, root: &str, acl: &[Acl]) -> Result<(), Failure> {
    let listed = list(client, root).await?;
    set_listed(client, root, &listed, acl).await?;
    let has_queue = listed.iter().any(|(path, _)| path.ends_with("/tasks"));
    if !has_queue || !listed.iter().any(|(_, stat)| stat.is_ephemeral()) {
        return Ok(());
    }
    let waiting = Progress::timing("waiting for the queue's clients to read the new ACL");
    tokio::time::sleep(QUEUE_ACL_LIFETIME + TRANSIT_TIME).await;
    drop(waiting);
    let mut created = match list(client, root).await {
        // The new ACL excludes this client.
        Err(Failure::AtPath(path, error)) if path == root && error.is(ErrorCode::NoAuth) => {
            crate::print_error(format_args!(
                "warning: the new ACL does not let this client list {root}, so znodes that were \
                 created during the command may have the old ACL; repeat it as the super user"
            ));
            return Ok(());
        }
        listed => listed?,
    };
    let done: HashSet<_> = listed.iter().map(|(path, stat)| (path, stat.czxid)).collect();
    created.retain(|(path, stat)| !done.contains(&(path, stat.czxid)));
    set_listed(client, root, &created, acl).await
}

async fn list(client: &Client, root: &str) -> Result<Vec<(String, Stat)>, Failure> {
    client.sync(root).await?;
    list_with_stats(client, root, |_| true, &Progress::counting("listing znodes", None)).await
}

/// Sets the ACL of each listed znode that still exists.
async fn set_listed(
    client: &Client,
    root: &str,
    listed: &[(String, Stat)],
    acl: &[Acl],
) -> Result<(), Failure> {
    let progress = Progress::counting("setting ACLs", Some(listed.len()));
    for batch in listed.chunks(BATCH_SIZE) {
        let pending: Vec<_> = batch.iter().map(|(path, _)| client.set_acl(path, acl, -1)).collect();
        for ((path, _), response) in batch.iter().zip(pending) {
            match response.await {
                Err(error) if error.is(ErrorCode::NoNode) && path != root => {}
                Err(error) => return Err(Failure::AtPath(path.clone(), error)),
                Ok(_) => {}
            }
        }
        progress.add(batch.len());
    }
    Ok(())
}
