//! The `pinfold-sim` binary, which runs the simulation for `cargo x sim`.

use std::io::IsTerminal;
use std::ops::Range;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Parser, ValueEnum};
use mimalloc::MiMalloc;
use pinfold_sim::{Bug, Report, RunConfig, Scenario, Violation, run_range, shrink};
use serde_json::json;

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// The maximum number of runs spent on shrinking the fault schedule after a violation.
const MAX_SHRINK_RUNS: usize = 60;

/// Run the deterministic simulation for a range of seeds
#[derive(Parser)]
#[command(
    name = "cargo x sim",
    after_help = "Exit status: 0 if all seeds pass, 1 if a seed finds a violation, 2 if the \
                  arguments are invalid."
)]
struct Arguments {
    /// Run the seeds from A up to, but not including, B
    #[arg(long, value_name = "A..B", default_value = "0..100", value_parser = parse_range)]
    seeds: Range<u64>,
    /// Replay a single seed exactly and print its trace hash
    #[arg(long, conflicts_with = "seeds")]
    seed: Option<u64>,
    /// Virtual duration of each run in seconds, at least 20
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(20..))]
    seconds: u64,
    /// Initial number of servers; two more may join. The storage scenario always starts with one
    /// [default: 3 or 5 by seed for requests, recipes and failover, otherwise 3]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=9))]
    nodes: Option<u64>,
    /// Plant a bug to verify that it is caught; `list` shows the bugs and `count` tries each one
    #[arg(long)]
    bug: Option<String>,
    /// Scenario to simulate
    #[arg(long, value_enum, default_value_t)]
    scenario: Scenario,
    /// Print server logs to standard error at this level: error, warn, info, debug or trace
    #[arg(long, value_name = "LEVEL", requires = "seed")]
    log: Option<tracing::Level>,
    /// Print only the result, as one line of JSON
    #[arg(long)]
    json: bool,
}

fn parse_range(text: &str) -> Result<Range<u64>, &'static str> {
    let parsed = text.split_once("..").and_then(|(a, b)| Some(a.parse().ok()?..b.parse().ok()?));
    parsed.filter(|range| !range.is_empty()).ok_or("expected A..B with A < B")
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Some(level) = arguments.log {
        let subscriber =
            tracing_subscriber::fmt().with_max_level(level).without_time().with_ansi(false);
        subscriber.with_writer(std::io::stderr).init();
    }
    let seeds = arguments.seed.map_or(arguments.seeds.clone(), |seed| seed..seed + 1);
    let (scenario, servers, seconds) = (arguments.scenario, arguments.nodes, arguments.seconds);
    let mut config = RunConfig { seed: 0, scenario, servers, seconds, bug: None };
    match arguments.bug.as_deref() {
        Some("all") => return run_bugs(&config, seeds, arguments.json),
        Some(name) => match Bug::from_name(name) {
            Some(bug) => {
                (config.bug, config.scenario) = (Some(bug), bug.scenario());
            }
            None => return list_bugs(name),
        },
        None => {}
    }
    let start = Instant::now();
    let result = run_all(&config, seeds.clone(), arguments.json);
    match result {
        Ok(total) => {
            print_report(&arguments, &total, seeds, start.elapsed());
            ExitCode::SUCCESS
        }
        Err(violations) => {
            print_violations(&arguments, &config, &violations);
            ExitCode::FAILURE
        }
    }
}

fn list_bugs(name: &str) -> ExitCode {
    let list = Bug::ALL.iter().map(|(name, _, description)| format!("{name:<24}{description}\n"));
    let list: String = list.collect();
    if name == "list" {
        print!("{list}");
        return ExitCode::SUCCESS;
    }
    eprint!("error: unknown bug {name}; the available bugs are:\n{list}");
    ExitCode::from(2)
}

