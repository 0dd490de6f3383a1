//! Records each assignment of the `jobs`, `workers` and `drain` scenarios, and how it has ended.

use std::collections::BTreeMap;

use pinfold_state::{Applied, Body, Entry, StateMachine, TreeEventKind};
use serde_json::Value;

use super::drain::DRAIN;
use super::jobs::JOBS;
use super::workers::UNRELIABLE;

/// The fencing token and the job of an assignment. The assignments of one multi share a token.
pub(crate) type AssignmentId = (i64, String);

/// Returns the header of the record at `path`, or `None` if there is no such record.
pub(super) fn read_head(state: &StateMachine, path: &str) -> Option<Value> {
    let data = state.get_data(path, &[]).ok()?.0?;
    serde_json::from_slice(data.split(|byte| *byte == b'\n').next()?).ok()
}

/// Returns `true` if a cancellation has marked the assignment with this header.
pub(super) fn is_marked(head: &Value) -> bool {
    !head["cancelled"].is_null()
}

/// The event that has ended an assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EndCause {
    Cancellation,
    TimeLimit,
    Purge,
    /// The job has an outcome or has returned to the queue for any other reason.
    Other,
}

/// The end of an assignment.
#[derive(Clone, Copy, Debug)]
pub(super) struct End {
    pub(super) cause: EndCause,
    /// The time of the log entry, in milliseconds since the Unix epoch.
    pub(super) at_ms: i64,
    /// Whether the job has returned to the queue without an operator's help.
    pub(super) is_requeued: bool,
    /// Whether the worker's registration had been deleted before.
    pub(super) is_reclaimed: bool,
}

#[derive(Debug)]
pub(super) struct Assignment {
    worker: String,
    /// The latest header.
    pub(super) head: Value,
    /// The time of the log entry that has last written it, in milliseconds since the Unix epoch.
    pub(super) written_ms: i64,
    pub(super) end: Option<End>,
}

/// The zxids at which a worker's registration was last deleted.
#[derive(Clone, Copy, Default)]
struct Departures {
    by_any_cause: i64,
    by_session_end: i64,
}

/// All assignments of a run, including those that have ended.
#[derive(Default)]
pub(crate) struct Assignments {
    all: BTreeMap<AssignmentId, Assignment>,
    /// The fencing token of each job that is assigned.
    tokens: BTreeMap<String, i64>,
    departures: BTreeMap<String, Departures>,
    /// The times at which a master left the election.
    master_changes_ms: Vec<i64>,
}

impl Assignments {
    pub(super) fn get(&self, id: &AssignmentId) -> Option<&Assignment> {
        self.all.get(id)
    }

    /// Returns the fencing token and the end of each assignment of `job` that has ended.
    pub(super) fn ends_of(&self, job: &str) -> impl Iterator<Item = (i64, End)> {
        let own = self.all.iter().filter(move |((_, other), _)| other == job);
        own.filter_map(|((token, _), assignment)| Some((*token, assignment.end?)))
    }

    fn departures(&self, id: &AssignmentId) -> Departures {
        self.get(id).and_then(|it| self.departures.get(&it.worker)).copied().unwrap_or_default()
    }

    /// Returns `true` if the registration that received the assignment has been deleted.
    pub(super) fn has_worker_left(&self, id: &AssignmentId) -> bool {
        self.departures(id).by_any_cause > id.0
    }

    /// Returns `true` if the session that received the assignment has ended.
    pub(super) fn has_session_ended(&self, id: &AssignmentId) -> bool {
        self.departures(id).by_session_end > id.0
    }

    /// Returns `true` if a master left the election less than `margin_ms` before or after `at_ms`.
    pub(super) fn has_master_changed(&self, at_ms: i64, margin_ms: i64) -> bool {
        self.master_changes_ms.iter().any(|change_ms| (change_ms - at_ms).abs() < margin_ms)
    }

    /// Processes one log entry.
    pub(super) fn on_applied(&mut self, entry: &Entry, applied: &Applied, state: &StateMachine) {
        use TreeEventKind::{Created, DataChanged, Deleted};
        for event in &applied.events {
            let split = |root| Some((root, event.path.strip_prefix(root)?));
            let Some((root, rest)) = [JOBS, UNRELIABLE, DRAIN].into_iter().find_map(split) else {
                continue;
            };
            match (&rest.split('/').collect::<Vec<_>>()[1..], event.kind) {
                (&["assign", worker, job], Created | DataChanged) => {
                    let Some(head) = read_head(state, &event.path) else { continue };
                    let token = *self.tokens.entry(job.to_owned()).or_insert(applied.zxid);
                    let (worker, written_ms) = (worker.to_owned(), entry.time_ms);
                    let assignment = Assignment { worker, head, written_ms, end: None };
                    self.all.insert((token, job.to_owned()), assignment);
                }
                (&["assign", _, job], Deleted) => self.end(root, job, entry.time_ms, state),
                (&["workers", worker], Deleted) => {
                    let departures = self.departures.entry(worker.to_owned()).or_default();
                    departures.by_any_cause = applied.zxid;
                    if matches!(entry.body, Body::CloseSession) {
                        departures.by_session_end = applied.zxid;
                    }
                }
                (["master", _], Deleted) => self.master_changes_ms.push(entry.time_ms),
                _ => {}
            }
        }
    }

    fn end(&mut self, root: &str, job: &str, at_ms: i64, state: &StateMachine) {
        let Some((job, token)) = self.tokens.remove_entry(job) else { return };
        let [waiting, dead, done] = ["tasks", "dead", "results"]
            .map(|parent| read_head(state, &format!("{root}/{parent}/{job}")));
        let id = (token, job);
        let is_reclaimed = self.has_worker_left(&id);
        let Some(Assignment { head, end, .. }) = self.all.get_mut(&id) else { return };
        // A job that has not used an attempt still names the cause of its previous failure.
        let failed = waiting.as_ref().filter(|it| it["attempt"] != head["attempt"]);
        let cause = failed.map(|it| &it["last"]).or(dead.as_ref()).map(|it| &it["cause"]);
        let cause = match cause.and_then(Value::as_str) {
            _ if is_marked(head) => EndCause::Cancellation,
            Some("cancelled") => EndCause::Cancellation,
            Some("deadline") => EndCause::TimeLimit,
            None if waiting.is_none() && done.is_none() => EndCause::Purge,
            _ => EndCause::Other,
        };
        let is_requeued = waiting.is_some() && cause != EndCause::Cancellation;
        *end = Some(End { cause, at_ms, is_requeued, is_reclaimed });
    }
}
