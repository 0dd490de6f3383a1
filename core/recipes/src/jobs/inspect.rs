//! Read-only views of a task queue for the web console and the Apps. This is not a stable API.
//!
//! A client can only list all children of a znode at once, which is too slow for a page that polls
//! a long queue. An [`Inspector`] therefore reads through a [`TreeReader`], which the server
//! implements on its own tree. The reads are not one snapshot, so a job that moves meanwhile can
//! be counted twice or not at all.

mod backlog;
mod controls;
mod dependents;
mod details;
mod excerpt;
mod jobs;
mod keyed;
mod load;
mod messages;
mod overview;
mod parts;
mod query;
mod retries;
mod scan;
mod schedules;
mod search;
mod state;
mod summary;
mod survey;
mod workers;
mod workflow;

pub use backlog::{BacklogCount, BacklogView};
use bytes::Bytes;
pub use dependents::{Dependents, InputLoss};
pub use details::JobDetails;
pub use details::related::RelatedJob;
pub use jobs::{JobCounts, JobReader};
pub use keyed::KeyedJob;
pub use load::QueueLoad;
pub use overview::Overview;
use pinfold_client::{Error, ErrorCode, Stat, path};
pub use query::{JobQuery, PageRange};
pub use retries::RetryPreview;
pub use schedules::ScheduleView;
pub use search::{JobIds, JobPage};
pub use summary::{QueueSummary, QueueTotals};
pub use survey::QueueSurvey;
pub use workers::WorkerView;
pub use workflow::WorkflowView;

use crate::base::session::invalid_argument;
use crate::jobs::layout::Layout;
pub use crate::jobs::manage::retry::report::{RetryReport, retry_and_report};
pub use crate::jobs::model::hold_up::HoldUp;
use crate::jobs::model::job::Place;
pub use crate::jobs::model::selection::JobSelection;
pub use crate::jobs::model::selection::text::{SearchScope, TextSearch};
pub use crate::jobs::model::state::JobState;
pub use crate::jobs::model::view::JobView;
use crate::jobs::record::JobId;

/// The maximum number of children that one call to [`TreeReader::children`] returns.
const BATCH: usize = 256;

/// The data and stat of a znode.
#[derive(Clone, Debug)]
pub struct StoredZnode {
    /// The data, which is empty if it is null.
    pub data: Bytes,
    /// The stat.
    pub stat: Stat,
}

/// The name of a child, and its contents if the reader is allowed to read it.
pub type ListedChild = (String, Option<StoredZnode>);

type NamedZnode = (String, StoredZnode);

/// Reads a tree with the permissions of one user.
pub trait TreeReader {
    /// Returns the server's time in milliseconds since the Unix epoch.
    fn now_ms(&self) -> i64;

    /// Returns the first zxid after the latest restore, or 0 if there has been none.
    fn restore_zxid(&self) -> i64 {
        0
    }

    /// Returns a znode, or `None` if it does not exist.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not read the znode.
    fn get(&self, path: &str) -> Result<Option<StoredZnode>, Error>;

    /// Returns up to `limit` children that follow the name `after` in the given order. A missing
    /// znode has no children.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not read the parent.
    fn children(
        &self,
        path: &str,
        after: Option<&str>,
        is_descending: bool,
        limit: usize,
    ) -> Result<Vec<ListedChild>, Error>;
}

/// Describes the task queue under one root.
///
/// Every method fails with `NO_AUTH` if the user may not read a parent znode that it needs.
pub struct Inspector<'a> {
    tree: &'a dyn TreeReader,
    layout: Layout,
    /// The stat of the newest znode that every queue has.
    created: Stat,
}

impl<'a> Inspector<'a> {
    /// Opens the queue under `root`.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if `root` is not a valid path, `NO_NODE` if it is not the root of
    /// a queue, and `NO_AUTH` if the user may not read the queue.
    pub fn open(tree: &'a dyn TreeReader, root: &str) -> Result<Inspector<'a>, Error> {
        path::validate(root).map_err(|error| invalid_argument(error.to_string()))?;
        let layout = Layout::new(root);
        let parents = [layout.master(), layout.workers(), layout.jobs(), layout.assign()];
        let mut created = Stat::default();
        for path in [root].into_iter().chain(parents.iter().map(String::as_str)) {
            let Some(StoredZnode { stat, .. }) = tree.get(path)? else {
                let message = format!("{root} is not a job queue: {path} does not exist");
                return Err(Error::new(ErrorCode::NoNode, message));
            };
            if stat.czxid > created.czxid {
                created = stat;
            }
        }
        Ok(Inspector { tree, layout, created })
    }

    /// Returns the path of the znode under which the jobs in `state` are stored.
    pub fn parent_path(&self, state: Place) -> String {
        state.parent(&self.layout)
    }

    /// Returns the path of a schedule's znode.
    pub fn schedule_path(&self, name: &str) -> String {
        self.layout.schedule(name)
    }

    /// Returns the path of the znode that holds a job.
    ///
    /// # Errors
    /// Returns `NO_NODE` if the job does not exist.
    pub fn job_path(&self, job: &JobId) -> Result<String, Error> {
        Ok(self.locate(job)?.path(&self.layout))
    }

    /// Returns all children of `path` in ascending order, reading them in batches.
    fn all_children(&self, path: &str) -> Result<Vec<ListedChild>, Error> {
        let mut children: Vec<ListedChild> = Vec::new();
        loop {
            let after = children.last().map(|(name, _)| name.as_str());
            let batch = self.tree.children(path, after, false, BATCH)?;
            let is_last = batch.len() < BATCH;
            children.extend(batch);
            if is_last {
                return Ok(children);
            }
        }
    }

    /// Examines up to `limit` children after the name `after`. Returns those that the user may
    /// read, and the position of the next page if there is one.
    fn page_of(
        &self,
        path: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<NamedZnode>, Option<String>), Error> {
        let mut children = self.tree.children(path, after, false, limit + 1)?;
        let has_more = children.len() > limit;
        children.truncate(limit);
        let next = children.last().filter(|_| has_more).map(|(name, _)| name.clone());
        let readable = children.into_iter().filter_map(|(name, znode)| Some((name, znode?)));
        Ok((readable.collect(), next))
    }

    /// Returns `true` if a znode exists. The user must be allowed to list its parent.
    fn has_marker(&self, path: &str) -> bool {
        !matches!(self.tree.get(path), Ok(None))
    }
}

fn child_count(znode: Option<&StoredZnode>) -> u64 {
    znode.map_or(0, |znode| u64::try_from(znode.stat.num_children).unwrap_or(0))
}
