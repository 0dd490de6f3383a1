//! Generates the parts of the Node package that follow from the API table.

mod controls;
mod syntax;
mod vocabulary;

pub(crate) use syntax::camel;

use crate::Outputs;

pub(crate) fn outputs() -> Outputs {
    vec![
        ("node/src/vocabulary.ts".into(), vocabulary::source()),
        ("node/src/controls.ts".into(), controls::source()),
    ]
}
