//! Generates the fault schedule. The seed determines every fault and its time before the run
//! starts.

use std::fmt;

use crate::faults::failover::Failover;
use crate::faults::timing::{self, DELAY_KINDS, Delay, Mix, SlowDisks, Target};
use crate::run::{CLIENTS, RunConfig, SPARES, Scenario};
use crate::world::network::{LinkQuality, MAX_ECHO_MS};
use crate::{CrashKind, Random};

/// The client whose worker misbehaves in [`Scenario::Workers`]. The later clients are good workers.
pub(crate) const MISBEHAVING_CLIENT: u64 = 1;

/// The additional time for which the first fault of some seeds runs alone. Further faults would
/// hide an effect that needs a whole session timeout to show.
const UNDISTURBED_MS: u64 = 20_000;

/// A fault that the simulation can inject.
#[derive(Clone, Debug)]
pub(crate) enum Fault {
    /// Temporarily slows down the network and makes it drop, duplicate and reorder frames.
    BadNetwork { quality: LinkQuality, duration_ms: u64 },
    /// Makes a link or a server slow.
    Delay(Delay),
    /// Crashes a server, adds both spare servers meanwhile, and crashes the server again while it
    /// stores those changes.
    KillAtMembership { server: Target, kind: CrashKind, down_ms: u64 },
    /// Isolates `servers` from the rest of the ensemble.
    Partition { servers: Vec<u64>, kind: Partition, clients: Side, duration_ms: u64 },
    /// Crashes a server immediately and restarts it after `down_ms`.
    Kill { server: u64, kind: CrashKind, down_ms: u64 },
    /// Crashes a server in the middle of a future disk operation. `operations` is the number of
    /// disk operations until the crash.
    KillAtWrite { server: u64, operations: u64, kind: CrashKind, down_ms: u64 },
    /// Crashes a server immediately, and then again during recovery. `operations` is the number of
    /// disk operations between the restart and the second crash.
    KillInRecovery { server: u64, operations: u64, kind: CrashKind, down_ms: u64 },
    /// Crashes all servers at the same time.
    PowerCut { kind: CrashKind, down_ms: u64 },
    /// Crashes the leader together with one other server.
    KillLeaderAndOne { kind: CrashKind, down_ms: u64 },
    /// Makes a future disk sync fail. `syncs` is the number of syncs until the failure.
    FailSync { server: u64, syncs: u64 },
    /// Temporarily makes a server's disk run out of space.
    FullDisk { server: u64, duration_ms: u64 },
    /// Temporarily makes every sync on a server's disk take `sync_ms`.
    SlowDisk { server: u64, sync_ms: u64, duration_ms: u64 },
    /// Slows all disks once the ensemble is healthy, and requires that it keeps serving.
    SlowDisks(SlowDisks),
    /// Impairs some disks once the ensemble is healthy, and requires that a majority keeps serving.
    Failover(Failover),
    /// Suspends a server process without notifying it.
    Pause { server: u64, duration_ms: u64 },
    /// Moves a server's wall clock forwards or backwards.
    ClockJump { server: u64, by_ms: i64 },
    /// Shuts a server down gracefully and restarts it after `down_ms`.
    Restart { server: u64, down_ms: u64 },
    /// Adds a server or changes its role with `reconfig`. The server is started if it has never
    /// run.
    Join { server: u64, is_observer: bool },
    /// Changes the membership to `servers` by rewriting the configuration files of those servers. A
    /// rolling restart then applies the change.
    EditConfigs { servers: Vec<u64>, interval_ms: u64 },
    /// Wipes one follower's disk while the other follower is lagging, and crashes the leader.
    EmptyDisk { down_ms: u64 },
    /// Copies the leader's disk while it has uncommitted entries, and later puts the copy back.
    OldCopy,
    /// Injects [`Fault::EmptyDisk`] once the ensemble is healthy.
    Wipe { down_ms: u64 },
    /// Freezes the leader until it is deposed, crashes its successor, and wipes the third disk.
    WipeBesideDeposedLeader,
    /// Damages a file of a server with a bad disk. With `crash`, the server also crashes in that
    /// way and for that many milliseconds.
    Damage { crash: Option<(CrashKind, u64)> },
    /// Cuts off entries that only a bare majority has, and crashes the rest of that majority.
    DamageAtFailover,
    /// Restarts a damaged server that cannot reach any other server.
    DamageAlone,
    /// Deletes the end of the log of a running server whose disk has no room for the repair.
    DamageOnFullDisk,
    /// Detaches the volume of a server, mounts another server's volume over it, or denies access
    /// to it. With `restarts`, the server starts before the fault has ended.
    Volume { server: u64, restarts: bool, duration_ms: u64 },
    /// Takes a backup of the committed state.
    BackUp,
    /// Destroys all disks and restores the last backup on `server`. The other servers start empty
    /// after `delay_ms`.
    Restore { server: u64, delay_ms: u64 },
    /// Removes a server with `reconfig` but leaves its process running.
    Leave { server: u64 },
    /// Kills a client process, or cuts the power to its machine, and starts a replacement.
    KillClient { client: usize, keeps_power: bool },
    /// Suspends a client process without notifying it.
    PauseClient { client: usize, duration_ms: u64 },
    /// Resets a client's connections, which drops any replies in flight.
    ResetClient { client: usize },
}

