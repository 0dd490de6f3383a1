//! The handle of a job, and the other rules that the Apps of all languages share.
//!
//! A mistake is thrown as a plain `Error`, which the caller gives a code.

use napi_derive::napi;
use pinfold_glue::jobs::{self, JobHandle};

use crate::template::throw;

/// A job, and the names of the task to which it must belong. See [`JobHandle`].
#[napi]
pub struct NativeJobHandle {
    pub(crate) inner: JobHandle,
}

#[napi]
impl NativeJobHandle {
    /// Checks the form of `id`. If `names` is empty, the job may belong to any task.
    #[napi(constructor)]
    pub fn new(id: String, names: Vec<String>) -> napi::Result<NativeJobHandle> {
        Ok(NativeJobHandle { inner: JobHandle::new(throw(jobs::parse_job_id(&id))?, names) })
    }

    /// Returns `true` if no call has confirmed yet that the job belongs to its task.
    #[napi]
    pub fn is_unchecked(&self) -> bool {
        self.inner.is_unchecked()
    }

    /// Returns a handle for one loop over the counts of the job's workflow.
    #[napi]
    pub fn follow(&self) -> NativeJobHandle {
        NativeJobHandle { inner: self.inner.follow() }
    }

    /// Removes the watches of such a loop.
    #[napi]
    pub fn stop_following(&self) {
        self.inner.stop_following();
    }
}

/// Rejects a malformed ID of a job.
#[napi]
pub(crate) fn check_job_id(id: String) -> napi::Result<()> {
    throw(jobs::parse_job_id(&id)).map(drop)
}

/// Rejects the name of a task if it is empty or too long.
#[napi]
pub(crate) fn check_task_name(name: String) -> napi::Result<()> {
    throw(jobs::check_task_name(&name))
}

/// Returns a text that is equal for two spellings of one queue.
#[napi]
pub(crate) fn queue_identity(hosts: String, root: String) -> String {
    jobs::queue_identity(&hosts, &root)
}

/// Returns why a job in the queue at `root` cannot depend on a job of another queue.
#[napi]
pub(crate) fn describe_foreign_job(job: String, job_root: String, root: String) -> String {
    jobs::describe_foreign_job(&job, &job_root, &root)
}
