//! Generates the C functions for the named accessors of events.

use std::fmt::Write as _;

use pinfold_glue::api::{Accessor, FieldType, Kind};
use pinfold_glue::table::API;

use super::comment::doc;
use super::rust::{GENERATED_NOTICE, formatted, generated_path};
use super::scalar_type;
use crate::Outputs;

const IMPORTS: &str = "use crate::kinds::pinfold_recipe_event_t;\
                       use std::ffi::c_char; use std::mem::MaybeUninit;\n\n";

pub(super) fn outputs() -> Outputs {
    let mut out = format!("//! Named accessors.\n//!\n//! {GENERATED_NOTICE}\n\n{IMPORTS}");
    for (accessor, field) in API.records.iter().flat_map(|record| record.accessors()) {
        event_accessor(&mut out, accessor, field);
    }
    vec![(generated_path("accessors"), formatted(&out))]
}

fn event_accessor(out: &mut String, accessor: &Accessor, field: &FieldType) {
    let (kind, empty, note) = match field.kind {
        Kind::Text => ("*const c_char", "c\"\".as_ptr()", "An empty string for other events."),
        Kind::Bytes => (
            "*const u8",
            "c\"\".as_ptr().cast()",
            "The data is not NUL-terminated. `*length` is its length, or 0 for other events.",
        ),
        kind => (scalar_type(kind), "0", "0 for other events."),
    };
    let (length, store_length) = match field.kind {
        Kind::Bytes => (
            "length: Option<&mut MaybeUninit<usize>>",
            "if let Some(length) = length { \
             length.write(event.map_or(0, |event| event.payload_length)); }",
        ),
        _ => ("", ""),
    };
    let variants = API.variants("recipe_event_kind").iter();
    let values: Vec<i32> = variants
        .filter(|variant| accessor.kinds.contains(&variant.name))
        .map(|variant| variant.value)
        .collect();
    doc(out, &format!("{} {note}", accessor.doc()));
    let _ = writeln!(
        out,
        "#[unsafe(no_mangle)] pub extern \"C\" fn pinfold_recipe_event_{}(\
         event: Option<&pinfold_recipe_event_t>, {length}) -> {kind} {{\
         let event = event.filter(|event| {values:?}.contains(&event.kind)); {store_length}\
         event.map_or({empty}, |event| event.{}) }}\n",
        accessor.name, field.name
    );
}
