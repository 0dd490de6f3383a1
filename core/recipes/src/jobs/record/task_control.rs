//! The pause and the limit that an operator sets for all jobs of one task.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::Error;
use serde::{Deserialize, Serialize};

use super::is_default;
use super::key_limit::{CountedLimit, KeyLimit};
use super::needs::task_ability;
use crate::base::payload::decode;

/// A limit on all jobs of one task, across all workers. The default limits nothing.
///
/// ```
/// use std::time::Duration;
///
/// use pinfold_recipes::TaskLimit;
///
/// let limit = TaskLimit::new().max_running(5).max_starts(100, Duration::from_secs(60));
/// assert_eq!(limit.to_string(), "5 running and 100 starts per 60000 ms");
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct TaskLimit {
    /// The maximum number of jobs that run at once. 0 means no limit.
    #[serde(skip_serializing_if = "is_default")]
    pub max_running: u32,
    /// The maximum number of attempts that start within any `period_ms`. 0 means no limit.
    #[serde(skip_serializing_if = "is_default")]
    pub max_starts: u32,
    /// The period of `max_starts` in milliseconds, at most 366 days. 0 if there is no such limit.
    #[serde(skip_serializing_if = "is_default")]
    pub period_ms: u64,
}

impl TaskLimit {
    /// Returns a limit without any terms.
    pub fn new() -> TaskLimit {
        TaskLimit::default()
    }

    /// Sets the maximum number of jobs that run at once.
    #[must_use]
    pub fn max_running(self, max_running: u32) -> TaskLimit {
        TaskLimit { max_running, ..self }
    }

    /// Sets the maximum number of attempts that start within any `period`.
    #[must_use]
    pub fn max_starts(self, max_starts: u32, period: Duration) -> TaskLimit {
        let period_ms = u64::try_from(period.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        TaskLimit { max_starts, period_ms, ..self }
    }

    /// Returns `true` if the limit has no terms.
    pub fn is_empty(&self) -> bool {
        is_default(self)
    }

    /// Checks that `max_starts` has a valid period.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if self.is_empty() { Ok(()) } else { self.for_task("").check() }
    }

    /// Returns the limit as one on a key. [`JobHead::limit_keys`](super::JobHead::limit_keys)
    /// gives that key to every job of the task `name`.
    fn for_task(&self, name: &str) -> KeyLimit {
        let &TaskLimit { max_running, max_starts, period_ms } = self;
        KeyLimit { key: task_ability(name), max_running, max_starts, period_ms }
    }
}

impl fmt::Display for TaskLimit {
    /// Formats the limit as in `3 running and 10 starts per 60000 ms`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let &TaskLimit { max_running, max_starts, period_ms } = self;
        if self.is_empty() {
            return f.write_str("no limit");
        }
        if max_running > 0 {
            write!(f, "{max_running} running{}", if max_starts > 0 { " and " } else { "" })?;
        }
        if max_starts > 0 {
            let starts = if max_starts == 1 { "start" } else { "starts" };
            write!(f, "{max_starts} {starts} per {period_ms} ms")?;
        }
        Ok(())
    }
}

/// The two settings of a task. Each has its own znode, so a write needs no read before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Setting {
    Paused,
    Limit,
}

/// The data of a [`Setting::Limit`].
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct LimitRecord {
    #[serde(flatten)]
    pub(crate) limit: TaskLimit,
    /// The tasks whose jobs count together, such as a task's current and former names. It is
    /// empty if the task has the limit to itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) names: Vec<String>,
}

/// The pause and the limit of one task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct TaskControl {
    is_paused: bool,
    limit: TaskLimit,
    /// See [`LimitRecord::names`].
    #[serde(skip)]
    names: Vec<String>,
}

impl TaskControl {
    pub(crate) fn new(is_paused: bool, limit: TaskLimit) -> TaskControl {
        TaskControl { is_paused, limit, names: Vec::new() }
    }

    /// Returns `true` if the task is paused.
    pub fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Returns the limit of the task, which is empty if it has none.
    pub fn limit(&self) -> TaskLimit {
        self.limit
    }

    /// Returns the tasks that share the limit of the task `name`, which has this control.
    pub(crate) fn limited_names(&self, name: &str) -> Vec<String> {
        if self.names.is_empty() { vec![name.to_owned()] } else { self.names.clone() }
    }

    /// Returns the limit of the task `name`, which has this control, as it is counted.
    pub(crate) fn counted_limit(&self, name: &str) -> Option<CountedLimit> {
        let (first, others) =
            self.names.split_first().map_or((name, &[][..]), |(first, others)| (first, others));
        (!self.limit.is_empty()).then(|| CountedLimit {
            limit: Arc::new(self.limit.for_task(first)),
            other_keys: others.iter().map(|name| task_ability(name)).collect(),
        })
    }

    /// Adds a setting whose znode exists. `data` is `None` if the reader may not read it. A limit
    /// that is unreadable or invalid is ignored.
    pub(crate) fn add(&mut self, setting: Setting, data: Option<&Bytes>) {
        match setting {
            Setting::Paused => self.is_paused = true,
            Setting::Limit => {
                let record = data.and_then(|data| decode::<LimitRecord>(data).ok());
                let record =
                    record.map(|(record, _)| record).filter(|record| record.limit.check().is_ok());
                LimitRecord { limit: self.limit, names: self.names } = record.unwrap_or_default();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::stored_form::assert_stored;

    #[test]
    fn limit_keeps_its_stored_form() {
        let limit = TaskLimit { max_running: 1, max_starts: 2, period_ms: 3 };
        let json = r#"{"max_running":1,"max_starts":2,"period_ms":3,"names":["new","old"]}"#;
        assert_stored(&LimitRecord { limit, names: vec!["new".into(), "old".into()] }, json);
    }
}
