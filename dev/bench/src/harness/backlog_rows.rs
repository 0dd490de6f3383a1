//! Measures the rows that submit a backlog of tasks, drain it, and then run single tasks.
//!
//! Every measurement starts its own servers, so it never inherits the results of an earlier one.

use std::process::Command;

use anyhow::{Context, Result};
use pinfold_bench::{Latency, Measurement};
use xtask::build::third_party::Redis;
use xtask::step;

use super::Harness;
use super::cluster::Kind;
use super::comparison::Series;
use super::library::Library;
use super::rows::Row;
use super::target::Baseline;
use super::threads::ThreadProfile;

/// The number of tasks that run one at a time after the drain.
const SINGLES: u64 = 500;
/// The backlogs of the slower systems, for which the full one would take up to a minute per round.
const CELERY_TASKS: u64 = 3000;
const DRAMATIQ_TASKS: u64 = 10_000;
const QUICK_TASKS: u64 = 50;
const QUICK_SINGLES: u64 = 2;

/// The line of JSON that `backlog.mjs`, `backlog.py` and `tasks_pinfold.c` print.
#[derive(serde::Deserialize)]
struct BacklogReport {
    /// The names and versions of the third-party programs. It is absent for Pinfold.
    version: Option<String>,
    durability: String,
    tasks: u64,
    submitted_per_second: f64,
    /// The start and the end of the drain, in seconds on the monotonic clock.
    drain_started: f64,
    drain_ended: f64,
    single_p50_us: f64,
    single_p99_us: f64,
}

/// One of the systems that take turns in a row.
struct Contestant {
    library: Library,
    /// The row, with this system's number of servers and tasks.
    row: Row,
    /// The benchmark program, without the arguments that depend on the servers.
    program: Command,
    /// The Redis program, if the library connects to Redis.
    redis: Option<Redis>,
    series: Series,
}

impl Harness<'_> {
    pub(super) fn measure_backlog(&self, row: &Row, ours: Library) -> Result<Vec<Series>> {
        let row = if self.quick { Row { nodes: QUICK_TASKS, ..*row } } else { *row };
        let mut contestants = vec![self.contestant(ours.name(), ours, row)?];
        let mut baselines: Vec<Baseline> = row.baselines().collect();
        baselines.dedup();
        for baseline in baselines {
            let (library, row) = match baseline {
                Baseline::OneServer => (ours, Row { servers: 1, ..row }),
                Baseline::TenthOfTasks => (ours, Row { nodes: row.nodes / 10, ..row }),
                _ if self.quick => continue,
                Baseline::Client(it @ Library::Celery) => (it, Row { nodes: CELERY_TASKS, ..row }),
                Baseline::Client(it @ Library::Dramatiq) => {
                    (it, Row { nodes: DRAMATIQ_TASKS, ..row })
                }
                _ => (baseline.library().context("the baseline is not a task queue")?, row),
            };
            match self.contestant(baseline.name(), library, row) {
                Ok(contestant) => contestants.push(contestant),
                Err(error) if library.is_ours() => return Err(error),
                Err(error) => step::skip(format!("comparison with {}", library.name()), error),
            }
        }
        for _ in 0..self.rounds {
            for contestant in &mut contestants {
                let report = self.run_backlog(contestant);
                contestant.series.push_report(report.context(contestant.library.name())?);
            }
        }
        Ok(contestants.into_iter().map(|contestant| contestant.series).collect())
    }

    fn contestant(&self, name: &str, library: Library, row: Row) -> Result<Contestant> {
        let redis = library.server().is_none().then(Redis::newest).transpose()?;
        let program = library.command(self)?;
        Ok(Contestant { library, row, program, redis, series: Series::new(name) })
    }

    fn run_backlog(&self, contestant: &Contestant) -> Result<BacklogReport> {
        let Contestant { library, row, program, redis, .. } = contestant;
        let singles = if self.quick { QUICK_SINGLES } else { SINGLES };
        let command = |address: &str| {
            let mut command = Command::new(program.get_program());
            command.envs(program.get_envs().filter_map(|(name, value)| Some((name, value?))));
            command.args(program.get_args()).arg(address);
            let numbers = [row.window as u64, row.bytes as u64, row.nodes, singles];
            command.args(numbers.map(|number| number.to_string()));
            command
        };
        let run = |mut command: Command| -> Result<BacklogReport> {
            let output = step::output(&mut command)?;
            serde_json::from_str(&output).with_context(|| format!("invalid report {output:?}"))
        };
        if let Some(redis) = redis {
            let dir = tempfile::tempdir_in(self.dir)?;
            let server = redis.start(dir.path(), library.redis_options())?;
            return run(command(server.address()));
        }
        let cluster = self.start(Kind::Pinfold, row, "")?;
        if !self.counts_threads {
            return run(command(&cluster.hosts()));
        }
        let profile = ThreadProfile::start(&cluster, self.dir)?;
        let report = run(profile.wrap(&command(&cluster.hosts())))?;
        let costs = profile.finish(report.drain_started..report.drain_ended, report.tasks)?;
        println!("{}, per task of the drain:\n{costs}", library.name());
        Ok(report)
    }
}

impl Series {
    fn push_report(&mut self, report: BacklogReport) {
        let (p50, p99) = (report.single_p50_us, report.single_p99_us);
        let seconds = report.drain_ended - report.drain_started;
        self.rounds.push(Measurement {
            operations: report.tasks,
            seconds,
            per_second: report.tasks as f64 / seconds,
            submitted_per_second: report.submitted_per_second,
            latency: Latency { p50, p99, ..Latency::default() },
            ..Measurement::default()
        });
        (self.version, self.durability) = (report.version, Some(report.durability));
    }
}
