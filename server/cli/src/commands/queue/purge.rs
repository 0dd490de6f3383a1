//! `pinfold queue purge`, which deletes jobs in bulk.

use clap::Args;
use pinfold_recipes::internal::inspect::JobState;
use pinfold_recipes::{Place, PurgeOptions, TaskQueue};

use super::selection::Filters;
use super::{QueueSession, print, with_client};
use crate::commands::Failure;
use crate::output::Progress;

/// A value of `--state`: a kind of record, or a part of one that an App distinguishes.
#[derive(Clone, Copy, Debug)]
enum State {
    Place(Place),
    Job(JobState),
}

const STATES: [(&str, State); 10] = [
    ("waiting", State::Job(JobState::Waiting)),
    ("due", State::Job(JobState::Waiting)),
    ("delayed", State::Job(JobState::Delayed)),
    ("blocked", State::Job(JobState::Blocked)),
    ("assigned", State::Place(Place::Assigned)),
    ("running", State::Job(JobState::Running)),
    ("done", State::Place(Place::Done)),
    ("dead", State::Place(Place::Dead)),
    ("failed", State::Job(JobState::Failed)),
    ("cancelled", State::Job(JobState::Cancelled)),
];

/// Arguments of `queue purge`.
#[derive(Debug, Args)]
pub(crate) struct Purge {
    /// Names the queue's root znode.
    root: String,
    /// Selects the jobs in one of these states: waiting, delayed, blocked, running, done, failed or
    /// cancelled. `due` is a synonym of `waiting`. `assigned` selects all jobs that workers hold,
    /// and `dead` the last two states. Separate several states with commas.
    #[arg(long = "state", value_name = "STATE", value_delimiter = ',', value_parser = parse_state)]
    #[arg(default_value = "waiting")]
    states: Vec<State>,
    #[command(flatten)]
    filters: Filters,
    /// Counts the selected jobs without deleting them.
    #[arg(long)]
    dry_run: bool,
    /// Prints the number of jobs as a JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: QueueSession,
}

/// Deletes the selected jobs and prints their number.
pub(crate) async fn purge(arguments: &Purge) -> Result<u8, Failure> {
    let Purge { root, states, filters, dry_run, json, session } = arguments;
    let mut places = Vec::new();
    let mut job_states = Vec::new();
    for state in states {
        match *state {
            State::Place(state) => places.push(state),
            State::Job(state) => job_states.push(state),
        }
    }
    with_client(session, root, async |client| {
        let queue = TaskQueue::new(client.clone(), root);
        let options = PurgeOptions::from(filters.select_for_deletion(&queue, job_states).await?);
        let options = options.states(places).dry_run(*dry_run);
        let progress = Progress::timing(if *dry_run { "counting jobs" } else { "purging jobs" });
        let count = queue.purge(&options).await?;
        drop(progress);
        let verb = if *dry_run { "would purge" } else { "purged" };
        let line = if *json {
            serde_json::json!({ "purged": count, "dry_run": dry_run }).to_string()
        } else {
            format!("{verb} {count} {}", if count == 1 { "job" } else { "jobs" })
        };
        print(&format!("{line}\n"))?;
        Ok(0)
    })
    .await
}

fn parse_state(name: &str) -> Result<State, String> {
    STATES.into_iter().find(|(known, _)| *known == name).map(|(_, state)| state).ok_or_else(|| {
        let names = STATES.map(|(name, _)| name).join(", ");
        format!("unknown state {name:?}: it must be one of {names}")
    })
}
