//! The templates of an App's tasks. See [`template`] for the methods.
//!
//! A mistake in a definition raises `ValueError`.

use std::sync::{Mutex, MutexGuard};

use pinfold_glue::app::Error;
use pinfold_glue::template::{self, Dialect};
use pinfold_system::internal::lock;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;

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
        options: &str,
        handler: Option<&Template>,
    ) -> PyResult<Template> {
        raise(self.0.template(names, options, inner(handler))).map(Template)
    }

    fn schedules(&self) -> PyResult<String> {
        raise(self.0.schedules())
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

fn inner(template: Option<&Template>) -> Option<template::Template> {
    template.map(|template| template.0.clone())
}

fn raise<T>(result: Result<T, Error>) -> PyResult<T> {
    result.map_err(|error| PyValueError::new_err(error.message().to_owned()))
}
