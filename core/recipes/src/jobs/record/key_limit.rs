//! Limits on the jobs that share a key. `needs` describes how a header stores its limit, and
//! `master::limiter` enforces it.

use std::fmt;
use std::sync::Arc;

use pinfold_client::Error;
use serde::{Deserialize, Serialize};

use crate::base::session::invalid_argument;
use crate::jobs::record::task_control::TaskLimit;
use crate::jobs::record::{MAX_KEY, is_default};

/// The longest period, in milliseconds: 366 days.
pub(crate) const MAX_PERIOD_MS: u64 = 366 * 24 * 60 * 60 * 1_000;

/// A limit on the jobs of a queue that have the same key, across all workers.
///
/// The leading master enforces the limit. A job that waits for its limit occupies no worker and
/// delays no job with another key. Workers that claim jobs never receive a limited job.
///
/// ```
/// use pinfold_recipes::{KeyLimit, TaskOptions};
///
/// let limit = KeyLimit { key: "customer-17".to_owned(), max_running: 3, ..KeyLimit::default() };
/// let options = TaskOptions::new().limit(limit);
/// assert!(options.validate().is_ok());
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
// A job whose limit has an unknown term must wait for a master that can enforce it.
#[serde(default, deny_unknown_fields)]
pub struct KeyLimit {
    /// The key, of at most [`MAX_KEY`] bytes. If it is empty, the job's name is the key.
    pub key: String,
    /// The maximum number of jobs with this key that run at once. 0 means no limit.
    #[serde(skip_serializing_if = "is_default")]
    pub max_running: u32,
    /// The maximum number of attempts with this key that start within any `period_ms`. 0 means no
    /// limit.
    #[serde(skip_serializing_if = "is_default")]
    pub max_starts: u32,
    /// The period of `max_starts` in milliseconds, at most 366 days. 0 if there is no such limit.
    #[serde(skip_serializing_if = "is_default")]
    pub period_ms: u64,
}

impl KeyLimit {
    /// Checks that the terms of the limit are complete.
    pub(crate) fn check_terms(&self) -> Result<(), Error> {
        const PAIR: &str = "max_starts and period must be set together";
        let &KeyLimit { ref key, max_running, max_starts, period_ms } = self;
        let problem = if max_starts > 0 && period_ms == 0 {
            format!("max_starts is {max_starts}, but no period is set: {PAIR}")
        } else if max_starts == 0 && period_ms > 0 {
            format!("the period is {period_ms} ms, but max_starts is not set: {PAIR}")
        } else if max_starts == 0 && max_running == 0 {
            format!("limit_key is {key:?}, but neither max_running nor max_starts is set")
        } else {
            return Ok(());
        };
        Err(invalid_argument(problem))
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        self.check_terms()?;
        let &KeyLimit { ref key, period_ms, .. } = self;
        let problem = if period_ms > MAX_PERIOD_MS {
            format!("the period is {period_ms} ms, but must be at most {MAX_PERIOD_MS} (366 days)")
        } else if key.is_empty() {
            "max_running and max_starts need a limit_key, or a task name to use as the key".into()
        } else if key.len() > MAX_KEY {
            format!("limit_key has {} bytes, but must have 1 to {MAX_KEY}", key.len())
        } else {
            return Ok(());
        };
        Err(invalid_argument(problem))
    }
}

/// A limit, with all keys whose running jobs count towards it.
#[derive(Clone, Debug)]
pub(crate) struct CountedLimit {
    pub(crate) limit: Arc<KeyLimit>,
    /// The keys of the other tasks that share the limit. A worker knows no task's limit, so
    /// it reports a revoked handler under the key of the handler's own task.
    pub(crate) other_keys: Vec<String>,
}

impl CountedLimit {
    pub(crate) fn keys(&self) -> impl Iterator<Item = &String> {
        [&self.limit.key].into_iter().chain(&self.other_keys)
    }
}

impl fmt::Display for KeyLimit {
    /// Formats the limit as in `3 running and 10 starts per 60000 ms for key "acme"`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let &KeyLimit { ref key, max_running, max_starts, period_ms } = self;
        write!(f, "{} for key {key:?}", TaskLimit { max_running, max_starts, period_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::stored_form::assert_stored;

    fn limit(key: &str, max_running: u32, max_starts: u32, period_ms: u64) -> KeyLimit {
        KeyLimit { key: key.to_owned(), max_running, max_starts, period_ms }
    }

    #[test]
    fn invalid_limit_names_the_problem() {
        for (limit, expected) in [
            (limit("a", 0, 0, 0), "neither max_running nor max_starts"),
            (limit("a", 1, 5, 0), "no period"),
            (limit("a", 1, 0, 5), "max_starts is not set"),
            (limit("a", 0, 1, u64::MAX), "366 days"),
            (limit("", 1, 0, 0), "need a limit_key"),
            (limit(&"a".repeat(MAX_KEY + 1), 1, 0, 0), "256 bytes"),
        ] {
            let error = limit.check().expect_err("an invalid limit");
            assert!(error.message().contains(expected), "{error}");
        }
    }

    #[test]
    fn limit_keeps_its_stored_form() {
        let json = r#"{"key":"acme","max_running":1,"max_starts":2,"period_ms":3}"#;
        assert_stored(&limit("acme", 1, 2, 3), json);
    }
}
