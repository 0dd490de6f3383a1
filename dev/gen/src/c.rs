//! Generates the C library's `extern "C"` functions, the C header and the C++ wrapper from the API
//! table.

mod accessors;
mod comment;
mod controls;
mod function;
pub(super) mod header;
mod options;
pub(super) mod recipes;
mod rust;
mod sections;
mod session;
mod status;
mod wrapper;

use pinfold_glue::api::Kind;

use crate::Outputs;

/// Returns the generated Rust sources of the C crate, and the C++ wrapper.
pub(super) fn outputs() -> Outputs {
    [
        session::outputs(),
        recipes::outputs(),
        options::outputs(),
        controls::outputs(),
        accessors::outputs(),
        status::outputs(),
        wrapper::outputs(),
    ]
    .concat()
}

pub(crate) fn pascal(name: &str) -> String {
    let word = |word: &str| word[..1].to_uppercase() + &word[1..];
    name.split('_').map(word).collect()
}

/// Returns the singular form of a plural name, such as `ability` for `abilities`.
fn singular(name: &str) -> String {
    match name.strip_suffix("ies") {
        Some(stem) => format!("{stem}y"),
        None => name.strip_suffix('s').unwrap_or(name).to_owned(),
    }
}

/// Returns the Rust type that represents a scalar of this kind in the C ABI.
fn scalar_type(kind: Kind) -> &'static str {
    match kind {
        Kind::Recipe | Kind::Watch => "u64",
        Kind::I64 => "i64",
        Kind::U32 => "u32",
        Kind::F64 => "f64",
        _ => "i32",
    }
}
