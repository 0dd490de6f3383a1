//! Measures the rows that compare job queues, on a backlog, a workflow or a bulk operation.
//!
//! Every measurement starts its own servers, so it never inherits the results of an earlier one.
//! Rows that have a contestant in common take their turns together, and share its measurements.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use pinfold_bench::{Latency, Measurement};
use xtask::step;

use super::Harness;
use super::comparison::Series;
use super::library::Library;
use super::process_tree;
use super::rows::{Method, Row};
use super::store::Store;
use super::target::Baseline;
use super::threads::ThreadProfile;

/// The number of jobs that run one at a time after the drain.
const SINGLES: u64 = 300;
/// The minimum duration of the warm-up and of the measurement, which both run whole workflows.
const WORKFLOW_SECONDS: f64 = 1.0;
const QUICK_JOBS: u64 = 20;
const QUICK_SINGLES: u64 = 2;

/// The line of JSON that a backlog program prints. `peers/node/backlog.mjs` defines the procedure.
/// `peers/node/operations.mjs` reports its operation as a drain.
#[derive(serde::Deserialize)]
struct BacklogReport {
    /// The names and versions of the third-party programs. It is absent for Pinfold.
    version: Option<String>,
    durability: String,
    #[serde(rename = "tasks")]
    jobs: u64,
    #[serde(default)]
    submitted_per_second: f64,
    /// The start and the end of the drain, in seconds on the monotonic clock.
    drain_started: f64,
    drain_ended: f64,
    #[serde(default)]
    single_p50_us: f64,
    #[serde(default)]
    single_p99_us: f64,
}

/// The line of JSON that `peers/node/recorder.mjs` prints for a workflow program.
#[derive(serde::Deserialize)]
struct WorkflowReport {
    operations: u64,
    seconds: f64,
}

/// A job queue with everything that distinguishes its measurement from those of other rows.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Contestant {
    library: Library,
    case: &'static str,
    /// Whether the program converts its values to JSON text, instead of leaving that to Pinfold.
    is_text: bool,
    servers: usize,
    /// The worker's concurrency.
    slots: usize,
    bytes: usize,
    /// The number of jobs in the backlog or in the workflow.
    jobs: u64,
}

impl Contestant {
    /// Returns `true` if a row compares the time of this contestant's single jobs.
    fn times_singles(&self) -> bool {
        use Library::{BullMq, DurableBullMq, NodeJobs};
        let is_standard = (self.servers, self.slots, self.case, self.bytes)
            == (1, Row::QUEUE.window, Row::QUEUE.case, Row::QUEUE.bytes);
        is_standard && matches!(self.library, NodeJobs | BullMq | DurableBullMq)
    }
}

/// The CPU time of the servers and of the program, in that order, at each event of a backlog.
#[derive(Default)]
struct CpuTimes {
    /// `None` if the program does not report this event.
    submit_started: Option<[Duration; 2]>,
    drain_started: [Duration; 2],
    drain_ended: [Duration; 2],
}

/// A contestant's program and its measurements so far.
struct Progress {
    /// The benchmark program, without the arguments.
    program: Command,
    series: Series,
}

