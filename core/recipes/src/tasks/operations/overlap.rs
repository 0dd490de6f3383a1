//! Finds out whether the previous task of a schedule is unfinished.
//!
//! The multi that submits a task cannot store the task's ID in the schedule, because the server
//! chooses the ID. A master therefore remembers the tasks that it has submitted, and searches the
//! queue once for the tasks of earlier masters. A retry stores the ID of the task that it revives.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};

use pinfold_client::{Client, Error, MultiResult, Outcome};
use pinfold_system::internal::lock;
use tokio::sync::Semaphore;

use crate::base::bulk::window;
use crate::base::payload::decode;
use crate::base::znode::none_if_unreadable;
use crate::tasks::layout::{Layout, QueueNode};
use crate::tasks::model::schedule::record::ScheduleRecord;
use crate::tasks::model::task::TaskState;
use crate::tasks::operations::locate::{Location, locate};
use crate::tasks::operations::scan::Scan;
use crate::tasks::record::compact::CompactId;
use crate::tasks::record::{IdHead, TaskId};

/// The maximum number of concurrent reads during a search.
const MAX_IN_FLIGHT: usize = 64;

/// Returns the submission ID of the task that a schedule submits for a due time.
pub(crate) fn submission_id(schedule: &str, due: i64) -> String {
    format!("{schedule}@{due}")
}

/// Returns the name of the schedule that has submitted the task with this submission ID.
pub(crate) fn schedule_of(submission_id: &str) -> Option<&str> {
    submission_id.rsplit_once('@').map(|(schedule, _)| schedule)
}

/// The most recent task of each schedule, as far as the leading master knows.
pub(crate) struct LatestTasks<'a> {
    client: &'a Client,
    layout: &'a Layout,
    by_schedule: Mutex<BTreeMap<String, TaskId>>,
    /// Whether `by_schedule` may lack a task. This is so at first, and after a lost reply.
    needs_search: AtomicBool,
    /// Allows one search at a time, whose result serves all schedules.
    searches: Semaphore,
    /// The zxid up to which [`LatestTasks::include_changes`] has included all tasks.
    included_zxid: tokio::sync::Mutex<i64>,
}

impl<'a> LatestTasks<'a> {
    pub(crate) fn new(client: &'a Client, layout: &'a Layout) -> LatestTasks<'a> {
        let needs_search = AtomicBool::new(true);
        let searches = Semaphore::new(1);
        LatestTasks {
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
    /// A client other than the master does not see the schedules submit their tasks. Each submit
    /// writes the schedule, so that client must pass the schedule's `mzxid` here.
    pub(crate) async fn include_changes(&self, zxid: i64) -> Result<(), Error> {
        let mut included = self.included_zxid.lock().await;
        if zxid > *included {
            // The search will follow this read, so it also serves the other schedules.
            let tasks = none_if_unreadable(self.client.exists(&self.layout.tasks()).await)?;
            *included = zxid.max(tasks.flatten().unwrap_or_default().pzxid);
            self.needs_search.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Records the reply to the multi that submits a task of `schedule`.
    pub(crate) fn on_submit_reply(&self, schedule: &str, reply: &Result<Vec<MultiResult>, Error>) {
        match reply.as_ref().map(|results| results.last()) {
            Ok(Some(MultiResult::Created { path, .. })) => {
                if let Some(QueueNode::Task(task)) = self.layout.parse_path(path) {
                    self.record(schedule, task);
                }
            }
            Err(error) if error.outcome() == Outcome::NotApplied => {}
            _ => self.needs_search.store(true, Ordering::Relaxed),
        }
    }

    /// Returns the most recent or the retried task of `schedule` if it has no result or dead letter
    /// yet. A retried task that has finished is removed from `record`.
    pub(crate) async fn unfinished(
        &self,
        schedule: &str,
        record: &mut ScheduleRecord,
    ) -> Result<Option<TaskId>, Error> {
        if let Some(task) = self.if_unfinished(record.head.retried.map(CompactId::expand)).await? {
            return Ok(Some(task));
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

    async fn if_unfinished(&self, task: Option<TaskId>) -> Result<Option<TaskId>, Error> {
        let Some(task) = task else { return Ok(None) };
        Ok(match locate(self.client, self.layout, &task).await? {
            Some(Location::Done(..) | Location::Dead(..)) | None => None,
            Some(_) => Some(task),
        })
    }

    /// Reads the waiting and assigned tasks, and records those that a schedule has submitted.
    async fn search(&self) -> Result<(), Error> {
        self.client.sync(self.layout.root()).await?;
        let unfinished = [TaskState::Waiting, TaskState::Assigned];
        let mut scan = Scan::new(self.client, self.layout, &unfinished);
        while let Some(page) = scan.next_page().await? {
            for batch in page.chunks(window(self.client, MAX_IN_FLIGHT)) {
                for (task, found) in scan.read(batch).await? {
                    if let Ok((head, _)) = decode::<IdHead>(&found.into_record().0)
                        && let Some(schedule) = schedule_of(&head.id)
                    {
                        self.record(schedule, task);
                    }
                }
            }
        }
        // A master cannot have assigned a task to a worker whose assignments it may not list.
        none_if_unreadable(scan.finish()).map(drop)
    }

    fn record(&self, schedule: &str, task: TaskId) {
        let mut by_schedule = self.by_schedule();
        if by_schedule.get(schedule).is_none_or(|known| *known < task) {
            by_schedule.insert(schedule.to_owned(), task);
        }
    }

    fn by_schedule(&self) -> MutexGuard<'_, BTreeMap<String, TaskId>> {
        lock(&self.by_schedule)
    }
}
