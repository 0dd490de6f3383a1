//! Counts and cancels the workflow of a job.

use pinfold_client::Error;

use super::{QueueInner, TaskQueue};
use crate::jobs::manage::cancellation::workflow::CancelWorkflowCall;
use crate::jobs::model::workflow::WorkflowCounts;
use crate::jobs::read::status::StateReader;
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;

impl TaskQueue {
    /// Counts a job, its inputs, its returned output and its parts, recursively. Returns `None` if
    /// the job does not exist.
    ///
    /// The reads are not one snapshot, and a job that has been deleted is not counted.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::status`].
    #[doc(hidden)]
    pub async fn workflow(&self, job: &JobId) -> Result<Option<WorkflowCounts>, Error> {
        let Some(root) = CompactId::of(job) else { return Ok(None) };
        let (client, layout) = self.session();
        Ok(StateReader::new(&client, &layout).workflow(root).await?.counts())
    }

    /// Cancels a job like [`TaskQueue::cancel`], and every unfinished job that only this one
    /// needs. Returns `false` if there was nothing to cancel.
    ///
    /// The job may already have failed or been cancelled, so an interrupted call can be repeated.
    /// The call reads all waiting jobs of the queue to find out which inputs they need.
    ///
    /// The other jobs give up their keys, unless their last attempt has started, or this job has a
    /// key and they are among its inputs.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::cancel`]. The outcome is `MaybeApplied` if some
    /// jobs were cancelled.
    pub async fn cancel_workflow(&self, job: &JobId, reason: &str) -> Result<bool, Error> {
        let QueueInner { client, layout, waiters, .. } = &*self.inner();
        CancelWorkflowCall { client, layout, waiters, root: job, reason }.run().await
    }
}
