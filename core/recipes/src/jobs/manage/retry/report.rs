//! The console's retry, which skips the jobs that it cannot help, and reports all that it revives.

use pinfold_client::{Client, Error};

use super::{Retry, RetryOutcome};
use crate::jobs::layout::Layout;
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;

/// The effect of [`retry_and_report`].
#[derive(Debug)]
pub struct RetryReport {
    /// The outcome for each of the given jobs.
    pub outcomes: Vec<Result<RetryOutcome, Error>>,
    /// The inputs and dependents that were revived with them.
    pub related: Vec<JobId>,
}

/// Retries `jobs` like [`crate::TaskQueue::retry_many`], but refuses those that would fail again at
/// once because a job that they need has been deleted.
pub async fn retry_and_report(client: &Client, root: &str, jobs: &[JobId]) -> RetryReport {
    let layout = Layout::new(root);
    let mut retry = Retry::new(client, &layout);
    // After an error, the retry repeats the same reads, and reports the error for each job.
    let lost = retry.find_causes(jobs).await.map(|causes| causes.lost_inputs()).unwrap_or_default();
    let lost_input = |job: &JobId| Some(lost.get(&CompactId::of(job)?)?.expand());
    let possible = Vec::from_iter(jobs.iter().filter(|job| lost_input(job).is_none()).cloned());

    let mut retries = retry.run_all(&possible).await.into_iter();
    let outcome = |job| match lost_input(job) {
        Some(input) => Ok(RetryOutcome::Refused(format!("it needs the deleted job {input}"))),
        None => retries.next().unwrap_or(Ok(RetryOutcome::NotFailed)),
    };
    let outcomes = jobs.iter().map(outcome).collect();

    let mut related = retry.revived;
    for job in jobs.iter().filter_map(CompactId::of) {
        related.remove(&job);
    }
    RetryReport { outcomes, related: related.into_iter().map(CompactId::expand).collect() }
}
