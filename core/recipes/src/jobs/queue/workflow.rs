//! Counts and cancels a job together with everything that it depends on.

use futures::stream::{self, StreamExt};
use pinfold_client::Error;

use super::TaskQueue;
use crate::base::bulk::window;
use crate::base::session::after_partial_write;
use crate::jobs::model::workflow::WorkflowCounts;
use crate::jobs::read::status::StateReader;
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;

/// The maximum number of jobs that are cancelled concurrently.
const MAX_IN_FLIGHT: usize = 32;

impl TaskQueue {
    /// Counts a job and everything that it depends on, directly or through other jobs. Returns
    /// `None` if the job does not exist.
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
    /// # Errors
    /// Returns the same errors as [`TaskQueue::cancel`]. The outcome is `MaybeApplied` if some
    /// jobs were cancelled.
    pub async fn cancel_workflow(&self, job: &JobId, reason: &str) -> Result<bool, Error> {
        let mut count = usize::from(self.cancel(job, reason).await?);
        let Some(root) = CompactId::of(job) else { return Ok(count > 0) };
        loop {
            let before = count;
            let outcome = self.cancel_unneeded(root, reason, &mut count).await;
            outcome.map_err(|error| after_partial_write(error, count > 0))?;
            // A cancelled job may have returned an output after it was read, so look again.
            if count == before {
                return Ok(count > 0);
            }
        }
    }

    /// Cancels the jobs that only `root` needs, and adds them to `count`.
    async fn cancel_unneeded(
        &self,
        root: CompactId,
        reason: &str,
        count: &mut usize,
    ) -> Result<(), Error> {
        let (client, layout) = self.session();
        let reader = StateReader::new(&client, &layout);
        let workflow = reader.workflow(root).await?;
        if !workflow.has_unfinished() {
            return Ok(());
        }
        for stage in workflow.unneeded(&reader.demand().await?) {
            let mut cancellations = stream::iter(stage)
                .map(|job| async move { self.cancel(&job.expand(), reason).await })
                .buffer_unordered(window(&client, MAX_IN_FLIGHT));
            while let Some(is_cancelled) = cancellations.next().await {
                *count += usize::from(is_cancelled?);
            }
        }
        Ok(())
    }
}
