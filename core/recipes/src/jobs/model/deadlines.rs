//! The deadlines of assignments. This module reads no clock, so the caller passes in the time.
//!
//! Each assignment has at most one timer. Until its start is known, the timer makes the master read
//! the worker's start record, and withdraw the assignment if it is an overdue offer. From the start
//! of the attempt, the timer enforces the job's own limits.
//!
//! Most jobs finish before the master needs to know whether they have started. The master only
//! reads a start record for a job that is large, has a short deadline, counts against a rate limit
//! or has become overdue.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rustc_hash::FxHashMap;
use tokio::time::Instant;

use crate::jobs::model::offers::OFFER_TIMEOUT;
use crate::jobs::record::starts::StartRecord;
use crate::jobs::record::{JobId, Timeouts};

/// The time after which the master withdraws an offer. It gives a worker whose runtime still works
/// the chance to return the offer itself.
pub(crate) const WITHDRAWAL_DELAY: Duration = OFFER_TIMEOUT.saturating_add(Duration::from_secs(1));

/// The length from which a limit may be enforced late by [`WITHDRAWAL_DELAY`], in milliseconds. The
/// master then reads nothing about a job that finishes within that delay.
const LONG_LIMIT_MS: u64 = 10 * 60 * 1_000;

/// The delay before a missed deadline is reported again, if the job is still being tracked.
///
/// Repeating the report is necessary because our first attempt to handle the deadline can fail. For
/// example, the server rejects the request while a quota is full.
pub(crate) const EXPIRY_RETRY_DELAY: Duration = Duration::from_secs(5);

/// How long the master waits beyond a job's limits if its worker enforces them itself. The worker
/// needs this time to stop the handler before the next attempt can start. Only a worker that does
/// not handle marks then loses the job.
const SUPERVISOR_SLACK: Duration = Duration::from_secs(4);

/// A worker's start record, and the czxids of its offers, which were read afterwards.
#[derive(Debug)]
pub(crate) struct FoundStarts {
    pub(crate) record: StartRecord,
    pub(crate) czxids: Vec<(JobId, i64)>,
}

/// A job that has missed a deadline, with its worker and a human-readable reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Overdue {
    pub(crate) job: JobId,
    pub(crate) worker: String,
    pub(crate) reason: String,
}

/// The time limits of one assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeLimits {
    timeouts: Timeouts,
    /// The time that is added to each of the limits.
    slack: Duration,
    /// The number that distinguishes this assignment from the job's others.
    number: u32,
}

impl TimeLimits {
    /// Returns the limits of the assignment with this `number`. `is_supervised` means that the
    /// worker enforces them itself.
    pub(crate) fn new(timeouts: Timeouts, number: u32, is_supervised: bool) -> TimeLimits {
        let slack = if is_supervised { SUPERVISOR_SLACK } else { Duration::ZERO };
        TimeLimits { timeouts, slack, number }
    }

    /// Returns `true` if a running attempt has any deadline.
    pub(crate) fn limit_attempt(&self) -> bool {
        self.timeouts.start_to_close_ms > 0 || self.timeouts.heartbeat_ms > 0
    }

    fn next_beat(&self, now: Instant) -> Option<Instant> {
        after(now + self.slack, self.timeouts.heartbeat_ms)
    }
}

impl From<Timeouts> for TimeLimits {
    fn from(timeouts: Timeouts) -> TimeLimits {
        TimeLimits::new(timeouts, 0, false)
    }
}

/// How long the master waits for the start of an offer.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OfferWait {
    /// The time after which the master must find out whether the offer has started, if any.
    pub(crate) check_delay: Option<Duration>,
    /// The time for downloads that is added to [`WITHDRAWAL_DELAY`].
    pub(crate) transfer_time: Duration,
}

#[derive(Debug)]
struct Tracked {
    worker: String,
    limits: TimeLimits,
    /// The zxid of the latest progress report that is known.
    reported: Option<i64>,
    stage: Stage,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// The assignment is not known to have started.
    Offered {
        /// The time at which the start record is read next.
        check_at: Instant,
        /// `None` for an ordinary assignment, whose handler may be running.
        withdraw_at: Option<Instant>,
        /// How long the job has been running if it was started before this master took over.
        age: Duration,
    },
    Running {
        close: Option<Instant>,
        beat: Option<Instant>,
        /// Whether the job has missed its heartbeat deadline and has not reported progress since.
        missed_heartbeat: bool,
    },
}

