//! The hold of one call of `provide`.

use pyo3::prelude::*;

use crate::client::Client;
use crate::error::to_py_err;

/// A view of a hold, which the operations of another client can take.
#[pyclass(frozen, module = "pinfold._native")]
pub(crate) struct ProvidedHold(pub(crate) pinfold_glue::ProvidedHold);

#[pymethods]
impl ProvidedHold {
    #[new]
    fn new(py: Python<'_>, client: &Client, hold: u64) -> PyResult<ProvidedHold> {
        client.inner.provided_hold(hold).map(ProvidedHold).map_err(|error| to_py_err(py, &error))
    }

    /// Ends the call as a move of the hold would.
    fn withdraw(&self) {
        self.0.withdraw();
    }
}
