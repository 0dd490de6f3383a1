//! Measures how the cost of an operation grows with the size of the system.

use std::process::Command;

use anyhow::{Context, Result};
use pinfold_bench::{Measurement, Workload};
use xtask::build::workspace;

use super::cluster::Kind;
use super::rows::Row;
use super::server_rows::run_load;
use super::{Harness, file_limit};

/// The quantity on the x-axis of a curve. Each variant also determines which workload is measured.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Axis {
    /// The number of watching sessions.
    Watchers,
    /// The number of clients. Their connections are in memory, so the open file limit does not
    /// apply.
    InMemoryClients,
    /// The total number of znodes on the server.
    Znodes,
    /// The number of siblings of the znodes that are created and deleted.
    Siblings,
}

/// A curve of the server's CPU time per operation.
#[derive(Clone, Copy, Debug)]
struct Curve {
    name: &'static str,
    description: &'static str,
    axis: Axis,
    points: &'static [u64],
    /// The parameters that stay the same at every point.
    row: Row,
}

const CURVES: &[Curve] = &[
    Curve {
        name: "get-by-znodes",
        description: "getData of 100 bytes, 64 sessions x 16 in flight, by number of znodes",
        axis: Axis::Znodes,
        points: &[1000, 10_000, 100_000, 1_000_000, 10_000_000],
        row: Row { bytes: 100, ..Row::DEFAULT },
    },
    Curve {
        name: "create-by-children",
        description: "create and delete, 4 sessions x 4 in flight, by number of siblings",
        axis: Axis::Siblings,
        points: &[10, 100, 1000, 10_000, 100_000],
        row: Row { sessions: 4, window: 4, bytes: 100, ..Row::DEFAULT },
    },
    Curve {
        name: "event-by-watches",
        description: "one watch event, by number of watching sessions",
        axis: Axis::Watchers,
        points: &[1, 10, 100, 1000, 10_000],
        row: Row { bytes: 100, ..Row::DEFAULT },
    },
    Curve {
        name: "event-by-crowd",
        description: "one watch event, by number of watching in-memory clients",
        axis: Axis::InMemoryClients,
        points: &[100, 1000, 10_000, 100_000],
        row: Row::DEFAULT,
    },
];

impl Harness<'_> {
    /// Measures the named curves, or all curves, and prints their points.
    pub(super) fn measure_curves(&self, names: &[String]) -> Result<()> {
        let curves = super::select(CURVES, |curve| curve.name, names)?;
        curves.into_iter().try_for_each(|curve| self.measure_curve(curve).context(curve.name))
    }

    fn measure_curve(&self, curve: &Curve) -> Result<()> {
        println!("{}: {}", curve.name, curve.description);
        let cluster = self.start(Kind::Pinfold, &curve.row, "")?;
        let load = |row: Row, workload| {
            let warmup = if self.quick { 0.0 } else { 1.0 };
            run_load(&mut self.load_command(&cluster, &row, workload, warmup, self.seconds))
        };
        let (row, mut znodes) = (curve.row, 0);
        for &size in if self.quick { &curve.points[..2] } else { curve.points } {
            let measured = match curve.axis {
                Axis::Watchers if size > file_limit::max_sessions() => {
                    eprintln!("{}: skipping {size} because of the open file limit", curve.name);
                    continue;
                }
                Axis::Watchers => load(Row { sessions: size as usize, ..row }, Workload::Watch)?,
                Axis::InMemoryClients => self.measure_in_memory_clients(size)?,
                Axis::Znodes => {
                    self.fill(&cluster, size - std::mem::replace(&mut znodes, size))?;
                    load(row, Workload::Get)?
                }
                Axis::Siblings => load(Row { nodes: size, ..row }, Workload::Turnover)?,
            };
            println!("  {size:>10} {:>8.2} us of CPU time", measured.server_us);
        }
        Ok(())
    }

    /// Runs `pinfold-crowd`, which hosts its own server and all the clients in one process.
    fn measure_in_memory_clients(&self, clients: u64) -> Result<Measurement> {
        let built = if self.quick { workspace::debug_dir()? } else { workspace::release_crowd()? };
        let mut command = Command::new(built.join("pinfold-crowd"));
        command.arg(self.dir.join(format!("crowd-{clients}")));
        command.args(["--sessions", &clients.to_string(), "--seconds", &self.seconds.to_string()]);
        run_load(&mut command)
    }
}
