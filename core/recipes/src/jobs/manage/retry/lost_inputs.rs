//! Finds the failed jobs that a retry cannot help.

use std::collections::BTreeMap;

use pinfold_client::{Client, Error};

use super::Retry;
use crate::jobs::layout::Layout;
use crate::jobs::record::JobId;

/// Maps each of `jobs` that can never succeed to a deleted job that it needs, directly or through
/// other jobs. The map can also have inputs of `jobs`.
///
/// # Errors
/// Fails if the client may not read one of the jobs or their inputs, or if the session ends.
pub async fn lost_inputs(
    client: &Client,
    root: &str,
    jobs: &[JobId],
) -> Result<BTreeMap<JobId, JobId>, Error> {
    let layout = Layout::new(root);
    let lost = Retry::new(client, &layout).find_causes(jobs).await?.lost_inputs();
    Ok(lost.into_iter().map(|(job, input)| (job.expand(), input.expand())).collect())
}
