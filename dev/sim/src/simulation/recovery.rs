//! Injects the faults that replace a disk with a restored one, an empty one or an old copy.
//!
//! Raft tolerates a lost disk only if the other servers work until it has caught up. These faults
//! therefore wait for a healthy ensemble and suspend the rest of the schedule. A restore needs no
//! such care, so other faults keep hitting the servers while they form the new ensemble.

use pinfold_state::StateMachine;

use crate::faults::failover::Failover;
use crate::faults::schedule::{Partition, Side};
use crate::faults::timing::SlowDisks;
use crate::simulation::Simulation;
use crate::simulation::damage::DamageStep;
use crate::simulation::injection::FollowUp;
use crate::world::EPOCH_MS;
use crate::{CrashKind, SimDisk};

/// The time in which every server must apply a new entry for the ensemble to count as healthy.
const PROBE_MS: u64 = 200;
/// How long an isolated leader accepts entries, which it cannot commit, before its disk is copied.
const COPY_AFTER_MS: u64 = 400;
/// How long the leader is isolated. The other servers elect a new leader in this time.
const ISOLATION_MS: u64 = 2500;
/// How long a deposed leader stays frozen after another server's disk has been wiped.
const THAW_AFTER_MS: u64 = 500;
/// How long the successor of that leader is down.
const SUCCESSOR_DOWN_MS: u64 = 4000;

/// A step of a fault that must wait until the ensemble is healthy.
pub(super) enum RecoveryStep {
    IsolateLeader,
    PutBack {
        server: u64,
        copy: SimDisk,
    },
    Wipe {
        down_ms: u64,
    },
    DeposeLeader,
    Damage(DamageStep),
    SlowDisks(SlowDisks),
    Failover(Failover),
    /// Resumes the fault schedule.
    Resume,
}

impl Simulation {
    /// Ends the other faults and suspends the schedule, and then runs `step`.
    pub(super) fn begin_recovery(&mut self, step: RecoveryStep) {
        self.end_faults();
        self.is_suspended = true;
        self.when_healthy(0, step);
    }

    /// Runs `step` once every server applies entries, but no sooner than `after_ms` from now.
    pub(super) fn when_healthy(&mut self, after_ms: u64, step: RecoveryStep) {
        self.schedule_after(after_ms, FollowUp::Probe { last_index: u64::MAX, step });
    }

    /// Runs `step` if every server has applied an entry after `last_index`, and probes again
    /// otherwise.
    pub(super) fn probe(&mut self, last_index: u64, step: RecoveryStep) {
        let (is_healthy, leader, last_index) = self.recorder.with(|checks| {
            let consensus = &checks.consensus;
            let is_current = |id: &u64| consensus.applied_index(*id) > last_index;
            let is_healthy = !checks.is_forming() && self.configured.iter().all(is_current);
            (is_healthy, consensus.leader(), consensus.last_index())
        });
        match step {
            _ if !is_healthy => self.schedule_after(PROBE_MS, FollowUp::Probe { last_index, step }),
            RecoveryStep::IsolateLeader => {
                self.partition(&[leader], Partition::Symmetric, Side::Both, ISOLATION_MS);
                self.schedule_after(COPY_AFTER_MS, FollowUp::CopyDisk(leader));
            }
            // Without a leader to correct it, an old copy would vote with its old log.
            RecoveryStep::PutBack { server, copy } if server != leader => {
                self.crash(server, CrashKind::Process, 100);
                self.server(server).disk = copy;
                self.when_healthy(PROBE_MS, RecoveryStep::Resume);
            }
            RecoveryStep::Wipe { down_ms } => {
                self.empty_disk(down_ms);
                self.when_healthy(down_ms, RecoveryStep::Resume);
            }
            RecoveryStep::DeposeLeader => {
                let frozen_ms = ISOLATION_MS + THAW_AFTER_MS;
                self.pause(leader, frozen_ms);
                self.partition(&[leader], Partition::Symmetric, Side::Both, frozen_ms);
                self.schedule_after(ISOLATION_MS, FollowUp::WipeBeside(leader));
            }
            RecoveryStep::SlowDisks(disks) => self.require_service(disks),
            RecoveryStep::Failover(failover) => self.prepare_failover(failover),
            RecoveryStep::Damage(step) => self.run_damage_step(step),
            RecoveryStep::PutBack { .. } | RecoveryStep::Resume => self.is_suspended = false,
        }
    }

    /// Copies the disk of an isolated leader, and puts the copy back after the server has rejoined.
    pub(super) fn copy_disk(&mut self, server: u64) {
        let copy = self.server(server).disk.copy();
        self.when_healthy(ISOLATION_MS, RecoveryStep::PutBack { server, copy });
    }

    /// Crashes both other servers, and wipes the disk of the one that does not lead. The `deposed`
    /// leader receives none of their messages, so it still leads when it resumes.
    pub(super) fn wipe_beside(&mut self, deposed: u64) {
        let successor = self.recorder.with(|checks| checks.consensus.leader());
        let mut others = self.configured.iter().filter(|id| ![deposed, successor].contains(id));
        if let (Some(&third), None) = (others.next(), others.next()) {
            self.crash(successor, CrashKind::Process, SUCCESSOR_DOWN_MS);
            self.crash(third, CrashKind::Process, 100);
            self.server(third).empty_disk();
        }
        self.when_healthy(SUCCESSOR_DOWN_MS, RecoveryStep::Resume);
    }

    /// Keeps the current state as the backup that later restores use.
    pub(super) fn back_up(&mut self) {
        self.backup = Some(self.recorder.with(|checks| checks.model.state().snapshot()));
    }

    /// Destroys all disks and restores the backup on `server`. The other servers start empty after
    /// `delay_ms`. New clients replace the old ones, whose later writes are lost.
    pub(super) fn restore(&mut self, server: u64, delay_ms: u64) {
        let Some(backup) = self.backup.clone() else { return };
        let mut state = StateMachine::restore(backup.blocks()).expect("the backup is intact");
        for id in self.configured.clone() {
            self.crash(id, CrashKind::Process, if id == server { 100 } else { delay_ms });
            self.server(id).empty_disk();
        }
        (0..self.clients.len()).for_each(|client| self.kill_client(client, true));
        let wall_ms = EPOCH_MS + self.now_ms as i64;
        self.server(server).restore(&state, wall_ms);
        state.begin_history(wall_ms);
        self.recorder.with(|checks| checks.on_restored(state));
    }
}
