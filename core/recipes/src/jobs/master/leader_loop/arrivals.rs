//! Keeps the records that have arrived with watch events, until the scheduler asks to read them.
//!
//! Such a record takes the place of a read's reply, so it overtakes no earlier read.

use bytes::Bytes;
use pinfold_client::Stat;
use rustc_hash::FxHashMap;

use crate::jobs::record::JobId;

/// The number of records above which further jobs are read in the ordinary way.
const MAX_RECORDS: usize = 1_024;

/// The current records of the new jobs that the scheduler has not read yet.
#[derive(Default)]
pub(super) struct Arrivals(FxHashMap<JobId, (Bytes, Stat)>);

impl Arrivals {
    /// Applies an event of a waiting job. Any event outdates the job's earlier record.
    pub(super) fn on_event(&mut self, job: &JobId, record: Option<(Bytes, Stat)>) {
        self.0.remove(job);
        if self.0.len() < MAX_RECORDS
            && let Some(record) = record
        {
            self.0.insert(job.clone(), record);
        }
    }

    pub(super) fn take(&mut self, job: &JobId) -> Option<(Bytes, Stat)> {
        self.0.remove(job)
    }
}
