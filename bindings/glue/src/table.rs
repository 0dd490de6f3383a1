//! The API table, which describes everything that the language bindings expose.
//!
//! The table lists the operations with their arguments and defaults, along with the enumerations,
//! error codes and records. `cargo x gen` uses it to generate the exception classes, constants,
//! type stubs and reference documentation of each language. Every binding can also report the table
//! it was built with (see [`json`]), which lets tests detect generated code that is out of date.

use serde::Serialize;

use crate::api::{
    self, Arg, Enum, ErrorCode, Operation, OptionSet, RecordType, ServerOperation, Variant,
};
use crate::operations;
pub use crate::operations::{Entry, Methods, Recipe};

/// The root of the API table.
#[derive(Debug, Serialize)]
pub struct Api {
    /// The version of the package that contains the table.
    pub version: &'static str,
    /// The options of `Client::open`, with their defaults.
    pub options: &'static [Arg],
    /// The options of the embedded server, with their defaults.
    pub server_options: &'static [Arg],
    /// The fault injection operations of the embedded server. See `Server::call`.
    pub server_operations: &'static [ServerOperation],
    /// Groups of options that several operations take as their last arguments.
    pub option_sets: &'static [OptionSet],
    /// The operations of a session, in documentation order.
    pub operations: &'static [Operation],
    /// The recipes and their operations.
    pub recipes: &'static [Recipe],
    /// The enumerations.
    pub enums: &'static [Enum],
    /// The error codes.
    pub errors: &'static [ErrorCode],
    /// The record types used in results and events.
    pub records: &'static [RecordType],
}

impl Api {
    /// Looks up a public or private recipe operation by name.
    pub fn entry(&self, name: &str) -> Option<&'static Entry> {
        operations::find(name)
    }

    /// Returns the public operations of all recipes, in documentation order.
    pub fn entries(&self) -> impl Iterator<Item = &'static Entry> + use<> {
        self.recipes.iter().flat_map(|recipe| recipe.operations)
    }

    /// Returns the operations of a session, followed by the public operations of the recipes.
    pub fn client_operations(&self) -> impl Iterator<Item = &'static Operation> + use<> {
        self.operations.iter().chain(self.entries().map(|entry| &**entry))
    }

    /// Returns the variants of the named enumeration, or an empty slice if the name is unknown.
    pub fn variants(&self, enumeration: &str) -> &'static [Variant] {
        api::variants(enumeration)
    }
}

/// The API table of this build.
pub static API: Api = Api {
    version: env!("CARGO_PKG_VERSION"),
    options: api::OPTIONS,
    server_options: api::SERVER_OPTIONS,
    server_operations: api::SERVER_OPERATIONS,
    option_sets: api::OPTION_SETS,
    operations: api::SESSION_OPERATIONS,
    recipes: operations::RECIPES,
    enums: api::ENUMS,
    errors: api::ERRORS,
    records: api::RECORDS,
};

/// Returns the API table as JSON. A binding uses this to report the table that it was built with.
pub fn json() -> String {
    serde_json::to_string(&API).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::Kind;
    use crate::running::Ordering;

    fn all_operations() -> impl Iterator<Item = &'static Operation> {
        let recipes = operations::entries().map(|entry| &**entry);
        let server = API.server_operations.iter().map(|operation| &**operation);
        API.operations.iter().chain(server).chain(recipes)
    }

    #[test]
    fn operation_names_and_error_codes_are_unique() {
        let mut names: Vec<_> = all_operations().map(|op| op.name).collect();
        names.sort_unstable();
        for pair in names.windows(2) {
            assert_ne!(pair[0], pair[1]);
        }
        let mut codes: Vec<_> = API.errors.iter().map(|error| error.code).collect();
        codes.sort_unstable();
        for pair in codes.windows(2) {
            assert_ne!(pair[0], pair[1]);
        }
    }

    /// A switch changes something at a path, and has an opposite. This catches an entry that was
    /// copied from another operation together with its `ordering`.
    #[test]
    fn operations_with_an_opposite_at_a_path_are_switches() {
        const OPPOSITES: [[&str; 2]; 3] =
            [["pause", "resume"], ["set", "remove"], ["add", "remove"]];
        for operation in operations::entries() {
            let has_path = operation.args.first().is_some_and(|arg| arg.kind == Kind::Path);
            for [on, off] in OPPOSITES {
                if has_path
                    && operation.name.contains(on)
                    && let Some(opposite) = API.entry(&operation.name.replace(on, off))
                {
                    let orderings = [operation.ordering, opposite.ordering];
                    assert_eq!(orderings, [Ordering::Switch; 2], "{}", operation.name);
                }
            }
        }
    }

    #[test]
    fn operations_list_only_known_errors() {
        for operation in all_operations() {
            for name in operation.errors {
                assert!(
                    API.errors.iter().any(|error| error.name == *name),
                    "{} lists the unknown error {name}",
                    operation.name
                );
            }
        }
    }
}
