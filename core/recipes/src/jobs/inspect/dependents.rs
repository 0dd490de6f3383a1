//! Finds the jobs that a deletion or a cancellation would leave without an input.

use pinfold_client::Error;
use serde::Serialize;

use super::Inspector;
use super::scan::RecordCursor;
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::links::Links;

/// The way in which a job loses an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InputLoss {
    /// The input is deleted, which concerns every dependent that is not done.
    Deletion,
    /// The input fails or is cancelled, which fails the jobs that wait for it to succeed.
    Failure,
}

impl InputLoss {
    fn places(self) -> &'static [Place] {
        match self {
            InputLoss::Deletion => &[Place::Waiting, Place::Assigned, Place::Dead],
            InputLoss::Failure => &[Place::Waiting],
        }
    }

    /// Returns the inputs that `job` cannot afford to lose in this way.
    fn critical_inputs(self, job: &FoundJob) -> Vec<CompactId> {
        match self {
            InputLoss::Deletion => job.dependencies(),
            InputLoss::Failure => {
                let mut inputs = job.head.awaited();
                inputs.retain(|input| !job.head.options.links.accepts_failure_of(*input));
                inputs
            }
        }
    }
}

/// The dependents among a range of jobs.
#[derive(Debug, Serialize)]
pub struct Dependents {
    dependents: Vec<Dependent>,
    /// The ID after which the next range starts, or `None` if all jobs have been examined.
    next: Option<String>,
}

#[derive(Debug, Serialize)]
struct Dependent {
    id: String,
    /// Those of the job's inputs that the caller has asked about.
    inputs: Vec<CompactId>,
}

impl Inspector<'_> {
    /// Returns further jobs that `loss` would affect, starting with the newest one before the ID
    /// `after`. A `range` limits the inputs to those from its first to its last ID. Jobs that the
    /// user may not read are omitted.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not read a parent znode.
    pub fn dependents_of_range(
        &self,
        loss: InputLoss,
        range: Option<[JobId; 2]>,
        after: Option<&str>,
    ) -> Result<Dependents, Error> {
        let wanted = range.map(|[first, last]| CompactId::of(&first)..=CompactId::of(&last));
        let mut scan = RecordCursor::new(self, loss.places().iter().copied(), after, true);
        let mut dependents = Vec::new();
        while let Some(record) = scan.next()? {
            if !Links::may_be_in(&record.znode.data) {
                continue;
            }
            let job = record.decode();
            let mut inputs = loss.critical_inputs(&job);
            inputs.retain(|input| wanted.as_ref().is_none_or(|ids| ids.contains(&Some(*input))));
            // The budget also limits the size of the response.
            scan.charge(inputs.len());
            if !inputs.is_empty() {
                dependents.push(Dependent { id: job.id.to_string(), inputs });
            }
        }
        Ok(Dependents { dependents, next: scan.finish()? })
    }
}