impl Stage {
    fn timer(&self) -> Option<Instant> {
        match *self {
            Stage::Offered { check_at, .. } => Some(check_at),
            Stage::Running { close, beat, .. } => close.into_iter().chain(beat).min(),
        }
    }
}

/// An offer whose start the master wants to know.
#[derive(Debug, Default)]
struct WatchedOffer {
    /// The czxid of the assignment, once it has been read. It is kept because a prefetched offer
    /// is compared with many start records before it starts.
    czxid: Option<i64>,
    /// Whether this offer's czxid has been requested. A czxid that arrives before then belongs to
    /// an earlier offer of the same job, and is ignored.
    is_looked_up: bool,
    is_overdue: bool,
}

/// The assignments that have a deadline, ordered by expiry.
#[derive(Debug, Default)]
pub(crate) struct Deadlines {
    tracked: FxHashMap<JobId, Tracked>,
    timers: BTreeSet<(Instant, JobId)>,
    watched: BTreeMap<String, BTreeMap<JobId, WatchedOffer>>,
    /// The workers whose start record must be read.
    outdated: BTreeSet<String>,
    /// The workers whose start record is being read.
    reading: BTreeSet<String>,
}

fn after(from: Instant, ms: u64) -> Option<Instant> {
    if ms == 0 { None } else { from.checked_add(Duration::from_millis(ms)) }
}

impl Deadlines {
    /// Starts tracking an offer that was made `age` ago.
    pub(crate) fn offer(
        &mut self,
        job: &JobId,
        worker: &str,
        limits: TimeLimits,
        age: Duration,
        wait: OfferWait,
        now: Instant,
    ) {
        let check_at = now + wait.check_delay.unwrap_or(WITHDRAWAL_DELAY).min(WITHDRAWAL_DELAY);
        let withdraw_at = Some(now + WITHDRAWAL_DELAY + wait.transfer_time);
        self.track_unstarted(job, worker, limits, Stage::Offered { check_at, withdraw_at, age });
    }

    /// Starts tracking an ordinary assignment that was made `age` ago.
    pub(crate) fn await_start(
        &mut self,
        job: &JobId,
        worker: &str,
        limits: TimeLimits,
        age: Duration,
        now: Instant,
    ) {
        let stage = Stage::Offered { check_at: now + WITHDRAWAL_DELAY, withdraw_at: None, age };
        self.track_unstarted(job, worker, limits, stage);
    }

    fn track_unstarted(&mut self, job: &JobId, worker: &str, limits: TimeLimits, stage: Stage) {
        self.insert(job, Tracked { worker: worker.to_owned(), limits, reported: None, stage });
        let Timeouts { start_to_close_ms, heartbeat_ms, .. } = limits.timeouts;
        if [start_to_close_ms, heartbeat_ms].iter().any(|ms| (1..LONG_LIMIT_MS).contains(ms)) {
            self.watch(job, worker);
        }
    }

    /// Makes the master find out about the start of a tracked job as soon as it is recorded.
    pub(crate) fn watch(&mut self, job: &JobId, worker: &str) {
        self.watched.entry(worker.to_owned()).or_default().entry(job.clone()).or_default();
    }

    /// Starts tracking an attempt that began `age` ago.
    ///
    /// The heartbeat deadline runs from `now`, because the time of the last progress report is
    /// unknown.
    pub(crate) fn start(
        &mut self,
        job: &JobId,
        worker: &str,
        limits: TimeLimits,
        age: Duration,
        now: Instant,
    ) {
        let close = limits.timeouts.start_to_close_ms;
        let remaining = Duration::from_millis(close).saturating_sub(age);
        let close = (now + limits.slack).checked_add(remaining).filter(|_| close > 0);
        let stage = Stage::Running { close, beat: limits.next_beat(now), missed_heartbeat: false };
        let reported = self.tracked.get(job).and_then(|offer| offer.reported);
        self.insert(job, Tracked { worker: worker.to_owned(), limits, reported, stage });
    }

