//! Injects the scheduled faults and ends the temporary ones when they expire.

use crate::CrashKind;
use crate::faults::schedule::{Fault, Partition, Side};
use crate::faults::timing::{Incident, SlowDisks};
use crate::run::SPARES;
use crate::simulation::Simulation;
use crate::simulation::damage::DamageStep;
use crate::simulation::delays::DelayStep;
use crate::simulation::failover::FailoverStep;
use crate::simulation::recovery::RecoveryStep;
use crate::workload::operator::Reconfiguration;
use crate::world::network::{HostId, LinkQuality};
use crate::world::server::Server;

/// How long a configuration change usually takes to complete after the last server has restarted.
const SETTLED_MS: u64 = 1000;
/// How long newly joined servers are isolated after a configuration change.
const CUT_OFF_MS: u64 = 4000;

/// A delayed action that ends a fault or performs its next step.
pub(super) enum FollowUp {
    Network,
    Partition,
    /// Toggles a flapping partition.
    Flap {
        cuts: Vec<(HostId, HostId)>,
        interval_ms: u64,
        until_ms: u64,
        is_cut: bool,
    },
    FullDisk(u64),
    /// Sets the time that each sync of `server` takes. 0 ends a fault.
    SyncTime {
        server: u64,
        sync_ms: u64,
    },
    SlowDisks(SlowDisks),
    Incident(Incident),
    /// Crashes the successor of this deposed leader, and wipes the disk of the third server.
    WipeBeside(u64),
    /// Isolates the given servers for `CUT_OFF_MS`.
    CutOff(Vec<u64>),
    /// Restarts a server so that it picks up its new configuration.
    Restart(u64),
    /// Restarts `server` with an empty disk and crashes the leader for `down_ms`.
    EmptyDisk {
        server: u64,
        leader: u64,
        down_ms: u64,
    },
    /// Copies the disk of a server.
    CopyDisk(u64),
    Damage(DamageStep),
    Delay(DelayStep),
    Failover(FailoverStep),
    /// Runs `step` if every server has applied an entry after `last_index`.
    Probe {
        last_index: u64,
        step: RecoveryStep,
    },
}

impl Simulation {
    /// Injects the faults and runs the follow-up actions that are due.
    pub(super) fn inject_faults(&mut self) {
        while self.schedule.last().is_some_and(|next| next.at_ms <= self.now_ms) {
            let Some(next) = self.schedule.pop() else { return };
            if !self.is_suspended {
                self.recorder.with(|checks| checks.recipes.handlers.on_fault());
                self.inject(next.fault);
            }
        }
        while self.follow_ups.first_key_value().is_some_and(|((at_ms, _), _)| *at_ms <= self.now_ms)
        {
            let Some((_, follow_up)) = self.follow_ups.pop_first() else { return };
            self.run_follow_up(follow_up);
        }
    }

    pub(super) fn schedule_after(&mut self, after_ms: u64, follow_up: FollowUp) {
        self.follow_ups_created += 1;
        self.follow_ups.insert((self.now_ms + after_ms, self.follow_ups_created), follow_up);
    }

    pub(super) fn server(&mut self, id: u64) -> &mut Server {
        &mut self.servers[id as usize - 1]
    }

