//! Lists the tasks in one state, a page at a time.

use pinfold_client::{Error, ErrorCode};
use serde::Serialize;

use super::excerpt::PREVIEW;
use super::task::TaskRow;
use super::{BATCH, Inspector, ListedChild};
use crate::tasks::model::state::JobState;
use crate::tasks::model::task::{FoundTask, TaskState};
use crate::tasks::record::TaskId;

/// The maximum number of tasks that one call examines. A filter that matches few tasks can
/// therefore return a short page that is not the last one.
const MAX_EXAMINED: usize = 10_000;

/// Selects a page of tasks.
#[derive(Clone, Debug)]
pub struct TaskFilter {
    /// The state of the tasks.
    pub place: TaskState,
    /// The name of the tasks' function, or `None` for all functions.
    pub function: Option<String>,
    /// Whether to list only waiting tasks that are not due yet.
    pub is_delayed: bool,
    /// Whether to list the highest ID first.
    pub is_descending: bool,
    /// The `next` field of the previous page, or `None` for the first page.
    pub after: Option<String>,
    /// The maximum number of tasks on the page.
    pub limit: usize,
}

/// A page of tasks.
#[derive(Debug, Serialize)]
pub struct TaskPage {
    tasks: Vec<TaskRow>,
    /// The position at which the next page starts, or `None` if all tasks have been examined.
    next: Option<String>,
}

/// A child of one of the queue's parent znodes, and the worker to which it is assigned.
type Candidate = (ListedChild, String);

impl Inspector<'_> {
    /// Returns the tasks that match `filter`. Tasks that the user may not read are omitted.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not read a parent znode.
    pub fn tasks(&self, filter: &TaskFilter) -> Result<TaskPage, Error> {
        let context = self.wait_context(filter.place)?;
        let (mut tasks, mut after, mut examined) = (Vec::new(), filter.after.clone(), 0);
        loop {
            let (batch, is_last) = self.candidates(filter, after.as_deref())?;
            for ((name, znode), worker) in batch {
                if tasks.len() == filter.limit || examined == MAX_EXAMINED {
                    return Ok(TaskPage { tasks, next: after });
                }
                if let (Some(task), Some(znode)) = (TaskId::parse(&name), znode) {
                    let found = FoundTask::new(task, filter.place, worker, znode.data, znode.stat);
                    if filter.function.as_deref().is_none_or(|name| name == found.function())
                        && (!filter.is_delayed
                            || self.standing(&found).state() == JobState::Delayed)
                    {
                        tasks.push(self.row(&found, &context, PREVIEW));
                    }
                }
                (after, examined) = (Some(name), examined + 1);
            }
            if is_last {
                return Ok(TaskPage { tasks, next: None });
            }
        }
    }

    /// Returns the next children to examine, and whether no others follow them.
    fn candidates(
        &self,
        filter: &TaskFilter,
        after: Option<&str>,
    ) -> Result<(Vec<Candidate>, bool), Error> {
        let parent = self.parent_path(filter.place);
        let read = |path: &str| self.tree.children(path, after, filter.is_descending, BATCH);
        if filter.place != TaskState::Assigned {
            let batch = read(&parent)?;
            let is_last = batch.len() < BATCH;
            return Ok((batch.into_iter().map(|child| (child, String::new())).collect(), is_last));
        }
        let mut merged = Vec::new();
        for (worker, _) in self.all_children(&parent)? {
            match read(&self.layout.assignments(&worker)) {
                Ok(batch) => merged.extend(batch.into_iter().map(|child| (child, worker.clone()))),
                Err(error) if error.is(ErrorCode::NoAuth) => {}
                Err(error) => return Err(error),
            }
        }
        merged.sort_unstable_by(|((left, _), _), ((right, _), _)| match filter.is_descending {
            true => right.cmp(left),
            false => left.cmp(right),
        });
        // Beyond the first batch, the merged list can lack tasks of a worker whose batch was full.
        let is_last = merged.len() < BATCH;
        merged.truncate(BATCH);
        Ok((merged, is_last))
    }
}
