//! Skips the sequence numbers that a discarded history may have issued.
//!
//! Clients parse a sequence number as a 32-bit integer, so it cannot follow the clock as a zxid
//! does. A restore instead advances every counter by an amount that grows with the age of the data
//! and never uses more than half of the remaining numbers. Because it grows, a second restore of
//! the same data also skips numbers that were issued after the first.
//!
//! The counters themselves move, so servers of every release issue the same numbers. A `Stat` hides
//! the advance until the znode's children change (see [`Node::creations_shown`]).

use arcstr::ArcStr;

use super::record::Skip;
use crate::initial::{CONFIG, ROOT};
use crate::machine::StateMachine;
use crate::node::{Node, Owner};
use crate::snapshot::Snapshot;

/// The count for data of age 0. It covers bursts, and differences between clocks.
const MIN_SKIP: i32 = 1_000_000;
/// The age at which a restore skips a quarter of the remaining numbers.
const DAY_MS: i128 = 86_400_000;

impl StateMachine {
    /// Returns how many sequence numbers to skip if this state is restored at the time `wall_ms`.
    /// `written_ms` is the time of its last entry, if that is known.
    pub fn sequences_to_skip(&self, written_ms: Option<i64>, wall_ms: i64) -> i32 {
        let last_modified = || self.snapshot().nodes().map(|(_, node)| node.mtime_ms).max();
        let written_ms = written_ms.or_else(last_modified).unwrap_or(0);
        let age_ms = i128::from(wall_ms.saturating_sub(written_ms).max(0));
        // Every restore advances the root, so its counter shows how much earlier ones have used.
        let used = self.tree.get(ROOT).map_or(0, |root| root.creations.max(0));
        let room = i128::from(((i32::MAX - used) / 2 - 2 * MIN_SKIP).max(0));
        MIN_SKIP + (room * age_ms / (age_ms + DAY_MS)) as i32
    }

    /// Returns the first zxid after the latest restore, or 0 if there has been none.
    pub fn restore_zxid(&self) -> i64 {
        self.restores.skips.last().map_or(0, |skip| skip.zxid)
    }

    /// Advances the sequence counters of all znodes by `count`, without changing their `Stat`.
    pub fn skip_sequences(&mut self, count: i32) {
        self.advance_counters(count);
        self.hide_skip(Skip { zxid: self.last_zxid.saturating_add(1), count });
    }

    /// Advances the counters for a restore that replaces `live`, and returns the common count.
    /// Every counter also ends above its value in `live`.
    pub(super) fn skip_sequences_of(&mut self, live: &Snapshot, wall_ms: i64) -> i32 {
        let issued = live.nodes().filter_map(|(path, node)| {
            i32::try_from(node.counter().checked_sub(self.tree.get(path)?.counter())?).ok()
        });
        let issued = issued.max().unwrap_or(0).min(i32::MAX / 2);
        let count = self.sequences_to_skip(None, wall_ms).max(issued + MIN_SKIP);
        self.advance_counters(count);
        for (path, live) in live.nodes() {
            let is_behind =
                |node: &Node| has_counter(path, node) && node.counter() <= live.counter();
            if self.tree.get(path).is_some_and(is_behind) {
                self.tree.update(path, |node| {
                    if live.has_wide_counter() {
                        node.version = live.version;
                        node.mzxid = node.czxid;
                    }
                    node.creations = live.creations;
                    skip(node, MIN_SKIP);
                });
            }
        }
        count
    }

    fn advance_counters(&mut self, count: i32) {
        for path in self.paths() {
            if self.tree.get(&path).is_some_and(|node| has_counter(&path, node)) {
                self.tree.update(&path, |node| skip(node, count));
            }
        }
    }

    /// Records `skip`, and hides it from the `Stat` of every znode.
    pub(super) fn hide_skip(&mut self, skip: Skip) {
        if skip.count <= 0 {
            return;
        }
        self.restores.skips.push(skip);
        for path in self.paths() {
            self.tree.update(&path, |node| node.skipped = self.restores.skipped(node));
        }
    }

    fn paths(&self) -> Vec<ArcStr> {
        self.snapshot().nodes().map(|(path, _)| path.clone()).collect()
    }
}

/// Returns `false` for a znode whose counter must stay as it is. In a container, a counter above 0
/// would mean that it has been used and can be collected.
fn has_counter(path: &str, node: &Node) -> bool {
    match node.owner() {
        Owner::Session(_) => false,
        Owner::Container => node.counter() > 0,
        Owner::None | Owner::Ttl(_) => path != CONFIG,
    }
}

/// Skips `count` numbers of the counter of `node`, or half of those that are left.
fn skip(node: &mut Node, count: i32) {
    let room =
        if node.has_wide_counter() { count } else { i32::MAX.saturating_sub(node.creations) / 2 };
    node.advance_counter(count.min(room));
}
