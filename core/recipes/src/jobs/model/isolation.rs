//! Keeps the suspects of a crash apart from other jobs. This module reads no clock.
//!
//! A suspect is a job that may have crashed a worker. A job becomes a suspect if it was running
//! when its worker vanished. A short time limit can pass before a crash is detected, so a job also
//! becomes a suspect if it misses such a limit and has one attempt left. It remains a suspect for
//! all of its remaining attempts.
//!
//! A suspect's last attempt is isolated: it runs by itself, so that a job only becomes a dead
//! letter through a crash of its own. Earlier attempts share a worker with other jobs, because
//! most suspects are harmless and would otherwise run one at a time. Every wait in this scheme has
//! a limit, because jobs can run for hours or depend on each other.
//!
//! A job with unlimited attempts has no last one. It is isolated after each crash instead, from
//! the attempt that would be its last under the default limit.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::jobs::record::{
    Cause, DEFAULT_MAX_ATTEMPTS, JobHead, JobId, Timeouts, UNLIMITED_ATTEMPTS,
};

/// The longest time for which an isolated attempt waits for a worker to drain, and for which
/// ordinary jobs wait for an isolated attempt.
pub(crate) const ISOLATION_PATIENCE: Duration = Duration::from_secs(10);

/// The minimum time for which an isolated attempt and another suspect exclude each other, in
/// milliseconds.
const MIN_APART_MS: u64 = 60_000;

/// The longest time limit that is assumed to pass before a crashed worker's session ends, in
/// milliseconds. The default session timeout is 10 s.
const SHORT_LIMIT_MS: u64 = 15_000;

/// Returns `true` if a crash of the job's worker can look like a missed deadline.
pub(crate) fn can_hide_crash(timeouts: Timeouts) -> bool {
    [timeouts.start_to_close_ms, timeouts.heartbeat_ms]
        .iter()
        .any(|limit| (1..=SHORT_LIMIT_MS).contains(limit))
}

/// Returns how long to keep a job apart from other suspects, given the times at which it was
/// assigned and at which the attempt ended. A job that runs for twice as long as it did before the
/// crash is unlikely to have caused it.
pub(crate) fn apart_ms(assigned_ms: i64, ended_ms: i64) -> u64 {
    let ran = if assigned_ms == 0 { 0 } else { ended_ms.saturating_sub(assigned_ms) };
    u64::try_from(ran).unwrap_or(0).saturating_mul(2).max(MIN_APART_MS)
}

impl JobHead {
    /// Returns `true` if the job may have crashed a worker, or crashed or blocked a process.
    pub(crate) fn is_suspect(&self) -> bool {
        self.scheduling.needs_own_process || self.scheduling.keep_apart_ms > 0
    }

    /// Returns `true` if a supervisor must give this attempt a process of its own.
    ///
    /// By default that includes a last attempt, so that a neighbour can neither make the job a
    /// dead letter nor make it start again.
    pub(crate) fn needs_own_process(&self) -> bool {
        self.needs_own_process_with(self.options.max_attempts, self.options.share_last_attempt)
    }

    /// Returns what [`JobHead::needs_own_process`] would if the job had these two options.
    pub(crate) fn needs_own_process_with(&self, max_attempts: Option<u32>, shares: bool) -> bool {
        let is_last = self.attempt >= max_attempts.unwrap_or(DEFAULT_MAX_ATTEMPTS);
        self.is_suspect() || (is_last && !shares)
    }

    /// Returns `true` if this attempt of a suspect must run by itself. Without that, a harmless
    /// job with unlimited attempts could share every one of them with the cause of the crashes.
    fn needs_isolation(&self) -> bool {
        if self.options.max_attempts != Some(UNLIMITED_ATTEMPTS) {
            return self.is_last_attempt();
        }
        let follows_crash =
            self.history.last_failure.as_ref().is_some_and(|last| last.cause == Cause::Vanished);
        follows_crash && self.attempt >= DEFAULT_MAX_ATTEMPTS
    }
}

