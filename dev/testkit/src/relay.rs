//! A TCP relay that injects connection faults between clients and a server.
//!
//! The relay runs on its own thread, so both blocking and asynchronous tests can use it. By default
//! it forwards whole frames of the ZooKeeper protocol and closes a connection that sends an invalid
//! frame. [`Relay::unframed`] forwards any byte stream.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use pinfold_proto::{FrameDecoder, frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep_until};

const FRAMES: FrameDecoder = FrameDecoder { max: 64 << 20 };
/// Minimum free space in the input buffer before each read, in bytes.
const READ_SIZE: usize = 64 << 10;

/// The relay's treatment of its connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Open,
    /// Connections stay open, but all data is held back.
    Silent,
    /// Connections stay open, but data from clients is discarded.
    Lossy,
    /// New connections are closed immediately.
    Closed,
}

/// A fault that is armed in advance. The relay breaks a connection after forwarding a request with
/// one of the given opcodes.
#[derive(Clone, Copy, Debug)]
struct Trap {
    /// The opcodes that trigger the trap.
    ops: [i32; 2],
    /// Whether the relay also rejects new connections after the trap has triggered.
    closes: bool,
}

#[derive(Clone, Copy, Debug)]
struct State {
    mode: Mode,
    /// A counter that is incremented to break all existing connections.
    generation: u64,
    trap: Option<Trap>,
    /// The total number of bytes from clients that have been discarded.
    lost: usize,
    /// The total number of bytes that have been forwarded to clients.
    replied: usize,
    /// The delay before each frame or chunk of data is forwarded.
    delay: Duration,
    /// The number of bytes per second that each connection forwards in each direction.
    rate: Option<u32>,
    /// Whether the relay splits the streams into ZooKeeper frames.
    is_framed: bool,
    /// The time that data travels in each direction. Unlike `delay`, it holds up no later data.
    latency: Duration,
}

/// A TCP relay on the loopback interface. Dropping it breaks all of its connections.
#[derive(Debug)]
pub struct Relay {
    address: String,
    state: Arc<watch::Sender<State>>,
    /// Dropping this sender stops the relay's thread.
    _running: oneshot::Sender<()>,
}

impl Relay {
    /// Starts a relay to the ZooKeeper protocol server at `host:port`.
    ///
    /// # Errors
    /// Returns an error if no loopback port is available.
    pub fn to(server: &str) -> io::Result<Relay> {
        Relay::start(server, true, Duration::ZERO)
    }

    /// Starts a relay that forwards any protocol to `host:port`, such as traffic between servers.
    ///
    /// Methods that match opcodes have no effect on this relay. While the relay is silenced, it
    /// also delays new connections to the server.
    ///
    /// # Errors
    /// Returns an error if no loopback port is available.
    pub fn unframed(server: &str) -> io::Result<Relay> {
        Relay::start(server, false, Duration::ZERO)
    }

    /// Like [`Relay::unframed`], but data arrives `latency` after it was sent, as on a long link.
    ///
    /// # Errors
    /// Returns an error if no loopback port is available.
    pub fn distant(server: &str, latency: Duration) -> io::Result<Relay> {
        Relay::start(server, false, latency)
    }

