//! The environment of one server and its clients, without faults.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pinfold_client::simulation::{Connecting, Socket};
use pinfold_server::Config;
use pinfold_server::environment::{
    Environment, Fault, Incoming, Outgoing, Stream, VirtualListener,
};
use pinfold_sim::{Random, SimDisk};
use pinfold_storage::LogOptions;
use tokio::io::DuplexStream;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::link::{Bandwidth, Extensions, Link, ROUND_TRIP, Traffic};

pub(crate) const ADDRESS: &str = "server:2181";
/// The address at which a client reaches the server through a link of 50 kB a second.
pub(crate) const SLOW_ADDRESS: &str = "slow:2181";
/// The address at which a client reaches the server with a round trip of a millisecond.
pub(crate) const NEAR_ADDRESS: &str = "near:2181";
const ZOO_CFG: &str = "dataDir=/data\nclientPortAddress=server\nclientPort=2181\n";
/// The wall clock at the start, in milliseconds since the Unix epoch.
const EPOCH_MS: i64 = 1_800_000_000_000;

#[derive(Debug)]
pub(crate) struct World {
    pub(crate) traffic: Arc<Mutex<Traffic>>,
    extensions: Extensions,
    connections: mpsc::UnboundedSender<DuplexStream>,
    listener: Mutex<Option<Listener>>,
    /// Keeps the server's pipeline running.
    may_run: watch::Sender<bool>,
    random: Mutex<Random>,
    started: Instant,
}

impl World {
    /// Starts a standalone server on the current runtime.
    pub(crate) fn start(extensions: Extensions) -> Arc<World> {
        let (connections, incoming) = mpsc::unbounded_channel();
        let world = Arc::new(World {
            traffic: Arc::default(),
            extensions,
            connections,
            listener: Mutex::new(Some(Listener(incoming.into()))),
            may_run: watch::Sender::new(true),
            random: Mutex::new(Random::new(0)),
            started: Instant::now(),
        });
        let config = Config::parse(ZOO_CFG, "zoo.cfg").unwrap();
        let disk = Arc::new(SimDisk::new(0));
        let environment = Environment::of(world.clone(), disk, LogOptions::default());
        let stop = Box::pin(std::future::pending());
        let may_run = world.may_run.subscribe();
        let server = pinfold_server::simulation::serve(config, environment, stop, may_run);
        tokio::spawn(async { server.await.unwrap() });
        world
    }

    fn now_ms(&self) -> i64 {
        EPOCH_MS + self.started.elapsed().as_millis() as i64
    }

    fn next_random(&self) -> u64 {
        self.random.lock().unwrap().next_u64()
    }
}

impl pinfold_client::simulation::World for World {
    fn connect<'a>(&'a self, address: &'a str) -> Connecting<'a> {
        let bandwidth = match address {
            SLOW_ADDRESS => Bandwidth::BytesPerSecond(50_000),
            _ => Bandwidth::Unlimited,
        };
        let round_trip =
            if address == NEAR_ADDRESS { Duration::from_millis(1) } else { ROUND_TRIP };
        Box::pin(async move {
            let (link, stream) =
                Link::connect(self.extensions, bandwidth, round_trip, self.traffic.clone()).await;
            self.connections.send(stream).map_err(|_| io::ErrorKind::ConnectionRefused)?;
            Ok(Box::new(link) as Box<dyn Socket>)
        })
    }

    fn random(&self) -> u32 {
        self.next_random() as u32
    }

    fn wall_ms(&self) -> i64 {
        self.now_ms()
    }
}

impl pinfold_server::environment::World for World {
    fn connect<'a>(&'a self, _address: &'a str) -> Outgoing<'a> {
        Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) })
    }

    fn bind(&self, _address: &str) -> io::Result<Box<dyn VirtualListener>> {
        let listener = self.listener.lock().unwrap().take();
        Ok(Box::new(listener.ok_or(io::ErrorKind::AddrInUse)?))
    }

    fn wall_ms(&self) -> i64 {
        self.now_ms()
    }

    fn fill(&self, buffer: &mut [u8]) {
        buffer.fill_with(|| self.next_random() as u8);
    }

    fn run(&self, work: Box<dyn FnOnce() + Send>) {
        tokio::spawn(async { work() });
    }

    fn leads(&self, _id: u64, _term: u64) {}

    fn applied(&self, _id: u64, _position: (u64, u64), _entry: &[u8], _zxid: i64) {}

    fn state(&self, _id: u64, _index: u64, _digest: u64) {}

    fn is_planted(&self, _fault: Fault) -> bool {
        false
    }
}

#[derive(Debug)]
struct Listener(tokio::sync::Mutex<mpsc::UnboundedReceiver<DuplexStream>>);

impl VirtualListener for Listener {
    fn accept(&self) -> Incoming<'_> {
        Box::pin(async {
            let stream = self.0.lock().await.recv().await.ok_or(io::ErrorKind::NotConnected)?;
            let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
            Ok((Box::new(stream) as Box<dyn Stream>, peer))
        })
    }
}
