//! The generated methods of each class.
//!
//! A *plain* method follows from the API table alone. The submodules list only the other methods.

mod data;
mod holds;
mod jobs;

use pinfold_glue::table::{API, Entry, Methods};

use super::model::{Class, Form, Method, Source};
use crate::calls::names::Names;

/// The inbox of a class that users construct.
const OWN_INBOX: &str = "this.#inbox";
/// The inbox of a class that inherits it.
const INHERITED_INBOX: &str = "this.inbox";

const PATH: (&str, Source) = ("path", Source::Field);
const RECIPE: (&str, Source) = ("recipe", Source::Value("this.recipe"));

/// The name of the region for the functions that belong to no class.
const FUNCTIONS: &str = "functions";

/// The classes whose plain methods take a `signal`.
const CANCELLABLE: &[&str] = &["TaskQueue", "Schedules", FUNCTIONS];

/// The operations whose methods are written by hand, although their class has generated ones.
const HANDWRITTEN: &[&str] = &[
    "cache_next",
    "cache_start",
    "cache_stop",
    "claim_progress",
    "claim_release",
    "election_observe",
    "election_terms",
    "group_watch",
    "hold_release",
    "master_start",
    "partitioner_close",
    "partitioner_release",
    "partitioner_start",
    "partitioner_write",
    "persistent_node_close",
    "schedule_add",
    "task_queue_submit_many",
];

/// Returns the classes with their listed methods, and with a plain one for each other operation.
pub(super) fn all() -> Vec<Class> {
    let mut classes: Vec<Class> =
        [holds::classes(), data::classes(), jobs::classes()].into_iter().flatten().collect();
    let listed = classes.iter().flat_map(|class| &class.methods);
    let listed: Vec<&str> = listed.map(|method| method.operation.name).collect();
    let is_plain = |entry: &&Entry| {
        !listed.contains(&entry.name)
            && !HANDWRITTEN.contains(&entry.name)
            && !matches!(entry.methods, Methods::OptionOf(_))
    };
    for recipe in API.recipes {
        for entry in recipe.operations.iter().filter(is_plain) {
            for name in Names::of_entry(recipe, entry).node {
                add_plain_method(&mut classes, &name, entry.name);
            }
        }
    }
    classes
}

/// Adds a method such as `Barrier.isSet` to its class, unless that is written entirely by hand.
fn add_plain_method(classes: &mut [Class], name: &str, operation: &str) {
    let (class, name) = name.split_once('.').unwrap_or((FUNCTIONS, name));
    let Some(class) = classes.iter_mut().find(|other| other.name == class) else { return };
    let method = if CANCELLABLE.contains(&class.name) {
        cancellable(name, operation)
    } else {
        Method::new(name, operation)
    };
    let form = if class.name == FUNCTIONS { Form::Function } else { Form::Method };
    class.methods.push(method.form(form));
}

/// Returns a method whose only option is a `signal`.
fn cancellable(name: &str, operation: &str) -> Method {
    Method::new(name, operation).options("WaitOptions", "SIGNAL")
}
