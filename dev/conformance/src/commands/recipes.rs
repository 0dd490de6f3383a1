//! `cargo x conformance recipes`: runs the recipe tests against a server other than Pinfold.

use anyhow::Result;
use xtask::build::{workspace, zookeeper};
use xtask::test::tally;

use super::fail_if_any;
use crate::gaps;
use crate::servers::{can_run_zookeeper, releases_or_default};

/// Run the recipe tests against Apache ZooKeeper or any other server
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Test this running server, which must allow a session timeout of one second
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "zookeeper")]
    server: Option<String>,
    #[command(flatten)]
    releases: zookeeper::Releases,
    /// Pass these arguments to cargo test, for example the filter `lock::`
    #[arg(last = true)]
    arguments: Vec<String>,
}

/// The zoo.cfg lines that allow short and long sessions, as the embedded server of the tests does.
const SETTINGS: &str = "tickTime=100\nminSessionTimeout=500\nmaxSessionTimeout=20000\n";

pub(crate) fn run(args: Args) -> Result<()> {
    if let Some(address) = &args.server {
        return run_tests(address, &args.arguments);
    }
    if !can_run_zookeeper("the recipe tests") {
        return Ok(());
    }
    let mut failures = Vec::new();
    for version in releases_or_default(&args.releases) {
        let running = zookeeper::start_with(version, SETTINGS)?;
        eprintln!("started Apache ZooKeeper {version} on {}", running.server.address());
        let mut arguments = args.arguments.clone();
        // `--skip` is an option of the test binary, so it must follow `--`.
        if !arguments.iter().any(|argument| argument == "--") {
            arguments.push("--".to_owned());
        }
        for (test, reason) in gaps::recipe_tests(version) {
            println!("skipping {test} on this release: {reason}");
            arguments.extend(["--skip", test].map(str::to_owned));
        }
        if let Err(error) = run_tests(running.server.address(), &arguments) {
            failures.push(format!("on Apache ZooKeeper {version}: {error:#}"));
        }
    }
    fail_if_any(&failures)
}

fn run_tests(address: &str, arguments: &[String]) -> Result<()> {
    let mut command = workspace::development("test", &["pinfold-recipes"]);
    // Only this test target of core/recipes can use an external server. Unit tests and examples
    // either need no server or start their own.
    command.args(["--no-fail-fast", "--test", "against_server"]).args(arguments);
    command.env("PINFOLD_TEST_HOSTS", address);
    tally::run_and_count(&mut command)
}
