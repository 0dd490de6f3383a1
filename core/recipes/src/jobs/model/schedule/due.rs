//! Computes the due times of a schedule.
//!
//! The computation is deterministic, so masters with the same time zone data agree on the result.
//! All times are in milliseconds since the Unix epoch.

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use jiff::Timestamp;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use pinfold_client::Error;
use serde::{Deserialize, Serialize};

use crate::base::session::invalid_argument;

/// The minimum interval of a schedule, in milliseconds.
pub const MIN_EVERY_MS: u64 = 100;

/// The maximum number of jobs that a schedule submits to catch up on missed due times.
pub const MAX_CATCH_UP: usize = 1_000;

/// How late a job can be, in milliseconds, before its due time counts as missed.
///
/// This grace period gives a standby master time to take over. Within the grace period, the master
/// submits the job regardless of the schedule's `MissedTimes` policy.
pub(crate) const MISSED_AFTER_MS: i64 = 60_000;

/// The names of the fields of a cron expression.
const FIELDS: [&str; 5] = ["minute", "hour", "day of month", "month", "day of week"];
/// The number of values of each field.
const FIELD_SIZES: [u32; 5] = [60, 24, 31, 12, 7];
const HOUR: usize = 1;
const DAY_OF_MONTH: usize = 2;
const DAY_OF_WEEK: usize = 4;

/// The rule that determines when a schedule is due, according to the servers' clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Timing {
    /// A cron expression that is evaluated in a time zone.
    ///
    /// When the clocks go forward, a skipped time of day is due immediately after the change. When
    /// they go back, a repeated time of day is due once.
    ///
    /// An expression with `*` or a step in the minute or hour field follows elapsed time instead.
    /// It is not due in a skipped hour, and is due in both occurrences of a repeated hour.
    Cron {
        /// The five crontab fields (minute, hour, day of month, month and day of week), or one of
        /// `@hourly`, `@daily`, `@weekly`, `@monthly` and `@yearly`.
        ///
        /// As in cron, a day is due if it matches either of the two day fields, unless one of them
        /// starts with `*`. In that case it must match both, so `0 9 */2 * MON` is due on Mondays
        /// with an odd date. `L` means the last day of the month, and `FRI#2` the second Friday.
        cron: String,
        /// The IANA name of the time zone, such as `Europe/Berlin` or `UTC`.
        zone: String,
    },
    /// A fixed interval, measured from when the schedule was added or resumed.
    Every {
        /// The interval in milliseconds. It must be at least [`MIN_EVERY_MS`].
        every_ms: u64,
    },
}

/// The policy for missed due times. A due time is missed if no master submits its job within one
/// minute.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MissedTimes {
    /// Submits one job, for the most recent missed time. This is the default.
    #[default]
    Once,
    /// Submits a job for each missed due time. Only the most recent [`MAX_CATCH_UP`] due times are
    /// considered.
    All,
    /// Submits no jobs for missed times.
    Skip,
}

impl MissedTimes {
    /// Returns the maximum number of missed times for which a job is submitted.
    fn limit(self) -> usize {
        match self {
            MissedTimes::Once => 1,
            MissedTimes::All => MAX_CATCH_UP,
            MissedTimes::Skip => 0,
        }
    }
}

/// A parsed [`Timing`] that generates due times.
#[derive(Clone, Debug)]
pub(crate) enum DueTimes {
    Cron(Box<Cron>, TimeZone),
    Every { since: i64, every: i64 },
}

/// The work that is pending for a schedule at a given time.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    /// The due times whose jobs must be submitted now, in ascending order.
    pub(crate) due: Vec<i64>,
    /// The next due time in the future, if there is one.
    pub(crate) next: Option<i64>,
}

impl Timing {
    /// Returns the due times of a schedule that was added or resumed at `since`.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the time zone, the cron expression or the interval is invalid.
    pub(crate) fn due_times(&self, since: i64) -> Result<DueTimes, Error> {
        match self {
            Timing::Cron { cron, zone } => {
                let time_zone = find_zone(jiff::tz::db(), zone)?;
                Ok(DueTimes::Cron(Box::new(parse(cron)?), time_zone))
            }
            Timing::Every { every_ms } if *every_ms < MIN_EVERY_MS => Err(invalid_argument(
                format!("every_ms is {every_ms}, but must be at least {MIN_EVERY_MS}"),
            )),
            Timing::Every { every_ms } => {
                let every = i64::try_from(*every_ms).unwrap_or(i64::MAX);
                Ok(DueTimes::Every { since, every })
            }
        }
    }

    /// Returns an error if the timing is invalid or has no due time after `now`.
    pub(crate) fn check(&self, now: i64) -> Result<(), Error> {
        let times = self.due_times(now)?;
        if let Timing::Cron { cron, .. } = self {
            check_steps(cron)?;
        }
        if times.after(now).is_some() {
            return Ok(());
        }
        Err(invalid_argument(match self {
            Timing::Cron { cron, .. } => format!("cron {cron:?} is never due: no date matches it"),
            Timing::Every { every_ms } => format!("every_ms is {every_ms}, which is never due"),
        }))
    }
}

/// Rejects a step that exceeds the size of its field, and so would not give the interval that it
/// suggests. [`parse`] accepts such a step, so that stored schedules still run.
fn check_steps(cron: &str) -> Result<(), Error> {
    for ((field, name), size) in cron.split_whitespace().zip(FIELDS).zip(FIELD_SIZES) {
        let mut steps = field.split(',').filter_map(|item| item.split_once('/')?.1.parse().ok());
        if let Some(step) = steps.find(|step: &u32| *step > size) {
            return Err(invalid_argument(format!(
                "cron {cron:?}: the step {step} exceeds the {size} values of the {name} field; \
                 for such an interval, use every instead of cron"
            )));
        }
    }
    Ok(())
}

