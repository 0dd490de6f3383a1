//! Keeps a schedule running while the servers' clock is behind the schedule's last due time.
//!
//! A schedule that waited for the clock to catch up would stall for as long as the clock was set
//! back. An interval therefore continues on elapsed time. A cron expression waits, so that no time
//! of day is due twice, unless the step is large enough to be the correction of a wrong clock.

use std::time::Duration;

use pinfold_client::Error;
use tokio::time::Instant;

use crate::jobs::model::schedule::due::{DueTimes, MISSED_AFTER_MS};
use crate::jobs::model::schedule::record::ScheduleRecord;

/// How far the clock must be behind a schedule, in milliseconds, for the schedule to restart from
/// the new time. Cron uses the same threshold.
const CORRECTION_MS: i64 = 3 * 3_600_000;

/// The way in which a schedule continues although the clock has not reached its next due time.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Continuation {
    /// The job for the next due time is submitted now.
    Early,
    /// The schedule restarts at `since`, and the job for `due` is submitted now.
    Restart { since: i64, due: i64 },
}

/// Decides when a schedule continues. This type reads no clock, so the caller passes in the time.
#[derive(Debug)]
pub(crate) struct SetBack {
    times: DueTimes,
    /// The latest time that the schedule has reached, in milliseconds since the Unix epoch.
    reached_ms: i64,
    /// For an interval, the time at which a whole interval has elapsed since the previous run.
    elapsed: Option<Instant>,
    /// For a cron expression, its first due time on the corrected clock.
    first_due: Option<i64>,
}

impl SetBack {
    /// Starts following a schedule whose znode was last written at `written_ms`.
    pub(crate) fn new(
        record: &ScheduleRecord,
        written_ms: i64,
        now_ms: i64,
        now: Instant,
    ) -> Result<SetBack, Error> {
        let times = record.head.timing.due_times(record.head.since_ms)?;
        let elapsed = match times {
            DueTimes::Every { every, .. } => {
                let passed = now_ms.saturating_sub(written_ms).clamp(0, every);
                now.checked_add(Duration::from_millis(every.abs_diff(passed)))
            }
            DueTimes::Cron(..) => None,
        };
        Ok(SetBack { times, reached_ms: record.reached_ms(), elapsed, first_due: None })
    }

    /// Returns the time after which the schedule may continue without a further step of the clock.
    pub(crate) fn next_check(&self, now_ms: i64, now: Instant) -> Option<Duration> {
        match self.first_due {
            Some(due) => Some(Duration::from_millis(due.abs_diff(now_ms))),
            None => self.elapsed.filter(|at| *at > now).map(|at| at - now),
        }
    }

    /// Returns how the schedule continues, or `None` if it keeps waiting.
    pub(crate) fn poll(&mut self, now_ms: i64, now: Instant) -> Option<Continuation> {
        let behind_ms = self.reached_ms.saturating_sub(now_ms);
        if let DueTimes::Every { .. } = self.times {
            return match behind_ms {
                _ if self.elapsed? > now => None,
                ..=0 => None,
                1..=CORRECTION_MS => Some(Continuation::Early),
                _ => Some(Continuation::Restart { since: now_ms, due: now_ms }),
            };
        }
        if behind_ms <= CORRECTION_MS {
            self.first_due = None;
            return None;
        }
        // A due time that another step has jumped over does not count.
        if let Some(due) = self.first_due
            && (0..=MISSED_AFTER_MS).contains(&now_ms.saturating_sub(due))
        {
            return Some(Continuation::Restart { since: due, due });
        }
        self.first_due = self.times.after(now_ms);
        None
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use pinfold_client::Stat;

    use super::*;

    const HOUR_MS: i64 = 3_600_000;
    const SECOND: Duration = Duration::from_secs(1);
    /// The last due time of the schedules in these tests, which is a midnight in UTC.
    const LAST: i64 = 2_400 * HOUR_MS;

    fn follow(timing: &str, now: Instant) -> SetBack {
        let line = format!("{{{timing},\"task\":{{\"attempt\":1}},\"since\":1,\"last\":{LAST}}}\n");
        let record = ScheduleRecord::read(&Bytes::from(line), &Stat::default());
        SetBack::new(&record.expect("valid record"), LAST, LAST, now).expect("valid timing")
    }

    #[test]
    fn interval_continues_on_elapsed_time() {
        let start = Instant::now();
        let mut interval = follow(r#""every_ms":5000"#, start);
        assert_eq!(interval.next_check(LAST, start + SECOND), Some(4 * SECOND));
        assert_eq!(interval.poll(LAST - HOUR_MS, start + 4 * SECOND), None);
        let elapsed = start + 5 * SECOND;
        assert_eq!(interval.next_check(LAST, elapsed), None);
        assert_eq!(interval.poll(LAST + 4_990, elapsed), None, "the clock is not behind");
        assert_eq!(interval.poll(LAST - HOUR_MS, elapsed), Some(Continuation::Early));
        let now_ms = LAST - 4 * HOUR_MS;
        let restart = Continuation::Restart { since: now_ms, due: now_ms };
        assert_eq!(interval.poll(now_ms, elapsed), Some(restart));
    }

    #[test]
    fn cron_restarts_only_after_a_correction() {
        let now = Instant::now();
        let mut hourly = follow(r#""cron":"0 * * * *","zone":"UTC""#, now);
        // The clock passes 22:00 and 19:00 again, but jumps over 14:00.
        for now_ms in [-2 * HOUR_MS - 1, -2 * HOUR_MS, -10 * HOUR_MS - 1, -5 * HOUR_MS - 1] {
            assert_eq!(hourly.poll(LAST + now_ms, now), None, "{now_ms}");
        }
        let due = LAST - 5 * HOUR_MS;
        assert_eq!(hourly.next_check(due - 1_000, now), Some(SECOND));
        assert_eq!(hourly.poll(due + 900, now), Some(Continuation::Restart { since: due, due }));
    }
}
