//! Everything that the state machine knows about task queues.
//!
//! Queues are a client recipe, and the state machine recognizes them only by their paths:
//!
//! | Path | Treatment |
//! |---|---|
//! | `ROOT/assign` | `ROOT` is indexed, so that a server finds the queues without a scan. |
//! | `ROOT/tasks/t-*`, `ROOT/assign/WORKER/t-*` | The footprint includes room for an outcome. |
//! | `ROOT/tasks`, `ROOT/results`, `ROOT/dead` | The leader widens their sequence counters. |
//! | `ROOT/dead` | A restore lets the recipe note the task numbers that it skips. |
//!
//! Another application's znodes get the same treatment if they have these names.

use std::collections::BTreeSet;
use std::ops::{Bound, Range};

use arcstr::ArcStr;
use bytes::Bytes;
use pinfold_proto::stat::Stat;

use crate::initial::ROOT;
use crate::machine::StateMachine;
use crate::node::Node;

/// The parent of the waiting tasks.
const TASKS: &str = "tasks";
/// The parent of one znode for each worker, whose children are the assigned tasks.
const ASSIGN: &str = "assign";
/// The children of a queue's root whose counters advance with every task.
const COUNTED_PARENTS: [&str; 3] = [TASKS, "results", "dead"];
/// The start of the name of a task's znode.
const TASK_PREFIX: &str = "t-";
/// The bytes that an unfinished task counts in advance for its result or dead letter. Without them,
/// the outcomes of a backlog of small tasks would outgrow the server's reserve and stop the queue.
const OUTCOME_BYTES: usize = 512;

/// The recipe's function that notes skipped task numbers in the data of a queue's `dead` znode.
///
/// It receives the stats of `tasks`, `assign`, `results` and `dead`, the skipped values of the
/// counter of `tasks`, and the data. It returns `None` to leave the data as it is.
pub type DiscardSkipped = fn(&[Stat; 4], Range<u64>, &[u8]) -> Option<Bytes>;

fn child_path(root: &str, name: &str) -> String {
    format!("{}/{name}", root.trim_end_matches('/'))
}

/// Returns the bytes that the znode at `path` counts in advance, which is 0 unless it is an
/// unfinished task. The path may lack its sequence number.
pub(crate) fn outcome_bytes(path: &str) -> usize {
    let mut names = path.as_bytes().rsplit(|byte| *byte == b'/');
    let is_unfinished_task =
        names.next().is_some_and(|name| name.starts_with(TASK_PREFIX.as_bytes()))
            && (names.next() == Some(TASKS.as_bytes()) || names.next() == Some(ASSIGN.as_bytes()));
    if is_unfinished_task { OUTCOME_BYTES } else { 0 }
}

/// The paths that may be the root of a queue, because they have a child named [`ASSIGN`].
#[derive(Debug, Default)]
pub(crate) struct QueueCandidates(BTreeSet<ArcStr>);

impl QueueCandidates {
    /// Records that the znode at `path` was created or deleted.
    pub(crate) fn track(&mut self, path: &str, exists: bool) {
        let Some(parent) = path.strip_suffix(ASSIGN).and_then(|rest| rest.strip_suffix('/')) else {
            return;
        };
        let root = if parent.is_empty() { ROOT } else { parent };
        if exists {
            self.0.insert(root.into());
        } else {
            self.0.remove(root);
        }
    }
}

impl StateMachine {
    /// Returns the paths after `bound` that may be the root of a task queue, in sorted order. They
    /// come from an index, so the cost does not depend on the size of the tree.
    pub fn queue_candidates_after(&self, bound: &str) -> impl Iterator<Item = &ArcStr> {
        self.tree.queue_candidates().0.range::<str, _>((Bound::Excluded(bound), Bound::Unbounded))
    }

    /// Runs `skip`, which advances the sequence counters, and tells each queue which of its task
    /// numbers that has skipped. The queue would otherwise take a discarded task for one that has
    /// succeeded and expired.
    pub fn skip_in_queues<T>(
        &mut self,
        discard: DiscardSkipped,
        skip: impl FnOnce(&mut StateMachine) -> T,
    ) -> T {
        let queue = |root: &ArcStr| {
            let child = |name| self.tree.get(&child_path(root, name));
            child("master").and(child("workers"))?;
            let parents = [child(TASKS)?, child(ASSIGN)?, child("results")?, child("dead")?];
            Some((root.clone(), parents.map(Node::stat), parents[0].counter()))
        };
        let queues: Vec<_> = self.tree.queue_candidates().0.iter().filter_map(queue).collect();
        let output = skip(self);

        for (root, parents, before) in queues {
            let after = self.tree.get(&child_path(&root, TASKS)).map_or(before, Node::counter);
            self.tree.update(&child_path(&root, "dead"), |dead| {
                let stored = dead.data.as_deref().unwrap_or_default();
                if let Some(data) = discard(&parents, before..after, stored) {
                    dead.data = Some(data[..].into());
                }
            });
        }
        output
    }

    /// Returns the parent znodes of the task queue at `root` whose counters are due to be widened.
    pub fn counters_to_widen(&self, root: &str) -> Vec<String> {
        let paths = COUNTED_PARENTS.map(|name| child_path(root, name));
        if paths.iter().any(|path| self.tree.get(path).is_none()) {
            return Vec::new();
        }
        let is_due = |path: &String| self.tree.get(path).is_some_and(Node::is_counter_near_end);
        paths.into_iter().filter(is_due).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unfinished_tasks_count_their_outcome() {
        for path in ["/tasks/t-", "/q/tasks/t-0000000001", "/q/assign/w/t-0000000001"] {
            assert_eq!(outcome_bytes(path), OUTCOME_BYTES, "{path}");
        }
        for path in ["", "/", "/t-1", "/q/tasks/other", "/q/assign/t-1", "/tasks/results/t-1"] {
            assert_eq!(outcome_bytes(path), 0, "{path}");
        }
    }

    #[test]
    fn parent_is_a_candidate_while_it_has_an_assign_child() {
        let mut candidates = QueueCandidates::default();
        for path in ["/assign", "/q/assign", "/gone/assign", "/a/reassign", "/b/tasks"] {
            candidates.track(path, true);
        }
        candidates.track("/gone/assign", false);
        assert_eq!(Vec::from_iter(candidates.0), ["/", "/q"]);
    }
}
