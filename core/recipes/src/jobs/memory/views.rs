//! Describes the jobs of a queue in memory, in the types that a real queue returns.

use bytes::Bytes;
use pinfold_client::{Error, Stat};

use super::MemoryQueue;
use crate::jobs::inspect::{JobCounts, JobQuery, JobView, KeyedJob, PageRange};
use crate::jobs::layout::RecordKind;
use crate::jobs::model::job::FoundJob;
use crate::jobs::model::state::{Facts, Holder, Inputs, Standing, classify};
use crate::jobs::model::waiting::{Restrictions, WaitReason, Workforce, explain};
use crate::jobs::queue::results::parse_result;
use crate::jobs::read::locate::Location;
use crate::{Cause, JobId, JobProgress, JobResult, JobStatus, TaskControl, TaskLimit};

impl MemoryQueue {
    /// Returns the name of a job's task, or `None` if the job does not exist.
    pub fn name_of(&self, job: &JobId) -> Option<String> {
        Some(self.found(job)?.task().to_owned())
    }

    /// Returns the status of a job like [`crate::TaskQueue::status`].
    pub fn status(&self, job: &JobId) -> Option<JobStatus> {
        self.job(job).map(JobStatus::from)
    }

    /// Returns the outcome of a finished job like [`crate::TaskQueue::result_with_cause`].
    pub fn result(&self, job: &JobId) -> Option<(JobResult, Option<Cause>)> {
        let (kind, record) = self.final_record(job)?;
        Some(parse_result(job.clone(), kind, &record))
    }

    /// Returns the result or the dead letter of a finished job, undecoded.
    pub(crate) fn final_record(&self, job: &JobId) -> Option<(RecordKind, Bytes)> {
        match self.record(job)? {
            Location::Done(data, _) => Some((RecordKind::Done, data.clone())),
            Location::Dead(data, _) => Some((RecordKind::Dead, data.clone())),
            _ => None,
        }
    }

    /// Returns the latest progress report of an unfinished job.
    pub fn last_progress(&self, job: &JobId) -> Option<JobProgress> {
        self.jobs.get(job)?.progress.clone()
    }

    /// Describes the job that has `key` like [`KeyedJob::find`].
    pub fn find(&self, key: &str) -> Option<KeyedJob> {
        let found = self.found(self.holder(key)?)?;
        let standing = self.standing(&found);
        Some(KeyedJob::new(found, standing))
    }

    /// Describes a job like [`crate::jobs::inspect::JobReader::job`].
    pub fn job(&self, job: &JobId) -> Option<JobView> {
        let found = self.found(job)?;
        let standing = self.standing(&found);
        let wait = self.wait_reason(&found, standing);
        Some(JobView::new(found, standing).waiting_for(wait))
    }

    /// Returns a page of jobs like [`crate::jobs::inspect::JobReader::page`].
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the limit is out of range.
    pub fn jobs(
        &self,
        query: &JobQuery,
        among: Option<&[JobId]>,
        range: &PageRange,
    ) -> Result<Vec<JobView>, Error> {
        let mut jobs = self.select(&query.selection());
        jobs.retain(|(job, _)| among.is_none_or(|among| among.binary_search(&job.id).is_ok()));
        let numbers = range.numbers();
        jobs.retain(|(job, _)| numbers.contains(&job.id.sequence()));
        if range.is_descending {
            jobs.reverse();
        }
        let jobs = jobs.into_iter().map(|(job, standing)| JobView::new(job, standing));
        Ok(jobs.take(range.len()?).collect())
    }

    /// Counts the jobs in each state.
    pub fn counts(&self) -> JobCounts {
        let jobs = self.jobs.keys().filter_map(|job| self.found(job));
        JobCounts::of(jobs.map(|found| self.standing(&found).state()), self.is_paused)
    }

    pub(super) fn found(&self, job: &JobId) -> Option<FoundJob> {
        Some(self.record(job)?.clone().decode(job.clone()))
    }

    pub(super) fn standing(&self, found: &FoundJob) -> Standing {
        let mut inputs = Inputs::default();
        for input in found.head.awaited() {
            match self.record(&input.expand()) {
                Some(Location::Done(_, stat)) => inputs.add(input, Some(stat)),
                None if found.head.options.links.only_follows(input) => {
                    inputs.add(input, Some(&Stat::default()));
                }
                Some(Location::Dead(_, stat))
                    if found.head.options.links.accepts_failure_of(input) =>
                {
                    inputs.add(input, Some(stat));
                }
                _ => inputs.add(input, None),
            }
        }
        // The callers count as one worker, which has always been registered.
        let holder = Holder { registered: Some(i64::MIN), ..Holder::default() };
        classify(found, &Facts { now_ms: self.now_ms, inputs, holder: Some(&holder) })
    }

    fn wait_reason(&self, found: &FoundJob, standing: Standing) -> Option<WaitReason> {
        let workforce = Workforce { is_paused: self.is_paused, ..Workforce::default() };
        let is_paused = self.paused_tasks.contains(found.task());
        let control = TaskControl::new(is_paused, TaskLimit::new());
        let restrictions = Restrictions { control, ..Restrictions::default() };
        let real_reason = |standing| explain(found, standing, &workforce, &restrictions);
        match standing {
            Standing::Delayed { .. } | Standing::Due { .. } if is_paused => {
                real_reason(Standing::Due { since_ms: self.now_ms })
            }
            Standing::Delayed { .. } | Standing::Due { .. } => {
                match self.obstacle(&found.id, &found.head) {
                    Some(obstacle) => Some(WaitReason::expected(obstacle)),
                    None if self.is_paused => real_reason(Standing::Due { since_ms: self.now_ms }),
                    None => None,
                }
            }
            _ => real_reason(standing),
        }
    }
}
