//! Formats timestamps as dates in UTC.

use jiff::SignedDuration;
use jiff::civil::{DateTime, datetime};

const UNIX_EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);
/// The period after which the Gregorian calendar repeats, including its weekdays.
const CYCLE_YEARS: i64 = 400;
const CYCLE_SECONDS: i64 = 146_097 * 86_400;

/// Formats milliseconds since the Unix epoch like Java's `Date.toString`.
pub(crate) fn format_java(unix_ms: i64) -> String {
    let (year, time) = split_year(unix_ms.div_euclid(1000));
    format!("{} UTC {year:04}", time.strftime("%a %b %d %H:%M:%S"))
}

/// Formats seconds since the Unix epoch with minute precision, for use in the version string.
pub(crate) fn format_minutes(unix_time: i64) -> String {
    let (year, time) = split_year(unix_time);
    format!("{year:04}-{} UTC", time.strftime("%m-%d %H:%M"))
}

/// Formats milliseconds since the Unix epoch like the timestamps in ZooKeeper's log.
pub(crate) fn format_millis(unix_ms: i64) -> String {
    let (year, time) = split_year(unix_ms.div_euclid(1000));
    format!("{year:04}-{},{:03}", time.strftime("%m-%d %H:%M:%S"), unix_ms.rem_euclid(1000))
}

/// Converts seconds since the Unix epoch to a year, and a date that is right except for its year.
///
/// `jiff` only supports years of up to four digits, so the date is taken from the first cycle.
fn split_year(unix_time: i64) -> (i64, DateTime) {
    let time = UNIX_EPOCH + SignedDuration::from_secs(unix_time.rem_euclid(CYCLE_SECONDS));
    let year = i64::from(time.year()) + CYCLE_YEARS * unix_time.div_euclid(CYCLE_SECONDS);
    (year, time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_formatted_as_in_java() {
        assert_eq!(format_java(0), "Thu Jan 01 00:00:00 UTC 1970");
        assert_eq!(format_java(951_827_696_000), "Tue Feb 29 12:34:56 UTC 2000");
        assert_eq!(format_java(1_795_403_469_420), "Mon Nov 23 03:11:09 UTC 2026");
        assert_eq!(format_java(4_107_542_399_999), "Sun Feb 28 23:59:59 UTC 2100");
        assert_eq!(format_java(-1), "Wed Dec 31 23:59:59 UTC 1969");
        assert_eq!(format_millis(951_827_696_007), "2000-02-29 12:34:56,007");
    }

    #[test]
    fn version_dates_have_minute_precision() {
        assert_eq!(format_minutes(1_797_869_519), "2026-12-21 16:11 UTC");
        assert_eq!(format_minutes(951_868_799), "2000-02-29 23:59 UTC");
    }

    #[test]
    fn extreme_timestamps_are_formatted() {
        assert_eq!(format_java(i64::MAX), "Sun Aug 17 07:12:55 UTC 292278994");
        assert_eq!(format_millis(i64::MIN), "-292275055-05-16 16:47:04,192");
        assert_eq!(format_minutes(i64::MAX), "292277026596-12-04 15:30 UTC");
    }
}
