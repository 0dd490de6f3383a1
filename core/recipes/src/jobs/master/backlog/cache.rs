//! Decides which job records the backlog keeps in memory, and which it reads next.
//!
//! A lane can use the whole budget while the others do not need it. Once the budget is exceeded,
//! each lane is cut back to an equal share. A lane may always read ahead by half of its share, so a
//! lane whose workers are busy cannot keep the other lanes out of the cache. Within a lane, the
//! jobs that start next are never evicted, so a blocked limit key cannot delay the other keys.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use rustc_hash::FxHashSet;

use super::lanes::LaneIndex;
use super::ready::HEADER_BYTES;
use super::{Backlog, Metadata, Ready, size};
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;

/// The maximum number of jobs by which a lane reads ahead.
const READ_AHEAD: usize = 2_048;
/// The number of jobs that are checked when one has come up earlier than predicted.
const SHORT_READ_AHEAD: usize = 128;

/// The cached records of one lane.
#[derive(Debug, Default)]
pub(super) struct Records {
    cached: BTreeMap<CompactId, Ready>,
    /// The total size of the records, in bytes.
    pub(super) bytes: usize,
    /// The number of changes to the lane after which it reads ahead again. Predicting the order
    /// after each change would cost too much.
    changes_until_refill: usize,
}

impl Records {
    pub(super) fn get(&self, job: CompactId) -> Option<&Ready> {
        self.cached.get(&job)
    }

    pub(super) fn remove(&mut self, job: CompactId) -> Option<Ready> {
        self.cached.remove(&job).inspect(|ready| self.bytes -= size(ready))
    }

    pub(super) fn on_order_changed(&mut self) {
        self.changes_until_refill = self.changes_until_refill.saturating_sub(1);
    }

    /// Evicts the newest records that are not `needed`, until at most `max_bytes` remain.
    fn evict_beyond(&mut self, max_bytes: usize, needed: &FxHashSet<CompactId>) {
        let mut kept = Vec::new();
        while self.bytes > max_bytes
            && let Some((job, ready)) = self.cached.pop_last()
        {
            if needed.contains(&job) {
                kept.push((job, ready));
            } else {
                self.bytes -= size(&ready);
            }
        }
        self.cached.extend(kept);
        self.changes_until_refill = self.changes_until_refill.min(needed.len() / 4);
    }
}

impl Backlog {
    /// Caches the record of a job that is in the lane at `index`.
    pub(super) fn cache(&mut self, index: LaneIndex, job: CompactId, ready: Ready) {
        let lane = &mut self.lanes[index];
        let added = size(&ready);
        // Jobs that no worker can run must leave room for the others.
        if lane.groups.is_empty() && self.bytes + added > self.budget / 4 {
            return;
        }
        let replaced = lane.records.cached.insert(job, ready).as_ref().map_or(0, size);
        lane.records.bytes = lane.records.bytes + added - replaced;
        self.bytes = self.bytes + added - replaced;
    }

    /// Notes the job after a limited one that is being taken. Its queue may now close, so the lane
    /// would not read ahead for it, and lower priorities would overtake it when the queue opens.
    pub(super) fn expect_successor(
        &mut self,
        index: LaneIndex,
        job: CompactId,
        metadata: &Metadata,
    ) {
        if self.may_refill
            && metadata.profile.limit.is_some()
            && let Some(pair) = metadata.pair
        {
            let id = self.limit_keys.queue_for(index, metadata);
            let [_, successor] = self.lanes[index].queue(id).neighbors(pair, job);
            self.needed_next.extend(successor);
        }
    }

    /// Returns the jobs to read next, with their generations, and counts them as in flight.
    ///
    /// Evicted jobs at the front of a lane come first. Unread jobs follow, as long as the
    /// expected size of all reads in flight stays within `max_bytes`. One record may exceed that
    /// limit, unless the limit is 0.
    pub(crate) fn next_reads(&mut self, max_bytes: usize) -> Vec<(JobId, u64)> {
        let share = self.budget / self.lanes.served.len().max(1);
        if self.bytes > self.budget {
            self.evict(share);
        }

        let mut wanted = Vec::new();
        if self.may_refill {
            let incomplete = self.lanes.find_served(|lane| lane.records.cached.len() < lane.len);
            self.may_refill = !incomplete.is_empty();
            for index in incomplete {
                self.refill(index, share, &mut wanted);
            }
        }

        for job in std::mem::take(&mut self.needed_next) {
            let waiting = self.metadata(job).filter(|metadata| metadata.pair.is_some());
            let lane = waiting.and_then(|metadata| self.lanes.served.get(&metadata.profile.lane));
            if let Some(index) = lane.copied()
                && self.bytes_in_flight < self.budget / 2
            {
                self.read_if_missing(index, job, &mut wanted);
            }
        }

        while self.reading.len() < self.window
            && self.bytes_in_flight + self.average_size.min(max_bytes).max(1) <= max_bytes
        {
            let Some(job) = self.pop_unread() else { break };
            self.begin_read(job, &mut wanted);
        }
        wanted
    }