    fn start(server: &str, is_framed: bool, latency: Duration) -> io::Result<Relay> {
        let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?.to_string();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let delay = Duration::ZERO;
        let state = State {
            mode: Mode::Open,
            generation: 0,
            trap: None,
            lost: 0,
            replied: 0,
            delay,
            rate: None,
            is_framed,
            latency,
        };
        let state = Arc::new(watch::Sender::new(state));
        let (running, dropped) = oneshot::channel::<()>();
        let (server, shared) = (Arc::from(server), Arc::clone(&state));
        std::thread::spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    _ = dropped => {}
                    () = accept(listener, server, shared) => {}
                }
            });
        });
        Ok(Relay { address, state, _running: running })
    }

    /// Returns the `host:port` address that clients connect to.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Resumes normal forwarding, including any data that was held back.
    ///
    /// A pending [`Relay::close_after`] then only cuts its connection. A test can see the effect of
    /// the request on another connection, and call this method, before the relay has the reply.
    pub fn open(&self) {
        self.state.send_modify(|state| {
            state.mode = Mode::Open;
            state.trap = state.trap.map(|trap| Trap { closes: false, ..trap });
        });
    }

    /// Breaks all connections and rejects new ones until [`Relay::open`] is called.
    pub fn close(&self) {
        self.break_all(Mode::Closed);
    }

    /// Breaks all existing connections. New connections are forwarded normally.
    pub fn cut(&self) {
        self.break_all(Mode::Open);
    }

    /// Holds back all data until [`Relay::open`] is called, without closing any connection.
    pub fn silence(&self) {
        self.state.send_modify(|state| state.mode = Mode::Silent);
    }

    /// Delays each frame or chunk of data by `delay`, in both directions.
    pub fn set_delay(&self, delay: Duration) {
        self.state.send_modify(|state| state.delay = delay);
    }

    /// Limits each direction of each connection to `bytes_per_second`, or removes the limit.
    pub fn set_rate(&self, bytes_per_second: Option<u32>) {
        self.state.send_modify(|state| state.rate = bytes_per_second);
    }

    /// Silently discards all data that clients send from now on.
    pub fn lose_requests(&self) {
        self.state.send_modify(|state| state.mode = Mode::Lossy);
    }

    /// Waits until the relay has discarded a total of `bytes` bytes from clients.
    pub async fn lost(&self, bytes: usize) {
        let mut state = self.state.subscribe();
        // The wait cannot fail, because `self` owns the sender.
        let _ = state.wait_for(|state| state.lost >= bytes).await;
    }

    /// Returns the total number of bytes that the relay has forwarded to clients.
    pub fn replied_bytes(&self) -> usize {
        self.state.borrow().replied
    }

    /// Arms a fault for the next request whose opcode is in `ops`. The relay forwards that request
    /// to the server, but breaks the connection instead of delivering the reply.
    pub fn cut_after(&self, ops: [i32; 2]) {
        let trap = Trap { ops, closes: false };
        self.state.send_modify(|state| state.trap = Some(trap));
    }

    /// Like [`Relay::cut_after`], but also closes the relay as [`Relay::close`] does.
    pub fn close_after(&self, ops: [i32; 2]) {
        let trap = Trap { ops, closes: true };
        self.state.send_modify(|state| state.trap = Some(trap));
    }

    /// Calls [`Relay::cut_after`] `count` times, and waits for each cut before setting up the next.
    pub async fn cut_each(&self, ops: [i32; 2], count: usize) {
        let mut state = self.state.subscribe();
        for _ in 0..count {
            self.cut_after(ops);
            // The wait cannot fail, because `self` owns the sender.
            let _ = state.wait_for(|state| state.trap.is_none()).await;
        }
    }

    /// Returns `true` if the relay has broken a connection as requested by [`Relay::cut_after`].
    pub fn was_cut(&self) -> bool {
        self.state.borrow().trap.is_none()
    }

    fn break_all(&self, mode: Mode) {
        self.state.send_modify(|state| {
            state.mode = mode;
            state.generation += 1;
        });
    }
}

async fn accept(
    listener: std::net::TcpListener,
    server: Arc<str>,
    state: Arc<watch::Sender<State>>,
) {
    let listener = TcpListener::from_std(listener).expect("cannot register the relay's listener");
    while let Ok((client, _)) = listener.accept().await {
        if state.borrow().mode != Mode::Closed {
            tokio::spawn(forward(client, Arc::clone(&server), Arc::clone(&state)));
        }
    }
}

/// Forwards data in both directions until one side closes or the relay breaks the connection.
async fn forward(client: TcpStream, server: Arc<str>, state: Arc<watch::Sender<State>>) {
    let mut watched = state.subscribe();
    let State { generation, is_framed, latency, .. } = *watched.borrow();
    if !is_framed {
        // The wait cannot fail, because this task owns the sender.
        let _ = watched.wait_for(|state| state.mode != Mode::Silent).await;
    }
    let Ok(server) = TcpStream::connect(&*server).await else { return };
    // Ignore errors, because `TCP_NODELAY` only affects latency.
    let _ = (client.set_nodelay(true), server.set_nodelay(true));
    let (from_client, to_client) = client.into_split();
    let (from_server, to_server) = server.into_split();
    let forwarder = Forwarder { state, trapped: AtomicI32::new(NO_XID) };
    tokio::select! {
        biased;
        _ = watched.wait_for(|state| state.generation != generation) => {}
        () = forwarder.requests(Frames::new(from_client, is_framed, latency), to_server) => {}
        () = forwarder.replies(Frames::new(from_server, is_framed, latency), to_client) => {}
    }
}

