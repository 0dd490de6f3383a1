//! Describes, lists and counts the jobs of an App through a client, in the App's terms.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::str::FromStr;

use bytes::Bytes;
use futures::future::join_all;
use pinfold_client::{Client, Error};
use serde::Serialize;

use super::task::FoundTask;
use crate::base::bulk::{read_each, window};
use crate::base::retry::retry_on_disconnect;
use crate::base::session::invalid_argument;
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::tasks::handles::queue::TaskQueue;
use crate::tasks::layout::Layout;
use crate::tasks::layout::listing::Listing;
use crate::tasks::operations::clock::now;
use crate::tasks::operations::inputs::without_result;
use crate::tasks::operations::locate::{Location, locate};
use crate::tasks::operations::metrics::counts;
use crate::tasks::operations::status::{TaskState, wait_reason};
use crate::tasks::record::metadata::Metadata;
use crate::tasks::record::starts::StartRecord;
use crate::tasks::record::{Cause, TaskId};

/// The maximum number of jobs on a page.
const MAX_PAGE: u16 = 1_000;
/// The maximum number of records that are read concurrently.
const MAX_IN_FLIGHT: usize = 64;
/// The number of records under one parent znode after which counting stops.
const SAMPLE_SIZE: u64 = 10_000;
/// The size of the records under one parent znode after which counting stops, in bytes.
const SAMPLE_BYTES: usize = 64 << 20;

/// The state of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum JobState {
    /// The job can start as soon as a worker takes it.
    Waiting,
    /// The job is not due yet.
    Delayed,
    /// The job waits for another job.
    Blocked,
    /// A worker has started an attempt.
    Running,
    /// The job has a result.
    Done,
    /// The job has failed permanently.
    Failed,
    /// A client has cancelled the job.
    Cancelled,
}

const STATES: [(JobState, &str); 7] = [
    (JobState::Waiting, "waiting"),
    (JobState::Delayed, "delayed"),
    (JobState::Blocked, "blocked"),
    (JobState::Running, "running"),
    (JobState::Done, "done"),
    (JobState::Failed, "failed"),
    (JobState::Cancelled, "cancelled"),
];

impl FromStr for JobState {
    type Err = Error;

    fn from_str(name: &str) -> Result<JobState, Error> {
        STATES.iter().find(|(_, known)| *known == name).map(|(state, _)| *state).ok_or_else(|| {
            let names = STATES.map(|(_, name)| name).join(", ");
            invalid_argument(format!("unknown state {name:?}: it must be one of {names}"))
        })
    }
}

impl JobState {
    /// Returns `true` if a job in this state can be stored in `place`.
    fn can_be_in(self, place: TaskState) -> bool {
        match self {
            JobState::Waiting => matches!(place, TaskState::Waiting | TaskState::Assigned),
            JobState::Delayed | JobState::Blocked => place == TaskState::Waiting,
            JobState::Running => place == TaskState::Assigned,
            JobState::Done => place == TaskState::Done,
            JobState::Failed | JobState::Cancelled => place == TaskState::Dead,
        }
    }
}

/// A job in any state. Times are in milliseconds since the Unix epoch, or 0 if there is none.
#[derive(Debug, Serialize)]
pub struct JobView {
    /// The payload, or `None` if the job is done and its result does not keep all of it.
    #[serde(skip)]
    pub payload: Option<Bytes>,
    id: String,
    name: String,
    state: JobState,
    /// The jobs that this one depends on. A result does not keep them.
    inputs: Vec<String>,
    /// The number of attempts that have started.
    attempts: u32,
    worker: String,
    submitted_ms: i64,
    due_ms: i64,
    started_ms: i64,
    finished_ms: i64,
    /// The last failure. A result does not keep it.
    cause: Option<Cause>,
    reason: String,
    trace: String,
    /// Why the job has not started. A page of jobs leaves it empty.
    waits_for: String,
    metadata: Metadata,
}