impl Harness<'_> {
    /// Returns the row's contestants and their names, starting with Pinfold. A row that does not
    /// compare job queues has none.
    fn contestants(&self, row: &Row) -> Vec<(&'static str, Contestant)> {
        let Method::Queue(library) = row.method else { return Vec::new() };
        let Row { case, servers, window: slots, bytes, .. } = *row;
        let jobs = if self.quick { QUICK_JOBS } else { row.nodes };
        let ours = Contestant { library, case, is_text: false, servers, slots, bytes, jobs };
        let theirs = |baseline| match baseline {
            Baseline::OneServer => Some(Contestant { servers: 1, ..ours }),
            Baseline::TenthOfSize => Some(Contestant { jobs: jobs / 10, ..ours }),
            Baseline::JsonText => Some(Contestant { is_text: true, ..ours }),
            Baseline::Client(library) if self.quick && !library.is_ours() => None,
            Baseline::Client(library) => {
                Some(Contestant { library, jobs: jobs.min(library.max_jobs()), ..ours })
            }
            _ => None,
        };
        let mut all = vec![(library.name(), ours)];
        all.extend(row.baselines().filter_map(|it| Some((it.name(), theirs(it)?))));
        all.dedup();
        all
    }

    /// Returns `true` if the rows have a contestant in common.
    pub(super) fn have_common_contestant(&self, first: &Row, second: &Row) -> bool {
        let others = self.contestants(second);
        self.contestants(first).iter().any(|(_, it)| others.iter().any(|(_, other)| other == it))
    }

    /// Lets the contestants of all `rows` take turns, and returns the series of each row. A
    /// contestant that fails makes only its own rows fail.
    pub(super) fn measure_queues(&self, rows: &[&Row]) -> Vec<Result<Vec<Series>>> {
        let mut field: Vec<(Contestant, Result<Progress>)> = Vec::new();
        for (name, contestant) in rows.iter().flat_map(|row| self.contestants(row)) {
            if field.iter().any(|(other, _)| *other == contestant) {
                continue;
            }
            match contestant.library.command(self) {
                Err(error) if !contestant.library.is_ours() => {
                    step::skip(format!("comparison with {name}"), format!("{error:#}"));
                }
                program => {
                    let start = |program| Progress { program, series: Series::new(name) };
                    field.push((contestant, program.map(start)));
                }
            }
        }
        let rounds = rows.iter().map(|row| self.rounds(row)).max().unwrap_or(0);
        for round in 1..=rounds {
            let started = Instant::now();
            for (contestant, state) in &mut field {
                if let Ok(progress) = state
                    && let Err(error) = self.take_turn(contestant, progress)
                {
                    *state = Err(error);
                }
            }
            eprintln!("round {round} of {rounds} took {:.0?}", started.elapsed());
        }
        let series = |(name, contestant): (&str, Contestant)| {
            Some(match &field.iter().find(|(other, _)| *other == contestant)?.1 {
                Ok(progress) => Ok(Series { system: name.to_owned(), ..progress.series.clone() }),
                Err(error) => Err(anyhow!("{name}: {error:#}")),
            })
        };
        let of_row = |row: &&Row| self.contestants(row).into_iter().filter_map(series).collect();
        rows.iter().map(of_row).collect()
    }

    fn take_turn(&self, contestant: &Contestant, progress: &mut Progress) -> Result<()> {
        let Contestant { library, case, is_text, servers, slots, bytes, jobs } = *contestant;
        let Progress { program, series } = progress;
        let store = self.start_store(library, &Row { servers, ..Row::QUEUE })?;
        let mut command = Command::new(program.get_program());
        command.envs(program.get_envs().filter_map(|(name, value)| Some((name, value?))));
        // The workers that the program starts inherit these variables.
        command.env("BENCH_CASE", case).env("BENCH_AS_TEXT", if is_text { "1" } else { "" });
        command.args(program.get_args()).arg(store.address()?);
        if matches!(library, Library::NodeChain | Library::BullMqChain) {
            let seconds = WORKFLOW_SECONDS.min(self.seconds);
            command.args([jobs as f64, bytes as f64, seconds, seconds].map(|it| it.to_string()));
            series.rounds.push(run_workflows(&mut command)?);
            return Ok(());
        }
        command.args([slots as u64, bytes as u64, jobs].map(|it| it.to_string()));
        if contestant.times_singles() {
            command.arg(if self.quick { QUICK_SINGLES } else { SINGLES }.to_string());
        }
        let (report, cpu) = match &store {
            Store::Pinfold(cluster) if self.counts_threads => {
                let profile = ThreadProfile::start(cluster, self.dir)?;
                let (report, cpu) = run_backlog(&mut profile.wrap(&command), &store)?;
                let costs = profile.finish(report.drain_started..report.drain_ended, jobs)?;
                println!("{}, {slots} slots, per job of the drain:\n{costs}", library.name());
                (report, cpu)
            }
            _ => run_backlog(&mut command, &store)?,
        };
        series.push_report(report, &cpu);
        Ok(())
    }
}

fn run_workflows(command: &mut Command) -> Result<Measurement> {
    let output = step::output(command)?;
    let WorkflowReport { operations, seconds } =
        serde_json::from_str(&output).with_context(|| format!("invalid report {output:?}"))?;
    let per_second = operations as f64 / seconds;
    Ok(Measurement { operations, seconds, per_second, ..Measurement::default() })
}

/// Runs a backlog program. Returns its report, and the CPU times of its last backlog.
fn run_backlog(command: &mut Command, store: &Store) -> Result<(BacklogReport, CpuTimes)> {
    let mut program = command.stdout(Stdio::piped()).spawn().context("cannot start the program")?;
    let output = BufReader::new(program.stdout.take().context("no output")?);
    let cpu_times = || process_tree::cpu_times([&store.process_ids(), &[program.id()]]);
    let (mut cpu, mut last) = (CpuTimes::default(), String::new());
    for line in output.lines().map_while(Result::ok) {
        match &*line {
            "submit started" => cpu.submit_started = Some(cpu_times()),
            "drain started" => cpu.drain_started = cpu_times(),
            "drain ended" => cpu.drain_ended = cpu_times(),
            _ => last = line,
        }
    }
    let status = program.wait()?;
    ensure!(status.success(), "{command:?}: {status}");
    let report = serde_json::from_str(&last).with_context(|| format!("invalid report {last:?}"))?;
    Ok((report, cpu))
}

impl Series {
    fn push_report(&mut self, report: BacklogReport, cpu: &CpuTimes) {
        let (p50, p99) = (report.single_p50_us, report.single_p99_us);
        let seconds = report.drain_ended - report.drain_started;
        let per_job_since = |start: [Duration; 2]| {
            let times = [0, 1].map(|side| cpu.drain_ended[side].saturating_sub(start[side]));
            times.map(|time| time.as_secs_f64() * 1e6 / report.jobs as f64)
        };
        let [server_us, load_us] = per_job_since(cpu.drain_started);
        let job_us = cpu.submit_started.map_or(0.0, |start| per_job_since(start).iter().sum());
        self.rounds.push(Measurement {
            operations: report.jobs,
            seconds,
            per_second: report.jobs as f64 / seconds,
            submitted_per_second: report.submitted_per_second,
            job_us,
            server_us,
            load_us,
            latency: Latency { p50, p99, ..Latency::default() },
            ..Measurement::default()
        });
        (self.version, self.durability) = (report.version, Some(report.durability));
    }
}
