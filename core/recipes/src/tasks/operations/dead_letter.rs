//! Creating and reading dead letters, the records of tasks that failed permanently or were
//! cancelled.

use std::future::ready;
use std::str::FromStr;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use pinfold_client::{Client, Error, MultiOp, Stat};

use crate::base::bulk;
use crate::base::payload::{decode, encode};
use crate::base::retry::retry_on_disconnect;
use crate::base::session::invalid_argument;
use crate::base::znode::{create_persistent_op, none_if_missing, none_if_unreadable};
use crate::tasks::layout::Layout;
use crate::tasks::layout::listing::{FULL_PAGE, Listing};
use crate::tasks::model::options::TaskOptions;
use crate::tasks::model::options::submit_options::SubmitOptions;
use crate::tasks::operations::clock::now;
use crate::tasks::record::compact::CompactId;
use crate::tasks::record::{
    Cause, DeadHead, History, LastFailure, Scheduling, TaskHead, TaskId, truncate_reason,
};

/// The maximum number of concurrent dead letter reads.
const MAX_IN_FLIGHT: usize = 64;

const CAUSES: [Cause; 5] =
    [Cause::Failed, Cause::Vanished, Cause::Deadline, Cause::Cancelled, Cause::Unreadable];

/// The record of a task that failed permanently or was cancelled.
#[derive(Clone, Debug, PartialEq)]
pub struct DeadLetter {
    /// The ID of the task.
    pub task: TaskId,
    /// The number of the last attempt, starting at 1. It is 0 if the znode was not a valid task
    /// record.
    pub attempt: u32,
    /// The ID of the worker that held the task. Empty if the task was not assigned.
    pub worker: String,
    /// The category of the failure.
    pub cause: Cause,
    /// A human-readable description of the failure.
    pub reason: String,
    /// The stack trace of the handler's most recent exception, truncated to 8 KiB. Empty if there
    /// is none.
    pub trace: String,
    /// The time at which the task became a dead letter, in milliseconds since the Unix epoch, or 0
    /// if unknown.
    pub ended_ms: i64,
    /// The payload that was submitted. If the znode was not a valid task record, this is its raw
    /// data.
    pub payload: Bytes,
    /// The options that the task was submitted with, or the defaults if they are unknown. The
    /// initial delay is omitted, because it only applies to the first attempt.
    pub options: SubmitOptions,
}

/// A decoded dead letter and the stat of its znode.
pub(crate) struct DeadTask {
    pub(crate) task: TaskId,
    pub(crate) head: DeadHead,
    pub(crate) payload: Bytes,
    pub(crate) stat: Stat,
}

impl DeadTask {
    pub(crate) fn decode(task: TaskId, data: Bytes, stat: Stat) -> DeadTask {
        let (head, payload) = match decode::<DeadHead>(&data) {
            Ok(record) => record,
            // The znode was not written by the task queue.
            Err(reason) => {
                let cause = Cause::Unreadable;
                (DeadHead { reason, cause, ended: stat.ctime, ..DeadHead::default() }, data)
            }
        };
        DeadTask { task, head, payload, stat }
    }

    /// Returns the header for a replay of this task. The header records why the original task
    /// failed.
    pub(crate) fn replay_head(&self, submitted: i64) -> TaskHead {
        let DeadHead { cause, reason, trace, error_type, .. } = self.head.clone();
        let last = LastFailure { cause, reason, trace };
        // If the original was not a task record, its deadlines are unknown, so set none.
        let task = self.head.task.as_deref().cloned().unwrap_or_else(TaskHead::without_deadlines);
        let TaskHead { mut options, scheduling, unknown, .. } = task;
        options.links = options.links.with_forward(None);
        TaskHead {
            attempt: 1,
            id: format!("replay-{:x}", self.stat.czxid),
            options,
            scheduling: Scheduling { turn: 0, not_before: 0, delay: 0, apart: 0, ..scheduling },
            history: History { submitted, ..History::default() }.with_failure(last, error_type),
            unknown,
        }
    }

    pub(crate) fn into_letter(self) -> DeadLetter {
        let options = self.head.task.as_deref().map(TaskOptions::from_head).unwrap_or_default();
        let options = options.into_submit_options();
        let DeadTask { task, head, payload, .. } = self;
        let DeadHead { attempt, worker, cause, reason, trace, ended: ended_ms, .. } = head;
        DeadLetter { task, attempt, worker, cause, reason, trace, ended_ms, payload, options }
    }
}

impl FromStr for Cause {
    type Err = Error;

    /// Parses a name that [`Cause::as_str`] returns.
    fn from_str(name: &str) -> Result<Cause, Error> {
        CAUSES.into_iter().find(|cause| cause.as_str() == name).ok_or_else(|| {
            let names = CAUSES.map(Cause::as_str).join(", ");
            invalid_argument(format!("unknown cause {name:?}: it must be one of {names}"))
        })
    }
}

