//! Finds a task and describes it, in whichever state it is.

mod related;

use bytes::Bytes;
use pinfold_client::{Error, ErrorCode, Stat};
use serde::Serialize;

use self::related::Relations;
use super::excerpt::{Excerpt, FULL, label, labels, shorten};
use super::waiting::WaitContext;
use super::{Inspector, StoredZnode};
use crate::base::payload::decode;
use crate::tasks::layout::Layout;
use crate::tasks::model::delays::DueTime;
use crate::tasks::operations::locate::Location;
use crate::tasks::operations::status::{TaskState, WaitReason};
use crate::tasks::record::key_limit::KeyLimit;
use crate::tasks::record::metadata::{MAX_METADATA, Metadata};
use crate::tasks::record::needs::{function_ability, function_name, split_functions};
use crate::tasks::record::{
    Cause, DeadHead, LastFailure, Limits, ProgressHead, ResultHead, TaskHead, TaskId,
};

/// How often the locations of a task are searched. A search can miss a task that is moving.
const SEARCHES: usize = 3;

/// The decoded record of a task, in one form for all states.
pub(super) struct FoundTask {
    pub(super) id: TaskId,
    pub(super) state: TaskState,
    pub(super) worker: String,
    pub(super) stat: Stat,
    /// The header. For a result, it has only the fields that the result keeps.
    pub(super) head: TaskHead,
    /// The known part of the payload and the size of the whole, unless a result does not keep it.
    pub(super) payload: Option<(Bytes, usize)>,
    pub(super) result: Option<Bytes>,
    pub(super) ended_ms: Option<i64>,
}

impl FoundTask {
    pub(super) fn new(id: TaskId, state: TaskState, worker: String, znode: StoredZnode) -> Self {
        let StoredZnode { data, stat } = znode;
        let is_finished = matches!(state, TaskState::Done | TaskState::Dead);
        let limits = Limits { start: 0, close: 0, beat: 0 };
        let head = TaskHead { limits, ..TaskHead::default() };
        let (payload, result, ended_ms) = (None, None, is_finished.then_some(stat.ctime));
        let mut found = FoundTask { id, state, worker, stat, head, payload, result, ended_ms };
        if let Err(reason) = found.read_record(&data) {
            let (cause, trace) = (Cause::Unreadable, String::new());
            found.head.last = Some(LastFailure { cause, reason, trace });
            found.payload = Some((data.clone(), data.len()));
        }
        found
    }

    pub(super) fn at(id: TaskId, location: Location) -> Self {
        let (state, worker, data, stat) = match location {
            Location::Waiting(data, stat) => (TaskState::Waiting, String::new(), data, stat),
            Location::Assigned { worker, data, stat } => (TaskState::Assigned, worker, data, stat),
            Location::Done(data, stat) => (TaskState::Done, String::new(), data, stat),
            Location::Dead(data, stat) => (TaskState::Dead, String::new(), data, stat),
        };
        FoundTask::new(id, state, worker, StoredZnode { data, stat })
    }

    fn read_record(&mut self, data: &Bytes) -> Result<(), String> {
        let payload = match self.state {
            TaskState::Waiting | TaskState::Assigned => {
                let (head, payload) = decode(data)?;
                self.head = head;
                // A client that has not learned the servers' time yet records no submission time.
                if self.state == TaskState::Waiting && self.head.submitted == 0 {
                    self.head.submitted = self.stat.ctime;
                }
                payload
            }
            TaskState::Dead => {
                let (dead, payload) = decode::<DeadHead>(data)?;
                self.record_end(dead.ended);
                let DeadHead { attempt, worker, cause, reason, trace, task, .. } = dead;
                let last = Some(LastFailure { cause, reason, trace });
                let task = task.map_or_else(|| self.head.clone(), |task| *task);
                (self.head, self.worker) = (TaskHead { attempt, last, ..task }, worker);
                payload
            }
            TaskState::Done => {
                let (done, result) = decode::<ResultHead>(data)?;
                self.record_end(done.ended);
                let ResultHead { attempt, key, submitted, started, name, args, metadata, .. } =
                    done;
                let needs = Vec::from_iter((!name.is_empty()).then(|| function_ability(&name)));
                let head = self.head.clone();
                self.head = TaskHead { attempt, key, submitted, started, needs, metadata, ..head };
                self.payload = args.map(|kept| (Bytes::from(kept.text), kept.bytes));
                (self.worker, self.result) = (done.worker, Some(result));
                return Ok(());
            }
        };
        self.payload = Some((payload.clone(), payload.len()));
        Ok(())
    }

    /// Prefers a record's own time to the creation time of its znode, which a copy changes.
    fn record_end(&mut self, ended_ms: i64) {
        if ended_ms != 0 {
            self.ended_ms = Some(ended_ms);
        }
    }

    pub(super) fn function(&self) -> &str {
        function_name(&self.head.needs)
    }

    pub(super) fn due_ms(&self) -> Option<i64> {
        let due = DueTime::of(&self.head, &self.stat).filter(|_| self.state == TaskState::Waiting);
        due.map(|due| due.at_ms)
    }

    pub(super) fn path(&self, layout: &Layout) -> String {
        FoundTask::path_of(layout, &self.id, self.state, &self.worker)
    }

    pub(super) fn path_of(layout: &Layout, id: &TaskId, state: TaskState, worker: &str) -> String {
        match state {
            TaskState::Waiting => layout.task(id),
            TaskState::Assigned => layout.assignment(worker, id),
            TaskState::Done => layout.result(id),
            TaskState::Dead => layout.dead_letter(id),
        }
    }
}

