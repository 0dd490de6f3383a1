//! Checks that the indexes and counters of a backlog agree with its slots.

use super::promotion::Age;
use super::{Backlog, Metadata, Slot};
use crate::base::invariants::should_check;
use crate::jobs::record::compact::{CompactId, Moment};

impl Backlog {
    /// Panics if the backlog is inconsistent. Does nothing outside of tests and simulations.
    pub(crate) fn check_invariants(&self) {
        if !should_check(self.slots.len()) {
            return;
        }
        self.lanes.check_invariants();
        self.limit_keys.check_invariants(&self.lanes);
        self.ring.check_invariants(self.read_jobs().map(|(_, metadata)| metadata));
        self.profiles.check_invariants(self.read_jobs().count());
        self.blocked.check_invariants(&self.slots);
        self.check_reads();
        self.check_due_jobs();
        self.check_timers();
    }

    fn read_jobs(&self) -> impl Iterator<Item = (CompactId, &Metadata)> {
        self.slots.iter().filter_map(|(job, slot)| Some((*job, slot.metadata()?)))
    }

    /// Checks that no job waits for a read that will never be sent.
    fn check_reads(&self) {
        let mut first_reads = 0;
        for (job, slot) in self.slots.iter() {
            if matches!(slot, Slot::Unread { source, .. } if source.is_first_read()) {
                first_reads += 1;
                let is_scheduled = self.unread.contains(*job)
                    || self.listed.as_ref().is_some_and(|listed| listed.jobs.contains(*job))
                    || self.reading.contains_key(&(*job, slot.generation()));
                assert!(is_scheduled, "no read is scheduled for {job:?}");
            }
        }
        assert_eq!(self.rounds.unread(), first_reads, "the number of unread jobs");

        let listed = self.listed.iter().flat_map(|listed| listed.jobs.keys());
        for job in self.unread.keys().chain(listed) {
            let is_unread = matches!(self.slots.get(job), Some(Slot::Unread { .. }));
            assert!(is_unread, "{job:?} is listed as unread");
        }
        assert_eq!(
            self.bytes_in_flight,
            self.reading.values().sum::<usize>(),
            "the bytes in flight"
        );
    }

    /// Checks that the lanes hold exactly the jobs that have a pair, and cache no other record.
    fn check_due_jobs(&self) {
        let mut due = 0;
        let mut cached_bytes = 0;
        for (job, metadata) in self.read_jobs() {
            let Some(pair) = metadata.pair else { continue };
            let index = self.lanes.find(&metadata.profile.lane).expect("a due job has a lane");
            let id = self.limit_keys.find(index, metadata).expect("a due job has a queue");
            let lane = &self.lanes[index];
            let queue = lane.queue(id);

            assert!(!metadata.has_expired, "{job:?} is in its lane after its start deadline");
            assert!(queue.ages.contains(Age { since: metadata.since, job }), "{job:?} has no age");
            assert!(
                queue.line(pair).is_some_and(|line| line.contains(job)),
                "{job:?} is not in its line"
            );
            due += 1;
            cached_bytes += lane.records.get(job).map_or(0, super::size);
        }

        let lanes = || self.lanes.iter().map(|(_, lane)| lane);
        assert_eq!(lanes().map(|lane| lane.len).sum::<usize>(), due, "the jobs in the lanes");
        assert_eq!(
            lanes().map(|lane| lane.records.bytes).sum::<usize>(),
            cached_bytes,
            "the bytes in the lanes"
        );
        assert_eq!(self.bytes, cached_bytes, "the size of the cache");
    }

    /// Checks that each timer is stored under the time by which its job would remove it.
    fn check_timers(&self) {
        for (due, job) in self.delayed.timers() {
            let waiting = self.metadata(job).filter(|metadata| metadata.pair.is_none());
            assert_eq!(waiting.map(|metadata| metadata.queued), Some(due), "the delay of {job:?}");
        }
        for (expires, job) in self.expiring.keys() {
            let stored = self.metadata(job).map(|metadata| metadata.expires);
            assert_eq!(stored, Some(expires), "the start deadline of {job:?}");
        }
        for (job, metadata) in self.read_jobs() {
            if metadata.pair.is_some() && metadata.expires != Moment::NEVER {
                assert!(self.expiring.contains((metadata.expires, job)), "{job:?} never expires");
            }
        }
    }
}
