//! Generates a C function for each fault injection operation of the embedded server.

use std::fmt::Write as _;

use pinfold_glue::api::Operation;
use pinfold_glue::table::API;

use super::comment::{argument, description, doc};
use super::rust::{GENERATED_NOTICE, formatted, generated_path};
use super::scalar_type;
use crate::Outputs;

pub(super) fn outputs() -> Outputs {
    let mut out =
        format!("//! Fault injection for the embedded server.\n//!\n//! {GENERATED_NOTICE}\n\n");
    out.push_str(
        "use crate::kinds::{pinfold_server_t, pinfold_status_t};\nuse crate::server::control;\n\n",
    );
    for operation in API.server_operations {
        function(&mut out, operation);
    }
    vec![(generated_path("controls"), formatted(&out))]
}

fn function(out: &mut String, operation: &Operation) {
    let name = operation.name;
    doc(out, &description(operation));
    out.push_str("///\n");
    for arg in operation.args {
        argument(out, arg.name, arg, "");
    }
    let errors: Vec<String> =
        operation.errors.iter().map(|error| format!("`PINFOLD_ERR_{error}`")).collect();
    if !operation.args.is_empty() {
        out.push_str("///\n");
    }
    doc(out, &format!("Errors: {}, `PINFOLD_ERR_INVALID_HANDLE`.", errors.join(", ")));
    let arguments = operation.args.iter();
    let parameters: String =
        arguments.clone().map(|arg| format!(", {}: {}", arg.name, scalar_type(arg.kind))).collect();
    let values: Vec<String> = arguments.map(|arg| format!("{}.into()", arg.name)).collect();
    let _ = writeln!(
        out,
        "#[unsafe(no_mangle)]\npub extern \"C\" fn pinfold_server_{name}(\
         server: *mut pinfold_server_t{parameters}) -> pinfold_status_t {{\
         control(server, \"{name}\", vec![{}]) }}\n",
        values.join(", ")
    );
}
