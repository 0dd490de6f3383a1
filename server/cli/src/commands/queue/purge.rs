//! `pinfold queue purge`, which deletes tasks in bulk.

use clap::Args;
use pinfold_recipes::{PurgeOptions, TaskState};

use super::{QueueSession, print, with_queue};
use crate::commands::Failure;
use crate::output::Progress;

const STATES: [TaskState; 4] =
    [TaskState::Waiting, TaskState::Assigned, TaskState::Done, TaskState::Dead];

/// Arguments of `queue purge`.
#[derive(Debug, Args)]
pub(crate) struct Purge {
    /// Names the queue's root znode.
    root: String,
    /// Selects the tasks in one of these states: waiting (including delayed tasks), assigned, done
    /// or dead. Separate several states with commas.
    #[arg(long = "state", value_name = "STATE", value_delimiter = ',', value_parser = parse_state)]
    #[arg(default_value = "waiting")]
    states: Vec<TaskState>,
    /// Selects only the tasks with this name. May be repeated [default: any name].
    #[arg(long = "name", value_name = "NAME")]
    names: Vec<String>,
    /// Counts the selected tasks without deleting them.
    #[arg(long)]
    dry_run: bool,
    /// Prints the number of tasks as a JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: QueueSession,
}

/// Deletes the selected tasks and prints their number.
pub(crate) async fn purge(arguments: &Purge) -> Result<u8, Failure> {
    let Purge { root, states, names, dry_run, json, session } = arguments;
    let mut options = PurgeOptions::new().states(states.iter().copied()).dry_run(*dry_run);
    if !names.is_empty() {
        options = options.names(names);
    }
    with_queue(session, root, async |queue| {
        let progress = Progress::timing(if *dry_run { "counting tasks" } else { "purging tasks" });
        let count = queue.purge(&options).await?;
        drop(progress);
        let verb = if *dry_run { "would purge" } else { "purged" };
        let line = match json {
            true => serde_json::json!({ "purged": count, "dry_run": dry_run }).to_string(),
            false => format!("{verb} {count} {}", if count == 1 { "task" } else { "tasks" }),
        };
        print(&format!("{line}\n"))?;
        Ok(0)
    })
    .await
}

fn parse_state(name: &str) -> Result<TaskState, String> {
    STATES.into_iter().find(|state| state.as_str() == name).ok_or_else(|| {
        let names = STATES.map(TaskState::as_str).join(", ");
        format!("unknown state {name:?}: it must be one of {names}")
    })
}
