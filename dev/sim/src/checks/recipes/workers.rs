//! Checks that misbehaving workers harm no healthy task and exceed no limit.
//!
//! - A healthy task does not become a dead letter. It has one attempt more than the misbehaving
//!   workers of the run can cost it. A task is exempt if an injected fault cost it an attempt, or
//!   if crashes left it only its last attempt and a misbehaving worker received that one. So is a
//!   task that such a worker claimed again, because crashes can keep all others away for 5 s.
//! - Each attempt of a task runs once. Only the first may run a second time, because its worker has
//!   vanished, and only if the task has further attempts.
//! - A task without a time limit does not return to the queue while a live worker runs it, and none
//!   of its handlers starts or holds it after a later one began.
//! - No worker runs more handlers at once than its capacity.

use std::collections::BTreeMap;

use pinfold_state::{StateMachine, TreeEvent, TreeEventKind};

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
    /// The worker of each running handler that no time limit can revoke, keyed by fencing token.
    holders: BTreeMap<i64, String>,
    /// The number of assignments that a worker made to itself by claiming the task.
    claims: usize,
    /// The host and the fate of each attempt, keyed by fencing token.
    attempts: BTreeMap<i64, (HostId, Fate)>,
}

/// The attempts of all tasks, and the running handlers of all workers.
#[derive(Default)]
pub(crate) struct WorkerChecks {
    tasks: BTreeMap<Serial, SubmittedTask>,
    running: BTreeMap<HostId, u32>,
    /// Whether the workers claim their tasks, so that every assignment is an attempt.
    pub(crate) are_claiming: bool,
    /// The hosts whose process has crashed and must be killed by the simulation.
    pub(crate) crashed: Vec<HostId>,
    has_seen_crash: bool,
}

impl WorkerChecks {
    pub(crate) fn on_submit(&mut self, serial: Serial, is_healthy: bool, max_attempts: u32) {
        let (runs, holders, attempts) = Default::default();
        let task = SubmittedTask { is_healthy, max_attempts, runs, holders, claims: 0, attempts };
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

    /// Checks the limits when the worker on `host` starts a handler.
    pub(crate) fn on_handler_start(
        &mut self,
        (serial, token): (Serial, i64),
        attempt: u32,
        host: HostId,
        capacity: u32,
    ) -> Result<(), String> {
        let task = self.tasks.get_mut(&serial).ok_or("a task ran that was never submitted")?;
        task.runs.insert(token, attempt);
        let (runs, max) =
            (task.runs.values().filter(|it| **it == attempt).count(), task.max_attempts);
        let allowed = if attempt == 1 && max > 1 && !self.are_claiming { 2 } else { 1 };
        verify!(
            attempt <= max && runs <= allowed,
            "attempt {attempt} of task {serial:#x} started {runs} times, and max_attempts is {max}"
        )?;
        let running = self.running.entry(host).or_default();
        *running += 1;
        verify!(
            *running <= capacity,
            "the worker on host {host} runs {running} handlers, but its capacity is {capacity}"
        )
    }

    /// Checks that no later handler of a task has started, while this one may work on it.
    pub(crate) fn check_no_overlap(&self, (serial, token): (Serial, i64)) -> Result<(), String> {
        let newest = self.tasks.get(&serial).and_then(|task| task.runs.keys().next_back());
        verify!(
            newest.is_none_or(|newest| *newest <= token),
            "the handler of task {serial:#x} with token {token:#x} overlaps that of {newest:x?}"
        )
    }

    /// Records that a running handler must keep its task for as long as `worker` is registered.
    pub(crate) fn on_hold(&mut self, (serial, token): (Serial, i64), worker: String) {
        self.tasks.entry(serial).and_modify(|task| drop(task.holders.insert(token, worker)));
    }

    pub(crate) fn on_handler_return(&mut self, (serial, token): (Serial, i64), host: HostId) {
        self.tasks.entry(serial).and_modify(|task| drop(task.holders.remove(&token)));
        *self.running.entry(host).or_default() -= 1;
    }

    /// Counts the claims in the log, and checks each new dead letter and each requeued task.
    pub(crate) fn on_change(
        &mut self,
        event: &TreeEvent,
        state: &StateMachine,
    ) -> Result<(), String> {
        let path = &*event.path;
        let Some(rest) = path.strip_prefix(UNRELIABLE) else { return Ok(()) };
        if event.kind != TreeEventKind::Created || !rest.contains("/t-") {
            return Ok(());
        }
        let data = state.get_data(path, &[]).ok().and_then(|(data, _)| data).unwrap_or_default();
        let task = last_u64(&data, 0).and_then(|serial| self.tasks.get_mut(&serial));
        let Some(task) = task else { return Ok(()) };
        task.claims += usize::from(self.are_claiming && rest.starts_with("/assign/"));
        for (token, worker) in task.holders.iter().filter(|_| rest.starts_with("/tasks/")) {
            let registration = state.exists(&format!("{UNRELIABLE}/workers/{worker}"), &[]);
            verify!(
                !registration.is_ok_and(|stat| stat.czxid < *token),
                "{path} was requeued while the live worker {worker} runs it, so runs can overlap"
            )?;
        }
        let header = data.split(|byte| *byte == b'\n').next().unwrap_or_default();
        verify!(
            !rest.starts_with("/dead/")
                || !task.is_healthy
                || task.was_hit_by_fault()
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

    /// Returns `true` if an injected fault has cost the task an attempt. An attempt stays open if
    /// its worker is killed, and a claim is unknown to a worker that did not receive the reply. A
    /// misbehaving worker that is killed returns under a new ID, which no retry avoids.
    fn was_hit_by_fault(&self) -> bool {
        let mut fates = self.attempts.values().map(|(_, fate)| fate);
        self.claims > self.attempts.len()
            || self.misbehaved_on().windows(2).any(|hosts| hosts[0] != hosts[1])
            || fates.any(|fate| matches!(fate, Fate::Open | Fate::Lost))
    }
}
