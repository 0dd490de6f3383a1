//! Manages the jobs of one task in a queue in memory.

use pinfold_client::{EventKind, MultiOp};

use super::{Agenda, MemoryQueue, Step};
use crate::base::payload::encode;
use crate::internal::job_key;
use crate::jobs::inspect::{JobCounts, JobSelection};
use crate::jobs::layout::QueueNode;
use crate::jobs::model::delays::end_delay;
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::model::state::Standing;
use crate::{Cause, JobId};

impl MemoryQueue {
    /// Keeps further attempts of the tasks with these names from starting.
    pub fn pause_tasks(&mut self, names: &[String]) {
        self.paused_tasks.extend(names.iter().cloned());
    }

    /// Ends the pauses of tasks, and leaves their jobs that can run to the caller.
    pub fn resume_tasks(&mut self, agenda: &mut Agenda, names: &[String]) {
        let resumed = names.iter().filter(|name| self.paused_tasks.remove(*name));
        let selection = JobSelection::all().names(resumed);
        agenda.ready.extend(self.select_jobs(&selection));
    }

    /// Counts the jobs of one task like [`crate::jobs::inspect::JobReader::counts_of`].
    pub fn counts_of(&self, names: &[String]) -> JobCounts {
        let is_paused = names.iter().any(|name| self.paused_tasks.contains(name));
        let jobs = self.select(&JobSelection::all().names(names));
        JobCounts::of(jobs.into_iter().map(|(_, standing)| standing.state()), is_paused)
    }

    /// Finds a job like [`crate::TaskQueue::find_job`].
    pub fn find_job(&self, names: &[String], key: &str) -> Option<JobId> {
        names.iter().find_map(|name| {
            let holder = self.holder(&job_key(name, key))?;
            names.contains(&self.name_of(holder)?).then(|| holder.clone())
        })
    }

    /// Returns the selected jobs like [`crate::TaskQueue::select_jobs`].
    pub fn select_jobs(&self, selection: &JobSelection) -> Vec<JobId> {
        self.select(selection).into_iter().map(|(job, _)| job.id).collect()
    }

    /// Retries the selected jobs like [`crate::TaskQueue::retry_jobs`].
    pub fn retry_jobs(&mut self, agenda: &mut Agenda, selection: &JobSelection) -> u64 {
        let jobs = self.select_jobs(selection);
        let revived = self.retry_many(agenda, &jobs);
        jobs.iter().filter(|job| revived.contains(*job)).count() as u64
    }

    /// Deletes the selected jobs like [`crate::TaskQueue::purge_jobs`].
    pub fn purge_jobs(&mut self, agenda: &mut Agenda, selection: &JobSelection) -> u64 {
        let jobs = self.select(selection);
        for (job, _) in &jobs {
            if self.forget(&job.id) {
                continue;
            }
            self.jobs.remove(&job.id);
            self.receipts.remove(&job.head.id);
            self.graph.on_event(&QueueNode::Job(job.id.clone()), EventKind::Deleted, self.instant);
            if job.place == Place::Assigned {
                agenda.changes.push_back(Step::Dead {
                    job: job.id.to_string(),
                    name: job.task().to_owned(),
                    cause: Cause::Cancelled,
                    reason: "the job was purged".to_owned(),
                    trace: String::new(),
                    input: None,
                });
            }
        }
        self.follow_dependencies(agenda);
        jobs.len() as u64
    }

    /// Ends the delay of a job like [`crate::TaskQueue::run_now`].
    pub fn run_now(&mut self, agenda: &mut Agenda, job: &JobId) -> bool {
        let Some(found) = self.found(job) else { return false };
        let Some((mut head, payload)) = self.waiting_job(job) else { return false };
        let was_delayed = end_delay(&mut head, &found.stat, self.now_ms);
        if was_delayed {
            let write = MultiOp::set(self.layout.job(job), encode(&head, &payload), -1);
            self.write(agenda, job, vec![write]);
            self.follow_dependencies(agenda);
        }
        was_delayed
    }

    pub(super) fn select(&self, selection: &JobSelection) -> Vec<(FoundJob, Standing)> {
        let found = self.jobs.keys().filter_map(|job| self.found(job));
        let jobs = found.filter(|job| selection.has_record(job)).filter_map(|job| {
            let standing = self.standing(&job);
            selection.has_state(&job, standing.state()).then_some((job, standing))
        });
        jobs.collect()
    }
}
