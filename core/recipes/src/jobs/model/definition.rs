//! The definitions of tasks that workers publish, and what a job inherits from them.
//!
//! A job whose header has `own` takes each option that this set lacks from the definition of the
//! worker that receives it. The master writes the result into every assignment. A limit must be
//! known before a worker is chosen, so it is the narrowest one among all registered workers.

use std::collections::BTreeMap;
use std::sync::Arc;

use pinfold_client::Error;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::base::payload::MAX_PAYLOAD;
use crate::base::session::invalid_argument;
use crate::jobs::model::options::TaskOptions;
use crate::jobs::record::key_limit::KeyLimit;
use crate::jobs::record::needs::Needs;
use crate::jobs::record::option_set::{Inheritable, OptionSet};
use crate::jobs::record::{JobBackoff, JobHead, PublishedDefinitions, StoredOptions, is_default};

/// Stands for a task's name while its definition is checked, because several tasks share one.
const ANY_TASK: &str = "any";

/// A definition as a registration stores it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct StoredDefinition {
    /// The inheritable options that the definition sets, by their names in the API table.
    pub(crate) options: Map<String, Value>,
    /// The language and a digest of what the task accepts, separated by a colon. Only a task with
    /// `needs` has one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) shape: String,
}

/// An element of a registration's `definitions`.
#[derive(Serialize, Deserialize)]
struct Entry {
    /// The tasks that have the definition. If there are none, it is that of all unlisted tasks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    tasks: Vec<String>,
    #[serde(flatten)]
    definition: StoredDefinition,
}

/// Returns the `definitions` of a worker that has exactly these tasks.
pub(crate) fn publish<'a>(
    tasks: impl IntoIterator<Item = (&'a String, &'a StoredDefinition)>,
) -> PublishedDefinitions {
    let mut by_text = BTreeMap::new();
    for (name, definition) in tasks {
        let new = || Entry { tasks: Vec::new(), definition: definition.clone() };
        by_text.entry(json!(definition).to_string()).or_insert_with(new).tasks.push(name.clone());
    }

    // A registration is rewritten often, so the commonest definition lists no tasks.
    let mut entries: Vec<Entry> = by_text.into_values().collect();
    entries.sort_by_key(|entry| entry.tasks.len());
    if entries.pop_if(|commonest| is_default(&commonest.definition)).is_none()
        && let Some(commonest) = entries.last_mut()
    {
        commonest.tasks.clear();
    }
    PublishedDefinitions::new(entries.iter().map(|entry| json!(entry)).collect())
}

/// The definitions of one worker.
#[derive(Debug, Default)]
pub(crate) struct Definitions {
    listed: BTreeMap<String, Arc<Definition>>,
    others: Option<Arc<Definition>>,
    /// The reason why each ignored definition is malformed.
    pub(crate) problems: Vec<Error>,
}

impl Definitions {
    pub(crate) fn parse(published: &PublishedDefinitions) -> Definitions {
        let mut definitions = Definitions::default();
        for entry in published.entries() {
            let (tasks, parsed) = match Entry::deserialize(entry) {
                Ok(Entry { tasks, definition }) => (Some(tasks), Definition::parse(definition)),
                Err(error) => (None, Err(invalid_argument(error.to_string()))),
            };
            let definition = Arc::new(parsed.unwrap_or_else(|problem| {
                definitions.problems.push(problem);
                Definition::default()
            }));
            match tasks {
                Some(tasks) if tasks.is_empty() => definitions.others = Some(definition),
                tasks => {
                    let named = tasks.into_iter().flatten().map(|task| (task, definition.clone()));
                    definitions.listed.extend(named);
                }
            }
        }
        definitions
    }

    /// Returns the definition of a task that the worker has.
    pub(crate) fn of(&self, task: &str) -> Option<&Definition> {
        self.listed.get(task).or(self.others.as_ref()).map(Arc::as_ref)
    }

    pub(crate) fn has_limit(&self) -> bool {
        self.listed.values().chain(&self.others).any(|definition| definition.limit.is_some())
    }
}

/// The options that one worker's code gives to a task.
#[derive(Debug, Default)]
pub(crate) struct Definition {
    /// The options that count among `values`.
    defined: OptionSet,
    values: StoredOptions,
    /// The maximum backoff before a longer initial one has replaced its default.
    max_backoff_ms: u64,
    /// The limit, whose key is empty if it is the name of the task.
    limit: Option<KeyLimit>,
    shape: String,
}

impl Definition {
    fn parse(StoredDefinition { options, shape }: StoredDefinition) -> Result<Definition, Error> {
        let defined = OptionSet::among(options.keys());
        let options = TaskOptions::deserialize(Value::Object(options));
        let options = options.map_err(|error| invalid_argument(error.to_string()))?.name(ANY_TASK);
        let values = options.head(b"", 0, MAX_PAYLOAD)?.options;
        Ok(Definition {
            defined,
            max_backoff_ms: options.max_backoff_ms,
            limit: values.key_limit.is_some().then(|| options.get_limit()),
            values,
            shape,
        })
    }

    /// Returns the limit for the jobs of `task`.
    pub(crate) fn limit(&self, task: &str) -> Option<KeyLimit> {
        let limit = self.limit.clone()?;
        Some(if limit.key.is_empty() { KeyLimit { key: task.to_owned(), ..limit } } else { limit })
    }

