//! Measures how the cost of an operation grows with the size of the system.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use pinfold_bench::{Measurement, Workload};
use xtask::build::workspace;

use super::client_rows::run_client;
use super::cluster::Kind;
use super::library::Library;
use super::rows::Row;
use super::server_rows::run_load;
use super::{Harness, file_limit, plot};

/// The quantity on the x-axis of a curve. Each variant also determines which workload is measured.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Axis {
    Sessions(Workload),
    /// The number of clients. Their connections are in memory, so the open file limit does not
    /// apply.
    InMemoryClients,
    /// The total number of znodes on the server.
    Znodes(Workload),
    /// The number of siblings of the znodes that are created and deleted.
    Siblings,
    /// The number of tasks in flight.
    Tasks,
    Workers,
}

/// The maximum number of znodes to measure on Apache ZooKeeper. The larger sizes do not fit into
/// its 2 GB heap.
const ZOOKEEPER_MAX_ZNODES: u64 = 1_000_000;

/// A curve that plots the server's CPU time per operation. The task queue curves plot the
/// wall-clock time per task instead.
#[derive(Clone, Copy, Debug)]
struct Curve {
    name: &'static str,
    description: &'static str,
    axis: Axis,
    points: &'static [u64],
    /// The parameters that stay the same at every point.
    row: Row,
}

const SESSIONS: &[u64] = &[1, 16, 256, 4096];
const ZNODES: &[u64] = &[1000, 10_000, 100_000, 1_000_000, 10_000_000];

const CURVES: &[Curve] = &[
    Curve {
        name: "get-by-sessions",
        description: "getData of 1 KiB, 4 in flight per session, by number of sessions",
        axis: Axis::Sessions(Workload::Get),
        points: SESSIONS,
        row: Row { window: 4, ..Row::DEFAULT },
    },
    Curve {
        name: "set-by-sessions",
        description: "setData of 1 KiB, 4 in flight per session, by number of sessions",
        axis: Axis::Sessions(Workload::Set),
        points: SESSIONS,
        row: Row { window: 4, ..Row::DEFAULT },
    },
    Curve {
        name: "get-by-znodes",
        description: "getData of 100 bytes, 64 sessions x 16 in flight, by number of znodes",
        axis: Axis::Znodes(Workload::Get),
        points: ZNODES,
        row: Row { bytes: 100, ..Row::DEFAULT },
    },
    Curve {
        name: "set-by-znodes",
        description: "setData of 100 bytes, 64 sessions x 16 in flight, by number of znodes",
        axis: Axis::Znodes(Workload::Set),
        points: ZNODES,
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
        axis: Axis::Sessions(Workload::Watch),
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
    Curve {
        name: "task-by-tasks",
        description: "one completed task, 4 workers, by number of tasks in flight",
        axis: Axis::Tasks,
        points: &[10, 100, 1000, 10_000, 100_000],
        row: Row { sessions: 4, bytes: 100, ..Row::DEFAULT },
    },
    Curve {
        name: "task-by-workers",
        description: "one completed task, 1,000 in flight, by number of workers",
        axis: Axis::Workers,
        points: &[1, 10, 100, 1000],
        row: Row { window: 1000, bytes: 100, ..Row::DEFAULT },
    },
];

/// The measurements of one server along a curve.
#[derive(Debug, serde::Serialize)]
pub(super) struct Line {
    #[serde(rename = "who")]
    pub(super) system: &'static str,
    /// Pairs of a size and the cost of one operation in microseconds.
    pub(super) points: Vec<(f64, f64)>,
    measured: Vec<Measurement>,
}

impl Harness<'_> {
    /// Measures the named curves, or all curves, and writes them to `output` as JSON and SVG.
    pub(super) fn draw_curves(&self, names: &[String], output: &Path) -> Result<()> {
        let curves = super::select(CURVES, |curve| curve.name, names)?;
        let cannot_write = || format!("cannot write to {}", output.display());
        std::fs::create_dir_all(output).with_context(cannot_write)?;
        for curve in curves {
            eprintln!("{}: {}", curve.name, curve.description);
            let mut lines = vec![self.measure_line(curve, Kind::Pinfold).context(curve.name)?];
            let is_portable =
                matches!(curve.axis, Axis::Sessions(_) | Axis::Znodes(_) | Axis::Siblings);
            if is_portable && self.programs.has(Kind::ZooKeeper) {
                lines.push(self.measure_line(curve, Kind::ZooKeeper).context(curve.name)?);
            }
            for Line { system, points, .. } in &lines {
                let points = points.iter().map(|(size, cost)| format!("{size}: {cost:.2} us"));
                println!("{} of {system}: {}", curve.name, points.collect::<Vec<_>>().join(", "));
            }
            let file = output.join(curve.name);
            let json = serde_json::to_string_pretty(&lines)?;
            std::fs::write(file.with_extension("json"), json).with_context(cannot_write)?;
            plot::draw(&file.with_extension("svg"), curve.description, &lines)?;
        }
        Ok(())
    }

    fn measure_line(&self, curve: &Curve, kind: Kind) -> Result<Line> {
        let (limit, reason) = match (curve.axis, kind) {
            (Axis::Sessions(_), _) => (file_limit::max_sessions(), "the open file limit"),
            (Axis::Znodes(_), Kind::ZooKeeper) => (ZOOKEEPER_MAX_ZNODES, "the heap size"),
            _ => (u64::MAX, ""),
        };
        let cluster = self.start(kind, &curve.row, "")?;
        match curve.axis {
            Axis::Sessions(workload) | Axis::Znodes(workload) => {
                self.warm_up_jvm(&cluster, &curve.row, workload)?;
            }
            Axis::Siblings => self.warm_up_jvm(&cluster, &curve.row, Workload::Turnover)?,
            Axis::InMemoryClients | Axis::Tasks | Axis::Workers => {}
        }
        let load = |row: Row, workload| {
            let warmup = if self.quick { 0.0 } else { 1.0 };
            run_load(&mut self.load_command(&cluster, &row, workload, warmup, self.seconds))
        };
        let tasks = |row: Row| -> Result<Measurement> {
            let mut command = Library::RustTasks.command(self)?;
            // A short warm-up is enough. The previous measurement leaves its workers registered,
            // but they disappear during the first batch of tasks.
            self.add_client_args(&mut command, &cluster.members[0].address, &row, 0.1);
            let measured = run_client(command.arg(row.sessions.to_string()))?;
            Ok(Measurement { server_us: 1e6 / measured.per_second, ..measured })
        };
        let mut line = Line { system: kind.name(), points: Vec::new(), measured: Vec::new() };
        let (row, mut znodes) = (curve.row, 0);
        for &size in if self.quick { &curve.points[..2] } else { curve.points } {
            if size > limit {
                eprintln!(
                    "{}: skipping {size} for {} because of {reason}",
                    curve.name,
                    kind.name()
                );
                continue;
            }
            let measured = match curve.axis {
                Axis::Sessions(workload) => load(Row { sessions: size as usize, ..row }, workload)?,
                Axis::InMemoryClients => self.measure_in_memory_clients(size)?,
                Axis::Znodes(workload) => {
                    self.fill(&cluster, size - std::mem::replace(&mut znodes, size))?;
                    load(row, workload)?
                }
                Axis::Siblings => load(Row { nodes: size, ..row }, Workload::Turnover)?,
                Axis::Tasks => tasks(Row { window: size as usize, ..row })?,
                Axis::Workers => tasks(Row { sessions: size as usize, ..row })?,
            };
            line.points.push((size as f64, measured.server_us));
            line.measured.push(measured);
        }
        Ok(line)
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
