//! Counts the jobs that are due, for the backlog charts.
//!
//! Only the record of a waiting job shows whether it is delayed or blocked. Each round reads a
//! fixed number of records, so the count of a long queue takes several rounds.

use std::collections::HashMap;

use pinfold_client::Error;
use pinfold_recipes::internal::inspect::{BacklogCount, Inspector, QueueTotals, TreeReader};

/// The number of znodes that one round reads in all queues together.
const READS_PER_ROUND: usize = 20_000;

/// The counts of all queues, by root.
#[derive(Debug, Default)]
pub(super) struct DueCounts(HashMap<String, DueCount>);

#[derive(Debug, Default)]
struct DueCount {
    complete: Option<BacklogCount>,
    pending: Option<BacklogCount>,
}

impl DueCount {
    fn advance(&mut self, queue: &Inspector<'_>, budget: &mut usize) -> Result<(), Error> {
        let mut count = match self.pending.take() {
            Some(count) => count,
            None if self.complete.as_ref().is_some_and(|count| queue.is_current(count)) => {
                return Ok(());
            }
            None => queue.start_count()?,
        };
        if queue.continue_count(&mut count, budget)? {
            self.complete = Some(count);
        } else {
            self.pending = Some(count);
        }
        Ok(())
    }
}

impl DueCounts {
    /// Continues the counts of `queues`, and forgets those of other queues.
    pub(super) fn advance(&mut self, tree: &dyn TreeReader, queues: &[(String, QueueTotals)]) {
        // The long queues come last, and share the reads that the short ones have left.
        let mut queues = Vec::from_iter(queues);
        queues.sort_by_key(|(_, totals)| totals.waiting);
        let mut earlier = std::mem::take(&mut self.0);
        let mut budget = READS_PER_ROUND;
        for (at, (root, _)) in queues.iter().enumerate() {
            let mut count = earlier.remove(root).unwrap_or_default();
            let mut share = budget / (queues.len() - at);
            budget -= share;
            // The queue may have been deleted since it was found.
            if Inspector::open(tree, root)
                .and_then(|queue| count.advance(&queue, &mut share))
                .is_ok()
            {
                self.0.insert(root.clone(), count);
            }
            budget += share;
        }
    }

    /// Returns the result of a queue's latest complete count.
    pub(super) fn get(&self, root: &str) -> Option<u32> {
        u32::try_from(self.0.get(root)?.complete.as_ref()?.due()).ok()
    }
}
