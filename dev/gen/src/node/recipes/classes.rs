//! Lists the generated methods of each class.

mod data;
mod holds;
mod jobs;

use super::model::{Class, Method, Source};

/// The inbox of a class that users construct.
const OWN_INBOX: &str = "this.#inbox";
/// The inbox of a class that inherits it.
const INHERITED_INBOX: &str = "this.inbox";

const PATH: (&str, Source) = ("path", Source::Field);
const RECIPE: (&str, Source) = ("recipe", Source::Value("this.recipe"));

pub(super) fn all() -> Vec<Class> {
    [holds::classes(), data::classes(), jobs::classes()].into_iter().flatten().collect()
}

/// Returns a method whose only option is a `signal`.
fn cancellable(name: &'static str, operation: &str) -> Method {
    Method::new(name, operation).options("WaitOptions", "SIGNAL")
}
