//! A model of one session's writes. The model determines which states are valid after a crash.

use std::collections::BTreeMap;
use std::fmt;
use std::mem::take;

use anyhow::{Result, bail, ensure};
use fastrand::Rng;
use pinfold_client::Stat;

/// The typical number of znodes per session. When a session has this many znodes, a create is as
/// likely as a delete.
const TARGET_NODES: usize = 200;

/// A write request. Each one succeeds if all earlier writes of the session were applied.
#[derive(Clone, Debug)]
pub(super) enum Change {
    Create {
        path: String,
        data: String,
        ephemeral: bool,
    },
    Set {
        path: String,
        data: String,
    },
    Delete {
        path: String,
    },
    /// Two creates in one multi.
    Pair {
        first: String,
        second: String,
        data: String,
    },
}

/// The result of a [`Change`], as the client saw it.
#[derive(Clone, Debug)]
pub(super) enum Reply {
    /// The server acknowledged the write. `zxid` is 0 for a delete, whose reply carries none.
    Applied { zxid: i64 },
    /// The connection broke while the write was in flight, so it may or may not have been applied.
    Unknown,
    /// The connection broke before the client sent the write.
    NotSent,
    /// The znode did not exist. This reply is only valid after the crash, because the crash may
    /// have lost the write that created the znode.
    NoNode,
    /// The server returned any other error, which is never valid.
    Rejected(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Node {
    data: String,
    version: i32,
    ephemeral: bool,
}

type Tree = BTreeMap<String, Node>;

/// Counters that accumulate over all sessions and rounds.
#[derive(Debug, Default, serde::Serialize)]
pub(super) struct Totals {
    pub(super) acknowledged: u64,
    /// Number of acknowledged writes that had to wait for the restart.
    acknowledged_late: usize,
    unanswered_present: usize,
    unanswered_absent: usize,
    nodes_read_back: usize,
    ephemerals_kept: usize,
    #[serde(skip)]
    pub(super) highest_zxid: i64,
}

impl fmt::Display for Totals {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (late, applied) = (self.acknowledged_late, self.unanswered_present);
        writeln!(out, "acknowledged writes: {} ({late} after a restart)", self.acknowledged)?;
        writeln!(out, "writes without a reply: {applied} applied, {} not", self.unanswered_absent)?;
        write!(
            out,
            "znodes verified: {} ({} ephemeral)",
            self.nodes_read_back, self.ephemerals_kept
        )
    }
}

#[derive(Debug, Default)]
pub(super) struct Model {
    /// The znodes that were read back at the end of the previous round.
    verified: Tree,
    /// The znodes that will exist if all issued writes are applied.
    expected: Tree,
    changes: Vec<Change>,
    replies: Vec<Reply>,
    counter: u64,
}

impl Model {
    /// Generates a random write below `parent` and records it as issued.
    pub(super) fn next_change(&mut self, parent: &str, random: &mut Rng) -> Change {
        self.counter += 1;
        let data = format!("{}-{}", self.counter, "x".repeat(random.usize(..200)));
        let path = format!("{parent}/n{}", self.counter);
        let should_grow = random.usize(..TARGET_NODES * 2) >= self.expected.len();
        let change = match (random.u32(..10), random.choice(self.expected.keys()).cloned()) {
            (0..=3, Some(existing)) => Change::Set { path: existing, data },
            (_, Some(existing)) if !should_grow => Change::Delete { path: existing },
            (4, _) => Change::Pair { second: format!("{path}-twin"), first: path, data },
            (choice, _) => Change::Create { path, data, ephemeral: choice == 5 },
        };
        apply(&mut self.expected, &change);
        self.changes.push(change.clone());
        change
    }

    /// Records the reply to the oldest write that is still pending.
    pub(super) fn record_reply(&mut self, reply: Reply) {
        self.replies.push(reply);
    }

