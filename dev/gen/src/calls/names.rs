//! The names of an operation's methods in Python and Node.
//!
//! `examples/guides/test_reference.py` checks that each name exists.

use pinfold_glue::table::{Entry, Methods, Recipe};

use crate::c::pascal;
use crate::node::camel;

/// The names of one operation in each language.
pub(crate) struct Names {
    python: Vec<String>,
    pub(crate) node: Vec<String>,
    /// The name of the C function, without `pinfold_`.
    pub(super) c: String,
}

impl Names {
    pub(super) fn of_session_operation(name: &str) -> Names {
        let method = format!("Client.{name}");
        Names { node: vec![camel(&method)], python: vec![method], c: format!("client_{name}") }
    }

    pub(crate) fn of_entry(recipe: &Recipe, entry: &Entry) -> Names {
        let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let python: Vec<String> = match entry.methods {
            Methods::Derived => vec![derived_method(recipe, entry.name)],
            Methods::Named(names) => owned(names),
            Methods::OptionOf(method) => owned(&[method]),
            Methods::None => Vec::new(),
        };
        let node = match entry.node_methods {
            Some(names) => owned(names),
            None => python.iter().map(|name| camel(name)).collect(),
        };
        Names { python, node, c: entry.name.to_owned() }
    }

    /// Returns the heading of a recipe's operation. As in the guides, that is its name in Python,
    /// if it has one of its own.
    pub(super) fn heading(&self, entry: &Entry) -> String {
        match entry.methods {
            Methods::OptionOf(_) | Methods::None => format!("`pinfold_{}`", self.c),
            Methods::Derived | Methods::Named(_) => format!("`{}`", self.python.join("`, `")),
        }
    }

    /// Returns a line with the names in each language.
    pub(super) fn line(&self) -> String {
        let c = format!("C: `pinfold_{}`", self.c);
        if self.python.is_empty() {
            return c;
        }
        format!("Python: `{}` · Node: `{}` · {c}", self.python.join("`, `"), self.node.join("`, `"))
    }
}

fn derived_method(recipe: &Recipe, operation: &str) -> String {
    let method = operation.match_indices('_').find_map(|(index, _)| {
        let class = recipe.class?;
        let prefix = &operation[..index];
        let is_class = prefix == recipe.name || pascal(prefix) == class;
        is_class.then(|| format!("{class}.{}", &operation[index + 1..]))
    });
    method.unwrap_or_else(|| panic!("the entry of {operation} must name its methods"))
}
