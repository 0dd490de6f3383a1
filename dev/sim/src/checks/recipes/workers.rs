//! Checks that misbehaving workers harm no healthy task and repeat no attempt.
//!
//! - A healthy task does not become a dead letter. It has one attempt more than the misbehaving
//!   workers of the run can cost it. A task is exempt if an injected fault cost it an attempt, or
//!   if crashes left it only its last attempt and a misbehaving worker received that one. So is a
//!   task that such a worker claimed again, because crashes can keep all others away for 5 s.
//! - Each attempt of a task runs once, unless the task has further attempts. The first attempt may
//!   then run a second time if its worker has vanished, and any attempt runs again if an App's
//!   worker has stopped it during an outage that its session has survived.
//!
//! [`handlers`](super::handlers) checks the workers' capacity, and that no runs overlap.

use std::collections::{BTreeMap, BTreeSet};

use pinfold_state::{StateMachine, TreeEvent, TreeEventKind};

use super::assignments::{AssignmentId, Assignments, End, EndCause};
use crate::checks::payload::{Serial, last_u64};
use crate::world::network::HostId;

/// The root of the task queue that the misbehaving workers serve.
pub(crate) const UNRELIABLE: &str = "/unreliable";

/// How an attempt ended, as far as its worker knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// The attempt is being started, is running or is being committed.
    Open,
    /// The worker failed the task or hung in its handler.
    Misbehaved,
    /// A task crashed the worker while the attempt was open.
    Crashed,
    /// The worker lost the task because of a fault.
    Lost,
}

#[derive(Debug)]
struct SubmittedTask {
    is_healthy: bool,
    max_attempts: u32,
    /// The attempt number of each handler that has started, keyed by fencing token.
    runs: BTreeMap<i64, u32>,
    /// The fencing tokens of the handlers that an outage has stopped.
    interrupted: BTreeSet<i64>,
    /// The host and the fate of each attempt, keyed by fencing token.
    attempts: BTreeMap<i64, (HostId, Fate)>,
}

/// The attempts of all tasks.
#[derive(Default)]
pub(crate) struct WorkerChecks {
    tasks: BTreeMap<Serial, SubmittedTask>,
    /// Whether the workers claim their tasks, so that every assignment is an attempt.
    pub(crate) are_claiming: bool,
    /// The hosts whose process has crashed and must be killed by the simulation.
    pub(crate) crashed: Vec<HostId>,
    has_seen_crash: bool,
}

impl WorkerChecks {
    pub(crate) fn on_submit(&mut self, serial: Serial, is_healthy: bool, max_attempts: u32) {
        let (runs, interrupted, attempts) = Default::default();
        let task = SubmittedTask { is_healthy, max_attempts, runs, interrupted, attempts };
        self.tasks.insert(serial, task);
    }

    /// Records the fate of an attempt. `None` means that the offer was withdrawn before it started.
    pub(crate) fn set_fate(
        &mut self,
        serial: Serial,
        token: i64,
        host: HostId,
        fate: Option<Fate>,
    ) {
        let Some(task) = self.tasks.get_mut(&serial) else { return };
        match fate {
            Some(fate) => task.attempts.insert(token, (host, fate)),
            None => task.attempts.remove(&token),
        };
    }

    /// Records that a task has crashed the process on `host`.
    pub(crate) fn on_crash(&mut self, host: HostId) {
        let attempts = self.tasks.values_mut().flat_map(|task| task.attempts.values_mut());
        attempts.filter(|attempt| **attempt == (host, Fate::Open)).for_each(|attempt| {
            attempt.1 = Fate::Crashed;
        });
        self.crashed.push(host);
        self.has_seen_crash = true;
    }

    /// Records that an outage has stopped a handler.
    pub(crate) fn on_interrupted(&mut self, serial: Serial, token: i64) {
        self.tasks.entry(serial).and_modify(|task| _ = task.interrupted.insert(token));
    }