    /// Checks that `found`, the znodes read back after a crash, is a valid state. These znodes then
    /// become the initial state of the next round.
    ///
    /// Every zxid that was acknowledged in this round must be greater than `floor`.
    pub(super) fn verify(
        &mut self,
        found: BTreeMap<String, (String, Stat)>,
        session: i64,
        floor: i64,
        totals: &mut Totals,
    ) -> Result<()> {
        let mut tree = Tree::new();
        for (path, (data, stat)) in found {
            let (owner, ephemeral) = (stat.ephemeral_owner, stat.ephemeral_owner != 0);
            ensure!(!ephemeral || owner == session, "{path} belongs to another session {owner:#x}");
            let is_consistent = stat.czxid <= stat.mzxid && stat.data_length as usize == data.len();
            ensure!(is_consistent, "{path} has an inconsistent stat: {stat:?}");
            totals.ephemerals_kept += usize::from(ephemeral);
            totals.highest_zxid = totals.highest_zxid.max(stat.mzxid);
            tree.insert(path, Node { data, version: stat.version, ephemeral });
        }
        let writes = self.changes.drain(..).zip(self.replies.drain(..));
        let round = Round::new(take(&mut self.verified), writes, floor, totals)?;
        let applied = round.applied_prefix(&tree)?;
        totals.acknowledged_late += round.late.iter().filter(|(_, applied)| *applied).count();
        totals.unanswered_present += applied;
        totals.unanswered_absent += round.unanswered.len() - applied;
        totals.nodes_read_back += tree.len();
        self.expected = tree.clone();
        self.verified = tree;
        Ok(())
    }
}

/// The writes of one session in one round, grouped by their timing relative to the crash.
struct Round {
    /// The znodes after all writes that were acknowledged before the crash.
    base: Tree,
    /// The writes that got no reply, in order. The server may have applied any prefix of them.
    unanswered: Vec<Change>,
    /// The writes that were answered after the restart. The flag is `true` if the write was
    /// applied, and `false` if it failed with `NO_NODE`.
    late: Vec<(Change, bool)>,
}

impl Round {
    /// Groups `writes`. Fails if a reply is invalid or if zxids do not increase from `last_zxid`.
    fn new(
        base: Tree,
        writes: impl Iterator<Item = (Change, Reply)>,
        mut last_zxid: i64,
        totals: &mut Totals,
    ) -> Result<Round> {
        let mut round = Round { base, unanswered: Vec::new(), late: Vec::new() };
        let mut has_crashed = false;
        for (change, reply) in writes {
            match reply {
                Reply::Applied { zxid } => {
                    let is_ordered = zxid == 0 || zxid > last_zxid;
                    ensure!(is_ordered, "zxid {zxid:#x} was acknowledged after {last_zxid:#x}");
                    last_zxid = last_zxid.max(zxid);
                    totals.acknowledged += 1;
                    if has_crashed {
                        round.late.push((change, true));
                    } else {
                        apply(&mut round.base, &change);
                    }
                }
                Reply::Unknown => {
                    ensure!(round.late.is_empty(), "{change:?} got no reply after the restart");
                    has_crashed = true;
                    round.unanswered.push(change);
                }
                Reply::NotSent => has_crashed = true,
                Reply::NoNode if has_crashed => round.late.push((change, false)),
                Reply::NoNode => bail!("{change:?} failed with NO_NODE before the crash"),
                Reply::Rejected(error) => bail!("{change:?} was rejected: {error}"),
            }
        }
        totals.highest_zxid = totals.highest_zxid.max(last_zxid);
        Ok(round)
    }

    /// Returns the number of unanswered writes that survived the crash. This method tries each
    /// prefix of those writes until one produces the state `found`.
    fn applied_prefix(&self, found: &Tree) -> Result<usize> {
        let mut tree = self.base.clone();
        let mut closest = None;
        for length in 0..=self.unanswered.len() {
            if length > 0 {
                apply(&mut tree, &self.unanswered[length - 1]);
            }
            match self.apply_late(tree.clone()) {
                Some(candidate) if candidate == *found => return Ok(length),
                candidate => closest = candidate.or(closest),
            }
        }
        let Some(expected) = closest else {
            bail!("no prefix of the unanswered writes explains the replies after the restart");
        };
        let mut paths = expected.keys().chain(found.keys());
        let path =
            paths.find(|path| expected.get(*path) != found.get(*path)).expect("trees differ");
        let (expected, found) = (expected.get(path), found.get(path));
        bail!("{path} is {found:?}, expected {expected:?}; no prefix of the writes explains this")
    }

