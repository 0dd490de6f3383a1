//! Finds the jobs that a deletion would leave without an input.

use pinfold_client::Error;
use serde::Serialize;

use super::Inspector;
use super::scan::RecordCursor;
use crate::jobs::model::job::Place;
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::links::Links;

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
    /// Returns further jobs that are not done and have an input from `first` to `last`, starting
    /// with the newest one before the ID `after`. Jobs that the user may not read are omitted.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not read a parent znode.
    pub fn dependents_of_range(
        &self,
        [first, last]: [&JobId; 2],
        after: Option<&str>,
    ) -> Result<Dependents, Error> {
        let wanted = CompactId::of(first)..=CompactId::of(last);
        let places = [Place::Waiting, Place::Assigned, Place::Dead];
        let mut scan = RecordCursor::new(self, places, after, true);
        let mut dependents = Vec::new();
        while let Some(record) = scan.next()? {
            if !Links::may_be_in(&record.znode.data) {
                continue;
            }
            let job = record.decode();
            let mut inputs = job.dependencies();
            inputs.retain(|input| wanted.contains(&Some(*input)));
            // The budget also limits the size of the response.
            scan.charge(inputs.len());
            if !inputs.is_empty() {
                dependents.push(Dependent { id: job.id.to_string(), inputs });
            }
        }
        Ok(Dependents { dependents, next: scan.finish()? })
    }
}
