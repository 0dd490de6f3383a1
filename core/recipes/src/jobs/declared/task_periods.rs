//! The retention of each task of an App, which lets Apps with different periods share a root.
//!
//! A worker stores its App's periods before it runs a job, and the leading master applies them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::try_join;
use pinfold_client::{Client, Error};
use serde::{Deserialize, Serialize};

use super::periods::Periods;
use crate::base::znode::none_if_missing;
use crate::jobs::declared::shared_record::decode_shared;
use crate::jobs::layout::{Layout, RecordKind};
use crate::jobs::record::{StoredOptions, UnknownFields, is_default};

/// The record of the znode `retention`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct TaskPeriods {
    /// The entry for each current or former name of a task.
    #[serde(default)]
    tasks: BTreeMap<String, Entry>,
    #[serde(flatten)]
    unknown: UnknownFields,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Entry {
    #[serde(flatten)]
    periods: Periods,
    /// Whether an App in C, C++ or Rust has stored the entry.
    #[serde(default, skip_serializing_if = "is_default")]
    compiled: bool,
    #[serde(flatten)]
    unknown: UnknownFields,
}

/// The changes that one version of an App makes to [`TaskPeriods`].
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct DeclaredPeriods {
    pub(crate) tasks: BTreeMap<String, Periods>,
    pub(crate) is_compiled: bool,
    /// Whether the App leaves the entries of Apps in Python and Node alone.
    pub(crate) yields: bool,
    /// The tasks that only ended versions of the App had.
    pub(crate) removed: BTreeSet<String>,
    /// The periods of each version under the root, any of whose workers can become the master.
    pub(crate) fallbacks: Vec<Periods>,
}

impl TaskPeriods {
    pub(crate) async fn read(client: &Client, layout: &Layout) -> Result<TaskPeriods, Error> {
        let found = none_if_missing(client.get(&layout.retention()).await)?;
        Ok(found.map(|(data, _)| decode_shared(&data)).unwrap_or_default())
    }

    /// Returns the record after an App has declared its periods.
    ///
    /// The jobs of a removed task outlast it. Its entry therefore stays if a master would otherwise
    /// delete them sooner.
    pub(crate) fn declaring(&self, declared: &DeclaredPeriods) -> Self {
        let mut changed = self.clone();
        for (task, periods) in &declared.tasks {
            if declared.yields && self.tasks.get(task).is_some_and(|entry| !entry.compiled) {
                continue;
            }
            let entry = changed.tasks.entry(task.clone()).or_default();
            entry.periods = *periods;
            entry.compiled = declared.is_compiled;
        }
        changed.tasks.retain(|task, entry| {
            let is_covered = |fallback: &Periods| entry.periods.is_within(*fallback);
            !(declared.removed.contains(task) && declared.fallbacks.iter().all(is_covered))
        });
        changed
    }

    /// Returns `true` if one of the `declared` periods is shorter than its task's entry.
    pub(crate) fn exceeds(&self, declared: &DeclaredPeriods) -> bool {
        declared.tasks.iter().any(|(task, periods)| {
            self.tasks.get(task).is_some_and(|entry| !entry.periods.is_within(*periods))
        })
    }

    /// Returns the ages of one kind of record, for a master whose own periods are `fallback`.
    pub(crate) fn ages(&self, kind: RecordKind, fallback: Periods) -> Ages {
        let fallback = fallback.of(kind);
        let ages = self.tasks.iter().map(|(task, entry)| (task.clone(), entry.periods.of(kind)));
        let by_task: BTreeMap<_, _> = ages.filter(|(_, age)| *age != fallback).collect();
        let mut limits: Vec<_> = by_task.values().chain([&fallback]).flatten().copied().collect();
        limits.sort_unstable();
        limits.dedup();
        Ages { fallback, by_task, limits }
    }
}

/// The ages at which the records of one kind expire. `None` stands for no limit.
#[derive(Clone, Debug)]
pub(crate) struct Ages {
    fallback: Option<Duration>,
    /// The tasks whose age is not `fallback`.
    by_task: BTreeMap<String, Option<Duration>>,
    /// The distinct finite ages, in ascending order.
    limits: Vec<Duration>,
}

impl Ages {
    /// Returns `true` if the age of a record does not depend on its task.
    pub(crate) fn is_uniform(&self) -> bool {
        self.by_task.is_empty()
    }

    pub(crate) fn of(&self, task: &str) -> Option<Duration> {
        self.by_task.get(task).copied().unwrap_or(self.fallback)
    }

    pub(crate) fn limits(&self) -> &[Duration] {
        &self.limits
    }

    pub(crate) fn shortest(&self) -> Option<Duration> {
        self.limits.first().copied()
    }

    pub(crate) fn longest(&self) -> Option<Duration> {
        let is_limited = self.fallback.is_some() && self.by_task.values().all(Option::is_some);
        self.limits.last().copied().filter(|_| is_limited)
    }
}

/// Returns how long the result of a job with these options is kept, or `None` for no limit.
pub(crate) async fn result_period(
    client: &Client,
    layout: &Layout,
    options: &StoredOptions,
) -> Result<Option<Duration>, Error> {
    if options.keep_result_ms > 0 {
        return Ok(Some(Duration::from_millis(options.keep_result_ms)));
    }
    let (stored, published) =
        try_join(TaskPeriods::read(client, layout), Periods::read(client, layout)).await?;
    let entry = stored.tasks.get(options.needs.task());
    Ok(entry.map_or(published, |entry| entry.periods).of(RecordKind::Done))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::stored_form::{assert_stored, read};

    const HOUR: Duration = Duration::from_secs(3_600);

    fn declared(tasks: &[&str], periods: Periods, is_compiled: bool) -> DeclaredPeriods {
        let tasks = tasks.iter().map(|task| ((*task).to_owned(), periods)).collect();
        DeclaredPeriods { tasks, is_compiled, ..DeclaredPeriods::default() }
    }

    #[test]
    fn task_periods_keep_their_stored_form() {
        let json = r#"{
            "tasks":{"mail":{"keep_results_ms":1,"keep_dead_ms":null,"compiled":true,"later":2}},
            "later":3
        }"#;
        let stored: TaskPeriods = read(json);
        let periods = Periods::new(Some(Duration::from_millis(1)), None);
        assert_stored(&stored.declaring(&declared(&["mail"], periods, true)), json);
    }

    #[test]
    fn compiled_app_with_default_periods_replaces_only_entries_of_compiled_apps() {
        let hourly = Periods::new(Some(HOUR), Some(HOUR));
        let default = declared(&["python", "rust"], Periods::of_default_app(), true);
        let stored = TaskPeriods::default()
            .declaring(&declared(&["python"], hourly, false))
            .declaring(&declared(&["rust"], hourly, true))
            .declaring(&DeclaredPeriods { yields: true, ..default });
        let ages = stored.ages(RecordKind::Dead, hourly);
        assert_eq!((ages.of("python"), ages.of("rust")), (Some(HOUR), None));
        assert_eq!((ages.shortest(), ages.longest()), (Some(HOUR), None));
    }
}
