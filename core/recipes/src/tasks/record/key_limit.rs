//! Limits on the tasks that share a key, and the form in which a task stores its limit.
//!
//! A limit is stored as one entry of the task's `needs`: the prefix `limit:` followed by a JSON
//! object. Programs of earlier releases keep the entry when they rewrite a record. Their masters
//! and claiming workers find no worker with that ability, so they leave the task waiting instead of
//! exceeding the limit. `master::limiter` enforces the limits.

use std::fmt;

use pinfold_client::Error;
use serde::{Deserialize, Serialize};

use crate::base::session::invalid_argument;
use crate::tasks::record::{MAX_KEY, is_default};

const PREFIX: &str = "limit:";

/// The longest period, in milliseconds: 366 days.
pub(crate) const MAX_PERIOD_MS: u64 = 366 * 24 * 60 * 60 * 1_000;

/// A limit on the tasks of a queue that have the same key, across all workers.
///
/// The leading master enforces the limit. A task that waits for its limit occupies no worker and
/// delays no task with another key. Workers that claim tasks never receive a limited task.
///
/// ```
/// use pinfold_recipes::{KeyLimit, TaskOptions};
///
/// let limit = KeyLimit { key: "customer-17".to_owned(), max_running: 3, ..KeyLimit::default() };
/// let options = TaskOptions::new().limit(limit);
/// assert!(options.validate().is_ok());
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
// A task whose limit has an unknown term must wait for a master that can enforce it.
#[serde(default, deny_unknown_fields)]
pub struct KeyLimit {
    /// The key, of at most [`MAX_KEY`] bytes. If it is empty, the task's name is the key.
    pub key: String,
    /// The maximum number of tasks with this key that run at once. 0 means no limit.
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
    /// Parses an entry of a task's needs. Returns `None` if the entry is an ordinary ability.
    pub fn from_need(need: &str) -> Option<KeyLimit> {
        let json = need.strip_prefix(PREFIX).filter(|json| json.starts_with('{'))?;
        serde_json::from_str(json).ok()
    }

    pub(crate) fn to_need(&self) -> String {
        // A struct of numbers and a string always serializes.
        format!("{PREFIX}{}", serde_json::to_string(self).unwrap_or_default())
    }

    fn from_valid_need(need: &str) -> Option<KeyLimit> {
        KeyLimit::from_need(need).filter(|limit| limit.check().is_ok())
    }

    /// Returns the limit in the needs of a stored task, unless it is invalid.
    pub(crate) fn find(needs: &[String]) -> Option<KeyLimit> {
        needs.iter().find_map(|need| KeyLimit::from_valid_need(need))
    }

    /// Removes the limit from the needs of a stored task, and returns it. An invalid limit stays in
    /// `needs`, so that no worker receives the task.
    pub(crate) fn take_from(needs: &mut Vec<String>) -> Option<KeyLimit> {
        let parse =
            |(index, need): (usize, &String)| Some((index, KeyLimit::from_valid_need(need)?));
        let (index, limit) = needs.iter().enumerate().find_map(parse)?;
        needs.remove(index);
        Some(limit)
    }

    /// Inserts the limit into sorted needs.
    pub(crate) fn add_to(&self, needs: &mut Vec<String>) {
        let need = self.to_need();
        needs.insert(needs.partition_point(|other| *other < need), need);
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        let &KeyLimit { ref key, max_running, max_starts, period_ms } = self;
        let problem = if max_starts > 0 && period_ms == 0 {
            format!("max_starts is {max_starts}, but no period is set")
        } else if max_starts == 0 && period_ms > 0 {
            format!("the period is {period_ms} ms, but max_starts is not set")
        } else if max_starts == 0 && max_running == 0 {
            format!("limit_key is {key:?}, but neither max_running nor max_starts is set")
        } else if period_ms > MAX_PERIOD_MS {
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

impl fmt::Display for KeyLimit {
    /// Formats the limit as in `3 running and 10 starts per 60000 ms for key "acme"`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let &KeyLimit { ref key, max_running, max_starts, period_ms } = self;
        if max_running > 0 {
            write!(f, "{max_running} running {}", if max_starts > 0 { "and " } else { "" })?;
        }
        if max_starts > 0 {
            let starts = if max_starts == 1 { "start" } else { "starts" };
            write!(f, "{max_starts} {starts} per {period_ms} ms ")?;
        }
        write!(f, "for key {key:?}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tasks::record::needs::function_name;

    fn limit(key: &str, max_running: u32, max_starts: u32, period_ms: u64) -> KeyLimit {
        KeyLimit { key: key.to_owned(), max_running, max_starts, period_ms }
    }

    #[test]
    fn stored_limit_round_trips_and_is_not_a_function() {
        assert_eq!(limit("a", 3, 0, 0).to_need(), r#"limit:{"key":"a","max_running":3}"#);
        let limit = limit("\"a\"\n()", 3, 10, 60_000);
        let mut needs = vec!["gpu".to_owned(), "resize()".to_owned()];
        limit.add_to(&mut needs);
        assert!(needs.is_sorted());
        assert_eq!(function_name(&needs), "resize");
        assert_eq!(KeyLimit::take_from(&mut needs), Some(limit));
        assert_eq!(needs, ["gpu", "resize()"]);
    }

    #[test]
    fn limit_that_cannot_be_enforced_remains_a_need() {
        for need in [
            "limit:gpu",
            r#"limit:["a",1,0,0]"#,
            r#"limit:{"key":"a","max_starts":1}"#,
            r#"limit:{"key":"a","max_running":1,"max_bytes":2}"#,
        ] {
            assert_eq!(KeyLimit::take_from(&mut vec![need.to_owned()]), None, "{need}");
        }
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
}