/// A task in a list. Times are in milliseconds since the Unix epoch, or 0 if unknown.
#[derive(Debug, Serialize)]
pub(super) struct TaskRow {
    id: String,
    state: &'static str,
    function: String,
    attempt: u32,
    max_attempts: Option<u32>,
    /// The priority, which a result does not keep.
    priority: Option<i32>,
    worker: String,
    submitted_ms: i64,
    due_ms: Option<i64>,
    started_ms: i64,
    ended_ms: Option<i64>,
    wait: Option<WaitReason>,
    /// The failure of a dead letter, or of the previous attempt of an unfinished task.
    failure: Option<FailureView>,
    payload: Option<Excerpt>,
    result: Option<Excerpt>,
    progress: Option<Excerpt>,
    progress_ms: Option<i64>,
}

#[derive(Debug, Serialize)]
struct FailureView {
    cause: Cause,
    reason: String,
}

/// Everything that is stored about a task.
#[derive(Debug, Serialize)]
pub struct TaskDetails {
    #[serde(flatten)]
    row: TaskRow,
    path: String,
    trace: String,
    failed_on: Vec<String>,
    needs: Vec<String>,
    limit: Option<String>,
    key: String,
    schedule_to_start_ms: u64,
    start_to_close_ms: u64,
    heartbeat_ms: u64,
    metadata: Metadata,
    #[serde(flatten)]
    relations: Relations,
}

/// Returns the entries that fit into the size limit, which a foreign record can exceed.
fn shown_metadata(metadata: &Metadata) -> Metadata {
    let mut bytes = 0;
    let fitting = metadata.iter().take_while(|(name, value)| {
        bytes += name.len() + value.len();
        bytes <= MAX_METADATA
    });
    fitting.map(|(name, value)| (name.clone(), value.clone())).collect()
}

impl Inspector<'_> {
    /// Describes one task.
    ///
    /// # Errors
    /// Returns `NO_NODE` if the task does not exist, and `NO_AUTH` if the user may not read it.
    pub fn task(&self, task: &TaskId) -> Result<TaskDetails, Error> {
        let found = self.locate(task)?;
        let head = &found.head;
        let mut needs = head.needs.clone();
        let limit = KeyLimit::take_from(&mut needs);
        Ok(TaskDetails {
            row: self.row(&found, &self.wait_context(found.state)?, FULL),
            path: found.path(&self.layout),
            trace: head.last.as_ref().map(|last| shorten(&last.trace, FULL)).unwrap_or_default(),
            failed_on: labels(head.failed_on.iter().map(String::as_str)),
            needs: labels(split_functions(&needs).1),
            limit: limit.map(|limit| limit.to_string()),
            key: label(&head.key),
            schedule_to_start_ms: head.limits.start,
            start_to_close_ms: head.limits.close,
            heartbeat_ms: head.limits.beat,
            metadata: shown_metadata(&head.metadata),
            relations: self.relations(&found),
        })
    }

    /// Describes a task with at most `max_bytes` of each piece of users' data.
    pub(super) fn row(
        &self,
        found: &FoundTask,
        context: &WaitContext,
        max_bytes: usize,
    ) -> TaskRow {
        let head = &found.head;
        let excerpt = |data: &Bytes| Excerpt::new(data, max_bytes);
        let progress = self.progress(found);
        TaskRow {
            id: found.id.to_string(),
            state: found.state.as_str(),
            function: label(found.function()),
            attempt: head.attempt,
            max_attempts: head.max,
            priority: found.result.is_none().then_some(head.priority),
            worker: label(&found.worker),
            submitted_ms: head.submitted,
            due_ms: found.due_ms(),
            started_ms: head.started,
            ended_ms: found.ended_ms,
            wait: self.wait_reason(found, context),
            failure: head.last.as_ref().map(|last| FailureView {
                cause: last.cause,
                reason: shorten(&last.reason, max_bytes),
            }),
            payload: (found.shown_payload())
                .map(|(prefix, bytes)| Excerpt::of_prefix(&prefix, bytes, max_bytes)),
            result: found.result.as_ref().map(excerpt),
            progress: progress.as_ref().map(|(_, data)| excerpt(data)),
            progress_ms: progress.map(|(report, _)| report.at),
        }
    }

    /// Returns the latest progress report of the current attempt, if the user may read it.
    fn progress(&self, found: &FoundTask) -> Option<(ProgressHead, Bytes)> {
        if found.state != TaskState::Assigned {
            return None;
        }
        let znode = self.tree.get(&self.layout.progress_of(&found.id)).ok()??;
        let report = decode::<ProgressHead>(&znode.data).ok();
        report.filter(|(report, _)| report.attempt == found.head.attempt)
    }

    pub(super) fn locate(&self, task: &TaskId) -> Result<FoundTask, Error> {
        let layout = &self.layout;
        for _ in 0..SEARCHES {
            let workers = self.all_children(&layout.assign())?.into_iter();
            let assignments = workers
                .map(|(worker, _)| (TaskState::Assigned, layout.assignment(&worker, task), worker));
            // The locations are visited in the order in which a task moves through them.
            let locations = [(TaskState::Waiting, layout.task(task), String::new())]
                .into_iter()
                .chain(assignments)
                .chain([(TaskState::Done, layout.result(task), String::new())])
                .chain([(TaskState::Dead, layout.dead_letter(task), String::new())]);
            for (state, path, worker) in locations {
                if let Some(znode) = self.tree.get(&path)? {
                    return Ok(FoundTask::new(task.clone(), state, worker, znode));
                }
            }
        }
        let message = format!(
            "task {task} does not exist; it was never submitted, was retried under a new ID, or \
             has been deleted"
        );
        Err(Error::new(ErrorCode::NoNode, message))
    }
}
