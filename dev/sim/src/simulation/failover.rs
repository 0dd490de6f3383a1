//! Injects the faults of the failover scenario, and states which service the ensemble must keep up.

use std::time::Duration;

use tokio::task::JoinHandle;

use crate::CrashKind;
use crate::faults::failover::Failover;
use crate::faults::timing::Target;
use crate::simulation::damage::check_voter;
use crate::simulation::injection::FollowUp;
use crate::simulation::{OPERATOR, Simulation};
use crate::workload::probes;
use crate::workload::service::{self, Requirement};
use crate::world::network::{Host, HostId};

/// The time in which the holders acquire their locks, before the fault begins.
const PREPARATION_MS: u64 = 1500;
/// The time within which a healthy majority must replace its leader and accept a write.
const FAILOVER_MS: u64 = 3000;
const LONG_PAUSE_MS: u64 = 9000;
/// The time within which a server must notice that its sync hangs.
const STALL_MS: u64 = 3500;
/// The time within which a leader must notice that it cannot reach a follower.
const SILENCE_MS: u64 = 6000;
/// The number of seconds over which a disk slows down.
const SLOWDOWN_SECONDS: u64 = 6;
/// The time within which a server with an empty disk must become ready.
const REFILL_MS: u64 = 20_000;
const POLL_MS: u64 = 20;

/// The next step of a [`Failover`].
pub(super) enum FailoverStep {
    Begin(Failover),
    SetSyncTime {
        server: u64,
        sync_ms: u64,
    },
    KillClients,
    FreezeLeader,
    HangLeaderDisk,
    /// Crashes the leader once the task `all_ready` has finished.
    CrashLeader {
        all_ready: JoinHandle<()>,
        kind: CrashKind,
    },
}

impl Simulation {
    /// Starts the clients that check the service, and schedules the fault.
    pub(super) fn prepare_failover(&mut self, failover: Failover) {
        let max_gap_ms = match failover {
            Failover::PauseAndHangLeader { pause_ms }
            | Failover::PauseAndFreezeLeader { pause_ms } => pause_ms + FAILOVER_MS,
            Failover::SlowDown { .. } => FAILOVER_MS,
            // The slow server may have to save its vote in two elections.
            Failover::ReplaceDisk { sync_ms, .. } => FAILOVER_MS + 8 * sync_ms,
            Failover::LongPause => LONG_PAUSE_MS + 500,
            Failover::HangLeaderOfBareMajority => STALL_MS + FAILOVER_MS,
            Failover::SlowDownAll { sync_ms } => 3 * sync_ms,
        };
        let requirement = Requirement {
            duration: Duration::from_millis(self.remaining_fault_ms()),
            max_write_gap: Duration::from_millis(max_gap_ms),
            keeps_connections: matches!(failover, Failover::LongPause),
            keeps_locks: true,
            outlasts_lease: matches!(failover, Failover::LongPause),
        };
        let host = Host { network: self.network.clone(), id: OPERATOR };
        if matches!(failover, Failover::ReplaceDisk { .. }) {
            // This is more than a leader sends without an acknowledgement.
            let leader = self.resolve(Target::Leader);
            self.operator.spawn(probes::write_bulk(host.clone(), leader, 40, 140_000));
        }
        self.operator.spawn(service::require(host, self.config.initial_servers(), requirement));
        self.continue_failover(PREPARATION_MS, FailoverStep::Begin(failover));
    }

