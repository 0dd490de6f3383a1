//! Runs the wire suite, either against a given address or against Pinfold and Apache ZooKeeper.

use std::io::{ErrorKind, IsTerminal, Write, stdout};
use std::process::{ExitCode, Stdio};

use anyhow::{Result, ensure};
use xtask::step;

use crate::commands::fail_if_any;
use crate::servers::{SUPERUSER, Server};
use crate::suite::{self, Options, Verdict};

/// Short intervals, so that the checks of session expiry and znode collection finish quickly.
const SETTINGS: &[(&str, &str)] =
    &[("tickTime", "1000"), ("znode.container.checkIntervalMs", "1000")];

#[derive(clap::Args)]
#[command(next_help_heading = "Wire suite")]
#[command(group = clap::ArgGroup::new("standalone").multiple(true))]
pub(super) struct WireArgs {
    /// Run only the wire suite against this server, which must have no other clients. Exits with 1
    /// if a check fails, and with 2 if the suite cannot run
    #[arg(value_name = "HOST:PORT", value_parser = parse_address, group = "standalone")]
    address: Option<String>,
    /// Pass the address as an option instead of as an argument
    #[arg(long, value_name = "HOST:PORT", group = "standalone", conflicts_with = "address")]
    server: Option<String>,
    /// List the checks without running them
    #[arg(long, group = "standalone")]
    list: bool,
    /// Run only the checks with this item ID, or with this text in their title (repeatable)
    #[arg(long)]
    item: Vec<String>,
    /// Print the result as JSON
    #[arg(long, requires = "standalone")]
    json: bool,
    /// Use these digest credentials to check the server's superuser
    #[arg(long = "super", value_name = "USER:PASSWORD", requires = "standalone")]
    superuser: Option<String>,
    /// Check hard quotas, which the server must enforce (enforceQuota=true)
    #[arg(long, requires = "standalone")]
    quotas: bool,
    /// Wait for the server to collect container and TTL znodes, which can take several minutes
    #[arg(long, requires = "standalone")]
    collection: bool,
}

impl WireArgs {
    /// Returns `true` if the arguments ask for the wire suite without starting any server.
    pub(super) fn is_standalone(&self) -> bool {
        self.address.is_some() || self.server.is_some() || self.list
    }
}

/// Requires a port, so that a misspelled subcommand is not mistaken for a host name.
fn parse_address(text: &str) -> Result<String, &'static str> {
    if text.contains(':') { Ok(text.to_owned()) } else { Err("expected HOST:PORT or a subcommand") }
}

/// Lists the checks, or runs them against the given address. `only` holds extra `--item` filters.
pub(super) fn run_standalone(mut args: WireArgs, only: Vec<String>) -> ExitCode {
    args.item.extend(only);
    score(args).unwrap_or_else(|error| {
        eprintln!("{error:#}");
        ExitCode::from(2)
    })
}

fn score(args: WireArgs) -> Result<ExitCode> {
    let address = args.address.or(args.server).filter(|_| !args.list);
    let Some(address) = address else {
        print(&suite::list(&args.item))?;
        return Ok(ExitCode::SUCCESS);
    };
    let options = Options {
        superuser: args.superuser,
        enforces_quotas: args.quotas,
        waits_for_collection: args.collection,
    };
    let report = suite::run(&address, &options, &args.item)?;
    if args.json {
        print(&format!("{:#}\n", report.json(&address)))?
    } else {
        print(&report.text(stdout().is_terminal()))?
    }
    let (_, failed, _) = report.counts();
    Ok(if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Writes to stdout and ignores a closed pipe, so that the output can be piped into `head`.
fn print(text: &str) -> Result<()> {
    match stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(()),
    }
}

/// Starts each server and runs the suite against it.
///
/// Pinfold must pass every check. Apache ZooKeeper must fail exactly the checks that are listed as
/// deliberate differences.
pub(super) fn run_on_servers(args: &WireArgs, only: Option<Server>) -> Result<()> {
    let superuser = Some(SUPERUSER.to_owned());
    let options = Options { superuser, enforces_quotas: true, waits_for_collection: true };
    let mut failures = Vec::new();
    for server in Server::select(only, "the wire suite") {
        let running = server.start(SETTINGS, Stdio::null())?;
        eprintln!("running the wire suite against {server}");
        let report = suite::run(running.address(), &options, &args.item)?;
        let (passed, failed, not_enabled) = report.counts();
        print!("{}", report.not_passed(stdout().is_terminal()));
        println!("wire suite, {server}: {passed} passed, {failed} failed");
        // This server has every feature enabled, so a skipped check indicates a bug.
        ensure!(not_enabled == 0, "{server}: {not_enabled} checks were skipped as not enabled");
        let earlier_failures = failures.len();
        for result in &report.results {
            let title = result.title;
            let difference = suite::difference(title).filter(|_| server == Server::ZooKeeper);
            match (result.verdict == Verdict::Passed, difference) {
                (true, None) => {}
                (false, Some(reason)) => println!("  expected failure: {title} ({reason})"),
                (false, None) => failures.push(format!("{server} failed: {title}")),
                (true, Some(_)) => failures.push(format!("{server} passed unexpectedly: {title}")),
            }
        }
        let unexpected = failures.len() - earlier_failures;
        step::count(report.results.len() - unexpected, unexpected);
    }
    fail_if_any(&failures)
}
