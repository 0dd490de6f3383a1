//! Counts the assignments that pass each job, so that none starves.
//!
//! A counter in every job would make each assignment visit the whole backlog. Instead, a lane
//! counts the assignments for which it is eligible, and a queue adopts those during which it was
//! open. A job only stores its queue's count at the time when it entered.

use std::time::Duration;

use super::lanes::LaneIndex;
use super::queue::{Queue, QueueId};
use super::ring::PairId;
use super::{Backlog, Metadata, Slot};
use crate::jobs::record::compact::{CompactId, Moment};

/// The number of assignments that must pass a job before it is promoted.
pub(crate) const PROMOTION_INTERVAL: u32 = 16;
/// The minimum time that a job must wait before it is promoted.
pub(super) const MIN_WAIT_FOR_PROMOTION: Duration = Duration::from_secs(10);

/// The sort key that puts the longest-waiting job first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Age {
    pub(super) since: Moment,
    pub(super) job: CompactId,
}

impl Age {
    pub(super) fn allows_promotion(self, now: Moment) -> bool {
        now.since(self.since) >= MIN_WAIT_FOR_PROMOTION
    }
}

/// A count of assignments.
#[derive(Clone, Copy, Debug)]
pub(super) struct Count {
    pub(super) total: u64,
    /// The total after the latest promotion, from which the jobs count again.
    restarted_at: u64,
}

impl Count {
    /// The initial count, which leaves room for a job's head start.
    pub(super) const NEW: Count = Count { total: PROMOTION_INTERVAL as u64, restarted_at: 0 };

    pub(super) fn restart(&mut self) {
        self.restarted_at = self.total;
    }

    /// Returns the [`Metadata::count_at_entry`] of a job that enters now.
    pub(super) fn at_entry(self, head_start: u32) -> u32 {
        (self.total as u32).wrapping_sub(head_start)
    }

    /// Returns how many more assignments must pass a job before it can be promoted.
    pub(super) fn missing_for(self, metadata: &Metadata) -> u64 {
        if metadata.stays_overdue {
            return 0;
        }
        let since_entry = (self.total as u32).wrapping_sub(metadata.count_at_entry);
        let passed = u64::from(since_entry).min(self.total - self.restarted_at);
        u64::from(PROMOTION_INTERVAL).saturating_sub(passed)
    }
}

impl Backlog {
    /// Lets a job that stays in its lane count towards a promotion from 0 again.
    pub(super) fn restart_count(&mut self, job: CompactId) {
        let Some(metadata) = self.slots.get_mut(job).and_then(Slot::metadata_mut) else { return };
        let lane = self.lanes.entry(&metadata.profile.lane);
        let id = self.limit_keys.queue_for(lane, metadata);
        metadata.count_at_entry = self.lanes.change(lane, id, |queue, _| queue.count.at_entry(0));
        metadata.stays_overdue = false;
    }

    /// Fits the wait of a job that has entered a limited queue between those of its neighbors.
    ///
    /// Waits are estimates. Unless they follow the IDs, a promotion reorders the jobs of a key.
    pub(super) fn align_wait(
        &mut self,
        lane: LaneIndex,
        id: QueueId,
        pair: PairId,
        job: CompactId,
    ) {
        let neighbors = self.lanes[lane].queue(id).neighbors(pair, job);
        let [earliest, latest] = neighbors.map(|other| Some(self.metadata(other?)?.since));
        let Some(metadata) = self.metadata_mut(job) else { return };
        let estimate = metadata.since;
        let since = earliest.map_or(estimate, |earliest| estimate.max(earliest));
        let since = latest.map_or(since, |latest| since.min(latest));
        if since != estimate {
            metadata.since = since;
            self.lanes.change(lane, id, |queue, _| {
                queue.ages.remove(Age { since: estimate, job });
                queue.ages.add(Age { since, job });
            });
        }
    }
}

impl Queue {
    /// Returns the queue's current count, given that of its lane.
    pub(super) fn count_within(&self, lane: Count) -> Count {
        let mut count = self.count;
        if self.is_open() {
            if lane.restarted_at > self.counted_through {
                count.restarted_at = count.total + lane.restarted_at - self.counted_through;
            }
            count.total += lane.total - self.counted_through;
        }
        count
    }
}
