//! Lists the records of a queue through a client, and counts them by state.

use std::collections::BTreeMap;

use futures::future::try_join;
use pinfold_client::Error;

use super::sampler::{Sample, Sampler, batch_len};
use super::{MAX_IN_FLIGHT, StateReader};
use crate::base::bulk::window;
use crate::jobs::model::job::Place;
use crate::jobs::model::state::{JobState, STATES, Standing};
use crate::jobs::read::scan::Scan;

/// The number of jobs in each state.
#[derive(Debug)]
pub(crate) struct StateCounts {
    pub(crate) states: BTreeMap<JobState, u64>,
    /// Whether some counts are extrapolated from a sample.
    pub(crate) is_estimate: bool,
    /// The earliest time at which one of the due jobs became due.
    pub(crate) due_since_ms: Option<i64>,
}

impl StateReader {
    /// Counts the jobs that have not finished. On a server without pages of headers, it reads
    /// about `max_bytes` of the waiting ones.
    pub(crate) async fn count_unfinished(&self, max_bytes: usize) -> Result<StateCounts, Error> {
        let states = STATES.iter().map(|(state, _)| (*state, 0)).collect();
        let mut counts = StateCounts { states, is_estimate: false, due_since_ms: None };
        let mut scan = Scan::new(&self.client, &self.layout, &[Place::Assigned]).without_payloads();
        try_join(self.count(Place::Waiting, max_bytes, &mut counts), scan.list_workers()).await?;

        // The assignments come second, so that a job that is assigned meanwhile is not missed.
        while let Some(page) = scan.next_page().await? {
            for batch in page.chunks(window(&self.client, MAX_IN_FLIGHT)) {
                for (_, standing) in self.classify(scan.read_jobs(batch).await?).await? {
                    *counts.states.entry(standing.state()).or_default() += 1;
                }
            }
        }
        scan.finish()?;
        Ok(counts)
    }

    /// Adds the jobs in `place` to `counts`. If there are too many, it estimates from samples.
    pub(crate) async fn count(
        &self,
        place: Place,
        max_bytes: usize,
        counts: &mut StateCounts,
    ) -> Result<(), Error> {
        let mut sampler = Sampler::new(&self.client, &self.layout, place, max_bytes);
        while let Some(samples) = sampler.next().await? {
            for Sample { jobs, stands_for } in samples {
                let mut states = BTreeMap::<_, u64>::new();
                let mut jobs = jobs.into_iter();
                while jobs.len() > 0 {
                    let batch = jobs.by_ref().take(batch_len(&self.client)).collect();
                    for (_, standing) in self.classify(batch).await? {
                        counts.note_wait(standing);
                        *states.entry(standing.state()).or_default() += 1;
                    }
                }
                counts.add(states, stands_for);
            }
        }
        Ok(())
    }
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
