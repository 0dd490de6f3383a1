//! The arguments and the output that all client benchmark programs share.
//!
//! `peers/etcd` includes this file. The `recorder` files in `peers/` implement the same interface
//! for C, Python and Node.

use std::time::Duration;

use anyhow::Result;

use crate::plan::parse_seconds;
use crate::recorder::Stopwatch;

/// The positional arguments of a client benchmark program.
#[derive(Debug, clap::Args)]
pub struct ClientArgs {
    /// Server address as HOST:PORT
    pub address: String,
    /// Number of operations in flight
    pub window: usize,
    /// Payload size in bytes
    pub bytes: usize,
    /// Seconds to run before the measurement starts
    #[arg(value_parser = parse_seconds)]
    warmup: Duration,
    /// Seconds to measure
    #[arg(value_parser = parse_seconds)]
    duration: Duration,
}

/// The result that a client benchmark program prints as one line of JSON.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub struct ClientReport {
    /// The number of operations completed after the warm-up.
    pub operations: usize,
    /// The duration of the measurement in seconds.
    pub seconds: f64,
    /// The CPU time that the program used during the measurement, in seconds.
    pub processor: f64,
}

impl ClientArgs {
    /// Calls `batch` in a loop and prints a [`ClientReport`].
    ///
    /// Each call of `batch` must complete `window` operations.
    pub async fn measure(&self, mut batch: impl AsyncFnMut() -> Result<()>) -> Result<()> {
        let mut report = None;
        for phase in [self.warmup, self.duration] {
            let stopwatch = Stopwatch::start(&[])?;
            let mut operations = 0;
            while stopwatch.elapsed() < phase {
                batch().await?;
                operations += self.window;
            }
            let usage = stopwatch.stop()?;
            let (seconds, processor) = (usage.elapsed.as_secs_f64(), usage.own_cpu.as_secs_f64());
            report = Some(ClientReport { operations, seconds, processor });
        }
        println!("{}", serde_json::to_string(&report)?);
        Ok(())
    }
}
