//! The benchmark harness, which compares Pinfold with other systems in a single run.
//!
//! [`rows`] defines the benchmarks and their targets. [`server_rows`] and
//! [`queue_rows`] start the servers and run the load programs. [`comparison`] turns the
//! measurements into ratios, which [`results`] saves as JSON. [`docs_page`] and [`chart`] write the
//! ones that [`headlines`] selects to the documentation.

mod chart;
mod cluster;
mod comparison;
mod docs_page;
mod etcd;
mod failover;
mod file_limit;
mod headlines;
mod library;
mod origin;
mod process_tree;
mod queue_rows;
mod results;
mod rows;
mod server_rows;
mod store;
mod target;
mod threads;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use cluster::{Kind, Programs};
use comparison::{Outcome, Series};
use origin::Origin;
use results::Results;
use rows::{Method, ROWS, Row};
use xtask::build::workspace;
use xtask::step::{self, Steps};

/// Compare Pinfold with BullMQ, River, Graphile Worker, Celery, Dramatiq, Apache ZooKeeper and etcd
///
/// Each row of the result table is one benchmark. The systems of a row take turns for several
/// rounds. A ratio is Pinfold's value divided by the other system's value in the same round. The
/// output shows the median, minimum and maximum of the ratios, and the median of all other values.
///
/// Metrics:
///   operations/s     Replies per second over all sessions. The backlog rows count the jobs whose
///                    results were stored during the drain, and the rows of one bulk operation
///                    or recipe count its jobs, items or members.
///   submitted/s      Jobs per second that were added to a backlog, in batches of 1,000.
///   CPU/op           User and system CPU time of all server processes per operation.
///   client CPU/op    User and system CPU time of the client process and its descendants, such as
///                    `pinfold work` and its children, per operation.
///   total CPU/op     The sum of CPU/op and client CPU/op.
///   CPU/job          The total CPU time of a backlog's submit and drain, per job.
///   median time,     Time from sending a request to reading its reply. Fixed-rate rows count from
///   p99, p99.9       the scheduled send time, and the failover row from the kill to the first
///                    accepted write. The backlog rows time single jobs from the submit to the
///                    result.
///   resident memory  Memory of the server processes at the end of the run.
///
/// A steady load is 20,000 requests per second that alternate between getData and setData. The
/// baseline "Pinfold, undisturbed" is that load without the background work.
///
/// The load generator and the servers share the CPUs, so CPU/op is more meaningful than
/// operations/s. If a request fails or a reply is lost, the row has no result, and the command
/// fails after it has run the remaining rows.
#[derive(clap::Parser)]
#[command(name = "cargo x bench", bin_name = "cargo x bench", verbatim_doc_comment)]
pub(crate) struct Args {
    /// Run only these rows
    #[arg(long, value_name = "ROW", num_args = 1..)]
    only: Vec<String>,
    /// List the rows and exit
    #[arg(long)]
    list: bool,
    /// Number of rounds per row [default: 7 for most backlogs of text, otherwise 3]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: Option<u16>,
    /// Seconds to measure each server in each round. A backlog or a chain always runs to its end
    #[arg(long, default_value_t = 4.0)]
    seconds: f64,
    /// Save all measurements to this JSON file. Rows that the file already contains are kept unless
    /// they are measured again
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Skip the rows that the --json file already contains
    #[arg(long, requires = "json")]
    resume: bool,
    /// Measure the rows that docs/reference/performance.md shows, and regenerate its table and
    /// chart. With --only, the other rows come from the --json file, and must be from the same
    /// commit and machine
    #[arg(long)]
    readme: bool,
    /// Measure the build in this directory instead of making one. It must contain pinfold,
    /// pinfold-load, libpinfold_node.so and lib_native.so, built from the current commit
    #[arg(long, value_name = "DIR")]
    build: Option<PathBuf>,
    /// Leave out the comparisons with etcd, whose server and load generator take minutes to build
    #[arg(long)]
    no_etcd: bool,
    /// In the backlog rows, also print the CPU time, instructions and system calls per job of each
    /// thread. This needs `perf` and the permission to trace, and slows the drain down
    #[arg(long, conflicts_with_all = ["json", "readme"])]
    threads: bool,
    /// Check only that each row produces a result, using debug builds, minimal sizes and no
    /// third-party systems
    #[arg(long, conflicts_with_all = ["json", "readme"])]
    quick: bool,
}

