//! Lists the records of a queue through a client, and counts them by state.

use std::collections::{BTreeMap, BTreeSet};

use pinfold_client::Error;

use super::{MAX_IN_FLIGHT, StateReader};
use crate::base::bulk::window;
use crate::tasks::layout::listing::Listing;
use crate::tasks::model::state::{JobState, STATES, Standing};
use crate::tasks::model::task::TaskState;
use crate::tasks::operations::scan::Scan;

/// The number of records under one parent znode after which counting stops.
const SAMPLE_SIZE: usize = 10_000;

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
    /// Counts the tasks that have not finished. It reads about `max_bytes` of the waiting ones.
    pub(crate) async fn count_unfinished(&self, max_bytes: usize) -> Result<StateCounts, Error> {
        let states = STATES.iter().map(|(state, _)| (*state, 0)).collect();
        let mut counts = StateCounts { states, is_estimate: false, due_since_ms: None };
        self.count(TaskState::Waiting, max_bytes, &mut counts).await?;
        let mut scan = Scan::new(&self.client, &self.layout, &[TaskState::Assigned]);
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

    /// Adds the tasks in `place` to `counts`. A sample is taken from both ends, because old and new
    /// tasks tend to be in different states.
    pub(crate) async fn count(
        &self,
        place: TaskState,
        max_bytes: usize,
        counts: &mut StateCounts,
    ) -> Result<(), Error> {
        let page_len = window(&self.client, MAX_IN_FLIGHT) as u16;
        let mut near = Listing::ascending(place.parent(&self.layout), page_len);
        let mut far = Listing::descending(place.parent(&self.layout), page_len);
        let (mut seen, mut sample, mut bytes) = (BTreeSet::new(), BTreeMap::<_, u64>::new(), 0);
        let (mut reader, mut total) = (Scan::new(&self.client, &self.layout, &[place]), None);
        while let Some(page) = near.next_ids(&self.client).await? {
            let unseen = page.into_iter().filter(|id| seen.insert(id.sequence()));
            let batch: Vec<_> = unseen.map(|id| (id, (place, String::new()))).collect();
            if batch.is_empty() {
                break;
            }
            for (found, standing) in self.classify(reader.read_tasks(&batch).await?).await? {
                bytes += usize::try_from(found.stat.data_length).unwrap_or(0);
                if let Standing::Due { since_ms } = standing {
                    counts.due_since_ms =
                        Some(counts.due_since_ms.unwrap_or(i64::MAX).min(since_ms));
                }
                *sample.entry(standing.state()).or_default() += 1;
            }
            let stored = u64::try_from(near.stat().num_children).unwrap_or(0);
            let is_enough = seen.len() >= SAMPLE_SIZE || bytes >= max_bytes;
            if is_enough && stored > seen.len() as u64 {
                total = Some(stored);
                break;
            }
            std::mem::swap(&mut near, &mut far);
        }
        counts.is_estimate |= total.is_some();
        let (sampled, mut cumulative, mut assigned) = (sample.values().sum::<u64>(), 0, 0);
        for (state, count) in sample {
            // Scaling the running sum keeps the total exact.
            cumulative += count;
            let scaled = cumulative * total.unwrap_or(sampled) / sampled;
            *counts.states.entry(state).or_default() += scaled - assigned;
            assigned = scaled;
        }
        Ok(())
    }
}
