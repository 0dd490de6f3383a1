//! The Python class `Op`, which represents an operation that is ready to be submitted.

use pinfold_glue::table::API;
use pinfold_glue::{self as glue, Request, enumeration};
use pyo3::prelude::*;
use pyo3::types::PyTuple;

use crate::argument::{self, Data};
use crate::error;
use crate::multi::{self, ReadOp};

/// An operation and its arguments. The blocking client and the asyncio client build the same `Op`
/// objects, and differ only in how they submit them.
#[pyclass(frozen, module = "pinfold._native")]
pub(crate) struct Op {
    pub(crate) inner: glue::Op,
}

impl From<Request> for Op {
    fn from(request: Request) -> Op {
        Op { inner: request.into() }
    }
}

#[pymethods]
impl Op {
    #[staticmethod]
    fn create(
        path: String,
        data: Data,
        mode: &str,
        acl: Option<&Bound<'_, PyAny>>,
        ttl_ms: i64,
    ) -> PyResult<Op> {
        let mode = argument::create_mode(mode)?;
        Ok(Request::Create {
            path,
            data: data.0,
            mode,
            acl: argument::acl_or_default(acl)?,
            ttl_ms,
        }
        .into())
    }

    #[staticmethod]
    fn delete(path: String, #[pyo3(from_py_with = argument::version)] version: i32) -> Op {
        Request::Delete { path, version }.into()
    }

    #[staticmethod]
    fn exists(path: String, watch: bool) -> Op {
        Request::Exists { path, watch }.into()
    }

    #[staticmethod]
    fn get(path: String, watch: bool) -> Op {
        Request::GetData { path, watch }.into()
    }

    #[staticmethod]
    fn set(path: String, data: Data, #[pyo3(from_py_with = argument::version)] version: i32) -> Op {
        Request::SetData { path, data: data.0, version }.into()
    }

    #[staticmethod]
    fn get_children(path: String, watch: bool) -> Op {
        Request::GetChildren { path, watch }.into()
    }

    #[staticmethod]
    fn get_acl(path: String) -> Op {
        Request::GetAcl { path }.into()
    }

    #[staticmethod]
    fn set_acl(
        path: String,
        acl: &Bound<'_, PyAny>,
        #[pyo3(from_py_with = argument::version)] version: i32,
    ) -> PyResult<Op> {
        Ok(Request::SetAcl { path, acl: argument::acl(acl)?, version }.into())
    }

    #[staticmethod]
    fn sync(path: String) -> Op {
        Request::Sync { path }.into()
    }

    #[staticmethod]
    fn multi(ops: &Bound<'_, PyAny>) -> PyResult<Op> {
        Ok(Request::Multi { ops: multi::ops(ops)? }.into())
    }

    #[staticmethod]
    fn multi_read(ops: &Bound<'_, PyAny>) -> PyResult<Op> {
        let mut list = Vec::new();
        for op in ops.try_iter()? {
            list.push(op?.cast::<ReadOp>()?.get().inner.clone());
        }
        Ok(Request::MultiRead { ops: list }.into())
    }

    #[staticmethod]
    fn get_ephemerals(prefix: String) -> Op {
        Request::GetEphemerals { prefix }.into()
    }

    #[staticmethod]
    fn get_all_children_number(path: String) -> Op {
        Request::GetAllChildrenNumber { path }.into()
    }

    #[staticmethod]
    fn who_am_i() -> Op {
        Request::WhoAmI.into()
    }

    #[staticmethod]
    fn add_auth(scheme: String, auth: &Bound<'_, PyAny>) -> PyResult<Op> {
        Ok(Request::AddAuth { scheme, auth: argument::data(auth)? }.into())
    }

    #[staticmethod]
    fn add_watch(path: String, mode: &str) -> PyResult<Op> {
        let mode = argument::variant("watch_mode", mode, enumeration::watch_mode)?;
        Ok(Request::AddWatch { path, mode }.into())
    }

    #[staticmethod]
    fn remove_watches(watch: u64) -> Op {
        Request::RemoveWatches { ticket: watch }.into()
    }

    #[staticmethod]
    fn remove_all_watches(path: String, watch_type: &str) -> PyResult<Op> {
        let kind = argument::watch_type(watch_type)?;
        Ok(Request::RemoveAllWatches { path, kind }.into())
    }

    #[staticmethod]
    fn check_watches(path: String, watch_type: &str) -> PyResult<Op> {
        Ok(Request::CheckWatches { path, kind: argument::watch_type(watch_type)? }.into())
    }

    /// Returns the path of a read, and whether it lists the children.
    fn watch_target(&self) -> Option<(&str, bool)> {
        match &self.inner {
            glue::Op::Session(Request::GetChildren { path, .. }) => Some((path, true)),
            glue::Op::Session(Request::GetData { path, .. } | Request::Exists { path, .. }) => {
                Some((path, false))
            }
            _ => None,
        }
    }

    /// Returns a copy of a read whose watch replaces that of the same `watcher`.
    fn with_watcher(&self, watcher: u64) -> Op {
        Op { inner: self.inner.clone().with_watcher(Some(watcher.into())) }
    }

    /// Creates the recipe operation `name`. An argument of `None` takes its default value.
    #[staticmethod]
    #[pyo3(signature = (name, *arguments))]
    fn recipe(name: &str, arguments: &Bound<'_, PyTuple>) -> PyResult<Op> {
        let inner = glue::Op::recipe(name, recipe_arguments(name, arguments)?);
        Ok(Op { inner: inner.map_err(|error| error::to_py_err(arguments.py(), &error))? })
    }
}

fn recipe_arguments(name: &str, values: &Bound<'_, PyTuple>) -> PyResult<Vec<glue::Argument>> {
    let args = API.entry(name).map(|entry| entry.args).unwrap_or_default();
    argument::convert_arguments(args, values)
}
