//! Checks the pause and the limit that operators set for the function [`HOOK`].
//!
//! An assignment may already be in flight when a setting changes. The rules therefore apply to the
//! tasks that were submitted after the change:
//!
//! - Such a task is not assigned during a pause.
//! - After its assignment, the function has at most `max_running` assignments.
//! - In any interval of the period, the log records at most `max_starts` starts of such tasks.

use std::collections::{BTreeMap, VecDeque};

use pinfold_recipes::FunctionLimit;
use pinfold_state::{StateMachine, TreeEvent, TreeEventKind};
use serde_json::Value;

use super::assignments::{AssignmentId, read_head};
use super::jobs::{JOBS, needs_of};
use super::limits::StartRecord;

/// The function that the operators pause and limit.
pub(crate) const HOOK: &str = "hook";

fn is_hook(head: &Value) -> bool {
    needs_of(head).any(|need| need.strip_suffix("()") == Some(HOOK))
}

struct Assignment {
    submitted: i64,
    czxid: i64,
    is_started: bool,
}

#[derive(Default)]
pub(crate) struct FunctionChecks {
    /// The zxid of the current pause.
    paused_at: Option<i64>,
    /// The current limit, and the zxid that set it.
    limit: Option<(FunctionLimit, i64)>,
    /// The zxid at which each task was submitted.
    submitted: BTreeMap<String, i64>,
    /// The existing assignments, keyed by worker and task.
    assignments: BTreeMap<(String, String), Assignment>,
    /// The times of the latest starts under the current limit.
    starts: VecDeque<i64>,
    /// The `max_running` that has applied to each assignment, or 0 if none has.
    max_running: BTreeMap<AssignmentId, u32>,
}

impl FunctionChecks {
    /// Returns the `max_running` that has applied to an assignment, or 0 if none has. Returns
    /// `None` for a task of another function.
    pub(super) fn max_running_of(&self, id: &AssignmentId) -> Option<u32> {
        self.max_running.get(id).copied()
    }

    /// Processes one tree event of an entry that has this zxid and time.
    pub(crate) fn on_change(
        &mut self,
        event: &TreeEvent,
        (zxid, now_ms): (i64, i64),
        state: &StateMachine,
    ) -> Result<(), String> {
        use TreeEventKind::{Created, DataChanged, Deleted};
        let Some(rest) = event.path.strip_prefix(JOBS) else { return Ok(()) };
        let head = || read_head(state, &event.path);
        match (&rest.split('/').collect::<Vec<_>>()[1..], event.kind) {
            (["functions", "paused-hook"], kind) => {
                self.paused_at = (kind != Deleted).then_some(zxid)
            }
            (["functions", "limit-hook"], _) => {
                self.limit = head().and_then(|it| serde_json::from_value(it).ok()).zip(Some(zxid));
                self.starts.clear();
            }
            (["tasks", task], Created) => {
                _ = self.submitted.entry((*task).to_owned()).or_insert(zxid)
            }
            (["assign", worker, task], Created) if head().is_some_and(|head| is_hook(&head)) => {
                let submitted = self.submitted.get(*task).copied().unwrap_or(0);
                let assignment = Assignment { submitted, czxid: zxid, is_started: false };
                self.assignments.insert(((*worker).to_owned(), (*task).to_owned()), assignment);
                let max_running = self.limit_for(submitted).max_running;
                self.max_running.insert((zxid, (*task).to_owned()), max_running);
                return self.check_assignment(task, submitted);
            }
            (["assign", worker, task], Deleted) => {
                self.assignments.remove(&((*worker).to_owned(), (*task).to_owned()));
            }
            (["assign", worker], DataChanged) => {
                let record = head().and_then(|head| serde_json::from_value(head).ok());
                return record.map_or(Ok(()), |record| self.on_starts(worker, &record, now_ms));
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the current limit if it was set before `submitted`.
    fn limit_for(&self, submitted: i64) -> FunctionLimit {
        self.limit.filter(|(_, at)| *at < submitted).map(|(limit, _)| limit).unwrap_or_default()
    }

    fn check_assignment(&self, task: &str, submitted: i64) -> Result<(), String> {
        verify!(
            self.paused_at.is_none_or(|at| submitted < at),
            "{task} was assigned although its function was paused before it was submitted"
        )?;
        let (max_running, assigned) =
            (self.limit_for(submitted).max_running, self.assignments.len());
        verify!(
            max_running == 0 || assigned <= max_running as usize,
            "{task} was assigned although its function has {assigned} assignments with it, and \
             max_running is {max_running}"
        )
    }

    fn on_starts(&mut self, worker: &str, record: &StartRecord, now_ms: i64) -> Result<(), String> {
        let mut started = Vec::new();
        for ((holder, task), assignment) in &mut self.assignments {
            if holder == worker
                && record.covers(task, assignment.czxid)
                && !std::mem::replace(&mut assignment.is_started, true)
            {
                started.push(assignment.submitted);
            }
        }
        for submitted in started {
            let FunctionLimit { max_starts, period_ms, .. } = self.limit_for(submitted);
            if max_starts > 0 {
                self.starts.retain(|at| now_ms - at < period_ms as i64);
                self.starts.push_back(now_ms);
                let starts = self.starts.len();
                verify!(
                    starts <= max_starts as usize,
                    "{HOOK} started {starts} tasks within {period_ms} ms, but max_starts is \
                     {max_starts}"
                )?;
            }
        }
        Ok(())
    }
}
