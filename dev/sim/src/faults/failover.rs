//! Generates the single fault of a run in the failover scenario.

use crate::faults::timing::Target;
use crate::{CrashKind, Random};

/// A fault after which a majority of the servers is healthy.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Failover {
    /// Pauses all disks, as shared storage does. The leader's disk does not recover.
    PauseAndHangLeader { pause_ms: u64 },
    /// Pauses all disks, and freezes the leader when they recover.
    PauseAndFreezeLeader { pause_ms: u64 },
    /// Slows one disk gradually, until each sync takes `sync_ms`.
    SlowDown { server: Target, sync_ms: u64 },
    /// Gives a follower an empty and slower disk, and crashes the leader once all servers are
    /// ready.
    ReplaceDisk { sync_ms: u64, kind: CrashKind },
    /// Pauses all disks for almost a session timeout.
    LongPause,
    /// Cuts the leader off from as many followers as it can spare, and then hangs its disk.
    HangLeaderOfBareMajority,
    /// Slows all disks so much that no server could keep its lease better than the leader.
    SlowDownAll { sync_ms: u64 },
}

impl Failover {
    /// Returns the fault of `seed`. The seeds take turns with the variants.
    pub(crate) fn of(seed: u64) -> Failover {
        let mut random = Random::new(seed ^ 0xfa11);
        let pause_ms = 1300 + random.below(700);
        let sync_ms = 800 + random.below(2000);
        match seed % 8 {
            0 => Failover::PauseAndHangLeader { pause_ms },
            1 => Failover::PauseAndFreezeLeader { pause_ms },
            2 => Failover::SlowDown { server: Target::Leader, sync_ms },
            3 => Failover::SlowDown { server: Target::Follower(0), sync_ms },
            4 => Failover::ReplaceDisk {
                sync_ms: 80 + random.below(220),
                kind: *random.pick(&[CrashKind::Process, CrashKind::PowerLossSome]),
            },
            5 => Failover::LongPause,
            6 => Failover::HangLeaderOfBareMajority,
            _ => Failover::SlowDownAll { sync_ms: sync_ms.min(2200) },
        }
    }

    /// Returns `true` if this fault is no reason for an election.
    pub(crate) fn keeps_leader(self) -> bool {
        matches!(
            self,
            Failover::SlowDown { server: Target::Follower(_), .. }
                | Failover::LongPause
                | Failover::SlowDownAll { .. }
        )
    }
}
