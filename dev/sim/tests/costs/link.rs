//! A client's connection, which has a fixed delay and counts its traffic.

use std::collections::{HashSet, VecDeque};
use std::io::{self, Read};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Buf;
use futures::FutureExt;
use futures::future::BoxFuture;
use pinfold_client::simulation::Socket;
use pinfold_proto::OpCode;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, duplex, split};
use tokio::sync::{mpsc, watch};
use tokio::task::unconstrained;
use tokio::time::{Instant, sleep, sleep_until};

pub(crate) const ROUND_TRIP: Duration = Duration::from_millis(40);

/// Whether the server sees Pinfold's extensions of the protocol. Without them, it answers as Apache
/// ZooKeeper does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extensions {
    With,
    Without,
}

/// The speed of a link, in each direction.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Bandwidth {
    Unlimited,
    BytesPerSecond(u32),
}

/// One direction of a link, which carries one frame at a time.
struct Wire {
    bandwidth: Bandwidth,
    busy_until: Instant,
}

impl Wire {
    fn new(bandwidth: Bandwidth) -> Wire {
        Wire { bandwidth, busy_until: Instant::now() }
    }

    async fn carry(&mut self, frame: &[u8]) {
        if let Bandwidth::BytesPerSecond(rate) = self.bandwidth {
            let transfer_time = Duration::from_secs(frame.len() as u64) / rate;
            // A timer fires up to a millisecond late, which must not count as idle time.
            let start = self.busy_until.max(Instant::now() - Duration::from_millis(1));
            self.busy_until = start + transfer_time;
            sleep_until(self.busy_until).await;
        }
    }
}

/// The traffic of all connections.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) requests: u64,
    /// The bytes in both directions.
    pub(crate) bytes: u64,
    /// The pings and the reads of ACLs, which the other fields leave out. Clients send them on
    /// timers, so they coincide with a call by chance.
    pub(crate) periodic_requests: u64,
}

/// Adds the frames of one connection to the traffic.
struct Meter {
    traffic: Arc<Mutex<Traffic>>,
    periodic_xids: Mutex<HashSet<i32>>,
}

impl Meter {
    fn count_request(&self, frame: &[u8]) {
        let mut header = frame;
        let xid = header.get_i32();
        let mut traffic = self.traffic.lock().unwrap();
        if matches!(OpCode::from_i32(header.get_i32()), Some(OpCode::Ping | OpCode::GetAcl)) {
            self.periodic_xids.lock().unwrap().insert(xid);
            traffic.periodic_requests += 1;
        } else {
            traffic.requests += 1;
            traffic.bytes += frame.len() as u64;
        }
    }

    fn count_reply(&self, frame: &[u8]) {
        let mut header = frame;
        if !self.periodic_xids.lock().unwrap().contains(&header.get_i32()) {
            self.traffic.lock().unwrap().bytes += frame.len() as u64;
        }
    }
}

#[derive(Debug)]
pub(crate) struct Link {
    outgoing: Mutex<DuplexStream>,
    arrived: watch::Sender<VecDeque<u8>>,
}

impl Link {
    /// Returns the client's end and the server's end, after the round trip of a TCP handshake.
    pub(crate) async fn connect(
        extensions: Extensions,
        bandwidth: Bandwidth,
        round_trip: Duration,
        traffic: Arc<Mutex<Traffic>>,
    ) -> (Link, DuplexStream) {
        sleep(round_trip).await;
        let (outgoing, from_client) = duplex(usize::MAX);
        let (relay_end, server_end) = duplex(usize::MAX);
        let (from_server, to_server) = split(relay_end);
        let arrived = watch::Sender::new(VecDeque::new());
        let meter = Arc::new(Meter { traffic, periodic_xids: Mutex::default() });
        tokio::spawn(relay_requests(from_client, to_server, extensions, bandwidth, meter.clone()));
        tokio::spawn(relay_replies(from_server, arrived.clone(), bandwidth, round_trip, meter));
        (Link { outgoing: Mutex::new(outgoing), arrived }, server_end)
    }
}

impl Socket for Link {
    fn ready(&self, for_writing: bool) -> BoxFuture<'_, io::Result<bool>> {
        Box::pin(async move {
            let mut arrived = self.arrived.subscribe();
            Ok(arrived.wait_for(|bytes| for_writing || !bytes.is_empty()).await.is_ok())
        })
    }

    fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut length = 0;
        self.arrived.send_modify(|bytes| length = bytes.read(buffer).unwrap());
        if length == 0 { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(length) }
    }

    fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        let mut outgoing = self.outgoing.lock().unwrap();
        unconstrained(outgoing.write(bytes)).now_or_never().expect("the buffer is unlimited")
    }
}

async fn relay_requests(
    mut client: DuplexStream,
    mut server: impl AsyncWrite + Unpin,
    extensions: Extensions,
    bandwidth: Bandwidth,
    meter: Arc<Meter>,
) -> io::Result<()> {
    let mut wire = Wire::new(bandwidth);
    let mut is_handshake = true;
    while let Ok(mut frame) = read_frame(&mut client).await {
        meter.count_request(&frame);
        if extensions == Extensions::Without && !is_handshake {
            remove_extension(&mut frame);
        }
        is_handshake = false;
        wire.carry(&frame).await;
        server.write_all(&with_length(&frame)).await?;
    }
    server.shutdown().await
}

/// Delays each reply and each event by a whole round trip. Requests have no such delay.
async fn relay_replies(
    mut server: impl AsyncRead + Unpin,
    client: watch::Sender<VecDeque<u8>>,
    bandwidth: Bandwidth,
    round_trip: Duration,
    meter: Arc<Meter>,
) {
    let mut wire = Wire::new(bandwidth);
    let (delayed, mut in_transit) = mpsc::unbounded_channel::<(Instant, Vec<u8>)>();
    tokio::spawn(async move {
        while let Some((arrival, frame)) = in_transit.recv().await {
            sleep_until(arrival).await;
            client.send_modify(|bytes| bytes.extend(&with_length(&frame)));
        }
    });
    while let Ok(frame) = read_frame(&mut server).await {
        meter.count_reply(&frame);
        wire.carry(&frame).await;
        delayed.send((Instant::now() + round_trip, frame)).unwrap();
    }
}

async fn read_frame(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut frame = vec![0; stream.read_u32().await? as usize];
    stream.read_exact(&mut frame).await?;
    Ok(frame)
}

fn with_length(frame: &[u8]) -> Vec<u8> {
    [&(frame.len() as u32).to_be_bytes(), frame].concat()
}

/// Removes the bytes that follow a request's record, which ZooKeeper ignores.
fn remove_extension(frame: &mut Vec<u8>) {
    let mut rest = &frame[..];
    let _xid = rest.get_i32();
    let bytes_after_path = match OpCode::from_i32(rest.get_i32()) {
        Some(OpCode::Exists | OpCode::GetChildren2) => size_of::<bool>(),
        Some(OpCode::AddWatch) => size_of::<i32>(),
        _ => return,
    };
    let path_bytes = rest.get_u32() as usize;
    rest.advance(path_bytes + bytes_after_path);
    frame.truncate(frame.len() - rest.len());
}
