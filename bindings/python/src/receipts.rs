//! The receipts of one attempt of a task that has `submit_once`.

use std::sync::{Mutex, MutexGuard, PoisonError};

use pyo3::prelude::*;

use crate::error::to_py_err;

/// Names the submissions of one attempt. See [`pinfold_glue::Receipts`] for the methods.
#[pyclass(frozen, module = "pinfold._native")]
pub(crate) struct Receipts(Mutex<pinfold_glue::Receipts>);

impl Receipts {
    fn inner(&self) -> MutexGuard<'_, pinfold_glue::Receipts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[pymethods]
impl Receipts {
    #[new]
    fn new(py: Python<'_>, parent: &str) -> PyResult<Receipts> {
        let inner = pinfold_glue::receipts(parent).map_err(|error| to_py_err(py, &error))?;
        Ok(Receipts(Mutex::new(inner)))
    }

    /// Returns the name for the next call.
    fn take(
        &self,
        name: &str,
        key: &str,
        payload: &[u8],
        inputs: &str,
        after: Vec<String>,
    ) -> String {
        self.inner().take(name, key, payload, inputs, &after)
    }

    /// Makes the names of a failed submission available again.
    fn give_back(&self, names: Vec<String>) {
        self.inner().give_back(&names);
    }
}
