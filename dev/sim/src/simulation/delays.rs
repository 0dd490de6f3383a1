//! Injects the faults that delay links and servers, and tells the checks how much of the elapsed
//! time the ensemble was able to use.

use crate::faults::timing::{Delay, Links, Target};
use crate::run::Scenario;
use crate::simulation::injection::FollowUp;
use crate::simulation::{OPERATOR, Simulation};
use crate::workload::probes;
use crate::world::network::{Host, HostId, LinkQuality, Obstacle};

/// The interval at which the sessions are checked for being overdue.
pub(super) const REVIEW_MS: u64 = 100;
/// The longest time for which a released link delivers its bytes a few at a time.
const MAX_TRICKLE_MS: u64 = 2000;
/// The time between the end of one pause of [`Delay::Stutter`] and the start of the next.
const STUTTER_GAP_MS: u64 = 1500;
/// The longest standstill of a server after which it must not restart a session's timeout.
const SHORT_STALL_MS: u64 = 1000;
/// The longest time without a commit in which every server is certain to keep its lease.
const SHORT_OUTAGE_MS: u64 = 1500;
/// The longest sync with which a server keeps its lease beside faster servers.
const SHORT_SYNC_MS: u64 = 750;

/// The state of the ensemble at the last review of the sessions.
#[derive(Default)]
pub(super) struct Review {
    last_index: u64,
    /// The time since `last_index` has changed.
    unchanged_ms: u64,
    membership_changes: u64,
}

/// Directions between hosts, each as `(from, to)`.
type Directions = Vec<(HostId, HostId)>;

/// The next step of a [`Delay`].
pub(super) enum DelayStep {
    Trickle(Directions),
    Clear(Directions),
    Strand { server: u64, pause_ms: u64, duration_ms: u64 },
    Pause { server: u64, duration_ms: u64 },
}

impl Simulation {
    pub(super) fn inject_delay(&mut self, delay: Delay) {
        match delay {
            Delay::HoldLinks { links, obstacle, resets_clients, duration_ms } => {
                self.hold(self.directions(links), obstacle, duration_ms);
                if resets_clients {
                    self.clients.iter().for_each(|(_, host)| self.network.reset(*host));
                }
            }
            Delay::HoldClient { client, duration_ms } => {
                let from = self.clients[client].1;
                let directions = self.server_hosts().map(|to| (from, to)).collect();
                self.hold(directions, Obstacle::Stuck, duration_ms);
            }
            Delay::HoldReplies { client, duration_ms } => {
                let to = self.clients[client].1;
                let directions = self.server_hosts().map(|from| (from, to)).collect();
                self.hold(directions, Obstacle::Stuck, duration_ms);
            }
            Delay::SlowLinks { links, bytes_per_second, writes, bytes } => {
                let (directions, server) = (self.directions(links), self.resolve(links.server));
                self.network.obstruct(&directions, Some(Obstacle::Rate(bytes_per_second)));
                let host = Host { network: self.network.clone(), id: OPERATOR };
                self.operator.spawn(probes::write_bulk(host, server, writes, bytes));
                let duration_ms = 1000 + writes * (1000 * bytes / bytes_per_second) as u64;
                self.continue_after(duration_ms, DelayStep::Clear(directions));
            }
            Delay::Strand { server, echo_ms, pause_ms, duration_ms } => {
                if echo_ms > 0 {
                    let quality = LinkQuality { duplicated: 1000, echo_ms, ..LinkQuality::GOOD };
                    self.network.set_quality(quality);
                    self.schedule_after(echo_ms, FollowUp::Network);
                }
                let server = self.resolve(server);
                self.continue_after(echo_ms, DelayStep::Strand { server, pause_ms, duration_ms });
            }
            Delay::Stall { server, duration_ms } => {
                let (server, until_ms) = (self.resolve(server), self.now_ms + duration_ms);
                self.server(server).stall(until_ms);
            }
            Delay::Stutter { server, pause_ms: duration_ms, times } => {
                let server = self.resolve(server);
                for host in self.network.clients_of(server as HostId) {
                    self.kill_client_on(host, false);
                }
                for time in 0..times {
                    let after_ms = time * (duration_ms + STUTTER_GAP_MS);
                    self.continue_after(after_ms, DelayStep::Pause { server, duration_ms });
                }
            }
        }
    }

