//! The operations of an App on its queue, which is on the servers or in memory.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use bytes::Bytes;
use pinfold_client::{Error, ErrorCode, ErrorKind};

use crate::jobs::inspect::{
    JobCounts, JobQuery, JobReader, JobSelection, JobView, KeyedJob, PageRange,
};
use crate::jobs::layout::{Layout, RecordKind};
use crate::jobs::memory::{Agenda, MemoryQueue};
use crate::jobs::model::workflow::WorkflowCounts;
use crate::jobs::queue::batch::JobBatch;
use crate::jobs::queue::schedules::undeclared::ScheduleInfo;
use crate::{
    JobId, JobProgress, JobStatus, Place, ScheduleDefinition, Schedules, SubmittedJob, TaskLimit,
    TaskQueue,
};

/// The place where an App keeps its jobs.
///
/// Each method returns the errors of the method of [`TaskQueue`], [`JobReader`] or [`Schedules`]
/// that it calls. In memory, every future is ready at once, and needs no runtime.
#[derive(Debug)]
pub enum JobStore<'a> {
    /// A queue on the servers.
    Servers(&'a TaskQueue),
    /// The queue of a test mode, and the steps that the caller has to take after the call.
    Memory(&'a mut MemoryQueue, &'a mut Agenda),
}

/// A progress report, with its place among the reports of its job.
#[derive(Debug)]
pub struct NextReport {
    /// The text with which the caller asks for the report that follows this one.
    pub position: String,
    /// The data that the handler has reported.
    pub data: Bytes,
}

/// The operations on the whole App.
#[allow(clippy::missing_errors_doc, reason = "the type describes the errors")]
impl JobStore<'_> {
    /// Submits a batch, and returns the job of each call. A queue in memory returns no jobs,
    /// because they arrive as the caller's last step.
    pub async fn submit(&mut self, batch: JobBatch) -> Result<Vec<SubmittedJob>, Error> {
        match self {
            Self::Servers(queue) => batch.find_or_submit(queue).await,
            Self::Memory(queue, agenda) => queue.submit(agenda, batch).map(|()| Vec::new()),
        }
    }

    /// Returns a page of jobs. With `workflow`, only the jobs of that job's workflow can match, and
    /// the call returns `NO_NODE` if that job does not exist.
    pub async fn jobs(
        &mut self,
        query: &JobQuery,
        workflow: Option<&JobId>,
        range: &PageRange,
    ) -> Result<Vec<JobView>, Error> {
        let page = match (&*self, workflow) {
            (Self::Servers(queue), None) => {
                return JobReader::open(queue).await?.jobs(query, range).await;
            }
            (Self::Memory(queue, _), None) => return queue.jobs(query, None, range),
            (Self::Servers(queue), Some(root)) => {
                let reader = JobReader::open(queue).await?;
                match reader.workflow(root).await? {
                    Some(jobs) => Ok(reader.page(query, Some(&jobs), range).await?),
                    None => Err(root),
                }
            }
            (Self::Memory(queue, _), Some(root)) => {
                match queue.workflow(root).and_then(|workflow| workflow.jobs()) {
                    Some(jobs) => Ok(queue.jobs(query, Some(&jobs), range)?),
                    None => Err(root),
                }
            }
        };
        page.map_err(|root| self.missing(root))
    }

    /// Counts the jobs in each state.
    pub async fn counts(&mut self) -> Result<JobCounts, Error> {
        match self {
            Self::Servers(queue) => JobReader::open(queue).await?.counts().await,
            Self::Memory(queue, _) => Ok(queue.counts()),
        }
    }

    /// Describes the job whose stored key is `key`.
    pub async fn find(&mut self, key: &str) -> Result<Option<KeyedJob>, Error> {
        match self {
            Self::Servers(queue) => KeyedJob::find(queue, key).await,
            Self::Memory(queue, _) => Ok(queue.find(key)),
        }
    }

    /// Keeps all jobs from starting.
    pub async fn pause(&mut self) -> Result<(), Error> {
        match self {
            Self::Servers(queue) => queue.pause().await?,
            Self::Memory(queue, _) => queue.pause(),
        }
        Ok(())
    }

    /// Ends the pause of the App.
    pub async fn resume(&mut self) -> Result<(), Error> {
        match self {
            Self::Servers(queue) => queue.resume().await?,
            Self::Memory(queue, agenda) => queue.resume(agenda),
        }
        Ok(())
    }

    /// Adds or replaces a schedule, unless a declared schedule has its name.
    pub async fn add_schedule(&mut self, definition: &ScheduleDefinition) -> Result<(), Error> {
        match self {
            Self::Servers(queue) => schedules_of(queue).add_undeclared(definition).await,
            Self::Memory(queue, _) => queue.add_schedule(definition),
        }
    }

    /// Removes a schedule unless it is declared. Returns `false` if it does not exist.
    pub async fn remove_schedule(&mut self, name: &str) -> Result<bool, Error> {
        match self {
            Self::Servers(queue) => schedules_of(queue).remove_undeclared(name).await,
            Self::Memory(queue, _) => queue.remove_schedule(name),
        }
    }

    /// Returns all schedules, sorted by name.
    pub async fn schedules(&mut self) -> Result<Vec<ScheduleInfo>, Error> {
        match self {
            Self::Servers(queue) => schedules_of(queue).describe().await,
            Self::Memory(queue, _) => Ok(queue.schedules()),
        }
    }
}

