use super::*;

fn ms(time: &str) -> i64 {
    time.parse::<Timestamp>().expect("valid time").as_millisecond()
}

fn cron(cron: &str, zone: &str) -> Timing {
    Timing::Cron { cron: cron.to_owned(), zone: zone.to_owned() }
}

/// Returns the first `count` due times after `time`, formatted in the schedule's time zone.
fn first(timing: &Timing, time: &str, count: usize) -> Vec<String> {
    let times = timing.due_times(0).expect("valid input");
    let Timing::Cron { zone, .. } = timing else { panic!("expected a cron timing") };
    let zone = TimeZone::get(zone).expect("valid time zone");
    let local = |due| {
        let due = Timestamp::from_millisecond(due).expect("valid time");
        due.to_zoned_datetime(zone.clone()).strftime("%m-%d %H:%M %z").to_string()
    };
    times.between(ms(time), i64::MAX).take(count).map(local).collect()
}

fn error_message(timing: &Timing) -> String {
    timing
        .check(ms("2026-12-22T00:00:00Z"))
        .expect_err("the timing should be invalid")
        .message()
        .to_owned()
}

#[test]
fn step_beyond_its_field_is_rejected_only_in_a_new_schedule() {
    for text in ["*/90 * * * *", "0 */48 * * *", "5,0-59/61 * * * *", "0 0 1 */13 *"] {
        let error = cron(text, "UTC").check(0).expect_err(text);
        assert!(error.message().contains("use every"), "{error}");
        cron(text, "UTC").due_times(0).expect("a stored schedule still runs");
    }
    for text in ["*/60 * * * *", "0 */24 * * *", "0 0 */31 */12 */7", "@daily"] {
        cron(text, "UTC").check(0).expect(text);
    }
}

#[test]
fn spring_forward_does_not_skip_a_day() {
    let berlin = |text| cron(text, "Europe/Berlin");
    let spring = "2026-03-28T12:00:00Z";
    assert_eq!(first(&berlin("30 2 * * *"), spring, 2), ["03-29 03:00 +0200", "03-30 02:30 +0200"]);
    assert_eq!(
        first(&berlin("30 2,14 * * *"), spring, 3)[1..],
        ["03-29 03:00 +0200", "03-29 14:30 +0200"]
    );
    // An expression with a wildcard hour follows elapsed time.
    assert_eq!(
        first(&berlin("0 * * * *"), "2026-03-29T00:30:00Z", 2),
        ["03-29 03:00 +0200", "03-29 04:00 +0200"]
    );
}

#[test]
fn fall_back_does_not_repeat_a_fixed_time() {
    let berlin = |text| cron(text, "Europe/Berlin");
    let autumn = "2026-10-24T23:30:00Z";
    for text in ["30 2 * * *", "30 2,2 * * *"] {
        let days = ["10-25 02:30 +0200", "10-26 02:30 +0100"];
        assert_eq!(first(&berlin(text), autumn, 2), days, "{text}");
    }
    let hours = ["10-25 02:00 +0200", "10-25 02:00 +0100", "10-25 03:00 +0100"];
    assert_eq!(first(&berlin("0 * * * *"), autumn, 3), hours);
}

#[test]
fn cron_supports_leap_days_and_last_day_of_month() {
    let utc = |text| cron(text, "UTC");
    let leap = utc("0 0 29 2 *").due_times(0).expect("valid input");
    assert_eq!(leap.after(ms("2026-12-22T00:00:00Z")), Some(ms("2028-02-29T00:00:00Z")));
    let months = ["01-31 00:00 +0000", "02-28 00:00 +0000"];
    assert_eq!(first(&utc("0 0 L * *"), "2027-01-01T00:00:00Z", 2), months);
    assert_eq!(first(&utc("@monthly"), "2027-01-01T00:00:00Z", 1), ["02-01 00:00 +0000"]);
}

#[test]
fn day_fields_combine_as_in_cron() {
    // The Mondays of March 2027 are the 1st, 8th, 15th, 22nd and 29th.
    let days = |text| -> Vec<String> {
        let times = first(&cron(text, "UTC"), "2027-03-01T12:00:00Z", 3);
        times.iter().map(|time| time[..5].to_owned()).collect()
    };
    assert_eq!(days("0 9 */2 * MON"), ["03-15", "03-29", "04-05"]);
    assert_eq!(days("0 9 1-31/2 * MON"), ["03-03", "03-05", "03-07"]);
    assert_eq!(days("0 9 2-8 * */2"), ["03-02", "03-04", "03-06"]);
    assert_eq!(days("0 9 10 * MON"), ["03-08", "03-10", "03-15"]);
    assert_eq!(days("0 9 1-7 * +MON"), ["04-05", "05-03", "06-07"]);
    assert_eq!(days("0 9 * * MON"), ["03-08", "03-15", "03-22"]);
    assert_eq!(days("0 9 */10 * *"), ["03-11", "03-21", "03-31"]);
}

