//! Generates the C++ structs for records and the functions that read them from a reply.

use std::fmt::Write as _;

use pinfold_glue::api::{FieldType, Kind, RecordType};
use pinfold_glue::table::API;

use super::comment;
use super::parameter::{value_type, without_unit};
use crate::c::comment::{NULL_INDICATORS, accessor};
use crate::c::{pascal, singular};

const RESULTS: &str = include_str!("../../../../../bindings/cpp/results.hpp.in");

/// The event records, which also get a constructor that takes the C event struct.
const EVENTS: &[&str] = &["watch_event", "recipe_event"];

pub(super) fn source() -> String {
    let results: Vec<&str> = API.client_operations().map(|operation| operation.result).collect();
    let is_result = |name: &str| {
        let matches = |result: &&str| result.strip_prefix("nullable_").unwrap_or(result) == name;
        results.iter().any(|result| matches(result) || singular(result) == name)
    };
    let mut structs = String::new();
    let mut readers = String::new();
    for record in API.records {
        let is_event = EVENTS.contains(&record.name);
        if record.name == "stat" || !(is_event || is_result(record.name)) {
            continue;
        }
        structure(&mut structs, record);
        if record.name != "watch_event" && record.name != "identity" {
            write_reader(&mut readers, record);
        }
    }
    RESULTS.replace("@RECORDS@\n", &structs).replace("@READERS@\n", &readers)
}

/// Returns the name of the struct for `record`.
///
/// If the record contains a handle, the name gets the suffix `Fields`. Such a struct serves as a
/// base class of the handle's class.
pub(super) fn name(record: &RecordType) -> String {
    let has_handle = record.fields.iter().any(|field| field.kind == Kind::Recipe);
    pascal(record.name) + if has_handle { "Fields" } else { "" }
}

fn structure(out: &mut String, record: &RecordType) {
    let name = name(record);
    comment(out, "", record.doc);
    let _ = writeln!(out, "struct {name} {{");
    if EVENTS.contains(&record.name) {
        let _ = writeln!(out, "    {name}() = default;");
        let _ = writeln!(out, "    explicit {name}(const pinfold_{}_t& event)", record.name);
        let handle = if record.name == "watch_event" { "watch" } else { "recipe" };
        let fields = record.fields.iter().map(|field| event_field(record, field));
        let given: Vec<String> =
            [format!("{handle}(event.{handle})")].into_iter().chain(fields).collect();
        out.push_str(&super::list("        : ", &given, " {}"));
        comment(out, "    ", "The handle of the watch or recipe that emitted the event.");
        let _ = writeln!(out, "    std::uint64_t {handle}{{}};");
    }
    for field in record.fields.iter().filter(|field| field.kind != Kind::Recipe) {
        comment(out, "    ", field.doc);
        let _ = writeln!(out, "    {} {}{{}};", kind(record, field), without_unit(field.name));
    }
    for (accessor, field) in record.accessors() {
        let is_kind = |kind: &&str| format!("kind == RecipeEventKind::{kind}");
        let kinds: Vec<String> = accessor.kinds.iter().map(is_kind).collect();
        let kind = kind(record, field);
        let name = field.name;
        let value = format!("{} ? {name} : {kind}()", kinds.join(" ||\n               "));
        comment(out, "    ", &accessor.doc());
        let _ = writeln!(
            out,
            "    {kind} {}() const {{\n        return {value};\n    }}",
            accessor.name
        );
    }
    out.push_str("};\n\n");
}

fn kind(record: &RecordType, field: &FieldType) -> &'static str {
    match (record.name, field.name) {
        ("watch_event", "kind") => "EventKind",
        ("recipe_event", "kind") => "RecipeEventKind",
        (_, name) if without_unit(name) != name => "milliseconds",
        _ => value_type(field.kind),
    }
}

/// Returns the member initializer that copies `field` from the C event struct.
fn event_field(record: &RecordType, field: &FieldType) -> String {
    let name = field.name;
    match field.kind {
        _ if name == "kind" => format!("kind(static_cast<{}>(event.kind))", kind(record, field)),
        Kind::Bytes => {
            let data = format!("reinterpret_cast<const char*>(event.{name})");
            format!("{name}({data}, event.{name}_length)")
        }
        _ => format!("{name}(event.{name})"),
    }
}

/// Appends the `read` overload for `record`. Also appends an `is_present` overload if an accessor
/// can tell a null result apart from the record.
fn write_reader(out: &mut String, record: &RecordType) {
    let name = name(record);
    let _ = writeln!(out, "inline void read(Source source, {name}& value) {{");
    for field in record.fields.iter().filter(|field| field.kind != Kind::Recipe) {
        let _ = writeln!(out, "    {}", read_field(record, field));
    }
    out.push_str("}\n");
    let has = |name: &&&str| record.fields.iter().any(|field| accessor(field) == **name);
    let condition = match NULL_INDICATORS.iter().find(has) {
        Some(&"stat") => "pinfold_reply_stat(source.reply, nullptr) != 0".to_owned(),
        Some(&"token") => "pinfold_reply_token(source.reply) != 0".to_owned(),
        Some(name) => format!("pinfold_reply_{name}(source.reply) != nullptr"),
        None => return out.push('\n'),
    };
    let _ = writeln!(
        out,
        "inline bool is_present(Source source, const {name}*) {{ return {condition}; }}\n"
    );
}

fn read_field(record: &RecordType, field: &FieldType) -> String {
    let name = without_unit(field.name);
    let accessor = accessor(field);
    let kind = kind(record, field);
    let value = match (record.name, field.kind) {
        (_, Kind::Stat) => return format!("pinfold_reply_stat(source.reply, &value.{name});"),
        (_, Kind::TextList) => "names(source.reply)".to_owned(),
        (_, Kind::AclList) => "acl(source.reply)".to_owned(),
        (_, Kind::NullableBytes) => "data_or_null(source.reply)".to_owned(),
        (_, Kind::Bytes) => "data_or_null(source.reply).value_or(\"\")".to_owned(),
        ("queue_counts", _) => format!("counts(source.reply).{name}"),
        (_, Kind::Text | Kind::Path) if accessor == "text" => {
            format!("text(pinfold_reply_text(source.reply, \"{}\"))", field.name)
        }
        (_, Kind::Text | Kind::Path) => format!("text(pinfold_reply_{accessor}(source.reply))"),
        _ => {
            let number = match accessor {
                "figure" => format!("pinfold_reply_figure(source.reply, \"{}\")", field.name),
                _ => format!("pinfold_reply_{accessor}(source.reply)"),
            };
            match kind {
                "bool" => format!("{number} != 0"),
                "std::int64_t" => number,
                "milliseconds" => format!("milliseconds({number})"),
                _ => format!("static_cast<{kind}>({number})"),
            }
        }
    };
    format!("value.{name} = {value};")
}
