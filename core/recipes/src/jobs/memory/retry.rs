//! Retries the jobs of a queue in memory.

use std::collections::{HashMap, HashSet, VecDeque};

use super::{Agenda, MemoryQueue};
use crate::jobs::manage::retry::causes::{Causes, Fate};
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;

impl MemoryQueue {
    /// Retries a job like [`crate::TaskQueue::retry`].
    pub fn retry(&mut self, agenda: &mut Agenda, job: &JobId) -> bool {
        self.retry_many(agenda, std::slice::from_ref(job)).contains(job)
    }

    /// Retries `jobs` together, and returns all jobs that it has revived.
    pub(super) fn retry_many(&mut self, agenda: &mut Agenda, jobs: &[JobId]) -> HashSet<JobId> {
        let mut causes = Causes::of(jobs.iter().filter_map(CompactId::of));
        while let Some(next) = causes.next_reads(1).pop() {
            causes.add(next, self.fate(&next.expand()));
        }

        let mut failed_by = HashMap::<_, Vec<_>>::new();
        for letter in self.jobs.keys().filter_map(|job| self.dead_job(job)) {
            failed_by.entry(letter.head.failed_input).or_default().push(letter.job);
        }

        let origins = causes.origins().into_iter();
        let mut todo: VecDeque<_> =
            origins.map(|(id, origin)| (id.expand(), origin.drops_output)).collect();
        let mut revived = HashSet::new();
        while let Some((next, drops_output)) = todo.pop_front() {
            let Some(letter) = self.dead_job(&next) else { continue };
            let head = letter.retry_head(drops_output, self.now_ms);
            let holder = match head.options.key.as_str() {
                "" => self.receipts.get(&head.id).or(Some(&next)),
                key => self.holder(key),
            };
            if letter.head.is_repeatable() && holder != Some(&next) {
                continue;
            }
            // A replaced job returns without its key.
            if !head.options.replaces && !self.take_key(&head.options.key, &next) {
                continue;
            }
            self.write(agenda, &next, letter.retry_ops(&self.creator, &self.layout, &head));
            let dependents = failed_by.remove(&CompactId::of(&next)).unwrap_or_default();
            todo.extend(dependents.into_iter().map(|dependent| (dependent, false)));
            revived.insert(next);
        }

        self.follow_dependencies(agenda);
        revived
    }

    fn fate(&self, job: &JobId) -> Fate {
        match self.dead_job(job) {
            Some(letter) => Fate::Dead(Box::new(letter)),
            None if self.jobs.contains_key(job) => Fate::Alive,
            None if self.expired.contains(job) => Fate::Expired,
            None => Fate::Discarded,
        }
    }

    /// Gives `key` to the failed `job`. Returns `false` if an unfinished job has the key.
    fn take_key(&mut self, key: &str, job: &JobId) -> bool {
        let is_free = self.holder(key).is_none_or(|holder| self.is_finished(holder));
        if is_free && !key.is_empty() {
            self.keys.insert(key.to_owned(), job.clone());
        }
        is_free
    }
}
