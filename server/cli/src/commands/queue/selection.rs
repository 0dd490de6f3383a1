//! The flags that select jobs by their task and their last error.

use clap::Args;
use pinfold_client::Error;
use pinfold_recipes::TaskQueue;
use pinfold_recipes::internal::Aliases;
use pinfold_recipes::internal::inspect::{JobReader, JobSelection, JobState};

/// The filters of `queue purge`, `queue retry` and `queue run-now`.
#[derive(Debug, Args)]
pub(super) struct Filters {
    /// Selects only the jobs of this task. May be repeated [default: any task].
    #[arg(long = "name", visible_alias = "task", value_name = "NAME")]
    names: Vec<String>,
    /// Selects only the jobs whose last attempt failed with an exception of this class, such as
    /// ConnectionError. An empty class selects those without an exception. May be repeated.
    #[arg(long = "error-type", value_name = "CLASS")]
    error_types: Vec<String>,
}

impl Filters {
    pub(super) fn is_empty(&self) -> bool {
        self.names.is_empty() && self.error_types.is_empty()
    }

    /// Selects the jobs in `states` that pass the filters.
    pub(super) async fn select(
        &self,
        queue: &TaskQueue,
        states: impl IntoIterator<Item = JobState>,
    ) -> Result<JobSelection, Error> {
        self.select_by(queue, states, |aliases| aliases.names_of(&self.names)).await
    }

    /// Selects jobs like [`Filters::select`], but a former name selects only the jobs that have it.
    pub(super) async fn select_for_deletion(
        &self,
        queue: &TaskQueue,
        states: impl IntoIterator<Item = JobState>,
    ) -> Result<JobSelection, Error> {
        self.select_by(queue, states, |aliases| aliases.with_former_names(&self.names)).await
    }

    async fn select_by(
        &self,
        queue: &TaskQueue,
        states: impl IntoIterator<Item = JobState>,
        names: impl FnOnce(Aliases) -> Vec<String>,
    ) -> Result<JobSelection, Error> {
        let jobs =
            self.error_types.iter().fold(JobSelection::new(states), JobSelection::error_type);
        if self.names.is_empty() {
            return Ok(jobs);
        }
        Ok(jobs.names(names(queue.aliases().await?)))
    }
}

/// Returns the current and the former names of the tasks that have one of `names`.
pub(super) async fn with_aliases(
    queue: &TaskQueue,
    names: &[String],
) -> Result<Vec<String>, Error> {
    Ok(queue.aliases().await?.names_of(names))
}

/// Warns of each name that no worker has, which is probably misspelled. It is no error, because a
/// task can be paused or limited before it is deployed.
pub(super) async fn warn_of_unknown_names(queue: &TaskQueue, names: &[String]) {
    // The command has taken effect, so a failure of this check must not fail it.
    for name in JobReader::unknown_tasks(queue, names).await.unwrap_or_default() {
        crate::print_error(format_args!(
            "warning: no worker has the task {name:?}; `pinfold queue counts` lists the tasks"
        ));
    }
}
