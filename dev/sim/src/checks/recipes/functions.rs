//! Checks the pause and the limit that operators set for the function [`HOOK`].
//!
//! - No job is assigned during a pause.
//! - After an assignment, the function has at most `max_running` assignments.
//! - In any interval of the period, the log records at most `max_starts` starts.
//!
//! An assignment may already be in flight when a setting changes. A setting therefore binds the
//! jobs that have entered the queue since. It binds all other jobs [`IN_FLIGHT_MS`] after the same
//! session has assigned such a job of any function, which proves that it has seen the change.

use std::collections::BTreeMap;

use pinfold_recipes::TaskLimit;
use pinfold_state::{Entry, StateMachine, TreeEvent, TreeEventKind};
use serde_json::Value;

use super::assignments::{AssignmentId, read_head};
use super::jobs::{JOBS, needs_of};
use super::limits::{StartRecord, Starts};

/// The function that the operators pause and limit.
pub(crate) const HOOK: &str = "hook";
/// How long a master needs to send the assignments that it has decided on, in milliseconds.
const IN_FLIGHT_MS: i64 = 1_000;

fn is_hook(head: &Value) -> bool {
    needs_of(head).any(|need| need.strip_suffix("()") == Some(HOOK))
}

struct Assignment {
    czxid: i64,
    /// Whether the assignment counts towards the current `max_starts` once it starts.
    is_counted: bool,
    is_started: bool,
}

/// A pause or a limit.
struct Setting<T> {
    value: T,
    zxid: i64,
    /// The time at which each session first assigned a job that is newer than the setting.
    seen_ms: BTreeMap<i64, i64>,
}

impl<T: Copy> Setting<T> {
    fn new(value: T, zxid: i64) -> Setting<T> {
        Setting { value, zxid, seen_ms: BTreeMap::new() }
    }

    /// Notes that `entry` assigns a job that entered the queue at the zxid `entered`. Returns the
    /// value if it binds that assignment.
    fn bind(&mut self, entry: &Entry, entered: i64) -> Option<T> {
        if entered > self.zxid {
            self.seen_ms.entry(entry.session_id).or_insert(entry.time_ms);
            return Some(self.value);
        }
        let seen_ms = self.seen_ms.get(&entry.session_id)?;
        (seen_ms + IN_FLIGHT_MS <= entry.time_ms).then_some(self.value)
    }
}

#[derive(Default)]
pub(crate) struct FunctionChecks {
    pause: Option<Setting<()>>,
    limit: Option<Setting<TaskLimit>>,
    /// The zxid at which each job last entered the queue.
    entered: BTreeMap<String, i64>,
    /// The existing assignments, keyed by worker and job.
    assignments: BTreeMap<(String, String), Assignment>,
    /// The starts under the current limit.
    starts: Starts,
    /// The `max_running` that has applied to each assignment, or 0 if none has.
    max_running: BTreeMap<AssignmentId, u32>,
}

impl FunctionChecks {
    /// Returns the `max_running` that has applied to an assignment, or 0 if none has. Returns
    /// `None` for a job of another function.
    pub(super) fn max_running_of(&self, id: &AssignmentId) -> Option<u32> {
        self.max_running.get(id).copied()
    }

    /// Processes one tree event of an log entry that has this zxid.
    pub(crate) fn on_change(
        &mut self,
        event: &TreeEvent,
        (entry, zxid): (&Entry, i64),
        state: &StateMachine,
    ) -> Result<(), String> {
        use TreeEventKind::{Created, DataChanged, Deleted};
        let Some(rest) = event.path.strip_prefix(JOBS) else { return Ok(()) };
        let head = || read_head(state, &event.path);
        match (&rest.split('/').collect::<Vec<_>>()[1..], event.kind) {
            (["functions", "paused-hook"], kind) => {
                self.pause = (kind != Deleted).then(|| Setting::new((), zxid));
            }
            (["functions", "limit-hook"], _) => {
                let limit = head().and_then(|head| serde_json::from_value(head).ok());
                self.limit = limit.map(|limit| Setting::new(limit, zxid));
                self.assignments.values_mut().for_each(|it| it.is_counted = false);
                self.starts = Starts::default();
            }
            (["tasks", job], Created) => _ = self.entered.insert((*job).to_owned(), zxid),
            (&["assign", worker, job], Created) => {
                let entered = self.entered.get(job).copied().unwrap_or(0);
                let pause = self.pause.as_mut().and_then(|it| it.bind(entry, entered));
                let limit = self.limit.as_mut().and_then(|it| it.bind(entry, entered));
                if head().is_some_and(|head| is_hook(&head)) {
                    verify!(pause.is_none(), "{job} was assigned although its function is paused")?;
                    return self.on_assigned((worker, job), zxid, limit.unwrap_or_default());
                }
            }
            (["assign", worker, job], Deleted) => {
                let ended = self.assignments.remove(&((*worker).to_owned(), (*job).to_owned()));
                if ended.is_some_and(|it| it.is_counted && it.is_started) {
                    self.starts.on_unassigned(job, state);
                }
            }
            (["assign", worker], DataChanged) => {
                let record = head().and_then(|head| serde_json::from_value(head).ok());
                return record
                    .map_or(Ok(()), |record| self.on_starts(worker, &record, entry.time_ms));
            }
            _ => {}
        }
        Ok(())
    }

    /// Adds an assignment of the function, and checks it against the limit that binds it.
    fn on_assigned(
        &mut self,
        (worker, job): (&str, &str),
        czxid: i64,
        TaskLimit { max_running, max_starts, .. }: TaskLimit,
    ) -> Result<(), String> {
        let assignment = Assignment { czxid, is_counted: max_starts > 0, is_started: false };
        self.assignments.insert((worker.to_owned(), job.to_owned()), assignment);
        self.max_running.insert((czxid, job.to_owned()), max_running);
        let assigned = self.assignments.len();
        verify!(
            max_running == 0 || assigned <= max_running as usize,
            "{job} was assigned although its function has {assigned} assignments with it, and \
             max_running is {max_running}"
        )
    }

    fn on_starts(&mut self, worker: &str, record: &StartRecord, now_ms: i64) -> Result<(), String> {
        let Some(limit) = &self.limit else { return Ok(()) };
        let TaskLimit { max_starts, period_ms, .. } = limit.value;
        for ((holder, job), assignment) in &mut self.assignments {
            if holder == worker
                && record.covers(job, assignment.czxid)
                && !std::mem::replace(&mut assignment.is_started, true)
                && assignment.is_counted
            {
                self.starts.add((job, now_ms), (HOOK, max_starts, period_ms))?;
            }
        }
        Ok(())
    }
}
