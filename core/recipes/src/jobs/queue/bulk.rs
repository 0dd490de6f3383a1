//! Finds the jobs of an App's task, and retries, runs or deletes many of them at once.

use futures::stream::{self, StreamExt};
use pinfold_client::Error;
use pinfold_client::ErrorCode::NoNode;

use super::{QueueInner, TaskQueue};
use crate::base::bulk::window;
use crate::base::session::{ErrorClass, after_partial_write, classify};
use crate::jobs::manage::purge::{PurgeOptions, purge};
use crate::jobs::model::job_key::job_key;
use crate::jobs::model::selection::JobSelection;
use crate::jobs::read::status::StateReader;
use crate::jobs::record::JobId;

/// The maximum number of jobs whose delays are ended concurrently.
const MAX_IN_FLIGHT: usize = 128;

#[doc(hidden)]
impl TaskQueue {
    /// Deletes the selected jobs with their idempotence keys, and returns how many were deleted.
    ///
    /// Unlike [`TaskQueue::cancel`], this leaves no dead letter, so it needs no free room. A call
    /// that waits for a deleted job fails with `NO_NODE`, and a worker that holds one loses it.
    ///
    /// A job that is submitted or changes its state during the call may be left. Pause the queue
    /// first to keep waiting jobs from being assigned. The call retries after a disconnect.
    ///
    /// # Errors
    /// Returns `NO_NODE` if the queue does not exist. Also fails if the session ends. If the server
    /// rejects a request for one job, the others are still deleted, and the first rejection is
    /// returned. The outcome is `MaybeApplied` if some jobs were deleted.
    pub async fn purge(&self, options: &PurgeOptions) -> Result<u64, Error> {
        let QueueInner { client, layout, discards, .. } = &*self.inner();
        purge(client, layout, discards, options).await
    }

    /// Returns the job that has the idempotence key `key`, and the name of its task.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::status`].
    pub async fn holder_of(&self, key: &str) -> Result<Option<(JobId, String)>, Error> {
        let Some((id, location)) = self.locate_by_key(key).await? else { return Ok(None) };
        Ok(Some((id.clone(), location.decode(id).task().to_owned())))
    }

    /// Returns the job that an App has submitted with `key`, under the first of `names` that has
    /// one.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::status`].
    pub async fn find_job(&self, names: &[String], key: &str) -> Result<Option<JobId>, Error> {
        for name in names {
            // A name can contain the separator, so the job of another task can have the same key.
            if let Some((job, task)) = self.holder_of(&job_key(name, key)).await?
                && names.contains(&task)
            {
                return Ok(Some(job));
            }
        }
        Ok(None)
    }

    /// Returns the selected jobs in the order of their IDs. This reads every record that can be in
    /// one of the selected states, and skips those that the client may not read.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::status`].
    pub async fn select_jobs(&self, selection: &JobSelection) -> Result<Vec<JobId>, Error> {
        let (client, layout) = self.session();
        Ok(StateReader::new(&client, &layout).select(selection).await?.into_keys().collect())
    }

    /// Deletes the selected jobs like [`TaskQueue::purge`]. A queue that does not exist has none.
    ///
    /// # Errors
    /// Returns the other errors of [`TaskQueue::purge`].
    pub async fn purge_jobs(&self, selection: JobSelection) -> Result<u64, Error> {
        match self.purge(&selection.into()).await {
            Err(error) if error.is(NoNode) && error.path() == Some(self.session().1.root()) => {
                Ok(0)
            }
            purged => purged,
        }
    }

    /// Retries the selected jobs like [`TaskQueue::retry_many`], and returns how many of them are
    /// back in the queue. A job that fails during the call is not retried again.
    ///
    /// # Errors
    /// Returns an error if the session ends. If the server rejects a request for one job, the
    /// others are still retried, and the first rejection is returned.
    pub async fn retry_jobs(&self, selection: &JobSelection) -> Result<u64, Error> {
        let jobs = self.select_jobs(selection).await?;
        let mut tally = BulkTally::default();
        for (job, outcome) in jobs.iter().zip(self.retry_many(&jobs).await) {
            tally.add(outcome.map(|outcome| outcome.is_revived(job)));
        }
        tally.finish()
    }

    /// Ends the delays of several jobs like [`TaskQueue::run_now`], and returns how many had one.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::retry_jobs`].
    pub async fn run_now_many(&self, jobs: &[JobId]) -> Result<u64, Error> {
        let limit = window(&self.session().0, MAX_IN_FLIGHT);
        let mut tally = BulkTally::default();
        let run_now = |index: usize| self.run_now(&jobs[index]);
        let mut outcomes = stream::iter(0..jobs.len()).map(run_now).buffer_unordered(limit);
        while let Some(outcome) = outcomes.next().await {
            if outcome.as_ref().is_err_and(|error| classify(error) != ErrorClass::Rejected) {
                // The calls that are still in flight may take effect.
                return outcome.map(u64::from).map_err(|error| after_partial_write(error, true));
            }
            tally.add(outcome);
        }
        tally.finish()
    }
}

/// The number of jobs that a bulk operation has changed, and its first error.
#[derive(Default)]
struct BulkTally {
    count: u64,
    error: Option<Error>,
}

impl BulkTally {
    fn add(&mut self, outcome: Result<bool, Error>) {
        match outcome {
            Ok(has_changed) => self.count += u64::from(has_changed),
            Err(error) => {
                self.error.get_or_insert(error);
            }
        }
    }

    fn finish(self) -> Result<u64, Error> {
        self.error.map_or(Ok(self.count), |error| Err(after_partial_write(error, self.count > 0)))
    }
}
