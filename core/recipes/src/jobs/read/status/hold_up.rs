//! Follows the inputs of a blocked job to the job that holds it up.

use std::collections::BTreeSet;

use pinfold_client::Error;

use super::StateReader;
use crate::jobs::model::hold_up::HoldUp;
use crate::jobs::model::state::JobState;
use crate::jobs::read::clock::{ensure_server_time, now};
use crate::jobs::record::compact::CompactId;

impl StateReader {
    /// Follows the input `next` of a blocked job until a job is not blocked, with one lookup for
    /// each level. `reached` has the last job so far, even if the future is dropped.
    pub(crate) async fn find_hold_up(
        &self,
        mut next: Option<CompactId>,
        reached: &mut Option<HoldUp>,
    ) -> Result<(), Error> {
        // Returned outputs can form a cycle, until the master breaks it.
        let mut seen = BTreeSet::new();
        while let Some(input) = next.filter(|input| seen.insert(*input))
            && let Some(job) = self.describe(&input.expand()).await?
        {
            if job.state == JobState::Running {
                ensure_server_time(&self.client, &self.layout).await;
            }
            next = job.blocked_by;
            *reached = Some(HoldUp { job, now_ms: now(&self.client) });
        }
        Ok(())
    }
}
