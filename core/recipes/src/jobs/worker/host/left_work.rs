//! The calls with which a host reports work that a stopped handler has left running.

use tokio::time::timeout;

use super::HostHandle;
use crate::jobs::model::offers::REPORT_DELAY;
use crate::jobs::record::JobId;

impl HostHandle {
    /// Makes the retry of a job, its limits and the end of its provided holds wait for work that
    /// its stopped handler leaves running, for up to 30 s. Call this before the attempt ends, and
    /// [`HostHandle::remove_left_work`] when the work has ended.
    ///
    /// Returns `false` and does nothing if the end of a provided hold has stopped the handler. A
    /// hold has no such limit, so the host must end the attempt only after that work.
    pub fn add_left_work(&self, job: &JobId, token: i64) -> bool {
        self.held_jobs.update(|table| table.add_left_work((token, job.clone())))
    }

    /// Waits until the registration shows the left work, so that the master learns of it before
    /// the end of its attempt. An outage or a full server delays this for only two seconds.
    pub async fn wait_until_left_work_is_listed(&self) {
        let revision = self.held_jobs.read(|table| table.left_work().revision());
        let listed = self.held_jobs.wait_until(|table| table.left_work().is_published(revision));
        // The attempt must end in any case.
        let _ = timeout(REPORT_DELAY, listed).await;
    }

    /// Reports the end of the work from [`HostHandle::add_left_work`].
    pub fn remove_left_work(&self, job: &JobId, token: i64) {
        self.held_jobs.update(|table| table.left_work_mut().remove(&(token, job.clone())));
    }
}