/// Plants each bug in turn, and succeeds if every bug is caught by at least one of the seeds.
fn run_bugs(config: &RunConfig, seeds: Range<u64>, json: bool) -> ExitCode {
    let mut caught = serde_json::Map::new();
    for (name, bug, _) in Bug::ALL {
        let scenario = bug.scenario();
        let config = RunConfig { bug: Some(bug), scenario, ..config.clone() };
        let found = run_all(&config, seeds.clone(), json).err().map(|mut all| all.remove(0));
        if !json {
            match &found {
                Some(Violation { seed, at_ms, message, .. }) => {
                    println!("{name:<24}caught with seed {seed}, at {at_ms} ms: {message}");
                }
                None => println!("{name:<24}not caught"),
            }
        }
        caught.insert(name.to_owned(), json!(found.map(|found| found.seed)));
    }
    let all_caught = caught.values().all(|seed| !seed.is_null());
    if json {
        println!("{}", json!({ "caught": caught }));
    }
    if all_caught { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs all seeds. Unless `quiet` is set, progress is printed continuously on a terminal and every
/// 10 seconds otherwise.
fn run_all(config: &RunConfig, seeds: Range<u64>, quiet: bool) -> Result<Report, Vec<Violation>> {
    let count = seeds.end - seeds.start;
    let is_terminal = std::io::stderr().is_terminal();
    let mut last_printed = Instant::now();
    let result = run_range(config, seeds, |done| {
        if !quiet && is_terminal {
            eprint!("\r{done} of {count} seeds ");
        } else if !quiet && last_printed.elapsed() >= Duration::from_secs(10) {
            last_printed = Instant::now();
            eprintln!("{done} of {count} seeds");
        }
    });
    if !quiet && is_terminal {
        eprintln!();
    }
    result
}

fn print_report(arguments: &Arguments, total: &Report, seeds: Range<u64>, elapsed: Duration) {
    let count = seeds.end - seeds.start;
    let Report { replies, events, entries, faults, crashes, acquired, jobs, .. } = *total;
    let Report { scheduled, items, additions, passages, trace, .. } = *total;
    if arguments.json {
        let result = json!({
            "violation": null, "seeds": count, "seconds": arguments.seconds,
            "nodes": arguments.nodes, "answers": replies, "events": events, "entries": entries,
            "faults": faults, "falls": crashes, "scopes": acquired, "tasks": jobs,
            "scheduled": scheduled, "damaged_files": total.damaged_files,
            "items": items, "additions": additions, "passages": passages,
            "took_ms": elapsed.as_millis() as u64, "trace": format!("{trace:016x}"),
        });
        return println!("{result}");
    }
    println!(
        "{count} seeds of {} virtual seconds in {:.0} s: {replies} replies, {events} events, \
         {entries} entries, {faults} faults, {crashes} server outages, no violation",
        arguments.seconds,
        elapsed.as_secs_f64()
    );
    if total.damaged_files > 0 {
        println!("{} files damaged or deleted", total.damaged_files);
    }
    if acquired + jobs > 0 {
        println!(
            "{acquired} resources acquired, {jobs} jobs finished, {scheduled} jobs submitted \
             by schedules, {items} queue items consumed, {additions} counter additions, \
             {passages} barriers passed"
        );
    }
    if count == 1 {
        println!("trace {trace:016x}");
    }
}

/// Lists the violations, of which there is at least one, and shrinks the faults of the first.
fn print_violations(arguments: &Arguments, config: &RunConfig, violations: &[Violation]) {
    let violation = violations[0].clone();
    let config = RunConfig { seed: violation.seed, ..config.clone() };
    let bug = arguments.bug.as_ref().map_or(String::new(), |name| format!(" --bug {name}"));
    let RunConfig { seed, servers, seconds, .. } = config;
    let scenario = config.scenario.to_possible_value();
    let scenario = scenario.as_ref().map_or("requests", |value| value.get_name());
    let nodes = servers.map_or(String::new(), |servers| format!(" --nodes {servers}"));
    let command =
        format!("cargo x sim --scenario {scenario} --seed {seed}{nodes} --seconds {seconds}{bug}");
    let Violation { at_ms, message, trace, .. } = violation.clone();
    if !arguments.json {
        violations.iter().for_each(|violation| println!("violation: {violation}"));
        println!("trace {trace:016x}");
        eprintln!("shrinking the fault schedule of seed {seed} (at most {MAX_SHRINK_RUNS} runs)");
    }
    // Skip shrinking if logging is enabled, since the extra runs would add unrelated log output.
    let max_runs = if arguments.log.is_some() { 0 } else { MAX_SHRINK_RUNS };
    let (reduced, reduced_violation) = shrink(&config, violation, max_runs);
    if arguments.json {
        let faults: Vec<String> = reduced.iter().map(|fault| fault.to_string()).collect();
        let found = json!({
            "seed": seed, "nodes": servers, "seconds": seconds, "at_ms": at_ms, "what": message,
            "trace": format!("{trace:016x}"), "schedule": faults, "again": command,
        });
        let seeds: Vec<u64> = violations.iter().map(|violation| violation.seed).collect();
        return println!("{}", json!({ "violation": found, "failed_seeds": seeds }));
    }
    println!("reduced fault schedule:");
    reduced.iter().for_each(|fault| println!("  {fault}"));
    println!("violation with the reduced schedule: {reduced_violation}");
    println!("to reproduce: {command}");
}
