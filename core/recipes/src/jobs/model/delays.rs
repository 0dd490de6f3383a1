//! The timers of delayed jobs, which run on the monotonic clock and follow steps of the servers'
//! clock.
//!
//! A job that waits for a point in time follows a step in either direction. A job that waits for
//! a duration follows only a step forward, so setting the clock back does not extend its wait.

use std::time::Duration;

use pinfold_client::Stat;
use tokio::time::Instant;

use crate::base::packed_map::PackedMap;
use crate::jobs::record::JobHead;
use crate::jobs::record::compact::{CompactId, Moment};

/// The largest difference between a timer and the servers' clock that is put down to latency.
const TOLERANCE: Duration = Duration::from_millis(100);

/// One reading of the servers' clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockReading {
    /// The time at which the request was sent.
    pub(crate) requested: Instant,
    /// The time at which the reply arrived.
    pub(crate) received: Instant,
    /// The servers' time at `received`, in milliseconds since the Unix epoch.
    pub(crate) server_ms: i64,
    /// The time until the next reading, if one is requested.
    pub(crate) interval: Duration,
}

/// The time at which a waiting job becomes due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DueTime {
    /// The time on the servers' clock, in milliseconds since the Unix epoch.
    pub(crate) at_ms: i64,
    /// The time from the last write of the job's znode until `at_ms`.
    pub(crate) wait: Duration,
    /// Whether the job waits for a duration instead of a point in time.
    is_relative: bool,
}

impl DueTime {
    /// Returns the due time of a waiting job, or `None` if it has no delay.
    ///
    /// A duration counts from the creation of the job's znode, which the servers timestamp. The
    /// `not_before_ms` that the writer derived from it is wrong if the writer missed a clock step.
    pub(crate) fn of(head: &JobHead, stat: &Stat) -> Option<DueTime> {
        let at_ms = match (head.scheduling.delay_ms, head.scheduling.not_before_ms) {
            (0, 0) => return None,
            (0, not_before) => not_before,
            (delay, _) => stat.ctime.saturating_add_unsigned(delay),
        };
        Some(DueTime {
            at_ms,
            wait: span(stat.mtime, at_ms),
            is_relative: head.scheduling.delay_ms > 0,
        })
    }

    /// Returns the time that is left to wait when the servers' clock shows `now_ms`.
    pub(crate) fn remaining(&self, now_ms: i64) -> Duration {
        let remaining = span(now_ms, self.at_ms);
        if self.is_relative { remaining.min(self.wait) } else { remaining }
    }
}

/// Makes a waiting job due at `now_ms`. Returns `false` if it has no delay that may be ended.
pub(crate) fn end_delay(head: &mut JobHead, stat: &Stat, now_ms: i64) -> bool {
    let is_due = DueTime::of(head, stat).is_none_or(|due| due.remaining(now_ms).is_zero());
    // The retry of a cancelled attempt is delayed so that its worker can report the old handler.
    if is_due || head.scheduling.cancelled_run.is_some() {
        return false;
    }
    // The start deadline counts from `not_before_ms`.
    head.scheduling.not_before_ms = now_ms;
    head.scheduling.delay_ms = 0;
    // The master reads the job again, and must not count its last failure a second time.
    head.scheduling.last_worker.clear();
    true
}

fn span(from_ms: i64, to_ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(to_ms.saturating_sub(from_ms)).unwrap_or(0))
}

/// How a timer relates to the servers' clock.
#[derive(Clone, Copy, Debug)]
struct Anchor {
    at_ms: i64,
    /// The whole seconds from adding the job until its timer. A reading from before the job was
    /// added may precede a clock step that `at_ms` already includes.
    lead_s: u32,
    /// The rest of that time, in milliseconds.
    lead_ms: u16,
    is_relative: bool,
}

const _: () = assert!(size_of::<Option<Anchor>>() <= 16);

/// The jobs that are not due yet. This type reads no clock, so the caller passes in the time. The
/// caller also stores the timer of each job.
#[derive(Debug, Default)]
pub(crate) struct Delays {
    by_timer: PackedMap<(Moment, CompactId), Option<Anchor>>,
    /// The jobs that have a [`DueTime`], ordered by it.
    by_clock: PackedMap<(i64, CompactId)>,
}

impl Delays {
    /// Delays a job until `timer`. If `due` is given, the timer follows the servers' clock.
    pub(crate) fn insert(
        &mut self,
        job: CompactId,
        timer: Moment,
        due: Option<DueTime>,
        now: Moment,
    ) {
        self.remove(job, timer);
        let lead = timer.since(now);
        let anchor = due.map(|DueTime { at_ms, is_relative, .. }| {
            self.by_clock.add((at_ms, job));
            let lead_s = u32::try_from(lead.as_secs()).unwrap_or(u32::MAX);
            Anchor { at_ms, lead_s, lead_ms: lead.subsec_millis() as u16, is_relative }
        });
        self.by_timer.insert((timer, job), anchor);
    }

    pub(crate) fn remove(&mut self, job: CompactId, timer: Moment) {
        if let Some(Some(anchor)) = self.by_timer.remove((timer, job)) {
            self.by_clock.remove((anchor.at_ms, job));
        }
    }

