//! Measures the rows that compare a queue with many kept results to an empty queue.
//!
//! The queues take short turns, so that changes in the machine's speed affect both alike. Each
//! server is suspended during the other's turns, so all of its background work, such as snapshots,
//! falls into its own measurements.

use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use pinfold_bench::Measurement;
use rustix::process::Signal;
use xtask::step;

use super::Harness;
use super::cluster::{Cluster, Kind};
use super::comparison::Series;
use super::rows::Row;
use super::target::Baseline;

/// The minimum number of turns of one second in a round. A round must be long enough for a snapshot
/// of the old queue, or the median of the rounds would hide its cost.
const MIN_TURNS: u32 = 45;
/// The minimum duration of the only turn in a round with a restart.
const MIN_RESTART_SECONDS: f64 = 15.0;
/// The seconds that pass for each second of the old queue's turns. Results keep expiring during
/// the empty queue's turns, and while the last tasks of a turn finish.
const ELAPSED_PER_TURN: f64 = 2.3;
/// The time limit for one snapshot of the old queue.
const SNAPSHOT_SECONDS: u32 = 600;
const QUICK_SECONDS: f64 = 0.3;
const QUICK_RESULTS: u64 = 1_000;
const QUICK_SUBMITTERS: usize = 2;

impl Harness<'_> {
    pub(super) fn measure_old_queue(&self, row: &Row, restarts: bool) -> Result<Vec<Series>> {
        let row = &if self.quick {
            Row { nodes: QUICK_RESULTS, sessions: QUICK_SUBMITTERS, ..*row }
        } else {
            *row
        };
        let (turns, seconds) = match (self.quick, restarts) {
            (true, _) => (1, QUICK_SECONDS),
            (false, true) => (1, self.seconds.max(MIN_RESTART_SECONDS)),
            (false, false) => (MIN_TURNS.max(self.seconds as u32), 1.0),
        };
        let expiring = self.rounds(row) as f64 * f64::from(turns) * seconds * ELAPSED_PER_TURN;
        let mut old = self.start_queue(row, row.nodes, expiring)?;
        if !self.quick {
            // Filling stores a day's results within minutes, which leaves the snapshots further
            // behind than a queue's own work would. The next write starts the overdue one.
            wait_for_snapshot(&old)?;
            step::run(self.queue_load(&old, "fill").args(["0", "0"]))?;
            wait_for_snapshot(&old)?;
        }
        signal(&mut old, Signal::STOP)?;
        let mut series = [Kind::Pinfold.name(), Baseline::EmptyQueue.name()].map(Series::new);
        for _ in 0..self.rounds(row) {
            let mut empty = self.start_queue(row, 0, 0.0)?;
            let loads =
                [&mut old, &mut empty].into_iter().map(|it| self.start_load(it, row, seconds));
            let measured: Result<Vec<_>> = if restarts {
                // These turns outlast a session, so one load ends before the next starts.
                loads.map(|load| load?.run_with_restart(seconds / 3.0)).collect()
            } else {
                let mut loads = loads.collect::<Result<Vec<_>>>()?;
                for _ in 0..turns {
                    loads.iter_mut().try_for_each(|load| load.take_turn(|_| Ok(())))?;
                }
                loads.into_iter().map(Load::finish).collect()
            };
            series.iter_mut().zip(measured?).for_each(|(series, round)| series.rounds.push(round));
        }
        Ok(series.into())
    }

    fn start_queue(&self, row: &Row, results: u64, expiring_seconds: f64) -> Result<Cluster> {
        let cluster = self.start(Kind::Pinfold, row, "")?;
        let numbers = [results.to_string(), expiring_seconds.to_string()];
        step::run(self.queue_load(&cluster, "fill").args(numbers))?;
        Ok(cluster)
    }

    fn start_load<'a>(
        &self,
        cluster: &'a mut Cluster,
        row: &Row,
        seconds: f64,
    ) -> Result<Load<'a>> {
        signal(cluster, Signal::CONT)?;
        let mut command = self.queue_load(cluster, "run");
        command.args([row.sessions.to_string(), row.window.to_string(), seconds.to_string()]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().context("cannot start pinfold-queue-load")?;
        let output = BufReader::new(process.stdout.take().context("no output")?).lines();
        let mut load = Load { cluster, process, output };
        load.read_line()?;
        signal(load.cluster, Signal::STOP)?;
        Ok(load)
    }

    fn queue_load(&self, cluster: &Cluster, step: &str) -> Command {
        let mut command = Command::new(self.programs.own.join("pinfold-queue-load"));
        command.arg(cluster.hosts()).arg(step);
        command
    }
}

/// A load generator that waits for its next turn, and its suspended server.
struct Load<'a> {
    cluster: &'a mut Cluster,
    process: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Load<'_> {
    fn read_line(&mut self) -> Result<String> {
        Ok(self.output.next().context("pinfold-queue-load failed")??)
    }

    fn take_turn(&mut self, meanwhile: impl FnOnce(&mut Cluster) -> Result<()>) -> Result<()> {
        signal(self.cluster, Signal::CONT)?;
        writeln!(self.process.stdin.as_mut().context("no input")?)?;
        meanwhile(self.cluster)?;
        self.read_line()?;
        signal(self.cluster, Signal::STOP)
    }

    fn run_with_restart(mut self, after_seconds: f64) -> Result<Measurement> {
        self.take_turn(|cluster| {
            thread::sleep(Duration::from_secs_f64(after_seconds));
            cluster.members[0].kill();
            cluster.members[0].launch()?;
            cluster.wait_until_serving()
        })?;
        self.finish()
    }

    fn finish(mut self) -> Result<Measurement> {
        signal(self.cluster, Signal::CONT)?;
        drop(self.process.stdin.take());
        let (report, status) = (self.read_line()?, self.process.wait()?);
        ensure!(status.success(), "pinfold-queue-load failed: {status}");
        signal(self.cluster, Signal::STOP)?;
        serde_json::from_str(&report).context("invalid measurement")
    }
}

impl Drop for Load<'_> {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

/// Waits until the server writes no snapshot.
fn wait_for_snapshot(cluster: &Cluster) -> Result<()> {
    let dir = cluster.members[0].dir.path().join("data/snapshots");
    for _ in 0..SNAPSHOT_SECONDS {
        thread::sleep(Duration::from_secs(1));
        let mut files = std::fs::read_dir(&dir)?.flatten();
        if !files.any(|file| file.path().extension().is_some_and(|it| it == "tmp")) {
            return Ok(());
        }
    }
    bail!("the snapshot in {} is unfinished after {SNAPSHOT_SECONDS} s", dir.display())
}

fn signal(cluster: &mut Cluster, signal: Signal) -> Result<()> {
    cluster.members[0].process.as_mut().context("the server is not running")?.signal(signal)
}