/// A placeholder xid, which means that no request has triggered a trap. A request that can trigger
/// a trap never has this xid.
const NO_XID: i32 = -1;

/// One relayed connection.
struct Forwarder {
    state: Arc<watch::Sender<State>>,
    /// The xid of the request that triggered the trap, or [`NO_XID`] if there is none. The relay
    /// breaks the connection when the reply to this request arrives.
    trapped: AtomicI32,
}

impl Forwarder {
    async fn requests(&self, mut from: Frames, mut to: OwnedWriteHalf) {
        let mut is_handshake = true;
        loop {
            let request = from.next().await;
            let state = self.wait_until_open(request.as_ref()).await;
            let Some(request) = request else { return };
            if state.mode == Mode::Lossy {
                self.state.send_modify(|state| state.lost += request.len());
                continue;
            }
            let (xid, op) = (read_i32(&request, 4), read_i32(&request, 8));
            let has_header = state.is_framed && !is_handshake;
            let is_trapped = has_header && state.trap.is_some_and(|trap| trap.ops.contains(&op));
            is_handshake = false;
            if is_trapped {
                self.trapped.store(xid, Ordering::Relaxed);
            }
            if to.write_all(&request).await.is_err() {
                return;
            }
            if is_trapped {
                // Requests after the trapped request must never reach the server.
                return std::future::pending().await;
            }
        }
    }

    async fn replies(&self, mut from: Frames, mut to: OwnedWriteHalf) {
        loop {
            let reply = from.next().await;
            self.wait_until_open(reply.as_ref()).await;
            let Some(reply) = reply else { return };
            let trapped = self.trapped.load(Ordering::Relaxed);
            if trapped != NO_XID && read_i32(&reply, 4) == trapped {
                // The server has replied to the trapped request, so the request has been applied.
                return self.state.send_modify(|state| {
                    if state.trap.take().is_some_and(|trap| trap.closes) {
                        state.mode = Mode::Closed;
                        state.generation += 1;
                    }
                });
            }
            self.state.send_if_modified(|state| {
                state.replied += reply.len();
                false
            });
            if to.write_all(&reply).await.is_err() {
                return;
            }
        }
    }

    /// Waits until the relay is not silenced, and then for as long as `data` is delayed.
    async fn wait_until_open(&self, data: Option<&Bytes>) -> State {
        let mut receiver = self.state.subscribe();
        let state = receiver.wait_for(|state| state.mode != Mode::Silent).await.map(|state| *state);
        let state = state.expect("the forwarder owns the sender");
        let bytes = data.map_or(0, Bytes::len) as u64;
        let delay =
            state.delay + state.rate.map_or(Duration::ZERO, |it| Duration::from_secs(bytes) / it);
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        state
    }
}

/// Reads one direction of a connection in frames, or in arbitrary chunks if it is unframed.
struct Frames {
    stream: OwnedReadHalf,
    input: BytesMut,
    is_framed: bool,
    latency: Duration,
    /// The results of [`Frames::read`] that have not arrived yet, and their times of arrival.
    in_transit: VecDeque<(Instant, Option<Bytes>)>,
}

impl Frames {
    fn new(stream: OwnedReadHalf, is_framed: bool, latency: Duration) -> Frames {
        Frames { stream, input: BytesMut::new(), is_framed, latency, in_transit: VecDeque::new() }
    }