/// Returns the tasks that have a dead letter, in ascending order of task number.
pub(crate) async fn list_dead(client: &Client, layout: &Layout) -> Result<Vec<TaskId>, Error> {
    Listing::ascending(layout.dead(), FULL_PAGE).collect(client).await
}

/// Reads the dead letters of `tasks` in order, and skips those that are missing or unreadable.
pub(crate) fn read_letters<'a>(
    client: &'a Client,
    layout: &'a Layout,
    tasks: Vec<TaskId>,
) -> BoxStream<'a, Result<DeadLetter, Error>> {
    let reads = stream::iter(tasks).map(move |task| read_dead(client, layout, task));
    let letter = |read: Result<Option<DeadTask>, Error>| {
        let found = none_if_unreadable(read).map(Option::flatten).transpose();
        ready(found.map(|found| found.map(DeadTask::into_letter)))
    };
    reads.buffered(MAX_IN_FLIGHT).filter_map(letter).boxed()
}

pub(crate) async fn read_dead(
    client: &Client,
    layout: &Layout,
    task: TaskId,
) -> Result<Option<DeadTask>, Error> {
    let path = layout.dead_letter(&task);
    let found = none_if_missing(retry_on_disconnect(client, || bulk::get(client, &path)).await)?;
    Ok(found.map(|(data, stat)| DeadTask::decode(task, data, stat)))
}

/// Returns the dead letter of `task`, if it has one.
pub(crate) async fn dead_letter(
    client: &Client,
    layout: &Layout,
    task: &TaskId,
) -> Result<Option<DeadLetter>, Error> {
    Ok(read_dead(client, layout, task.clone()).await?.map(DeadTask::into_letter))
}

/// The contents of a dead letter that is about to be created.
pub(crate) struct NewDeadLetter<'a> {
    pub(crate) task: &'a TaskId,
    pub(crate) head: &'a TaskHead,
    pub(crate) payload: &'a [u8],
    /// The ID of the worker that held the task. Empty if the task was not assigned.
    pub(crate) worker: &'a str,
    pub(crate) cause: Cause,
    pub(crate) reason: &'a str,
    /// The stack trace, already truncated to the size limit.
    pub(crate) trace: &'a str,
    /// The type of the exception, already truncated to the size limit, or `None` if unknown.
    pub(crate) error_type: Option<&'a str>,
    /// Identifies the writer of the dead letter. See [`DeadHead::by`].
    pub(crate) by: String,
    pub(crate) now_ms: i64,
}

impl NewDeadLetter<'_> {
    /// Returns the operations that create the dead letter and delete the task's progress znode.
    pub(crate) fn ops(&self, layout: &Layout) -> Vec<MultiOp> {
        self.ops_with_input(layout, None)
    }

    /// Returns the operations like [`NewDeadLetter::ops`], and records the input that has failed.
    pub(crate) fn ops_with_input(
        &self,
        layout: &Layout,
        failed_input: Option<CompactId>,
    ) -> Vec<MultiOp> {
        let mut task = self.head.clone();
        (task.scheduling.progress, task.scheduling.from) = (false, String::new());
        (task.history.last, task.history.last_error_type) = (None, None);
        let dead = DeadHead {
            attempt: self.head.attempt,
            worker: self.worker.to_owned(),
            reason: truncate_reason(self.reason).to_owned(),
            trace: self.trace.to_owned(),
            error_type: self.error_type.map(str::to_owned),
            cause: self.cause,
            id: self.head.id.clone(),
            by: self.by.clone(),
            ended: self.now_ms,
            task: Some(Box::new(task)),
            failed_input,
            ..DeadHead::default()
        };
        let mut ops =
            vec![create_persistent_op(layout.dead_letter(self.task), encode(&dead, self.payload))];
        ops.extend(self.head.scheduling.progress.then(|| delete_progress(layout, self.task)));
        ops
    }
}

/// Returns the most recent stack trace of the task's earlier attempts, or an empty string.
pub(crate) fn last_trace(head: &TaskHead) -> &str {
    head.history.last.as_ref().map_or("", |last| &last.trace)
}

pub(crate) fn delete_progress(layout: &Layout, task: &TaskId) -> MultiOp {
    MultiOp::Delete { path: layout.progress_of(task), version: -1 }
}

/// Returns the operation that creates a dead letter for an invalid task record. The dead letter
/// keeps the original data unchanged.
pub(crate) fn unreadable_letter_op(
    client: &Client,
    layout: &Layout,
    task: &TaskId,
    data: &Bytes,
    reason: String,
) -> MultiOp {
    let (cause, ended) = (Cause::Unreadable, now(client));
    let head = DeadHead { reason, cause, ended, ..DeadHead::default() };
    create_persistent_op(layout.dead_letter(task), encode(&head, data))
}
