//! An in-memory network with delays, partitions and frame loss.
//!
//! Bytes arrive after a delay, in the order in which they were written to the connection. If a
//! direction is cut, its bytes are held until the partition heals, which mimics TCP retransmission.
//! A server's connection to a peer fails instead if only its own direction stays cut. An
//! [`Obstacle`] delays bytes for any time and never fails a connection. Consensus frames between
//! servers may also be dropped, duplicated or reordered. All other traffic is reliable.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::future::poll_fn;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

mod pipe;
mod socket;

use pipe::Pipe;
pub(crate) use pipe::{LinkQuality, MAX_ECHO_MS, Obstacle};
pub(crate) use socket::{Host, Listener, Socket};

use crate::Random;
use crate::checks::recorder::Recorder;

/// The maximum number of unread bytes in one direction of a connection. Further writes block.
const WINDOW: usize = 256 << 10;
/// The time after which the kernel fails a server's connection to a peer if sent data has not been
/// acknowledged. This only applies to a cut, because a proxy acknowledges the data that it holds.
const ACK_TIMEOUT_MS: u64 = 1_000;
/// The port on which servers accept connections from their peers.
pub(crate) const PEER_PORT: u16 = 2888;

/// The ID of a simulated machine. Server IDs start at 1, and client IDs are above 100.
pub(crate) type HostId = u16;

/// A handle to the simulated network. Clones refer to the same network.
#[derive(Clone)]
pub(crate) struct Network(Arc<Mutex<Inner>>);

struct Inner {
    now_ms: u64,
    random: Random,
    quality: LinkQuality,
    /// The `(from, to)` directions in which traffic is blocked.
    cuts: BTreeSet<(HostId, HostId)>,
    /// The obstacle in each `(from, to)` direction that has one.
    obstacles: BTreeMap<(HostId, HostId), Obstacle>,
    /// The hosts that have lost power. Their connections stay half-open.
    unpowered: BTreeSet<HostId>,
    listeners: BTreeMap<(HostId, u16), AcceptQueue>,
    connecting: VecDeque<ConnectAttempt>,
    connections: BTreeMap<u64, Connection>,
    /// The ID of the most recently established connection.
    last_id: u64,
    recorder: Recorder,
}

#[derive(Default)]
struct AcceptQueue {
    queue: VecDeque<(u64, HostId)>,
    waker: Option<Waker>,
}

/// A connection attempt that has not completed yet.
struct ConnectAttempt {
    due_ms: u64,
    from: HostId,
    to: (HostId, u16),
    outcome: Arc<Mutex<ConnectResult>>,
}

#[derive(Default)]
struct ConnectResult {
    result: Option<io::Result<u64>>,
    waker: Option<Waker>,
}

struct Connection {
    /// The connecting host followed by the accepting host. A `side` is an index into this array.
    hosts: [HostId; 2],
    port: u16,
    /// The outgoing data of each side.
    pipes: [Pipe; 2],
    is_reset: bool,
    /// The side of the connection whose host lost power. That host has no record of this
    /// connection.
    half_open: Option<usize>,
    /// The number of sockets of this connection that are still open.
    sockets: u8,
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Network")
    }
}

