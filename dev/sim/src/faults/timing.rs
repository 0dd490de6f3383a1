//! Generates the faults that delay links and servers, and each seed's mix of faults.
//!
//! These faults close no connection and lose no data, so only a timeout can reveal them.

use crate::Random;
use crate::run::{CLIENTS, RunConfig, Scenario};
use crate::world::network::{MAX_ECHO_MS, Obstacle};

/// A fault that makes a link or a server slow.
#[derive(Clone, Debug)]
pub(crate) enum Delay {
    /// Obstructs the links of a server. Afterwards they deliver their bytes a few at a time. With
    /// `resets_clients`, all clients reconnect just as the obstruction begins.
    HoldLinks { links: Links, obstacle: Obstacle, resets_clients: bool, duration_ms: u64 },
    /// Holds the bytes that a client sends, and afterwards delivers them a few at a time.
    HoldClient { client: usize, duration_ms: u64 },
    /// Holds the bytes that the servers send to a client, like [`Delay::HoldClient`].
    HoldReplies { client: usize, duration_ms: u64 },
    /// Limits the rate of the links of a server, and sends that server `writes` values of `bytes`.
    SlowLinks { links: Links, bytes_per_second: usize, writes: u64, bytes: usize },
    /// Holds all traffic between a server with its clients and the other servers, and suspends the
    /// server for the first `pause_ms`. If `echo_ms` is not 0, the server receives
    /// the consensus frames of the preceding `echo_ms` a second time.
    Strand { server: Target, echo_ms: u64, pause_ms: u64, duration_ms: u64 },
    /// Stops the pipeline of a server, as a hung disk does. Its connections keep running.
    Stall { server: Target, duration_ms: u64 },
    /// Cuts the power to the clients of a server, and then suspends the server for `pause_ms`,
    /// `times` times in a row.
    Stutter { server: Target, pause_ms: u64, times: u64 },
}

/// A period in which the disks of all servers are slow.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SlowDisks {
    pub(crate) sync_ms: u64,
    pub(crate) incident: Option<Incident>,
}

/// A further fault during [`SlowDisks`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Incident {
    /// Stops the pipelines of all servers for `duration_ms`.
    Stall {
        duration_ms: u64,
    },
    /// Crashes the leader. With `has_fast_follower`, the disk of one follower is not slow.
    KillLeader {
        has_fast_follower: bool,
    },
    FreezeLeader,
    /// Delays one sync of a follower, and then freezes the leader.
    DelayFollowerAndFreezeLeader,
    /// Delays one sync of every follower.
    DelayFollowers,
    /// Makes one sync of the leader hang.
    HangLeaderDisk,
}

impl SlowDisks {
    /// Returns the first fault of every eighth seed. These seeds take turns with the variants.
    pub(crate) fn of(config: &RunConfig) -> Option<SlowDisks> {
        let RunConfig { seed, scenario, .. } = *config;
        if !matches!(scenario, Scenario::Requests | Scenario::Recipes) || seed % 8 != 4 {
            return None;
        }
        let mut random = Random::new(seed ^ 0x510);
        let kill = |has_fast_follower| Some(Incident::KillLeader { has_fast_follower });
        let (sync_ms, incident) = match seed / 8 % 10 {
            0 => (1000, None),
            1 => (0, Some(Incident::Stall { duration_ms: 4000 })),
            2 => (400, kill(true)),
            3 => (0, kill(false)),
            4 => (300 + random.below(701), kill(false)),
            5 => (400, Some(Incident::FreezeLeader)),
            6 => (0, Some(Incident::DelayFollowerAndFreezeLeader)),
            7 => (0, Some(Incident::DelayFollowers)),
            8 => (400, Some(Incident::HangLeaderDisk)),
            _ => (50 + random.below(951), None),
        };
        Some(SlowDisks { sync_ms, incident })
    }

    pub(crate) fn keeps_leader(self) -> bool {
        matches!(self.incident, None | Some(Incident::Stall { .. }))
    }
}

/// The server that a fault hits.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Target {
    /// The server that leads when the fault is injected.
    Leader,
    /// The follower at this position, modulo the number of followers.
    Follower(u64),
}

