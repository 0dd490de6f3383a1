//! An in-memory network with delays, partitions and frame loss.
//!
//! Bytes arrive after a delay, in the order in which they were written to the connection. If a
//! direction is cut, its bytes are held until the partition heals, which mimics TCP retransmission.
//! A server's connection to a peer fails instead if only its own direction stays cut. Consensus
//! frames between servers may also be dropped, duplicated or reordered. All other traffic is
//! reliable.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::future::poll_fn;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

use bytes::BytesMut;
use pinfold_server::simulation::HELLO_BYTES;

mod socket;

use crate::Random;
use crate::checks::recorder::Recorder;
pub(crate) use socket::{Host, Listener, Socket};

/// The maximum number of unread bytes in one direction of a connection. Further writes block.
const WINDOW: usize = 256 << 10;
/// The size of the length and checksum at the start of a peer frame. The frame kind follows them.
const FRAME_HEADER_BYTES: usize = 8;
const CONSENSUS_FRAME: u8 = 1;
/// The time after which the kernel fails a server's connection to a peer if sent data has not been
/// acknowledged. This is how a follower that still hears its leader learns that it is cut off.
const ACK_TIMEOUT_MS: u64 = 1_000;
/// The port on which servers accept connections from their peers.
pub(crate) const PEER_PORT: u16 = 2888;

/// The ID of a simulated machine. Server IDs start at 1, and client IDs are above 100.
pub(crate) type HostId = u16;

/// The delay and error rates that apply to all connections.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LinkQuality {
    /// The minimum and maximum delivery delay of a write, in milliseconds.
    pub(crate) delay_ms: (u64, u64),
    /// The number of consensus frames per thousand that are dropped.
    pub(crate) lost: u64,
    /// The number of consensus frames per thousand that are duplicated.
    pub(crate) duplicated: u64,
    /// The number of consensus frames per thousand that are reordered.
    pub(crate) reordered: u64,
}

impl LinkQuality {
    pub(crate) const GOOD: LinkQuality =
        LinkQuality { delay_ms: (2, 4), lost: 0, duplicated: 0, reordered: 0 };
}

/// A handle to the simulated network. Clones refer to the same network.
#[derive(Clone)]
pub(crate) struct Network(Arc<Mutex<Inner>>);

struct Inner {
    now_ms: u64,
    random: Random,
    quality: LinkQuality,
    /// The `(from, to)` directions in which traffic is blocked.
    cuts: BTreeSet<(HostId, HostId)>,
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

/// A one-way byte stream, which forms half of a connection.
#[derive(Default)]
struct Pipe {
    /// The chunks that have not arrived yet, each with its delivery time.
    in_flight: VecDeque<(u64, Vec<u8>)>,
    /// The number of bytes that have been written but not read yet.
    unread: usize,
    arrived: BytesMut,
    /// Whether the writer has shut down. The reader sees EOF once all data has arrived.
    is_closing: bool,
    is_closed: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
    last_due_ms: u64,
    /// The number of handshake bytes sent so far. Only used between servers.
    handshake: usize,
    /// Bytes that do not form a complete frame yet. Only used between servers.
    partial: BytesMut,
    /// A frame that is held back to simulate reordering. It is delivered after the next frame. This
    /// field is only used on connections between servers.
    held_back: Option<Vec<u8>>,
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
        let Inner { connections, cuts, unpowered, .. } = &mut *inner;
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
                if !cuts.contains(&direction) {
                    pipe.deliver(now_ms);
                }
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
        Ok(Socket { network: self.clone(), id: id.await?, side: 0 })
    }

    fn listen(&self, host: HostId, address: &str) -> io::Result<Listener> {
        let at = parse(address)?;
        let mut inner = self.inner();
        if at.0 != host || inner.listeners.contains_key(&at) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        inner.listeners.insert(at, AcceptQueue::default());
        Ok(Listener { network: self.clone(), at })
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

    fn write(&mut self, id: u64, side: usize, bytes: &[u8]) -> io::Result<usize> {
        let now_ms = self.now_ms;
        let delay = self.delay();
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
        pipe.unread += accepted;
        pipe.last_due_ms = pipe.last_due_ms.max(now_ms + delay);
        if connection.port != PEER_PORT || side == 1 {
            pipe.in_flight.push_back((pipe.last_due_ms, bytes.to_vec()));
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
            if side == 0 && connection.port != PEER_PORT {
                self.recorder.on_received(id, self.now_ms, &chunk);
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
        for pipe in &mut self.pipes {
            pipe.in_flight.clear();
            pipe.arrived.clear();
            pipe.wake();
        }
    }
}

impl Pipe {
    fn wake(&mut self) {
        self.reader.take().into_iter().for_each(Waker::wake);
        self.writer.take().into_iter().for_each(Waker::wake);
    }

    fn deliver(&mut self, now_ms: u64) {
        let mut is_readable = false;
        while self.in_flight.front().is_some_and(|(due_ms, _)| *due_ms <= now_ms) {
            let (_, bytes) = self.in_flight.pop_front().unwrap_or_default();
            self.arrived.extend_from_slice(&bytes);
            is_readable = true;
        }
        if self.is_closing
            && self.in_flight.is_empty()
            && !self.is_closed
            && self.last_due_ms <= now_ms
        {
            self.is_closed = true;
            is_readable = true;
        }
        if is_readable {
            self.reader.take().into_iter().for_each(Waker::wake);
        }
    }

    /// Splits the traffic between servers into frames and queues them for delivery. Consensus
    /// frames are dropped, duplicated or reordered according to `quality`.
    fn relay(&mut self, bytes: &[u8], quality: LinkQuality, random: &mut Random) {
        let due_ms = self.last_due_ms;
        let first = bytes.len().min(HELLO_BYTES - self.handshake);
        self.handshake += first;
        if first > 0 {
            self.in_flight.push_back((due_ms, bytes[..first].to_vec()));
        }
        self.partial.extend_from_slice(&bytes[first..]);
        while let Some(head) = self.partial.first_chunk::<4>() {
            let length = FRAME_HEADER_BYTES + u32::from_le_bytes(*head) as usize;
            if self.partial.len() < length {
                return;
            }
            let frame = self.partial.split_to(length).to_vec();
            let mut roll = random.below(1000);
            if frame.get(FRAME_HEADER_BYTES) != Some(&CONSENSUS_FRAME) {
                roll = 1000;
            }
            let LinkQuality { lost, duplicated, reordered, .. } = quality;
            if roll < lost {
                self.unread = self.unread.saturating_sub(length);
                continue;
            }
            if roll < lost + duplicated {
                self.unread += length;
                self.in_flight.push_back((due_ms, frame.clone()));
            } else if roll < lost + duplicated + reordered && self.held_back.is_none() {
                self.held_back = Some(frame);
                continue;
            }
            self.in_flight.push_back((due_ms, frame));
            if let Some(late) = self.held_back.take() {
                self.in_flight.push_back((due_ms, late));
            }
        }
    }
}