impl Network {
    pub(crate) fn new(seed: u64, recorder: Recorder) -> Network {
        Network(Arc::new(Mutex::new(Inner {
            now_ms: 0,
            random: Random::new(seed),
            quality: LinkQuality::GOOD,
            cuts: BTreeSet::new(),
            obstacles: BTreeMap::new(),
            unpowered: BTreeSet::new(),
            listeners: BTreeMap::new(),
            connecting: VecDeque::new(),
            connections: BTreeMap::new(),
            last_id: 0,
            recorder,
        })))
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the virtual time since the start of the run, in milliseconds.
    pub(crate) fn now_ms(&self) -> u64 {
        self.inner().now_ms
    }

    /// Resets all connections of `host` and discards the data in flight. Its listeners stay open.
    pub(crate) fn reset(&self, host: HostId) {
        let mut inner = self.inner();
        for connection in inner.connections.values_mut() {
            if connection.hosts.contains(&host) {
                connection.reset();
            }
        }
    }

    pub(crate) fn recorder(&self) -> Recorder {
        self.inner().recorder.clone()
    }

    pub(crate) fn set_quality(&self, quality: LinkQuality) {
        self.inner().quality = quality;
    }

    /// Blocks all traffic from `from` to `to`. The opposite direction is not affected.
    pub(crate) fn cut(&self, from: HostId, to: HostId) {
        self.inner().cuts.insert((from, to));
    }

    /// Sets or removes the obstacle in each of the `(from, to)` directions.
    pub(crate) fn obstruct(&self, directions: &[(HostId, HostId)], obstacle: Option<Obstacle>) {
        let obstacles = &mut self.inner().obstacles;
        obstacles.retain(|direction, _| !directions.contains(direction));
        obstacles.extend(directions.iter().filter_map(|direction| Some((*direction, obstacle?))));
    }

    /// Discards the duplicates of the frames that `host` has sent.
    pub(crate) fn discard_echoes(&self, host: HostId) {
        let mut inner = self.inner();
        let outgoing = inner.connections.values_mut().filter(|it| it.hosts[0] == host);
        outgoing.for_each(|connection| connection.pipes[0].echoes.clear());
    }

    pub(crate) fn remove_obstacles(&self) {
        self.inner().obstacles.clear();
    }

    /// Returns `true` if any link is cut, obstructed or of bad quality.
    pub(crate) fn is_obstructed(&self) -> bool {
        let inner = self.inner();
        !inner.cuts.is_empty() || !inner.obstacles.is_empty() || inner.quality != LinkQuality::GOOD
    }

    /// Returns the hosts that are connected to the client port of `server`.
    pub(crate) fn clients_of(&self, server: HostId) -> Vec<HostId> {
        let inner = self.inner();
        let is_client = |it: &&Connection| it.hosts[1] == server && it.port != PEER_PORT;
        inner.connections.values().filter(is_client).map(|it| it.hosts[0]).collect()
    }

    /// Removes all partitions. Each connection that was affected is reset with a probability of
    /// 50%.
    pub(crate) fn heal(&self) {
        let mut inner = self.inner();
        let cuts = std::mem::take(&mut inner.cuts);
        let Inner { connections, random, .. } = &mut *inner;
        for connection in connections.values_mut() {
            let [a, b] = connection.hosts;
            if (cuts.contains(&(a, b)) || cuts.contains(&(b, a))) && random.one_in(2) {
                connection.reset();
            }
        }
    }

    /// Cuts the power to `host`, which leaves its connections half-open.
    ///
    /// A peer does not notice the failure until it sends data after `host` is back up. The
    /// connection is then reset, because `host` has no record of it.
    pub(crate) fn power_lost(&self, host: HostId) {
        let mut inner = self.inner();
        inner.listeners.retain(|(at, _), _| *at != host);
        inner.unpowered.insert(host);
        for connection in inner.connections.values_mut() {
            if let Some(side) = connection.hosts.iter().position(|at| *at == host) {
                connection.half_open = Some(side);
            }
        }
    }

    /// Restores the power to `host`.
    pub(crate) fn power_restored(&self, host: HostId) {
        self.inner().unpowered.remove(&host);
    }

    /// Closes the listeners and resets the connections of a host whose process has exited.
    pub(crate) fn process_ended(&self, host: HostId) {
        self.inner().listeners.retain(|(at, _), _| *at != host);
        self.reset(host);
    }

    /// Advances the network to `now_ms`, delivering the data and completing the connections that
    /// are due.
    pub(crate) fn step(&self, now_ms: u64) {
        let mut inner = self.inner();
        let Inner { connections, cuts, obstacles, unpowered, random, .. } = &mut *inner;
        for connection in connections.values_mut() {
            let [a, b] = connection.hosts;
            if let Some(side) = connection.half_open {
                let is_cut = cuts.contains(&(a, b)) || cuts.contains(&(b, a));
                let peer_has_sent = !connection.pipes[1 - side].in_flight.is_empty();
                if peer_has_sent && !is_cut && !unpowered.contains(&connection.hosts[side]) {
                    connection.reset();
                }
                continue;
            }
            // If both directions are cut, we keep the bytes, so that very old frames still arrive.
            let is_one_way = cuts.contains(&(a, b)) && !cuts.contains(&(b, a));
            let oldest = connection.pipes[0].in_flight.front();
            if is_one_way
                && connection.port == PEER_PORT
                && oldest.is_some_and(|(due_ms, _)| due_ms + ACK_TIMEOUT_MS <= now_ms)
            {
                connection.reset();
            }
            for (pipe, direction) in connection.pipes.iter_mut().zip([(a, b), (b, a)]) {
                let obstacle = if cuts.contains(&direction) {
                    Some(Obstacle::Stuck)
                } else {
                    obstacles.get(&direction).copied()
                };
                pipe.deliver(now_ms, obstacle, random);
            }
        }
        inner.connections.retain(|_, connection| connection.sockets > 0);
        inner.now_ms = now_ms;
        inner.finish_connecting();
    }

    async fn connect(&self, from: HostId, address: &str) -> io::Result<Socket> {
        let to = parse(address)?;
        let outcome = Arc::new(Mutex::new(ConnectResult::default()));
        {
            let mut inner = self.inner();
            let due_ms = inner.now_ms + inner.delay() * 2;
            let attempt = ConnectAttempt { due_ms, from, to, outcome: outcome.clone() };
            inner.connecting.push_back(attempt);
        }
        let id = poll_fn(|context| {
            let mut outcome = outcome.lock().unwrap_or_else(PoisonError::into_inner);
            match outcome.result.take() {
                Some(result) => Poll::Ready(result),
                None => {
                    outcome.waker = Some(context.waker().clone());
                    Poll::Pending
                }
            }
        });
        Ok(Socket { network: self.clone(), id: id.await?, side: 0, disk: None })
    }

    fn listen(&self, host: HostId, address: &str) -> io::Result<Listener> {
        let at = parse(address)?;
        let mut inner = self.inner();
        if at.0 != host || inner.listeners.contains_key(&at) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        inner.listeners.insert(at, AcceptQueue::default());
        Ok(Listener { network: self.clone(), at, disk: None })
    }
}

/// Parses a simulated address. For example, `n3:2181` is port 2181 on host 3.
fn parse(address: &str) -> io::Result<(HostId, u16)> {
    let parsed = address.strip_prefix('n').and_then(|rest| rest.split_once(':'));
    let parsed = parsed.and_then(|(host, port)| Some((host.parse().ok()?, port.parse().ok()?)));
    parsed.ok_or_else(|| io::Error::other(format!("invalid address {address}, expected nID:PORT")))
}

impl Inner {
    fn delay(&mut self) -> u64 {
        let (min, max) = self.quality.delay_ms;
        min + self.random.below(max - min + 1)
    }

