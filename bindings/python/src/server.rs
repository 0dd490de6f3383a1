//! The Python wrapper for the embedded server.

use pinfold_glue::table::API;
use pinfold_glue::{Server as Inner, ServerOptions};
use pyo3::prelude::*;
use pyo3::types::PyTuple;

use crate::argument::{self, extract_u32};
use crate::error::to_py_err;

/// A running embedded server. The GIL is released while the server starts and stops.
#[pyclass(frozen, module = "pinfold._native")]
pub(crate) struct Server {
    inner: Inner,
}

#[pymethods]
impl Server {
    #[new]
    fn new(
        py: Python<'_>,
        listen: Option<String>,
        data_dir: Option<String>,
        tick_time_ms: &Bound<'_, PyAny>,
        properties: Vec<(String, String)>,
    ) -> PyResult<Server> {
        let tick_time_ms = extract_u32("tick_time_ms", tick_time_ms)?;
        let options = ServerOptions { listen, data_dir, tick_time_ms, properties };
        let started = py.detach(|| Inner::start(options));
        Ok(Server { inner: started.map_err(|error| to_py_err(py, &error))? })
    }

    /// Returns the `host:port` that the server listens on.
    fn address(&self) -> String {
        self.inner.address().to_owned()
    }

    /// Runs one of the `server_operations` from the API table.
    #[pyo3(signature = (name, *arguments))]
    fn control(&self, py: Python<'_>, name: &str, arguments: &Bound<'_, PyTuple>) -> PyResult<()> {
        let operation = API.server_operations.iter().find(|operation| operation.name == name);
        let args = operation.map(|operation| operation.args).unwrap_or_default();
        let arguments = argument::convert_arguments(args, arguments)?;
        py.detach(|| self.inner.call(name, arguments)).map_err(|error| to_py_err(py, &error))
    }

    /// Stops the server, blocking until all acknowledged writes are on disk.
    fn stop(&self, py: Python<'_>) -> PyResult<()> {
        py.detach(|| self.inner.stop()).map_err(|error| to_py_err(py, &error))
    }
}