    /// Removes and returns a job whose timer has expired.
    pub(crate) fn pop_due(&mut self, now: Moment) -> Option<CompactId> {
        let (timer, job) = self.by_timer.first_key().filter(|(timer, _)| *timer <= now)?;
        self.remove(job, timer);
        Some(job)
    }

    pub(crate) fn timers(&self) -> impl Iterator<Item = (Moment, CompactId)> {
        self.by_timer.keys()
    }

    pub(crate) fn next_timer(&self) -> Option<Moment> {
        self.by_timer.first_key().map(|(timer, _)| timer)
    }

    /// Returns `true` if a job waits for a time on the servers' clock.
    pub(crate) fn needs_clock(&self) -> bool {
        !self.by_clock.is_empty()
    }

    /// Corrects the timers that disagree with `reading`, and returns their jobs and new values.
    ///
    /// The cost does not depend on the jobs that are due later: a timer is corrected only when it,
    /// or the servers' clock, makes its job due within two polling intervals.
    pub(crate) fn follow_clock(
        &mut self,
        reading: &ClockReading,
        timer_of: impl Fn(CompactId) -> Option<Moment>,
    ) -> Vec<(CompactId, Moment)> {
        let ClockReading { requested, received, server_ms, interval } = *reading;
        let requested = Moment::from(requested);
        let received = Moment::from(received);
        let horizon = 2 * interval;

        let by_clock = self.by_clock.keys().take_while(|(at, _)| span(server_ms, *at) <= horizon);
        let by_timer = self.by_timer.keys().take_while(|(at, _)| *at <= received.plus(horizon));
        let near = by_clock.filter_map(|(_, job)| Some((timer_of(job)?, job))).chain(by_timer);

        let correct = |(before, job): (Moment, CompactId)| {
            let Anchor { at_ms, lead_s, lead_ms, is_relative } =
                (*self.by_timer.get((before, job))?)?;
            let lead = Duration::from_secs(lead_s.into()) + Duration::from_millis(lead_ms.into());
            let timer = received.plus(span(server_ms, at_ms));
            let is_late = before.since(timer) > TOLERANCE;
            let is_early = timer.since(before) > TOLERANCE && !is_relative;
            let due = DueTime { at_ms, wait: lead, is_relative };
            if requested.plus(lead) > before && (is_late || is_early) {
                Some((job, before, timer, due))
            } else {
                None
            }
        };
        let corrections: Vec<_> = near.filter_map(correct).collect();

        let apply = |(job, before, timer, due)| {
            self.remove(job, before);
            self.insert(job, timer, Some(due), requested);
            (job, timer)
        };
        corrections.into_iter().map(apply).collect()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    /// The servers' time at which the jobs of these tests are created.
    const CREATED_MS: i64 = 1_000_000;

    fn due_time(delay: u64, not_before: i64) -> Option<DueTime> {
        let stat = Stat { ctime: CREATED_MS, mtime: CREATED_MS, ..Stat::default() };
        let mut head = JobHead::default();
        head.scheduling.delay_ms = delay;
        head.scheduling.not_before_ms = not_before;
        DueTime::of(&head, &stat)
    }

    /// Adds a job, applies a reading that was requested `after` that, and returns the time from
    /// adding the job until its timer.
    fn timer(due: Option<DueTime>, after: Duration, server_ms: i64) -> Duration {
        let mut delays = Delays::default();
        let start = Instant::now();
        let job = CompactId::parse("t-1").expect("valid job ID");
        let before = Moment::from(start + due.expect("a delay").wait);
        delays.insert(job, before, due, start.into());
        let reading = ClockReading {
            requested: start + after,
            received: start + after,
            server_ms,
            interval: SECOND,
        };
        delays.follow_clock(&reading, |_| Some(before));
        let timer = delays.next_timer().expect("a timer");
        assert_eq!(delays.pop_due(timer), Some(job));
        assert!(!delays.needs_clock());
        timer.instant() - start
    }

    #[test]
    fn duration_counts_from_the_creation_of_the_znode() {
        assert_eq!(due_time(0, 0), None);
        let due = due_time(60_000, 5).expect("a delay");
        assert_eq!(due.at_ms, CREATED_MS + 60_000);
        assert_eq!(due.remaining(CREATED_MS + 59_000), SECOND);
        assert_eq!(due.remaining(0), 60 * SECOND);
    }

    #[test]
    fn step_forward_brings_both_kinds_of_timer_forward() {
        for due in [due_time(60_000, 5), due_time(0, CREATED_MS + 60_000)] {
            assert_eq!(timer(due, SECOND, CREATED_MS + 90_000), SECOND);
            assert_eq!(timer(due, SECOND, CREATED_MS + 59_000), 2 * SECOND);
            assert_eq!(timer(due, SECOND, CREATED_MS + 1_000), 60 * SECOND);
        }
    }

    #[test]
    fn step_back_postpones_only_a_point_in_time() {
        assert_eq!(timer(due_time(60_000, 5), 59 * SECOND, CREATED_MS), 60 * SECOND);
        assert_eq!(timer(due_time(0, CREATED_MS + 60_000), 59 * SECOND, CREATED_MS), 119 * SECOND);
    }

    #[test]
    fn reading_from_before_the_job_is_ignored() {
        assert_eq!(timer(due_time(60_000, 5), Duration::ZERO, CREATED_MS + 90_000), 60 * SECOND);
    }
}
