//! The rule for which worker gets a job. Masters and claiming workers both apply it. This module
//! performs no I/O and reads no clock.
//!
//! A job has at most one [`Objection`] to each worker that can run it. It goes to a free worker
//! with the weakest objection, but waits for a busy worker rather than risk an attempt on one that
//! is likely to fail it.

use std::time::Duration;

use tokio::time::Instant;

use crate::jobs::record::JobHead;

/// How often the jobs that a time limit holds back are considered again.
pub(crate) const RECONSIDER_INTERVAL: Duration = Duration::from_millis(250);

/// A worker is failing if at least this many of its last 8 attempts failed.
const FAILURE_THRESHOLD: u32 = 5;
/// The pause after the failure that makes a worker a failing one. It doubles with each further
/// failure in a row.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
/// The longest pause of a failing worker.
const MAX_PAUSE: Duration = Duration::from_secs(8);
/// The time without a failure after which earlier failures are forgotten.
const MEMORY: Duration = Duration::from_secs(60);

/// Whether a worker fails most of its attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    Healthy,
    /// The worker is failing, but may receive one new job to show whether it has recovered.
    Probing,
    Failing,
}

/// The reason to prefer another worker for a job, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Objection {
    None,
    /// The worker has just given the job back.
    Declined,
    /// The worker is [`Health::Probing`], and the job is new.
    Probe,
    /// An attempt before the latest one failed on the worker.
    FailedEarlier,
    /// The latest failed attempt was on the worker.
    FailedLast,
    /// The worker fails most of its attempts, and another worker does not.
    Failing,
    /// The worker has declined the job because its task does not fit the payload.
    Unfit,
}

/// Returns the workers that may receive a job, each with the job's objection to it.
///
/// `workers` lists every worker that can run the job, whether or not it is free. The result keeps
/// their order, and is only empty if they are. While `is_patient` is `true`, a retry does not
/// accept a worker that has failed it if a better one exists.
pub(crate) fn acceptable<'a, T>(
    workers: impl Iterator<Item = (&'a str, Health, T)> + Clone,
    head: &JobHead,
    is_patient: bool,
) -> Vec<(Objection, T)> {
    // If every worker fails, the jobs or a shared dependency are at fault.
    let has_healthy = workers.clone().any(|(_, health, _)| health == Health::Healthy);
    let failed_on = head.workers_to_avoid();
    let objection = |id: &str, health| match health {
        _ if head.history.declined_by.contains_key(id) => Objection::Unfit,
        Health::Probing if has_healthy && !head.is_retry() => Objection::Probe,
        Health::Probing | Health::Failing if has_healthy => Objection::Failing,
        _ if failed_on.last().is_some_and(|last| last == id) => Objection::FailedLast,
        _ if failed_on.iter().any(|earlier| earlier == id) => Objection::FailedEarlier,
        _ if head.scheduling.last_worker == id => Objection::Declined,
        _ => Objection::None,
    };
    let mut pool = Vec::with_capacity(workers.size_hint().1.unwrap_or(0));
    for (id, health, worker) in workers {
        pool.push((objection(id, health), worker));
    }
    let tolerated = if is_patient { Objection::Probe } else { Objection::FailedLast };
    let limit = weakest(&pool).max(tolerated);
    pool.retain(|(objection, _)| *objection <= limit);
    pool
}

/// Returns the workers with the weakest objection among the acceptable workers that are `free`.
pub(crate) fn preferred<T>(free: Vec<(Objection, T)>) -> impl Iterator<Item = T> {
    let best = weakest(&free);
    free.into_iter().filter(move |(objection, _)| *objection == best).map(|(_, worker)| worker)
}

fn weakest<T>(pool: &[(Objection, T)]) -> Objection {
    pool.iter().map(|(objection, _)| *objection).min().unwrap_or(Objection::None)
}

impl JobHead {
    /// Returns the workers that should not receive the next attempt, least recent failure first.
    fn workers_to_avoid(&self) -> &[String] {
        // A stored record without `failed_on` names only the last worker.
        if self.history.failed_on.is_empty()
            && self.history.last_failure.is_some()
            && !self.scheduling.last_worker.is_empty()
        {
            return std::slice::from_ref(&self.scheduling.last_worker);
        }
        &self.history.failed_on
    }

    /// Returns `true` if a waiting job is in the queue because the worker in `last_worker` failed
    /// it.
    pub(crate) fn has_just_failed(&self) -> bool {
        self.workers_to_avoid().last() == Some(&self.scheduling.last_worker)
            && self.attempt != self.scheduling.assigned_attempt
    }

