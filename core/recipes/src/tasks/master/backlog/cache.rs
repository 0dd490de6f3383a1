//! Decides which task records the backlog keeps in memory, and which it reads next.
//!
//! A lane can use the whole budget while the others do not need it. Once the budget is exceeded,
//! each lane is cut back to an equal share. A lane may always read ahead by half of its share, so a
//! lane whose workers are busy cannot keep the other lanes out of the cache.

use std::collections::btree_map::Entry;

use super::{Backlog, Metadata, Ready};
use crate::tasks::record::TaskId;
use crate::tasks::record::compact::CompactId;

impl Backlog {
    /// Adds a task whose record has been read to its lane.
    pub(super) fn cache(&mut self, task: CompactId, metadata: &Metadata, ready: Ready) {
        if self.gate.is_held(task, metadata) {
            return self.gate.cache(task, ready, self.budget);
        }
        self.gate.insert(task, metadata);
        let (lane, is_served) = self.lanes.entry(&metadata.profile.lane);
        if !metadata.is_promoted {
            lane.ages.add((metadata.since, task));
        }
        let rank = metadata.rank(task);
        // A record that comes after evicted ones would take the room that is needed to read them.
        if lane.evicted.remove(rank).is_none()
            && !lane.cached.contains_key(&rank)
            && lane.evicted.first_key().is_some_and(|first| first < rank)
        {
            return lane.evicted.add(rank);
        }
        self.bytes -= lane.bytes;
        lane.cache(rank, ready);
        if !is_served {
            // Tasks that no worker can run must leave room for the others.
            lane.evict_beyond((self.budget / 4).saturating_sub(self.bytes), 0);
        }
        self.bytes += lane.bytes;
    }

    /// Returns the tasks to read next, with their generations, and marks them as in flight.
    ///
    /// Evicted tasks at the front of a lane come first. Unread tasks follow, as long as the
    /// expected size of all reads in flight stays within `max_bytes`. One record may exceed that
    /// limit, unless the limit is 0.
    pub(crate) fn next_reads(&mut self, max_bytes: usize) -> Vec<(TaskId, u64)> {
        let share = self.budget / self.lanes.served.len().max(1);
        if self.bytes > self.budget {
            self.may_refill = true;
            for lane in self.lanes.served.values_mut() {
                self.bytes -= lane.evict_beyond(share, 1);
            }
        }
        let mut wanted = self.refill_lanes(share / 2);
        while self.reading.len() < self.window
            && self.bytes_in_flight + self.average_size.min(max_bytes).max(1) <= max_bytes
        {
            let Some(task) = self.pop_unread() else { break };
            let Some(slot) = self.slots.get(task) else { continue };
            let key = (task, slot.generation());
            self.bytes_in_flight += self.average_size;
            self.reading.insert(key, self.average_size);
            wanted.push(key);
        }
        wanted.into_iter().map(|(task, generation)| (task.expand(), generation)).collect()
    }

    /// Marks the next evicted tasks of each lane as in flight, and returns them. Even if the cache
    /// is full, each lane receives its first task and up to `read_ahead` bytes.
    fn refill_lanes(&mut self, read_ahead: usize) -> Vec<(CompactId, u64)> {
        let mut wanted = Vec::new();
        self.may_refill =
            self.may_refill && self.lanes.served.values().any(|it| !it.evicted.is_empty());
        if !self.may_refill {
            return wanted;
        }
        for lane in self.lanes.served.values() {
            let first_cached = lane.cached.first_key_value().map(|(rank, _)| *rank);
            let mut lane_reads = 0;
            for (at, rank) in lane.evicted.keys().enumerate() {
                if self.reading.len() >= self.window {
                    return wanted;
                }
                let Some(slot) = self.slots.get(rank.task) else { continue };
                let size = slot.metadata().map_or(self.average_size, Metadata::size);
                lane_reads += size;
                // If this task comes before every cached record, none of them can be assigned yet.
                // They then do not count toward `read_ahead`.
                let is_needed = match first_cached.is_none_or(|first| rank < first) {
                    true => at == 0 || lane_reads <= read_ahead,
                    false => lane.bytes + lane_reads <= read_ahead,
                };
                if !is_needed && self.bytes + self.bytes_in_flight + size > self.budget / 2 {
                    break;
                }
                let key = (rank.task, slot.generation());
                if let Entry::Vacant(entry) = self.reading.entry(key) {
                    self.bytes_in_flight += size;
                    entry.insert(size);
                    wanted.push(key);
                }
            }
        }
        wanted
    }
}