    /// Gives a tracked job the timers that its assignment had in `earlier`, after which the master
    /// was disconnected for `gap`. `reported` is the zxid of the job's latest progress report.
    ///
    /// The gap counts towards a time limit. It does not count towards a heartbeat timeout or the
    /// withdrawal of an offer, because the worker may have been unable to write.
    pub(crate) fn resume(
        &mut self,
        job: &JobId,
        earlier: &Deadlines,
        gap: Duration,
        reported: Option<i64>,
        now: Instant,
    ) {
        let Some(tracked) = self.tracked.get_mut(job) else { return };
        tracked.reported = reported;
        let worker = tracked.worker.clone();
        let limits = tracked.limits;
        let is_same =
            |other: &&Tracked| other.worker == worker && other.limits.number == limits.number;
        let Some(earlier) = earlier.tracked.get(job).filter(is_same) else { return };
        match (earlier.stage, tracked.stage) {
            (Stage::Running { close, beat, .. }, _) => {
                let beat = if reported > earlier.reported {
                    limits.next_beat(now)
                } else {
                    beat.and_then(|at| at.checked_add(gap))
                };
                let stage = Stage::Running { close, beat, missed_heartbeat: false };
                self.insert(job, Tracked { worker, limits, reported, stage });
            }
            (Stage::Offered { check_at, withdraw_at, age }, Stage::Offered { .. }) => {
                let withdraw_at = withdraw_at.map(|at| at + gap);
                self.set_stage(job, Stage::Offered { check_at, withdraw_at, age });
            }
            (Stage::Offered { .. }, Stage::Running { .. }) => {}
        }
    }

    fn set_stage(&mut self, job: &JobId, stage: Stage) {
        let Some(tracked) = self.tracked.get_mut(job) else { return };
        if let Some(timer) = std::mem::replace(&mut tracked.stage, stage).timer() {
            self.timers.remove(&(timer, job.clone()));
        }
        self.timers.extend(stage.timer().map(|timer| (timer, job.clone())));
    }

    fn insert(&mut self, job: &JobId, tracked: Tracked) {
        self.remove(job);
        let Some(timer) = tracked.stage.timer() else { return };
        self.timers.insert((timer, job.clone()));
        self.tracked.insert(job.clone(), tracked);
    }

    pub(crate) fn remove(&mut self, job: &JobId) {
        let Some(Tracked { worker, stage, .. }) = self.tracked.remove(job) else { return };
        if let Some(timer) = stage.timer() {
            self.timers.remove(&(timer, job.clone()));
        }
        if let Some(watched) = self.watched.get_mut(&worker)
            && watched.remove(job).is_some()
            && watched.is_empty()
        {
            self.watched.remove(&worker);
        }
    }

    /// Resets the heartbeat deadline of a job that has reported progress. `zxid` is negative if
    /// the zxid of the report is unknown.
    pub(crate) fn heartbeat(&mut self, job: &JobId, zxid: i64, now: Instant) {
        let Some(tracked) = self.tracked.get_mut(job) else { return };
        tracked.reported = tracked.reported.max(Some(zxid));
        let Stage::Running { close, .. } = tracked.stage else { return };
        let beat = tracked.limits.next_beat(now);
        self.set_stage(job, Stage::Running { close, beat, missed_heartbeat: false });
    }

    /// Returns `true` if the job missed its heartbeat deadline and has made no progress report
    /// since. Only the job's most recently missed deadline is considered.
    pub(crate) fn missed_heartbeat(&self, job: &JobId) -> bool {
        let stage = self.tracked.get(job).map(|tracked| &tracked.stage);
        matches!(stage, Some(Stage::Running { missed_heartbeat: true, .. }))
    }

    /// Returns the time at which `tick` must be called next.
    pub(crate) fn next_timer(&self) -> Option<Instant> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Fires the timers that have expired, and returns the attempts that have missed a deadline.
    ///
    /// A timer repeats for as long as its assignment exists, because a withdrawal or a revocation
    /// can fail.
    pub(crate) fn tick(&mut self, now: Instant) -> Vec<Overdue> {
        let mut overdue = Vec::new();
        while self.next_timer().is_some_and(|at| at <= now) {
            let Some((_, job)) = self.timers.pop_first() else { break };
            let Some(Tracked { worker, limits, stage, .. }) = self.tracked.get_mut(&job) else {
                continue;
            };

            match stage {
                Stage::Offered { check_at, withdraw_at, .. } => {
                    let watched = self.watched.entry(worker.clone()).or_default();
                    let offer = watched.entry(job.clone()).or_default();
                    if withdraw_at.is_some_and(|at| at <= now) {
                        *withdraw_at = Some(now + WITHDRAWAL_DELAY);
                        offer.is_overdue = true;
                    }
                    *check_at = withdraw_at.unwrap_or(now + WITHDRAWAL_DELAY);
                    self.outdated.insert(worker.clone());
                }
                Stage::Running { close, beat, missed_heartbeat } => {
                    let retry_at = now.checked_add(EXPIRY_RETRY_DELAY);
                    *missed_heartbeat = close.is_none_or(|close| close > now);
                    let reason = if *missed_heartbeat {
                        *beat = retry_at;
                        format!("no sign of progress for {} ms", limits.timeouts.heartbeat_ms)
                    } else {
                        *close = retry_at;
                        *beat = None;
                        format!("not done within {} ms", limits.timeouts.start_to_close_ms)
                    };
                    overdue.push(Overdue { job: job.clone(), worker: worker.clone(), reason });
                }
            }
            self.timers.extend(stage.timer().map(|timer| (timer, job)));
        }
        overdue
    }