impl Fault {
    /// Returns `true` if this fault is no reason for an election.
    pub(crate) fn keeps_leader(&self) -> bool {
        match self {
            Fault::SlowDisks(disks) => disks.keeps_leader(),
            Fault::Failover(failover) => failover.keeps_leader(),
            Fault::Delay(
                Delay::SlowLinks { .. } | Delay::HoldClient { .. } | Delay::HoldReplies { .. },
            )
            | Fault::ClockJump { .. }
            | Fault::KillClient { .. }
            | Fault::PauseClient { .. }
            | Fault::ResetClient { .. } => true,
            _ => false,
        }
    }
}

/// The way in which a network partition blocks traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Partition {
    Symmetric,
    /// Blocks traffic in one direction. If `inwards` is `true`, the isolated servers cannot
    /// receive. Otherwise, they cannot send.
    OneWay {
        inwards: bool,
    },
    /// Alternates between partitioned and healed every `interval_ms`.
    Flapping {
        interval_ms: u64,
    },
}

/// The side of a partition that the clients are on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// Clients can reach the servers on both sides.
    Both,
    /// Clients can only reach the servers that are not isolated.
    Others,
    /// Half of the clients are on each side of the partition.
    Split,
}

/// A fault and the virtual time at which it is injected.
#[derive(Clone, Debug)]
pub struct ScheduledFault {
    pub(crate) at_ms: u64,
    pub(crate) fault: Fault,
}

impl fmt::Display for ScheduledFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>6} ms  {:?}", self.at_ms, self.fault)
    }
}

