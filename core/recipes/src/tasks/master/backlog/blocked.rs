//! Sets aside the tasks that wait for other tasks.
//!
//! The backlog keeps the records of the first such tasks, so that a step of a chain is assigned as
//! soon as its input is done. The others are read again at that time.

use std::collections::BTreeMap;

use tokio::time::Instant;

use super::{Backlog, Ready, Slot, Source, size};
use crate::base::packed_map::PackedMap;
use crate::tasks::record::compact::CompactId;

/// The records of blocked tasks may take this fraction of the budget, in addition to it.
const BUDGET_FRACTION: usize = 4;

/// The cached records of blocked tasks, each with the time at which it was read.
#[derive(Debug, Default)]
pub(super) struct BlockedRecords {
    records: BTreeMap<CompactId, (Ready, Instant)>,
    bytes: usize,
}

impl BlockedRecords {
    pub(super) fn remove(&mut self, task: CompactId) -> Option<(Ready, Instant)> {
        self.records.remove(&task).inspect(|(ready, _)| self.bytes -= size(ready))
    }

    pub(super) fn check_invariants(&self, slots: &PackedMap<CompactId, Slot>) {
        let mut bytes = 0;
        for (task, (ready, _)) in &self.records {
            let is_blocked =
                matches!(slots.get(*task), Some(Slot::Unread { source: Source::Block, .. }));
            assert!(is_blocked, "{task:?} has a record among the blocked tasks");
            bytes += size(ready);
        }
        assert_eq!(self.bytes, bytes, "the size of the blocked records");
    }
}

impl Backlog {
    /// Sets aside a task that has just been read, until [`Backlog::unblock`] is called.
    pub(crate) fn block(&mut self, ready: Ready, now: Instant) {
        self.average_size = (self.average_size + size(&ready)) / 2;
        let Some(task) = self.finish_read(&ready.task, ready.generation) else { return };
        self.insert_unread(task, Source::Block);
        self.unread.remove(task);
        // A delay depends on the servers' clock, which may have been set by then.
        let is_delayed = ready.due_time.is_some() || !ready.due_in.is_zero();
        if !is_delayed
            && ready.omitted == 0
            && self.blocked.bytes + size(&ready) <= self.budget / BUDGET_FRACTION
        {
            self.blocked.bytes += size(&ready);
            let ready = Ready { generation: self.generation.into(), ..ready };
            self.blocked.records.insert(task, (ready, now));
        }
    }

    /// Ends the wait of a blocked task. If its record is cached, returns it as if it had been read
    /// now, and the caller must pass it on like any read. Otherwise, the task is read again.
    pub(crate) fn unblock(&mut self, task: CompactId, now: Instant) -> Option<Ready> {
        if let Some((ready, read_at)) = self.blocked.remove(task) {
            let elapsed = now.saturating_duration_since(read_at);
            return Some(Ready {
                age: ready.age + elapsed,
                waited: ready.waited + elapsed,
                ..ready
            });
        }
        if let Some(Slot::Unread { source: Source::Block, .. }) = self.slots.get(task) {
            self.insert_unread(task, Source::Block);
        }
        None
    }
}
