//! A method whose clean-up runs even if a signal handler raises before the method's first line.
//!
//! Python runs pending signal handlers when it enters a function, before any `try` block. An
//! `__exit__` method that is written in Python can therefore be skipped entirely.
//!
//! Only the main thread runs signal handlers. Other threads must not call the method from Rust,
//! for the reason that `error` gives, so they get a plain function.

use pyo3::prelude::*;
use pyo3::types::PyTuple;

/// Wraps a method, and calls `on_error` with the method's object if the method raises.
#[pyclass(frozen, module = "pinfold._native")]
pub(crate) struct Guarded {
    method: Py<PyAny>,
    on_error: Py<PyAny>,
    /// The same wrapper in Python, for all threads but the main thread.
    plain: Py<PyAny>,
    main_thread: u64,
    /// `threading.get_ident` and `types.MethodType`. Importing them later would run bytecode.
    get_ident: Py<PyAny>,
    method_type: Py<PyAny>,
}

#[pymethods]
impl Guarded {
    #[new]
    fn new(
        py: Python<'_>,
        method: Py<PyAny>,
        on_error: Py<PyAny>,
        plain: Py<PyAny>,
    ) -> PyResult<Guarded> {
        let threading = py.import("threading")?;
        Ok(Guarded {
            method,
            on_error,
            plain,
            main_thread: threading.call_method0("main_thread")?.getattr("ident")?.extract()?,
            get_ident: threading.getattr("get_ident")?.unbind(),
            method_type: py.import("types")?.getattr("MethodType")?.unbind(),
        })
    }

    fn __get__<'py>(
        this: Bound<'py, Self>,
        instance: Option<Bound<'py, PyAny>>,
        _owner: Option<Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let (py, guarded) = (this.py(), this.get());
        let thread: u64 = guarded.get_ident.bind(py).call0()?.extract()?;
        let function =
            if thread == guarded.main_thread { this.as_any() } else { guarded.plain.bind(py) };
        match instance {
            Some(instance) => guarded.method_type.bind(py).call1((function, instance)),
            None => Ok(function.clone()),
        }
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