/// Generates the faults of a run.
pub(crate) fn plan(config: &RunConfig) -> Vec<ScheduledFault> {
    let (seed, scenario) = (config.seed, config.scenario);
    let (servers, until_ms) = (config.initial_servers(), config.recovery_from_ms());
    if matches!(scenario, Scenario::Capacity | Scenario::Jobs | Scenario::Drain) && is_calm(seed) {
        return Vec::new();
    }
    let mut random = Random::new(seed ^ 0xfa017);
    // Vary the fault rate, so that some runs are quiet and others have overlapping faults.
    let mut mean_gap_ms = *random.pick(&[1500, 3000, 3000, 6000, 12_000]);
    if scenario == Scenario::Storage {
        mean_gap_ms /= 4;
    }
    if scenario == Scenario::Submits {
        mean_gap_ms = mean_gap_ms.min(6000) / 8;
    }
    if scenario == Scenario::Damage {
        mean_gap_ms = mean_gap_ms.min(6000) / 3;
    }
    if matches!(scenario, Scenario::Lifecycle | Scenario::Recovery) {
        // A configuration change involves several servers. Limit the gap between faults, so that
        // faults stay frequent during the change.
        mean_gap_ms = mean_gap_ms.min(3000);
    }
    let mix = Mix::new(&mut Random::new(seed ^ 0x313), DELAY_KINDS + OTHER_KINDS);
    let mut changes = 0;
    let mut plan = Vec::new();
    let mut at_ms = 1500 + random.below(2000);
    while at_ms < until_ms {
        let fault = match scenario {
            _ if plan.is_empty()
                && let Some(disks) = SlowDisks::of(config) =>
            {
                Fault::SlowDisks(disks)
            }
            // Some effects only show on a healthy ensemble, so the seeds take turns with the kind
            // of the first fault.
            Scenario::Requests | Scenario::Recipes if plan.is_empty() => {
                mixed_fault(&mut random, seed as usize % (DELAY_KINDS + 1), config)
            }
            Scenario::Recipes if random.one_in(2) => client_fault(&mut random),
            Scenario::Requests | Scenario::Recipes => {
                let kind = mix.draw(&mut random);
                mixed_fault(&mut random, kind, config)
            }
            Scenario::Failover => {
                return vec![ScheduledFault { at_ms, fault: Fault::Failover(Failover::of(seed)) }];
            }
            Scenario::Workers => worker_fault(&mut random, servers),
            Scenario::Jobs if random.one_in(3) => cut_off(&mut random),
            Scenario::Capacity | Scenario::Jobs | Scenario::Drain => {
                limit_fault(&mut random, servers)
            }
            Scenario::Submits => submit_fault(&mut random, servers),
            Scenario::Storage => disk_fault(&mut random, 1),
            Scenario::Lifecycle if random.one_in(2) => general_fault(&mut random, servers),
            Scenario::Lifecycle => {
                changes += 1;
                lifecycle_fault(&mut random, seed, servers, changes - 1)
            }
            Scenario::Recovery if plan.is_empty() => Fault::BackUp,
            Scenario::Recovery => recovery_fault(&mut random, servers),
            // A staged fault needs a healthy ensemble, which is rare later in a run.
            Scenario::Damage if plan.is_empty() && seed.is_multiple_of(8) => Fault::DamageAlone,
            Scenario::Damage if plan.is_empty() && seed % 4 == 1 => Fault::DamageAtFailover,
            Scenario::Damage if plan.is_empty() && seed % 8 == 2 => Fault::DamageOnFullDisk,
            Scenario::Damage => damage_fault(&mut random, servers),
        };
        plan.push(ScheduledFault { at_ms, fault });
        at_ms += 1 + random.below(2 * mean_gap_ms);
        if matches!(scenario, Scenario::Requests | Scenario::Recipes)
            && plan.len() == 1
            && seed % 4 == 3
        {
            at_ms += UNDISTURBED_MS;
        }
    }
    plan
}

/// The number of kinds that [`mixed_fault`] generates in addition to the delays.
const OTHER_KINDS: usize = 6;

/// Returns a fault of the given kind.
fn mixed_fault(random: &mut Random, kind: usize, config: &RunConfig) -> Fault {
    match kind.checked_sub(DELAY_KINDS) {
        None => Fault::Delay(timing::delay(random, kind, config.min_session_ms().max(4000))),
        Some(0) => Fault::KillAtMembership {
            server: Target::Follower(random.below(4)),
            kind: crash_kind(random),
            down_ms: 500 + random.below(3000),
        },
        // The other kinds lose no unsynced data on a majority of the servers.
        Some(1) => Fault::PowerCut { kind: crash_kind(random), down_ms: 25 + random.below(1250) },
        Some(_) => general_fault(random, config.initial_servers()),
    }
}

fn client_fault(random: &mut Random) -> Fault {
    let client = random.below(CLIENTS) as usize;
    match random.below(6) {
        0 => Fault::KillClient { client, keeps_power: random.one_in(2) },
        1..=3 => Fault::ResetClient { client },
        // Pauses range from shorter than any session timeout to much longer than all of them.
        _ => Fault::PauseClient { client, duration_ms: 100 + random.below(9000) },
    }
}

/// Returns a fault that leaves a good worker available. Without one, a retry would rightly go back
/// to the worker that has failed it.
fn worker_fault(random: &mut Random, servers: u64) -> Fault {
    if random.one_in(5) {
        let (server, down_ms) = (1 + random.below(servers), 100 + random.below(500));
        return Fault::Kill { server, kind: crash_kind(random), down_ms };
    }
    // The sessions survive this outage, however long it is.
    if random.one_in(6) {
        return Fault::PowerCut { kind: crash_kind(random), down_ms: 500 + random.below(4000) };
    }
    match client_fault(random) {
        Fault::PauseClient { duration_ms, .. } => {
            let client = random.below(MISBEHAVING_CLIENT + 1) as usize;
            Fault::PauseClient { client, duration_ms }
        }
        fault => fault,
    }
}

