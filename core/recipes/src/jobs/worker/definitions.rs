//! The definitions of the tasks that one worker of an App runs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use pinfold_system::internal::lock;
use serde::{Deserialize, Serialize};

use crate::jobs::model::definition::{StoredDefinition, publish};
use crate::jobs::model::options::millis;
use crate::jobs::record::option_set::{Inheritable, OptionSet};
use crate::jobs::record::{JobId, PublishedDefinitions, StoredOptions, is_default};

/// The definitions of an App's tasks, under their current and former names. An SDK passes them on
/// as the JSON that [`Templates::definitions`](crate::internal::Templates::definitions) returns.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TaskDefinitions(pub(crate) BTreeMap<String, DefinedTask>);

/// The definition of one task in an App's code.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct DefinedTask {
    #[serde(flatten)]
    pub(crate) published: StoredDefinition,
    /// The options that a function computes from the arguments, and that no job can inherit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) functions: OptionSet,
}

/// The definitions of a running worker.
#[derive(Debug, Default)]
pub(crate) struct WorkerDefinitions {
    pub(crate) published: PublishedDefinitions,
    tasks: BTreeMap<String, DefinedTask>,
    /// The tasks about which [`WorkerDefinitions::check`] has warned.
    warned: Mutex<BTreeSet<String>>,
}

impl WorkerDefinitions {
    /// Selects the tasks `names` of an App that keeps its results for `keep_results`, or forever.
    pub(crate) fn new(
        all: &TaskDefinitions,
        names: &[String],
        keep_results: Option<Duration>,
    ) -> WorkerDefinitions {
        let mut tasks = BTreeMap::new();
        for name in names {
            let mut task = all.0.get(name).cloned().unwrap_or_default();
            // A remote caller can rely on the App's period, so it only inherits a longer one.
            task.published.options.retain(|option, value| {
                option != "keep_result_ms"
                    || keep_results.is_some_and(|period| value.as_u64() > Some(millis(period)))
            });
            tasks.insert(name.clone(), task);
        }
        let published = publish(tasks.iter().map(|(name, task)| (name, &task.published)));
        WorkerDefinitions { published, tasks, warned: Mutex::default() }
    }

    /// Returns the shape of a task, or an empty string if it has none.
    pub(crate) fn shape(&self, task: &str) -> &str {
        self.tasks.get(task).map_or("", |task| &task.published.shape)
    }

    /// Warns once for each task if a job lacks an option that its definition would have computed.
    pub(crate) fn check(&self, job: &JobId, options: &StoredOptions) {
        let name = options.needs.task();
        let Some(own) = options.own else { return };
        let Some(DefinedTask { functions, .. }) = self.tasks.get(name) else { return };
        let missing = functions.without(own);
        let option = if missing.contains(Inheritable::LimitKey) && options.may_inherit_limit() {
            "limit_key"
        } else if missing.contains(Inheritable::Needs) && options.needs.abilities().next().is_none()
        {
            "needs"
        } else {
            return;
        };
        if lock(&self.warned).insert(name.to_owned()) {
            tracing::warn!(
                task = %job,
                name,
                option,
                "a remote job runs without an option that its task computes with a function; give \
                 that option where the job is submitted"
            );
        }
    }
}
