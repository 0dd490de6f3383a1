//! Detects a source whose history has gone back or has been replaced.
//!
//! Comparing the latest zxid is not enough: a restore moves it forward, and a new ensemble can pass
//! it. We check instead that writes can explain each difference between two reads of a znode.

use std::collections::{BTreeMap, HashMap};

use pinfold_client::{Client, Stat};
use pinfold_recipes::next_sequence;

use crate::commands::Failure;
use crate::commands::text;
use crate::commands::znodes::BATCH_SIZE;
use crate::commands::znodes::copy::{Found, FoundTree, MAX_SEQUENCE, parent};

/// The latest state in which a znode was read.
#[derive(Debug)]
struct Seen {
    stat: Stat,
    /// The sequence numbers that restores had skipped.
    skipped: u32,
}

/// The source's znodes as they were last read.
#[derive(Debug, Default)]
pub(super) struct History(BTreeMap<String, Seen>);

impl History {
    /// Records the znodes that have changed, and forgets those that were `deleted`.
    pub(super) fn update<'a>(
        &mut self,
        changed: &FoundTree,
        deleted: impl IntoIterator<Item = &'a String>,
    ) {
        for path in deleted {
            self.0.remove(path);
        }
        for (path, Found { znode, stat, .. }) in changed {
            // Only a read of the whole tree reports the skip. It lasts until the children change.
            let earlier = self.0.get(path).filter(|seen| seen.stat.pzxid == stat.pzxid);
            let skipped = earlier.map_or(znode.skipped, |seen| seen.skipped);
            self.0.insert(path.clone(), Seen { stat: *stat, skipped });
        }
    }

    /// Records the whole `tree` that was read through `client`, or fails if it does not continue
    /// the history.
    pub(super) async fn replace(
        &mut self,
        client: &Client,
        tree: &FoundTree,
    ) -> Result<(), Failure> {
        let stop = |path: &str, reason: &str| {
            Failure::System(format!(
                "the source {} has lost data or was replaced: {} {reason}; the copy keeps its \
                 data; to make it match this source, run follow again with --overwrite",
                client.options().hosts,
                text::line(path)
            ))
        };
        if let Some((path, reason)) = self.find_contradiction(tree) {
            return Err(stop(path, reason));
        }
        // A znode may have been deleted after its parent was read, so we read the parent again.
        for batch in self.unexplained_losses(tree).chunks(BATCH_SIZE) {
            let pending: Vec<_> = batch.iter().map(|path| client.exists(parent(path))).collect();
            for (path, stat) in batch.iter().zip(pending) {
                if stat.await?.is_some_and(|parent| !self.explains_loss(path, &parent)) {
                    return Err(stop(path, "is missing, although no client has deleted it"));
                }
            }
        }
        self.0.clear();
        self.update(tree, []);
        Ok(())
    }

    /// Returns a znode of `tree` whose state cannot follow from the recorded one, and the reason.
    fn find_contradiction<'a>(&self, tree: &'a FoundTree) -> Option<(&'a str, &'static str)> {
        // The number of children that each znode has gained since it was recorded.
        let mut gained = HashMap::<&str, u32>::new();
        for (path, found) in tree.iter().filter(|(path, _)| *path != "/") {
            if let Some(old) = self.0.get(parent(path))
                && let Some(new) = tree.get(parent(path))
                && (old.stat.pzxid + 1..=new.stat.pzxid).contains(&found.stat.czxid)
            {
                *gained.entry(parent(path)).or_default() += 1;
            }
        }
        tree.iter().find_map(|(path, found)| {
            let gained = gained.get(path.as_str()).copied().unwrap_or(0);
            Some((path.as_str(), contradiction(path, self.0.get(path)?, found, gained)?))
        })
    }

    /// Returns the recorded znodes that `tree` lacks, and whose parent shows no later deletion.
    fn unexplained_losses(&self, tree: &FoundTree) -> Vec<&str> {
        let is_unexplained = |path: &&str| {
            !tree.contains_key(*path)
                && tree
                    .get(parent(path))
                    .is_some_and(|found| !self.explains_loss(path, &found.stat))
        };
        self.0.keys().map(String::as_str).filter(is_unexplained).collect()
    }

    fn explains_loss(&self, path: &str, parent: &Stat) -> bool {
        self.0.get(path).is_none_or(|seen| parent.pzxid > last_write(&seen.stat))
    }
}

fn last_write(stat: &Stat) -> i64 {
    stat.mzxid.max(stat.pzxid)
}

/// Returns the reason why no writes can have turned `seen` into `found`, which has `gained` new
/// children.
fn contradiction(path: &str, seen: &Seen, found: &Found, gained: u32) -> Option<&'static str> {
    let old = &seen.stat;
    let new = &found.stat;
    if (old.czxid, old.ctime) != (new.czxid, new.ctime) {
        let is_recreated = path != "/" && new.czxid > last_write(old);
        return (!is_recreated).then_some("is not the znode that was copied");
    }
    let counter = u64::from(next_sequence(old)) + u64::from(gained);
    if new.mzxid < old.mzxid || new.mzxid == old.mzxid && new.mtime != old.mtime {
        Some("has lost a change of its data")
    } else if new.aversion.wrapping_sub(old.aversion) < 0 {
        Some("has lost a change of its ACL")
    } else if new.pzxid < old.pzxid || u64::from(next_sequence(new)) < counter.min(MAX_SEQUENCE) {
        Some("has lost a change of its children")
    } else if new.pzxid == old.pzxid && found.znode.skipped > seen.skipped {
        Some("was restored from a backup")
    } else {
        None
    }
}