/// Returns `true` if this seed has no faults in the scenarios `capacity`, `jobs` and `drain`.
pub(crate) fn is_calm(seed: u64) -> bool {
    seed.is_multiple_of(4)
}

/// Returns any fault except a clock jump. A new master needs the servers' clock to tell the age of
/// the stored starts.
fn limit_fault(random: &mut Random, servers: u64) -> Fault {
    match general_fault(random, servers) {
        Fault::ClockJump { .. } => client_fault(random),
        _ if random.one_in(5) => Fault::Delay(timing::late_client(random)),
        _ if random.one_in(2) => client_fault(random),
        fault => fault,
    }
}

/// Returns a fault that keeps the requests or the replies of a worker from arriving, mostly for
/// longer than its session timeout.
fn cut_off(random: &mut Random) -> Fault {
    let (client, duration_ms) = (1 + random.below(CLIENTS - 1) as usize, 1000 + random.below(7000));
    match random.below(3) {
        0 => Fault::Delay(Delay::HoldClient { client, duration_ms }),
        1 => Fault::Delay(Delay::HoldReplies { client, duration_ms }),
        _ => Fault::PauseClient { client, duration_ms },
    }
}

/// Returns a fault that mostly makes a reply late or loses it.
fn submit_fault(random: &mut Random, servers: u64) -> Fault {
    match random.below(20) {
        0 => general_fault(random, servers),
        1 => client_fault(random),
        2 => {
            let (server, by_ms) = (1 + random.below(servers), random.below(20_000) as i64 - 10_000);
            Fault::ClockJump { server, by_ms }
        }
        3..=7 => Fault::Delay(timing::late_client(random)),
        _ => Fault::ResetClient { client: 1 + random.below(CLIENTS - 1) as usize },
    }
}

/// Returns the next operator action. `changes` is the number of earlier changes.
///
/// A run either changes the membership or wipes one disk, but never both. New servers and wiped
/// servers have no data. If a run had both, they could form a majority that cannot reach any server
/// with data.
fn lifecycle_fault(random: &mut Random, seed: u64, servers: u64, changes: u64) -> Fault {
    let interval_ms = 200 + random.below(800);
    let members = match (seed % 2, changes) {
        (1, 0) => return Fault::EmptyDisk { down_ms: 2000 + random.below(4000) },
        (1, _) => (1..=servers).collect(),
        // First add all spare servers, and then remove most of the initial ones.
        (_, 0) => (1..=servers + SPARES).collect(),
        (_, 1) => [1, servers + 1, servers + 2].into(),
        _ => match random.below(4) {
            0 => (1..=servers).collect(),
            1 => (1..=servers + SPARES).collect(),
            2 => (1..=servers + 1).collect(),
            // Replace the last initial server with a spare.
            _ => (1..servers).chain([servers + 1]).collect(),
        },
    };
    Fault::EditConfigs { servers: members, interval_ms }
}

/// Returns a fault that replaces disks, or a general fault that leaves the members and the clocks
/// alone. A restore needs a correct clock.
fn recovery_fault(random: &mut Random, servers: u64) -> Fault {
    match random.below(12) {
        0 => Fault::BackUp,
        1 | 2 => Fault::OldCopy,
        3 if random.one_in(2) => Fault::WipeBesideDeposedLeader,
        3 => Fault::Wipe { down_ms: 2000 + random.below(2000) },
        4..=6 => Fault::Restore { server: 1 + random.below(servers), delay_ms: random.below(3000) },
        _ => match general_fault(random, servers) {
            Fault::Join { .. } | Fault::Leave { .. } | Fault::ClockJump { .. } => Fault::OldCopy,
            fault => fault,
        },
    }
}

