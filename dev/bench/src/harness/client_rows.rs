//! Measures the rows that compare client libraries under a constant number of operations in flight.
//!
//! Each library runs in its own process. All ZooKeeper clients of a row share one Pinfold server.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use pinfold_bench::Measurement;
use pinfold_bench::client_program::ClientReport;
use pinfold_client::{Acl, Client, CreateMode, Options};
use xtask::build::third_party::Redis;
use xtask::step;

use super::Harness;
use super::cluster::Cluster;
use super::comparison::Series;
use super::library::Library;
use super::rows::Row;

/// The warm-up time for interpreters and JIT compilers.
const WARMUP_SECONDS: f64 = 1.0;
/// The number of jobs in a workflow of a quick run, which cannot stop in the middle of one.
const QUICK_WORKFLOW: usize = 10;

impl Harness<'_> {
    pub(super) fn measure_clients(&self, row: &Row, ours: Library) -> Result<Vec<Series>> {
        let is_shortened = self.quick && matches!(ours, Library::Workflow(..));
        let row = &Row { window: if is_shortened { QUICK_WORKFLOW } else { row.window }, ..*row };
        let mut libraries = vec![ours];
        libraries.extend(row.baselines().filter_map(|baseline| baseline.library()));
        libraries.dedup();
        libraries.retain(|library| library.is_ours() || !self.quick);
        libraries.retain(|library| library.server().is_none_or(|kind| self.programs.has(kind)));
        let start = |kind| self.start(kind, row, "");
        let clusters = self.kinds(row).into_iter().map(start).collect::<Result<Vec<_>>>()?;
        create_znode(&clusters[0], row.bytes)?;
        let warmup = if self.quick { 0.0 } else { WARMUP_SECONDS };
        let dir = tempfile::tempdir_in(self.dir)?;
        let mut redis = None;
        let mut prepare = |library: Library| -> Result<(Command, Series)> {
            let mut command = library.command(self)?;
            let mut series = Series::new(library.name());
            let address =
                match clusters.iter().find(|cluster| Some(cluster.kind) == library.server()) {
                    Some(cluster) => {
                        series.version = self.programs.version(cluster.kind);
                        &cluster.members[0].address
                    }
                    None => {
                        let program = Redis::newest()?;
                        series.version = Some(format!("Redis {}", program.version()?));
                        let server = program.start(dir.path(), library.redis_options())?;
                        redis.insert(server).address()
                    }
                };
            self.add_client_args(&mut command, address, row, warmup);
            Ok((command, series))
        };
        let mut programs = Vec::new();
        for library in libraries {
            match prepare(library) {
                Ok((command, series)) => programs.push((library, command, series)),
                Err(error) if library.is_ours() => return Err(error),
                Err(error) => step::skip(format!("comparison with {}", library.name()), error),
            }
        }
        for _ in 0..self.rounds {
            for (library, command, series) in &mut programs {
                series.rounds.push(run_client(command).context(library.name())?);
            }
        }
        Ok(programs.into_iter().map(|(_, _, series)| series).collect())
    }

    /// Appends the arguments that every client benchmark program takes.
    pub(super) fn add_client_args(&self, to: &mut Command, address: &str, row: &Row, warmup: f64) {
        let numbers = [row.window as f64, row.bytes as f64, warmup, self.seconds];
        to.arg(address).args(numbers.map(|number| number.to_string()));
    }
}

/// Creates the znode that the client programs read.
#[tokio::main(flavor = "current_thread")]
async fn create_znode(pinfold: &Cluster, bytes: usize) -> Result<()> {
    let client = Client::connect(Options::new(&pinfold.members[0].address)).await?;
    client.create("/bench", vec![b'x'; bytes], CreateMode::Persistent, &Acl::open_unsafe()).await?;
    Ok(client.close().await?)
}

/// Runs a client benchmark program and converts the program's report to [`Measurement`].
pub(super) fn run_client(command: &mut Command) -> Result<Measurement> {
    let output = step::output(command)?;
    let report: ClientReport = serde_json::from_str(&output).context("invalid client report")?;
    ensure!(report.operations > 0, "the client program completed no operations");
    Ok(Measurement {
        operations: report.operations as u64,
        seconds: report.seconds,
        per_second: report.operations as f64 / report.seconds,
        load_us: report.processor * 1e6 / report.operations as f64,
        ..Measurement::default()
    })
}
