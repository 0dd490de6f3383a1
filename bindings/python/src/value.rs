//! Converts operation results to plain Python objects. The Python package then wraps these objects
//! in its own result types.

use bytes::Bytes;
use pinfold_glue::{ClientInfo, Error, Field, MultiResult, ReadResult, Record, Value};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList, PyTuple};

use crate::error;
use crate::stat::Stat;

/// Converts the result of an operation to a Python object.
pub(crate) fn object<'py>(py: Python<'py>, value: Value) -> PyResult<Bound<'py, PyAny>> {
    match value {
        Value::Done => Ok(py.None().into_bound(py)),
        Value::Created { path, stat } => to_python(py, (path, Stat::from(&stat))),
        Value::Exists(stat) => to_python(py, stat.as_ref().map(Stat::from)),
        Value::Data { data, stat } => {
            to_python(py, (data.map(|data| bytes(py, &data)), Stat::from(&stat)))
        }
        Value::Stat(stat) => to_python(py, Stat::from(&stat)),
        Value::Children { names, stat } => to_python(py, (names, Stat::from(&stat))),
        Value::Acl { acl, stat } => {
            let entry = |acl: pinfold_glue::Acl| (acl.perms, acl.id.scheme, acl.id.id);
            let list: Vec<_> = acl.into_iter().map(entry).collect();
            to_python(py, (list, Stat::from(&stat)))
        }
        Value::Multi(results) => multi(py, results),
        Value::MultiRead(results) => multi_read(py, results),
        Value::Paths(paths) => to_python(py, paths),
        Value::Count(count) => to_python(py, count),
        Value::Identities(identities) => {
            let identity = |identity: ClientInfo| (identity.scheme, identity.user);
            to_python(py, identities.into_iter().map(identity).collect::<Vec<_>>())
        }
        Value::Number(number) => to_python(py, number),
        Value::Bool(boolean) => to_python(py, boolean),
        Value::Null => Ok(py.None().into_bound(py)),
        Value::Record(fields) => record(py, fields),
        Value::Records(records) => {
            let list = PyList::empty(py);
            for fields in records {
                list.append(record(py, fields)?)?;
            }
            Ok(list.into_any())
        }
        Value::Job(job) => to_python(py, job),
        Value::Recipe(recipe) => to_python(py, recipe),
    }
}

/// Converts a record to a tuple, with fields in the order given by the API table.
fn record(py: Python<'_>, record: Record) -> PyResult<Bound<'_, PyAny>> {
    let mut fields = Vec::new();
    for (_, field) in record.into_fields() {
        fields.push(match field {
            Field::Null => py.None().into_bound(py),
            Field::Text(text) => to_python(py, text)?,
            Field::Bytes(data) => bytes(py, &data).into_any(),
            Field::Int(number) => to_python(py, number)?,
            Field::Long(number) => to_python(py, number)?,
            Field::Handle(recipe) => to_python(py, recipe)?,
            Field::Bool(value) => to_python(py, value)?,
        });
    }
    Ok(PyTuple::new(py, fields)?.into_any())
}

/// Copies `data` into a Python `bytes` object.
pub(crate) fn bytes<'py>(py: Python<'py>, data: &Bytes) -> Bound<'py, PyBytes> {
    PyBytes::new(py, data)
}

fn to_python<'py, T: IntoPyObject<'py>>(py: Python<'py>, value: T) -> PyResult<Bound<'py, PyAny>> {
    use pyo3::BoundObject;
    let object = value.into_pyobject(py).map_err(Into::into)?;
    Ok(object.into_any().into_bound())
}

fn multi(py: Python<'_>, results: Vec<MultiResult>) -> PyResult<Bound<'_, PyAny>> {
    let list = PyList::empty(py);
    for result in results {
        list.append(match result {
            MultiResult::Created { path, stat } => to_python(py, (path, Stat::from(&stat)))?,
            MultiResult::Stat(stat) => to_python(py, Stat::from(&stat))?,
            MultiResult::Deleted | MultiResult::Checked => py.None().into_bound(py),
        })?;
    }
    Ok(list.into_any())
}

/// Converts the results of a `multi_read` to a list. Each element is a `(data, stat)` tuple, a list
/// of child names, or an exception object if that read failed.
fn multi_read(
    py: Python<'_>,
    results: Vec<Result<ReadResult, Error>>,
) -> PyResult<Bound<'_, PyAny>> {
    let list = PyList::empty(py);
    for result in results {
        list.append(match result {
            Ok(ReadResult::Data { data, stat }) => {
                to_python(py, (data.map(|data| bytes(py, &data)), Stat::from(&stat)))?
            }
            Ok(ReadResult::Children { names }) => to_python(py, names)?,
            Err(failure) => error::exception(py, &failure)?,
        })?;
    }
    Ok(list.into_any())
}
