//! Generates the C option structs and the functions that initialize them with default values.

use super::comment::{WIDTH, doc, doc_within, null_note};
use super::rust::{GENERATED_NOTICE, formatted, generated_path};
use super::{pascal, scalar_type, singular};
use crate::Outputs;
use pinfold_glue::api::{API, Arg, Default, Kind, OptionSet};
use std::fmt::Write as _;

pub(super) fn outputs() -> Outputs {
    vec![(generated_path("options"), formatted(&source()))]
}

fn source() -> String {
    let mut out = format!(
        "//! Option structs shared by several recipe operations.\n//!\n//! {GENERATED_NOTICE}\n\n"
    );
    let sets: Vec<String> = API.option_sets.iter().map(|set| pascal(set.name)).collect();
    let wrapper_types = sets.iter().map(|name| format!("C{name}, C{name}Out")).collect::<Vec<_>>();
    let _ = writeln!(out, "use crate::argconv::{{{}, text, texts}};", wrapper_types.join(", "));
    out.push_str(
        "use crate::failure::{Failure, guard};\nuse crate::kinds::pinfold_status_t;\n\
         use pinfold_glue::Argument;\nuse std::ffi::c_char;\nuse std::ptr;\n\n",
    );
    for set in API.option_sets {
        options_struct(&mut out, set);
    }
    out
}

fn options_struct(out: &mut String, set: &OptionSet) {
    let (name, type_name) = (set.name, pascal(set.name));
    doc(
        out,
        &format!(
            "{} Initialize the struct with `pinfold_{name}_init`, then override the fields that \
             you need. Strings and lists must stay valid until the call that takes the options \
             returns. Future versions only add fields at the end.",
            set.doc
        ),
    );
    let _ = writeln!(out, "#[repr(C)]\n#[derive(Clone, Copy)]\npub struct pinfold_{name}_t {{");
    doc(
        out,
        "The size of this struct in the caller's header, in bytes. The init function sets it.",
    );
    out.push_str("pub size: usize,\n");
    option_fields(out, set);
    option_defaults(out, set);
    option_arguments(out, set);
    doc(
        out,
        &format!(
            "Initializes `options` with the default values. Pass `sizeof(pinfold_{name}_t)` as \
             `size`, so that the library knows which fields the caller's header has. Returns \
             `PINFOLD_ERR_INVALID_ARGUMENT` if `options` is NULL. May be called from any thread."
        ),
    );
    let _ = writeln!(
        out,
        "#[unsafe(no_mangle)]\npub extern \"C\" fn pinfold_{name}_init(options: C{type_name}Out, \
         size: usize) -> pinfold_status_t {{ guard(|| options.fill(size)) }}"
    );
}

fn option_fields(out: &mut String, set: &OptionSet) {
    for arg in set.options {
        let field = arg.name;
        doc_within(out, &[arg.doc, null_note(arg.kind)].concat(), WIDTH - 4);
        let _ = match arg.kind {
            Kind::Text => writeln!(out, "pub {field}: *const c_char,"),
            Kind::TextList => {
                let _ = writeln!(out, "pub {field}: *const *const c_char,");
                let _ = writeln!(out, "/// The number of elements in `{field}`.");
                writeln!(out, "pub {}_count: usize,", singular(field))
            }
            kind => writeln!(out, "pub {field}: {},", scalar_type(kind)),
        };
    }
    out.push_str("}\n\n");
}

fn option_defaults(out: &mut String, set: &OptionSet) {
    let name = set.name;
    let _ = writeln!(out, "impl Default for pinfold_{name}_t {{");
    let _ = writeln!(out, "fn default() -> Self {{ pinfold_{name}_t {{ size: size_of::<Self>(),");
    for arg in set.options {
        let _ = match arg.kind {
            Kind::Text => writeln!(out, "{}: ptr::null(),", arg.name),
            Kind::TextList => {
                let count = singular(arg.name);
                writeln!(out, "{}: ptr::null(), {count}_count: 0,", arg.name)
            }
            _ => writeln!(out, "{}: {},", arg.name, literal(arg)),
        };
    }
    out.push_str("} } }\n\n");
}

fn option_arguments(out: &mut String, set: &OptionSet) {
    let _ = writeln!(out, "impl C{} {{", pascal(set.name));
    out.push_str("/// Converts the options to arguments, in the order of the API table.\n");
    out.push_str("pub(crate) fn arguments(self) -> Result<Vec<Argument>, Failure> {\n");
    out.push_str("let given = self.read()?;\nOk(vec![");
    for arg in set.options {
        let field = arg.name;
        let _ = match arg.kind {
            Kind::Text => writeln!(
                out,
                "text(given.{field}).optional(\"options.{field}\")?.unwrap_or_default().into(),"
            ),
            Kind::TextList => writeln!(
                out,
                "texts(given.{field}).copied(given.{}_count, \"options.{field}\")?.into(),",
                singular(field)
            ),
            Kind::I32 => writeln!(out, "i64::from(given.{field}).into(),"),
            _ => writeln!(out, "given.{field}.into(),"),
        };
    }
    out.push_str("])\n}\n}\n\n");
}

fn literal(arg: &Arg) -> String {
    match arg.default {
        Some(Default::Number(number)) => number.to_string(),
        Some(Default::Real(number)) => format!("{number:?}"),
        Some(Default::Bool(true)) => "1".to_owned(),
        _ => "0".to_owned(),
    }
}
