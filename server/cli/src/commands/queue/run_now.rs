//! `pinfold queue run-now`, which ends the delays of jobs.

use clap::Args;
use pinfold_recipes::internal::inspect::JobState;

use super::operator::parse_job_ids;
use super::selection::Filters;
use super::{QueueSession, print, with_queue};
use crate::commands::Failure;
use crate::output::Progress;

/// The flags that select jobs instead of their IDs.
const SELECTORS: [&str; 3] = ["all", "names", "error_types"];

/// Arguments of `queue run-now`.
#[derive(Debug, Args)]
pub(crate) struct RunNow {
    /// Names the queue's root znode.
    root: String,
    /// Selects the jobs by their IDs.
    #[arg(required_unless_present_any = SELECTORS, conflicts_with_all = SELECTORS)]
    #[arg(value_name = "JOBS")]
    jobs: Vec<String>,
    /// Selects all delayed jobs.
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    filters: Filters,
    /// Prints the number of jobs as a JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: QueueSession,
}

/// Ends the delays of the selected jobs, and prints their number.
pub(crate) async fn run(arguments: &RunNow) -> Result<u8, Failure> {
    let mut named = parse_job_ids(&arguments.jobs)?;
    named.sort();
    named.dedup();
    with_queue(&arguments.session, &arguments.root, async |queue| {
        let progress = Progress::timing("ending delays");
        let jobs = if named.is_empty() {
            let delayed = arguments.filters.select(&queue, [JobState::Delayed]).await?;
            queue.select_jobs(&delayed).await?
        } else {
            named.clone()
        };
        let count = queue.run_now_many(&jobs).await?;
        drop(progress);
        let line = match (arguments.json, count) {
            (true, _) => serde_json::json!({ "run_now": count }).to_string(),
            (false, 1) => "ended the delay of 1 job".to_owned(),
            (false, _) => format!("ended the delays of {count} jobs"),
        };
        print(&format!("{line}\n"))?;
        let others = (named.len() as u64).saturating_sub(count);
        if others > 0 {
            let given = named.len();
            crate::print_error(format_args!(
                "{others} of {given} jobs had no delay, or did not exist"
            ));
        }
        Ok(u8::from(others > 0))
    })
    .await
}
