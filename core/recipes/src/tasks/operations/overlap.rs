//! Finds out whether the previous task of a schedule is unfinished.
//!
//! The multi that submits a task cannot store the task's ID in the schedule, because the server
//! chooses the ID. A master therefore remembers the tasks that it has submitted, and searches the
//! queue once for the tasks of earlier masters. A retry stores the ID of the task that it revives.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use futures::stream::{self, StreamExt, TryStreamExt};
use pinfold_client::{Client, Error, MultiResult, Outcome};
use tokio::sync::Semaphore;

use crate::base::bulk::{self, window};
use crate::base::packed_map::PackedMap;
use crate::base::payload::decode;
use crate::base::znode::none_if_unreadable;
use crate::tasks::layout::listing::{FULL_PAGE, Listing};
use crate::tasks::layout::{Layout, QueueNode};
use crate::tasks::model::schedule::record::ScheduleRecord;
use crate::tasks::operations::locate::{Location, locate};
use crate::tasks::record::compact::CompactId;
use crate::tasks::record::{IdHead, TaskId};

/// The maximum number of concurrent reads during a search.
const MAX_IN_FLIGHT: usize = 64;

/// The number of times that a search lists the queue. One listing can miss a task that moves
/// between znodes at the same time.
const SEARCH_ROUNDS: u32 = 3;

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
}

impl<'a> LatestTasks<'a> {
    pub(crate) fn new(client: &'a Client, layout: &'a Layout) -> LatestTasks<'a> {
        let (needs_search, searches) = (AtomicBool::new(true), Semaphore::new(1));
        LatestTasks { client, layout, by_schedule: Mutex::default(), needs_search, searches }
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
        let mut read = PackedMap::default();
        for _ in 0..SEARCH_ROUNDS {
            let mut parents = vec![self.layout.tasks()];
            let listed = self.client.get_children(&self.layout.assign()).await;
            let (workers, _) = none_if_unreadable(listed)?.unwrap_or_default();
            parents.extend(workers.iter().map(|worker| self.layout.assignments(worker)));
            for parent in parents {
                self.search_parent(&parent, &mut read).await?;
            }
        }
        Ok(())
    }

    /// Reads the tasks under `parent` that are not in `read` yet, and adds them to it. The backlog
    /// can be long, so this keeps only one page of names in memory.
    async fn search_parent(
        &self,
        parent: &str,
        read: &mut PackedMap<CompactId>,
    ) -> Result<(), Error> {
        let mut listing = Listing::ascending(parent.to_owned(), FULL_PAGE);
        while let Some(mut tasks) = none_if_unreadable(listing.next(self.client).await)?.flatten() {
            tasks.retain(|task| !read.contains(*task));
            let reads = stream::iter(tasks).map(|task| self.read_task(parent, task));
            let found: Vec<_> =
                reads.buffered(window(self.client, MAX_IN_FLIGHT)).try_collect().await?;
            found.into_iter().flatten().for_each(|task| read.add(task));
        }
        Ok(())
    }

    /// Records the task `id` if a schedule has submitted it. Returns `None` if the task has moved.
    async fn read_task(&self, parent: &str, id: CompactId) -> Result<Option<CompactId>, Error> {
        let task = id.expand();
        let found = none_if_unreadable(bulk::get(self.client, &format!("{parent}/{task}")).await)?;
        let Some((data, _)) = found else { return Ok(None) };
        if let Ok((head, _)) = decode::<IdHead>(&data)
            && let Some(schedule) = schedule_of(&head.id)
        {
            self.record(schedule, task);
        }
        Ok(Some(id))
    }

    fn record(&self, schedule: &str, task: TaskId) {
        let mut by_schedule = self.by_schedule();
        if by_schedule.get(schedule).is_none_or(|known| *known < task) {
            by_schedule.insert(schedule.to_owned(), task);
        }
    }

    fn by_schedule(&self) -> MutexGuard<'_, BTreeMap<String, TaskId>> {
        self.by_schedule.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
