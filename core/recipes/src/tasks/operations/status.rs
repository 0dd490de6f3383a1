//! Reports the state of a task and the reason why it is waiting.

pub(crate) mod limit;

use bytes::Bytes;
use futures::future::join_all;
use pinfold_client::{Client, Error};
use serde::Serialize;

use crate::base::payload::decode;
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::tasks::handles::results::parse_result;
use crate::tasks::layout::{Layout, RecordKind};
use crate::tasks::model::delays::DueTime;
use crate::tasks::operations::clock::now;
use crate::tasks::operations::inputs::without_result;
use crate::tasks::operations::locate::Location;
use crate::tasks::operations::status::limit::LimitUsage;
use crate::tasks::record::compact::CompactId;
use crate::tasks::record::key_limit::KeyLimit;
use crate::tasks::record::needs::{can_run, function_name};
use crate::tasks::record::starts::StartRecord;
use crate::tasks::record::{Cause, TaskHead, TaskId, WorkerHead, worker_head};

/// The state of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TaskState {
    /// The task is waiting for a worker or is not due yet.
    Waiting,
    /// The task is assigned to a worker. [`TaskStatus::waits_for`] is empty if it has started.
    Assigned,
    /// The task has a committed result.
    Done,
    /// The task failed permanently or was cancelled, and has a dead letter.
    Dead,
}

impl TaskState {
    /// Returns the name of the state: `waiting`, `assigned`, `done` or `dead`.
    pub fn as_str(self) -> &'static str {
        match self {
            TaskState::Waiting => "waiting",
            TaskState::Assigned => "assigned",
            TaskState::Done => "done",
            TaskState::Dead => "dead",
        }
    }
}

/// The state of a task and its most recent failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskStatus {
    /// The ID of the task.
    pub task: TaskId,
    /// The released name of [`TaskStatus::state`].
    #[doc(hidden)]
    pub place: TaskState,
    /// The attempt number, starting at 1, or 0 if unknown. It refers to the next attempt of a
    /// waiting task, the current attempt of an assigned task, and the last attempt of a finished
    /// task.
    pub attempt: u32,
    /// The ID of the worker that holds or finished the task. Empty if there is none.
    pub worker: String,
    /// The cause and reason of the dead letter. For an unfinished task, this describes the failure
    /// of the previous attempt.
    pub setback: Option<(Cause, String)>,
    /// A description of why a waiting task has not been assigned. For example, an input is not
    /// done, the task is not due, the queue is paused, or its limit is reached, or no worker can
    /// run it. Empty if the task is only waiting for its turn. For an assigned task, this is empty
    /// once the worker has started the task.
    pub waits_for: String,
}

/// The reason why a task is waiting.
#[derive(Debug, Default, Serialize)]
pub(crate) struct WaitReason {
    pub(crate) reason: String,
    /// Whether the task cannot run until an operator starts a master or a suitable worker.
    pub(crate) is_unserved: bool,
}

impl WaitReason {
    pub(crate) fn expected(reason: &str) -> WaitReason {
        WaitReason { reason: reason.to_owned(), is_unserved: false }
    }

    pub(crate) fn unserved(reason: impl Into<String>) -> WaitReason {
        WaitReason { reason: reason.into(), is_unserved: true }
    }
}

/// The maximum number of workers whose abilities are read.
pub(crate) const MAX_WORKERS_READ: usize = 256;

/// The reason for a task that has been offered to a worker.
pub(crate) const NOT_STARTED: &str = "the worker has not started the task yet";

pub(crate) const NOT_DUE: &str = "the task is not due yet";
pub(crate) const QUEUE_PAUSED: &str = "the queue is paused";

const NO_WORKER_FOR_LINKS: &str = "the task has inputs or on_failure, but the workers that can run \
                                   it are of a release without workflows";

const NO_MASTER_FOR_LIMIT: &str = "no master is running, and a task with a limit cannot be claimed";

/// The reason for a limited task whose capable workers all have a capacity of 0.
const NO_WORKER_FOR_LIMIT: &str = "a task with a limit must be assigned by a master, but the \
                                   workers that can run it claim their tasks or are paused";

/// Determines why a task is waiting. The reason is empty if the task is running or finished, or
/// can be assigned soon.
///
/// # Errors
/// Returns an error if a read fails.
pub(crate) async fn wait_reason(
    client: &Client,
    layout: &Layout,
    task: &TaskId,
    found: &Location,
) -> Result<WaitReason, Error> {
    let (data, stat) = match found {
        Location::Waiting(data, stat) => (data, stat),
        Location::Assigned { worker, data, stat }
            if decode::<TaskHead>(data).is_ok_and(|(head, _)| head.offer) =>
        {
            let (starts, _) = StartRecord::read(client, layout, worker).await?;
            let is_started = starts.covers(task, stat.czxid);
            return Ok(WaitReason::expected(if is_started { "" } else { NOT_STARTED }));
        }
        _ => return Ok(WaitReason::default()),
    };
    let Ok((mut head, _)) = decode::<TaskHead>(data) else { return Ok(WaitReason::default()) };
    let limit = KeyLimit::take_from(&mut head.needs);
    let awaited = head.awaited();
    if let pending @ [first, ..] = &*without_result(client, layout, &awaited).await? {
        return Ok(awaited_reason(&head, *first, awaited.len() - pending.len(), awaited.len()));
    }
    if DueTime::of(&head, stat).is_some_and(|due| due.at_ms > now(client)) {
        return Ok(WaitReason::expected(NOT_DUE));
    }
    let paused = client.exists(&layout.paused());
    let masters = client.get_children(&layout.master());
    let workers = client.get_children(&layout.workers());
    if paused.await?.is_some() {
        return Ok(WaitReason::expected(QUEUE_PAUSED));
    }
    let masters = none_if_missing(masters.await)?.unwrap_or_default().0;
    let workers = none_if_missing(workers.await)?.unwrap_or_default().0;
    let reads: Vec<_> =
        workers.iter().take(MAX_WORKERS_READ).map(|id| client.get(&layout.worker(id))).collect();
    let mut heads = Vec::new();
    for read in join_all(reads).await {
        heads.extend(none_if_unreadable(read)?.and_then(|(data, _)| worker_head(&data)));
    }
    let usage = match &limit {
        Some(limit) => Some((limit, limit::read_usage(client, layout, limit, &heads).await?)),
        None => None,
    };
    let workforce = Workforce { has_master: !masters.is_empty(), registered: workers.len(), heads };
    let wait = workforce.explain(&head.needs, usage);
    Ok(workforce.explain_links(&head).filter(|_| !wait.is_unserved).unwrap_or(wait))
}

