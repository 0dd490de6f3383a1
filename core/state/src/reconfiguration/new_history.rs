//! Starts a new history from restored data, without members and with higher zxids.
//!
//! The first zxid after a restore must exceed every zxid that an earlier ensemble has issued. The
//! data does not reveal those: the ensemble ran on after the backup, and the same backup may have
//! been restored before. The zxid is therefore the wall clock time as a fixed-point number. The
//! epoch counts the hours since 1970, and the counter is the fraction of the hour.
//!
//! This clock advances by 1.19 million zxids per second, which is more than an ensemble can write.
//! It stays below 2^53 until the year 2209, so fencing tokens remain exact as JSON numbers.

use std::ops::Range;
use std::sync::Arc;

use crate::initial::CONFIG;
use crate::machine::StateMachine;

const HOUR_MS: i64 = 3_600_000;
/// The times from 2020 to 2209, in milliseconds since 1970. A clock outside this range is wrong.
const PLAUSIBLE_MS: Range<i64> = 1_577_836_800_000..(1 << 21) * HOUR_MS;
/// The number of epochs that a restore skips if it cannot use the clock.
const FALLBACK_EPOCHS: i64 = 1 << 16;
/// How many epochs a zxid may be ahead of this server's clock and still count as derived from a
/// clock. This allows for differences between the servers' clocks.
const SKEW_EPOCHS: i64 = 24;

/// Returns the zxid that stands for the time `wall_ms`, or `None` if the clock is evidently wrong.
pub(crate) fn zxid_at(wall_ms: i64) -> Option<i64> {
    let hours = wall_ms / HOUR_MS;
    let rest_ms = wall_ms % HOUR_MS;
    PLAUSIBLE_MS.contains(&wall_ms).then(|| (hours << 32) + (rest_ms << 32) / HOUR_MS)
}

/// Returns the zxid at which data that ends with `last_zxid` continues if it is restored at the
/// time `wall_ms`. Returns `last_zxid` itself if too few epochs are left.
pub(crate) fn zxid_after_restore(last_zxid: i64, wall_ms: i64) -> i64 {
    let epoch = (last_zxid >> 32) + FALLBACK_EPOCHS;
    match zxid_at(wall_ms) {
        Some(zxid) if zxid > last_zxid => zxid,
        _ if epoch + FALLBACK_EPOCHS <= i64::from(i32::MAX) => epoch << 32,
        _ => last_zxid,
    }
}

impl StateMachine {
    /// Makes this state the start of a new ensemble at the time `wall_ms`. This removes the members
    /// and any pending membership change, and moves the zxid ahead unless too few epochs are left.
    pub fn begin_history(&mut self, wall_ms: i64) {
        if !self.configuration().members.is_empty() {
            self.tree.update(CONFIG, |node| node.data = Some(Arc::from([].as_slice())));
        }
        self.pending = None;
        let first_lost = self.last_zxid.saturating_add(1);
        self.last_zxid = zxid_after_restore(self.last_zxid, wall_ms);
        self.lost_zxids = first_lost..self.last_zxid;
        self.last_restore = None;
        self.restores.discarded.push(self.lost_zxids.clone());
    }

    /// Returns `true` if the write `zxid` belongs to a history that
    /// [`begin_history`](Self::begin_history) has discarded. A client that has seen such a write
    /// may hold a lock that this state does not know, so its session must end.
    pub fn is_discarded(&self, zxid: i64) -> bool {
        self.restores.discarded.iter().any(|zxids| zxids.contains(&zxid))
    }

    /// Returns `true` if [`begin_history`](Self::begin_history) can derive the zxid from the time
    /// `wall_ms`. Otherwise it skips a fixed number of epochs.
    pub fn is_behind_clock(&self, wall_ms: i64) -> bool {
        zxid_at(wall_ms).is_some_and(|zxid| zxid > self.last_zxid)
    }

    /// Returns `true` if a new epoch would put the zxid ahead of the clock, so that a restore in
    /// the near future could issue lower zxids. A new leader must then continue the current epoch.
    pub fn would_overtake_clock(&self, wall_ms: i64) -> bool {
        let epochs_ahead = zxid_at(wall_ms).map(|now| (self.last_zxid >> 32) - (now >> 32));
        epochs_ahead.is_some_and(|epochs| (0..=SKEW_EPOCHS).contains(&epochs))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON_MS: i64 = 1_780_228_800_000;

    #[test]
    fn zxids_grow_with_every_millisecond_and_fit_a_double() {
        let times = [NOON_MS - 1, NOON_MS, NOON_MS + 1, PLAUSIBLE_MS.end - 1];
        let zxids = times.map(|wall_ms| zxid_at(wall_ms).unwrap());
        assert!(zxids.windows(2).all(|pair| pair[1] - pair[0] > 1000), "{zxids:?}");
        assert!(zxids[3] < 1 << 53);
        assert_eq!([-1, 0, PLAUSIBLE_MS.end, i64::MAX].map(zxid_at), [None; 4]);
    }

    #[test]
    fn only_an_epoch_at_the_clock_is_held_back() {
        let would_overtake_clock = |last_zxid, wall_ms| {
            StateMachine { last_zxid, ..StateMachine::new() }.would_overtake_clock(wall_ms)
        };
        let restored = zxid_at(NOON_MS + 5).unwrap();
        assert!(would_overtake_clock(restored, NOON_MS + 6));
        assert!(would_overtake_clock(restored, NOON_MS - 1), "this server's clock lags");
        assert!(!would_overtake_clock(restored, NOON_MS + HOUR_MS));
        assert!(!would_overtake_clock(7 << 32, NOON_MS));
        assert!(!would_overtake_clock(7 << 32, 0));
        assert!(!would_overtake_clock(zxid_after_restore(restored, 0), NOON_MS));
    }

    #[test]
    fn wrong_clock_skips_epochs_without_overflow() {
        assert_eq!(zxid_after_restore((3 << 32) + 9, 0), (3 + FALLBACK_EPOCHS) << 32);
        assert_eq!(zxid_after_restore(i64::MAX - 9, NOON_MS), i64::MAX - 9);
    }
}