/// The programs and settings that all benchmarks of one invocation share.
struct Harness<'a> {
    programs: Programs,
    /// The directory for the servers' data and logs.
    dir: &'a Path,
    /// The number of rounds, or `None` for each row's default.
    rounds: Option<usize>,
    /// The duration of each measurement.
    seconds: f64,
    /// Whether this is a quick run. A quick run uses minimal sizes and only checks that each
    /// benchmark produces a result.
    quick: bool,
    /// Whether the backlog rows print the costs of each thread.
    counts_threads: bool,
}

impl Harness<'_> {
    fn rounds(&self, row: &Row) -> usize {
        self.rounds.filter(|_| row.rounds > 1).unwrap_or(row.rounds)
    }

    /// Returns one series for each system in each row of a group. Pinfold's series comes first.
    fn measure(&self, group: &[&Row]) -> Vec<Result<Vec<Series>>> {
        let row = group[0];
        vec![match row.method {
            Method::Queue(_) => return self.measure_queues(group),
            Method::Load(workload) => self.measure_load(row, workload),
            Method::Failover => self.measure_failover(row),
            Method::Bursts => self.measure_during_bursts(row),
        }]
    }

    /// Divides the rows into groups of adjacent rows that have contestants in common.
    fn groups<'r>(&self, rows: &[&'r Row]) -> Vec<Vec<&'r Row>> {
        let mut groups: Vec<Vec<&Row>> = Vec::new();
        for row in rows {
            match groups.last_mut() {
                Some(group) if group.iter().any(|it| self.have_common_contestant(it, row)) => {
                    group.push(row);
                }
                _ => groups.push(vec![row]),
            }
        }
        groups
    }

    /// Measures the rows, adds them to `results`, and returns a message for each row that failed.
    fn measure_all(
        &self,
        rows: &[&Row],
        origin: &Origin,
        results: &mut Results,
    ) -> Result<Vec<String>> {
        let (groups, mut failures) = (self.groups(rows), Vec::new());
        let mut steps = Steps::new(groups.len());
        for group in groups {
            steps.next(group.iter().map(|row| row.name).collect::<Vec<_>>().join(", "));
            for (row, measured) in group.iter().zip(self.measure(&group)) {
                match measured {
                    Ok(series) => {
                        let outcome = Outcome::new(row, origin.clone(), series);
                        println!("{}", outcome.text());
                        results.add(outcome)?;
                    }
                    Err(error) => {
                        eprintln!("{}: no result: {error:#}", row.name);
                        failures.push(format!("{}: {error:#}", row.name));
                    }
                }
            }
        }
        Ok(failures)
    }
}

