//! Manages the tasks of one function in a queue in memory.

use pinfold_client::{Error, EventKind, MultiOp};

use super::{Agenda, MemoryQueue, Step};
use crate::base::payload::encode;
use crate::internal::job_key;
use crate::tasks::inspect::{JobCounts, JobSelection};
use crate::tasks::layout::QueueNode;
use crate::tasks::model::delays::end_delay;
use crate::tasks::model::state::Standing;
use crate::tasks::model::task::{FoundTask, TaskState};
use crate::{Cause, FunctionLimit, TaskId};

impl MemoryQueue {
    /// Keeps further attempts of the functions with these names from starting.
    pub fn pause_functions(&mut self, names: &[String]) {
        self.paused_functions.extend(names.iter().cloned());
    }

    /// Ends the pauses of functions, and leaves their tasks that can run to the caller.
    pub fn resume_functions(&mut self, agenda: &mut Agenda, names: &[String]) {
        let resumed = names.iter().filter(|name| self.paused_functions.remove(*name));
        let selection = JobSelection::all().names(resumed);
        agenda.ready.extend(self.select_jobs(&selection));
    }

    /// Checks a limit like [`crate::TaskQueue::limit_function`]. Limits have no other effect.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if `max_starts` has no valid period.
    pub fn check_limit(limit: &FunctionLimit) -> Result<(), Error> {
        limit.check()
    }

    /// Counts the jobs of one task like [`crate::tasks::inspect::JobReader::counts_of`].
    pub fn counts_of(&self, names: &[String]) -> JobCounts {
        let is_paused = names.iter().any(|name| self.paused_functions.contains(name));
        let jobs = self.select(&JobSelection::all().names(names));
        JobCounts::of(jobs.into_iter().map(|(_, standing)| standing.state()), is_paused)
    }

    /// Finds a job like [`crate::TaskQueue::find_job`].
    pub fn find_job(&self, names: &[String], key: &str) -> Option<TaskId> {
        names.iter().find_map(|name| {
            let holder = self.holder(&job_key(name, key))?;
            (self.name_of(holder)? == *name).then(|| holder.clone())
        })
    }

    /// Returns the selected jobs like [`crate::TaskQueue::select_jobs`].
    pub fn select_jobs(&self, selection: &JobSelection) -> Vec<TaskId> {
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
            self.tasks.remove(&job.id);
            self.receipts.remove(&job.head.id);
            self.graph.on_event(&QueueNode::Task(job.id.clone()), EventKind::Deleted, self.instant);
            if job.place == TaskState::Assigned {
                agenda.changes.push_back(Step::Dead {
                    task: job.id.to_string(),
                    name: job.function().to_owned(),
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

    /// Ends the delay of a task like [`crate::TaskQueue::run_now`].
    pub fn run_now(&mut self, agenda: &mut Agenda, task: &TaskId) -> bool {
        let Some(found) = self.found(task) else { return false };
        let Some((mut head, payload)) = self.waiting_task(task) else { return false };
        let was_delayed = end_delay(&mut head, &found.stat, self.now_ms);
        if was_delayed {
            let write = MultiOp::set(self.layout.task(task), encode(&head, &payload), -1);
            self.write(agenda, task, vec![write]);
            self.follow_dependencies(agenda);
        }
        was_delayed
    }

    pub(super) fn select(&self, selection: &JobSelection) -> Vec<(FoundTask, Standing)> {
        let found = self.tasks.keys().filter_map(|task| self.found(task));
        let jobs = found.filter(|job| selection.has_record(job)).filter_map(|job| {
            let standing = self.standing(&job);
            selection.has_state(&job, standing.state()).then_some((job, standing))
        });
        jobs.collect()
    }
}
