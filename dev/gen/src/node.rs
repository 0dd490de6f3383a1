//! Generates the parts of the Node package that follow from the API table.

mod controls;
mod recipes;
mod syntax;
mod vocabulary;

pub(crate) use syntax::camel;

use crate::Outputs;

pub(crate) fn outputs() -> Outputs {
    let mut outputs = recipes::outputs();
    outputs.push(("node/src/vocabulary.ts".into(), vocabulary::source()));
    outputs.push(("node/src/controls.ts".into(), controls::source()));
    outputs
}
