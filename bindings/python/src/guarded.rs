//! A method whose clean-up runs even if a signal handler raises before the method's first line.
//!
//! Python runs pending signal handlers when it enters a function, before any `try` block. An
//! `__exit__` method that is written in Python can therefore be skipped entirely.

use pyo3::prelude::*;
use pyo3::types::PyTuple;

/// Wraps a method, and calls `on_error` with the method's object if the method raises.
#[pyclass(frozen, module = "pinfold._native")]
pub(crate) struct Guarded {
    method: Py<PyAny>,
    on_error: Py<PyAny>,
}

#[pymethods]
impl Guarded {
    #[new]
    fn new(method: Py<PyAny>, on_error: Py<PyAny>) -> Guarded {
        Guarded { method, on_error }
    }

    fn __get__<'py>(
        this: Bound<'py, Self>,
        instance: Option<Bound<'py, PyAny>>,
        _owner: Option<Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        static METHOD_TYPE: pyo3::sync::PyOnceLock<Py<PyAny>> = pyo3::sync::PyOnceLock::new();
        let Some(instance) = instance else { return Ok(this.into_any()) };
        METHOD_TYPE.import(this.py(), "types", "MethodType")?.call1((this, instance))
    }

    #[pyo3(signature = (*arguments))]
    fn __call__(&self, arguments: &Bound<'_, PyTuple>) -> PyResult<Py<PyAny>> {
        let py = arguments.py();
        let result = self.method.call1(py, arguments);
        if result.is_err() {
            self.on_error.call1(py, (arguments.get_item(0)?,))?;
        }
        result
    }
}
