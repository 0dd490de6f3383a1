//! `cargo x chaos outages`: checks that the recipes of every language recover from server outages.
//!
//! The `programs` directory has one program per language, which creates its recipes once at
//! startup. After each outage the harness writes `check TEXT` to the program's standard input. The
//! program exercises every recipe with that text and prints `ok` or an error. The harness also
//! compares each program's memory, threads and file descriptors over time to detect leaks.
//!
//! Beside those programs, the `holders` work during the outages, and are paused in turn. The
//! `tutorials` and the `partitions` each have their own server and faults.

mod holders;
mod partitions;
mod tutorials;

use std::collections::BTreeMap;
use std::process::Stdio;
use std::time::{Duration, Instant};
use std::{fmt, fs};

use anyhow::{Context, Result, ensure};
use holders::Holders;
use partitions::Fleet;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::time::{sleep, timeout};
use xtask::build::languages::{self, LANGUAGES, Program};

use crate::cluster::{Cluster, Config};
use crate::harness::ScenarioArgs;

/// The short tick lets the programs negotiate a session timeout of one second.
const CONFIG: Config = Config { size: 1, settings: "tickTime=200\n", is_faulty: false };
/// The duration of an outage that sessions can survive.
const SHORT: Duration = Duration::from_millis(300);
/// The duration of an outage that exceeds the session timeout.
const LONG: Duration = Duration::from_secs(3);
/// Maximum time for a program to reply to `check`.
const CHECK_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum time for a program to exit after `end`.
const EXIT_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of warm-up rounds. After these rounds, a program's resource usage should be stable.
const WARM_UP_ROUNDS: u32 = 12;

/// Check that a program in each language recovers from outages of its server
///
/// The server is paused, or killed and restarted with or without its data. Some outages are shorter
/// than the session timeout and some are longer. After each outage, all recipes that the programs
/// created at startup must work again. Meanwhile, holders in Python, Node and C store guarded
/// checkpoints, and one of them is paused beyond its session after every second outage. On a
/// second server, the tutorials' leaders and watchers go through kills, partitions and outages. On
/// a third, the members of a partitioner go through one cycle of kills, pauses, an outage and a
/// rolling deployment for every six outages.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Number of outages
    #[arg(long, default_value_t = 200)]
    rounds: u32,
    #[command(flatten)]
    scenario: ScenarioArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outage {
    Kill,
    /// The server is killed and restarts without its data.
    Wipe,
    Pause,
}

/// The sequence of outages, which repeats until all rounds are done.
const OUTAGES: [(Outage, Duration); 6] = [
    (Outage::Kill, SHORT),
    (Outage::Pause, LONG),
    (Outage::Kill, LONG),
    (Outage::Pause, SHORT),
    (Outage::Wipe, SHORT),
    (Outage::Wipe, LONG),
];

/// The resource usage of a process.
#[derive(Clone, Copy, Debug, serde::Serialize)]
struct Usage {
    memory_kib: u64,
    threads: u64,
    descriptors: u64,
}

impl Usage {
    /// Returns `true` if the growth since `baseline` is too large to be normal fluctuation.
    fn has_leaked_since(&self, baseline: &Usage) -> bool {
        self.threads > baseline.threads + 2
            || self.descriptors > baseline.descriptors + 4
            || self.memory_kib > baseline.memory_kib * 3 / 2 + 16 * 1024
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Usage { memory_kib, threads, descriptors } = self;
        write!(out, "{memory_kib} KiB, {threads} threads, {descriptors} descriptors")
    }
}

#[derive(Debug, Default, serde::Serialize)]
struct Report {
    rounds: u32,
    longest_recovery_ms: u128,
    /// The number of times that a holder was paused beyond its session.
    pauses: usize,
    /// The number of the holders' guarded writes that were judged.
    guarded_writes: u64,
    /// The usage of each language's program after the warm-up and at the end.
    processes: BTreeMap<&'static str, (Usage, Usage)>,
    partitions: partitions::Report,
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} outages; longest recovery: {} ms", self.rounds, self.longest_recovery_ms)?;
        write!(out, "\n{} pauses of holders; {} guarded writes", self.pauses, self.guarded_writes)?;
        write!(out, "\n{}", self.partitions)?;
        for (language, (baseline, last)) in &self.processes {
            write!(out, "\n{language:8} {last} (after warm-up: {baseline})")?;
        }
        Ok(())
    }
}

