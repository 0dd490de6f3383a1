//! Remembers the latest results of a workflow's steps, so that the next step need not read them.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use rustc_hash::FxHashMap;
use tokio::time::Instant;

use crate::jobs::record::compact::CompactId;
use crate::jobs::settle::settlement::HeldJob;

/// The number of results that one worker remembers.
const MAX_RESULTS: usize = 64;
/// The size of the largest result that is remembered, in bytes. A larger one is read again.
const MAX_RESULT_BYTES: usize = 4 << 10;
/// How long a result is used. It never changes, but a client can delete it.
const LIFETIME: Duration = Duration::from_millis(500);

/// The results that one worker has just committed, oldest first.
#[derive(Debug, Default)]
pub(super) struct RecentResults(VecDeque<Committed>);

#[derive(Debug)]
struct Committed {
    job: CompactId,
    /// The czxid of the assignment.
    czxid: i64,
    result: Bytes,
    at: Instant,
}

impl RecentResults {
    /// Adds a result that the servers have acknowledged.
    pub(super) fn insert(&mut self, held_job: &HeldJob, result: &[u8]) {
        let Some(job) = CompactId::of(&held_job.job) else { return };
        if result.len() > MAX_RESULT_BYTES {
            return;
        }
        if self.0.len() == MAX_RESULTS {
            self.0.pop_front();
        }
        // The result may be a small part of a large buffer, which it would keep alive.
        let result = Bytes::copy_from_slice(result);
        self.0.push_back(Committed { job, czxid: held_job.czxid, result, at: Instant::now() });
    }

    /// Returns the results that `held_job` needs, as far as they are known.
    ///
    /// `registered` is the czxid of the worker's registration. An older result may be from a queue
    /// that has been deleted, whose IDs the present one repeats.
    pub(super) fn inputs_of(
        &self,
        held_job: &HeldJob,
        registered: i64,
    ) -> FxHashMap<CompactId, Bytes> {
        let inputs = held_job.head.options.links.outputs();
        self.0
            .iter()
            .filter(|entry| entry.czxid > registered && entry.at.elapsed() < LIFETIME)
            .filter(|entry| inputs.contains(&entry.job))
            .map(|entry| (entry.job, entry.result.clone()))
            .collect()
    }
}
