//! Serializes operation results. Each result is a list that contains a `ValueKind` followed by the
//! result's fields. The TypeScript layer defines `ValueKind`.

use pinfold_glue::{Acl, ClientInfo, Error, Field, MultiResult, ReadResult, Record, Value};

use crate::error;
use crate::writer::Writer;

pub(crate) fn write(writer: &mut Writer<'_>, value: &Value) {
    match value {
        Value::Done => writer.list(1).int(0),
        Value::Created { path, stat } => writer.list(3).int(1).text(path).stat(stat),
        Value::Exists(stat) => writer.list(2).int(2).optional(stat.as_ref(), Writer::stat),
        Value::Data { data, stat } => {
            writer.list(3).int(3).optional(data.as_deref(), Writer::bytes).stat(stat)
        }
        Value::Stat(stat) => writer.list(2).int(4).stat(stat),
        Value::Children { names, stat } => writer.list(3).int(5).texts(names).stat(stat),
        Value::Acl { acl, stat } => writer.list(3).int(6).each(acl, acl_entry).stat(stat),
        Value::Multi(results) => writer.list(2).int(7).each(results, multi_result),
        Value::MultiRead(results) => writer.list(2).int(15).each(results, read_result),
        Value::Paths(paths) => writer.list(2).int(16).texts(paths),
        Value::Count(count) => writer.list(2).int(17).int(*count),
        Value::Identities(identities) => writer.list(2).int(18).each(identities, identity),
        Value::Number(number) => writer.list(2).int(12).long(*number),
        Value::Bool(boolean) => writer.list(2).int(13).boolean(*boolean),
        Value::Null => writer.list(2).int(8).null(),
        Value::Record(fields) => {
            record(writer, fields);
            writer
        }
        Value::Records(records) => writer.list(2).int(9).each(records, record),
        Value::Job(job) => writer.list(2).int(10).text(job),
        Value::Recipe(recipe) => writer.list(2).int(11).number(*recipe),
    };
}

fn acl_entry(writer: &mut Writer<'_>, acl: &Acl) {
    writer.list(3).int(acl.perms).text(&acl.id.scheme).text(&acl.id.id);
}

fn identity(writer: &mut Writer<'_>, identity: &ClientInfo) {
    writer.list(2).text(&identity.scheme).text(&identity.user);
}

/// Writes a record's fields in the order given by the API table.
fn record(writer: &mut Writer<'_>, record: &Record) {
    writer.list(1 + record.fields().len()).int(8);
    for (_, field) in record.fields() {
        match field {
            Field::Null => writer.null(),
            Field::Text(text) => writer.text(text),
            Field::Bytes(data) => writer.bytes(data),
            Field::Int(number) => writer.number((*number).into()),
            Field::Long(number) => writer.long(*number),
            Field::Handle(recipe) => writer.number(*recipe),
            Field::Bool(value) => writer.boolean(*value),
        };
    }
}

/// Writes one result of a `multi`. The kind numbers match `MultiKind` in the TypeScript layer.
fn multi_result(writer: &mut Writer<'_>, result: &MultiResult) {
    match result {
        MultiResult::Created { path, stat } => writer.list(3).int(0).text(path).stat(stat),
        MultiResult::Deleted => writer.list(1).int(1),
        MultiResult::Stat(stat) => writer.list(2).int(2).stat(stat),
        MultiResult::Checked => writer.list(1).int(3),
    };
}

/// Writes one result of a `multi_read`. The kind numbers match `ReadKind` in the TypeScript layer.
fn read_result(writer: &mut Writer<'_>, result: &Result<ReadResult, Error>) {
    match result {
        Ok(ReadResult::Data { data, stat }) => {
            writer.list(3).int(0).optional(data.as_deref(), Writer::bytes).stat(stat);
        }
        Ok(ReadResult::Children { names }) => {
            writer.list(2).int(1).texts(names);
        }
        Err(failure) => error::write(writer.list(2).int(2), failure),
    }
}
