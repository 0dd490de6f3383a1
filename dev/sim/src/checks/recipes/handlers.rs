//! Compares the handlers that run at the same time, in every seed.
//!
//! A handler must not start beside another handler of its job, of its `key_until=finished` key, of
//! its debounce, or of its schedule. An `on_failure` job must not start beside the handler that has
//! failed. `max_running` and a worker's capacity count handlers. No job returns to the queue while
//! its handler runs. The handler of a job with one attempt is called once, unless it gives the job
//! back. After a time limit, the retry waits for a lingering handler for up to 30 s.

use std::collections::BTreeMap;

use serde_json::Value;

use super::assignments::{Assignment, AssignmentId, Assignments, End, EndCause, is_marked};
use super::jobs::{EDITED, Lineage, is_scheduled};
use super::limits::{KEYS, key_of};
use crate::world::network::HostId;

/// The time within which a worker reports the handler of a revoked job, in milliseconds.
const REPORT_MS: i64 = 1_000;

/// The time for which a retry waits for a handler that its worker lists, in milliseconds.
const LINGERING_MS: i64 = 30_000;

/// The way in which a process runs its handlers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HostKind {
    /// It claims its jobs from a queue without a master.
    Claimer,
    /// It runs a `Worker` without an App.
    Plain,
    /// It runs an App's worker and cannot kill a handler, like `app.worker()`.
    InProcess,
    /// It runs an App's worker and kills handlers that do not stop, like `pinfold work`.
    Supervised,
}

/// A running handler, as its process describes it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Handler {
    pub(crate) host: HostId,
    pub(crate) kind: HostKind,
    /// The capacity of the worker.
    pub(crate) capacity: u32,
    /// Whether the worker lets the handler continue while no server responds.
    pub(crate) outlasts_outages: bool,
    /// The time at which the handler is killed even if its supervisor is frozen, in milliseconds
    /// since the start of the run.
    pub(crate) kill_at_ms: Option<u64>,
}

/// A reason why handlers must not run at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    Job,
    /// The handler has exceeded a time limit, and has lingered for less than [`LINGERING_MS`].
    Retry,
    Key,
    Schedule,
    OnFailure,
    KeyLimit,
    FunctionLimit,
}

struct Running {
    handler: Handler,
    lineage: Lineage,
    /// The `max_running` of the job's function at its assignment, or 0 if it had none. It is `None`
    /// for the functions that no operator limits.
    function_limit: Option<u32>,
}

/// The running handlers of all workers.
#[derive(Default)]
pub(crate) struct HandlerChecks {
    running: BTreeMap<AssignmentId, Running>,
    /// The fencing token with which the handler of each job was last called.
    last_calls: BTreeMap<String, i64>,
    has_seen_fault: bool,
}

impl HandlerChecks {
    pub(crate) fn on_fault(&mut self) {
        self.has_seen_fault = true;
    }

    /// Moves the time at which a supervised handler is killed.
    pub(crate) fn postpone_kill(&mut self, id: &AssignmentId, kill_at_ms: u64) {
        self.running.entry(id.clone()).and_modify(|it| it.handler.kill_at_ms = Some(kill_at_ms));
    }

    pub(crate) fn on_return(&mut self, id: &AssignmentId) {
        self.running.remove(id);
    }

    /// Notes that a handler has ended in a way that returns its job to the queue.
    pub(crate) fn on_given_back(&mut self, job: &str) {
        self.last_calls.remove(job);
    }

    /// Records the call of a handler, and checks that it does not repeat a job's only attempt.
    fn check_single_attempt(&mut self, id: &AssignmentId, log: &Assignments) -> Result<(), String> {
        let (token, job) = id;
        let earlier = self.last_calls.insert(job.clone(), *token);
        let earlier = earlier.and_then(|token| log.get(&(token, job.clone())));
        let is_repeated =
            |it: &Assignment| it.head["max"] == 1 && it.end.is_some_and(|end| end.is_requeued);
        verify!(!earlier.is_some_and(is_repeated), "the only attempt of {job} has started again")
    }

    /// Adds a handler, and compares it with the others.
    pub(super) fn on_start(
        &mut self,
        id: &AssignmentId,
        (handler, lineage, function_limit): (Handler, Lineage, Option<u32>),
        (log, now_ms): (&Assignments, u64),
    ) -> Result<(), String> {
        let (job, Handler { host, capacity, .. }) = (&id.1, handler);
        let Assignment { head, written_ms, .. } =
            log.get(id).ok_or(format!("{job} runs unassigned"))?;
        let earlier = self.running.insert(id.clone(), Running { handler, lineage, function_limit });
        verify!(earlier.is_none(), "one assignment of {job} has two handlers")?;
        self.check_single_attempt(id, log)?;
        let on_host = self.running.values().filter(|it| it.handler.host == host).count();
        verify!(
            on_host <= capacity as usize,
            "the worker on host {host} runs {on_host} handlers, but its capacity is {capacity}"
        )?;

        let Lineage { job: first_name, failed } = &self.running[id].lineage;
        let key = head["key"]
            .as_str()
            .filter(|key| key.starts_with("finished") || key.starts_with(EDITED));
        let limit = key_of(head);
        let rivals = |rule| {
            let is_rival = |other: &AssignmentId, running: &Running, other_head: &Value| match rule
            {
                Rule::Job => running.lineage.job == *first_name,
                Rule::Retry => {
                    let end = log.get(other).and_then(|it| it.end);
                    other.1 == *job && end.is_some_and(|end| written_ms - end.at_ms < LINGERING_MS)
                }
                Rule::Key => key.is_some_and(|key| other_head["key"] == key),
                Rule::Schedule => is_scheduled(head) && is_scheduled(other_head),
                Rule::OnFailure => {
                    failed.as_ref().is_some_and(|(zxid, name)| other.1 == *name && other.0 < *zxid)
                }
                Rule::KeyLimit => limit.is_some() && key_of(other_head) == limit,
                // The limit may have been lifted before a later assignment.
                Rule::FunctionLimit => running.function_limit.is_some() && other.0 <= id.0,
            };
            let counts = |id| self.counts(id, rule, (log, now_ms));
            let others = self.running.iter().filter(|(other, running)| {
                *other != id
                    && log.get(other).is_some_and(|it| is_rival(other, running, &it.head))
                    && (rule == Rule::Retry || counts(id))
                    && counts(other)
            });
            others.map(|(other, _)| self.describe(other, log)).collect::<Vec<_>>()
        };
        for (rule, relation) in [
            (Rule::Job, "of its own job"),
            (Rule::Retry, "that lingers after its time limit"),
            (Rule::Key, "with its key"),
            (Rule::Schedule, "of its schedule"),
            (Rule::OnFailure, "whose failure it handles"),
        ] {
            if let Some(other) = rivals(rule).first() {
                return Err(format!("{job} started beside a handler {relation}: {other}"));
            }
        }
        let key_limit = limit.map(|at| (Rule::KeyLimit, KEYS[at].max_running));
        let function_limit = function_limit.map(|max| (Rule::FunctionLimit, max));
        for (rule, max) in key_limit.into_iter().chain(function_limit).filter(|it| it.1 > 0) {
            let others = rivals(rule);
            verify!(
                others.len() < max as usize,
                "{job} is one of {} handlers, but max_running is {max} ({rule:?}): {}",
                others.len() + 1,
                others.join("; ")
            )?;
        }
        Ok(())
    }

