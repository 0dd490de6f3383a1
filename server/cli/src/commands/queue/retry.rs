//! The `queue retry` subcommand.

use clap::Args;
use pinfold_recipes::internal::inspect::JobState;
use pinfold_recipes::{Cause, RetryOutcome};

use super::operator::{parse_cause, parse_job_ids};
use super::selection::Filters;
use super::{QueueSession, id_line, print, with_queue};
use crate::commands::Failure;
use crate::output::Progress;

/// Arguments of `queue retry`.
#[derive(Debug, Args)]
pub(crate) struct Retry {
    /// Names the queue's root znode.
    root: String,
    /// Selects the jobs by their IDs, even if they were cancelled.
    #[arg(conflicts_with_all = ["names", "error_types"], value_name = "JOBS")]
    jobs: Vec<String>,
    /// Selects all dead letters except the cancelled ones, which is the default.
    #[arg(long, conflicts_with = "jobs")]
    all: bool,
    /// Selects the dead letters with one of these causes: failed, vanished, deadline, cancelled or
    /// unreadable. Separate several causes with commas.
    #[arg(long = "cause", value_name = "CAUSE", value_delimiter = ',', value_parser = parse_cause)]
    #[arg(conflicts_with = "jobs")]
    causes: Vec<Cause>,
    #[command(flatten)]
    filters: Filters,
    /// Prints JSON, one object per retried job.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: QueueSession,
}

/// Retries the selected jobs, and prints the ID of each one that is back in the queue.
pub(crate) async fn run(arguments: &Retry) -> Result<u8, Failure> {
    let mut jobs = parse_job_ids(&arguments.jobs)?;
    let are_named = !jobs.is_empty();
    with_queue(&arguments.session, &arguments.root, async |queue| {
        let progress = Progress::timing("retrying jobs");
        if !are_named && arguments.causes.is_empty() {
            let selection = arguments.filters.select(&queue, [JobState::Failed]).await?;
            jobs = queue.select_jobs(&selection).await?;
        } else {
            if !are_named {
                jobs = queue.dead_jobs(&arguments.causes).await?;
            }
            if !arguments.filters.is_empty() {
                let states = [JobState::Failed, JobState::Cancelled];
                let selected =
                    queue.select_jobs(&arguments.filters.select(&queue, states).await?).await?;
                jobs.retain(|job| selected.binary_search(job).is_ok());
            }
        }
        let outcomes = queue.retry_many(&jobs).await;
        drop(progress);
        let mut lines = String::new();
        let mut status = 0;
        let mut first_error = None;
        for (job, outcome) in jobs.iter().zip(outcomes) {
            let reason = match outcome {
                Ok(RetryOutcome::Revived) => {
                    lines.push_str(&id_line(job, arguments.json));
                    continue;
                }
                Ok(RetryOutcome::Refused(reason)) => reason,
                Ok(_) if are_named => "it has no dead letter".to_owned(),
                // Another client has retried or deleted the job since it was listed.
                Ok(_) => continue,
                Err(error) => {
                    first_error.get_or_insert(error);
                    continue;
                }
            };
            crate::print_error(format_args!("job {job} is not retried, because {reason}"));
            status = u8::from(are_named);
        }
        print(&lines)?;
        first_error.map_or(Ok(status), |error| Err(error.into()))
    })
    .await
}
