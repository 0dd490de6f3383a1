//! Measures the rows that compare a queue with many kept results to an empty queue.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pinfold_bench::Measurement;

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
        let row = match self.quick {
            true => Row { nodes: QUICK_RESULTS, sessions: QUICK_SUBMITTERS, ..*row },
            false => *row,
        };
        let mut series = [Kind::Pinfold.name(), Baseline::EmptyQueue.name()].map(Series::new);
        for _ in 0..self.rounds {
            for (series, nodes) in series.iter_mut().zip([row.nodes, 0]) {
                series.rounds.push(self.run_queue(&Row { nodes, ..row }, restarts)?);
            }
        }
        Ok(series.into())
    }

    fn run_queue(&self, row: &Row, restarts: bool) -> Result<Measurement> {
        let mut cluster = self.start(Kind::Pinfold, row, "")?;
        let seconds = if self.quick { QUICK_SECONDS } else { self.seconds.max(MIN_SECONDS) };
        let mut command = Command::new(self.programs.own.join("pinfold-queue-load"));
        command.arg(cluster.hosts()).arg(row.nodes.to_string()).stdout(Stdio::piped());
        command.args([row.sessions.to_string(), row.window.to_string(), seconds.to_string()]);
        let mut load =
            command.stdin(Stdio::piped()).spawn().context("cannot start pinfold-queue-load")?;
        let mut lines = BufReader::new(load.stdout.take().context("no output")?).lines();
        // The first line reports that the queue is filled.
        let started = lines.next().context("the queue was not filled").and_then(|_| {
            if !self.quick {
                wait_for_snapshots(&cluster)?;
            }
            drop(load.stdin.take());
            if restarts {
                std::thread::sleep(Duration::from_secs_f64(seconds / 3.0));
                restart(&mut cluster)?;
            }
            Ok(())
        });
        if let Err(error) = started {
            load.kill()?;
            load.wait()?;
            return Err(error);
        }
        let (report, status) = (lines.next(), load.wait()?);
        ensure!(status.success(), "pinfold-queue-load failed: {status}");
        serde_json::from_str(&report.context("no measurement")??).context("invalid measurement")
    }
}

/// Waits until the server writes no snapshot. Filling stores a day's results within two minutes,
/// which leaves the snapshots further behind than a queue's own work would.
fn wait_for_snapshots(cluster: &Cluster) -> Result<()> {
    let dir = cluster.members[0].dir.path().join("data/snapshots");
    let mut idle_polls = 0;
    while idle_polls < 2 {
        std::thread::sleep(Duration::from_millis(500));
        let mut files = std::fs::read_dir(&dir)?.flatten();
        let is_writing = files.any(|file| file.path().extension().is_some_and(|it| it == "tmp"));
        idle_polls = if is_writing { 0 } else { idle_polls + 1 };
    }
    Ok(())
}

fn restart(cluster: &mut Cluster) -> Result<()> {
    cluster.members[0].kill();
    cluster.members[0].launch()?;
    cluster.wait_until_serving()
}
