//! The window record, which stores the recent starts of one limit key for the next master.
//!
//! The master writes the record no later than each assignment that has a rate limit, so no start is
//! missing from it. All times are relative to the modification time of the znode. A step of the
//! servers' clock therefore only matters if it falls between that write and a failover.

use std::time::Duration;

use pinfold_client::Stat;
use serde::{Deserialize, Serialize};

use crate::jobs::record::is_default;
use crate::jobs::record::key_limit::MAX_PERIOD_MS;

/// The starts of one key that count against its limit for one period.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WindowRecord {
    pub(crate) key: String,
    pub(crate) period_ms: u64,
    /// The groups of starts, oldest first. Each is a pair of the milliseconds for which the group
    /// still counts, and its number of starts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) starts: Vec<(u64, u32)>,
    /// The number of existing and future assignments that may start after the record was written.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) offers: u32,
}

impl WindowRecord {
    /// Returns `false` for a record that no master can have written.
    pub(crate) fn is_valid(&self) -> bool {
        (1..=MAX_PERIOD_MS).contains(&self.period_ms) && self.starts.is_sorted_by_key(|(at, _)| at)
    }

    /// Returns the record as it applies when the servers' clock shows `now_ms`. If the clock has
    /// been set back, the record is treated as new.
    pub(crate) fn aged(mut self, stat: &Stat, now_ms: i64) -> WindowRecord {
        // Both times are rounded down, so their difference can be 1 ms too large.
        let age = u64::try_from(now_ms.saturating_sub(stat.mtime).saturating_sub(1)).unwrap_or(0);
        self.starts.retain_mut(|(remaining, _)| {
            *remaining = (*remaining).min(self.period_ms).saturating_sub(age);
            *remaining > 0
        });
        self
    }

    /// Returns the number of starts and offers.
    pub(crate) fn total(&self) -> u32 {
        self.starts.iter().fold(self.offers, |total, (_, count)| total.saturating_add(*count))
    }

    pub(crate) fn period(&self) -> Duration {
        Duration::from_millis(self.period_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::stored_form::assert_stored;

    #[test]
    fn starts_expire_as_the_record_ages() {
        let starts = vec![(1_000, 2), (5_000, 3)];
        let record = WindowRecord { key: "a".into(), period_ms: 5_000, starts, offers: 1 };
        let stat = Stat { mtime: 70_000, ..Stat::default() };
        let later = record.clone().aged(&stat, 72_001);
        assert_eq!((&later.starts[..], later.total()), (&[(3_000, 3)][..], 4));
        assert_eq!(record.clone().aged(&stat, 0), record, "a step back must not extend the wait");
    }

    #[test]
    fn window_keeps_its_stored_form() {
        let record =
            WindowRecord { key: "a".into(), period_ms: 4, starts: vec![(3, 2)], offers: 1 };
        assert_stored(&record, r#"{"key":"a","period_ms":4,"starts":[[3,2]],"offers":1}"#);
    }
}
