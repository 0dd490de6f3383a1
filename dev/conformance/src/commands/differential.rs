//! `cargo x conformance differential`: runs the same random programs on both servers.

use std::num::ParseIntError;
use std::ops::Range;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Instant;

use anyhow::{Result, ensure};
use pinfold_conformance::json_files;
use xtask::build::workspace;
use xtask::step;

use crate::differential::rules::{self, RULES, RuleCounts};
use crate::differential::{Divergence, Program, find_divergence, generate, shrink};
use crate::servers::{RunningServer, Server, can_run_zookeeper};

/// The settings of both servers. They allow short session timeouts, and they stop the servers from
/// deleting container and TTL znodes in the background.
const SETTINGS: &[(&str, &str)] = &[
    ("tickTime", "200"),
    ("minSessionTimeout", "300"),
    ("maxSessionTimeout", "700000"),
    ("znode.container.checkIntervalMs", "1000000000"),
];
/// The maximum number of candidate programs to run while shrinking.
const SHRINK_BUDGET: usize = 400;
/// The directory of regression programs. Each of these programs once made the servers diverge.
const PROGRAMS: &str = "dev/conformance/programs";

/// Run random programs on Pinfold and Apache ZooKeeper, and compare every reply
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Generate programs from one seed, or from the range A..B, which excludes B
    #[arg(long, default_value = "0..4", alias = "seed", value_parser = parse_seeds)]
    seeds: Range<u64>,
    /// Generate this many steps per program
    #[arg(long, default_value_t = 1000)]
    steps: usize,
    /// Run a saved program, or a directory of saved programs, instead of generated ones
    #[arg(long)]
    program: Option<PathBuf>,
    /// Compare this running server with Apache ZooKeeper instead of starting Pinfold
    #[arg(long, value_name = "HOST:PORT")]
    server: Option<String>,
    /// Print a diverging program without shrinking it
    #[arg(long)]
    no_shrink: bool,
}

fn parse_seeds(text: &str) -> Result<Range<u64>, ParseIntError> {
    match text.split_once("..") {
        Some((start, end)) => Ok(start.parse()?..end.parse()?),
        None => text.parse().map(|seed| seed..seed + 1),
    }
}

pub(crate) fn run(args: Args) -> Result<()> {
    if !can_run_zookeeper("the differential test") {
        return Ok(());
    }
    let saved = args.program.clone().unwrap_or_else(|| workspace::root().join(PROGRAMS));
    let mut programs: Vec<(String, Program)> = json_files::read(&saved)?;
    if args.program.is_none() {
        let seeds = args.seeds.clone();
        programs.extend(seeds.map(|seed| (format!("seed {seed}"), generate(seed, args.steps))));
    }
    let mut pair = ServerPair::start(&args)?;
    let (mut passed, mut failed, mut steps) = (0, 0, 0);
    let mut rule_counts = RuleCounts::new();
    let started = Instant::now();
    for (name, program) in programs {
        for (rule, count) in rules::rewrite_for_zookeeper(&program).1 {
            *rule_counts.entry(rule).or_default() += count;
        }
        steps += program.steps.len();
        let program_started = Instant::now();
        let Some(divergence) = pair.run(&program)? else {
            let seconds = program_started.elapsed().as_secs_f32();
            println!("{name}: {} steps, no divergence, {seconds:.1} s", program.steps.len());
            passed += 1;
            continue;
        };
        println!("{name}: divergence at step {}", divergence.step);
        failed += 1;
        // After a divergence, the two servers might be in different states. We therefore start a
        // new pair of servers for each use.
        drop(pair);
        report(&ServerPair::start(&args)?, program, divergence, args.no_shrink)?;
        pair = ServerPair::start(&args)?;
    }
    println!("requests affected by each deliberate difference (docs/compatibility.md):");
    for rule in RULES {
        println!("{:8}  {}: {}", rule_counts.get(rule.name).unwrap_or(&0), rule.name, rule.row);
    }
    let seconds = started.elapsed().as_secs();
    println!(
        "differential: {passed} programs agreed, {failed} diverged; {steps} steps in {seconds} s"
    );
    step::count(passed, failed);
    ensure!(failed == 0, "{failed} programs diverged");
    Ok(())
}

/// Shrinks a diverging program and prints it with the output of both servers.
fn report(
    pair: &ServerPair,
    mut program: Program,
    mut divergence: Divergence,
    no_shrink: bool,
) -> Result<()> {
    program.steps.truncate(divergence.step + 1);
    if pair.run(&program)?.is_none() {
        println!("the divergence is intermittent, so the program was not shrunk");
    } else if !no_shrink {
        eprintln!("shrinking the program");
        program = shrink(program, SHRINK_BUDGET, &mut |candidate| {
            matches!(pair.run(candidate), Ok(Some(_)))
        });
        match pair.run(&program)? {
            Some(smaller) => divergence = smaller,
            None => println!("the shrunk program diverges only intermittently"),
        }
    }
    println!("{}", serde_json::to_string(&program)?);
    println!("step {}: {:?}", divergence.step, program.steps.get(divergence.step));
    divergence.pinfold.iter().for_each(|line| println!("  pinfold   {line}"));
    divergence.zookeeper.iter().for_each(|line| println!("  zookeeper {line}"));
    println!("to add a regression test, save the program as {PROGRAMS}/<name>.json\n");
    Ok(())
}

/// The server under test and the Apache ZooKeeper that it is compared with.
struct ServerPair {
    address: String,
    /// The Pinfold process, or `None` if `--server` names a server that is already running.
    _pinfold: Option<RunningServer>,
    zookeeper: RunningServer,
}

impl ServerPair {
    fn start(args: &Args) -> Result<ServerPair> {
        let (address, _pinfold) = match &args.server {
            Some(address) => (address.clone(), None),
            None => {
                let pinfold = Server::Pinfold.start(SETTINGS, Stdio::null())?;
                (pinfold.address().to_owned(), Some(pinfold))
            }
        };
        let zookeeper = Server::ZooKeeper.start(SETTINGS, Stdio::null())?;
        Ok(ServerPair { address, _pinfold, zookeeper })
    }

    fn run(&self, program: &Program) -> Result<Option<Divergence>> {
        find_divergence(program, &self.address, self.zookeeper.address())
    }
}
