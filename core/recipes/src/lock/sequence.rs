//! Protects lock queues against the overflow of sequence numbers.
//!
//! The server's sequence counter only increases. After 2^31 - 1 children have been created, every
//! new child gets the same number. A new contender could then sort ahead of the current holder.
//!
//! Recreating the parent znode resets the counter to 0. Once half of the numbers are used, every
//! contender tries to recreate the parent when it leaves the queue. This only succeeds if the
//! parent has no children.

use pinfold_client::{Client, CreateMode, Error, MultiOp};

use crate::base::znode::copyable_acl;

const MAX_SEQUENCE: u32 = i32::MAX as u32;
const RESET_THRESHOLD: u32 = 1 << 30;

fn sequence_number(path: &str) -> u32 {
    let digits = path.len().checked_sub(10).and_then(|start| path.get(start..));
    digits.and_then(|digits| digits.parse().ok()).unwrap_or_default()
}

/// Returns `true` if `path` has the maximum sequence number. Note that this number is not unique,
/// so other znodes can have it too.
pub(crate) fn is_exhausted(path: &str) -> bool {
    sequence_number(path) >= MAX_SEQUENCE
}

/// Recreates `parent` if it is empty and the sequence number in `path` has reached the reset
/// threshold.
pub(crate) async fn reset_if_needed(client: &Client, parent: &str, path: &str) {
    if sequence_number(path) < RESET_THRESHOLD {
        return;
    }
    if let Err(error) = recreate(client, parent).await {
        // The next contender to leave will try again.
        tracing::debug!(
            %error,
            parent,
            "cannot recreate the parent znode to reset its sequence numbers"
        );
    }
}

/// Deletes and recreates `parent` in one multi, so that no client sees it missing.
///
/// This function does nothing if the parent's ACL cannot be copied, or if the parent is ephemeral
/// and so will be deleted when its session ends.
async fn recreate(client: &Client, parent: &str) -> Result<(), Error> {
    let (data, stat) = client.get_nullable(parent).await?;
    let acl = copyable_acl(client, parent).await?;
    let Some(acl) = acl.filter(|_| stat.ephemeral_owner == 0) else { return Ok(()) };
    let path = parent.to_owned();
    let delete = MultiOp::Delete { path: path.clone(), version: stat.version };
    let create = MultiOp::Create { path, data, mode: CreateMode::Persistent, acl, ttl_ms: 0 };
    client.multi(vec![delete, create]).await.map(drop)
}

#[cfg(test)]
mod tests {
    use pinfold_client::{Acl, Options};
    use pinfold_server::embedded::Server;

    use super::*;

    #[test]
    fn maximum_sequence_number_is_exhausted() {
        assert!(is_exhausted("/lock/a-write-2147483647"));
        assert!(
            !is_exhausted("/lock/a-write-2147483646") && !is_exhausted("/lock/a-write-0000000000")
        );
    }

    #[tokio::test]
    async fn empty_parent_is_recreated_at_the_threshold() {
        let server = Server::start().unwrap();
        let client = Client::connect(Options::new(server.address())).await.unwrap();
        let acl = Acl::client_default();
        client.create("/lock", "3", CreateMode::Persistent, &acl).await.unwrap();
        let join = || client.create("/lock/a-", "", CreateMode::EphemeralSequential, &acl);
        assert_eq!(join().await.unwrap().path, "/lock/a-0000000000");
        let at_threshold = "/lock/a-1073741824";
        // The parent is not recreated while it has children.
        reset_if_needed(&client, "/lock", at_threshold).await;
        assert_eq!(join().await.unwrap().path, "/lock/a-0000000001");
        for name in ["a-0000000000", "a-0000000001"] {
            client.delete(&format!("/lock/{name}"), -1).await.unwrap();
        }
        // The parent is not recreated below the threshold.
        reset_if_needed(&client, "/lock", "/lock/a-1073741823").await;
        assert_eq!(client.get_children("/lock").await.unwrap().1.cversion, 4);
        reset_if_needed(&client, "/lock", at_threshold).await;
        assert_eq!(client.get("/lock").await.unwrap().0, "3");
        assert_eq!(join().await.unwrap().path, "/lock/a-0000000000");
    }
}