impl JobView {
    fn new(found: FoundTask, state: JobState) -> JobView {
        let (name, due_ms) = (found.function().to_owned(), found.due_ms().unwrap_or(0));
        let inputs = found.dependencies().iter().map(|it| it.expand().to_string()).collect();
        let FoundTask { id, head, worker, payload, ended_ms, .. } = found;
        // The header counts the next attempt, unless a worker has started the current one.
        let is_counted =
            (!worker.is_empty() && state != JobState::Waiting) || head.links.forward().is_some();
        let attempts = if is_counted { head.attempt } else { head.attempt.saturating_sub(1) };
        let cause = head.last.as_ref().map(|last| last.cause);
        let (reason, trace) = head.last.map(|last| (last.reason, last.trace)).unwrap_or_default();
        JobView {
            payload: payload.and_then(|(data, bytes)| (data.len() == bytes).then_some(data)),
            id: id.to_string(),
            name,
            state,
            inputs,
            attempts,
            worker,
            submitted_ms: head.submitted,
            due_ms,
            started_ms: if attempts > 0 { head.started } else { 0 },
            finished_ms: ended_ms.unwrap_or(0),
            cause,
            reason,
            trace,
            waits_for: String::new(),
            metadata: head.metadata,
        }
    }
}

/// Selects a page of jobs.
#[derive(Clone, Debug)]
pub struct JobFilter {
    /// The state of the jobs, or `None` for all states.
    pub state: Option<JobState>,
    /// The names of the jobs' tasks. An empty list selects all.
    pub names: Vec<String>,
    /// The last job of the previous page.
    pub after: Option<TaskId>,
    /// Whether to list the highest ID first.
    pub is_descending: bool,
    /// The maximum number of jobs on the page.
    pub limit: u32,
}

/// The number of jobs in each state.
#[derive(Debug, Serialize)]
pub struct JobCounts {
    #[serde(flatten)]
    states: BTreeMap<JobState, u64>,
    workers: u64,
    is_paused: bool,
    /// Whether some counts are extrapolated from a sample.
    is_estimate: bool,
}

/// Where a listing has seen a job: the kind of parent znode, and the worker of an assignment.
type Place = (TaskState, String);

/// Reads the jobs of one queue. An instance serves one call, because it caches what it has read.
///
/// Every method retries after a disconnect. It fails if the session ends or the server rejects a
/// request. The reads are not one snapshot.
pub struct JobReader {
    client: Client,
    layout: Layout,
    starts: HashMap<String, StartRecord>,
}

impl JobReader {
    /// Prepares to read the jobs of `queue`, including those of all completed writes.
    ///
    /// # Errors
    /// See [`JobReader`].
    pub async fn open(queue: &TaskQueue) -> Result<JobReader, Error> {
        let (client, layout) = queue.session();
        none_if_missing(retry_on_disconnect(&client, || client.sync(layout.root())).await)?;
        Ok(JobReader { client, layout, starts: HashMap::new() })
    }

    /// Describes a job, or returns `None` if it does not exist.
    ///
    /// # Errors
    /// See [`JobReader`].
    pub async fn job(mut self, id: &TaskId) -> Result<Option<JobView>, Error> {
        let Some(location) = self.locate(id).await? else { return Ok(None) };
        let found = FoundTask::at(id.clone(), location.clone());
        let state = self.state_of(&found).await?;
        let mut job = JobView::new(found, state);
        if matches!(job.state, JobState::Waiting | JobState::Delayed | JobState::Blocked) {
            let JobReader { client, layout, .. } = &self;
            let wait = retry_on_disconnect(client, || wait_reason(client, layout, id, &location));
            job.waits_for = wait.await?.reason;
        }
        Ok(Some(job))
    }

    /// Returns the jobs that match `filter` in the order of their IDs. Only the last page is short.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the limit is out of range. Also see [`JobReader`].
    pub async fn jobs(mut self, filter: &JobFilter) -> Result<Vec<JobView>, Error> {
        let limit = filter.limit as usize;
        if !(1..=MAX_PAGE.into()).contains(&limit) {
            let message = format!("limit is {limit}, but must be between 1 and {MAX_PAGE}");
            return Err(invalid_argument(message));
        }
        let (mut jobs, mut after) = (Vec::new(), filter.after.clone());
        loop {
            let candidates = self.candidates(filter, after.as_ref()).await?;
            for batch in candidates.chunks(window(&self.client, MAX_IN_FLIGHT.min(limit.max(16)))) {
                for found in self.read(batch).await? {
                    if filter.names.is_empty()
                        || filter.names.iter().any(|name| name == found.function())
                    {
                        let state = self.state_of(&found).await?;
                        if filter.state.is_none_or(|wanted| wanted == state) {
                            jobs.push(JobView::new(found, state));
                        }
                    }
                    if jobs.len() == limit {
                        return Ok(jobs);
                    }
                }
            }
            match candidates.last() {
                Some((last, _)) if candidates.len() == usize::from(MAX_PAGE) => {
                    after = Some(last.clone());
                }
                _ => return Ok(jobs),
            }
        }
    }

