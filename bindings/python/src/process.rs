//! The signals and the standard streams of a worker's process.

use std::sync::Mutex;

use pinfold_system::internal::{self as system, lock};
use pyo3::prelude::*;

/// Counts the requests to stop. See [`system::StopRequests`] for the methods.
#[pyclass(frozen, module = "pinfold._native")]
pub(crate) struct StopRequests(Mutex<system::StopRequests>);

#[pymethods]
impl StopRequests {
    #[new]
    fn new() -> StopRequests {
        StopRequests(Mutex::new(system::StopRequests::start()))
    }

    #[staticmethod]
    fn observe_host() {
        system::StopRequests::observe_host();
    }

    fn on_signal(&self) -> usize {
        lock(&self.0).on_signal()
    }

    fn remaining_window(&self) -> f64 {
        lock(&self.0).remaining_window().as_secs_f64()
    }
}

/// Redirects a closed standard output or error to `/dev/null`.
#[pyfunction]
pub(crate) fn discard_output(py: Python<'_>, descriptor: i32) {
    py.detach(|| system::discard_output(descriptor));
}

/// Discards standard output or error in the background once it is closed.
#[pyfunction]
pub(crate) fn watch_outputs() {
    system::watch_outputs();
}