    /// Updates `tree` with the writes that were answered after the restart. Returns `None` if the
    /// reply to one of these writes contradicts the state of `tree`.
    fn apply_late(&self, mut tree: Tree) -> Option<Tree> {
        for (change, was_applied) in &self.late {
            let can_apply = match change {
                Change::Set { path, .. } | Change::Delete { path } => tree.contains_key(path),
                Change::Create { .. } | Change::Pair { .. } => true,
            };
            if can_apply != *was_applied {
                return None;
            }
            apply(&mut tree, change);
        }
        Some(tree)
    }
}

/// Applies `change` to `tree`. Setting or deleting a missing znode has no effect.
fn apply(tree: &mut Tree, change: &Change) {
    let node = |data: &String, ephemeral| Node { data: data.clone(), version: 0, ephemeral };
    match change {
        Change::Create { path, data, ephemeral } => {
            tree.insert(path.clone(), node(data, *ephemeral));
        }
        Change::Set { path, data } => {
            if let Some(node) = tree.get_mut(path) {
                node.data.clone_from(data);
                node.version += 1;
            }
        }
        Change::Delete { path } => {
            tree.remove(path);
        }
        Change::Pair { first, second, data } => {
            tree.insert(first.clone(), node(data, false));
            tree.insert(second.clone(), node(data, false));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Reply::{Applied, NoNode, Unknown};
    use super::*;

    fn create(path: &str) -> Change {
        Change::Create { path: path.into(), data: path.into(), ephemeral: false }
    }

    fn set(path: &str) -> Change {
        Change::Set { path: path.into(), data: "new".into() }
    }

    /// Runs the model against a server that applied exactly the changes in `applied`. Returns the
    /// length of the applied prefix, or `None` if the model rejects that state.
    fn prefix(writes: &[(Change, Reply)], applied: &[Change]) -> Option<usize> {
        let mut found = Tree::new();
        applied.iter().for_each(|change| apply(&mut found, change));
        let round = Round::new(Tree::new(), writes.iter().cloned(), 0, &mut Totals::default());
        round.ok()?.applied_prefix(&found).ok()
    }

    #[test]
    fn only_a_prefix_of_the_unanswered_writes_may_be_applied() {
        let (a, b, c) = (|| create("/a"), || create("/b"), || create("/c"));
        let writes = [(a(), Applied { zxid: 1 }), (b(), Unknown), (c(), Unknown)];
        assert_eq!(prefix(&writes, &[a()]), Some(0));
        assert_eq!(prefix(&writes, &[a(), b()]), Some(1));
        assert_eq!(prefix(&writes, &[a(), c()]), None, "a write was skipped");
        assert_eq!(prefix(&writes, &[b()]), None, "an acknowledged write was lost");
    }

    #[test]
    fn writes_after_the_restart_apply_on_top_of_the_prefix() {
        let late_set = (set("/a"), Applied { zxid: 1 });
        let writes = [(create("/a"), Unknown), late_set, (create("/b"), Applied { zxid: 2 })];
        assert_eq!(prefix(&writes, &[create("/a"), set("/a")]), None, "a late write was lost");
        assert_eq!(prefix(&writes[..2], &[create("/a"), set("/a")]), Some(1));
        assert_eq!(prefix(&writes[..2], &[]), None, "the set requires the create");
        let writes = [(create("/a"), Unknown), (set("/a"), NoNode)];
        assert_eq!(prefix(&writes, &[]), Some(0));
        assert_eq!(prefix(&writes, &[create("/a")]), None, "NO_NODE for an existing znode");
        assert_eq!(prefix(&writes[1..], &[]), None, "NO_NODE without a crash");
    }
}