    /// Returns the next result of [`Frames::read`] after the latency, and keeps reading meanwhile.
    async fn next(&mut self) -> Option<Bytes> {
        if self.latency.is_zero() {
            return self.read().await;
        }
        loop {
            let arrival = self.in_transit.front().map(|(arrival, _)| *arrival);
            let has_ended = matches!(self.in_transit.back(), Some((_, None)));
            tokio::select! {
                () = sleep_until(arrival.unwrap_or_else(Instant::now)), if arrival.is_some() => {
                    return self.in_transit.pop_front()?.1;
                }
                data = self.read(), if !has_ended => {
                    self.in_transit.push_back((Instant::now() + self.latency, data));
                }
            }
        }
    }

    /// Returns the next frame with its length prefix, or the next chunk. Returns `None` at the end
    /// of the stream.
    async fn read(&mut self) -> Option<Bytes> {
        loop {
            if !self.is_framed && !self.input.is_empty() {
                return Some(self.input.split().freeze());
            }
            if let Some(body) = FRAMES.decode(&mut self.input).ok()? {
                return Some(frame::frame(&body));
            }
            // Read in large chunks. An unframed stream is delayed once per read, so small reads
            // would reduce its throughput.
            self.input.reserve(READ_SIZE);
            if self.stream.read_buf(&mut self.input).await.ok()? == 0 {
                return None;
            }
        }
    }
}

/// Returns the big-endian integer at `offset` in `frame`, or 0 if the frame is too short.
fn read_i32(frame: &Bytes, offset: usize) -> i32 {
    let bytes = frame.get(offset..).and_then(|rest| rest.first_chunk::<4>());
    bytes.map_or(0, |bytes| i32::from_be_bytes(*bytes))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Mode, Relay};
    use crate::wire::{Connection, ConnectionError};

    #[test]
    fn closing_breaks_connections_and_opening_accepts_new_ones() {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let relay = Relay::to(&server.local_addr().unwrap().to_string()).unwrap();
        let open = || Connection::open(relay.address(), Duration::from_secs(30)).unwrap();
        let accept =
            || Connection::of(server.accept().unwrap().0, Duration::from_secs(30)).unwrap();
        let mut client = open();
        let mut end = accept();
        client.send_frame(b"x").unwrap();
        assert_eq!(end.frame().unwrap(), "x");
        relay.close();
        assert!(matches!(client.frame(), Err(ConnectionError::Closed)));
        assert!(matches!(open().frame(), Err(ConnectionError::Closed)));
        relay.open();
        let _through = open();
        accept();
    }

    #[test]
    fn distant_relay_delays_each_chunk_once() {
        const LATENCY: Duration = Duration::from_millis(1000);
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let relay = Relay::distant(&server.local_addr().unwrap().to_string(), LATENCY).unwrap();
        let mut client = Connection::open(relay.address(), Duration::from_secs(30)).unwrap();
        let mut end = Connection::of(server.accept().unwrap().0, Duration::from_secs(30)).unwrap();
        let started = std::time::Instant::now();
        client.send_frame(b"first").unwrap();
        // The pause makes the relay read two chunks.
        std::thread::sleep(LATENCY / 20);
        client.send_frame(b"second").unwrap();
        assert_eq!(end.frame().unwrap(), "first");
        assert!(started.elapsed() >= LATENCY);
        assert_eq!(end.frame().unwrap(), "second");
        assert!(started.elapsed() < LATENCY * 2, "the second chunk waited for the first");
    }

    #[test]
    fn opening_before_the_trapped_reply_leaves_the_relay_open() {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let relay = Relay::to(&server.local_addr().unwrap().to_string()).unwrap();
        let mut client = Connection::open(relay.address(), Duration::from_secs(30)).unwrap();
        let mut end = Connection::of(server.accept().unwrap().0, Duration::from_secs(30)).unwrap();
        let (xid, op) = (7_i32, 14_i32);
        relay.close_after([op, op]);
        for frame in [b"handshake".to_vec(), [xid.to_be_bytes(), op.to_be_bytes()].concat()] {
            client.send_frame(&frame).unwrap();
            assert_eq!(end.frame().unwrap(), frame);
        }
        relay.open();
        end.send_frame(&xid.to_be_bytes()).unwrap();
        assert!(matches!(client.frame(), Err(ConnectionError::Closed)));
        assert_eq!(relay.state.borrow().mode, Mode::Open);
    }
}
