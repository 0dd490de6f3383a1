//! Describes, lists and counts the jobs of an App through a client, in the App's terms.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::future::join_all;
use pinfold_client::Error;
use serde::Serialize;

use crate::base::bulk::window;
use crate::base::retry::retry_on_disconnect;
use crate::base::session::invalid_argument;
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::tasks::handles::queue::TaskQueue;
use crate::tasks::layout::listing::Listing;
use crate::tasks::model::selection::JobSelection;
use crate::tasks::model::state::{JobState, STATES, Standing};
use crate::tasks::model::task::{FoundTask, TaskState};
use crate::tasks::model::waiting::{WaitReason, Workforce};
use crate::tasks::operations::metrics::counts;
use crate::tasks::operations::status::{MAX_IN_FLIGHT, Place, StateCounts, StateReader};
use crate::tasks::record::metadata::Metadata;
use crate::tasks::record::needs::function_ability;
use crate::tasks::record::{Cause, TaskId};

/// The maximum number of jobs on a page.
const MAX_PAGE: u16 = 1_000;
/// The size of the records under one parent znode after which counting stops, in bytes.
const SAMPLE_BYTES: usize = 64 << 20;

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
    error_type: String,
    trace: String,
    /// Why the job has not started. A page of jobs leaves it empty.
    waits_for: String,
    metadata: Metadata,
}

impl JobView {
    pub(crate) fn new(found: FoundTask, standing: Standing) -> JobView {
        let (state, attempts) = (standing.state(), standing.attempts(&found));
        let (name, due_ms) = (found.function().to_owned(), found.due_ms().unwrap_or(0));
        let inputs = found.dependencies().iter().map(|it| it.expand().to_string()).collect();
        let FoundTask { id, head, worker, payload, ended_ms, .. } = found;
        let cause = head.history.last.as_ref().map(|last| last.cause);
        let error_type = head.history.error_type().to_owned();
        let (reason, trace) =
            head.history.last.map(|last| (last.reason, last.trace)).unwrap_or_default();
        JobView {
            payload: payload.and_then(|(data, bytes)| (data.len() == bytes).then_some(data)),
            id: id.to_string(),
            name,
            state,
            inputs,
            attempts,
            worker,
            submitted_ms: head.history.submitted,
            due_ms,
            started_ms: if attempts > 0 { head.history.started } else { 0 },
            finished_ms: ended_ms.unwrap_or(0),
            cause,
            reason,
            error_type,
            trace,
            waits_for: String::new(),
            metadata: head.options.metadata,
        }
    }

