//! Selects the tasks that a worker runs, by name.

use std::collections::BTreeSet;

use clap::Args;

use crate::work::protocol::TaskDefinition;

/// The options `--only` and `--except`.
#[derive(Debug, Args)]
pub(in crate::work) struct TaskSelection {
    /// Runs only these tasks. A name that ends in * selects every task that starts with the rest.
    /// Takes a comma-separated list, and may be repeated [default: all tasks].
    #[arg(long, value_name = "TASK", value_delimiter = ',')]
    only: Vec<String>,
    /// Leaves these tasks to other workers, even if --only selects them. Takes names like --only.
    #[arg(long, value_name = "TASK", value_delimiter = ',')]
    except: Vec<String>,
}

impl TaskSelection {
    /// Returns the selected tasks. A task and its aliases are selected together.
    ///
    /// A pattern that matches no task is an error, because a misspelled name would otherwise leave
    /// jobs without a worker, or run them on the wrong one.
    pub(in crate::work) fn apply<'a>(
        &self,
        tasks: &'a [TaskDefinition],
    ) -> Result<Vec<&'a TaskDefinition>, String> {
        let only = matching("--only", &self.only, tasks)?;
        let except = matching("--except", &self.except, tasks)?;
        let is_selected = |task: &&TaskDefinition| {
            let name = task.current_name();
            (only.is_empty() || only.contains(name)) && !except.contains(name)
        };
        let selected: Vec<_> = tasks.iter().filter(is_selected).collect();
        if selected.is_empty() && !tasks.is_empty() {
            Err("--except leaves no task to run".to_owned())
        } else {
            Ok(selected)
        }
    }
}

/// Returns the current names of the tasks that one of `patterns` matches.
fn matching<'a>(
    option: &str,
    patterns: &[String],
    tasks: &'a [TaskDefinition],
) -> Result<BTreeSet<&'a str>, String> {
    let mut names = BTreeSet::new();
    for pattern in patterns {
        let is_match = |task: &&TaskDefinition| match pattern.trim().strip_suffix('*') {
            Some(prefix) => task.current_name().starts_with(prefix),
            None => task.name == pattern.trim(),
        };
        let found: Vec<_> = tasks.iter().filter(is_match).map(|task| task.current_name()).collect();
        if found.is_empty() {
            let known: BTreeSet<_> = tasks.iter().map(TaskDefinition::current_name).collect();
            let known = Vec::from_iter(known).join(", ");
            return Err(format!("{option} {pattern:?} matches no task; the tasks are {known}"));
        }
        names.extend(found);
    }
    Ok(names)
}
