//! The `pinfold-crowd` benchmark, which measures how long it takes to deliver one watch event to a
//! very large number of clients.
//!
//! Connections are in-memory pipes, so the number of clients can exceed the process's socket limit.
//! The frames, the clock and the disk are real. The server runs on one thread and all clients share
//! another.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bytes::{Bytes, BytesMut};
use clap::Parser;
use nix::time::{ClockId, clock_gettime};
use pinfold_bench::{Latency, Measurement, processor_time, resident_bytes};
use pinfold_proto::records::{
    ConnectRequest, ConnectResponse, GetDataRequest, ReplyHeader, RequestHeader, SetDataRequest,
};
use pinfold_proto::{ErrorCode, OpCode, XID_NOTIFICATION, frame, jute};
use pinfold_server::environment::{self, Environment, Incoming, Outgoing, Stream, VirtualListener};
use pinfold_server::{Config, simulation};
use pinfold_storage::{LogOptions, OsFileSystem};
use serde::Serialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::runtime::Builder;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Mutex, oneshot, watch};

/// The capacity of each direction of a client connection, in bytes.
const BUFFER_BYTES: usize = 4096;
const TIMEOUT_MS: i32 = 40_000;
/// The znode that all clients watch. The root is used because it always exists.
const WATCHED: &str = "/";

/// Measure the cost of delivering one watch event to many clients
#[derive(Parser)]
#[command(name = "pinfold-crowd")]
struct Arguments {
    /// Number of clients, each of which watches the same znode
    #[arg(long, default_value_t = 100_000)]
    sessions: usize,
    /// Minimum duration of the measurement, in seconds
    #[arg(long, default_value_t = 3.0)]
    seconds: f64,
    /// Data directory of the server
    data_dir: PathBuf,
}

/// A server environment that accepts in-memory connections from a channel.
#[derive(Clone, Debug)]
struct MemoryWorld(Arc<Mutex<UnboundedReceiver<DuplexStream>>>);

impl VirtualListener for MemoryWorld {
    fn accept(&self) -> Incoming<'_> {
        Box::pin(async {
            match self.0.lock().await.recv().await {
                Some(stream) => {
                    let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
                    Ok((Box::new(stream) as Box<dyn Stream>, peer))
                }
                None => std::future::pending().await,
            }
        })
    }
}

impl environment::World for MemoryWorld {
    fn connect<'a>(&'a self, _: &'a str) -> Outgoing<'a> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }

    fn bind(&self, _: &str) -> io::Result<Box<dyn VirtualListener>> {
        Ok(Box::new(self.clone()))
    }

    fn wall_ms(&self) -> i64 {
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64
    }

    fn fill(&self, buffer: &mut [u8]) {
        // Predictable session passwords are safe here, since only this process can connect.
        buffer.fill(7);
    }

    fn run(&self, work: Box<dyn FnOnce() + Send>) {
        std::thread::spawn(work);
    }

    fn leads(&self, _: u64, _: u64) {}

    fn applied(&self, _: u64, _: (u64, u64), _: &[u8], _: i64) {}

    fn state(&self, _: u64, _: u64, _: u64) {}

    fn is_planted(&self, _: environment::Fault) -> bool {
        false
    }
}

/// A minimal client that has at most one request in flight.
struct Client(DuplexStream);

