//! Holds a job back while the work of an earlier attempt may still be running.
//!
//! A worker lists such jobs in its registration. An entry counts for [`LINGERING_LIMIT`] from when
//! the master first sees it, because the work may hang.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::Scheduler;
use crate::jobs::model::offers::{LINGERING_LIMIT, REPORT_DELAY};
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;

/// The entries for one job in one registration.
#[derive(Clone, Copy, Debug)]
struct Listing {
    count: usize,
    until: Instant,
}

/// The reasons to hold one job back.
#[derive(Clone, Debug, Default)]
struct Obstacles {
    by_worker: BTreeMap<String, Listing>,
    /// Whether the master is taking the job away from a handler that has missed a deadline.
    is_being_revoked: bool,
    /// The time by which the worker must have listed that handler.
    report_due: Option<Instant>,
}

impl Obstacles {
    fn until(&self) -> Option<Instant> {
        self.by_worker.values().map(|listing| listing.until).chain(self.report_due).max()
    }

    fn end_revocation(&mut self, now: Instant) {
        if std::mem::take(&mut self.is_being_revoked) {
            self.report_due = Some(now + REPORT_DELAY);
        }
    }

    fn is_empty(&self) -> bool {
        self.by_worker.is_empty() && !self.is_being_revoked && self.report_due.is_none()
    }
}

/// The jobs whose earlier attempts may still be working.
#[derive(Clone, Debug)]
pub(super) struct LingeringJobs {
    jobs: BTreeMap<CompactId, Obstacles>,
    /// The time up to which the waits have been added to the jobs' start deadlines.
    credited_at: Instant,
}

impl LingeringJobs {
    pub(super) fn new(now: Instant) -> LingeringJobs {
        LingeringJobs { jobs: BTreeMap::new(), credited_at: now }
    }

    /// Returns the state with which a scheduler continues after a scan.
    pub(super) fn resume(&self, now: Instant) -> LingeringJobs {
        let mut resumed = self.clone();
        for obstacles in resumed.jobs.values_mut() {
            obstacles.end_revocation(now);
        }
        resumed
    }

    /// Returns `true` if `job`, and any job that follows it, must not start now.
    pub(super) fn holds_back(&self, job: CompactId, now: Instant) -> bool {
        self.jobs.get(&job).and_then(Obstacles::until).is_some_and(|until| now < until)
    }

    pub(super) fn holds_back_id(&self, job: &JobId, now: Instant) -> bool {
        !self.jobs.is_empty() && CompactId::of(job).is_some_and(|job| self.holds_back(job, now))
    }

    /// Notes that the master is about to reclaim a job because it has missed a deadline.
    pub(super) fn on_revoked(&mut self, job: &JobId) {
        if let Some(job) = CompactId::of(job) {
            self.jobs.entry(job).or_default().is_being_revoked = true;
        }
    }

    /// Records `count` entries for a job. A further entry starts the job's time again.
    fn list(&mut self, job: CompactId, worker: &str, count: usize, now: Instant) {
        let by_worker = &mut self.jobs.entry(job).or_default().by_worker;
        let earlier = by_worker.get(worker).filter(|earlier| earlier.count >= count);
        let until = earlier.map_or(now + LINGERING_LIMIT, |earlier| earlier.until);
        by_worker.insert(worker.to_owned(), Listing { count, until });
    }
}

impl Scheduler {
    /// Sets the jobs that the registration of `worker` lists.
    pub(super) fn set_lingering_jobs(&mut self, worker: &str, jobs: &[CompactId]) {
        self.credit_waits();
        let mut counts = BTreeMap::new();
        for job in jobs {
            *counts.entry(*job).or_default() += 1;
        }

        self.lingering.jobs.retain(|job, obstacles| {
            if !counts.contains_key(job) {
                obstacles.by_worker.remove(worker);
            }
            !obstacles.is_empty()
        });
        for (job, count) in counts {
            self.lingering.list(job, worker, count, self.now);
        }
    }

    /// Holds back a job whose assignment has just ended, if its worker may be about to list it.
    ///
    /// A worker lists left work before it settles the job, so `is_unread`, which means that the
    /// master is still reading its registration, is such a case.
    pub(super) fn await_listing(&mut self, worker: &str, job: &JobId, is_unread: bool) {
        if self.lingering.jobs.is_empty() && !is_unread {
            return;
        }
        let Some(job) = CompactId::of(job) else { return };
        let known = self.lingering.jobs.get(&job);
        let is_listed = known.is_some_and(|known| known.by_worker.contains_key(worker));
        if known.is_some() || is_unread {
            self.credit_waits();
        }

        if let Some(obstacles) = self.lingering.jobs.get_mut(&job) {
            obstacles.end_revocation(self.now);
        }
        if is_unread && !is_listed {
            self.lingering.list(job, worker, 1, self.now);
        }
    }

    /// Moves the start deadline of each job by the time for which it has been held back since the
    /// last call. Call this before an obstacle changes, and before a start deadline applies.
    pub(super) fn credit_waits(&mut self) {
        let Scheduler { lingering, backlog, now, .. } = self;
        let since = std::mem::replace(&mut lingering.credited_at, *now);
        if since == *now {
            return;
        }
        lingering.jobs.retain(|job, obstacles| {
            let waited = obstacles.until().map(|until| until.min(*now).duration_since(since));
            if let Some(waited) = waited.filter(|waited| *waited > Duration::ZERO) {
                backlog.extend_start_deadline(*job, waited);
            }
            obstacles.report_due.take_if(|due| due <= now);
            !obstacles.is_empty()
        });
    }
}
