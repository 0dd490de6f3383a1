//! Slows the disks of all servers together, and states which service the ensemble must keep up.

use std::time::Duration;

use crate::CrashKind;
use crate::faults::timing::{Incident, SlowDisks, Target};
use crate::simulation::injection::FollowUp;
use crate::simulation::recovery::RecoveryStep;
use crate::simulation::{OPERATOR, Simulation};
use crate::workload::service::{self, Requirement};
use crate::world::network::Host;

/// The time in which the holders acquire their locks, before the disks become slow.
const PREPARATION_MS: u64 = 300;
const SLOW_MS: u64 = 19_000;
/// The time from the start of the slow period to its incident.
const INCIDENT_AFTER_MS: u64 = 4000;
/// The duration of a sync that an incident delays.
const DELAYED_SYNC_MS: u64 = 2000;
const HUNG_SYNC_MS: u64 = 12_000;
/// The time within which a busy server starts its next sync.
const NEXT_SYNC_MS: u64 = 500;
/// The number of syncs for which the start of a log segment blocks a server.
const MAX_BLOCKING_SYNCS: u64 = 4;
/// The number of slow syncs after which a server extends its election timeout.
const NOTICE_SYNCS: u64 = 2;
/// The longest sync with which sessions of 10 s survive the loss of the leader.
const MAX_FAILOVER_SYNC_MS: u64 = 400;

impl Simulation {
    /// Starts the clients that check the service, and schedules the slow period.
    pub(super) fn require_service(&mut self, disks: SlowDisks) {
        // Starting a log segment blocks a server for several syncs.
        let write_ms = 1000 + 6 * disks.sync_ms;
        let outage_ms = match disks.incident {
            None => 0,
            Some(Incident::Stall { duration_ms }) => duration_ms,
            Some(Incident::DelayFollowers | Incident::HangLeaderDisk) => 4000,
            Some(_) => 3000 + 3 * disks.sync_ms,
        };
        let requirement = Requirement {
            duration: Duration::from_millis(PREPARATION_MS + SLOW_MS),
            max_write_gap: Duration::from_millis(write_ms + outage_ms),
            keeps_connections: disks.keeps_leader(),
            keeps_locks: disks.keeps_leader() || disks.sync_ms <= MAX_FAILOVER_SYNC_MS,
            outlasts_lease: false,
        };
        let host = Host { network: self.network.clone(), id: OPERATOR };
        self.operator.spawn(service::require(host, self.config.initial_servers(), requirement));
        self.schedule_after(PREPARATION_MS, FollowUp::SlowDisks(disks));
        self.when_healthy(PREPARATION_MS + SLOW_MS, RecoveryStep::Resume);
    }

    pub(super) fn slow_disks(&mut self, SlowDisks { sync_ms, incident }: SlowDisks) {
        let has_fast_follower = incident == Some(Incident::KillLeader { has_fast_follower: true });
        let leader = self.resolve(Target::Leader);
        let fast = has_fast_follower.then(|| self.resolve(Target::Follower(0)));
        for server in (1..=self.config.initial_servers()).filter(|id| Some(*id) != fast) {
            // Followers rightly replace a leader that blocks while their own disks seem fast. Its
            // slow period therefore begins after they have noticed theirs. It also ends first,
            // because a blocking step keeps the speed at which it began.
            let is_kept = server == leader && incident.is_none() && sync_ms <= MAX_FAILOVER_SYNC_MS;
            if is_kept {
                self.schedule_after(NOTICE_SYNCS * sync_ms, FollowUp::SyncTime { server, sync_ms });
            } else {
                self.server(server).disk.set_sync_ms(sync_ms);
            }
            let lead_ms = if is_kept { MAX_BLOCKING_SYNCS * sync_ms } else { 0 };
            self.schedule_after(SLOW_MS - lead_ms, FollowUp::SyncTime { server, sync_ms: 0 });
        }
        if let Some(incident) = incident {
            // The sessions of these clients must still expire in time.
            (0..self.clients.len()).for_each(|client| self.kill_client(client, false));
            self.schedule_after(INCIDENT_AFTER_MS, FollowUp::Incident(incident));
        }
    }

    pub(super) fn inject_incident(&mut self, incident: Incident) {
        let (leader, remaining_ms) = (self.resolve(Target::Leader), SLOW_MS - INCIDENT_AFTER_MS);
        match incident {
            Incident::Stall { duration_ms } => {
                self.servers.iter_mut().for_each(|it| it.stall(self.now_ms + duration_ms));
            }
            Incident::KillLeader { .. } => self.crash(leader, CrashKind::Process, remaining_ms),
            Incident::FreezeLeader => self.pause(leader, remaining_ms),
            Incident::DelayFollowerAndFreezeLeader => {
                self.delay_next_sync(self.resolve(Target::Follower(0)), DELAYED_SYNC_MS);
                let freeze = FollowUp::Incident(Incident::FreezeLeader);
                self.schedule_after(DELAYED_SYNC_MS + 300, freeze);
            }
            Incident::DelayFollowers => {
                for id in (1..=self.config.initial_servers()).filter(|id| *id != leader) {
                    self.delay_next_sync(id, DELAYED_SYNC_MS);
                }
            }
            Incident::HangLeaderDisk => self.delay_next_sync(leader, HUNG_SYNC_MS),
        }
    }

    /// Makes the next sync of a busy server take `sync_ms`. Afterwards its disk is fast.
    fn delay_next_sync(&mut self, server: u64, sync_ms: u64) {
        self.server(server).disk.set_sync_ms(sync_ms);
        self.schedule_after(NEXT_SYNC_MS, FollowUp::SyncTime { server, sync_ms: 0 });
    }
}