impl Client {
    async fn connect(connector: &UnboundedSender<DuplexStream>) -> io::Result<Client> {
        let (ours, theirs) = duplex(BUFFER_BYTES);
        connector.send(theirs).map_err(io::Error::other)?;
        let mut client = Client(ours);
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            timeout_ms: TIMEOUT_MS,
            session_id: 0,
            password: Some(Bytes::from_static(&[0; 16])),
            read_only: Some(false),
        };
        client.send(|out| request.encode(out)).await?;
        Ok(client)
    }

    async fn send(&mut self, body: impl FnOnce(&mut BytesMut)) -> io::Result<()> {
        let mut bytes = BytesMut::new();
        frame::write(&mut bytes, body);
        self.0.write_all(&bytes).await
    }

    async fn send_request(&mut self, op: OpCode, request: &impl Serialize) -> io::Result<()> {
        let header = RequestHeader { xid: 1, op: op.code() };
        self.send(|out| {
            jute::write(out, &header);
            jute::write(out, request);
        })
        .await
    }

    async fn read_frame(&mut self) -> io::Result<Vec<u8>> {
        let mut body = vec![0; self.0.read_u32().await? as usize];
        self.0.read_exact(&mut body).await?;
        Ok(body)
    }

    /// Reads the next reply or event, and fails unless it has the given `xid` and no error code.
    async fn expect_success(&mut self, xid: i32) -> io::Result<()> {
        let body = self.read_frame().await?;
        let (header, _) =
            jute::from_bytes_prefix::<ReplyHeader>(&body).map_err(io::Error::other)?;
        if header.xid == xid && header.err == ErrorCode::Ok.code() {
            Ok(())
        } else {
            Err(io::Error::other(format!("expected success for xid {xid}, got {header:?}")))
        }
    }
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(line) => {
            println!("{line}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("pinfold-crowd: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> Result<String, Box<dyn std::error::Error>> {
    let (connector, incoming) = unbounded_channel();
    let config = configuration(&arguments.data_dir)?;
    let (stop, stopped) = oneshot::channel::<()>();
    let server = std::thread::spawn(move || {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let world = Arc::new(MemoryWorld(Arc::new(Mutex::new(incoming))));
        let environment = Environment::of(world, Arc::new(OsFileSystem), LogOptions::default());
        let stopped = Box::pin(async {
            let _ = stopped.await;
        });
        let served = simulation::serve(config, environment, stopped, watch::channel(true).1);
        runtime.block_on(served).map_err(io::Error::other)
    });
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let metrics = runtime.block_on(measure(arguments, &connector));
    drop(stop);
    server.join().map_err(|_| "server thread panicked")??;
    Ok(serde_json::to_string(&metrics?)?)
}

fn configuration(data_dir: &Path) -> Result<Config, Box<dyn std::error::Error>> {
    let text = format!("dataDir={}\nclientPort=2181\nmaxClientCnxns=0\n", data_dir.display());
    Ok(Config::parse(&text, "zoo.cfg")?)
}

/// Returns the CPU time that the server has used. This is the CPU time of the whole process minus
/// the CPU time of the calling thread.
fn server_cpu_time() -> io::Result<Duration> {
    let own = Duration::from(clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID)?);
    Ok(processor_time(std::process::id()).map_err(io::Error::other)?.saturating_sub(own))
}

/// Runs the benchmark. Each delivered event counts as one operation, and latency is measured from
/// sending the write until the last client has received its event.
async fn measure(
    arguments: &Arguments,
    connector: &UnboundedSender<DuplexStream>,
) -> io::Result<Measurement> {
    let resident = || resident_bytes(std::process::id()).map_err(io::Error::other);
    let mut setter = Client::connect(connector).await?;
    setter.read_frame().await?;
    let resident_before = resident()?;
    let mut clients = Vec::with_capacity(arguments.sessions);
    for _ in 0..arguments.sessions {
        clients.push(Client::connect(connector).await?);
    }
    for client in &mut clients {
        let response = Bytes::from(client.read_frame().await?);
        let response = ConnectResponse::decode(&response).map_err(io::Error::other)?;
        if response.timeout_ms <= 0 {
            return Err(io::Error::other("server refused to create a session"));
        }
    }
    let get = GetDataRequest { path: WATCHED.to_owned(), watch: true };
    let set = SetDataRequest { path: WATCHED.to_owned(), data: None, version: -1 };
    let (mut rounds, mut server, start) = (Vec::new(), Duration::ZERO, Instant::now());
    while rounds.is_empty() || start.elapsed().as_secs_f64() < arguments.seconds {
        for client in &mut clients {
            client.send_request(OpCode::GetData, &get).await?;
        }
        for client in &mut clients {
            client.expect_success(1).await?;
        }
        let (before, sent) = (server_cpu_time()?, Instant::now());
        setter.send_request(OpCode::SetData, &set).await?;
        for client in &mut clients {
            client.expect_success(XID_NOTIFICATION).await?;
        }
        rounds.push(sent.elapsed());
        server += server_cpu_time()?.saturating_sub(before);
        setter.expect_success(1).await?;
    }
    let events = (rounds.len() * clients.len()) as u64;
    let elapsed: Duration = rounds.iter().sum();
    rounds.sort();
    let us = |duration: Duration| duration.as_secs_f64() * 1e6;
    let (median, longest) = (us(rounds[rounds.len() / 2]), us(rounds[rounds.len() - 1]));
    Ok(Measurement {
        operations: events,
        seconds: elapsed.as_secs_f64(),
        per_second: events as f64 / elapsed.as_secs_f64(),
        server_us: us(server) / events.max(1) as f64,
        latency: Latency { p50: median, p99: longest, p999: longest, max: longest },
        resident_before,
        resident_after: resident()?,
        ..Measurement::default()
    })
}