    /// Notes that a worker may have started some of its offers.
    pub(crate) fn mark_outdated(&mut self, worker: &str) {
        if self.watched.contains_key(worker) {
            self.outdated.insert(worker.to_owned());
        }
    }

    /// Returns the workers whose start records must be read next, each with the offers whose czxid
    /// is unknown. A worker is not returned again until `finish_read` is called.
    pub(crate) fn next_reads(&mut self) -> Vec<(String, Vec<JobId>)> {
        let mut reads = Vec::new();
        for worker in self.outdated.extract_if(.., |worker| !self.reading.contains(worker)) {
            let Some(watched) = self.watched.get_mut(&worker) else { continue };
            let mut unknown = Vec::new();
            for (job, offer) in watched.iter_mut().filter(|(_, offer)| offer.czxid.is_none()) {
                offer.is_looked_up = true;
                unknown.push(job.clone());
            }
            reads.push((worker, unknown));
        }
        self.reading.extend(reads.iter().map(|(worker, _)| worker.clone()));
        reads
    }

    /// Compares a worker's watched offers with its start record. Returns those that have started,
    /// whose limits run from `now`, and those that must be withdrawn. `found` is `None` if the read
    /// failed.
    pub(crate) fn finish_read(
        &mut self,
        worker: &str,
        found: Option<FoundStarts>,
        now: Instant,
    ) -> (Vec<JobId>, Vec<JobId>) {
        self.reading.remove(worker);
        let (Some(found), Some(watched)) = (found, self.watched.get_mut(worker)) else {
            return (Vec::new(), Vec::new());
        };

        for (job, czxid) in found.czxids {
            if let Some(offer) = watched.get_mut(&job).filter(|offer| offer.is_looked_up) {
                offer.czxid = Some(czxid);
            }
        }

        let mut started = Vec::new();
        let mut overdue = Vec::new();
        for (job, offer) in watched {
            let Some(czxid) = offer.czxid else { continue };
            let Some(Tracked { limits, stage: Stage::Offered { age, .. }, .. }) =
                self.tracked.get_mut(job)
            else {
                continue;
            };
            if found.record.covers(job, czxid) {
                started.push((job.clone(), *limits, *age));
            } else {
                *age = Duration::ZERO;
                if std::mem::take(&mut offer.is_overdue) {
                    overdue.push(job.clone());
                }
            }
        }

        for (job, limits, age) in &started {
            self.start(job, worker, *limits, *age, now);
        }
        (started.into_iter().map(|(job, ..)| job).collect(), overdue)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn job(n: u32) -> JobId {
        JobId::parse(&format!("t-{n:010}")).expect("valid job ID")
    }

    #[test]
    fn progress_extends_only_the_heartbeat_deadline() {
        let mut deadlines = Deadlines::default();
        let start = Instant::now();
        let limits =
            Timeouts { schedule_to_start_ms: 0, start_to_close_ms: 3_000, heartbeat_ms: 1_000 };
        deadlines.start(&job(1), "w", limits.into(), Duration::ZERO, start);
        assert_eq!(deadlines.next_timer(), Some(start + SECOND));
        for step in 1..=3 {
            let now = start + step * SECOND * 4 / 5;
            assert_eq!(deadlines.tick(now), []);
            deadlines.heartbeat(&job(1), -1, now);
        }
        assert_eq!(deadlines.next_timer(), Some(start + 3 * SECOND));
        let overdue = deadlines.tick(start + 3 * SECOND);
        assert_eq!(overdue[0].reason, "not done within 3000 ms");
        // The deadline is reported again, because the first attempt to reclaim the job may fail.
        assert_eq!(deadlines.tick(start + 3 * SECOND + EXPIRY_RETRY_DELAY).len(), 1);
        deadlines.remove(&job(1));
        // A heartbeat for a removed job does not restart its deadlines.
        deadlines.heartbeat(&job(1), -1, start + 3 * SECOND);
        assert_eq!(deadlines.next_timer(), None);
    }

    #[test]
    fn missed_heartbeat_is_reported_only_for_tracked_jobs() {
        let mut deadlines = Deadlines::default();
        let start = Instant::now();
        let limits =
            Timeouts { schedule_to_start_ms: 0, start_to_close_ms: 0, heartbeat_ms: 1_000 };
        for n in 1..=2 {
            deadlines.start(&job(n), "w", limits.into(), Duration::ZERO, start);
        }
        let unlimited = Timeouts { heartbeat_ms: 0, ..limits };
        deadlines.start(&job(3), "w", unlimited.into(), Duration::ZERO, start);
        deadlines.remove(&job(1));
        let overdue = deadlines.tick(start + SECOND);
        let reason = "no sign of progress for 1000 ms".to_owned();
        assert_eq!(overdue, [Overdue { job: job(2), worker: "w".into(), reason }]);
    }

    #[test]
    fn start_of_an_offer_with_a_long_limit_is_only_read_once_it_is_overdue() {
        let mut deadlines = Deadlines::default();
        let start = Instant::now();
        for (n, start_to_close_ms) in [(1, LONG_LIMIT_MS - 1), (2, LONG_LIMIT_MS)] {
            let limits = Timeouts { schedule_to_start_ms: 0, start_to_close_ms, heartbeat_ms: 0 };
            deadlines.offer(
                &job(n),
                "w",
                limits.into(),
                Duration::ZERO,
                OfferWait::default(),
                start,
            );
        }
        deadlines.mark_outdated("w");
        assert_eq!(deadlines.next_reads(), [("w".to_owned(), vec![job(1)])]);
        deadlines.finish_read("w", None, start);
        deadlines.tick(start + WITHDRAWAL_DELAY);
        assert_eq!(deadlines.next_reads(), [("w".to_owned(), vec![job(1), job(2)])]);
    }

    #[test]
    fn ordinary_assignment_is_never_overdue_before_its_start_is_recorded() {
        let mut deadlines = Deadlines::default();
        let mut now = Instant::now();
        deadlines.await_start(&job(1), "w", Timeouts::default().into(), Duration::ZERO, now);
        for (through_czxid, started) in [(0, vec![]), (0, vec![]), (7, vec![job(1)])] {
            now += WITHDRAWAL_DELAY;
            assert_eq!((deadlines.tick(now), deadlines.next_reads().len()), (vec![], 1));
            let record = StartRecord { through_czxid, ..StartRecord::default() };
            let found = FoundStarts { record, czxids: vec![(job(1), 7)] };
            assert_eq!(deadlines.finish_read("w", Some(found), now), (started, vec![]));
        }
    }

    #[test]
    fn reconnect_continues_the_timers_of_the_same_assignment() {
        let start = Instant::now();
        let limits = |number| {
            TimeLimits::new(
                Timeouts { schedule_to_start_ms: 0, start_to_close_ms: 9_000, heartbeat_ms: 4_000 },
                number,
                false,
            )
        };
        let mut earlier = Deadlines::default();
        earlier.start(&job(1), "w", limits(1), Duration::ZERO, start);
        earlier.heartbeat(&job(1), 7, start);
        let next_timer = |number, reported, seconds| {
            let mut deadlines = Deadlines::default();
            let now = start + seconds * SECOND;
            deadlines.start(&job(1), "w", limits(number), Duration::ZERO, now);
            deadlines.resume(&job(1), &earlier, SECOND, Some(reported), now);
            deadlines.next_timer().map(|at| (at - start).as_secs())
        };
        assert_eq!(next_timer(1, 7, 3), Some(5), "only the gap extends the heartbeat");
        assert_eq!(next_timer(1, 8, 3), Some(7), "a report from the gap counts");
        assert_eq!(next_timer(1, 8, 8), Some(9), "the time limit is unchanged");
        assert_eq!(next_timer(2, 7, 8), Some(12), "another assignment starts over");
    }

    #[test]
    fn age_of_an_assignment_shortens_its_deadline() {
        let mut deadlines = Deadlines::default();
        let start = Instant::now();
        let limits =
            Timeouts { schedule_to_start_ms: 0, start_to_close_ms: 3_000, heartbeat_ms: 0 };
        deadlines.start(&job(1), "w", limits.into(), 2 * SECOND, start);
        deadlines.start(&job(2), "w", limits.into(), 9 * SECOND, start);
        assert_eq!(deadlines.tick(start).len(), 1);
        assert_eq!(deadlines.next_timer(), Some(start + SECOND));
    }
}
