//! Converts inbox items for Kotlin.

use pinfold_glue as glue;

use crate::{Failure, Value};

/// An entry in the inbox. Items are delivered in the order in which the session observed them.
#[derive(Debug, Clone, PartialEq, uniffi::Enum)]
pub enum Item {
    Reply {
        ticket: i64,
        value: Value,
    },
    /// A watch has fired. `event` contains the fields of the API table's `watch_event` record.
    Watch {
        watch: i64,
        event: Value,
    },
    State {
        state: i32,
    },
    /// A recipe has emitted an event. `event` contains the fields of the API table's `recipe_event`
    /// record. `failure` is set on the last event of a recipe that has failed.
    Recipe {
        recipe: i64,
        event: Value,
        failure: Option<Failure>,
    },
    /// The client has closed. This is the final item.
    Closed,
}

impl From<glue::Item> for Item {
    fn from(item: glue::Item) -> Item {
        match item {
            glue::Item::Reply { ticket, result } => {
                Item::Reply { ticket: ticket.cast_signed(), value: result.into() }
            }
            glue::Item::Watch { watch, event } => {
                let fields = [
                    Value::Number { value: event.kind as i64 },
                    Value::Text { value: event.path },
                    Value::Number { value: event.zxid },
                ];
                let event = Value::Sequence { values: fields.into() };
                Item::Watch { watch: watch.cast_signed(), event }
            }
            glue::Item::State(state) => Item::State { state: state as i32 },
            glue::Item::Recipe { recipe, mut event } => {
                let failure = event.error.take().map(|error| Failure::from(*error));
                let event = glue::Record::from(event).into();
                Item::Recipe { recipe: recipe.cast_signed(), event, failure }
            }
            glue::Item::Closed => Item::Closed,
        }
    }
}