/// Looks up a time zone in the system's database, and then in the bundled one. The system's data
/// comes first, because it can be updated without a new release.
fn find_zone(system: &TimeZoneDatabase, zone: &str) -> Result<TimeZone, Error> {
    system.get(zone).or_else(|_| TimeZoneDatabase::bundled().get(zone)).map_err(|_| {
        invalid_argument(format!("zone {zone:?} is unknown; use a name such as Europe/Berlin"))
    })
}

/// Parses a cron expression. If a field is invalid, the error names it.
fn parse(cron: &str) -> Result<Cron, Error> {
    let fields: Vec<&str> = cron.split_whitespace().collect();
    // Cron requires both day fields to match if one starts with `*`. The parser does so only for a
    // bare `*`, and not for a step such as `*/2`.
    let is_wildcard = |field: &&str| field.starts_with('*');
    let has_wildcard_day =
        [DAY_OF_MONTH, DAY_OF_WEEK].iter().any(|at| fields.get(*at).is_some_and(is_wildcard));
    let parser = CronParser::builder()
        .dom_and_dow(has_wildcard_day)
        .seconds(Seconds::Disallowed)
        .year(Year::Disallowed)
        // Treat a list of values, such as `1,13`, as fixed times of day. This way, `0 1,13 * * *`
        // is due twice a day even when the clocks go back.
        .fixed_time_rule(FixedTimeRule::NoWildcard)
        .build();

    let parse_error = match parser.parse(cron) {
        Ok(cron) => return Ok(cron),
        Err(error) => error,
    };

    if fields.len() != FIELDS.len() && !cron.starts_with('@') {
        let count = fields.len();
        let names = FIELDS.join(", ");
        return Err(invalid_argument(format!(
            "cron {cron:?} has {count} fields, but needs 5: {names}"
        )));
    }

    // The parser's error does not identify the invalid field, so parse each field on its own.
    for (at, (field, name)) in fields.iter().zip(FIELDS).enumerate() {
        let mut isolated = ["*"; FIELDS.len()];
        isolated[at] = field;
        if let Err(error) = parser.parse(&isolated.join(" ")) {
            return Err(invalid_argument(format!(
                "cron {cron:?}: invalid {name} {field:?}: {error}"
            )));
        }
    }
    Err(invalid_argument(format!("cron {cron:?}: {parse_error}")))
}

impl DueTimes {
    /// Returns the first due time after `time`, or `None` if there is none.
    pub(crate) fn after(&self, time: i64) -> Option<i64> {
        let next = match self {
            DueTimes::Cron(cron, zone) => {
                let time = Timestamp::from_millisecond(time).ok()?;
                let time = time.to_zoned_datetime(zone.clone());
                cron.find_next_occurrence(&time, false).ok()?.timestamp().as_millisecond()
            }
            DueTimes::Every { since, every } => {
                let passed = time.saturating_sub(*since).max(0) / every;
                since.checked_add(every.checked_mul(passed + 1)?)?
            }
        };
        (next > time).then_some(next)
    }

    /// Returns the offset of the schedule's time zone from UTC at `time`, in seconds. An interval
    /// has no offset.
    pub(crate) fn utc_offset(&self, time: i64) -> Option<i32> {
        let DueTimes::Cron(_, zone) = self else { return None };
        Some(zone.to_offset(Timestamp::from_millisecond(time).ok()?).seconds())
    }

    /// Returns the time up to which due times are covered by the run at `last`, which a master
    /// submitted with the UTC offset `offset`.
    ///
    /// If that master has different time zone data, the run's local time can still lie ahead by our
    /// data. Without this adjustment, we would submit the run again.
    pub(crate) fn covered_until(&self, last: i64, offset: Option<i32>) -> i64 {
        let (DueTimes::Cron(cron, _), Some(theirs), Some(ours)) =
            (self, offset, self.utc_offset(last))
        else {
            return last;
        };
        let shift = i64::from(theirs) - i64::from(ours);
        // Whole hours make no difference to an expression that is due in every hour.
        let is_hourly = cron.as_str().split_whitespace().nth(HOUR) == Some("*");
        if is_hourly && shift % 3_600 == 0 { last } else { last + shift.max(0) * 1_000 }
    }

    /// Returns the due times strictly between `begin` and `end`.
    fn between(&self, begin: i64, end: i64) -> impl Iterator<Item = i64> {
        let all = std::iter::successors(self.after(begin), |due| self.after(*due));
        all.take_while(move |due| *due < end)
    }

    /// Returns the work that is pending at `now`. Due times up to `done` count as already handled.
    pub(crate) fn plan(&self, done: i64, now: i64, missed: MissedTimes) -> Plan {
        let recent = now.saturating_sub(MISSED_AFTER_MS);
        let mut due = self.latest(done, recent, missed.limit());
        due.extend(self.between(done.max(recent - 1), now.saturating_add(1)));
        Plan { due, next: self.after(done.max(now)) }
    }

    /// Returns the last `count` due times between `begin` and `end`.
    ///
    /// The range can contain a very large number of due times, so the search starts at `end` and
    /// doubles its window until it has found enough.
    fn latest(&self, begin: i64, end: i64, count: usize) -> Vec<i64> {
        if count == 0 || begin >= end {
            return Vec::new();
        }
        let mut span = MISSED_AFTER_MS;
        loop {
            let from = end.saturating_sub(span).max(begin);
            let mut found: Vec<i64> = self.between(from, end).collect();
            if found.len() >= count || from == begin {
                return found.split_off(found.len().saturating_sub(count));
            }
            span = span.saturating_mul(2);
        }
    }
}

#[cfg(test)]
mod tests;
