//! The dynamic value type that carries all arguments and results between Kotlin and Rust.

use bytes::Bytes;
use pinfold_glue::{self as glue, Acl, ClientInfo, Field, MultiResult, ReadResult, Record, Stat};

use crate::Failure;

/// An argument, a result, or an element of either. A record is represented as a list of its fields,
/// in the order given by the API table.
#[derive(Debug, Clone, PartialEq, uniffi::Enum)]
pub enum Value {
    Null,
    Truth {
        value: bool,
    },
    /// An integer, a recipe handle or the numeric value of an enum variant.
    Number {
        value: i64,
    },
    Real {
        value: f64,
    },
    Text {
        value: String,
    },
    Data {
        value: Vec<u8>,
    },
    Sequence {
        values: Vec<Value>,
    },
    Failed {
        failure: Failure,
    },
}

impl From<Result<glue::Value, glue::Error>> for Value {
    fn from(result: Result<glue::Value, glue::Error>) -> Value {
        result.map_or_else(|error| Value::Failed { failure: error.into() }, Value::from)
    }
}

impl From<glue::Value> for Value {
    fn from(value: glue::Value) -> Value {
        match value {
            glue::Value::Done | glue::Value::Null => Value::Null,
            glue::Value::Created { path, stat } => list([text(path), stat_value(&stat)]),
            glue::Value::Exists(stat) => stat.as_ref().map_or(Value::Null, stat_value),
            glue::Value::Data { data, stat } => list([nullable(data), stat_value(&stat)]),
            glue::Value::Stat(stat) => stat_value(&stat),
            glue::Value::Children { names, stat } => list([texts(names), stat_value(&stat)]),
            glue::Value::Acl { acl, stat } => {
                list([list(acl.into_iter().map(acl_entry)), stat_value(&stat)])
            }
            glue::Value::Multi(results) => list(results.into_iter().map(multi_result)),
            glue::Value::MultiRead(results) => list(results.into_iter().map(read_result)),
            glue::Value::Paths(paths) => texts(paths),
            glue::Value::Count(count) => number(count),
            glue::Value::Identities(identities) => {
                let identity = |info: ClientInfo| list([text(info.scheme), text(info.user)]);
                list(identities.into_iter().map(identity))
            }
            glue::Value::Number(value) => number(value),
            glue::Value::Bool(value) => Value::Truth { value },
            glue::Value::Record(record) => record.into(),
            glue::Value::Records(records) => list(records.into_iter().map(Value::from)),
            glue::Value::Job(job) => text(job),
            glue::Value::Recipe(recipe) => handle(recipe),
        }
    }
}

impl From<Record> for Value {
    fn from(record: Record) -> Value {
        list(record.into_fields().map(|(_, field)| match field {
            Field::Null => Value::Null,
            Field::Text(value) => text(value),
            Field::Bytes(value) => data(value),
            Field::Int(value) => number(value),
            Field::Long(value) => number(value),
            Field::Handle(recipe) => handle(recipe),
            Field::Bool(value) => Value::Truth { value },
        }))
    }
}

fn list(values: impl IntoIterator<Item = Value>) -> Value {
    Value::Sequence { values: values.into_iter().collect() }
}

fn text(value: String) -> Value {
    Value::Text { value }
}

fn texts(values: Vec<String>) -> Value {
    list(values.into_iter().map(text))
}

fn data(value: Bytes) -> Value {
    Value::Data { value: value.into() }
}

fn nullable(value: Option<Bytes>) -> Value {
    value.map_or(Value::Null, data)
}

fn number(value: impl Into<i64>) -> Value {
    Value::Number { value: value.into() }
}

/// Converts a recipe handle. Handles are tickets, which start at 1 and always fit in an `i64`.
fn handle(recipe: u64) -> Value {
    number(recipe.cast_signed())
}

fn stat_value(stat: &Stat) -> Value {
    list([
        number(stat.czxid),
        number(stat.mzxid),
        number(stat.ctime),
        number(stat.mtime),
        number(stat.version),
        number(stat.cversion),
        number(stat.aversion),
        number(stat.ephemeral_owner),
        number(stat.data_length),
        number(stat.num_children),
        number(stat.pzxid),
    ])
}

fn acl_entry(acl: Acl) -> Value {
    list([number(acl.perms), text(acl.id.scheme), text(acl.id.id)])
}

/// Converts one result of a `multi`. A create yields its path and `Stat`, a set yields its `Stat`,
/// and other operations yield null.
fn multi_result(result: MultiResult) -> Value {
    match result {
        MultiResult::Created { path, stat } => list([text(path), stat_value(&stat)]),
        MultiResult::Stat(stat) => stat_value(&stat),
        MultiResult::Deleted | MultiResult::Checked => Value::Null,
    }
}

/// Converts one result of a `multi_read` to data and `Stat`, a list of child names, or a failure.
fn read_result(result: Result<ReadResult, glue::Error>) -> Value {
    match result {
        Ok(ReadResult::Data { data, stat }) => list([nullable(data), stat_value(&stat)]),
        Ok(ReadResult::Children { names }) => texts(names),
        Err(error) => Value::Failed { failure: error.into() },
    }
}