    fn inject(&mut self, fault: Fault) {
        self.recorder.with(|checks| checks.consensus.on_fault(fault.keeps_leader()));
        match fault {
            Fault::Delay(delay) => self.inject_delay(delay),
            Fault::KillAtMembership { server, kind, down_ms } => {
                let (id, initial) = (self.resolve(server), self.config.initial_servers());
                self.crash(id, CrashKind::Process, down_ms);
                self.downtimes.insert(id, (down_ms, kind));
                self.server(id).crash_at_membership = Some(kind);
                for server in initial + 1..=initial + SPARES {
                    self.inject(Fault::Join { server, is_observer: false });
                }
            }
            Fault::BadNetwork { quality, duration_ms } => {
                self.network.set_quality(quality);
                self.schedule_after(duration_ms, FollowUp::Network);
            }
            Fault::Partition { servers, kind, clients, duration_ms } => {
                self.partition(&servers, kind, clients, duration_ms);
            }
            Fault::Join { server, is_observer } => {
                let now_ms = self.now_ms;
                let new = self.server(server);
                if !new.was_started() {
                    new.next_start = Some((now_ms, CrashKind::Process));
                }
                self.reconfigure(Reconfiguration::Join { server, is_observer });
            }
            Fault::EditConfigs { servers, interval_ms } => self.edit_configs(servers, interval_ms),
            Fault::EmptyDisk { down_ms } => self.empty_disk(down_ms),
            Fault::OldCopy => self.begin_recovery(RecoveryStep::IsolateLeader),
            Fault::Wipe { down_ms } => self.begin_recovery(RecoveryStep::Wipe { down_ms }),
            Fault::WipeBesideDeposedLeader => self.begin_recovery(RecoveryStep::DeposeLeader),
            Fault::SlowDisks(disks) => self.begin_recovery(RecoveryStep::SlowDisks(disks)),
            Fault::Failover(failover) => self.begin_recovery(RecoveryStep::Failover(failover)),
            Fault::Damage { crash } => self.plan_damage(crash),
            Fault::DamageAtFailover => self.stage_damage(DamageStep::Lag),
            Fault::DamageAlone => self.stage_damage(DamageStep::Isolate),
            Fault::DamageOnFullDisk => self.stage_damage(DamageStep::Fill),
            Fault::Volume { server, restarts, duration_ms } => {
                self.obstruct_volume(server, restarts, duration_ms);
            }
            Fault::BackUp => self.back_up(),
            Fault::Restore { server, delay_ms } => self.restore(server, delay_ms),
            Fault::Leave { server } => self.reconfigure(Reconfiguration::Leave { server }),
            Fault::PowerCut { kind, down_ms } => {
                for id in 1..=self.config.initial_servers() + SPARES {
                    let down_ms = down_ms + self.random.below(300);
                    self.crash(id, kind, down_ms);
                }
            }
            Fault::KillLeaderAndOne { kind, down_ms } => {
                let leader = self.recorder.with(|checks| checks.consensus.leader()).max(1);
                let other = 1 + leader % self.config.initial_servers();
                self.crash(other, kind, down_ms / 8);
                self.crash(leader, kind, down_ms);
            }
            Fault::KillClient { client, keeps_power } => self.kill_client(client, keeps_power),
            Fault::PauseClient { client, duration_ms } => {
                self.clients[client].0.pause(self.now_ms + duration_ms);
            }
            Fault::ResetClient { client } => self.network.reset(self.clients[client].1),
            other => self.inject_into_server(other),
        }
    }

    /// Injects a fault that affects a single server.
    fn inject_into_server(&mut self, fault: Fault) {
        match fault {
            Fault::Kill { server, kind, down_ms } => self.crash(server, kind, down_ms),
            Fault::KillAtWrite { server, operations, kind, down_ms } => {
                self.downtimes.insert(server, (down_ms, kind));
                let server = self.server(server);
                server.planned_crash = Some(kind);
                server.disk.crash_after(operations);
            }
            Fault::KillInRecovery { server, operations, kind, down_ms } => {
                self.crash(server, kind, down_ms);
                self.downtimes.insert(server, (down_ms, kind));
                self.server(server).crash_in_recovery = Some((operations, kind));
            }
            Fault::FailSync { server, syncs } => self.server(server).disk.fail_sync_after(syncs),
            Fault::FullDisk { server, duration_ms } => {
                self.server(server).disk.set_full(true);
                self.schedule_after(duration_ms, FollowUp::FullDisk(server));
            }
            Fault::SlowDisk { server, sync_ms, duration_ms } => {
                self.server(server).disk.set_sync_ms(sync_ms);
                self.schedule_after(duration_ms, FollowUp::SyncTime { server, sync_ms: 0 });
            }
            Fault::Pause { server, duration_ms } => self.pause(server, duration_ms),
            Fault::ClockJump { server, by_ms } => self.server(server).clock_skew_ms += by_ms,
            Fault::Restart { server, down_ms } => {
                self.downtimes.insert(server, (down_ms, CrashKind::Process));
                self.server(server).stop();
            }
            _ => {}
        }
    }

    /// Suspends the process of a server, if it is running. The pause ends with the other faults.
    pub(super) fn pause(&mut self, server: u64, duration_ms: u64) {
        let until_ms = (self.now_ms + duration_ms).min(self.config.recovery_from_ms());
        if let Some(actor) = &mut self.server(server).actor {
            actor.pause(until_ms);
        }
    }

