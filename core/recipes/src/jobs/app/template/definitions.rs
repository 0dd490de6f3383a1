//! The definitions that an App's workers publish, from which remote jobs inherit their options.

use std::collections::BTreeMap;

use pinfold_client::Error;
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};

use super::dialect::Language;
use super::{Definition, Template, Templates};
use crate::base::session::invalid_argument;
use crate::jobs::model::definition::StoredDefinition;
use crate::jobs::record::option_set::{Inheritable, OptionSet};
use crate::jobs::worker::definitions::{DefinedTask, TaskDefinitions};

impl Templates {
    /// Returns the definitions of the App's tasks as the JSON of [`TaskDefinitions`].
    ///
    /// `shapes` maps the name of each task with `needs` to a text that changes whenever the
    /// arguments that it accepts do.
    pub fn definitions(&self, shapes: &BTreeMap<String, String>) -> String {
        let tasks = self.0.state().tasks.clone();
        let describe = |(name, task): (String, Template)| {
            let defined = task.describe(shapes.get(&task.0.name), self.0.defaulted);
            (name, defined)
        };
        json!(TaskDefinitions(tasks.into_iter().map(describe).collect())).to_string()
    }
}

impl Template {
    /// `defaulted` has the options that the App's defaults mention.
    fn describe(&self, shape: Option<&String>, defaulted: OptionSet) -> DefinedTask {
        let Definition { name, given, dialect, mentioned, .. } = &*self.0;
        let functions = given.inheritable_functions();
        let mut defined = (*mentioned | defaulted).without(functions);
        // Without its key, a limit for each customer would become one for all of them.
        if functions.contains(Inheritable::LimitKey) {
            defined = defined.without(OptionSet::LIMIT);
        }

        // An SDK may report an invalid option only in a submit, so it must not stop a worker.
        let options = self.published_options(defined).unwrap_or_else(|error| {
            tracing::warn!(%error, name, "remote jobs cannot inherit the options of this task");
            Map::new()
        });
        let shape = shape.map(|text| digest(dialect.language, text)).unwrap_or_default();
        DefinedTask { published: StoredDefinition { options, shape }, functions }
    }

    fn published_options(&self, defined: OptionSet) -> Result<Map<String, Value>, Error> {
        let options = self.0.given.only(defined).convert(self.0.dialect)?;
        self.with_handler(options, &mut Vec::new())?.to_definition(defined)
    }

    /// Fails if the task's names would each count towards a limit of their own.
    pub(super) fn check_limit_of_aliases(&self) -> Result<(), Error> {
        let Definition { aliases, given, dialect, .. } = &*self.0;
        let is_limited = given.is_set("max_running") || given.is_set("max_starts");
        match aliases.first() {
            Some(former) if is_limited && !given.is_set("limit_key") => {
                Err(invalid_argument(format!(
                    "{} must be set, because the task has aliases and a limit; use the name under \
                     which its jobs now wait, such as {former:?}",
                    dialect.option("limit_key")
                )))
            }
            _ => Ok(()),
        }
    }
}

fn digest(language: Language, shape: &str) -> String {
    let language = match language {
        Language::Python => "python",
        Language::Node => "node",
    };
    let hex: String = Sha256::digest(shape)[..8].iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{language}:{hex}")
}
