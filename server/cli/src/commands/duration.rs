//! Parses the durations that command-line options accept.

use std::time::Duration;

use jiff::{SignedDuration, Span, SpanRelativeTo};

/// Parses a duration such as `500ms`, `1h30m` or `7d`. Every value except `0` requires a unit.
///
/// A day has 24 hours. Months and years are refused, because their lengths vary.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    // A span has days, but not the range of the values that scripts use for "for ever".
    text.parse::<SignedDuration>()
        .or_else(|_| text.parse::<Span>()?.to_duration(SpanRelativeTo::days_are_24_hours()))
        .and_then(Duration::try_from)
        .map_err(|_| "expected a number with a unit, such as 500ms, 5s, 2m, 1h30m or 7d".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_other_than_zero_require_a_unit() {
        let ms = |text| parse_duration(text).map(|time| time.as_millis());
        let times = [("5s", 5_000), ("500ms", 500), ("2m", 120_000), ("1h30m", 5_400_000)];
        for (text, expected) in times {
            assert_eq!(ms(text), Ok(expected), "{text}");
        }
        assert_eq!(ms("0"), Ok(0));
        for text in ["5", "-5s", "", "5 bananas"] {
            assert!(ms(text).is_err(), "{text}");
        }
    }

    #[test]
    fn days_and_weeks_have_fixed_lengths_but_months_and_years_do_not() {
        for (text, hours) in [("7d", 168), ("1d12h", 36), ("2w", 336), ("0d", 0)] {
            assert_eq!(parse_duration(text), Ok(Duration::from_hours(hours)), "{text}");
        }
        assert_eq!(parse_duration("1.5h"), Ok(Duration::from_mins(90)));
        assert_eq!(parse_duration("999999999h"), Ok(Duration::from_hours(999_999_999)));
        for text in ["1mo", "1y", "-7d"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }
}
