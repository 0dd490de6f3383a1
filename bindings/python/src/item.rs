//! Converts inbox items to Python. Each item consists of a kind, a number and a value.

use pinfold_glue::enumeration::name_of;
use pinfold_glue::{Item, SessionState};
use pyo3::prelude::*;
use pyo3::types::PyList;

use crate::{error, recipe, value};

const REPLY: u8 = 0;
const FAILURE: u8 = 1;
const WATCH: u8 = 2;
const STATE: u8 = 3;
const RECIPE: u8 = 4;
const CLOSED: u8 = 5;
/// A recipe event that tells the application to stop working on a resource.
const LOSS: u8 = 6;

/// Adds the constants for the item kinds to the Python module.
pub(crate) fn add_constants(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add("REPLY", REPLY)?;
    module.add("FAILURE", FAILURE)?;
    module.add("WATCH", WATCH)?;
    module.add("STATE", STATE)?;
    module.add("RECIPE", RECIPE)?;
    module.add("LOSS", LOSS)?;
    module.add("CLOSED", CLOSED)
}

/// Converts items to one flat list, which avoids allocating a tuple per item.
pub(crate) fn list(
    py: Python<'_>,
    items: impl IntoIterator<Item = Item>,
) -> PyResult<Bound<'_, PyList>> {
    let list = PyList::empty(py);
    for item in items {
        append(&list, item)?;
    }
    Ok(list)
}

/// Appends an item's kind, number and value to `list`.
///
/// The number is a ticket or a recipe handle, or 0 if the item has neither.
fn append(list: &Bound<'_, PyList>, item: Item) -> PyResult<()> {
    let py = list.py();
    let (kind, number, value) = match item {
        Item::Reply { ticket, result: Ok(value) } => (REPLY, ticket, value::object(py, value)?),
        Item::Reply { ticket, result: Err(error) } => {
            (FAILURE, ticket, error::exception(py, &error)?)
        }
        Item::Watch { watch, event } => {
            let event = (name_of("event_kind", event.kind as i32), event.path, event.zxid);
            (WATCH, watch, event.into_pyobject(py)?.into_any())
        }
        Item::State(state) => (STATE, 0, session_state(state).into_pyobject(py)?.into_any()),
        Item::Recipe { recipe, event } => {
            let kind = if event.kind.is_loss() { LOSS } else { RECIPE };
            (kind, recipe, recipe::event(py, event)?.into_any())
        }
        Item::Closed => (CLOSED, 0, py.None().into_bound(py)),
    };
    list.append(kind)?;
    list.append(number)?;
    list.append(value)
}

/// Returns the name of a session state in the API table.
pub(crate) fn session_state(state: SessionState) -> &'static str {
    name_of("session_state", state as i32)
}