    /// Returns `true` if the job avoids some workers, or may have crashed one.
    pub(crate) fn is_retry(&self) -> bool {
        self.scheduling.keep_apart_ms > 0
            || !self.workers_to_avoid().is_empty()
            || !self.history.declined_by.is_empty()
    }
}

/// The outcomes of one worker's recent attempts.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Throttle {
    /// One bit for each attempt, which is set if the attempt failed.
    failures: u8,
    last_failure: Option<Instant>,
    pause: Duration,
}

impl Throttle {
    pub(crate) fn record_success(&mut self) {
        self.failures <<= 1;
        self.pause = Duration::ZERO;
    }

    pub(crate) fn record_failure(&mut self, now: Instant) {
        if !self.has_failed_within(MEMORY, now) {
            *self = Throttle::default();
        }
        self.failures = self.failures << 1 | 1;
        self.last_failure = Some(now);
        if self.is_failing(now) {
            self.pause = (self.pause * 2).clamp(FIRST_PAUSE, MAX_PAUSE);
        }
    }

    /// Returns `true` if the worker has failed most of its recent attempts.
    pub(crate) fn is_failing(&self, now: Instant) -> bool {
        self.failures.count_ones() >= FAILURE_THRESHOLD && self.has_failed_within(MEMORY, now)
    }

    /// Returns the health of a worker that holds `load` jobs.
    pub(crate) fn health(&self, load: usize, now: Instant) -> Health {
        if !self.is_failing(now) {
            Health::Healthy
        } else if load == 0 && !self.has_failed_within(self.pause, now) {
            Health::Probing
        } else {
            Health::Failing
        }
    }

    fn has_failed_within(&self, span: Duration, now: Instant) -> bool {
        self.last_failure.is_some_and(|at| now.duration_since(at) < span)
    }
}

#[cfg(test)]
mod tests {
    use super::Health::{Failing, Healthy, Probing};
    use super::*;

    /// Returns the acceptable and the preferred workers among `a`, `b` and `c`.
    fn choices(health: [Health; 3], head: &JobHead, is_patient: bool) -> [String; 2] {
        let workers = ["a", "b", "c"].into_iter().zip(health).map(|(id, health)| (id, health, id));
        let pool = acceptable(workers, head, is_patient);
        [pool.iter().map(|(_, id)| *id).collect(), preferred(pool).collect()]
    }

    fn failed_on(workers: &[&str]) -> JobHead {
        let mut head = JobHead::default();
        head.history.failed_on = workers.iter().map(|worker| (*worker).to_owned()).collect();
        head
    }

    #[test]
    fn retry_waits_for_the_best_worker_only_while_it_is_patient() {
        assert_eq!(choices([Healthy; 3], &failed_on(&["a", "b"]), true), ["c", "c"]);
        assert_eq!(choices([Healthy; 3], &failed_on(&["a", "b"]), false), ["abc", "c"]);
        assert_eq!(choices([Healthy; 3], &failed_on(&["c", "a", "b"]), true), ["ac", "ac"]);
    }

    #[test]
    fn new_job_accepts_a_probe_and_the_worker_that_declined_it() {
        let mut head = JobHead::default();
        head.scheduling.last_worker = "a".to_owned();
        assert_eq!(choices([Healthy, Healthy, Probing], &head, true), ["abc", "b"]);
        assert_eq!(choices([Healthy, Failing, Probing], &head, true), ["ac", "a"]);
    }

    #[test]
    fn unfit_worker_is_accepted_only_if_all_are_unfit() {
        let unfit = |workers: &[&str]| {
            let mut head = failed_on(&["c"]);
            head.history.declined_by =
                workers.iter().map(|worker| ((*worker).to_owned(), 1)).collect();
            head
        };
        assert_eq!(choices([Healthy, Healthy, Failing], &unfit(&["a", "b"]), false), ["c", "c"]);
        assert_eq!(choices([Healthy; 3], &unfit(&["a", "b", "c"]), true), ["abc", "abc"]);
    }

    #[test]
    fn retry_accepts_a_failing_worker_only_if_no_worker_is_healthy() {
        assert_eq!(choices([Healthy, Probing, Failing], &failed_on(&["a"]), false), ["a", "a"]);
        assert_eq!(choices([Failing, Probing, Failing], &failed_on(&["a"]), true), ["bc", "bc"]);
    }
}
