//! Finds the jobs that a retry would revive together with the selected ones.
//!
//! The retry's own [`Causes`] choose the inputs. A job that the retry refuses because of its key
//! or its schedule is still listed.

use std::collections::BTreeSet;

use pinfold_client::Error;
use serde::Serialize;

use super::{BATCH, Inspector, StoredZnode};
use crate::jobs::manage::retry::causes::{Causes, Fate};
use crate::jobs::manage::retry::dependents::{DependentRange, merge};
use crate::jobs::read::dead_letter::DeadJob;
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;

/// The jobs that a retry revives although they are not selected.
#[derive(Debug, Default, Serialize)]
pub struct RetryPreview {
    /// The failed jobs that the selected ones need, directly or through others.
    inputs: Vec<CompactId>,
    /// The other jobs that have failed because of a revived job.
    dependents: Vec<CompactId>,
}

impl Inspector<'_> {
    /// Returns what a retry of `jobs` would also revive. Jobs that the user may not read are
    /// omitted.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not list the dead letters.
    pub fn preview_retry(&self, jobs: &[JobId]) -> Result<RetryPreview, Error> {
        let selected = BTreeSet::from_iter(jobs.iter().filter_map(CompactId::of));
        let (mut causes, mut needed) = self.causes_of(selected.iter().copied());
        // The console does not retry a job that needs a deleted one.
        let lost = causes.lost_inputs();
        if !lost.is_empty() {
            let possible = selected.iter().copied().filter(|job| !lost.contains_key(job));
            (causes, needed) = self.causes_of(possible);
        }
        let revived = self.with_failed_dependents(causes.origins().into_keys().collect())?;
        let (inputs, dependents) =
            revived.difference(&selected).partition(|job| needed.contains(*job));
        Ok(RetryPreview { inputs, dependents })
    }

    /// Returns the causes of the failures of `jobs`, and all jobs that the search has read.
    fn causes_of(&self, jobs: impl Iterator<Item = CompactId>) -> (Causes, BTreeSet<CompactId>) {
        let mut causes = Causes::of(jobs);
        let mut read = BTreeSet::new();
        while let Some(job) = causes.next_reads(1).pop() {
            causes.add(job, self.fate(job));
            read.insert(job);
        }
        (causes, read)
    }

    fn fate(&self, job: CompactId) -> Fate {
        let id = job.expand();
        let is_alive = || {
            self.has_marker(&self.layout.result(&id))
                || self.has_marker(&self.layout.job(&id))
                || self.job_path(&id).is_ok()
        };
        match self.dead_job(job) {
            Some(letter) => Fate::Dead(Box::new(letter)),
            None if is_alive() => Fate::Alive,
            None => Fate::Expired,
        }
    }

    fn dead_job(&self, job: CompactId) -> Option<DeadJob> {
        let id = job.expand();
        let StoredZnode { data, stat } = self.tree.get(&self.layout.dead_letter(&id)).ok()??;
        Some(DeadJob::decode(id, data, stat))
    }

    /// Adds to `jobs` those that have failed because of them, directly or through others.
    fn with_failed_dependents(
        &self,
        mut jobs: BTreeSet<CompactId>,
    ) -> Result<BTreeSet<CompactId>, Error> {
        let range_of = |job: &CompactId| self.dead_job(*job)?.head.dependents;
        let mut ranges = Vec::from_iter(jobs.iter().filter_map(range_of));
        while !ranges.is_empty() {
            for range in merge(std::mem::take(&mut ranges)) {
                for job in self.dead_in(range)? {
                    if !jobs.contains(&job)
                        && let Some(DeadJob { head, .. }) = self.dead_job(job)
                        && head.failed_input.is_some_and(|input| jobs.contains(&input))
                    {
                        jobs.insert(job);
                        ranges.extend(head.dependents);
                    }
                }
            }
        }
        Ok(jobs)
    }

    /// Returns the jobs in a range that may have a dead letter.
    fn dead_in(&self, [first, last]: DependentRange) -> Result<Vec<CompactId>, Error> {
        let mut jobs = vec![first];
        let mut after = first.expand();
        while let span @ 1.. = last.expand().sequence().saturating_sub(after.sequence()) {
            let limit = usize::try_from(span).map_or(BATCH, |span| span.min(BATCH));
            let batch =
                self.tree.children(&self.layout.dead(), Some(after.as_str()), false, limit)?;
            let listed =
                Vec::from_iter(batch.iter().filter_map(|(name, _)| CompactId::parse(name)));
            let Some(end) = listed.last() else { break };
            after = end.expand();
            jobs.extend(listed.into_iter().filter(|job| *job <= last));
        }
        Ok(jobs)
    }
}
