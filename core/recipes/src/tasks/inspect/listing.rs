//! Lists the tasks under one parent znode, a page at a time.

use pinfold_client::Error;
use serde::Serialize;

use super::Inspector;
use super::excerpt::PREVIEW;
use super::scan::RecordCursor;
use super::search::JobQuery;
use super::task::TaskRow;
use crate::tasks::model::state::JobState;
use crate::tasks::model::task::TaskState;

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

/// A page of tasks. A short page need not be the last, because one call examines few tasks.
#[derive(Debug, Serialize)]
pub struct TaskPage {
    tasks: Vec<TaskRow>,
    /// The position at which the next page starts, or `None` if all tasks have been examined.
    next: Option<String>,
}

impl Inspector<'_> {
    /// Returns the tasks that match `filter`. Tasks that the user may not read are omitted.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not read a parent znode.
    pub fn tasks(&self, filter: &TaskFilter) -> Result<TaskPage, Error> {
        let context = self.wait_context(filter.place)?;
        let selection = self.selection_of(&JobQuery {
            states: Vec::from_iter(filter.is_delayed.then_some(JobState::Delayed)),
            task: filter.function.clone(),
            ..JobQuery::default()
        });
        let after = filter.after.as_deref();
        let mut scan = RecordCursor::new(self, [filter.place], after, filter.is_descending);
        let mut tasks = Vec::new();
        while tasks.len() < filter.limit
            && let Some((task, _)) = scan.next_match(&selection)?
        {
            tasks.push(self.row(&task, &context, PREVIEW));
        }
        Ok(TaskPage { tasks, next: scan.finish()? })
    }
}
