//! Eight-byte forms of job IDs and instants, for indexes that have an entry for every job.

use std::sync::LazyLock;
use std::time::Duration;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::time::Instant;

use crate::jobs::record::JobId;

/// The maximum number of digits in a job ID that has a compact form. No server issues more.
const MAX_DIGITS: u32 = 19;

/// A job ID as its position among all IDs, which are ordered by length and then by number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct CompactId(u64);

impl CompactId {
    /// A value that sorts before every job ID.
    pub(crate) const LOWEST: CompactId = CompactId(0);

    /// Returns `None` unless `name` is `t-` followed by 1 to 19 digits.
    pub(crate) fn parse(name: &str) -> Option<CompactId> {
        let digits = name.strip_prefix("t-")?;
        let append = |position: u64, digit: u8| {
            digit.is_ascii_digit().then(|| 10 * position + u64::from(digit - b'0') + 1)
        };
        if !(1..=MAX_DIGITS as usize).contains(&digits.len()) {
            return None;
        }
        digits.bytes().try_fold(0, append).map(CompactId)
    }

    pub(crate) fn of(job: &JobId) -> Option<CompactId> {
        CompactId::parse(job.as_str())
    }

    /// Combines ascending IDs into ranges, each of which includes its first and its last ID.
    pub(crate) fn to_ranges(jobs: &[CompactId]) -> Vec<[CompactId; 2]> {
        let runs = jobs.chunk_by(|one, next| one.0 + 1 == next.0);
        runs.map(|run| [run[0], run[run.len() - 1]]).collect()
    }

    pub(crate) fn in_ranges(ranges: &[[CompactId; 2]]) -> impl Iterator<Item = CompactId> {
        ranges.iter().flat_map(|[first, last]| (first.0..=last.0).map(CompactId))
    }

    pub(crate) fn expand(self) -> JobId {
        let mut name = [0; 2 + MAX_DIGITS as usize];
        let mut position = self.0;
        let mut start = name.len();
        while position > 0 {
            start -= 1;
            name[start] = b'0' + ((position - 1) % 10) as u8;
            position = (position - 1) / 10;
        }
        name[start - 2..start].copy_from_slice(b"t-");
        let name = str::from_utf8(&name[start - 2..]).ok();
        name.and_then(JobId::parse).expect("digits form a valid job ID")
    }
}

impl Serialize for CompactId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.expand().as_str())
    }
}

impl<'de> Deserialize<'de> for CompactId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<CompactId, D::Error> {
        let name = String::deserialize(deserializer)?;
        CompactId::parse(&name).ok_or_else(|| D::Error::custom(format!("invalid job ID {name:?}")))
    }
}

/// The instant from which every [`Moment`] is measured. Its value has no effect on behavior.
static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// An instant, in nanoseconds from an arbitrary origin. It saturates after 292 years.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment(i64);

impl Moment {
    pub(crate) const EARLIEST: Moment = Moment(i64::MIN);
    pub(crate) const NEVER: Moment = Moment(i64::MAX);

    pub(crate) fn instant(self) -> Instant {
        let distance = Duration::from_nanos(self.0.unsigned_abs());
        if self.0 < 0 { *ORIGIN - distance } else { *ORIGIN + distance }
    }

    /// Returns the time from `earlier` until this moment, or zero if `earlier` is later.
    pub(crate) fn since(self, earlier: Moment) -> Duration {
        Duration::from_nanos(u64::try_from(self.0.saturating_sub(earlier.0)).unwrap_or(0))
    }

    pub(crate) fn minus(self, duration: Duration) -> Moment {
        Moment(self.0.saturating_sub(nanos(duration)))
    }

    pub(crate) fn plus(self, duration: Duration) -> Moment {
        Moment(self.0.saturating_add(nanos(duration)))
    }
}

impl From<Instant> for Moment {
    fn from(instant: Instant) -> Moment {
        match instant.checked_duration_since(*ORIGIN) {
            Some(later) => Moment(nanos(later)),
            None => Moment(-nanos(ORIGIN.duration_since(instant))),
        }
    }
}

fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_keep_their_names_and_their_order() {
        let largest = "9".repeat(19);
        let digits = ["0", "9", "00", "0000000000", "2147483648", "10000000000", &largest];
        let names = digits.map(|digits| format!("t-{digits}"));
        let ids = names.each_ref().map(|name| CompactId::parse(name).expect("valid job ID"));
        assert_eq!(ids.map(|id| id.expand().to_string()), names);
        assert!(ids.is_sorted());
        for name in ["t-", "t-1a", "t-+1", "x-1", &format!("t-{largest}0")] {
            assert_eq!(CompactId::parse(name), None, "{name}");
        }
    }

    #[test]
    fn moments_are_exact_on_both_sides_of_the_origin() {
        let step = Duration::from_nanos(1_001);
        for instant in [*ORIGIN - step, *ORIGIN, *ORIGIN + step] {
            assert_eq!(Moment::from(instant).plus(step).instant(), instant + step);
            assert_eq!(Moment::from(instant).instant(), instant);
        }
        assert_eq!(Moment::from(*ORIGIN).plus(Duration::MAX), Moment::NEVER);
    }
}