#[cfg(feature = "time-zones")]
#[test]
fn zone_missing_from_the_system_comes_from_the_bundled_data() {
    let zone = find_zone(&TimeZoneDatabase::none(), "Europe/Kyiv").expect("a bundled zone");
    assert_eq!(zone.iana_name(), Some("Europe/Kyiv"));
}

#[test]
fn timing_errors_name_the_invalid_field() {
    let utc = |text| error_message(&cron(text, "UTC"));
    for (text, expected) in [
        ("61 * * * *", "invalid minute \"61\""),
        ("0 25 * * *", "invalid hour \"25\""),
        ("0 0 32 * *", "invalid day of month \"32\""),
        ("0 0 * FOO *", "invalid month \"FOO\""),
        ("0 0 * * 9", "invalid day of week \"9\""),
        ("0 0 * *", "has 4 fields, but needs 5: minute, hour"),
        ("0 0 12 * * ?", "has 6 fields, but needs 5"),
        ("", "has 0 fields"),
        ("@reboot", "@reboot"),
        ("0 0 30 2 *", "is never due"),
        ("0 0 31 4,6 *", "is never due"),
    ] {
        let message = utc(text);
        assert!(message.contains(expected) && message.starts_with("cron "), "{text}: {message}");
    }
    let zone = error_message(&cron("0 0 * * *", "Europe/Atlantis"));
    assert!(zone.starts_with("zone \"Europe/Atlantis\" is unknown"), "{zone}");
    let too_short = error_message(&Timing::Every { every_ms: 99 });
    assert_eq!(too_short, "every_ms is 99, but must be at least 100");
    let too_long = error_message(&Timing::Every { every_ms: u64::MAX });
    assert!(too_long.contains("never due"), "{too_long}");
}

#[test]
fn intervals_are_measured_from_their_start() {
    let times = Timing::Every { every_ms: 1_000 }.due_times(500).expect("valid input");
    assert_eq!(times.after(0), Some(1_500));
    assert_eq!(times.after(500), Some(1_500));
    assert_eq!(times.after(1_499), Some(1_500));
    assert_eq!(times.after(1_500), Some(2_500));
}

#[test]
fn late_times_are_due_and_missed_times_follow_the_policy() {
    let times = Timing::Every { every_ms: 10_000 }.due_times(0).expect("valid input");
    let plan = |done, now, missed| times.plan(done, now, missed);
    let nothing = Plan { due: vec![], next: Some(10_000) };
    assert_eq!(plan(0, 9_999, MissedTimes::Once), nothing);
    assert_eq!(
        plan(0, 20_000, MissedTimes::Skip),
        Plan { due: vec![10_000, 20_000], next: Some(30_000) }
    );
    // Simulate a day without a master. Due times in the last minute count as late, and all earlier
    // due times count as missed.
    let day = 86_400_000;
    let late: Vec<i64> = (0..=6).map(|at| day - 60_000 + at * 10_000).collect();
    assert_eq!(plan(0, day, MissedTimes::Skip).due, late);
    assert_eq!(plan(0, day, MissedTimes::Once).due, [vec![day - 70_000], late.clone()].concat());
    let all = plan(0, day, MissedTimes::All).due;
    assert_eq!(all.len(), MAX_CATCH_UP + late.len());
    assert!(all.is_sorted_by(|one, next| next - one == 10_000));
    // Below the catch-up limit, every due time that has not been handled is submitted.
    assert_eq!(plan(day - 200_000, day, MissedTimes::All).due.len(), 20);
    assert_eq!(plan(day - 60_000, day, MissedTimes::Once).due, late[1..]);
    // If the servers' clock is set back, no due time is repeated.
    assert_eq!(plan(day, 5_000, MissedTimes::All), Plan { due: vec![], next: Some(day + 10_000) });
}

#[test]
fn catching_up_on_years_does_not_enumerate_them() {
    let times = cron("* * * * *", "Europe/Berlin").due_times(0).expect("valid input");
    let began = std::time::Instant::now();
    let due = times.plan(0, ms("2026-12-22T00:00:30Z"), MissedTimes::All).due;
    assert_eq!(due.len(), MAX_CATCH_UP + 1);
    // Enumerating all 30 million minutes since 1970 would take much longer.
    assert!(began.elapsed().as_secs() < 5, "{:?}", began.elapsed());
}
