//! The records of a queue in memory, and the operations that an operator applies to them.

use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;
use pinfold_client::{EventKind, MultiOp, Stat};
use tokio::time::Instant;

use super::submission::NewTask;
use super::{Agenda, Step};
use crate::base::payload::decode;
use crate::tasks::handles::progress::TaskProgress;
use crate::tasks::layout::{Creator, Layout, QueueNode};
use crate::tasks::master::graph::Graph;
use crate::tasks::model::schedule::record::ScheduleRecord;
use crate::tasks::operations::dead_letter::{DeadTask, NewDeadLetter, last_trace};
use crate::tasks::operations::failure_task::FailureTask;
use crate::tasks::operations::locate::Location;
use crate::tasks::record::{Cause, TaskHead, TaskId};

/// A task queue in memory. See the [module documentation](super).
#[derive(Debug)]
pub struct MemoryQueue {
    pub(super) layout: Layout,
    pub(super) creator: Creator,
    pub(super) is_eager: bool,
    pub(super) is_paused: bool,
    pub(super) paused_functions: HashSet<String>,
    pub(super) now_ms: i64,
    pub(super) tasks: BTreeMap<TaskId, StoredTask>,
    /// The last task that was stored with each key. The key is free if that task was forgotten.
    pub(super) keys: HashMap<String, TaskId>,
    /// The task that was submitted with each receipt.
    pub(super) receipts: HashMap<String, TaskId>,
    /// The number of tasks that have been created.
    pub(super) created: u64,
    /// The tasks whose results have been forgotten.
    pub(super) expired: HashSet<TaskId>,
    pub(super) schedules: BTreeMap<String, ScheduleRecord>,
    /// The number of records that have been written, which stands in for the zxid.
    writes: i64,
    pub(super) graph: Graph,
    /// The time that the graph is given. It never advances, because no step has to be repeated.
    pub(super) instant: Instant,
}

/// The state of one task.
#[derive(Debug)]
pub(super) struct StoredTask {
    pub(super) record: Location,
    /// The fencing token of the latest attempt.
    pub(super) token: i64,
    pub(super) progress: Option<TaskProgress>,
    /// Why the task has not run although it was ready. It stays waiting until the queue is resumed.
    pub(super) skipped: Option<String>,
}

impl StoredTask {
    pub(super) fn is_unfinished(&self) -> bool {
        matches!(self.record, Location::Waiting(..) | Location::Assigned { .. })
    }
}

impl MemoryQueue {
    /// Creates an empty queue. Only an eager queue asks its callers to run tasks.
    pub fn new(root: &str, is_eager: bool) -> MemoryQueue {
        MemoryQueue {
            layout: Layout::new(root),
            creator: Creator::in_memory(),
            is_eager,
            is_paused: false,
            paused_functions: HashSet::new(),
            now_ms: 0,
            tasks: BTreeMap::new(),
            keys: HashMap::new(),
            receipts: HashMap::new(),
            created: 0,
            expired: HashSet::new(),
            schedules: BTreeMap::new(),
            writes: 0,
            graph: Graph::default(),
            instant: Instant::now(),
        }
    }

    /// Sets the time of the following calls, in milliseconds since the Unix epoch.
    pub fn set_time(&mut self, now_ms: i64) {
        self.now_ms = now_ms;
    }

    /// Returns the caller's next step, or `None` once its call is complete.
    pub fn next_step(&mut self, agenda: &mut Agenda) -> Option<Step> {
        loop {
            if let Some(change) = agenda.changes.pop_front() {
                return Some(change);
            }
            match agenda.ready.pop_front() {
                Some(task) if self.can_start(&task) => {
                    return Some(Step::Ready {
                        name: self.name_of(&task)?,
                        task: task.to_string(),
                    });
                }
                Some(_) => {}
                None => {
                    let batch = agenda.batch.take()?;
                    self.continue_batch(agenda, batch);
                }
            }
        }
    }

    /// Cancels a task like [`crate::TaskQueue::cancel`].
    pub fn cancel(&mut self, agenda: &mut Agenda, task: &TaskId, reason: &str) -> bool {
        let (worker, data) = match self.record(task) {
            Some(Location::Waiting(data, _)) => ("", data),
            Some(Location::Assigned { worker, data, .. }) => (worker.as_str(), data),
            _ => return false,
        };
        let Ok((head, payload)) = decode::<TaskHead>(data) else { return false };
        let letter = NewDeadLetter {
            task,
            head: &head,
            payload: &payload,
            worker,
            cause: Cause::Cancelled,
            reason,
            trace: last_trace(&head),
            error_type: None,
            by: String::new(),
            now_ms: self.now_ms,
        };
        let ops = letter.ops(&self.creator, &self.layout);
        self.write(agenda, task, ops);
        self.follow_dependencies(agenda);
        true
    }