    fn finish_connecting(&mut self) {
        for _ in 0..self.connecting.len() {
            let Some(attempt) = self.connecting.pop_front() else { return };
            let (from, (host, port)) = (attempt.from, attempt.to);
            let is_cut = self.cuts.contains(&(from, host)) || self.cuts.contains(&(host, from));
            if Arc::strong_count(&attempt.outcome) == 1 {
                continue;
            }
            if attempt.due_ms > self.now_ms || is_cut || self.unpowered.contains(&host) {
                self.connecting.push_back(attempt);
                continue;
            }
            let result = match self.listeners.get_mut(&attempt.to) {
                None => Err(io::ErrorKind::ConnectionRefused.into()),
                Some(waiting) => {
                    self.last_id += 1;
                    waiting.queue.push_back((self.last_id, from));
                    waiting.waker.take().into_iter().for_each(Waker::wake);
                    let connection = Connection {
                        hosts: [from, host],
                        port,
                        pipes: Default::default(),
                        is_reset: false,
                        half_open: None,
                        sockets: 2,
                    };
                    self.connections.insert(self.last_id, connection);
                    Ok(self.last_id)
                }
            };
            let mut outcome = attempt.outcome.lock().unwrap_or_else(PoisonError::into_inner);
            outcome.result = Some(result);
            outcome.waker.take().into_iter().for_each(Waker::wake);
        }
    }

    /// Sends `bytes` as if they were written `late_ms` from now.
    fn write(&mut self, id: u64, side: usize, bytes: &[u8], late_ms: u64) -> io::Result<usize> {
        let now_ms = self.now_ms;
        let delay = late_ms + self.delay();
        let Some(connection) = self.connections.get_mut(&id) else {
            return Err(reset_by_peer());
        };
        if connection.is_reset {
            return Err(reset_by_peer());
        }
        let pipe = &mut connection.pipes[side];
        let capacity = WINDOW.saturating_sub(pipe.unread);
        if capacity == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let accepted = bytes.len().min(capacity);
        let bytes = &bytes[..accepted];
        pipe.last_due_ms = pipe.last_due_ms.max(now_ms + delay);
        if connection.port != PEER_PORT || side == 1 {
            pipe.push(bytes.to_vec());
            if side == 0 {
                self.recorder.on_sent(id, now_ms, bytes);
            }
            return Ok(accepted);
        }
        pipe.relay(bytes, self.quality, &mut self.random);
        Ok(accepted)
    }

    fn read(&mut self, id: u64, side: usize, capacity: usize) -> io::Result<Vec<u8>> {
        let Some(connection) = self.connections.get_mut(&id) else {
            return Err(reset_by_peer());
        };
        let pipe = &mut connection.pipes[1 - side];
        if !pipe.arrived.is_empty() {
            let chunk = pipe.arrived.split_to(pipe.arrived.len().min(capacity)).to_vec();
            pipe.unread = pipe.unread.saturating_sub(chunk.len());
            pipe.writer.take().into_iter().for_each(Waker::wake);
            match side {
                _ if connection.port == PEER_PORT => {}
                0 => self.recorder.on_received(id, self.now_ms, &chunk),
                _ => self.recorder.on_read_by_server(connection.hosts[1], id, self.now_ms),
            }
            return Ok(chunk);
        }
        if connection.is_reset {
            return Err(reset_by_peer());
        }
        if pipe.is_closed { Ok(Vec::new()) } else { Err(io::ErrorKind::WouldBlock.into()) }
    }
}

fn reset_by_peer() -> io::Error {
    io::ErrorKind::ConnectionReset.into()
}

impl Connection {
    fn reset(&mut self) {
        self.is_reset = true;
        self.pipes.iter_mut().for_each(Pipe::reset);
    }
}