    /// Counts the jobs in each state. Results are counted without being read.
    ///
    /// # Errors
    /// See [`JobReader`].
    pub async fn counts(mut self) -> Result<JobCounts, Error> {
        let (client, layout) = (&self.client.clone(), &self.layout.clone());
        let totals = retry_on_disconnect(client, || counts(client, layout)).await?;
        let paused = retry_on_disconnect(client, || client.exists(&layout.paused())).await?;
        let mut counts = JobCounts {
            states: STATES.iter().map(|(state, _)| (*state, 0)).collect(),
            workers: totals.workers,
            is_paused: paused.is_some(),
            is_estimate: false,
        };
        counts.states.insert(JobState::Done, totals.done);
        self.tally(TaskState::Waiting, &mut counts).await?;
        for batch in self.assignments().await?.chunks(window(client, MAX_IN_FLIGHT)) {
            for found in self.read_at(batch).await?.into_iter().flatten() {
                *counts.states.entry(self.state_of(&found).await?).or_default() += 1;
            }
        }
        self.tally(TaskState::Dead, &mut counts).await?;
        Ok(counts)
    }

    /// Adds the jobs in `place` to `counts`. A sample is taken from both ends, because old and new
    /// jobs tend to be in different states.
    async fn tally(&mut self, place: TaskState, counts: &mut JobCounts) -> Result<(), Error> {
        let page_len = window(&self.client, MAX_IN_FLIGHT) as u16;
        let mut near = Listing::ascending(self.parent(place), page_len);
        let mut far = Listing::descending(self.parent(place), page_len);
        let (mut seen, mut sample, mut bytes) = (BTreeSet::new(), BTreeMap::<_, u64>::new(), 0);
        let mut total = None;
        while let Some(page) = near.next_ids(&self.client).await? {
            let unseen = page.into_iter().filter(|id| seen.insert(id.sequence()));
            let batch: Vec<_> = unseen.map(|id| (id, (place, String::new()))).collect();
            if batch.is_empty() {
                break;
            }
            for found in self.read_at(&batch).await?.into_iter().flatten() {
                bytes += usize::try_from(found.stat.data_length).unwrap_or(0);
                *sample.entry(self.state_of(&found).await?).or_default() += 1;
            }
            let stored = u64::try_from(near.stat().num_children).unwrap_or(0);
            let is_enough = seen.len() as u64 >= SAMPLE_SIZE || bytes >= SAMPLE_BYTES;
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

    fn parent(&self, place: TaskState) -> String {
        match place {
            TaskState::Waiting => self.layout.tasks(),
            TaskState::Assigned => self.layout.assign(),
            TaskState::Done => self.layout.results(),
            TaskState::Dead => self.layout.dead(),
        }
    }

    /// Returns the next [`MAX_PAGE`] IDs that can match `filter`, with the place of each.
    async fn candidates(
        &self,
        filter: &JobFilter,
        after: Option<&TaskId>,
    ) -> Result<Vec<(TaskId, Place)>, Error> {
        let rank = |id: &TaskId| match filter.is_descending {
            true => u64::MAX - id.sequence(),
            false => id.sequence(),
        };
        let mut merged = BTreeMap::new();
        // Jobs move through the places in this order, so only one that moves back can be missed.
        for place in [TaskState::Waiting, TaskState::Assigned, TaskState::Done, TaskState::Dead] {
            let listed = if filter.state.is_some_and(|state| !state.can_be_in(place)) {
                continue;
            } else if place == TaskState::Assigned {
                self.assignments().await?
            } else {
                let mut listing = match filter.is_descending {
                    true => Listing::descending(self.parent(place), MAX_PAGE).after(after),
                    false => Listing::ascending(self.parent(place), MAX_PAGE).after(after),
                };
                let mut ids = Vec::new();
                while ids.len() < usize::from(MAX_PAGE)
                    && let Some(page) = listing.next_ids(&self.client).await?
                {
                    ids.extend(page);
                }
                ids.into_iter().map(|id| (id, (place, String::new()))).collect()
            };
            merged.extend(listed.into_iter().map(|entry| (rank(&entry.0), entry)));
        }
        merged.retain(|at, _| after.is_none_or(|after| *at > rank(after)));
        Ok(merged.into_values().take(MAX_PAGE.into()).collect())
    }

    async fn assignments(&self) -> Result<Vec<(TaskId, Place)>, Error> {
        let JobReader { client, layout, .. } = self;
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

    /// Reads jobs, and follows those that have moved since they were listed.
    async fn read(&self, batch: &[(TaskId, Place)]) -> Result<Vec<FoundTask>, Error> {
        let reads = self.read_at(batch).await?.into_iter().zip(batch);
        let follow = reads.map(|(found, (id, (place, _)))| async move {
            if found.is_some() || *place == TaskState::Done {
                return Ok(found);
            }
            let location = none_if_unreadable(self.locate(id).await)?.flatten();
            Ok(location.map(|location| FoundTask::at(id.clone(), location)))
        });
        let followed: Vec<Result<_, Error>> = join_all(follow.collect::<Vec<_>>()).await;
        followed.into_iter().filter_map(Result::transpose).collect()
    }

    /// Reads each job from the znode that was listed. Returns `None` for a job that has since moved
    /// or cannot be read.
    async fn read_at(&self, batch: &[(TaskId, Place)]) -> Result<Vec<Option<FoundTask>>, Error> {
        let read = || async {
            let mut reads = Vec::with_capacity(batch.len());
            for (id, (place, worker)) in batch {
                reads.push(self.client.get(&FoundTask::path_of(&self.layout, id, *place, worker)));
            }
            let mut found = Vec::with_capacity(batch.len());
            for (index, read) in reads.into_iter().enumerate() {
                let znode = none_if_unreadable(read.await)?;
                let (id, (place, worker)) = batch[index].clone();
                found.push(znode.map(|(data, stat)| {
                    FoundTask::new(id, place, worker, super::StoredZnode { data, stat })
                }));
            }
            Ok(found)
        };
        retry_on_disconnect(&self.client, read).await
    }

    async fn locate(&self, id: &TaskId) -> Result<Option<Location>, Error> {
        retry_on_disconnect(&self.client, || locate(&self.client, &self.layout, id)).await
    }

    async fn state_of(&mut self, found: &FoundTask) -> Result<JobState, Error> {
        let is_cancelled =
            || found.head.last.as_ref().is_some_and(|it| it.cause == Cause::Cancelled);
        Ok(match found.state {
            TaskState::Waiting if self.is_blocked(found).await? => JobState::Blocked,
            TaskState::Waiting if found.due_ms().is_some_and(|due| due > now(&self.client)) => {
                JobState::Delayed
            }
            TaskState::Waiting => JobState::Waiting,
            TaskState::Assigned if self.has_started(found).await? => JobState::Running,
            TaskState::Assigned => JobState::Waiting,
            TaskState::Done => JobState::Done,
            TaskState::Dead if is_cancelled() => JobState::Cancelled,
            TaskState::Dead => JobState::Failed,
        })
    }

    async fn is_blocked(&self, found: &FoundTask) -> Result<bool, Error> {
        let JobReader { client, layout, .. } = self;
        // The newest inputs tend to finish last.
        for inputs in found.head.awaited().rchunks(MAX_IN_FLIGHT) {
            let read = || without_result(client, layout, inputs);
            if !retry_on_disconnect(client, read).await?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn has_started(&mut self, found: &FoundTask) -> Result<bool, Error> {
        let covers = |starts: &StartRecord| starts.covers(&found.id, found.stat.czxid);
        if !found.head.offer || self.starts.get(&found.worker).is_some_and(covers) {
            return Ok(true);
        }
        let JobReader { client, layout, .. } = &*self;
        let read = || StartRecord::read(client, layout, &found.worker);
        let (starts, _) = retry_on_disconnect(client, read).await?;
        let has_started = covers(&starts);
        self.starts.insert(found.worker.clone(), starts);
        Ok(has_started)
    }
}
