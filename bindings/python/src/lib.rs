//! The native module of the Python package, `pinfold._native`.
//!
//! This crate only converts values. It turns Python arguments into `pinfold_glue` operations, and
//! turns their results into plain Python objects such as tuples, lists, `bytes` and `Stat`. The
//! Python package builds the public API on top of these.
//!
//! Runtime threads never enter Python. Instead, Python threads call into this module to fetch
//! results and events.
//!
//! The module does not need the GIL. Every class is frozen, and `pinfold_glue` synchronises all
//! shared state itself.

mod argument;
mod client;
mod error;
mod guarded;
mod item;
mod job_handle;
mod log;
mod memory_queue;
mod multi;
mod op;
mod options;
mod outbox;
mod process;
mod provided_hold;
mod recipe;
mod server;
mod stat;
mod template;
mod value;

use pyo3::prelude::*;
use pyo3::types::PyString;

// The C library's allocator took a fifth of the I/O thread's CPU time in a task queue. This only
// applies to the module's own allocations.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[pymodule(gil_used = false)]
fn _native(module: &Bound<'_, PyModule>) -> PyResult<()> {
    pinfold_glue::end_detached_sessions_at_exit();
    error::base_class(module.py())?;
    module.add_class::<client::Call>()?;
    module.add_class::<client::Client>()?;
    module.add_class::<guarded::Guarded>()?;
    module.add_class::<job_handle::JobHandle>()?;
    module.add_class::<memory_queue::MemoryQueue>()?;
    module.add_class::<multi::MultiOp>()?;
    module.add_class::<multi::ReadOp>()?;
    module.add_class::<op::Op>()?;
    module.add_class::<outbox::OutboxTable>()?;
    module.add_class::<process::StopRequests>()?;
    module.add_class::<server::Server>()?;
    module.add_class::<template::CallReceipts>()?;
    module.add_class::<provided_hold::ProvidedHold>()?;
    module.add_class::<template::Template>()?;
    module.add_class::<template::Templates>()?;
    module.add_function(wrap_pyfunction!(api_json, module)?)?;
    module.add_function(wrap_pyfunction!(options::describe_options, module)?)?;
    module.add_function(wrap_pyfunction!(job_handle::check_task_name, module)?)?;
    module.add_function(wrap_pyfunction!(job_handle::describe_foreign_job, module)?)?;
    module.add_function(wrap_pyfunction!(job_handle::queue_identity, module)?)?;
    module.add_function(wrap_pyfunction!(log::next_log_record, module)?)?;
    module.add_function(wrap_pyfunction!(log::end_log, module)?)?;
    module.add_function(wrap_pyfunction!(process::discard_output, module)?)?;
    module.add_function(wrap_pyfunction!(process::watch_outputs, module)?)?;
    module.add_function(wrap_pyfunction!(check_metadata, module)?)?;
    module.add_function(wrap_pyfunction!(default_id, module)?)?;
    module.add_function(wrap_pyfunction!(error_type_of, module)?)?;
    module.add("VERSION", env!("CARGO_PKG_VERSION"))?;
    item::add_constants(module)
}

/// Returns the API table that this module was built with, as JSON.
#[pyfunction]
fn api_json() -> String {
    pinfold_glue::table::json()
}

/// Checks a task's metadata as a submission does.
#[pyfunction]
fn check_metadata(metadata: &Bound<'_, PyAny>) -> PyResult<()> {
    let py = metadata.py();
    let entries = argument::properties(metadata)
        .map_err(|error| argument::with_argument_name(py, "metadata", error))?;
    pinfold_glue::check_metadata(entries).map_err(|error| error::to_py_err(py, &error))
}

/// Returns the type of a failure for which none is stored.
#[pyfunction]
fn error_type_of(cause: &str, reason: &Bound<'_, PyString>) -> String {
    let Ok(cause) = cause.parse() else { return String::new() };
    pinfold_glue::error_type_of(cause, &reason.to_string_lossy(), None).to_owned()
}

#[pyfunction]
fn default_id() -> String {
    pinfold_glue::default_id()
}