pub(crate) fn run(args: Args) -> Result<()> {
    if args.list {
        ROWS.iter().for_each(|row| println!("{:20} {}", row.name, row.description));
        return Ok(());
    }
    let origin = Origin::current()?;
    let mut results = Results::open(args.json.clone())?;
    let mut rows = select_rows(&args.only)?;
    rows.retain(|row| !args.resume || !results.contains(row.name));
    if args.readme {
        rows.retain(|row| !args.only.is_empty() || headlines::shows(row.name));
        let mut needed = ROWS.iter().map(|row| row.name).filter(|name| headlines::shows(name));
        let is_planned = |name| rows.iter().any(|row| row.name == name);
        if let Some(name) = needed.find(|name| !is_planned(*name) && !results.contains(name)) {
            bail!("--readme needs the row {name}; add it to --only or name a --json file with it");
        }
        let kept = results.outcomes.iter().filter(|it| !is_planned(it.name));
        for outcome in kept.filter(|outcome| headlines::shows(outcome.name)) {
            outcome.origin.check_matches(outcome.name, &origin)?;
        }
    }
    file_limit::raise();
    let mut third_parties: Vec<_> = rows.iter().flat_map(|row| row.servers_to_compare()).collect();
    third_parties.retain(|kind| !(args.quick || args.no_etcd && *kind == Kind::Etcd));
    let programs = Programs::prepare(args.build.as_deref(), args.quick, &third_parties)?;
    if args.readme && third_parties.contains(&Kind::ZooKeeper) && !programs.has(Kind::ZooKeeper) {
        bail!("--readme needs Apache ZooKeeper, which is not available; install Java and Maven");
    }
    // The servers must write to a real disk. We use the build directory, because the system's
    // temporary directory might be in memory.
    let dir = tempfile::tempdir_in(workspace::target_dir()?);
    let dir = dir.context("cannot create a directory for the servers")?;
    let (rounds, seconds) =
        if args.quick { (Some(1), 0.2) } else { (args.rounds.map(usize::from), args.seconds) };
    let (quick, counts_threads) = (args.quick, args.threads);
    let harness = Harness { programs, dir: dir.path(), rounds, seconds, quick, counts_threads };
    let failures = harness.measure_all(&rows, &origin, &mut results)?;
    let missed: Vec<String> = results.outcomes.iter().flat_map(Outcome::missed_targets).collect();
    println!("missed targets: {}", missed.len());
    missed.iter().for_each(|line| println!("  {line}"));
    step::fail_if_any(&failures)?;
    if args.readme { docs_page::update(&results.outcomes) } else { Ok(()) }
}

/// Returns the rows with the given names, or all of them if `names` is empty.
fn select_rows(names: &[String]) -> Result<Vec<&'static Row>> {
    let known: Vec<&str> = ROWS.iter().map(|row| row.name).collect();
    if let Some(name) = names.iter().find(|name| !known.contains(&name.as_str())) {
        bail!("unknown benchmark {name:?}; choose from {}", known.join(", "));
    }
    let is_named = |row: &Row| names.iter().any(|name| name == row.name);
    Ok(ROWS.iter().filter(|row| names.is_empty() || is_named(row)).collect())
}

#[cfg(test)]
mod tests {
    use super::{Harness, Origin, Path, Programs, ROWS, Results};

    fn harness(dir: &Path, quick: bool) -> Harness<'_> {
        let programs = Programs { own: dir.into(), jars: None, etcd: None };
        Harness { programs, dir, rounds: Some(1), seconds: 0.1, quick, counts_threads: false }
    }

    #[test]
    fn failed_rows_are_reported_and_have_no_result() {
        // We point the harness at an empty directory. It finds no server programs there, so every
        // attempt to start a server fails.
        let dir = tempfile::tempdir().unwrap();
        let (rows, mut results) = ([&ROWS[0], &ROWS[1]], Results::open(None).unwrap());
        let failures =
            harness(dir.path(), true).measure_all(&rows, &Origin::default(), &mut results);
        let failures = failures.unwrap();
        assert!(results.outcomes.is_empty());
        assert_eq!(failures.len(), 2);
        assert!(failures[1].starts_with(ROWS[1].name), "{}", failures[1]);
    }

    #[test]
    fn no_contestant_is_measured_twice() {
        let harness = harness(Path::new(""), false);
        let groups = harness.groups(&ROWS.iter().collect::<Vec<_>>());
        for (index, group) in groups.iter().enumerate() {
            for later in groups[index + 1..].iter().flatten() {
                let is_repeated =
                    group.iter().any(|row| harness.have_common_contestant(row, later));
                assert!(!is_repeated, "{} must be next to {}", later.name, group[0].name);
            }
        }
        let shared = groups.iter().find(|group| group.len() > 1).unwrap();
        let names: Vec<_> = shared.iter().map(|row| row.name).collect();
        let expected = "tasks-node tasks-node-work tasks-node-3";
        assert_eq!(names.join(" "), expected);
    }
}
