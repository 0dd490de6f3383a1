//! `cargo x conformance suites`: runs the test suites of third-party clients against Pinfold.
//!
//! Every test that passes against Apache ZooKeeper must also pass against Pinfold.

mod aiozk;
mod kazoo;
mod outcome;
mod pytest;

use std::fs;

use anyhow::{Context, Result, ensure};
use outcome::{Comparison, Runs};
use xtask::step;

use crate::servers::{Server, can_run_zookeeper};

/// How many more times a test is run after it fails only on Pinfold.
///
/// Many of these tests sleep for a fixed time or contain a race, so they can fail on a busy machine
/// with any server. For example, aiozk's `test_multi_watcher` stops waiting once 1,990 callbacks
/// have run, and then asserts that 2,000 have.
const RETRIES: usize = 2;

/// Run the test suites of third-party clients against both servers, and compare the results
#[derive(Clone, clap::Args)]
pub(crate) struct Args {
    /// Run the suites of these clients
    #[arg(default_values = ["kazoo", "aiozk"])]
    clients: Vec<Client>,
    /// Run each suite this many times. With one run, a failed test is retried twice. With more, a
    /// test counts as passed only if it passes every time
    #[arg(long, default_value_t = 1)]
    runs: usize,
    /// Test only Pinfold, and compare with the committed list of tests that pass on ZooKeeper
    #[arg(long)]
    only_pinfold: bool,
    /// Skip the kazoo tests that mostly wait, or that repeat others with a different event loop
    #[arg(long)]
    quick: bool,
    /// Overwrite the committed list with the tests that pass on Apache ZooKeeper
    #[arg(long, conflicts_with_all = ["only_pinfold", "quick", "select"])]
    accept: bool,
    /// Run kazoo's tests on an ensemble of this size
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=5))]
    #[arg(conflicts_with = "accept")]
    servers: u16,
    /// Run only the tests that match this pytest `-k` expression
    #[arg(long, short = 'k')]
    select: Option<String>,
    /// Print the comparison as one line of JSON
    #[arg(long)]
    json: bool,
}

/// A client whose Python package includes its test suite.
#[derive(Clone, Copy, clap::ValueEnum)]
enum Client {
    Kazoo,
    Aiozk,
}

pub(crate) fn run(args: Args) -> Result<()> {
    let with_zookeeper = !args.only_pinfold && can_run_zookeeper("third-party test suites");
    let (mut passed, mut regressions) = (0, Vec::new());
    for client in &args.clients {
        let comparison = compare(*client, &args, with_zookeeper)?;
        if args.json {
            println!("{}", serde_json::to_string(&comparison)?)
        } else {
            print!("{comparison}")
        }
        // Fail if no test passed. Otherwise, a suite that ran no tests would count as a success.
        ensure!(comparison.passed_on_both() > 0, "no test passed on both servers");
        passed += comparison.passed_on_both();
        regressions.extend(comparison.regressions().into_iter().map(str::to_owned));
    }
    step::count(passed, regressions.len());
    ensure!(regressions.is_empty(), "these tests pass only on Apache ZooKeeper: {regressions:?}");
    Ok(())
}

fn compare(client: Client, args: &Args, with_zookeeper: bool) -> Result<Comparison> {
    let (name, start): (_, fn(Server, &Args) -> Result<pytest::Run>) = match client {
        Client::Kazoo => ("kazoo", kazoo::start),
        Client::Aiozk => ("aiozk", aiozk::start),
    };
    let (mut zookeeper, mut pinfold) = (Runs::default(), Runs::default());
    for number in 1..=args.runs.max(1) {
        eprintln!("{name}: run {number} of {}", args.runs.max(1));
        // The tests spend most of their time waiting, so both servers are tested concurrently.
        let reference = with_zookeeper.then(|| start(Server::ZooKeeper, args)).transpose()?;
        pinfold.add(start(Server::Pinfold, args)?.finish(name)?);
        if let Some(reference) = reference {
            zookeeper.add(reference.finish(name)?);
        }
    }
    let path = pytest::support_dir().join(format!("{name}.passes"));
    if args.accept {
        let list = zookeeper.always_passed();
        fs::write(&path, list).with_context(|| format!("cannot write {name}.passes"))?;
    }
    if !with_zookeeper {
        let list =
            fs::read_to_string(&path).with_context(|| format!("cannot read {name}.passes"))?;
        let selected = list.lines().filter(|test| pinfold.contains(test));
        zookeeper.add(selected.map(|test| (test.to_owned(), "passed".to_owned())).collect());
    }
    let mut comparison = Comparison::new(&zookeeper, &pinfold);
    let retries = if args.runs > 1 { 0 } else { RETRIES };
    for _ in 0..retries {
        let failed = comparison.regressions();
        if failed.is_empty() {
            break;
        }
        eprintln!("{name}: retrying {}", failed.join(", "));
        let retry = Args { select: Some(pytest::selection(&failed)), ..args.clone() };
        comparison.add_retry(&start(Server::Pinfold, &retry)?.finish(name)?);
    }
    Ok(comparison)
}