/// Returns damage to a file, a fault of a volume, or a general fault that leaves the members alone.
fn damage_fault(random: &mut Random, servers: u64) -> Fault {
    match random.below(38) {
        0 => Fault::DamageAtFailover,
        1 => Fault::DamageAlone,
        2..=10 => Fault::Damage { crash: None },
        11..=19 => Fault::Damage { crash: Some((crash_kind(random), 100 + random.below(1500))) },
        20..=25 => Fault::Volume {
            server: 1 + random.below(servers),
            restarts: random.one_in(3),
            duration_ms: 200 + random.below(3000),
        },
        _ => match general_fault(random, servers) {
            Fault::Join { .. } | Fault::Leave { .. } => Fault::Damage { crash: None },
            fault => fault,
        },
    }
}

fn crash_kind(random: &mut Random) -> CrashKind {
    *random.pick(&[CrashKind::Process, CrashKind::PowerLossAll, CrashKind::PowerLossSome])
}

/// Returns a disk failure, or a crash that happens while `server` is using its disk.
fn disk_fault(random: &mut Random, server: u64) -> Fault {
    let (kind, down_ms) = (crash_kind(random), 50 + random.below(1500));
    match random.below(10) {
        0..=4 => Fault::KillAtWrite { server, operations: 1 + random.below(300), kind, down_ms },
        5..=7 => Fault::KillInRecovery { server, operations: 1 + random.below(12), kind, down_ms },
        8 => Fault::FailSync { server, syncs: 1 + random.below(60) },
        _ => Fault::FullDisk { server, duration_ms: 200 + random.below(2000) },
    }
}

fn general_fault(random: &mut Random, servers: u64) -> Fault {
    // Occasionally include the spare servers, which may have joined by then.
    let server = if random.one_in(6) {
        1 + random.below(servers + SPARES)
    } else {
        1 + random.below(servers)
    };
    let down_ms = 100 + random.below(5000);
    let duration_ms = 200 + random.below(6000);
    match random.below(27) {
        0..=2 => {
            let min_delay = 2 + random.below(20);
            let quality = LinkQuality {
                delay_ms: (min_delay, min_delay + random.below(120)),
                lost: random.below(100),
                duplicated: random.below(60),
                echo_ms: random.below(MAX_ECHO_MS) >> random.below(12),
                reordered: random.below(60),
            };
            Fault::BadNetwork { quality, duration_ms }
        }
        3..=6 => {
            let kind = match random.below(4) {
                0 | 1 => Partition::Symmetric,
                2 => Partition::OneWay { inwards: random.one_in(2) },
                _ => Partition::Flapping { interval_ms: 50 + random.below(1500) },
            };
            let mut isolated = vec![server];
            if servers > 3 && random.one_in(2) {
                isolated.push(1 + server % servers);
            }
            let clients = *random.pick(&[Side::Both, Side::Others, Side::Split]);
            Fault::Partition { servers: isolated, kind, clients, duration_ms }
        }
        7 | 8 => Fault::Kill { server, kind: crash_kind(random), down_ms },
        9 => {
            let operations = 1 + random.below(12);
            Fault::KillInRecovery { server, operations, kind: crash_kind(random), down_ms }
        }
        10..=12 => {
            let operations = 1 + random.below(300);
            Fault::KillAtWrite { server, operations, kind: crash_kind(random), down_ms }
        }
        13 => Fault::PowerCut { kind: crash_kind(random), down_ms: down_ms / 4 },
        14 => Fault::KillLeaderAndOne { kind: crash_kind(random), down_ms: down_ms / 2 },
        15 => Fault::FailSync { server, syncs: 1 + random.below(60) },
        16 => Fault::FullDisk { server, duration_ms },
        17 => Fault::SlowDisk { server, sync_ms: 5 + random.below(200), duration_ms },
        18 | 19 => Fault::Pause { server, duration_ms: 50 + random.below(9000) },
        20 => {
            let by_ms = random.below(7_200_000) as i64 - 3_600_000;
            Fault::ClockJump { server, by_ms }
        }
        21 | 22 => Fault::Restart { server, down_ms: down_ms / 4 },
        23 | 24 => {
            let server = 1 + random.below(servers + SPARES);
            Fault::Join { server, is_observer: random.one_in(4) }
        }
        25 => Fault::Leave { server: 1 + random.below(servers + SPARES) },
        _ => {
            let client = random.below(CLIENTS) as usize;
            Fault::KillClient { client, keeps_power: random.one_in(2) }
        }
    }
}