/// The links between a server and its peers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Links {
    pub(crate) server: Target,
    /// The only affected peer, or `None` for all peers.
    pub(crate) peer: Option<Target>,
    pub(crate) is_outbound: bool,
    pub(crate) is_inbound: bool,
}

/// The number of kinds that [`delay`] generates.
pub(super) const DELAY_KINDS: usize = 6;

/// The relative frequency of each kind of fault in one run.
///
/// Each seed leaves out about half of the kinds. The others then occur often enough to overlap, and
/// no frequent fault hides the effects of a rare one.
pub(super) struct Mix(Vec<usize>);

impl Mix {
    pub(super) fn new(random: &mut Random, kinds: usize) -> Mix {
        let mut draws = vec![random.below(kinds as u64) as usize];
        for kind in 0..kinds {
            draws.extend(std::iter::repeat_n(kind, *random.pick(&[0, 0, 0, 1, 2, 4])));
        }
        Mix(draws)
    }

    pub(super) fn draw(&self, random: &mut Random) -> usize {
        *random.pick(&self.0)
    }
}

/// Returns a fault of the given kind. `session_ms` is a typical session timeout of the run.
pub(super) fn delay(random: &mut Random, kind: usize, session_ms: u64) -> Delay {
    let (server, duration_ms) = (target(random), 200 + random.below(3 * session_ms));
    match kind {
        // A follower accepts handshakes that it cannot pass on.
        0 if random.one_in(2) => {
            let server = Target::Follower(random.below(4));
            let links = Links { server, peer: None, is_outbound: true, is_inbound: false };
            Delay::HoldLinks { links, obstacle: Obstacle::Stuck, resets_clients: true, duration_ms }
        }
        0 => {
            let obstacle =
                *random.pick(&[Obstacle::Stuck, Obstacle::Stuck, Obstacle::LargePackets]);
            let links = links(random, server);
            Delay::HoldLinks { links, obstacle, resets_clients: false, duration_ms }
        }
        1 => Delay::HoldClient { client: random.below(CLIENTS) as usize, duration_ms },
        2 => {
            // One value takes between 0.2 and 2 seconds to cross a link.
            let bytes_per_second = 100_000 + random.below(100_000) as usize;
            let bytes = bytes_per_second * (2 + random.below(19) as usize) / 10;
            let (links, writes) = (links(random, server), 1 + random.below(8));
            Delay::SlowLinks { links, bytes_per_second, writes, bytes }
        }
        3 => {
            let has_echo = matches!(server, Target::Leader) && !random.one_in(3);
            let echo_ms = if has_echo { 1 + random.below(MAX_ECHO_MS) } else { 0 };
            let pause_ms = random.below(duration_ms) >> random.below(4);
            Delay::Strand { server, echo_ms, pause_ms, duration_ms }
        }
        4 => Delay::Stall { server, duration_ms: 50 + random.below(10_000) },
        _ => {
            let (pause_ms, times) = (300 + random.below(600), 4 + random.below(12));
            Delay::Stutter { server, pause_ms, times }
        }
    }
}

fn target(random: &mut Random) -> Target {
    if random.one_in(2) { Target::Leader } else { Target::Follower(random.below(4)) }
}

fn links(random: &mut Random, server: Target) -> Links {
    let other = match server {
        Target::Leader => Target::Follower(random.below(4)),
        Target::Follower(_) => Target::Leader,
    };
    let peer = random.one_in(2).then_some(other);
    let (is_outbound, is_inbound) = *random.pick(&[(true, false), (false, true), (true, true)]);
    Links { server, peer, is_outbound, is_inbound }
}

/// Returns a fault that makes the requests or the replies of a client late, mostly by less than a
/// session timeout.
pub(super) fn late_client(random: &mut Random) -> Delay {
    let (client, duration_ms) = (random.below(CLIENTS) as usize, 200 + random.below(1800));
    if random.one_in(2) {
        Delay::HoldClient { client, duration_ms }
    } else {
        Delay::HoldReplies { client, duration_ms }
    }
}