/// The operations on the jobs of one task. `names` has its name and its aliases.
#[allow(clippy::missing_errors_doc, reason = "the type describes the errors")]
impl JobStore<'_> {
    /// Keeps the task's jobs from starting.
    pub async fn pause_task(&mut self, names: &[String]) -> Result<(), Error> {
        match self {
            Self::Servers(queue) => {
                for name in names {
                    queue.pause_task(name).await?;
                }
            }
            Self::Memory(queue, _) => queue.pause_tasks(names),
        }
        Ok(())
    }

    /// Ends the pause of the task.
    pub async fn resume_task(&mut self, names: &[String]) -> Result<(), Error> {
        match self {
            Self::Servers(queue) => {
                // A worker that starts meanwhile may copy a former name's pause to the current one.
                for name in names.iter().rev() {
                    queue.resume_task(name).await?;
                }
            }
            Self::Memory(queue, agenda) => queue.resume_tasks(agenda, names),
        }
        Ok(())
    }

    /// Replaces the limit of the task. A queue in memory only checks the limit.
    pub async fn limit_task(&mut self, names: &[String], limit: TaskLimit) -> Result<(), Error> {
        match self {
            Self::Servers(queue) => queue.limit_tasks(names, limit).await,
            Self::Memory(..) => limit.check(),
        }
    }

    /// Counts the task's jobs in each state.
    pub async fn counts_of(&mut self, names: &[String]) -> Result<JobCounts, Error> {
        match self {
            Self::Servers(queue) => JobReader::counts_of(queue, names).await,
            Self::Memory(queue, _) => Ok(queue.counts_of(names)),
        }
    }

    /// Returns the task's job that was submitted with `key`.
    pub async fn find_job(&mut self, names: &[String], key: &str) -> Result<Option<JobId>, Error> {
        match self {
            Self::Servers(queue) => queue.find_job(names, key).await,
            Self::Memory(queue, _) => Ok(queue.find_job(names, key)),
        }
    }

    /// Deletes the selected jobs, and returns their number.
    pub async fn purge_jobs(&mut self, jobs: JobSelection) -> Result<u64, Error> {
        match self {
            Self::Servers(queue) => queue.purge_jobs(jobs).await,
            Self::Memory(queue, agenda) => Ok(queue.purge_jobs(agenda, &jobs)),
        }
    }

    /// Retries the selected jobs, and returns how many are waiting again.
    pub async fn retry_jobs(&mut self, jobs: &JobSelection) -> Result<u64, Error> {
        match self {
            Self::Servers(queue) => queue.retry_jobs(jobs).await,
            Self::Memory(queue, agenda) => Ok(queue.retry_jobs(agenda, jobs)),
        }
    }

    /// Ends the delays of the selected jobs, and returns their number.
    pub async fn run_jobs_now(&mut self, jobs: &JobSelection) -> Result<u64, Error> {
        match self {
            Self::Servers(queue) => queue.run_now_many(&queue.select_jobs(jobs).await?).await,
            Self::Memory(queue, agenda) => {
                let jobs = queue.select_jobs(jobs);
                Ok(jobs.iter().map(|job| u64::from(queue.run_now(agenda, job))).sum())
            }
        }
    }
}

/// A change that only applies to a job in some states.
#[derive(Debug)]
pub enum JobChange {
    /// Cancels an unfinished job, with a reason that may be empty.
    Cancel(String),
    /// Also cancels every unfinished job that only this one needs.
    CancelWorkflow(String),
    /// Runs a failed or cancelled job again.
    Retry,
    /// Ends the delay or the backoff of a waiting job.
    RunNow,
    /// Deletes a finished job.
    Forget,
}

