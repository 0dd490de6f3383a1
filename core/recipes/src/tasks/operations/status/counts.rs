//! Lists the records of a queue through a client, and counts them by state.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use futures::future::try_join;
use pinfold_client::Error;

use super::{MAX_IN_FLIGHT, StateReader};
use crate::base::bulk::window;
use crate::tasks::layout::listing::{FULL_PAGE, Listing};
use crate::tasks::model::state::{JobState, STATES, Standing};
use crate::tasks::model::task::TaskState;
use crate::tasks::operations::scan::Scan;

/// The number of records under one parent znode above which the counts are estimated.
const SAMPLE_SIZE: usize = 10_000;
/// The number of parts over which a sample is spread, unless they would be shorter than the
/// minimum.
const MAX_PARTS: usize = 256;
const MIN_PART_LEN: usize = 128;
/// The number of records at the end of a listing that are all read. On a queue whose workers keep
/// up, the due tasks are the newest ones.
const NEWEST_LEN: usize = 2_048;

/// The number of tasks in each state.
#[derive(Debug)]
pub(crate) struct StateCounts {
    pub(crate) states: BTreeMap<JobState, u64>,
    /// Whether some counts are extrapolated from a sample.
    pub(crate) is_estimate: bool,
    /// The earliest time at which one of the due tasks became due.
    pub(crate) due_since_ms: Option<i64>,
}

impl StateReader {
    /// Counts the tasks that have not finished. On a server without pages of headers, it reads
    /// about `max_bytes` of the waiting ones.
    pub(crate) async fn count_unfinished(&self, max_bytes: usize) -> Result<StateCounts, Error> {
        let states = STATES.iter().map(|(state, _)| (*state, 0)).collect();
        let mut counts = StateCounts { states, is_estimate: false, due_since_ms: None };
        let mut scan =
            Scan::new(&self.client, &self.layout, &[TaskState::Assigned]).without_payloads();
        try_join(self.count(TaskState::Waiting, max_bytes, &mut counts), scan.list_workers())
            .await?;

        // The assignments come second, so that a task that is assigned meanwhile is not missed.
        while let Some(page) = scan.next_page().await? {
            for batch in page.chunks(window(&self.client, MAX_IN_FLIGHT)) {
                for (_, standing) in self.classify(scan.read_tasks(batch).await?).await? {
                    *counts.states.entry(standing.state()).or_default() += 1;
                }
            }
        }
        scan.finish()?;
        Ok(counts)
    }

    /// Adds the tasks in `place` to `counts`. If there are too many, each part of their listing is
    /// estimated from a run of its tasks, because neighbouring tasks tend to be in the same state.
    pub(crate) async fn count(
        &self,
        place: TaskState,
        max_bytes: usize,
        counts: &mut StateCounts,
    ) -> Result<(), Error> {
        let mut listing = Listing::ascending(place.parent(&self.layout), FULL_PAGE);
        let mut reader = Scan::new(&self.client, &self.layout, &[place]).without_payloads();
        let batch_len = window(&self.client, 2 * MAX_IN_FLIGHT);
        let mut bytes_left = 0;
        let mut listed = 0;

        while let Some(page) = listing.next_ids(&self.client).await? {
            let stored = (listing.stat().num_children.unsigned_abs() as usize).max(page.len());
            for part in page.chunks((stored / MAX_PARTS).max(MIN_PART_LEN)) {
                let share = |total: usize| (total * part.len()).div_ceil(stored);
                listed += part.len();
                let is_newest = listed + NEWEST_LEN > stored;
                let len = if is_newest { part.len() } else { share(SAMPLE_SIZE).min(part.len()) };
                let sampled = part.iter().skip(sample_offset(listed, part.len(), len)).take(len);
                let sampled: Vec<_> =
                    sampled.map(|id| (id.clone(), (place, String::new()))).collect();

                let mut read = 0;
                let mut sample = BTreeMap::<_, u64>::new();
                bytes_left += share(max_bytes);
                for batch in sampled.chunks(batch_len) {
                    for (found, standing) in self.classify(reader.read_tasks(batch).await?).await? {
                        if reader.reads_payloads() {
                            bytes_left = bytes_left.saturating_sub(found.stat.data_length as usize);
                        }
                        counts.note_wait(standing);
                        *sample.entry(standing.state()).or_default() += 1;
                    }
                    read += batch.len();
                    if bytes_left == 0 {
                        break;
                    }
                }

                counts.add(sample, (read < part.len()).then_some(part.len() as u64));
            }
        }
        Ok(())
    }
}

/// Returns where a sample of `len` tasks begins, in the part of a listing that ends at `end`.
///
/// A fixed offset could miss a state in every part if the tasks were submitted in regular batches.
/// The first part is sampled from its start, which usually has the longest-waiting task.
fn sample_offset(end: usize, part_len: usize, len: usize) -> usize {
    let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(end) as usize;
    if end == part_len { 0 } else { hash % (part_len - len + 1) }
}

impl StateCounts {
    fn note_wait(&mut self, standing: Standing) {
        if let Standing::Due { since_ms } = standing {
            self.due_since_ms = Some(self.due_since_ms.unwrap_or(i64::MAX).min(since_ms));
        }
    }

    /// Adds the counts of a sample, scaled to `total` if that is given.
    fn add(&mut self, sample: BTreeMap<JobState, u64>, total: Option<u64>) {
        self.is_estimate |= total.is_some();
        let sampled = sample.values().sum::<u64>();
        let mut cumulative = 0;
        let mut assigned = 0;
        for (state, count) in sample {
            // Scaling the running sum keeps the total exact.
            cumulative += count;
            let scaled = cumulative * total.unwrap_or(sampled) / sampled;
            *self.states.entry(state).or_default() += scaled - assigned;
            assigned = scaled;
        }
    }
}