    /// Checks that no job has returned to the queue while its handler is running.
    pub(super) fn check_requeued(&self, log: &Assignments, now_ms: u64) -> Result<(), String> {
        let is_requeued = |id| log.get(id).and_then(|it| it.end).is_some_and(|it| it.is_requeued);
        let mut requeued = self.running.keys().filter(|id| is_requeued(id));
        match requeued.find(|id| self.counts(id, Rule::Job, (log, now_ms))) {
            Some(id) => {
                Err(format!("{} was requeued, so its runs can overlap", self.describe(id, log)))
            }
            None => Ok(()),
        }
    }

    /// Returns `false` if a handler is dead, or is exempt from `rule`.
    fn counts(&self, id: &AssignmentId, rule: Rule, (log, now_ms): (&Assignments, u64)) -> bool {
        let Running { handler, function_limit, .. } = &self.running[id];
        let Some(assignment) = log.get(id) else { return true };
        if handler.kill_at_ms.is_some_and(|at_ms| at_ms <= now_ms) {
            return false;
        }
        if let Some(end) = assignment.end.filter(|end| handler.may_lose(assignment, end)) {
            let is_reported = handler.kind != HostKind::Claimer
                && !self.has_seen_fault
                && !log.has_worker_left(id)
                && !log.has_master_changed(end.at_ms, REPORT_MS);
            let is_cancelled = end.cause == EndCause::Cancellation && !is_marked(&assignment.head);
            return is_reported
                && match rule {
                    Rule::KeyLimit => true,
                    Rule::Job => is_cancelled,
                    Rule::Retry => end.cause == EndCause::TimeLimit,
                    _ => false,
                };
        }
        match handler.kind {
            _ if rule == Rule::Retry => false,
            HostKind::Claimer | HostKind::Plain => !log.has_worker_left(id),
            _ if !log.has_session_ended(id) => true,
            _ if handler.outlasts_outages => match rule {
                Rule::Job => assignment.end.is_none_or(|end| end.is_requeued),
                Rule::Retry | Rule::OnFailure => false,
                Rule::FunctionLimit => function_limit.is_some_and(|max| max > 0),
                Rule::Key | Rule::Schedule | Rule::KeyLimit => true,
            },
            HostKind::InProcess => false,
            HostKind::Supervised => true,
        }
    }

    fn describe(&self, id: &AssignmentId, log: &Assignments) -> String {
        let ((token, job), Handler { kind, host, .. }) = (id, self.running[id].handler);
        let state = match log.get(id).and_then(|it| it.end) {
            None => "still assigned",
            Some(End { is_reclaimed: true, .. }) => "cut off",
            Some(End { cause: EndCause::Cancellation, .. }) => "cancelled",
            Some(End { cause: EndCause::TimeLimit, .. }) => "timed out",
            Some(End { cause: EndCause::Purge, .. }) => "purged",
            Some(End { cause: EndCause::Other, .. }) => "taken from its live worker",
        };
        format!("{job} ({state}, token {token:#x}, {kind:?} host {host})")
    }
}

impl Handler {
    /// Returns the handler of a claim, in a process that runs up to `capacity` of them.
    pub(crate) fn of_claim(host: HostId, capacity: u32) -> Handler {
        Handler {
            host,
            kind: HostKind::Claimer,
            capacity,
            outlasts_outages: false,
            kill_at_ms: None,
        }
    }

    /// Returns `true` if another client may end the assignment of a running handler in this way.
    fn may_lose(&self, Assignment { head, .. }: &Assignment, end: &End) -> bool {
        match (end.cause, self.kind) {
            (EndCause::Other, _) => false,
            (_, HostKind::Claimer | HostKind::Plain) => true,
            (_, HostKind::Supervised) | (EndCause::Purge, _) => false,
            (EndCause::TimeLimit, HostKind::InProcess) => true,
            // A cancellation does not extend the time limit.
            (EndCause::Cancellation, HostKind::InProcess) => {
                is_marked(head) && head["limits"]["close"].as_u64().is_some_and(|ms| ms > 0)
            }
        }
    }
}