    pub(crate) fn waiting_for(self, wait: Option<WaitReason>) -> JobView {
        JobView { waits_for: WaitReason::obstacle(wait), ..self }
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

impl JobFilter {
    /// Returns the limit, or `INVALID_ARGUMENT` if it is out of range.
    pub(crate) fn page_len(&self) -> Result<usize, Error> {
        let limit = self.limit as usize;
        if !(1..=MAX_PAGE.into()).contains(&limit) {
            let message = format!("limit is {limit}, but must be between 1 and {MAX_PAGE}");
            return Err(invalid_argument(message));
        }
        Ok(limit)
    }

    /// Returns a number that ascends in the order of the listing.
    pub(crate) fn rank(&self, id: &TaskId) -> u64 {
        if self.is_descending { u64::MAX - id.sequence() } else { id.sequence() }
    }

    pub(crate) fn has_name(&self, name: &str) -> bool {
        self.names.is_empty() || self.names.iter().any(|wanted| wanted == name)
    }

    pub(crate) fn has_state(&self, state: JobState) -> bool {
        self.state.is_none_or(|wanted| wanted == state)
    }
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

impl JobCounts {
    /// Counts `jobs` for a queue without workers.
    pub(crate) fn of(jobs: impl Iterator<Item = JobState>, is_paused: bool) -> JobCounts {
        let mut states = BTreeMap::from(STATES.map(|(state, _)| (state, 0)));
        jobs.for_each(|state| *states.entry(state).or_default() += 1);
        JobCounts { states, workers: 0, is_paused, is_estimate: false }
    }
}

/// Reads the jobs of one queue. An instance serves one call, because it syncs only once.
///
/// Every method retries after a disconnect. It fails if the session ends or the server rejects a
/// request. The reads are not one snapshot.
pub struct JobReader(StateReader);

impl JobReader {
    /// Prepares to read the jobs of `queue`, including those of all completed writes.
    ///
    /// # Errors
    /// See [`JobReader`].
    pub async fn open(queue: &TaskQueue) -> Result<JobReader, Error> {
        let (client, layout) = queue.session();
        none_if_missing(retry_on_disconnect(&client, || client.sync(layout.root())).await)?;
        Ok(JobReader(StateReader::new(&client, &layout)))
    }

    /// Describes a job, or returns `None` if it does not exist.
    ///
    /// # Errors
    /// See [`JobReader`].
    pub async fn job(self, id: &TaskId) -> Result<Option<JobView>, Error> {
        let Some(found) = self.0.find(id).await? else { return Ok(None) };
        let (standing, wait) = self.0.explain(&found).await?;
        Ok(Some(JobView::new(found, standing).waiting_for(wait)))
    }

    /// Returns the jobs that match `filter` in the order of their IDs. Only the last page is short.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the limit is out of range. Also see [`JobReader`].
    pub async fn jobs(self, filter: &JobFilter) -> Result<Vec<JobView>, Error> {
        let limit = filter.page_len()?;
        let (mut jobs, mut after) = (Vec::new(), filter.after.clone());
        loop {
            let candidates = self.candidates(filter, after.as_ref()).await?;
            for batch in candidates.chunks(window(&self.0.client, MAX_IN_FLIGHT.min(limit.max(16))))
            {
                let mut found = self.read(batch).await?;
                found.retain(|task| filter.has_name(task.function()));
                for (found, standing) in self.0.classify(found).await? {
                    if filter.has_state(standing.state()) {
                        jobs.push(JobView::new(found, standing));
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
    pub async fn counts(self) -> Result<JobCounts, Error> {
        let (client, layout) = (&self.0.client.clone(), &self.0.layout.clone());
        let totals = retry_on_disconnect(client, || counts(client, layout)).await?;
        let paused = retry_on_disconnect(client, || client.exists(&layout.paused())).await?;
        let mut counts = self.0.count_unfinished(SAMPLE_BYTES).await?;
        self.0.count(TaskState::Dead, SAMPLE_BYTES, &mut counts).await?;
        let StateCounts { mut states, is_estimate, .. } = counts;
        states.insert(JobState::Done, totals.done);
        Ok(JobCounts { states, workers: totals.workers, is_paused: paused.is_some(), is_estimate })
    }

    /// Counts the jobs of one task, whose `names` include its aliases. The counts are exact, so
    /// this reads every record of the queue.
    ///
    /// # Errors
    /// See [`JobReader`].
    pub async fn counts_of(queue: &TaskQueue, names: &[String]) -> Result<JobCounts, Error> {
        let (client, layout) = &queue.session();
        let jobs =
            StateReader::new(client, layout).select(&JobSelection::all().names(names)).await?;
        let workers = retry_on_disconnect(client, || counts(client, layout)).await?.workers;
        let mut is_paused = false;
        for name in names {
            is_paused |= queue.function_control(name).await?.is_paused();
        }
        Ok(JobCounts { workers, ..JobCounts::of(jobs.into_values().map(|it| it.1), is_paused) })
    }

    /// Returns those of `names` that no worker has a function for. The list is empty if no worker
    /// is registered, or if a registration has not been read.
    ///
    /// # Errors
    /// See [`JobReader`].
    pub async fn unknown_functions(
        queue: &TaskQueue,
        names: &[String],
    ) -> Result<Vec<String>, Error> {
        let Workforce { registered, workers, .. } = Self::open(queue).await?.0.workforce().await?;
        let is_unknown = |name: &&String| {
            let ability = function_ability(name);
            workers.iter().all(|worker| !worker.head.abilities.contains(&ability))
        };
        let knows_all = registered > 0 && registered == workers.len();
        Ok(names.iter().filter(|_| knows_all).filter(is_unknown).cloned().collect())
    }

    /// Counts the selected jobs of each function by state. A count of 0 is left out.
    ///
    /// # Errors
    /// See [`JobReader`].
    pub async fn counts_by_function(
        self,
        selection: &JobSelection,
    ) -> Result<BTreeMap<String, BTreeMap<JobState, u64>>, Error> {
        let mut counts = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (name, state) in self.0.select(selection).await?.into_values() {
            *counts.entry(name).or_default().entry(state).or_default() += 1;
        }
        Ok(counts)
    }

    /// Returns the next [`MAX_PAGE`] IDs that can match `filter`, with the place of each.
    async fn candidates(
        &self,
        filter: &JobFilter,
        after: Option<&TaskId>,
    ) -> Result<Vec<(TaskId, Place)>, Error> {
        let mut merged = BTreeMap::new();
        // Jobs move through the places in this order, so only one that moves back can be missed.
        for place in [TaskState::Waiting, TaskState::Assigned, TaskState::Done, TaskState::Dead] {
            let listed = if filter.state.is_some_and(|state| !state.can_be_in(place)) {
                continue;
            } else if place == TaskState::Assigned {
                self.0.assignments().await?
            } else {
                let mut listing = match filter.is_descending {
                    true => {
                        Listing::descending(place.parent(&self.0.layout), MAX_PAGE).after(after)
                    }
                    false => {
                        Listing::ascending(place.parent(&self.0.layout), MAX_PAGE).after(after)
                    }
                };
                let mut ids = Vec::new();
                while ids.len() < usize::from(MAX_PAGE)
                    && let Some(page) = listing.next_ids(&self.0.client).await?
                {
                    ids.extend(page);
                }
                ids.into_iter().map(|id| (id, (place, String::new()))).collect()
            };
            merged.extend(listed.into_iter().map(|entry| (filter.rank(&entry.0), entry)));
        }
        merged.retain(|at, _| after.is_none_or(|after| *at > filter.rank(after)));
        Ok(merged.into_values().take(MAX_PAGE.into()).collect())
    }

    /// Reads jobs, and follows those that have moved since they were listed.
    async fn read(&self, batch: &[(TaskId, Place)]) -> Result<Vec<FoundTask>, Error> {
        let reads = self.0.read_at(batch).await?.into_iter().zip(batch);
        let follow = reads.map(|(found, (id, (place, _)))| async move {
            if found.is_some() || *place == TaskState::Done {
                return Ok(found);
            }
            Ok(none_if_unreadable(self.0.find(id).await)?.flatten())
        });
        let followed: Vec<Result<_, Error>> = join_all(follow.collect::<Vec<_>>()).await;
        followed.into_iter().filter_map(Result::transpose).collect()
    }
}
