//! Generates the Python properties for the named accessors of records.

use std::fmt::Write as _;

use pinfold_glue::api::{Accessor, FieldType, Kind};

use super::types::kind_name;

/// Appends a property that reads `field`.
pub(super) fn property(out: &mut String, accessor: &Accessor, field: &FieldType) {
    let name = accessor.name;
    let kind = kind_name(field.kind, false);
    let _ = writeln!(out, "\n    @property\n    def {name}(self) -> {kind}:");
    let _ = writeln!(out, "        \"\"\"{}\"\"\"", accessor.doc().replace('`', "``"));
    let empty = match field.kind {
        Kind::Text => "\"\"",
        Kind::Bytes => "b\"\"",
        _ => "0",
    };
    let (field, kinds) = (field.name, accessor.kinds);
    let _ = writeln!(out, "        return self.{field} if self.kind in {kinds:?} else {empty}");
}