/// Returns the reason for a task that waits for `input`, when `done` of `total` inputs are done.
pub(crate) fn awaited_reason(
    head: &TaskHead,
    input: CompactId,
    done: usize,
    total: usize,
) -> WaitReason {
    let input = input.expand();
    WaitReason::expected(&match total {
        _ if head.links.forward().is_some() => {
            format!("the task has returned the output of {input}, and waits for it")
        }
        1 => format!("the task waits for input {input}"),
        _ => format!("the task waits for input {input}; {done} of {total} inputs are done"),
    })
}

/// The masters and workers of a queue.
#[derive(Debug, Default)]
pub(crate) struct Workforce {
    pub(crate) has_master: bool,
    /// The number of registered workers.
    pub(crate) registered: usize,
    /// The readable registrations among the first [`MAX_WORKERS_READ`].
    pub(crate) heads: Vec<WorkerHead>,
}

impl Workforce {
    /// Returns a reason if only workers of earlier releases have the abilities for a linked task.
    pub(crate) fn explain_links(&self, head: &TaskHead) -> Option<WaitReason> {
        let mut needs = head.needs.clone();
        KeyLimit::take_from(&mut needs);
        let is_able = |worker: &WorkerHead| worker.links && can_run(&worker.abilities, &needs);
        let is_served = head.links.is_empty()
            || self.registered > MAX_WORKERS_READ
            || self.heads.iter().any(is_able);
        (!is_served).then(|| WaitReason::unserved(NO_WORKER_FOR_LINKS))
    }

    /// Returns why a due task in a queue that is not paused has to wait. `needs` must not contain
    /// the task's limit. The reason is empty if the task can be assigned soon.
    pub(crate) fn explain(
        &self,
        needs: &[String],
        limit: Option<(&KeyLimit, LimitUsage)>,
    ) -> WaitReason {
        if self.registered == 0 {
            return WaitReason::unserved("no worker is registered");
        }
        let eligible: Vec<_> =
            self.heads.iter().filter(|worker| can_run(&worker.abilities, needs)).collect();
        if eligible.is_empty() && self.registered <= MAX_WORKERS_READ {
            return WaitReason::unserved(describe_unmet_needs(needs));
        }
        // A worker that claims its own tasks has capacity 0 and needs no master.
        if !self.has_master
            && !eligible.is_empty()
            && eligible.iter().all(|worker| worker.capacity > 0)
        {
            return WaitReason::unserved("no master is running to assign the task");
        }
        let Some((limit, usage)) = limit else { return WaitReason::default() };
        match usage.explain(limit) {
            _ if !self.has_master => WaitReason::unserved(NO_MASTER_FOR_LIMIT),
            Some(reason) => WaitReason::expected(&reason),
            None if !eligible.is_empty() && eligible.iter().all(|worker| worker.capacity == 0) => {
                WaitReason::unserved(NO_WORKER_FOR_LIMIT)
            }
            None => WaitReason::default(),
        }
    }
}

/// Returns the message which explains that no worker has the abilities that a task needs.
fn describe_unmet_needs(needs: &[String]) -> String {
    match (function_name(needs), needs) {
        (_, []) => "no worker has a function for tasks without a name".to_owned(),
        (name, [_]) if !name.is_empty() => format!("no worker has the function {name}"),
        _ => format!("no worker has all required abilities: {}", needs.join(", ")),
    }
}

impl TaskStatus {
    /// Returns the current state of the task.
    pub fn state(&self) -> TaskState {
        self.place
    }

    pub(crate) fn new(task: TaskId, found: Location, waits_for: String) -> TaskStatus {
        let unfinished = |place, worker, data: &Bytes| match decode::<TaskHead>(data) {
            Ok((head, _)) => {
                (place, head.attempt, worker, head.last.map(|last| (last.cause, last.reason)))
            }
            Err(reason) => (place, 0, worker, Some((Cause::Unreadable, reason))),
        };
        let finished = |place, kind, data: &Bytes| {
            let (record, cause) = parse_result(task.clone(), kind, data);
            (place, record.attempt, record.worker, cause.zip(record.result.err()))
        };
        let (place, attempt, worker, setback) = match found {
            Location::Waiting(data, _) => unfinished(TaskState::Waiting, String::new(), &data),
            Location::Assigned { worker, data, .. } => {
                unfinished(TaskState::Assigned, worker, &data)
            }
            Location::Done(data, _) => finished(TaskState::Done, RecordKind::Done, &data),
            Location::Dead(data, _) => finished(TaskState::Dead, RecordKind::Dead, &data),
        };
        TaskStatus { task, place, attempt, worker, setback, waits_for }
    }
}