    /// Deletes a finished task and frees its key, like [`crate::TaskQueue::forget`].
    pub fn forget(&mut self, task: &TaskId) -> bool {
        if let Some(Location::Done(..)) = self.record(task) {
            self.expired.insert(task.clone());
        }
        if let Some(letter) = self.dead_task(task) {
            self.receipts.remove(&letter.head.id);
        }
        self.is_finished(task) && self.tasks.remove(task).is_some()
    }

    /// Keeps further attempts from starting.
    pub fn pause(&mut self) {
        self.is_paused = true;
    }

    /// Ends a pause, and leaves all tasks that can run to the caller.
    pub fn resume(&mut self, agenda: &mut Agenda) {
        if std::mem::take(&mut self.is_paused) {
            for (task, entry) in &mut self.tasks {
                entry.skipped = None;
                agenda.ready.push_back(task.clone());
            }
        }
    }

    pub(super) fn record(&self, task: &TaskId) -> Option<&Location> {
        Some(&self.tasks.get(task)?.record)
    }

    pub(super) fn is_finished(&self, task: &TaskId) -> bool {
        self.tasks.get(task).is_some_and(|entry| !entry.is_unfinished())
    }

    /// Returns the header and the payload of a task if it is waiting.
    pub(super) fn waiting_task(&self, task: &TaskId) -> Option<(TaskHead, Bytes)> {
        let Location::Waiting(data, _) = self.record(task)? else { return None };
        decode(data).ok()
    }

    pub(super) fn dead_task(&self, task: &TaskId) -> Option<DeadTask> {
        let Location::Dead(data, stat) = self.record(task)? else { return None };
        Some(DeadTask::decode(task.clone(), data.clone(), *stat))
    }

    /// Moves `task` to the znode that `ops` would create on the servers.
    ///
    /// The caller must call [`MemoryQueue::follow_dependencies`] after its last write.
    pub(super) fn write(&mut self, agenda: &mut Agenda, task: &TaskId, ops: Vec<MultiOp>) {
        let written = ops.into_iter().rev().find_map(|op| match op {
            MultiOp::Create { path, data, .. } | MultiOp::SetData { path, data, .. } => {
                Some((self.layout.parse_path(&path)?, data?))
            }
            _ => None,
        });
        let Some((node, data)) = written else { return };

        let previous = self.tasks.remove(task);
        let (mut token, progress) =
            previous.map_or((0, None), |entry| (entry.token, entry.progress));
        self.writes += 1;
        let stat =
            Stat { czxid: self.writes, ctime: self.now_ms, mtime: self.now_ms, ..Stat::default() };
        let (record, progress) = match &node {
            QueueNode::Assignment(worker, _) => {
                token += 1;
                (Location::Assigned { worker: worker.clone(), data, stat }, progress)
            }
            QueueNode::Result(_) => (Location::Done(data, stat), None),
            QueueNode::Dead(_) => (Location::Dead(data, stat), None),
            _ => (Location::Waiting(data, stat), progress),
        };
        self.tasks.insert(task.clone(), StoredTask { record, token, progress, skipped: None });

        self.graph.on_event(&node, EventKind::Created, self.instant);
        if self.track(task) {
            agenda.ready.push_back(task.clone());
        } else if let Some(letter) = self.dead_task(task) {
            self.on_dead_letter(agenda, letter);
        }
    }

    fn on_dead_letter(&mut self, agenda: &mut Agenda, DeadTask { task, head, .. }: DeadTask) {
        let handler = FailureTask::of(&task, &head);
        agenda.changes.push_back(Step::Dead {
            task: task.to_string(),
            name: self.name_of(&task).unwrap_or_default(),
            cause: head.cause,
            reason: head.reason,
            trace: head.trace,
            input: head.failed_input.map(|input| input.expand().to_string()),
        });
        if let Some(FailureTask { head, payload, policy }) = handler {
            self.submit_one(agenda, NewTask { head, payload, policy }, None);
        }
    }
}