/// The kinds of jobs that differ in the workers that may receive them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum JobKind {
    New,
    /// A retry that is not a suspect.
    Retry,
    /// A suspect that has another attempt after this one.
    Suspect,
    /// An attempt of a suspect that runs by itself, which is usually its last.
    Isolated,
}

impl JobKind {
    pub(crate) fn of(head: &JobHead) -> JobKind {
        match Suspicion::of(head) {
            Some(Suspicion { is_isolated: true, .. }) => JobKind::Isolated,
            Some(_) => JobKind::Suspect,
            None if head.is_retry() => JobKind::Retry,
            None => JobKind::New,
        }
    }
}

/// The way in which one attempt of a suspect is kept apart from other jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Suspicion {
    /// The time after which the attempt is unlikely to crash its worker.
    apart: Duration,
    is_isolated: bool,
}

impl Suspicion {
    /// Returns `None` if the job is not a suspect.
    pub(crate) fn of(head: &JobHead) -> Option<Suspicion> {
        let apart = Duration::from_millis(head.scheduling.keep_apart_ms);
        (head.scheduling.keep_apart_ms > 0)
            .then(|| Suspicion { apart, is_isolated: head.needs_isolation() })
    }
}

/// The suspects that one worker holds.
#[derive(Debug, Default)]
pub(crate) struct Suspects {
    /// Each suspect, with the time at which it was added.
    held: BTreeMap<JobId, (Instant, Suspicion)>,
    /// Whether an isolated attempt has just ended. Other jobs then go first, so that a long series
    /// of isolated attempts cannot starve them.
    pub(crate) owes_round: bool,
}

impl Suspects {
    /// Records that the worker holds a job. Does nothing if the job is not a suspect.
    pub(crate) fn insert(&mut self, job: &JobId, suspicion: Option<Suspicion>, now: Instant) {
        self.held.extend(suspicion.map(|suspicion| (job.clone(), (now, suspicion))));
    }

    pub(crate) fn remove(&mut self, job: &JobId) {
        self.owes_round |= self.held.remove(job).is_some_and(|(_, held)| held.is_isolated);
    }

    /// Returns `true` if a job of this kind may start next to the suspects.
    pub(crate) fn admits(&self, kind: JobKind, now: Instant) -> bool {
        self.held.values().all(|(since, held)| {
            let wait = match kind {
                JobKind::Isolated => held.apart,
                _ if !held.is_isolated => Duration::ZERO,
                JobKind::Suspect => held.apart,
                JobKind::New | JobKind::Retry => ISOLATION_PATIENCE,
            };
            now.duration_since(*since) >= wait
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::record::LastFailure;

    fn unlimited_suspect(attempt: u32, cause: Cause) -> JobHead {
        let mut head = JobHead { attempt, ..JobHead::default() };
        head.options.max_attempts = Some(UNLIMITED_ATTEMPTS);
        head.scheduling.keep_apart_ms = MIN_APART_MS;
        head.history.last_failure =
            Some(LastFailure { cause, reason: String::new(), trace: String::new() });
        head
    }

    #[test]
    fn unlimited_suspect_is_isolated_only_after_a_crash() {
        let kind = |attempt, cause| JobKind::of(&unlimited_suspect(attempt, cause));
        assert_eq!(kind(2, Cause::Vanished), JobKind::Suspect);
        assert_eq!(kind(3, Cause::Vanished), JobKind::Isolated);
        assert_eq!(kind(4, Cause::Failed), JobKind::Suspect);
        assert_eq!(kind(1_000_000, Cause::Vanished), JobKind::Isolated);
    }

    #[test]
    fn backoff_stays_at_its_maximum_after_any_number_of_attempts() {
        for attempt in [64, 1_025, 1 << 31, UNLIMITED_ATTEMPTS - 1] {
            let head = unlimited_suspect(attempt, Cause::Failed);
            assert!(!head.is_last_attempt());
            assert_eq!(head.retry_delay_ms(0), 60_000);
        }
    }
}
