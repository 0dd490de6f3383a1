//! The Python wrapper for the queue of the test modes.

use pinfold_glue::{self as glue, Error, Value};
use pyo3::prelude::*;

use crate::error::to_py_err;
use crate::op::Op;
use crate::value;

/// A handle to a queue in memory. See [`glue::MemoryQueue`] for the methods.
#[pyclass(frozen, module = "pinfold._native")]
pub(crate) struct MemoryQueue {
    inner: glue::MemoryQueue,
}

#[pymethods]
impl MemoryQueue {
    #[new]
    fn new(root: &str, is_eager: bool) -> MemoryQueue {
        MemoryQueue { inner: glue::MemoryQueue::new(root, is_eager) }
    }

    fn for_caller(&self) -> MemoryQueue {
        MemoryQueue { inner: self.inner.for_caller() }
    }

    fn call<'py>(&self, py: Python<'py>, now_ms: i64, op: &Op) -> PyResult<Bound<'py, PyAny>> {
        reply(py, self.inner.call(now_ms, op.inner.clone()))
    }

    fn next_step<'py>(&self, py: Python<'py>, now_ms: i64) -> PyResult<Bound<'py, PyAny>> {
        value::object(py, self.inner.next_step(now_ms))
    }

    fn start<'py>(&self, py: Python<'py>, now_ms: i64, task: &str) -> PyResult<Bound<'py, PyAny>> {
        reply(py, self.inner.start(now_ms, task))
    }

    fn skip<'py>(&self, py: Python<'py>, task: &str, reason: &str) -> PyResult<Bound<'py, PyAny>> {
        reply(py, self.inner.skip(task, reason))
    }
}

fn reply(py: Python<'_>, result: Result<Value, Error>) -> PyResult<Bound<'_, PyAny>> {
    value::object(py, result.map_err(|error| to_py_err(py, &error))?)
}
