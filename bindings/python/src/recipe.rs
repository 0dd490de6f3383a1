//! Converts recipe events to Python.

use pinfold_glue as glue;
use pyo3::prelude::*;
use pyo3::types::PyTuple;

use crate::{error, value};

/// Converts a recipe event to a tuple, with fields in the order given by the API table. If the
/// event ends a recipe that has failed, the exception follows them.
pub(crate) fn event<'py>(
    py: Python<'py>,
    event: glue::RecipeEvent,
) -> PyResult<Bound<'py, PyTuple>> {
    let payload = value::bytes(py, &event.payload);
    let glue::RecipeEvent { job, worker, attempt, token, reason, path, item, .. } = event;
    let fields = (event.kind.name(), job, worker, payload, attempt, token, reason, path, item);
    let fields = fields.into_pyobject(py)?;
    let Some(cause) = event.error else { return Ok(fields) };
    PyTuple::new(py, Vec::from_iter(fields.iter().chain([error::exception(py, &cause)?])))
}