/// Runs the scenario. Fails if a recipe does not recover, a holder's write breaks a rule, or a
/// program leaks resources.
pub(crate) fn run(args: &Args) -> Result<()> {
    let programs = LANGUAGES.iter().map(|language| languages::outages(language));
    let programs: Vec<Program> = programs.collect::<Result<_>>()?;
    let holder_programs = holders::LANGUAGES.into_iter().map(languages::holder);
    let holder_programs: Vec<Program> = holder_programs.collect::<Result<_>>()?;
    let member_programs = holders::LANGUAGES.into_iter().map(languages::member);
    let member_programs: Vec<Program> = member_programs.collect::<Result<_>>()?;
    let server = args.scenario.server.program()?;
    xtask::scenario::run(args.scenario.folder.as_deref(), async |dir| {
        let election = tutorials::start(&server, &dir.join("tutorials")).await?;
        let fleet = Fleet::start(&member_programs, &server, &dir.join("partitions")).await?;
        let cycles = args.rounds.div_ceil(OUTAGES.len() as u32);
        let mut cluster = Cluster::on_loopback(&server, dir, CONFIG).await?;
        let processes = programs.iter().map(|program| Process::spawn(program, cluster.address(1)));
        let mut processes: Vec<Process> = processes.collect::<Result<_>>()?;
        let mut holders = Holders::start(&holder_programs, cluster.address(1), dir)?;

        // All parts mostly wait, and each has its own server.
        let outcome = tokio::try_join!(
            run_rounds(&mut cluster, &mut processes, &mut holders, args.rounds),
            async { tutorials::run(election).await.context("the tutorials' election") },
            async { fleet.run(cycles).await.context("the partitions") },
        );
        let violations = holders.violations();
        for violation in &violations {
            eprintln!("violation: {violation}");
        }
        let (report, (), partitions) = outcome?;
        let mut report = Report { partitions, ..report };

        let mut leaks = Vec::new();
        for process in &mut processes {
            let (language, usage) = (process.language, process.usage()?);
            let baseline = process.baseline.unwrap_or(usage);
            report.processes.insert(language, (baseline, usage));
            leaks.extend(usage.has_leaked_since(&baseline).then_some(language));
            process.stop().await.with_context(|| format!("cannot stop the {language} program"))?;
        }
        args.scenario.print(&report)?;
        ensure!(leaks.is_empty(), "these programs leak resources: {}", leaks.join(", "));
        ensure!(violations.is_empty(), "the holders' writes have the violations listed above");
        Ok(())
    })
}

async fn run_rounds(
    cluster: &mut Cluster,
    processes: &mut [Process],
    holders: &mut Holders,
    rounds: u32,
) -> Result<Report> {
    let mut report = Report { rounds, ..Report::default() };
    tokio::try_join!(check_all(processes, "begin"), holders.expect_progress())?;
    for (round, (outage, duration)) in (0..rounds).zip(OUTAGES.into_iter().cycle()) {
        if outage == Outage::Pause {
            cluster.pause(1, duration).await?;
        } else {
            cluster.kill(1)?;
            if outage == Outage::Wipe {
                cluster.wipe(1)?;
                holders.forget_znodes();
            }
            sleep(duration).await;
            cluster.start(1)?;
        }

        let recovery = async {
            let started = Instant::now();
            check_all(processes, &format!("round-{round}")).await.map(|()| started.elapsed())
        };
        let (recovery, ()) = tokio::try_join!(recovery, holders.expect_progress())
            .with_context(|| format!("after round {round} ({outage:?} for {duration:?})"))?;
        report.longest_recovery_ms = report.longest_recovery_ms.max(recovery.as_millis());

        if round % 2 == 0 {
            // The second term moves each language to another place in the next cycle of outages.
            let turn = report.pauses + round as usize / OUTAGES.len();
            let language = holders::LANGUAGES[turn % holders::LANGUAGES.len()];
            let paused = holders.pause(language).await;
            paused.with_context(|| format!("while pausing {language} after round {round}"))?;
            report.pauses += 1;
        }

        if round == WARM_UP_ROUNDS.min(rounds / 2) {
            for process in &mut *processes {
                process.baseline = Some(process.usage()?);
            }
        }
        if round % 10 == 9 {
            eprintln!("{} of {rounds} outages", round + 1);
        }
    }
    holders.kill();
    report.guarded_writes = holders.judged_writes();
    Ok(report)
}

/// Makes all programs exercise their recipes concurrently, and waits for their replies.
async fn check_all(processes: &mut [Process], text: &str) -> Result<()> {
    for process in &mut *processes {
        process.send(&format!("check {text}")).await?;
    }
    for Process { language, output, .. } in processes {
        let reply = timeout(CHECK_TIMEOUT, output.next_line()).await;
        let reply = reply.with_context(|| format!("the {language} program does not reply"))??;
        let reply = reply.with_context(|| format!("the {language} program has exited"))?;
        ensure!(reply == "ok", "{language}: {reply}");
    }
    Ok(())
}

/// A running test program. Dropping the value kills the process.
struct Process {
    language: &'static str,
    child: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
    /// The resource usage at the end of the warm-up.
    baseline: Option<Usage>,
}

impl Process {
    fn spawn(program: &Program, address: &str) -> Result<Process> {
        let language = program.language;
        let mut command = Command::new(&program.command[0]);
        command.args(&program.command[1..]).arg(address).process_group(0).kill_on_drop(true);
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.with_context(|| format!("cannot start the {language} program"))?;
        let input = child.stdin.take().expect("stdin is piped");
        let output = BufReader::new(child.stdout.take().expect("stdout is piped")).lines();
        Ok(Process { language, child, input, output, baseline: None })
    }

    async fn send(&mut self, line: &str) -> Result<()> {
        let written = self.input.write_all(format!("{line}\n").as_bytes()).await;
        written.with_context(|| format!("cannot write to the {} program", self.language))
    }

    /// Asks the program to shut down, and checks that it exits successfully.
    async fn stop(&mut self) -> Result<()> {
        self.send("end").await?;
        let status = timeout(EXIT_TIMEOUT, self.child.wait()).await??;
        ensure!(status.success(), "{status}");
        Ok(())
    }

    fn usage(&self) -> Result<Usage> {
        let dir = format!("/proc/{}", self.child.id().context("the program has exited")?);
        let status = fs::read_to_string(format!("{dir}/status"))?;
        let field = |name: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(name));
            line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or_default()
        };
        let descriptors = fs::read_dir(format!("{dir}/fd"))?.count() as u64;
        Ok(Usage { memory_kib: field("VmRSS:"), threads: field("Threads:"), descriptors })
    }
}
