//! Measures the rows that compare a queue with many kept results to an empty queue.
//!
//! The old queue is filled once. Its server is suspended during the empty queue's turns, so all of
//! its background work, such as snapshots, falls into its own measurements.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pinfold_bench::Measurement;
use rustix::process::Signal;
use xtask::step;

use super::Harness;
use super::cluster::{Cluster, Kind};
use super::comparison::Series;
use super::rows::Row;
use super::target::Baseline;

/// The minimum duration of a measurement. It must cover the work of a new master, or a restart.
const MIN_SECONDS: f64 = 15.0;
const QUICK_SECONDS: f64 = 0.3;
const QUICK_RESULTS: u64 = 1_000;
const QUICK_SUBMITTERS: usize = 2;

impl Harness<'_> {
    pub(super) fn measure_old_queue(&self, row: &Row, restarts: bool) -> Result<Vec<Series>> {
        let row = &match self.quick {
            true => Row { nodes: QUICK_RESULTS, sessions: QUICK_SUBMITTERS, ..*row },
            false => *row,
        };
        let mut old = self.start(Kind::Pinfold, row, "")?;
        let expiring_seconds = (self.rounds + 1) as f64 * self.queue_seconds();
        let numbers = [row.nodes.to_string(), expiring_seconds.to_string()];
        step::run(self.queue_load(&old, "fill").args(numbers))?;
        if !self.quick {
            // Filling stores a day's results within minutes, which leaves the snapshots further
            // behind than a queue's own work would. The next write starts the overdue one.
            wait_for_snapshot(&old)?;
            step::output(self.queue_load(&old, "run").args(["1", "1", "0"]))?;
            wait_for_snapshot(&old)?;
        }
        let [mut ours, mut baseline] =
            [Kind::Pinfold.name(), Baseline::EmptyQueue.name()].map(Series::new);
        for _ in 0..self.rounds {
            signal(&mut old, Signal::CONT)?;
            ours.rounds.push(self.run_queue(&mut old, row, restarts)?);
            signal(&mut old, Signal::STOP)?;
            let mut empty = self.start(Kind::Pinfold, row, "")?;
            step::run(self.queue_load(&empty, "fill").args(["0", "0"]))?;
            baseline.rounds.push(self.run_queue(&mut empty, row, restarts)?);
        }
        Ok(vec![ours, baseline])
    }

    fn queue_seconds(&self) -> f64 {
        if self.quick { QUICK_SECONDS } else { self.seconds.max(MIN_SECONDS) }
    }

    fn queue_load(&self, cluster: &Cluster, step: &str) -> Command {
        let mut command = Command::new(self.programs.own.join("pinfold-queue-load"));
        command.arg(cluster.hosts()).arg(step);
        command
    }

    fn run_queue(&self, cluster: &mut Cluster, row: &Row, restarts: bool) -> Result<Measurement> {
        let (mut load, seconds) = (self.queue_load(cluster, "run"), self.queue_seconds());
        load.args([row.sessions.to_string(), row.window.to_string(), seconds.to_string()]);
        let mut load =
            load.stdout(Stdio::piped()).spawn().context("cannot start pinfold-queue-load")?;
        let mut lines = BufReader::new(load.stdout.take().context("no output")?).lines();
        // The first line reports that the measurement has begun.
        if lines.next().is_some() && restarts {
            thread::sleep(Duration::from_secs_f64(seconds / 3.0));
            if let Err(error) = restart(cluster) {
                load.kill()?;
                load.wait()?;
                return Err(error);
            }
        }
        let (report, status) = (lines.next(), load.wait()?);
        ensure!(status.success(), "pinfold-queue-load failed: {status}");
        serde_json::from_str(&report.context("no measurement")??).context("invalid measurement")
    }
}

/// Waits until the server writes no snapshot.
fn wait_for_snapshot(cluster: &Cluster) -> Result<()> {
    let dir = cluster.members[0].dir.path().join("data/snapshots");
    loop {
        thread::sleep(Duration::from_secs(1));
        let mut files = std::fs::read_dir(&dir)?.flatten();
        if !files.any(|file| file.path().extension().is_some_and(|it| it == "tmp")) {
            return Ok(());
        }
    }
}

fn signal(cluster: &mut Cluster, signal: Signal) -> Result<()> {
    cluster.members[0].process.as_mut().context("the server is not running")?.signal(signal)
}

fn restart(cluster: &mut Cluster) -> Result<()> {
    cluster.members[0].kill();
    cluster.members[0].launch()?;
    cluster.wait_until_serving()
}
