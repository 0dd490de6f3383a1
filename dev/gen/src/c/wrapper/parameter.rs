//! Maps an argument in the API table to a C++ parameter and to the expression passed to C.

use pinfold_glue::api::{Arg, Kind};

use super::default;

pub(super) struct Parameter {
    /// The C++ declaration, without the default value.
    pub(super) declared: String,
    pub(super) default: Option<String>,
    /// The expression that passes the parameter to the C function.
    pub(super) passed: String,
    pub(super) name: &'static str,
    pub(super) doc: String,
}

impl Parameter {
    pub(super) fn new(arg: &Arg) -> Parameter {
        let name = without_unit(arg.name);
        let (kind, passed) = match arg.kind {
            Kind::Path | Kind::Text => ("const Text&".to_owned(), format!("{name}.c_str()")),
            Kind::Bytes | Kind::NullableBytes => pair("Bytes", name),
            Kind::TextList => pair("Texts", name),
            Kind::BytesList => pair("Payloads", name),
            Kind::AclList => pair("Acls", name),
            Kind::MultiOps => ("const Multi&".to_owned(), format!("{name}.native_handle()")),
            Kind::ReadOps => ("const MultiRead&".to_owned(), format!("{name}.native_handle()")),
            Kind::Bool => ("bool".to_owned(), format!("std::int32_t{{{name}}}")),
            Kind::U32 if name != arg.name => {
                ("milliseconds".to_owned(), format!("clamped({name})"))
            }
            _ if name != arg.name => ("milliseconds".to_owned(), format!("{name}.count()")),
            kind => match kind.enumeration() {
                Some(of) => {
                    let passed = format!("static_cast<std::int32_t>({name})");
                    (super::super::pascal(of), passed)
                }
                None => (value_type(kind).to_owned(), name.to_owned()),
            },
        };
        let default = arg.default.map(|value| default(value, arg.kind.enumeration()));
        let default = default.map(|text| match kind.as_str() {
            "milliseconds" if text == "0" => "{}".to_owned(),
            "milliseconds" => format!("milliseconds({text})"),
            _ => text,
        });
        Parameter { declared: format!("{kind} {name}"), default, passed, name, doc: arg.doc() }
    }

    pub(super) fn with_default(&self) -> String {
        match &self.default {
            Some(value) => format!("{} = {value}", self.declared),
            None => self.declared.clone(),
        }
    }
}

fn pair(kind: &str, name: &str) -> (String, String) {
    (format!("const {kind}&"), format!("{name}.data(), {name}.size()"))
}

/// Removes the `_ms` suffix from `name`, because the C++ duration type already conveys the unit.
pub(super) fn without_unit(name: &'static str) -> &'static str {
    name.strip_suffix("_ms").unwrap_or(name)
}

/// Returns the owning C++ type for a value of this kind.
pub(super) fn value_type(kind: Kind) -> &'static str {
    match kind {
        Kind::I64 => "std::int64_t",
        Kind::U32 => "std::uint32_t",
        Kind::F64 => "double",
        Kind::Bool => "bool",
        Kind::Text | Kind::Path | Kind::Bytes => "std::string",
        Kind::NullableBytes => "std::optional<std::string>",
        Kind::TextList => "std::vector<std::string>",
        Kind::AclList => "std::vector<Acl>",
        Kind::Stat => "Stat",
        _ => "std::int32_t",
    }
}
