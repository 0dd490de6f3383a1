//! The options of the job that `on_failure` submits, which the failing job carries in its links.

use pinfold_client::Error;
use serde_json::{Map, Value, json};

use super::TaskOptions;
use super::key_policy::KeyPolicy;
use crate::base::payload::MAX_PAYLOAD;
use crate::base::session::invalid_argument;
use crate::jobs::record::{JobHead, StoredOptions};

/// The maximum size of the stored options, in bytes of JSON.
const MAX_STORED_BYTES: usize = 4_096;

impl TaskOptions {
    /// Validates the options of the `on_failure` job, and returns those that are not defaults.
    pub(super) fn stored_failure_options(&self) -> Result<Map<String, Value>, Error> {
        let Some(options) = &self.on_failure_options else { return Ok(Map::new()) };
        let invalid = |problem: &str| {
            let name = &self.on_failure;
            invalid_argument(format!("invalid options of on_failure task {name:?}: {problem}"))
        };
        if options.has_inputs() {
            return Err(invalid("it cannot set after or inputs"));
        }

        let options = TaskOptions { max_waiting: 0, ..(**options).clone() }.name(&self.on_failure);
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
        serde_json::from_value(stored.into()).ok()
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
