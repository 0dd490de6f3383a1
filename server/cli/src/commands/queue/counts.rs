//! `pinfold queue counts`, which counts the jobs of each task by state.

use std::collections::BTreeMap;

use clap::Args;
use pinfold_recipes::TaskControl;
use pinfold_recipes::internal::inspect::{JobReader, JobSelection, JobState};
use serde_json::json;

use super::{QueueSession, print, with_queue};
use crate::commands::Failure;
use crate::output::{Progress, escape};

/// Arguments of `queue counts`.
#[derive(Debug, Args)]
pub(crate) struct Counts {
    /// Names the queue's root znode.
    root: String,
    /// Counts only the jobs of this task. May be repeated [default: any task].
    #[arg(long = "name", visible_alias = "task", value_name = "NAME")]
    names: Vec<String>,
    /// Prints JSON, one object per task.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: QueueSession,
}

/// The jobs of one task.
#[derive(Default)]
struct Row {
    states: BTreeMap<JobState, u64>,
    control: TaskControl,
}

/// Prints a row for each task that has jobs, a pause or a limit, or that was asked for.
pub(crate) async fn run(Counts { root, names, json, session }: &Counts) -> Result<u8, Failure> {
    with_queue(session, root, async |queue| {
        let progress = Progress::timing("counting jobs");
        let all = JobSelection::all();
        let aliases = queue.aliases().await?;
        let names = &aliases.names_of(names);
        let current = |name: &String| aliases.current_name(name).to_owned();
        let selection = if names.is_empty() { all } else { all.names(names) };
        let mut rows: BTreeMap<_, _> =
            names.iter().map(|name| (current(name), Row::default())).collect();
        for (name, states) in JobReader::open(&queue).await?.counts_by_task(&selection).await? {
            let row = rows.entry(current(&name)).or_default();
            for (state, n) in states {
                *row.states.entry(state).or_default() += n;
            }
        }
        let controls = BTreeMap::from_iter(queue.task_controls().await?);
        for (name, control) in &controls {
            // A former name has a row of its own only if its pause or its limit differs.
            let is_own = current(name) == *name || controls.get(&current(name)) != Some(control);
            if is_own && (names.is_empty() || names.contains(name)) {
                rows.entry(name.clone()).or_default().control = control.clone();
            }
        }
        drop(progress);
        let output = if *json {
            rows.iter().map(|(name, row)| json_line(name, row)).collect()
        } else {
            table(&rows)
        };
        print(&output)?;
        Ok(0)
    })
    .await
}

impl Row {
    fn count(&self, state: JobState) -> u64 {
        self.states.get(&state).copied().unwrap_or(0)
    }
}

fn json_line(name: &str, row: &Row) -> String {
    let limit = Some(row.control.limit()).filter(|limit| !limit.is_empty());
    let mut line = json!({ "name": name, "paused": row.control.is_paused(), "limit": limit });
    for (state, field) in JobState::all() {
        line[field] = row.count(state).into();
    }
    format!("{line}\n")
}

fn table(rows: &BTreeMap<String, Row>) -> String {
    let label = |name: &String| escape::line(if name.is_empty() { "-" } else { name });
    let width = rows.keys().map(|name| label(name).chars().count()).fold("name".len(), usize::max);
    let headings: String = JobState::all().map(|(_, heading)| format!("  {heading:>9}")).collect();
    let mut table = format!("{:width$}{headings}  paused  limit\n", "name");
    for (name, row) in rows {
        let counts: String =
            JobState::all().map(|(state, _)| format!("  {:>9}", row.count(state))).collect();
        let paused = if row.control.is_paused() { "yes" } else { "no" };
        let limit = row.control.limit();
        table.push_str(&format!("{:width$}{counts}  {paused:6}  {limit}\n", label(name)));
    }
    table
}
