//! The Python classes that describe the individual operations of a `multi` or a `multi_read`.

use pinfold_glue as glue;
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;

use crate::argument::{self, Data};

/// One operation in a `Client.multi` transaction. Either all operations are applied, or none are.
#[pyclass(frozen, module = "pinfold")]
pub(crate) struct MultiOp {
    pub(crate) inner: glue::MultiOp,
}

#[pymethods]
impl MultiOp {
    #[new]
    fn new() -> PyResult<MultiOp> {
        let message = "MultiOp cannot be instantiated directly; use MultiOp.create, \
                       MultiOp.delete, MultiOp.set or MultiOp.check";
        Err(PyTypeError::new_err(message))
    }

    /// Creates a znode.
    #[staticmethod]
    #[pyo3(
        signature = (path, data=Data::EMPTY, mode="persistent", acl=None, ttl_ms=0),
        text_signature = "(path, data=b'', mode='persistent', acl=None, ttl_ms=0)"
    )]
    fn create(
        path: String,
        data: Data,
        mode: &str,
        acl: Option<&Bound<'_, PyAny>>,
        ttl_ms: i64,
    ) -> PyResult<MultiOp> {
        let acl = argument::acl_or_default(acl)?;
        let mode = argument::create_mode(mode)?;
        Ok(MultiOp { inner: glue::MultiOp::Create { path, data: data.0, mode, acl, ttl_ms } })
    }

    /// Deletes a znode if its version equals `version`. -1 matches any version.
    #[staticmethod]
    #[pyo3(signature = (path, version=-1), text_signature = "(path, version=-1)")]
    fn delete(path: String, #[pyo3(from_py_with = argument::version)] version: i32) -> MultiOp {
        MultiOp { inner: glue::MultiOp::Delete { path, version } }
    }

    /// Replaces a znode's data if its version equals `version`. -1 matches any version.
    #[staticmethod]
    #[pyo3(signature = (path, data, version=-1), text_signature = "(path, data, version=-1)")]
    fn set(
        path: String,
        data: Data,
        #[pyo3(from_py_with = argument::version)] version: i32,
    ) -> MultiOp {
        MultiOp { inner: glue::MultiOp::SetData { path, data: data.0, version } }
    }

    /// Fails the whole transaction unless the znode exists and its version equals `version`. -1
    /// matches any version.
    #[staticmethod]
    #[pyo3(signature = (path, version=-1), text_signature = "(path, version=-1)")]
    fn check(path: String, #[pyo3(from_py_with = argument::version)] version: i32) -> MultiOp {
        MultiOp { inner: glue::MultiOp::Check { path, version } }
    }

    fn __repr__(&self) -> String {
        format!("MultiOp.{:?}", self.inner)
    }
}

/// Converts a Python iterable of `MultiOp` objects.
pub(crate) fn ops(list: &Bound<'_, PyAny>) -> PyResult<Vec<glue::MultiOp>> {
    let mut ops = Vec::new();
    for op in list.try_iter()? {
        ops.push(op?.cast::<MultiOp>()?.get().inner.clone());
    }
    Ok(ops)
}

/// One read in a `Client.multi_read` request. Each read succeeds or fails independently.
#[pyclass(frozen, module = "pinfold")]
pub(crate) struct ReadOp {
    pub(crate) inner: glue::ReadOp,
}

#[pymethods]
impl ReadOp {
    #[new]
    fn new() -> PyResult<ReadOp> {
        let message = "ReadOp cannot be instantiated directly; use ReadOp.get or \
                       ReadOp.get_children";
        Err(PyTypeError::new_err(message))
    }

    /// Reads a znode's data and `Stat`.
    #[staticmethod]
    fn get(path: String) -> ReadOp {
        ReadOp { inner: glue::ReadOp::GetData { path } }
    }

    /// Lists the names of a znode's children.
    #[staticmethod]
    fn get_children(path: String) -> ReadOp {
        ReadOp { inner: glue::ReadOp::GetChildren { path } }
    }

    fn __repr__(&self) -> String {
        format!("ReadOp.{:?}", self.inner)
    }
}