    pub(super) fn run_failover_step(&mut self, step: FailoverStep) {
        let leader = self.resolve(Target::Leader);
        match step {
            FailoverStep::Begin(failover) => self.begin_failover(failover),
            FailoverStep::SetSyncTime { server, sync_ms } => {
                self.server(server).disk.set_sync_ms(sync_ms);
            }
            FailoverStep::KillClients => {
                for client in 0..self.clients.len() {
                    let keeps_power = self.random.one_in(2);
                    self.kill_client(client, keeps_power);
                }
            }
            FailoverStep::FreezeLeader => self.pause(leader, self.remaining_fault_ms()),
            FailoverStep::HangLeaderDisk => {
                self.server(leader).disk_paused_until_ms = self.config.recovery_from_ms();
            }
            FailoverStep::CrashLeader { all_ready, kind } if all_ready.is_finished() => {
                // A missing vote prevents the election only if the crash is badly timed.
                for id in 1..=self.config.initial_servers() {
                    let result = check_voter(&self.server(id).disk)
                        .map_err(|reason| format!("server {id} is ready, but {reason}"));
                    self.recorder.check(|_| result);
                }
                self.crash(leader, kind, self.remaining_fault_ms());
            }
            FailoverStep::CrashLeader { .. } => self.continue_failover(POLL_MS, step),
        }
    }

    fn begin_failover(&mut self, failover: Failover) {
        let host = Host { network: self.network.clone(), id: OPERATOR };
        let servers = self.config.initial_servers();
        let kill_after_ms = self.random.below(1000 * SLOWDOWN_SECONDS);
        self.continue_failover(kill_after_ms, FailoverStep::KillClients);
        match failover {
            Failover::PauseAndHangLeader { pause_ms } => {
                self.pause_disks(pause_ms);
                self.run_failover_step(FailoverStep::HangLeaderDisk);
            }
            Failover::PauseAndFreezeLeader { pause_ms } => {
                self.pause_disks(pause_ms);
                self.continue_failover(pause_ms, FailoverStep::FreezeLeader);
            }
            Failover::SlowDown { server, sync_ms } => self.slow_down(self.resolve(server), sync_ms),
            Failover::SlowDownAll { sync_ms } => {
                (1..=servers).for_each(|server| self.slow_down(server, sync_ms));
            }
            Failover::ReplaceDisk { sync_ms, kind } => {
                let follower = self.resolve(Target::Follower(0));
                self.crash(follower, CrashKind::Process, 100);
                self.server(follower).empty_disk();
                self.server(follower).disk.set_sync_ms(sync_ms);
                let limit = Duration::from_millis(REFILL_MS);
                let all_ready = self.operator.spawn(service::require_ready(host, servers, limit));
                self.continue_failover(POLL_MS, FailoverStep::CrashLeader { all_ready, kind });
            }
            Failover::LongPause => {
                self.pause_disks(LONG_PAUSE_MS);
                let delay = Duration::from_millis(STALL_MS);
                self.operator.spawn(service::require_stalled(host, servers, delay));
            }
            Failover::HangLeaderOfBareMajority => {
                let leader = self.resolve(Target::Leader) as HostId;
                for position in 0..(servers - 1) / 2 {
                    let follower = self.resolve(Target::Follower(position)) as HostId;
                    self.network.cut(leader, follower);
                    self.network.cut(follower, leader);
                }
                // The clients of those followers move to the other servers first.
                self.continue_failover(2 * SILENCE_MS, FailoverStep::HangLeaderDisk);
            }
        }
    }

    fn pause_disks(&mut self, pause_ms: u64) {
        for server in &mut self.servers {
            server.disk_paused_until_ms = self.now_ms + pause_ms;
        }
    }

    fn slow_down(&mut self, server: u64, final_sync_ms: u64) {
        for second in 1..=SLOWDOWN_SECONDS {
            let sync_ms = final_sync_ms * second.pow(2) / SLOWDOWN_SECONDS.pow(2);
            let step = FailoverStep::SetSyncTime { server, sync_ms };
            self.continue_failover(1000 * (second - 1), step);
        }
    }

    fn continue_failover(&mut self, after_ms: u64, step: FailoverStep) {
        self.schedule_after(after_ms, FollowUp::Failover(step));
    }

    fn remaining_fault_ms(&self) -> u64 {
        self.config.recovery_from_ms().saturating_sub(self.now_ms)
    }
}
