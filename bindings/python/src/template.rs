//! The templates of an App's tasks. See [`template`] for the methods.
//!
//! A mistake in a definition raises `ValueError`.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use pinfold_glue::app::Error;
use pinfold_glue::template::{self, CallInput, Dialect, TaskCall};
use pinfold_system::internal::lock;
use pyo3::exceptions::PyValueError;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyTuple};

use crate::argument::{data, properties};
use crate::error::to_py_err;
use crate::op::Op;

/// The defaults, the defined tasks and the declared schedules of one App.
#[pyclass(frozen, module = "pinfold._native")]
pub(crate) struct Templates(template::Templates);

#[pymethods]
impl Templates {
    #[new]
    fn new(defaults: &str, handler: Option<&Template>) -> PyResult<Templates> {
        raise(template::Templates::new(&Dialect::PYTHON, defaults, inner(handler))).map(Templates)
    }

    #[staticmethod]
    fn retention(options: &str) -> PyResult<String> {
        raise(template::retention(&Dialect::PYTHON, options))
    }

    fn template(
        &self,
        names: Vec<String>,
        is_remote: bool,
        options: &str,
        handler: Option<&Template>,
    ) -> PyResult<Template> {
        raise(self.0.template(names, is_remote, options, inner(handler))).map(Template)
    }

    fn schedules(&self) -> PyResult<String> {
        raise(self.0.schedules())
    }

    fn definitions(&self, shapes: BTreeMap<String, String>) -> String {
        self.0.definitions(&shapes)
    }

    fn check_undeclared(&self, py: Python<'_>, name: &str) -> PyResult<()> {
        let checked = self.0.check_undeclared(name);
        checked.map_err(|error| to_py_err(py, &template::definition_error(&error)))
    }
}

/// A task with the options of its jobs.
#[pyclass(frozen, module = "pinfold._native")]
pub(crate) struct Template(pub(crate) template::Template);

#[pymethods]
impl Template {
    fn with_options(&self, options: &str, handler: Option<&Template>) -> PyResult<Template> {
        raise(self.0.with(options, inner(handler))).map(Template)
    }

    fn define(&self) -> PyResult<()> {
        raise(self.0.define())
    }

    fn has_on_failure(&self) -> bool {
        self.0.has_on_failure()
    }

    fn functions(&self) -> Vec<String> {
        self.0.functions()
    }

    fn scheduled_functions(&self) -> Vec<String> {
        self.0.scheduled_functions()
    }

    fn declare(&self, schedules: &str) -> PyResult<()> {
        raise(self.0.declare(schedules))
    }

    fn added_schedule(&self, schedule: &str) -> PyResult<String> {
        raise(self.0.added_schedule(schedule))
    }
}

/// Names the submits of one attempt of a task that has `submit_once`.
#[pyclass(frozen, module = "pinfold._native")]
pub(crate) struct CallReceipts(Mutex<template::SubmitOnce>);

impl CallReceipts {
    fn inner(&self) -> MutexGuard<'_, template::SubmitOnce> {
        lock(&self.0)
    }
}

#[pymethods]
impl CallReceipts {
    #[new]
    fn new(py: Python<'_>, parent: &str) -> PyResult<CallReceipts> {
        let inner = template::submit_once(parent).map_err(|error| to_py_err(py, &error))?;
        Ok(CallReceipts(Mutex::new(inner)))
    }

    fn take(&self, py: Python<'_>, op: &Op) -> PyResult<Vec<String>> {
        let taken = template::take_receipts(&mut self.inner(), op.inner.clone());
        taken.map_err(|error| to_py_err(py, &error))
    }

    fn give_back(&self, receipts: Vec<String>) {
        self.inner().give_back(&receipts);
    }
}

/// Converts a list of the package's `PreparedCall` tuples.
pub(crate) fn calls(list: &Bound<'_, PyAny>) -> PyResult<Vec<TaskCall>> {
    let list = list.cast::<PyList>()?;
    let mut calls = Vec::with_capacity(list.len());
    for fields in list {
        calls.push(call(fields.cast::<PyTuple>()?)?);
    }
    Ok(calls)
}

/// Converts one call. Most calls have only a payload, so the other fields are first tested for
/// being empty.
fn call(fields: &Bound<'_, PyTuple>) -> PyResult<TaskCall> {
    let payload = data(&*fields.get_borrowed_item(0)?)?;
    let mut call = TaskCall { payload, ..TaskCall::default() };
    let keys = fields.get_borrowed_item(1)?;
    if keys.is_truthy()? {
        for key in keys.cast::<PyList>()?.iter() {
            call.keys.push(key.extract()?);
        }
    }
    let outputs = fields.get_borrowed_item(2)?;
    if outputs.is_truthy()? {
        for (pointer, output) in outputs.cast::<PyDict>()?.iter() {
            let pointer = pointer.extract().map_err(|error: PyErr| {
                let message = format!("invalid key above a job's output: {error}");
                to_py_err(fields.py(), &pinfold_glue::Error::invalid_argument(message))
            })?;
            call.inputs.push(input(pointer, &output)?);
        }
    }
    let metadata = fields.get_borrowed_item(3)?;
    if !metadata.is_none() {
        call.metadata = Some(properties(&metadata)?);
    }
    let id = fields.get_borrowed_item(4)?;
    if id.is_truthy()? {
        call.id = id.extract()?;
    }
    Ok(call)
}

/// Converts one of the package's `Output` objects.
fn input(pointer: String, output: &Bound<'_, PyAny>) -> PyResult<CallInput> {
    let py = output.py();
    let job = output.getattr(intern!(py, "_job"))?.getattr(intern!(py, "id"))?.extract()?;
    let is_outcome = output.getattr(intern!(py, "_kind"))?.eq(intern!(py, "outcome"))?;
    Ok(CallInput { pointer, job, is_outcome })
}

fn inner(template: Option<&Template>) -> Option<template::Template> {
    template.map(|template| template.0.clone())
}

fn raise<T>(result: Result<T, Error>) -> PyResult<T> {
    result.map_err(|error| PyValueError::new_err(error.message().to_owned()))
}
