//! The host of an application, which runs its schedules, a master candidate and a worker together.
//!
//! `pinfold work` and the in-process workers of every language start through this module.

mod declarations;
pub(crate) mod provider;
mod version_watch;
mod versions;
pub(crate) mod worker;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::jobs::app::host::worker::AppWorkerBuilder;
use crate::jobs::declared::periods::{DEFAULT_KEEP_RESULTS, Periods};
use crate::jobs::model::schedule::definition::ScheduleDefinition;
use crate::jobs::worker::definitions::TaskDefinitions;

/// The definition of an application: its queue, its tasks and its schedules.
///
/// ```no_run
/// # async fn doc(client: pinfold_client::Client) -> Result<(), pinfold_client::Error> {
/// use pinfold_recipes::internal::AppHost;
/// use pinfold_recipes::{Assignment, Functions};
///
/// let running = AppHost::new("/shop").tasks(["echo"]).worker().capacity(4).start(&client).await?;
/// running.worker().serve(Functions::new("echo", async |job: Assignment| Ok(job.payload))).await;
/// running.stop().await
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct AppHost {
    root: String,
    tasks: Vec<String>,
    /// The schedules, or `None` if the application's language cannot declare any.
    schedules: Option<Vec<ScheduleDefinition>>,
    /// The current name for each former name of a task.
    aliases: BTreeMap<String, String>,
    definitions: TaskDefinitions,
    abilities: Vec<String>,
    keep_results: Option<Duration>,
    keep_failed: Option<Duration>,
    max_results: u64,
}

impl AppHost {
    /// Defines an application without tasks, whose queue is under `root`.
    pub fn new(root: impl Into<String>) -> AppHost {
        AppHost {
            root: root.into(),
            tasks: Vec::new(),
            schedules: Some(Vec::new()),
            aliases: BTreeMap::new(),
            definitions: TaskDefinitions::default(),
            abilities: Vec::new(),
            keep_results: Some(DEFAULT_KEEP_RESULTS),
            keep_failed: None,
            max_results: 0,
        }
    }

    /// Adds the tasks with these names.
    pub fn tasks(mut self, names: impl IntoIterator<Item: Into<String>>) -> AppHost {
        self.tasks.extend(names.into_iter().map(Into::into));
        self
    }

    /// Adds schedules that submit the application's tasks. The workers store them as
    /// [`crate::Schedules::declare_definitions`] describes, and again when another version ends.
    pub fn schedules(mut self, schedules: impl IntoIterator<Item = ScheduleDefinition>) -> AppHost {
        self.schedules.get_or_insert_default().extend(schedules);
        self
    }

    /// Adds former names of tasks, each with the current name. Each worker stores them when it
    /// starts, for the command line and the console, and copies the pause and the limit of a former
    /// name that is new.
    pub fn aliases(mut self, aliases: impl IntoIterator<Item = (String, String)>) -> AppHost {
        self.aliases.extend(aliases);
        self
    }

    /// Sets the definitions of the tasks, from which remote jobs inherit their options.
    pub fn definitions(self, definitions: TaskDefinitions) -> AppHost {
        AppHost { definitions, ..self }
    }

    /// Leaves the stored schedules and aliases of the tasks alone, because an application in
    /// another language may have declared them.
    pub(crate) fn without_declarations(self) -> AppHost {
        AppHost { schedules: None, ..self }
    }

    /// Adds abilities to the application's workers, which are matched against each job's needs.
    pub fn abilities(mut self, abilities: impl IntoIterator<Item: Into<String>>) -> AppHost {
        self.abilities.extend(abilities.into_iter().map(Into::into));
        self
    }

    /// Sets how long results are kept. The default is one day, and `None` keeps them forever.
    pub fn keep_results(self, keep_results: Option<Duration>) -> AppHost {
        AppHost { keep_results, ..self }
    }

    /// Sets how long failed and cancelled jobs are kept. The default, `None`, keeps them forever.
    pub fn keep_failed(self, keep_failed: Option<Duration>) -> AppHost {
        AppHost { keep_failed, ..self }
    }

    /// Sets the number of results above which the oldest are deleted. The default, 0, sets no
    /// limit.
    pub fn max_results(self, max_results: u64) -> AppHost {
        AppHost { max_results, ..self }
    }

    fn periods(&self) -> Periods {
        Periods::new(self.keep_results, self.keep_failed)
    }

    /// Returns a builder for a worker of this application.
    pub fn worker(&self) -> AppWorkerBuilder<'_> {
        AppWorkerBuilder::new(self)
    }
}
