//! Sets the ACL of a subtree while other clients create and delete its znodes.
//!
//! A znode that is created after its parent was listed, but before the parent's ACL is set,
//! inherits the old ACL. The parent's `pzxid` reveals such children, so only a parent whose
//! children have changed is listed again.

use std::collections::HashSet;
use std::time::Duration;

use futures::{StreamExt, stream};
use pinfold_client::{Acl, Client, ErrorCode, Stat};
use pinfold_recipes::internal::QUEUE_ACL_LIFETIME;

use super::copy::parent;
use super::{BATCH_SIZE, list_with_stats, text};
use crate::commands::Failure;
use crate::output::Progress;

/// The time that is allowed for a create to arrive after its client has chosen the ACL.
const TRANSIT_TIME: Duration = Duration::from_secs(1);

/// The number of changed parents that are listed at once. Each can have a batch of requests in
/// flight.
const MAX_LISTINGS: usize = 16;

/// Znodes with the stats of their listings. A parent comes before its children.
type Listing = Vec<(String, Stat)>;

/// Sets the ACL of `root` and its descendants.
///
/// The clients of a task queue keep creating znodes with the queue's previous ACL for a short time.
/// If the subtree has a queue that is in use, a second pass covers those znodes.
pub(super) async fn set(client: &Client, root: &str, acl: &[Acl]) -> Result<(), Failure> {
    let mut change = AclChange { client, root, acl, done: Vec::new(), unlisted: None };
    change.cover(list(client, root).await?).await?;
    if change.has_queue_in_use() {
        change.cover_late_znodes().await?;
    }
    if let Some(path) = change.unlisted {
        crate::print_error(format_args!(
            "warning: the new ACL does not let this client list {}, so znodes that were created \
             during the command may have the old ACL; repeat it as the super user",
            text::line(&path)
        ));
    }
    Ok(())
}

async fn list(client: &Client, root: &str) -> Result<Listing, Failure> {
    client.sync(root).await?;
    list_with_stats(client, root, |_| true, &Progress::counting("listing znodes", None)).await
}

struct AclChange<'a> {
    client: &'a Client,
    root: &'a str,
    acl: &'a [Acl],
    /// The znodes that have the new ACL, or have been deleted.
    done: Listing,
    /// The first znode that had to be listed again, and could not be.
    unlisted: Option<String>,
}

/// A znode whose children changed between its listing and the change of its ACL.
struct ChangedParent {
    path: String,
    /// The zxid of the last change of its children under the old ACL.
    pzxid: i64,
}

impl AclChange<'_> {
    /// Sets the ACL of the `listed` znodes, and of all that inherit their old ACLs meanwhile.
    async fn cover(&mut self, mut listed: Listing) -> Result<(), Failure> {
        while !listed.is_empty() {
            let changed = self.set_listed(&listed).await?;
            let missed = self.list_missed(&changed, &listed).await?;
            self.done.extend(std::mem::replace(&mut listed, missed));
        }
        Ok(())
    }

    fn has_queue_in_use(&self) -> bool {
        self.done.iter().any(|(path, _)| path.ends_with("/tasks"))
            && self.done.iter().any(|(_, stat)| stat.is_ephemeral())
    }

    /// Waits until a queue's clients use the new ACL, and covers what they have created until then.
    async fn cover_late_znodes(&mut self) -> Result<(), Failure> {
        let waiting = Progress::timing("waiting for the queue's clients to read the new ACL");
        tokio::time::sleep(QUEUE_ACL_LIFETIME + TRANSIT_TIME).await;
        drop(waiting);
        let mut created = match list(self.client, self.root).await {
            // The new ACL excludes this client.
            Err(Failure::AtPath(path, error))
                if path == self.root && error.is(ErrorCode::NoAuth) =>
            {
                self.unlisted = Some(path);
                return Ok(());
            }
            listed => listed?,
        };
        let done: HashSet<_> = self.done.iter().map(|(path, stat)| (path, stat.czxid)).collect();
        created.retain(|(path, stat)| !done.contains(&(path, stat.czxid)));
        self.cover(created).await
    }

    /// Sets the ACL of each listed znode that still exists.
    async fn set_listed(&self, listed: &Listing) -> Result<Vec<ChangedParent>, Failure> {
        let progress = Progress::counting("setting ACLs", Some(listed.len()));
        let mut changed = Vec::new();
        for batch in listed.chunks(BATCH_SIZE) {
            let pending: Vec<_> =
                batch.iter().map(|(path, _)| self.client.set_acl(path, self.acl, -1)).collect();
            for ((path, before), response) in batch.iter().zip(pending) {
                match response.await {
                    Ok(Stat { pzxid, num_children: 1.., .. }) if pzxid != before.pzxid => {
                        changed.push(ChangedParent { path: path.clone(), pzxid });
                    }
                    Ok(_) => {}
                    Err(error) if error.is(ErrorCode::NoNode) && path != self.root => {}
                    Err(error) => return Err(Failure::AtPath(path.clone(), error)),
                }
            }
            progress.add(batch.len());
        }
        Ok(changed)
    }

    /// Lists the subtrees that have inherited the old ACL of a changed parent.
    async fn list_missed(
        &mut self,
        changed: &[ChangedParent],
        listed: &Listing,
    ) -> Result<Listing, Failure> {
        let mut missed = Vec::new();
        if changed.is_empty() {
            return Ok(missed);
        }
        // A listed path got the new ACL after its parent, even if its znode had been recreated.
        let known: HashSet<&str> = listed.iter().map(|(path, _)| path.as_str()).collect();
        let client = self.client;
        let mut listings = stream::iter(changed)
            .map(|parent| parent.list_missed(client, &known))
            .buffered(MAX_LISTINGS);
        while let Some(listing) = listings.next().await {
            match listing {
                Err(Failure::AtPath(_, error)) if error.is(ErrorCode::NoNode) => {}
                Err(Failure::AtPath(path, error)) if error.is(ErrorCode::NoAuth) => {
                    self.unlisted.get_or_insert(path);
                }
                listing => missed.extend(listing?),
            }
        }
        Ok(missed)
    }
}

impl ChangedParent {
    /// Lists the subtree of each child that was created under the old ACL and is not `known`.
    ///
    /// Later children have inherited the new ACL, so a busy writer cannot prolong the command.
    async fn list_missed(
        &self,
        client: &Client,
        known: &HashSet<&str>,
    ) -> Result<Listing, Failure> {
        let is_new = |path: &str| !known.contains(path);
        let mut listing = list_with_stats(client, &self.path, is_new, &Progress::default()).await?;
        // The listing is depth-first, so each child is followed by its descendants.
        let mut is_missed = false;
        listing.retain(|(path, stat)| {
            if *path != self.path && parent(path) == self.path {
                is_missed = stat.czxid <= self.pzxid;
            }
            is_missed
        });
        Ok(listing)
    }
}
