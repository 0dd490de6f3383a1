//! Finds out whether the previous job of a schedule is unfinished.
//!
//! The multi that submits a job cannot store the job's ID in the schedule, because the server
//! chooses the ID. A master therefore remembers the jobs that it has submitted, and searches the
//! queue once for the jobs of earlier masters. A retry stores the ID of the job that it revives.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};

use pinfold_client::{Client, Error, MultiResult, Outcome};
use pinfold_system::internal::lock;
use tokio::sync::Semaphore;

use crate::base::bulk::window;
use crate::base::payload::decode;
use crate::base::znode::none_if_unreadable;
use crate::jobs::layout::{Layout, QueueNode};
use crate::jobs::model::job::Place;
use crate::jobs::model::schedule::record::ScheduleRecord;
use crate::jobs::read::locate::{Location, locate};
use crate::jobs::read::scan::Scan;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::{IdHead, JobId};

/// The maximum number of concurrent reads during a search.
const MAX_IN_FLIGHT: usize = 64;

/// Returns the submission ID of the job that a schedule submits for a due time.
pub(crate) fn submission_id(schedule: &str, due: i64) -> String {
    format!("{schedule}@{due}")
}

/// Returns the name of the schedule that has submitted the job with this submission ID.
pub(crate) fn schedule_of(submission_id: &str) -> Option<&str> {
    submission_id.rsplit_once('@').map(|(schedule, _)| schedule)
}

/// The most recent job of each schedule, as far as the leading master knows.
pub(crate) struct LatestJobs<'a> {
    client: &'a Client,
    layout: &'a Layout,
    by_schedule: Mutex<BTreeMap<String, JobId>>,
    /// Whether `by_schedule` may lack a job. This is so at first, and after a lost reply.
    needs_search: AtomicBool,
    /// Allows one search at a time, whose result serves all schedules.
    searches: Semaphore,
    /// The zxid up to which [`LatestJobs::include_changes`] has included all jobs.
    included_zxid: tokio::sync::Mutex<i64>,
}

impl<'a> LatestJobs<'a> {
    pub(crate) fn new(client: &'a Client, layout: &'a Layout) -> LatestJobs<'a> {
        let needs_search = AtomicBool::new(true);
        let searches = Semaphore::new(1);
        LatestJobs {
            client,
            layout,
            by_schedule: Mutex::default(),
            needs_search,
            searches,
            included_zxid: tokio::sync::Mutex::default(),
        }
    }

    /// Searches again before the next answer, unless the last search includes the change at `zxid`.
    ///
    /// A client other than the master does not see the schedules submit their jobs. Each submit
    /// writes the schedule, so that client must pass the schedule's `mzxid` here.
    pub(crate) async fn include_changes(&self, zxid: i64) -> Result<(), Error> {
        let mut included = self.included_zxid.lock().await;
        if zxid > *included {
            // The search will follow this read, so it also serves the other schedules.
            let jobs = none_if_unreadable(self.client.exists(&self.layout.jobs()).await)?;
            *included = zxid.max(jobs.flatten().unwrap_or_default().pzxid);
            self.needs_search.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Records the reply to the multi that submits a job of `schedule`.
    pub(crate) fn on_submit_reply(&self, schedule: &str, reply: &Result<Vec<MultiResult>, Error>) {
        match reply.as_ref().map(|results| results.last()) {
            Ok(Some(MultiResult::Created { path, .. })) => {
                if let Some(QueueNode::Job(job)) = self.layout.parse_path(path) {
                    self.record(schedule, job);
                }
            }
            Err(error) if error.outcome() == Outcome::NotApplied => {}
            _ => self.needs_search.store(true, Ordering::Relaxed),
        }
    }

    /// Returns the most recent or the retried job of `schedule` if it has no result or dead letter
    /// yet. A retried job that has finished is removed from `record`.
    pub(crate) async fn unfinished(
        &self,
        schedule: &str,
        record: &mut ScheduleRecord,
    ) -> Result<Option<JobId>, Error> {
        if let Some(job) = self.if_unfinished(record.head.retried.map(CompactId::expand)).await? {
            return Ok(Some(job));
        }
        record.head.retried = None;
        let permit = self.searches.acquire().await;
        if self.needs_search.swap(false, Ordering::Relaxed) {
            self.search()
                .await
                .inspect_err(|_| self.needs_search.store(true, Ordering::Relaxed))?;
        }
        drop(permit);
        let latest = self.by_schedule().get(schedule).cloned();
        self.if_unfinished(latest).await
    }

    async fn if_unfinished(&self, job: Option<JobId>) -> Result<Option<JobId>, Error> {
        let Some(job) = job else { return Ok(None) };
        Ok(match locate(self.client, self.layout, &job).await? {
            Some(Location::Done(..) | Location::Dead(..)) | None => None,
            Some(_) => Some(job),
        })
    }

    /// Reads the waiting and assigned jobs, and records those that a schedule has submitted.
    async fn search(&self) -> Result<(), Error> {
        self.client.sync(self.layout.root()).await?;
        let unfinished = [Place::Waiting, Place::Assigned];
        let mut scan = Scan::new(self.client, self.layout, &unfinished);
        while let Some(page) = scan.next_page().await? {
            for batch in page.chunks(window(self.client, MAX_IN_FLIGHT)) {
                for (job, found) in scan.read(batch).await? {
                    if let Ok((head, _)) = decode::<IdHead>(&found.into_record().0)
                        && let Some(schedule) = schedule_of(&head.id)
                    {
                        self.record(schedule, job);
                    }
                }
            }
        }
        // A master cannot have assigned a job to a worker whose assignments it may not list.
        none_if_unreadable(scan.finish()).map(drop)
    }

    fn record(&self, schedule: &str, job: JobId) {
        let mut by_schedule = self.by_schedule();
        if by_schedule.get(schedule).is_none_or(|known| *known < job) {
            by_schedule.insert(schedule.to_owned(), job);
        }
    }

    fn by_schedule(&self) -> MutexGuard<'_, BTreeMap<String, JobId>> {
        lock(&self.by_schedule)
    }
}
