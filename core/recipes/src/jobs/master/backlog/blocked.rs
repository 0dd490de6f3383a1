//! Sets aside the jobs that wait for other jobs.
//!
//! The backlog keeps the records of the first such jobs, so that a step of a chain is assigned as
//! soon as its input is done. The others are read again at that time.

use std::collections::BTreeMap;

use tokio::time::Instant;

use super::{Backlog, Ready, Slot, Source, size};
use crate::base::packed_map::PackedMap;
use crate::jobs::record::compact::CompactId;

/// The records of blocked jobs may take this fraction of the budget, in addition to it.
const BUDGET_FRACTION: usize = 4;

/// The cached records of blocked jobs, each with the time at which it was read.
#[derive(Debug, Default)]
pub(super) struct BlockedRecords {
    records: BTreeMap<CompactId, (Ready, Instant)>,
    bytes: usize,
}

impl BlockedRecords {
    pub(super) fn remove(&mut self, job: CompactId) -> Option<(Ready, Instant)> {
        self.records.remove(&job).inspect(|(ready, _)| self.bytes -= size(ready))
    }

    pub(super) fn check_invariants(&self, slots: &PackedMap<CompactId, Slot>) {
        let mut bytes = 0;
        for (job, (ready, _)) in &self.records {
            let is_blocked =
                matches!(slots.get(*job), Some(Slot::Unread { source: Source::Block, .. }));
            assert!(is_blocked, "{job:?} has a record among the blocked jobs");
            bytes += size(ready);
        }
        assert_eq!(self.bytes, bytes, "the size of the blocked records");
    }
}

impl Backlog {
    /// Sets aside a job that has just been read, until [`Backlog::unblock`] is called.
    pub(crate) fn block(&mut self, ready: Ready, now: Instant) {
        self.average_size = (self.average_size + size(&ready)) / 2;
        let Some(job) = self.finish_read(&ready.job, ready.generation) else { return };
        self.insert_unread(job, Source::Block);
        self.unread.remove(job);
        // A delay depends on the servers' clock, which may have been set by then.
        let is_delayed = ready.due_time.is_some() || !ready.due_in.is_zero();
        if !is_delayed
            && ready.omitted == 0
            && self.blocked.bytes + size(&ready) <= self.budget / BUDGET_FRACTION
        {
            self.blocked.bytes += size(&ready);
            let ready = Ready { generation: self.generation.into(), ..ready };
            self.blocked.records.insert(job, (ready, now));
        }
    }

    /// Ends the wait of a blocked job. If its record is cached, returns it as if it had been read
    /// now, and the caller must pass it on like any read. Otherwise, the job is read again.
    pub(crate) fn unblock(&mut self, job: CompactId, now: Instant) -> Option<Ready> {
        if let Some((ready, read_at)) = self.blocked.remove(job) {
            let elapsed = now.saturating_duration_since(read_at);
            return Some(Ready {
                age: ready.age + elapsed,
                waited: ready.waited + elapsed,
                ..ready
            });
        }
        if let Some(Slot::Unread { source: Source::Block, .. }) = self.slots.get(job) {
            self.insert_unread(job, Source::Block);
        }
        None
    }
}