/// The operations on one job, to which [`JobHandle`](super::handle::JobHandle) adds its rules.
impl JobStore<'_> {
    pub(super) fn layout(&self) -> Layout {
        match self {
            Self::Servers(queue) => queue.session().1,
            Self::Memory(queue, _) => queue.layout().clone(),
        }
    }

    /// Returns the error for a job that does not exist.
    pub(super) fn missing(&self, job: &JobId) -> Error {
        let problem = match self {
            Self::Servers(_) => "it was never submitted, or its result has expired or was deleted",
            Self::Memory(..) => "it was not submitted during this test, or it was deleted",
        };
        let message = format!("job {job} does not exist in {}: {problem}", self.layout().root());
        Error::new(ErrorCode::NoNode, message)
    }

    pub(super) async fn name_of(&mut self, job: &JobId) -> Result<Option<String>, Error> {
        match self {
            Self::Servers(queue) => queue.name_of(job).await,
            Self::Memory(queue, _) => Ok(queue.name_of(job)),
        }
    }

    pub(super) async fn status(&mut self, job: &JobId) -> Result<Option<JobStatus>, Error> {
        match self {
            Self::Servers(queue) => queue.status(job).await,
            Self::Memory(queue, _) => Ok(queue.status(job)),
        }
    }

    pub(super) async fn view(&mut self, job: &JobId) -> Result<Option<JobView>, Error> {
        match self {
            Self::Servers(queue) => JobReader::open(queue).await?.job(job).await,
            Self::Memory(queue, _) => Ok(queue.job(job)),
        }
    }

    pub(super) async fn workflow(&mut self, job: &JobId) -> Result<Option<WorkflowCounts>, Error> {
        match self {
            Self::Servers(queue) => queue.workflow(job).await,
            Self::Memory(queue, _) => Ok(queue.workflow(job).and_then(|it| it.counts())),
        }
    }

    pub(super) async fn progress(&mut self, job: &JobId) -> Result<Option<JobProgress>, Error> {
        match self {
            Self::Servers(queue) => queue.last_progress(job).await,
            Self::Memory(queue, _) => Ok(queue.last_progress(job)),
        }
    }

    /// Returns `true` if the change has applied to the job.
    pub(super) async fn change(&mut self, job: &JobId, change: &JobChange) -> Result<bool, Error> {
        match self {
            Self::Servers(queue) => match change {
                JobChange::Cancel(reason) => queue.cancel(job, reason).await,
                JobChange::CancelWorkflow(reason) => queue.cancel_workflow(job, reason).await,
                JobChange::Retry => queue.retry(job).await,
                JobChange::RunNow => queue.run_now(job).await,
                JobChange::Forget => queue.forget(job).await,
            },
            Self::Memory(queue, agenda) => Ok(match change {
                JobChange::Cancel(reason) => queue.cancel(agenda, job, reason),
                JobChange::CancelWorkflow(reason) => queue.cancel_workflow(agenda, job, reason),
                JobChange::Retry => queue.retry(agenda, job),
                JobChange::RunNow => queue.run_now(agenda, job),
                JobChange::Forget => queue.forget(job),
            }),
        }
    }

    /// Waits for the result or the dead letter of a job.
    pub(super) async fn final_record(&mut self, job: &JobId) -> Result<(RecordKind, Bytes), Error> {
        match self {
            Self::Servers(queue) => queue.final_record(job).await,
            Self::Memory(queue, _) => queue.final_record(job).ok_or_else(|| stalled(queue, job)),
        }
    }

    /// Waits for a report other than the one at the position `after`, or for the end of the job.
    pub(super) async fn next_report(
        &mut self,
        job: &JobId,
        after: &str,
    ) -> Result<Option<NextReport>, Error> {
        let Self::Servers(queue) = self else { return self.final_record(job).await.map(|_| None) };
        let mut reports = queue.progress(job);
        while let Some(report) = reports.next().await {
            let JobProgress { attempt, at_ms, data, .. } = report?;
            let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(&data);
            let position = format!("{attempt}-{at_ms}-{hash:x}");
            if position != after {
                return Ok(Some(NextReport { position, data }));
            }
        }
        Ok(None)
    }
}

fn schedules_of(queue: &TaskQueue) -> Schedules {
    let (client, layout) = queue.session();
    Schedules::new(client, layout.root())
}

/// Returns the error for a call that would wait for a job in memory, which no worker could finish.
pub(super) fn stalled(queue: &MemoryQueue, job: &JobId) -> Error {
    let Some(status) = queue.status(job) else { return Error::protocol(ErrorCode::NoNode) };
    let hold_up = queue.hold_up(job).map(|hold_up| hold_up.describe(None));
    let reason: &str = match status.state {
        _ if let Some(hold_up) = &hold_up => hold_up,
        Place::Assigned => "it is still running",
        _ if status.waits_for.is_empty() => "an earlier job is still running",
        _ => &status.waits_for,
    };
    Error::new(ErrorKind::Timeout, format!("job {job} has not finished: {reason}"))
}
