//! The options of a job in the form in which a row of an outbox stores them.

use std::collections::BTreeMap;

use pinfold_client::Error;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{TaskOptions, input_id};
use crate::base::session::invalid_argument;
use crate::tasks::record::TaskId;

/// The ID of the task whose result or outcome replaces each placeholder, by JSON pointer.
type Placeholders = BTreeMap<String, String>;

#[derive(Serialize, Deserialize)]
struct StoredCall {
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    inputs: Placeholders,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    outcomes: Placeholders,
    #[serde(flatten)]
    options: Map<String, Value>,
}

thread_local! {
    static DEFAULTS: Value = json!(TaskOptions::new());
}

impl TaskOptions {
    /// Returns the options that are not defaults, by their names in the API table.
    pub(crate) fn changed(&self) -> Map<String, Value> {
        let Value::Object(mut options) = json!(self) else { return Map::new() };
        DEFAULTS.with(|defaults| options.retain(|name, value| defaults[name] != *value));
        options
    }

    /// Returns a JSON object with the options that are not defaults. It omits the name and
    /// `max_waiting`, which have columns of their own.
    pub(crate) fn to_column(&self) -> String {
        let mut options = self.changed();
        options.retain(|name, _| name != "name" && name != "max_waiting");
        let [inputs, outcomes] = [&self.inputs, &self.outcomes]
            .map(|all| all.iter().map(|(at, task)| (at.clone(), task.to_string())).collect());
        json!(StoredCall { inputs, outcomes, options }).to_string()
    }

    /// Parses the result of [`TaskOptions::to_column`].
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if it is malformed, or has an option that this release lacks.
    pub(crate) fn from_column(column: &str) -> Result<TaskOptions, Error> {
        let invalid = |error| invalid_argument(format!("invalid options: {error}"));
        let StoredCall { inputs, outcomes, options } =
            serde_json::from_str(column).map_err(invalid)?;
        if let Some(name) = DEFAULTS.with(|all| options.keys().find(|name| all.get(name).is_none()))
        {
            let message = format!("unknown option {name:?}; a later release may have written it");
            return Err(invalid_argument(message));
        }
        let parse = |all: Placeholders| -> Result<Vec<(String, TaskId)>, Error> {
            all.into_iter().map(|(at, task)| Ok((at, input_id(&task)?.expand()))).collect()
        };
        let options: TaskOptions = serde_json::from_value(options.into()).map_err(invalid)?;
        Ok(TaskOptions { inputs: parse(inputs)?, outcomes: parse(outcomes)?, ..options })
    }
}