    /// Returns `true` if every configured member has reported some applied state.
    fn all_have_data(&self) -> bool {
        self.recorder
            .with(|checks| self.configured.iter().all(|id| checks.consensus.applied_index(*id) > 0))
    }

    /// Rewrites the configuration files of `servers` and schedules a rolling restart.
    fn edit_configs(&mut self, servers: Vec<u64>, interval_ms: u64) {
        let is_new =
            |id: &&u64| self.recorder.with(|checks| checks.consensus.applied_index(**id) == 0);
        // Skip the change if the new servers would form a majority. New servers have no data, and a
        // partition could separate them from every server that does.
        if !self.all_have_data() || servers.iter().filter(is_new).count() * 2 > servers.len() {
            return;
        }
        // The change can only take effect if the new member list includes a majority of the current
        // voters.
        let includes_majority = |voters: &[u64]| {
            voters.iter().filter(|id| servers.contains(id)).count() * 2 > voters.len()
        };
        let takes_effect = includes_majority(&self.configured);
        // This edit may overwrite the previous one before that takes effect. Skip it if the final
        // membership would depend on that race, since either outcome would be correct.
        let members = self.recorder.with(|checks| checks.model.state().configuration().members);
        let members: Vec<u64> = members.into_keys().collect();
        if !members.is_empty() && includes_majority(&members) != takes_effect {
            return;
        }
        for (position, id) in (1..).zip(&servers) {
            self.server(*id).set_members(&servers);
            self.schedule_after(position * interval_ms, FollowUp::Restart(*id));
        }
        // Isolate the added servers after the restarts. This tests that servers do not take the
        // membership from their own configuration files. If they did, each side of the partition
        // would form a majority.
        let initial_servers = self.config.initial_servers();
        let joined = servers.iter().copied().filter(|id| *id > initial_servers).collect();
        let last = servers.len() as u64 * interval_ms;
        self.schedule_after(last + SETTLED_MS, FollowUp::CutOff(joined));
        if takes_effect {
            self.configured = servers;
        }
    }

    /// Makes one follower lag, then wipes the other follower's disk and crashes the leader. The
    /// next leader must still have the entries that the lagging follower missed.
    pub(super) fn empty_disk(&mut self, down_ms: u64) {
        const BEHIND_MS: u64 = 1500;
        let leader = self.recorder.with(|checks| checks.consensus.leader());
        let others: Vec<u64> = self.configured.iter().copied().filter(|id| *id != leader).collect();
        if !self.all_have_data() || others.len() != 2 {
            return;
        }
        self.partition(&others[..1], Partition::Symmetric, Side::Others, BEHIND_MS);
        let server = others[1];
        self.schedule_after(BEHIND_MS, FollowUp::EmptyDisk { server, leader, down_ms });
    }

    /// Restarts a server gracefully, or starts it if it has never run.
    fn restart(&mut self, id: u64) {
        let now_ms = self.now_ms;
        if self.server(id).was_started() {
            self.inject_into_server(Fault::Restart { server: id, down_ms: 100 })
        } else {
            self.server(id).next_start = Some((now_ms, CrashKind::Process));
        }
    }

    fn reconfigure(&mut self, change: Reconfiguration) {
        let _ = self.reconfigurations.send(change);
    }

    /// Crashes a server immediately and schedules its restart after `down_ms`.
    pub(super) fn crash(&mut self, id: u64, kind: CrashKind, down_ms: u64) {
        let now_ms = self.now_ms;
        let Some(server) = self.servers.get_mut(id as usize - 1) else { return };
        if !server.was_started() {
            return;
        }
        if server.is_up() {
            server.crash(kind);
            self.crashes += 1;
        }
        server.next_start = Some((now_ms + down_ms, kind));
    }

    /// Kills and replaces the processes that a job has crashed.
    pub(super) fn kill_crashed_workers(&mut self) {
        for host in self.recorder.with(|checks| std::mem::take(&mut checks.recipes.workers.crashed))
        {
            self.kill_client_on(host, true);
        }
    }

    /// Kills and replaces the client process on `host`, if there is one.
    pub(super) fn kill_client_on(&mut self, host: HostId, keeps_power: bool) {
        if let Some(client) = self.clients.iter().position(|(_, id)| *id == host) {
            self.kill_client(client, keeps_power);
        }
    }