    pub(super) fn run_delay_step(&mut self, step: DelayStep) {
        match step {
            DelayStep::Trickle(directions) => {
                self.network.obstruct(&directions, Some(Obstacle::Trickle));
                let duration_ms = self.random.below(MAX_TRICKLE_MS);
                self.continue_after(duration_ms, DelayStep::Clear(directions));
            }
            DelayStep::Clear(directions) => self.network.obstruct(&directions, None),
            DelayStep::Strand { server, pause_ms, duration_ms } => {
                let mut stranded = self.network.clients_of(server as HostId);
                stranded.retain(|host| *host != OPERATOR);
                stranded.push(server as HostId);
                let others = self.server_hosts().filter(|host| u64::from(*host) != server);
                let pairs = others.flat_map(|other| stranded.iter().map(move |own| (*own, other)));
                let directions = pairs.flat_map(|(a, b)| [(a, b), (b, a)]).collect();
                self.hold(directions, Obstacle::Stuck, duration_ms);
                self.network.discard_echoes(server as HostId);
                self.pause(server, pause_ms);
            }
            DelayStep::Pause { server, duration_ms } => self.pause(server, duration_ms),
        }
    }

    fn continue_after(&mut self, after_ms: u64, step: DelayStep) {
        self.schedule_after(after_ms, FollowUp::Delay(step));
    }

    fn hold(&mut self, directions: Directions, obstacle: Obstacle, duration_ms: u64) {
        self.network.obstruct(&directions, Some(obstacle));
        self.continue_after(duration_ms, DelayStep::Trickle(directions));
    }

    fn server_hosts(&self) -> impl Iterator<Item = HostId> + use<> {
        1..=self.servers.len() as HostId
    }

    /// Returns the ID of the server that `target` refers to now.
    pub(super) fn resolve(&self, target: Target) -> u64 {
        let leader = self.recorder.with(|checks| checks.consensus.leader()).max(1);
        let followers: Vec<u64> =
            (1..=self.config.initial_servers()).filter(|id| *id != leader).collect();
        match target {
            Target::Follower(at) if !followers.is_empty() => {
                followers[at as usize % followers.len()]
            }
            _ => leader,
        }
    }

    fn directions(&self, links: Links) -> Directions {
        let server = self.resolve(links.server) as HostId;
        let only = links.peer.map(|peer| self.resolve(peer) as HostId);
        let is_peer = |host: &HostId| *host != server && only.is_none_or(|only| only == *host);
        let both = |peer| [(links.is_outbound, (server, peer)), (links.is_inbound, (peer, server))];
        let all = self.server_hosts().filter(is_peer).flat_map(both);
        all.filter_map(|(is_affected, direction)| is_affected.then_some(direction)).collect()
    }

    /// Checks that no session is overdue. Call this every [`REVIEW_MS`].
    ///
    /// A session's idle time only grows while the ensemble commits entries and no server stands
    /// still. It starts again after anything that may have kept the client from its server.
    /// A short election is not among those.
    pub(super) fn review_sessions(&mut self) -> Result<(), String> {
        let standstill_ms = self.servers.iter().map(|it| it.standstill_ms(self.now_ms)).max();
        let standstill_ms = standstill_ms.unwrap_or_default();
        let is_obstructed = self.network.is_obstructed();
        // A server adds its time without a lease to the timeouts. Only the bound on a session's
        // total silence applies then.
        let bounds_silence = self.config.scenario == Scenario::Failover;
        let may_lack_lease = bounds_silence
            && self.servers.iter().any(|server| server.disk.next_sync_ms() > SHORT_SYNC_MS);
        self.recorder.with(|checks| {
            if bounds_silence {
                checks.sessions.add_silence(REVIEW_MS)?;
            }
            let (last_index, membership_changes) =
                (checks.consensus.last_index(), checks.membership_changes);
            let has_committed = last_index != self.review.last_index;
            let unchanged_ms = if has_committed { 0 } else { self.review.unchanged_ms + REVIEW_MS };
            let review = Review { last_index, unchanged_ms, membership_changes };
            let previous = std::mem::replace(&mut self.review, review);
            if is_obstructed
                || may_lack_lease
                || standstill_ms > SHORT_STALL_MS
                || unchanged_ms > SHORT_OUTAGE_MS
                || membership_changes != previous.membership_changes
            {
                checks.sessions.on_outage();
            } else if standstill_ms == 0 && has_committed {
                checks.sessions.add_idle_time(REVIEW_MS)?;
            }
            Ok(())
        })
    }
}
