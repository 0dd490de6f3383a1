//! Converts errors to Python exceptions. The exception classes are defined in the Python package
//! and generated from the API table.
//!
//! This module runs no bytecode. At exit, CPython before 3.14 ends a daemon thread that runs
//! bytecode by unwinding its stack, which aborts the process if that stack has a frame of ours.

use pinfold_glue::Error;
use pinfold_glue::enumeration::name_of;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyType};

/// The class `pinfold.errors.Error`.
static BASE_CLASS: PyOnceLock<Py<PyType>> = PyOnceLock::new();

/// Returns the base class of the exceptions. The module calls this function when it is loaded,
/// because the first call imports, and an import runs bytecode.
pub(crate) fn base_class(py: Python<'_>) -> PyResult<&Bound<'_, PyType>> {
    BASE_CLASS.import(py, "pinfold.errors", "Error")
}

/// Creates the Python exception object for `error`, as `pinfold.errors.from_native` does.
pub(crate) fn exception<'py>(py: Python<'py>, error: &Error) -> PyResult<Bound<'py, PyAny>> {
    let base = base_class(py)?.as_any();
    let classes = base.getattr(intern!(py, "_by_code"))?.cast_into::<PyDict>()?;
    let known = classes.get_item(error.code)?;
    let class = known.as_ref().unwrap_or(base);

    let exception = class.call_method1(intern!(py, "__new__"), (class,))?;
    exception.setattr(intern!(py, "args"), (&error.message,))?;
    exception.setattr(intern!(py, "path"), &error.path)?;
    exception.setattr(intern!(py, "outcome"), name_of("outcome", error.outcome as i32))?;
    exception.setattr(intern!(py, "op_index"), error.op_index)?;
    exception.setattr(intern!(py, "cause"), error.job_cause)?;
    if known.is_none() {
        // A newer server may know codes that the package does not.
        exception.setattr(intern!(py, "code"), error.code)?;
        exception.setattr(intern!(py, "name"), error.name)?;
    }
    Ok(exception)
}

/// Converts `error` to a `PyErr` that can be raised.
pub(crate) fn to_py_err(py: Python<'_>, error: &Error) -> PyErr {
    match exception(py, error) {
        Ok(object) => PyErr::from_value(object),
        Err(error) => error,
    }
}
