//! Tracks which members keep up with the leader.
//!
//! A link stays open while a member's disk hangs, so being connected says nothing about whether the
//! member could help to commit a write. A member is expected to have the entries that are committed
//! or that the leader has synced.

use std::collections::BTreeMap;
use std::time::Duration;

use pinfold_replication::NodeId;
use tokio::time::Instant;

use crate::shared::STALL_TIME;

/// The leader's record of the other members' progress.
#[derive(Debug, Default)]
pub(super) struct Followers(BTreeMap<NodeId, Progress>);

#[derive(Debug)]
struct Progress {
    /// The latest time for which the member is known to have every entry that was then expected.
    synced_at: Instant,
    /// `false` until the member has reached a target. Until then, `synced_at` is only assumed.
    has_synced: bool,
    /// The index that the member must reach next, and the time at which it was read.
    target: (u64, Instant),
    /// Whether the member has sent a consensus message since `target` was set.
    has_responded: bool,
}

impl Followers {
    /// Records a consensus message from `peer`, which shows that its pipeline is running.
    pub(super) fn record_message(&mut self, peer: NodeId) {
        if let Some(progress) = self.0.get_mut(&peer) {
            progress.has_responded = true;
        }
    }

    /// Updates the record from the last index that each member has synced. `synced` is empty if
    /// this server is not the leader.
    pub(super) fn update(&mut self, synced: &BTreeMap<NodeId, u64>, expected: u64, now: Instant) {
        self.0.retain(|id, _| synced.contains_key(id));
        for (id, index) in synced {
            let fresh = |synced_at, has_synced| Progress {
                synced_at,
                has_synced,
                target: (expected, now),
                has_responded: false,
            };
            let progress = self.0.entry(*id).or_insert_with(|| fresh(now, false));
            let (target, since) = progress.target;
            if progress.has_responded && *index >= target {
                *progress = fresh(if *index >= expected { now } else { since }, true);
            }
        }
    }

    /// Returns `true` if `peer` has synced the entries that were expected at the time `since`, and
    /// is not lagging now. Under steady writes, a slower member never has the very latest entry.
    pub(super) fn has_caught_up(&self, peer: NodeId, since: Instant, now: Instant) -> bool {
        self.0.get(&peer).is_some_and(|progress| {
            progress.has_synced
                && progress.synced_at >= since
                && now - progress.synced_at <= STALL_TIME
        })
    }

    /// Returns for how long each member has been silent or has lacked an expected entry.
    pub(super) fn lags(&self, now: Instant) -> impl Iterator<Item = (NodeId, Duration)> {
        self.0.iter().map(move |(id, progress)| (*id, now - progress.synced_at))
    }

    /// Returns the members that have been silent, or have lacked an expected entry, for longer than
    /// [`STALL_TIME`].
    pub(super) fn lagging(&self, now: Instant) -> Vec<NodeId> {
        self.lags(now).filter(|(_, lag)| *lag > STALL_TIME).map(|(id, _)| id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_catches_up_with_a_fixed_point() {
        let start = Instant::now();
        let mut followers = Followers::default();
        let mut has_caught_up = |second, synced, expected| {
            let now = start + Duration::from_secs(second);
            followers.record_message(1);
            followers.update(&[(1, synced)].into(), expected, now);
            followers.has_caught_up(1, start, now)
        };
        assert!(!has_caught_up(0, 0, 100));
        assert!(!has_caught_up(1, 99, 200));
        assert!(has_caught_up(2, 100, 300));
        assert!(!has_caught_up(4, 100, 500), "its disk has stopped since");
    }

    #[test]
    fn member_lags_while_it_is_silent_or_far_behind() {
        let start = Instant::now();
        let mut followers = Followers::default();
        // Server 1 is always one entry behind, 2 makes half the progress, and 3 never responds.
        let mut step = |tick: u64, second_index| {
            let now = start + Duration::from_millis(50 * tick);
            for id in [1, 2] {
                followers.record_message(id);
            }
            followers.update(&[(1, tick - 1), (2, second_index), (3, tick)].into(), tick, now);
            followers.lagging(now)
        };
        assert_eq!((1..20).map(|tick| step(tick, tick / 2)).last(), Some(vec![]));
        assert_eq!((20..200).map(|tick| step(tick, tick / 2)).last(), Some(vec![2, 3]));
        assert_eq!(step(200, 200), [3]);
    }
}
