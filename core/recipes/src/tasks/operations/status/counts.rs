//! Lists the records of a queue through a client, and counts them by state.

use std::collections::{BTreeMap, BTreeSet};

use pinfold_client::{Client, Error};

use super::{MAX_IN_FLIGHT, StateReader};
use crate::base::bulk::{self, read_each, window};
use crate::base::retry::retry_on_disconnect;
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::tasks::layout::listing::Listing;
use crate::tasks::model::state::{JobState, STATES, Standing};
use crate::tasks::model::task::{FoundTask, TaskState};
use crate::tasks::record::TaskId;

/// The number of records under one parent znode after which counting stops.
const SAMPLE_SIZE: usize = 10_000;

/// Where a listing has seen a task: the kind of parent znode, and the worker of an assignment.
pub(crate) type Place = (TaskState, String);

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
        for batch in self.assignments().await?.chunks(window(&self.client, MAX_IN_FLIGHT)) {
            let found = self.read_at(batch).await?.into_iter().flatten().collect();
            for (_, standing) in self.classify(found).await? {
                *counts.states.entry(standing.state()).or_default() += 1;
            }
        }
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
        let mut total = None;
        while let Some(page) = near.next_ids(&self.client).await? {
            let unseen = page.into_iter().filter(|id| seen.insert(id.sequence()));
            let batch: Vec<_> = unseen.map(|id| (id, (place, String::new()))).collect();
            if batch.is_empty() {
                break;
            }
            let found = self.read_at(&batch).await?.into_iter().flatten().collect();
            for (found, standing) in self.classify(found).await? {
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

    pub(crate) async fn assignments(&self) -> Result<Vec<(TaskId, Place)>, Error> {
        let StateReader { client, layout, .. } = self;
        let list = || async {
            let workers = none_if_missing(client.get_children(&layout.assign()).await)?;
            let workers = workers.unwrap_or_default().0;
            let parents = workers.iter().map(|worker| layout.assignments(worker)).collect();
            let listings = read_each(client, parents, Client::get_children).await?;
            let mut assigned = Vec::new();
            for (worker, listing) in workers.into_iter().zip(listings) {
                let ids = listing.iter().flat_map(|it| &it.0).filter_map(|it| TaskId::parse(it));
                assigned.extend(ids.map(|id| (id, (TaskState::Assigned, worker.clone()))));
            }
            Ok(assigned)
        };
        retry_on_disconnect(client, list).await
    }

    /// Reads each task from the znode that was listed. Returns `None` for a task that has since
    /// moved, has been deleted or cannot be read.
    pub(crate) async fn read_at(
        &self,
        batch: &[(TaskId, Place)],
    ) -> Result<Vec<Option<FoundTask>>, Error> {
        let read = || async {
            let mut reads = Vec::with_capacity(batch.len());
            for (id, (place, worker)) in batch {
                let path = FoundTask::path_of(&self.layout, id, *place, worker);
                reads.push(bulk::get(&self.client, &path));
            }
            let mut found = Vec::with_capacity(batch.len());
            for (index, read) in reads.into_iter().enumerate() {
                let znode = none_if_unreadable(read.await)?;
                let (id, (place, worker)) = batch[index].clone();
                let task = znode.map(|(data, stat)| FoundTask::new(id, place, worker, data, stat));
                found.push(task.filter(|task| !task.is_deleted()));
            }
            Ok(found)
        };
        retry_on_disconnect(&self.client, read).await
    }
}
