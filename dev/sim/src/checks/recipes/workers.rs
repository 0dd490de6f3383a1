//! Checks that misbehaving workers harm no healthy job and repeat no attempt.
//!
//! - A healthy job does not become a dead letter. It has one attempt more than the misbehaving
//!   workers of the run can cost it. A job is exempt if an injected fault cost it an attempt, or if
//!   crashes left it only its last attempt and a misbehaving worker received that one. So is a job
//!   that such a worker claimed again, because crashes can keep all others away for 5 s.
//! - Each attempt of a job runs once, unless the job has further attempts. The first attempt may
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
    /// The worker failed the job or hung in its handler.
    Misbehaved,
    /// A job crashed the worker while the attempt was open.
    Crashed,
    /// The worker lost the job because of a fault.
    Lost,
}

#[derive(Debug)]
struct SubmittedJob {
    is_healthy: bool,
    max_attempts: u32,
    /// The attempt number of each handler that has started, keyed by fencing token.
    runs: BTreeMap<i64, u32>,
    /// The fencing tokens of the handlers that an outage has stopped.
    interrupted: BTreeSet<i64>,
    /// The host and the fate of each attempt, keyed by fencing token.
    attempts: BTreeMap<i64, (HostId, Fate)>,
}

/// The attempts of all jobs.
#[derive(Default)]
pub(crate) struct WorkerChecks {
    jobs: BTreeMap<Serial, SubmittedJob>,
    /// Whether the workers claim their jobs, so that every assignment is an attempt.
    pub(crate) are_claiming: bool,
    /// The hosts whose process has crashed and must be killed by the simulation.
    pub(crate) crashed: Vec<HostId>,
    has_seen_crash: bool,
}

impl WorkerChecks {
    pub(crate) fn on_submit(&mut self, serial: Serial, is_healthy: bool, max_attempts: u32) {
        let (runs, interrupted, attempts) = Default::default();
        let job = SubmittedJob { is_healthy, max_attempts, runs, interrupted, attempts };
        self.jobs.insert(serial, job);
    }

    /// Records the fate of an attempt. `None` means that the offer was withdrawn before it started.
    pub(crate) fn set_fate(
        &mut self,
        serial: Serial,
        token: i64,
        host: HostId,
        fate: Option<Fate>,
    ) {
        let Some(job) = self.jobs.get_mut(&serial) else { return };
        match fate {
            Some(fate) => job.attempts.insert(token, (host, fate)),
            None => job.attempts.remove(&token),
        };
    }

    /// Records that a job has crashed the process on `host`.
    pub(crate) fn on_crash(&mut self, host: HostId) {
        let attempts = self.jobs.values_mut().flat_map(|job| job.attempts.values_mut());
        attempts.filter(|attempt| **attempt == (host, Fate::Open)).for_each(|attempt| {
            attempt.1 = Fate::Crashed;
        });
        self.crashed.push(host);
        self.has_seen_crash = true;
    }

    /// Records that an outage has stopped a handler.
    pub(crate) fn on_interrupted(&mut self, serial: Serial, token: i64) {
        self.jobs.entry(serial).and_modify(|job| _ = job.interrupted.insert(token));
    }

    /// Checks that a handler may start for this attempt of the job `serial`.
    pub(crate) fn on_handler_start(
        &mut self,
        (serial, attempt): (Serial, u32),
        (token, name): &AssignmentId,
        log: &Assignments,
    ) -> Result<(), String> {
        let job = self.jobs.get_mut(&serial).ok_or("a job ran that was never submitted")?;
        job.runs.insert(*token, attempt);
        let max = job.max_attempts;
        let is_reclaimed = |token| {
            log.get(&(token, name.clone())).and_then(|it| it.end).is_some_and(|it| it.is_reclaimed)
        };
        let is_returned =
            |token| max > 1 && job.interrupted.contains(&token) && !is_reclaimed(token);
        let runs = job.runs.iter().filter(|it| *it.1 == attempt).map(|(token, _)| *token);
        let runs: Vec<_> = runs.filter(|token| !is_returned(*token)).collect();
        let may_repeat = attempt == 1 && max > 1 && !self.are_claiming && is_reclaimed(runs[0]);
        verify!(
            attempt <= max && runs.len() <= 1 + usize::from(may_repeat),
            "attempt {attempt} of job {serial:#x} started {} times, and max_attempts is {max}",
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
        let job = last_u64(&data, 0).and_then(|serial| self.jobs.get(&serial));
        let Some(job) = job else { return Ok(()) };
        let header = data.split(|byte| *byte == b'\n').next().unwrap_or_default();
        verify!(
            !job.is_healthy
                || job.was_hit_by_fault()
                || (self.are_claiming && log.ends_of(name).any(|it| job.is_unreceived_claim(it)))
                || (self.are_claiming && self.has_seen_crash && job.misbehaved_on().len() > 1)
                || job.was_left_to_misbehaving_worker(),
            "a healthy job became the dead letter {path} after the attempts {:x?}: {}",
            job.attempts,
            String::from_utf8_lossy(header)
        )
    }
}

impl SubmittedJob {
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
    /// for the job's time limit.
    fn is_unreceived_claim(&self, (token, end): (i64, End)) -> bool {
        !self.attempts.contains_key(&token)
            && (end.is_reclaimed || end.cause == EndCause::TimeLimit)
    }

    /// Returns `true` if an injected fault has cost the job an attempt. An attempt stays open if
    /// its worker is killed. A misbehaving worker that is killed returns under a new ID, which no
    /// retry avoids.
    fn was_hit_by_fault(&self) -> bool {
        let mut fates = self.attempts.values().map(|(_, fate)| fate);
        self.misbehaved_on().windows(2).any(|hosts| hosts[0] != hosts[1])
            || fates.any(|fate| matches!(fate, Fate::Open | Fate::Lost))
    }
}