    /// Returns `true` if this is another version of a task with `shape`, in the same language.
    pub(crate) fn has_other_shape(&self, shape: &str) -> bool {
        match (self.shape.split_once(':'), shape.split_once(':')) {
            (Some(own), Some(other)) => own.0 == other.0 && own.1 != other.1,
            _ => false,
        }
    }

    /// Returns the options that a job takes from this definition.
    fn inherited_by(&self, options: &StoredOptions) -> OptionSet {
        options.closed_options().map_or(OptionSet::EMPTY, |closed| self.defined.without(closed))
    }

    /// Returns what [`JobHead::needs_own_process`] will once the job has inherited.
    pub(crate) fn needs_own_process(&self, head: &JobHead) -> bool {
        let inherited = self.inherited_by(&head.options);
        let source = |option| if inherited.contains(option) { &self.values } else { &head.options };
        head.needs_own_process_with(
            source(Inheritable::MaxAttempts).max_attempts,
            source(Inheritable::ShareLastAttempt).share_last_attempt,
        )
    }

    /// Gives a job the options that its caller has left open, except for a limit.
    ///
    /// Returns `false` if the job lacks `on_failure`, because its links would exceed `max_links`
    /// bytes. As in a submit, that only applies to a job with inputs.
    pub(crate) fn apply(&self, job: &mut StoredOptions, max_links: usize) -> bool {
        let inherited = self.inherited_by(job);
        let values = &self.values;
        if inherited.contains(Inheritable::MaxAttempts) {
            job.max_attempts = values.max_attempts;
        }
        job.backoff = self.backoff(job, inherited);
        if inherited.contains(Inheritable::BackoffJitter) {
            job.backoff_jitter = values.backoff_jitter;
        }
        if inherited.contains(Inheritable::TimeLimit) {
            job.timeouts.start_to_close_ms = values.timeouts.start_to_close_ms;
        }
        if inherited.contains(Inheritable::Heartbeat) {
            job.timeouts.heartbeat_ms = values.timeouts.heartbeat_ms;
        }
        if inherited.contains(Inheritable::ShareLastAttempt) {
            job.share_last_attempt = values.share_last_attempt;
        }
        // A shorter period would delete a result, and its key, before the caller expects that.
        if inherited.contains(Inheritable::KeepResult) {
            job.keep_result_ms = job.keep_result_ms.max(values.keep_result_ms);
        }
        if inherited.contains(Inheritable::Needs) && job.needs.abilities().next().is_none() {
            let abilities: Vec<_> = values.needs.abilities().map(str::to_owned).collect();
            job.needs = Needs::new(job.needs.task(), &abilities);
        }

        if inherited.contains(Inheritable::OnFailure) {
            let links = job.links.with_failure_job_of(&values.links);
            if links.has_dependencies() && links.stored_len() > max_links {
                return false;
            }
            job.links = links;
        }
        true
    }

    fn backoff(&self, job: &StoredOptions, inherited: OptionSet) -> JobBackoff {
        let source = |option| if inherited.contains(option) { &self.values } else { job };
        let initial_ms = source(Inheritable::InitialBackoff).backoff.initial_ms;
        let default = JobBackoff::default();
        // If neither the caller nor the definition sets a maximum, it is derived again.
        let is_open = job.own.is_some_and(|own| !own.contains(Inheritable::MaxBackoff));
        let max_ms = match job.backoff {
            _ if inherited.contains(Inheritable::MaxBackoff) => self.max_backoff_ms,
            own if is_open && own.max_ms == default.max_ms.max(own.initial_ms) => default.max_ms,
            own => own.max_ms,
        };
        JobBackoff::new(initial_ms, source(Inheritable::BackoffFactor).backoff.factor, max_ms)
    }
}

impl StoredOptions {
    /// Returns `true` if the job has no limit yet, and its caller has not decided on one.
    pub(crate) fn may_inherit_limit(&self) -> bool {
        self.key_limit.is_none() && self.own.is_some_and(|own| !own.intersects(OptionSet::LIMIT))
    }

    /// Returns `true` if the job's `on_failure` may be that of a definition.
    pub(crate) fn may_inherit_on_failure(&self) -> bool {
        self.closed_options().is_some_and(|closed| !closed.contains(Inheritable::OnFailure))
    }

    /// Returns the options that the job does not inherit, or `None` if it inherits none.
    ///
    /// No App can see a cycle of `on_failure` tasks that passes through another App, so a job that
    /// reports a failure does not inherit a further one.
    fn closed_options(&self) -> Option<OptionSet> {
        let own = self.own?;
        Some(if self.failure_type.is_some() { own.with(Inheritable::OnFailure) } else { own })
    }
}

impl KeyLimit {
    /// Returns the limit with the lower `max_running`, or else with the lower rate.
    pub(crate) fn narrower(self, other: KeyLimit) -> KeyLimit {
        // Subtracting 1 turns "no limit" into the highest one.
        let running = |limit: &KeyLimit| limit.max_running.wrapping_sub(1);
        let rate = |limit: &KeyLimit| match limit.max_starts {
            0 => f64::INFINITY,
            starts => f64::from(starts) / limit.period_ms as f64,
        };
        let order = running(&other).cmp(&running(&self)).then(rate(&other).total_cmp(&rate(&self)));
        // The remaining terms make the choice independent of the order of the workers.
        let rest = (other.max_starts, &other.key).cmp(&(self.max_starts, &self.key));
        if order.then(rest).is_lt() { other } else { self }
    }
}

#[cfg(test)]
mod tests;
