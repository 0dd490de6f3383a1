//! Describes, lists and counts the jobs of an App through a client.

use std::collections::{BTreeMap, VecDeque};

use futures::future::{join, try_join3};
use pinfold_client::Error;
use serde::Serialize;

use super::query::{JobQuery, MAX_PAGE, PageRange};
use crate::base::bulk::window;
use crate::base::retry::retry_on_disconnect;
use crate::base::znode::none_if_unreadable;
use crate::jobs::model::hold_up::HoldUp;
use crate::jobs::model::job::Place;
use crate::jobs::model::selection::JobSelection;
use crate::jobs::model::state::{JobState, STATES};
use crate::jobs::model::view::JobView;
use crate::jobs::model::waiting::Workforce;
use crate::jobs::queue::TaskQueue;
use crate::jobs::read::clock::{ensure_server_time, now};
use crate::jobs::read::metrics::counts;
use crate::jobs::read::scan::{ListedPlace, MAX_IN_FLIGHT, Scan};
use crate::jobs::read::status::{StateCounts, StateReader};
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::needs::task_ability;

/// The number of further jobs that a page reads ahead for each one that its query has rejected.
const READS_PER_REJECTION: usize = 4;
/// The size of the records under one parent znode after which counting stops, in bytes.
const SAMPLE_BYTES: usize = 64 << 20;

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
        for state in jobs {
            *states.entry(state).or_default() += 1;
        }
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
        let reader = StateReader::new(&client, &layout);
        reader.sync().await.map(|()| JobReader(reader))
    }

    /// Describes a job, or returns `None` if it does not exist.
    ///
    /// # Errors
    /// See [`JobReader`].
    pub async fn job(self, id: &JobId) -> Result<Option<JobView>, Error> {
        self.0.describe(id).await
    }

    /// Describes a job without a separate sync, and finds the job that holds it up if it is
    /// blocked. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// See [`JobReader`].
    pub async fn job_with_hold_up(
        queue: &TaskQueue,
        id: &JobId,
    ) -> Result<Option<(JobView, Option<HoldUp>)>, Error> {
        let (client, layout) = queue.session();
        let reader = StateReader::new(&client, &layout);
        let Some(job) = reader.describe(id).await? else { return Ok(None) };
        let mut hold_up = None;
        // An input that the session may not read ends the search.
        none_if_unreadable(reader.find_hold_up(job.blocked_by, &mut hold_up).await)?;
        Ok(Some((job, hold_up)))
    }

    /// Returns the jobs of the workflow of `root` in ascending order, or `None` if `root` does not
    /// exist.
    ///
    /// # Errors
    /// See [`JobReader`].
    pub async fn workflow(&self, root: &JobId) -> Result<Option<Vec<JobId>>, Error> {
        let Some(root) = CompactId::of(root) else { return Ok(None) };
        Ok(self.0.workflow(root).await?.jobs())
    }

    /// Returns the servers' time in milliseconds since the Unix epoch.
    pub async fn now_ms(&self) -> i64 {
        ensure_server_time(&self.0.client, &self.0.layout).await;
        now(&self.0.client)
    }

    /// Returns the jobs that match `query` in the order of their IDs. Only the last page is short.
    /// The pages miss no job that matches throughout, and that the session may read.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the limit is out of range, and `CONNECTION_LOSS` if the page
    /// may be incomplete. Also see [`JobReader`].
    pub async fn jobs(self, query: &JobQuery, range: &PageRange) -> Result<Vec<JobView>, Error> {
        self.page(query, None, range).await
    }

    /// Returns a page like [`JobReader::jobs`]. If `among` is given, only those jobs can match.
    ///
    /// # Errors
    /// Returns the same errors as [`JobReader::jobs`].
    pub async fn page(
        &self,
        query: &JobQuery,
        among: Option<&[JobId]>,
        range: &PageRange,
    ) -> Result<Vec<JobView>, Error> {
        let limit = range.len()?;
        let selection = query.selection();
        let mut scan = self.0.scan(&selection).within(range.numbers()).page_len(MAX_PAGE);
        if let Some(jobs) = among {
            scan = scan.among(jobs.to_vec());
        }
        let mut scan = scan.descending(range.is_descending).without_payloads();
        let mut reader = self.0.scan(&selection).descending(range.is_descending);

        // A search for a text needs the arguments, which a preselection does not read.
        let is_filtered =
            query.search.is_none() && !(query.states.is_empty() && query.tasks.is_empty());
        let preselects = async { is_filtered && self.0.has_pages().await };
        let (mut page, preselects) = join(scan.next_page(), preselects).await;
        let mut jobs = Vec::new();
        while let Some(mut listed) = page? {
            if preselects {
                listed = self.preselect(&mut scan, &listed, &selection).await?;
            }
            let wanted = limit - jobs.len();
            jobs.extend(self.read_selected(&mut reader, &listed, &selection, wanted).await?);
            if jobs.len() == limit {
                break;
            }
            page = scan.next_page().await;
        }
        reader.finish()?;
        scan.finish().map(|()| jobs)
    }

    /// Reads the listed jobs in order, until `wanted` of them have been selected.
    async fn read_selected(
        &self,
        reader: &mut Scan<'_>,
        mut listed: &[(JobId, ListedPlace)],
        selection: &JobSelection,
        wanted: usize,
    ) -> Result<Vec<JobView>, Error> {
        let mut jobs = Vec::new();
        let mut examined = 0;
        while !listed.is_empty() && jobs.len() < wanted {
            // The batches grow with the rejected jobs, so a rare state takes few round trips.
            let rejected = examined - jobs.len();
            let len = (wanted - jobs.len() + READS_PER_REJECTION * rejected).min(listed.len());
            let (batch, rest) = listed.split_at(window(&self.0.client, len.min(MAX_IN_FLIGHT)));
            listed = rest;
            examined += batch.len();
            let mut records = VecDeque::from(reader.read_jobs(batch).await?);
            while !records.is_empty() {
                let selected = self.0.take_selected(&mut records, selection).await?;
                jobs.extend(
                    selected.into_iter().map(|(job, standing)| JobView::new(job, standing)),
                );
            }
        }
        jobs.truncate(wanted);
        Ok(jobs)
    }

    /// Returns the listed jobs that are selected, so that no other job's arguments are read.
    async fn preselect(
        &self,
        scan: &mut Scan<'_>,
        listed: &[(JobId, ListedPlace)],
        selection: &JobSelection,
    ) -> Result<Vec<(JobId, ListedPlace)>, Error> {
        let mut heads = VecDeque::from(scan.read_jobs(listed).await?);
        let mut jobs = Vec::new();
        while !heads.is_empty() {
            let selected = self.0.take_selected(&mut heads, selection).await?.into_iter();
            jobs.extend(selected.map(|(job, _)| (job.id, (job.place, job.worker))));
        }
        Ok(jobs)
    }

    /// Counts the jobs in each state. Results are counted without being read.
    ///
    /// # Errors
    /// See [`JobReader`].
    pub async fn counts(self) -> Result<JobCounts, Error> {
        let client = &self.0.client.clone();
        let layout = &self.0.layout.clone();
        let (totals, paused, mut counts) = try_join3(
            retry_on_disconnect(client, || counts(client, layout)),
            retry_on_disconnect(client, || client.exists(&layout.paused())),
            self.0.count_unfinished(SAMPLE_BYTES),
        )
        .await?;
        // The dead letters come last, so that a job that fails meanwhile is not missed.
        self.0.count(Place::Dead, SAMPLE_BYTES, &mut counts).await?;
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
            is_paused |= queue.task_control(name).await?.is_paused();
        }
        Ok(JobCounts {
            workers,
            ..JobCounts::of(jobs.into_values().map(|(_, state)| state), is_paused)
        })
    }

    /// Returns those of `names` that no worker has as a task. The list is empty if no worker
    /// is registered, or if a registration has not been read.
    ///
    /// # Errors
    /// See [`JobReader`].
    pub async fn unknown_tasks(queue: &TaskQueue, names: &[String]) -> Result<Vec<String>, Error> {
        let Workforce { registered, workers, .. } =
            Self::open(queue).await?.0.workforce(None).await?;
        let is_unknown = |name: &&String| {
            let ability = task_ability(name);
            workers.iter().all(|worker| !worker.head.abilities.contains(&ability))
        };
        let knows_all = registered > 0 && registered == workers.len();
        Ok(names.iter().filter(|_| knows_all).filter(is_unknown).cloned().collect())
    }

    /// Counts the selected jobs of each task by state. A count of 0 is left out.
    ///
    /// # Errors
    /// See [`JobReader`].
    pub async fn counts_by_task(
        self,
        selection: &JobSelection,
    ) -> Result<BTreeMap<String, BTreeMap<JobState, u64>>, Error> {
        let mut counts = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (name, state) in self.0.select(selection).await?.into_values() {
            *counts.entry(name).or_default().entry(state).or_default() += 1;
        }
        Ok(counts)
    }
}