    /// Counts a job as in flight and adds it to `wanted`, unless it is being read already.
    fn begin_read(&mut self, job: CompactId, wanted: &mut Vec<(JobId, u64)>) -> bool {
        let Some(slot) = self.slots.get(job) else { return false };
        let Entry::Vacant(entry) = self.reading.entry((job, slot.generation())) else {
            return false;
        };
        let size = slot.metadata().map_or(self.average_size, Metadata::size);
        self.bytes_in_flight += *entry.insert(size);
        wanted.push((job.expand(), slot.generation()));
        true
    }

    /// Cuts the lanes back to a little less than `share` bytes, so that this is rarely necessary.
    fn evict(&mut self, share: usize) {
        for index in self.lanes.find_served(|lane| lane.records.bytes > share) {
            let mut needed = FxHashSet::from_iter(self.upcoming(index, READ_AHEAD, share / 2));
            let lane = &mut self.lanes[index];
            needed.extend(lane.age().map(|age| age.job));
            self.bytes -= lane.records.bytes;
            lane.records.evict_beyond(share - share / 8, &needed);
            self.bytes += lane.records.bytes;
            self.may_refill = true;
        }
    }

    /// Returns a lane's first job, and the following ones within `max_len` and `max_bytes`.
    fn upcoming(&mut self, index: LaneIndex, max_len: usize, max_bytes: usize) -> Vec<CompactId> {
        let max_len = (max_bytes / HEADER_BYTES).clamp(1, max_len);
        let mut jobs = Vec::new();
        let mut bytes = 0;
        for rank in self.lanes[index].upcoming(max_len, &self.ring) {
            bytes += self.metadata(rank.job).map_or(0, Metadata::size);
            if bytes > max_bytes && !jobs.is_empty() {
                break;
            }
            jobs.push(rank.job);
        }
        jobs
    }

    /// Starts to read the missing records that a lane needs next. Even if the cache is full, these
    /// include its first job and its longest-waiting one.
    fn refill(&mut self, index: LaneIndex, share: usize, wanted: &mut Vec<(JobId, u64)>) {
        let lane = &mut self.lanes[index];
        let Some(age) = lane.age() else { return };
        let Some(first) = lane.first(&self.ring).first().map(|rank| rank.job) else { return };
        let is_due = lane.records.changes_until_refill == 0;
        let is_surprise = self.read_if_missing(index, first, wanted);
        self.read_if_missing(index, age.job, wanted);
        if !(is_due || is_surprise) || self.reading.len() >= self.window {
            return;
        }

        // While the cache is less than half full, a lane may read beyond its share.
        let used_elsewhere = self.bytes + self.bytes_in_flight - self.lanes[index].records.bytes;
        let is_spacious = self.bytes < self.budget / 2;
        let spare = if is_spacious { (self.budget / 2).saturating_sub(used_elsewhere) } else { 0 };
        let max_len = if is_due { READ_AHEAD } else { SHORT_READ_AHEAD };
        let upcoming = self.upcoming(index, max_len, spare.max(share / 2));

        let mut covered = 0;
        while covered < upcoming.len() && self.reading.len() < self.window {
            self.read_if_missing(index, upcoming[covered], wanted);
            covered += 1;
        }

        if is_due {
            // A job that joins the candidates at the front of the lane must be read at once.
            let lane = &mut self.lanes[index];
            lane.records.changes_until_refill = 1 + covered.saturating_sub(lane.id.lookahead()) / 2;
        }
    }

    fn read_if_missing(
        &mut self,
        index: LaneIndex,
        job: CompactId,
        wanted: &mut Vec<(JobId, u64)>,
    ) -> bool {
        self.reading.len() < self.window
            && self.lanes[index].records.get(job).is_none()
            && self.begin_read(job, wanted)
    }
}
