//! `cargo x conformance` without a subcommand.
//!
//! Runs the cases in every language, the double execution test and the wire suite against both
//! servers. Given an address, it runs only the wire suite against that server.

mod double_execution;
mod wire;

use std::process::{ExitCode, Stdio};

use anyhow::{Result, bail};
use clap::ValueEnum;
use pinfold_conformance::case::{Case, Subject};
use pinfold_conformance::matrix::Matrix;
use xtask::build::languages::{LANGUAGES, Program};
use xtask::build::zookeeper;
use xtask::step;

use super::fail_if_any;
use crate::gaps;
use crate::servers::{Server, can_run_zookeeper};

/// Run the cases in every language and the wire suite against Pinfold and Apache ZooKeeper
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Test only these languages (rust, python, node, c)
    #[arg(long, value_delimiter = ',')]
    languages: Vec<String>,
    /// Run only the cases whose name contains this text
    #[arg(long)]
    case: Option<String>,
    /// Run only the cases for jobs
    #[arg(long)]
    jobs: bool,
    /// Also run the cases against this running server
    #[arg(long, value_name = "HOST:PORT")]
    also: Option<String>,
    /// Run only the wire suite
    #[arg(long)]
    suite: bool,
    /// Run only the double execution test, in which a paused worker finishes a reassigned job
    #[arg(long, conflicts_with_all = ["suite", "case", "driver", "also"])]
    late: bool,
    /// Run the cases through this command, which must implement the protocol in DRIVERS.md
    #[arg(long)]
    driver: Option<String>,
    /// Test only one server (pinfold or zookeeper). With an address or --list, an alias of --item
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
    #[command(flatten)]
    releases: zookeeper::Releases,
    /// Run only the cases that behave differently on older releases of Apache ZooKeeper
    #[arg(long, requires = "zookeeper")]
    quick: bool,
    #[command(flatten)]
    wire: wire::WireArgs,
}

pub(crate) fn run(args: Args) -> ExitCode {
    if args.wire.is_standalone() {
        wire::run_standalone(args.wire, args.only)
    } else {
        step::finish(run_selected(&args))
    }
}

fn run_selected(args: &Args) -> Result<()> {
    let only = match args.only.as_slice() {
        [] => None,
        [name] if let Ok(server) = Server::from_str(name, false) => Some(server),
        names => bail!("invalid --only {}: expected pinfold or zookeeper", names.join(", ")),
    };
    let releases = args.releases.chosen();
    if !releases.is_empty() {
        return run_cases_on_releases(args, &releases);
    }
    if args.suite {
        return wire::run_on_servers(&args.wire, only);
    }
    if args.late {
        return double_execution::run(&args.selected_languages(), only);
    }
    if !args.jobs {
        run_cases(args, Subject::Client, only)?;
    }
    if args.jobs || args.driver.is_none() {
        run_cases(args, Subject::Jobs, only)?;
    }
    // `--jobs`, `--case` and `--driver` apply only to the cases. If one of them is set, we skip the
    // remaining tests. If the user selected languages, we skip the wire suite.
    if args.jobs || args.case.is_some() || args.driver.is_some() {
        return Ok(());
    }
    double_execution::run(&args.selected_languages(), only)?;
    if args.languages.is_empty() { wire::run_on_servers(&args.wire, only) } else { Ok(()) }
}

fn run_cases(args: &Args, subject: Subject, only: Option<Server>) -> Result<()> {
    let cases = args.selected_cases(subject)?;
    if cases.is_empty() {
        return Ok(());
    }
    let (drivers, mut matrix) = (args.build_drivers(subject)?, Matrix::new(subject, &cases));
    for server in Server::select(only, "the conformance cases") {
        let running = server.start(&[], Stdio::inherit())?;
        matrix.run(&drivers, &server.to_string(), running.address());
    }
    if let Some(address) = &args.also {
        matrix.run(&drivers, address, address);
    }
    matrix.report()
}

/// Runs the cases against each of the given Apache ZooKeeper releases in turn.
fn run_cases_on_releases(args: &Args, releases: &[&str]) -> Result<()> {
    if !can_run_zookeeper("the cases for older releases") {
        return Ok(());
    }
    let (cases, drivers) =
        (args.selected_cases(Subject::Client)?, args.build_drivers(Subject::Client)?);
    let mut failures = Vec::new();
    for version in releases {
        let running = zookeeper::start_with(version, "")?;
        let mut matrix = Matrix::new(Subject::Client, &cases);
        matrix.run(&drivers, version, running.server.address());
        matrix.accept_gaps(|case| gaps::reason(case, version));
        failures.extend(matrix.report().err().map(|error| format!("{version}: {error:#}")));
    }
    fail_if_any(&failures)
}

impl Args {
    fn selected_languages(&self) -> Vec<&'static str> {
        let is_selected = |language: &&str| {
            self.languages.is_empty() || self.languages.iter().any(|name| name == language)
        };
        LANGUAGES.iter().copied().filter(is_selected).collect()
    }

    fn selected_cases(&self, subject: Subject) -> Result<Vec<Case>> {
        let mut cases = subject.load_cases()?;
        cases.retain(|case| self.case.as_ref().is_none_or(|text| case.name.contains(text)));
        cases.retain(|case| !self.quick || gaps::depends_on_release(&case.name));
        Ok(cases)
    }

    fn build_drivers(&self, subject: Subject) -> Result<Vec<Program>> {
        if let Some(line) = &self.driver {
            let command = line.split(' ').map(str::to_owned).collect();
            return Ok(vec![Program { language: "own", command }]);
        }
        let build = |language| {
            eprintln!("building the {language} driver");
            subject.build_driver(language)
        };
        self.selected_languages().into_iter().map(build).collect()
    }
}
