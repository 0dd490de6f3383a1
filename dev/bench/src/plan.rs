//! The parameters of a run, which are also the load generator's command line.
//!
//! `peers/etcd` includes this file, so that both load generators accept the same arguments.

use std::net::SocketAddr;
use std::time::Duration;

/// The kind of requests that the sessions send.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Workload {
    /// Read one of 1,024 znodes with getData
    Get,
    /// Write one znode per session with setData
    Set,
    /// Alternate getData and setData at a fixed rate, without waiting for replies
    Steady,
    /// Create many znodes with multi requests
    Fill,
}

/// The parameters of one run of the load generator.
#[derive(Clone, Debug, clap::Args)]
pub struct Plan {
    /// The kind of requests to send
    pub workload: Workload,
    /// Server addresses as IP:PORT. Sessions are spread evenly across the servers
    #[arg(long, value_delimiter = ',', required = true)]
    pub servers: Vec<SocketAddr>,
    /// IDs of the server processes whose CPU time and memory are measured
    #[arg(long, value_delimiter = ',')]
    pub pids: Vec<u32>,
    /// Number of sessions
    #[arg(long, default_value_t = 64)]
    pub sessions: usize,
    /// Maximum number of requests in flight per session
    #[arg(long, default_value_t = 16)]
    pub window: usize,
    /// Size of each znode's data, in bytes
    #[arg(long, default_value_t = 1024)]
    pub bytes: usize,
    /// Seconds to run the workload before the measurement starts
    #[arg(long = "warm", default_value = "1", value_parser = parse_seconds)]
    pub warmup: Duration,
    /// Seconds to measure
    #[arg(long = "seconds", default_value = "3", value_parser = parse_seconds)]
    pub duration: Duration,
    /// Number of znodes for `fill`, or the size of a burst
    #[arg(long, default_value_t = 0)]
    pub nodes: u64,
    /// Total requests per second for `steady`
    #[arg(long, default_value_t = 10_000)]
    pub rate: u64,
    /// With `steady`, repeatedly close a session that owns many ephemeral znodes, and measure
    /// latency only during these bursts
    #[arg(long)]
    pub bursts: bool,
}

/// Parses a number of seconds, which may have a fractional part.
fn parse_seconds(text: &str) -> anyhow::Result<Duration> {
    Ok(Duration::try_from_secs_f64(text.parse()?)?)
}