    pub(super) fn kill_client(&mut self, client: usize, keeps_power: bool) {
        let next = self.start_client(client as u64);
        let (actor, host) = std::mem::replace(&mut self.clients[client], next);
        if keeps_power {
            drop(actor);
            self.network.process_ended(host);
        } else {
            self.network.power_lost(host);
            drop(actor);
        }
    }

    pub(super) fn partition(
        &mut self,
        servers: &[u64],
        kind: Partition,
        clients: Side,
        duration_ms: u64,
    ) {
        let all = self.servers.iter().map(|server| server.id as HostId);
        let (mut isolated, mut others): (Vec<HostId>, Vec<HostId>) =
            all.partition(|id| servers.contains(&u64::from(*id)));
        for (at, (_, client)) in self.clients.iter().enumerate() {
            match clients {
                Side::Both => {}
                Side::Split if at % 2 == 0 => isolated.push(*client),
                Side::Others | Side::Split => others.push(*client),
            }
        }
        let mut cuts = Vec::new();
        for cut_off in &isolated {
            for other in &others {
                if kind != (Partition::OneWay { inwards: true }) {
                    cuts.push((*cut_off, *other));
                }
                if kind != (Partition::OneWay { inwards: false }) {
                    cuts.push((*other, *cut_off));
                }
            }
        }
        cuts.iter().for_each(|(from, to)| self.network.cut(*from, *to));
        match kind {
            Partition::Flapping { interval_ms } => {
                let until_ms = self.now_ms + duration_ms;
                self.schedule_after(
                    interval_ms,
                    FollowUp::Flap { cuts, interval_ms, until_ms, is_cut: true },
                );
            }
            _ => self.schedule_after(duration_ms, FollowUp::Partition),
        }
    }

    fn run_follow_up(&mut self, follow_up: FollowUp) {
        match follow_up {
            FollowUp::Network => self.network.set_quality(LinkQuality::GOOD),
            FollowUp::Partition => self.network.heal(),
            FollowUp::Flap { interval_ms, until_ms, is_cut, cuts } => {
                if is_cut {
                    self.network.heal();
                } else {
                    cuts.iter().for_each(|(from, to)| self.network.cut(*from, *to));
                }
                if self.now_ms < until_ms || !is_cut {
                    let is_cut = !is_cut;
                    self.schedule_after(
                        interval_ms,
                        FollowUp::Flap { cuts, interval_ms, until_ms, is_cut },
                    );
                }
            }
            FollowUp::FullDisk(id) => self.server(id).disk.set_full(false),
            FollowUp::SyncTime { server, sync_ms } => self.server(server).disk.set_sync_ms(sync_ms),
            FollowUp::SlowDisks(disks) => self.slow_disks(disks),
            FollowUp::Incident(incident) => self.inject_incident(incident),
            FollowUp::WipeBeside(deposed) => self.wipe_beside(deposed),
            FollowUp::CutOff(servers) => {
                self.partition(&servers, Partition::Symmetric, Side::Both, CUT_OFF_MS);
            }
            FollowUp::Restart(id) => self.restart(id),
            FollowUp::CopyDisk(server) => self.copy_disk(server),
            FollowUp::Damage(step) => self.run_damage_step(step),
            FollowUp::Delay(step) => self.run_delay_step(step),
            FollowUp::Failover(step) => self.run_failover_step(step),
            FollowUp::Probe { last_index, step } => self.probe(last_index, step),
            FollowUp::EmptyDisk { server, leader, down_ms } => {
                self.crash(leader, CrashKind::Process, down_ms);
                self.crash(server, CrashKind::Process, 100);
                self.server(server).empty_disk();
            }
        }
    }

    /// Ends all network and disk faults immediately. Servers that are down restart as scheduled.
    pub(super) fn end_faults(&mut self) {
        self.network.set_quality(LinkQuality::GOOD);
        self.network.heal();
        self.network.remove_obstacles();
        self.planned_damage.clear();
        // Complete any rolling restart that is in progress.
        for (_, follow_up) in std::mem::take(&mut self.follow_ups) {
            if let FollowUp::Restart(id) = follow_up {
                self.restart(id);
            }
        }
        for server in &mut self.servers {
            server.disk.end_faults();
            server.mount.end_faults();
            server.cancel_planned_crashes();
        }
    }
}
