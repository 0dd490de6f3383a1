//! The flags that select tasks by their name and their last error.

use clap::Args;
use pinfold_recipes::TaskQueue;
use pinfold_recipes::inspect::{JobReader, JobSelection, JobState};

/// The filters of `queue purge`, `queue retry` and `queue run-now`.
#[derive(Debug, Args)]
pub(super) struct Filters {
    /// Selects only the tasks with this name. May be repeated [default: any name].
    #[arg(long = "name", visible_alias = "task", value_name = "NAME")]
    names: Vec<String>,
    /// Selects only the tasks whose last attempt failed with an exception of this class, such as
    /// ConnectionError. An empty class selects those without an exception. May be repeated.
    #[arg(long = "error-type", value_name = "CLASS")]
    error_types: Vec<String>,
}

impl Filters {
    pub(super) fn is_empty(&self) -> bool {
        self.names.is_empty() && self.error_types.is_empty()
    }

    /// Selects the tasks in `states` that pass the filters.
    pub(super) fn select(&self, states: impl IntoIterator<Item = JobState>) -> JobSelection {
        let jobs =
            self.error_types.iter().fold(JobSelection::new(states), JobSelection::error_type);
        if self.names.is_empty() { jobs } else { jobs.names(&self.names) }
    }
}

/// Warns of each name that no worker has, which is probably misspelled. It is no error, because a
/// task can be paused or limited before it is deployed.
pub(super) async fn warn_of_unknown_names(queue: &TaskQueue, names: &[String]) {
    // The command has taken effect, so a failure of this check must not fail it.
    for name in JobReader::unknown_functions(queue, names).await.unwrap_or_default() {
        crate::print_error(format_args!(
            "warning: no worker runs tasks named {name:?}; `pinfold queue counts` lists the names"
        ));
    }
}
