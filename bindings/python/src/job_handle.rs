//! The handle of a job, and the other rules that the Apps of all languages share.

use pinfold_glue::{Error, jobs};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyString;

use crate::error::to_py_err;

/// A job, and the names of the task to which it must belong. See [`jobs::JobHandle`].
#[pyclass(frozen, module = "pinfold._native")]
pub(crate) struct JobHandle(pub(crate) jobs::JobHandle);

#[pymethods]
impl JobHandle {
    #[new]
    #[pyo3(signature = (id, names = None))]
    fn new(id: &Bound<'_, PyAny>, names: Option<Vec<String>>) -> PyResult<JobHandle> {
        let parsed = match id.cast::<PyString>() {
            Ok(text) => jobs::parse_job_id(&text.to_string_lossy())
                .map_err(|error| Error::without_code(&error)),
            Err(_) => {
                let kind = id.get_type().name()?;
                Err(Error::invalid_argument(format!("the job ID must be a str, not {kind}")))
            }
        };
        let parsed = parsed.map_err(|error| to_py_err(id.py(), &error))?;
        Ok(JobHandle(jobs::JobHandle::new(parsed, names.unwrap_or_default())))
    }

    fn is_unchecked(&self) -> bool {
        self.0.is_unchecked()
    }

    fn follow(&self) -> JobHandle {
        JobHandle(self.0.follow())
    }

    fn stop_following(&self) {
        self.0.stop_following();
    }
}

/// Raises `ValueError` if the name of a task is empty or too long.
#[pyfunction]
pub(crate) fn check_task_name(name: &str) -> PyResult<()> {
    jobs::check_task_name(name).map_err(|error| PyValueError::new_err(error.message().to_owned()))
}

/// Returns a text that is equal for two spellings of one queue.
#[pyfunction]
pub(crate) fn queue_identity(hosts: &str, root: &str) -> String {
    jobs::queue_identity(hosts, root)
}

/// Returns why a job in the queue at `root` cannot depend on a job of another queue.
#[pyfunction]
pub(crate) fn describe_foreign_job(job: &str, job_root: &str, root: &str) -> String {
    jobs::describe_foreign_job(job, job_root, root)
}
