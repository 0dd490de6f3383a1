//! Generates a Kotlin data class for each record, and a function that builds it from native values.

use std::fmt::Write;

use pinfold_glue::api::{FieldType, Kind, RecordType};
use pinfold_glue::table::API;

use super::{Reader, TIMES, camel, doc, kotlin_type, pascal};

/// Class names for records whose own name is too generic or is already taken in Kotlin.
const NAMES: &[(&str, &str)] = &[("data", "NodeData")];

/// Records that are internal because the package exposes them through handwritten classes.
const INTERNAL: &[&str] = &["recipe_event"];

pub(super) fn write(out: &mut String) {
    // `Acl` is written by hand because it defines constants.
    let generated = API.records.iter().filter(|record| record.name != "acl");
    for record in generated {
        record_class(out, record);
    }
}

/// Returns the name of the Kotlin class for `record`.
pub(super) fn class(record: &RecordType) -> String {
    let renamed = NAMES.iter().find(|(name, _)| *name == record.name);
    let has_handle = record.fields.iter().any(|field| field.kind == Kind::Recipe);
    match renamed {
        Some((_, name)) => (*name).to_owned(),
        None if has_handle => pascal(record.name) + "Fields",
        None => pascal(record.name),
    }
}

/// Returns the name of the function that converts a native value to `record`.
pub(super) fn converter_name(record: &RecordType) -> String {
    format!("{}Of", camel(record.name))
}

fn record_class(out: &mut String, record: &RecordType) {
    let name = class(record);
    let is_internal = name.ends_with("Fields") || INTERNAL.contains(&record.name);
    let visibility = if is_internal { "internal" } else { "public" };
    doc(out, "", record.doc);
    let _ = writeln!(out, "{visibility} data class {name}(");
    for field in record.fields {
        let kind = read(field).kind;
        let text = field.enumeration().map_or(field.doc, |entry| entry.doc);
        doc(out, "    ", text);
        let _ = writeln!(out, "    {visibility} val {}: {kind},", property(field));
    }
    let has_bytes = |field: &FieldType| matches!(field.kind, Kind::Bytes | Kind::NullableBytes);
    if is_internal || !record.fields.iter().any(has_bytes) {
        let _ = writeln!(out, ")");
    } else {
        equality_methods(out, &name, record.fields);
    }
    let _ = writeln!(out, "\ninternal fun {}(value: Value): {name} {{", converter_name(record));
    let _ = writeln!(out, "    val fields = value.list\n    return {name}(");
    for (index, field) in record.fields.iter().enumerate() {
        let expression = read(field).conversion;
        let _ = writeln!(out, "        {},", expression.replace("it", &format!("fields[{index}]")));
    }
    let _ = writeln!(out, "    )\n}}");
}

/// Appends `equals` and `hashCode` overrides that compare byte arrays by content. Kotlin compares
/// arrays by identity by default.
fn equality_methods(out: &mut String, name: &str, fields: &[FieldType]) {
    let parts = fields.iter().map(|field| match field.kind {
        Kind::Bytes => format!("{}.asList()", property(field)),
        Kind::NullableBytes => format!("{}?.asList()", property(field)),
        _ => property(field),
    });
    let parts: Vec<_> = parts.collect();
    let _ = writeln!(out, ") {{");
    let _ = writeln!(out, "    private fun contents(): List<Any?> =\n        listOf(");
    for part in parts {
        let _ = writeln!(out, "            {part},");
    }
    let _ = writeln!(out, "        )\n");
    let _ = writeln!(out, "    override fun equals(other: Any?): Boolean =");
    let _ = writeln!(out, "        other is {name} && contents() == other.contents()\n");
    let _ = writeln!(out, "    override fun hashCode(): Int = contents().hashCode()\n}}");
}

/// Returns the property name for `field`, in camel case and without the `_ms` suffix.
fn property(field: &FieldType) -> String {
    camel(field.name.strip_suffix("_ms").unwrap_or(field.name))
}

/// Returns the Kotlin type of `field` and the expression that converts the native value `it`.
fn read(field: &FieldType) -> Reader {
    if let Some((_, is_nullable)) = TIMES.iter().find(|(name, _)| *name == field.name) {
        return if *is_nullable {
            Reader::new("Instant?", "it.instantOrNull")
        } else {
            Reader::new("Instant", "it.instant")
        };
    }
    if field.name.ends_with("_ms") {
        return Reader::new("Duration", "it.long.milliseconds");
    }
    if let Some(entry) = field.enumeration() {
        let class = pascal(entry.name);
        let is_number = field.kind == Kind::I32 && entry.name != "recipe_event_kind";
        let conversion = if is_number {
            format!("{class}.entries.first {{ one -> one.value == it.int }}")
        } else {
            format!("{class}.valueOf(it.text.uppercase())")
        };
        return Reader::new(class, conversion);
    }
    let expression = match field.kind {
        Kind::Path | Kind::Text => "it.text",
        Kind::TextList => "it.each { one -> one.text }",
        Kind::Bytes => "it.bytes",
        Kind::NullableBytes => "it.bytesOrNull",
        Kind::I32 | Kind::U32 => "it.int",
        Kind::Bool => "it.truth",
        Kind::Stat => "statOf(it)",
        Kind::AclList => "it.each(::aclOf)",
        _ => "it.long",
    };
    Reader::new(kotlin_type(field.kind), expression)
}
