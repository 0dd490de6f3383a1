//! Formats timestamps as dates in UTC.

/// Formats milliseconds since the Unix epoch like Java's `Date.toString`.
pub(crate) fn format_java(unix_ms: i64) -> String {
    const DAYS: [&str; 7] = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"];
    const MONTHS: [&str; 12] =
        ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
    let seconds = unix_ms.div_euclid(1000);
    let day = seconds.div_euclid(86_400);
    let second = seconds.rem_euclid(86_400);
    let name = DAYS[day.rem_euclid(7) as usize];
    let (year, month, day_of_month) = calendar(day);
    format!(
        "{name} {} {day_of_month:02} {:02}:{:02}:{:02} UTC {year:04}",
        MONTHS[month - 1],
        second / 3600,
        second / 60 % 60,
        second % 60
    )
}

/// Formats seconds since the Unix epoch with minute precision, for use in the version string.
pub(crate) fn format_minutes(unix_time: i64) -> String {
    let (year, month, day_of_month) = calendar(unix_time.div_euclid(86_400));
    let minute = unix_time.rem_euclid(86_400) / 60;
    format!("{year:04}-{month:02}-{day_of_month:02} {:02}:{:02} UTC", minute / 60, minute % 60)
}

/// Formats milliseconds since the Unix epoch like the timestamps in ZooKeeper's log.
pub(crate) fn format_millis(unix_ms: i64) -> String {
    let seconds = unix_ms.div_euclid(1000);
    let ms = unix_ms.rem_euclid(1000);
    let (year, month, day_of_month) = calendar(seconds.div_euclid(86_400));
    let second = seconds.rem_euclid(86_400);
    let hour = second / 3600;
    let minute = second / 60 % 60;
    let second = second % 60;
    format!("{year:04}-{month:02}-{day_of_month:02} {hour:02}:{minute:02}:{second:02},{ms:03}")
}

/// Converts days since the Unix epoch to a year, month and day. Months and days start at 1.
fn calendar(day: i64) -> (i64, usize, i64) {
    // Work in 400-year eras with years that start in March, which puts the leap day last.
    let shifted = day + 719_468;
    let era = shifted.div_euclid(146_097);
    let in_era = shifted.rem_euclid(146_097);
    let year = (in_era - in_era / 1460 + in_era / 36_524 - in_era / 146_096) / 365;
    let in_year = in_era - (365 * year + year / 4 - year / 100);
    let month = (5 * in_year + 2) / 153;
    let day_of_month = in_year - (153 * month + 2) / 5 + 1;
    let from_january = (month + 2) % 12;
    (year + era * 400 + i64::from(from_january < 2), from_january as usize + 1, day_of_month)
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
}
