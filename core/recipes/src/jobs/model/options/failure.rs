//! The options of the job that `on_failure` submits, which the failing job carries in its links.

use pinfold_client::Error;
use serde_json::{Map, Value, json};

use super::TaskOptions;
use super::key_policy::KeyPolicy;
use crate::base::payload::MAX_PAYLOAD;
use crate::base::session::invalid_argument;
use crate::jobs::record::option_set::OptionSet;
use crate::jobs::record::{JobHead, StoredOptions};

/// The maximum size of the stored options, in bytes of JSON.
const MAX_STORED_BYTES: usize = 4_096;

impl TaskOptions {
    /// Returns the options of the `on_failure` job if none are set. It inherits if this job does.
    pub(crate) fn implied_failure_options(&self) -> TaskOptions {
        TaskOptions::new().with_own(self.own.map(|_| OptionSet::EMPTY))
    }

    /// Validates the options of the `on_failure` job, and returns those that are not defaults.
    pub(super) fn stored_failure_options(&self) -> Result<Map<String, Value>, Error> {
        if self.on_failure_options.is_none() && self.on_failure.is_empty() {
            return Ok(Map::new());
        }
        let options = self.on_failure_options.as_deref().cloned();
        let options = options.unwrap_or_else(|| self.implied_failure_options());
        let invalid = |problem: &str| {
            let name = &self.on_failure;
            invalid_argument(format!("invalid options of on_failure task {name:?}: {problem}"))
        };
        if options.has_inputs() {
            return Err(invalid("it cannot set after or inputs"));
        }

        let options = TaskOptions { max_waiting: 0, ..options }.name(&self.on_failure);
        options.validate().map_err(|error| invalid(error.message()))?;

        let mut stored = options.changed();
        stored.remove("name");
        // `changed` omits the defaults only at the top level.
        let nested = options.stored_failure_options()?;
        stored.remove("on_failure_options");
        if !nested.is_empty() {
            stored.insert("on_failure_options".into(), nested.into());
        }

        match json!(stored).to_string().len() {
            0..=MAX_STORED_BYTES => Ok(stored),
            bytes => {
                Err(invalid(&format!("they have {bytes} bytes, the limit is {MAX_STORED_BYTES}")))
            }
        }
    }
}

impl StoredOptions {
    /// Returns the options of the `on_failure` job, unless all are defaults or one is invalid.
    pub(super) fn failure_options(&self) -> Option<TaskOptions> {
        let stored = self.links.on_failure_options();
        if stored.is_empty() {
            return None;
        }
        serde_json::from_value(stored.into()).ok().filter(|options| *options != TaskOptions::new())
    }

    /// Returns the header and the key policy of the `on_failure` job, submitted at `now_ms`.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the stored options have been edited and are no longer valid.
    pub(crate) fn failure_head(&self, now_ms: i64) -> Result<(JobHead, KeyPolicy), Error> {
        let options: TaskOptions = serde_json::from_value(self.links.on_failure_options().into())
            .map_err(|error| invalid_argument(error.to_string()))?;
        let options = options.name(self.links.on_failure());
        let mut head = options.head(b"", now_ms, MAX_PAYLOAD)?;
        if head.options.priority == 0 {
            head.options.priority = self.priority;
        }
        for (name, value) in &self.metadata {
            head.options.metadata.entry(name.clone()).or_insert_with(|| value.clone());
        }
        head.history.submitted_ms = now_ms;
        Ok((head, options.key_policy()?))
    }
}