    /// Checks that a handler may start for this attempt of the task `serial`.
    pub(crate) fn on_handler_start(
        &mut self,
        (serial, attempt): (Serial, u32),
        (token, name): &AssignmentId,
        log: &Assignments,
    ) -> Result<(), String> {
        let task = self.tasks.get_mut(&serial).ok_or("a task ran that was never submitted")?;
        task.runs.insert(*token, attempt);
        let max = task.max_attempts;
        let is_reclaimed = |token| {
            log.get(&(token, name.clone())).and_then(|it| it.end).is_some_and(|it| it.is_reclaimed)
        };
        let is_returned =
            |token| max > 1 && task.interrupted.contains(&token) && !is_reclaimed(token);
        let runs = task.runs.iter().filter(|it| *it.1 == attempt).map(|(token, _)| *token);
        let runs: Vec<_> = runs.filter(|token| !is_returned(*token)).collect();
        let may_repeat = attempt == 1 && max > 1 && !self.are_claiming && is_reclaimed(runs[0]);
        verify!(
            attempt <= max && runs.len() <= 1 + usize::from(may_repeat),
            "attempt {attempt} of task {serial:#x} started {} times, and max_attempts is {max}",
            runs.len()
        )
    }

    /// Checks each new dead letter.
    pub(crate) fn on_change(
        &self,
        event: &TreeEvent,
        log: &Assignments,
        state: &StateMachine,
    ) -> Result<(), String> {
        let path = &*event.path;
        let name = path.strip_prefix(UNRELIABLE).and_then(|rest| rest.strip_prefix("/dead/"));
        let Some(name) = name.filter(|_| event.kind == TreeEventKind::Created) else {
            return Ok(());
        };
        let data = state.get_data(path, &[]).ok().and_then(|(data, _)| data).unwrap_or_default();
        let task = last_u64(&data, 0).and_then(|serial| self.tasks.get(&serial));
        let Some(task) = task else { return Ok(()) };
        let header = data.split(|byte| *byte == b'\n').next().unwrap_or_default();
        verify!(
            !task.is_healthy
                || task.was_hit_by_fault()
                || (self.are_claiming && log.ends_of(name).any(|it| task.is_unreceived_claim(it)))
                || (self.are_claiming && self.has_seen_crash && task.misbehaved_on().len() > 1)
                || task.was_left_to_misbehaving_worker(),
            "a healthy task became the dead letter {path} after the attempts {:x?}: {}",
            task.attempts,
            String::from_utf8_lossy(header)
        )
    }
}

impl SubmittedTask {
    /// Returns the host of each attempt that a misbehaving worker ran.
    fn misbehaved_on(&self) -> Vec<HostId> {
        let misbehaved = self.attempts.values().filter(|(_, fate)| *fate == Fate::Misbehaved);
        misbehaved.map(|(host, _)| *host).collect()
    }

    /// Returns `true` if crashes used every attempt but the last, which a misbehaving worker ran.
    /// Only the last attempt of a suspect is isolated, so the earlier ones can all meet a crash.
    fn was_left_to_misbehaving_worker(&self) -> bool {
        let fates: Vec<_> = self.attempts.values().map(|(_, fate)| *fate).collect();
        fates.ends_with(&[Fate::Crashed, Fate::Crashed, Fate::Misbehaved])
    }

    /// Returns `true` if a claim never reached a handler, and its worker has vanished or was silent
    /// for the task's time limit.
    fn is_unreceived_claim(&self, (token, end): (i64, End)) -> bool {
        !self.attempts.contains_key(&token)
            && (end.is_reclaimed || end.cause == EndCause::TimeLimit)
    }

    /// Returns `true` if an injected fault has cost the task an attempt. An attempt stays open if
    /// its worker is killed. A misbehaving worker that is killed returns under a new ID, which no
    /// retry avoids.
    fn was_hit_by_fault(&self) -> bool {
        let mut fates = self.attempts.values().map(|(_, fate)| fate);
        self.misbehaved_on().windows(2).any(|hosts| hosts[0] != hosts[1])
            || fates.any(|fate| matches!(fate, Fate::Open | Fate::Lost))
    }
}
