//! The parent znode of a lock queue: its creation, its removal, and a semaphore's permits.
//!
//! Deleting an empty parent is safe at any time. The server rejects the delete if a contender has
//! joined, and a contender that finds the parent missing creates it again. Fencing tokens are
//! zxids, so they keep growing although the sequence numbers restart.

use bytes::Bytes;
use pinfold_client::ErrorCode::{BadVersion, NoNode, NodeExists, NotEmpty, Unimplemented};
use pinfold_client::{Client, CreateMode, Error};

use crate::base::retry::Backoff;
use crate::base::session::{claim_lost, invalid_argument};
use crate::base::znode::{create_missing_path, create_with_parents};
use crate::lock::sequence;

/// How often a contender creates a missing parent before it fails. The parent only disappears
/// again if another contender joins and leaves in the meantime.
const MAX_RECREATIONS: usize = 100;

/// The znode under which the contenders of one queue are created.
#[derive(Clone, Debug, Default)]
pub(crate) struct Parent {
    pub(crate) path: String,
    removes_when_empty: bool,
}

impl Parent {
    pub(crate) fn new(path: &str, removes_when_empty: bool) -> Parent {
        Parent { path: path.to_owned(), removes_when_empty }
    }

    /// Calls `create`, which creates a child. If the parent is missing, creates it and tries again.
    pub(crate) async fn create_child<T, F>(
        &self,
        client: &Client,
        create: impl Fn() -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        for _ in 0..MAX_RECREATIONS {
            match create().await {
                Err(error) if error.is(NoNode) => self.create(client).await?,
                outcome => return outcome,
            }
        }
        create().await
    }

    async fn create(&self, client: &Client) -> Result<(), Error> {
        if self.removes_when_empty {
            // The server deletes an empty container, also if its last contender has crashed.
            match create_with_parents(client, &self.path, &Bytes::new(), CreateMode::Container)
                .await
            {
                Err(error) if error.is(NodeExists) => return Ok(()),
                // ZooKeeper 3.4 has no containers.
                Err(error) if error.is(Unimplemented) => {}
                outcome => return outcome.map(drop),
            }
        }
        create_missing_path(client, &self.path).await
    }

    /// Removes or resets the parent, as needed, after the contender at `child` has left.
    pub(crate) async fn clean_up(&self, client: &Client, child: &str) {
        if !self.removes_when_empty {
            return sequence::reset_if_needed(client, &self.path, child).await;
        }
        if let Err(error) = client.delete(&self.path, -1).await
            && !error.is(NotEmpty)
            && !error.is(NoNode)
        {
            // The lock has been released, so this is no failure of the release.
            tracing::info!(%error, "cannot remove the znode of an unused lock");
        }
    }
}

/// Verifies that all clients of the semaphore at `path` agree on `permits`. The first client
/// stores the number.
pub(crate) async fn check_permits(
    client: &Client,
    path: &str,
    permits: usize,
) -> Result<(), Error> {
    let mut backoff = Backoff::new();
    loop {
        match try_check_permits(client, path, permits.to_string()).await {
            // Another client stored its number first.
            Err(error) if error.is(BadVersion) => {}
            Err(error) if error.is(NoNode) => {
                return Err(claim_lost(path, "the contender's znode and its parent were removed"));
            }
            Err(error) => backoff.retry_on_disconnect(client, error).await?,
            Ok(()) => return Ok(()),
        }
    }
}

async fn try_check_permits(client: &Client, path: &str, permits: String) -> Result<(), Error> {
    let (data, stat) = client.get(path).await?;
    if data.is_empty() {
        return client.set(path, permits, stat.version).await.map(drop);
    }
    if data == permits {
        return Ok(());
    }
    let stored = String::from_utf8_lossy(&data);
    Err(invalid_argument(format!(
        "cannot use the semaphore with {permits} permits: it was created with {stored:?}; to \
         change the number, stop all its clients, and then delete its znode"
    ))
    .with_path(path))
}
