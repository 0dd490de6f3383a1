//! The statements of an outbox.

use pinfold_glue::Error;
use pinfold_glue::outbox::{self, OutboxStats, Query, RowId, Statement};
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;

use crate::error::to_py_err;
use crate::op::Op;

/// The text of a statement and its parameters.
type Sql<'py> = (String, Vec<Bound<'py, PyAny>>);
/// The ID of a row, and the text and the parameters of its insertion.
type Insertion<'py> = (String, String, Vec<Bound<'py, PyAny>>);

/// The outbox table of one App. See [`outbox::OutboxTable`] for the methods.
#[pyclass(frozen, module = "pinfold._native")]
pub(crate) struct OutboxTable(outbox::OutboxTable);

#[pymethods]
impl OutboxTable {
    #[new]
    fn new(
        py: Python<'_>,
        root: &str,
        table: &str,
        dialect: &str,
        paramstyle: &str,
    ) -> PyResult<OutboxTable> {
        raise(py, outbox::OutboxTable::new(root, table, dialect, paramstyle)).map(OutboxTable)
    }

    #[staticmethod]
    fn new_id(py: Python<'_>) -> PyResult<String> {
        Ok(raise(py, RowId::generate())?.as_str().to_owned())
    }

    #[getter]
    fn schema(&self) -> String {
        self.0.schema()
    }

    #[pyo3(signature = (op, ids=None, max_request=None))]
    fn insert<'py>(
        &self,
        py: Python<'py>,
        op: &Op,
        ids: Option<Vec<String>>,
        max_request: Option<usize>,
    ) -> PyResult<Vec<Insertion<'py>>> {
        let ids = ids.unwrap_or_default();
        let rows = raise(py, outbox::insertions(&self.0, op.inner.clone(), &ids, max_request))?;
        let insertion = |(id, statement): (RowId, Statement)| {
            let (sql, parameters) = convert(py, statement)?;
            Ok((id.as_str().to_owned(), sql, parameters))
        };
        rows.into_iter().map(insertion).collect()
    }

    fn statement<'py>(&self, py: Python<'py>, request: &str) -> PyResult<Sql<'py>> {
        convert(py, raise(py, outbox::statement(&self.0, request))?)
    }

    fn prelude(&self, limit_ms: u64) -> Vec<String> {
        self.0.prelude(limit_ms)
    }

    fn find_statement<'py>(&self, py: Python<'py>, ids: Vec<String>) -> PyResult<Sql<'py>> {
        convert(py, self.0.statement(&Query::Find(ids)))
    }

    fn stats_statement<'py>(&self, py: Python<'py>) -> PyResult<Sql<'py>> {
        convert(py, self.0.statement(&Query::Count))
    }

    #[staticmethod]
    fn stats(py: Python<'_>, answer: &str) -> PyResult<(u64, u64, Option<u64>)> {
        let stats = raise(py, OutboxStats::parse(answer).map_err(Error::invalid_argument))?;
        Ok((stats.rows, stats.failed, stats.oldest_age_ms))
    }

    fn explain(&self, message: &str) -> Option<String> {
        self.0.explain(message, "outbox.create_table()")
    }
}

fn raise<T>(py: Python<'_>, result: Result<T, impl Into<Error>>) -> PyResult<T> {
    result.map_err(|error| to_py_err(py, &error.into()))
}

fn convert(py: Python<'_>, Statement { sql, parameters }: Statement) -> PyResult<Sql<'_>> {
    let values = parameters.iter().map(|value| match value.as_str() {
        Some(text) => text.into_bound_py_any(py),
        None => value.as_u64().into_bound_py_any(py),
    });
    Ok((sql, values.collect::<PyResult<_>>()?))
}
