//! The command line of `cargo x`.

use anyhow::Result;
use clap::{Parser, Subcommand};

use crate::build::{capi, console, docs, kotlin, node, python};
use crate::{check, environment, examples, fuzz, guides, packages, test, tools};

/// Build, check, test and package Pinfold
#[derive(Parser)]
#[command(name = "cargo x", bin_name = "cargo x", version)]
#[command(disable_help_subcommand = true)]
#[command(
    after_help = "`cargo x node`, `capi` and `kotlin` are short for `cargo x build node` etc."
)]
enum Command {
    /// Run a master-worker application in four languages and kill parts of it halfway
    Demo(tools::Args),
    /// Build and run `pinfold serve` with the given arguments
    Serve(tools::Args),
    /// Prepare Python, Node and C for trying Pinfold, or build one package or the documentation
    Build {
        #[command(subcommand)]
        language: Option<Language>,
    },
    Test(test::Args),
    Check(check::Args),
    /// Regenerate the C header, the bindings' generated sources and parts of the documentation
    Gen,
    Packages(packages::Args),
    /// Run the deterministic simulation (--quick-build optimises less, --debug not at all)
    Sim(tools::Args),
    /// Run real server processes under kills, pauses, partitions and operator mistakes
    Chaos(tools::Args),
    /// Compare Pinfold with Apache ZooKeeper and with its own releases
    Conformance(tools::Args),
    /// Benchmark Pinfold against other task queues, Apache ZooKeeper and etcd
    Bench(tools::Args),
    Fuzz(fuzz::Args),
    #[command(hide = true)]
    Node(node::Args),
    #[command(hide = true)]
    Capi(capi::Args),
    #[command(hide = true)]
    Kotlin(kotlin::Args),
    #[command(hide = true, subcommand)]
    Part(Part),
}

#[derive(Subcommand)]
enum Language {
    Python(python::Args),
    Node(node::Args),
    Capi(capi::Args),
    Kotlin(kotlin::Args),
    /// Build the documentation site with its API references in target/site, and check its links
    Docs,
}

/// Run a part of `cargo x test` that has no command of its own
#[derive(Subcommand)]
enum Part {
    Rust(test::tally::Args),
    /// Simulate the first seeds of each scenario, and check their activity
    SimActivity(test::tally::Filter),
    /// Check that the simulation finds every planted bug
    PlantedBugs(test::tally::Filter),
    /// Run the shared job cases in Python and Node
    Jobs(tools::Args),
    Handover(test::handover::Args),
    Examples(examples::Args),
    Guides(guides::Args),
    /// Test the console in Chromium and take a screenshot of each page
    Console,
}

/// Parses the process's arguments and runs the selected command.
pub fn run() -> Result<()> {
    let command = Command::parse();
    if !matches!(command, Command::Serve(_)) {
        environment::prepare()?;
    }
    match command {
        Command::Demo(args) => tools::demo(args),
        Command::Serve(args) => tools::serve(args),
        Command::Build { language } => match language {
            None => guides::quick_start::run(),
            Some(Language::Python(args)) => python::run(args),
            Some(Language::Node(args)) => node::run(args),
            Some(Language::Capi(args)) => capi::run(args),
            Some(Language::Kotlin(args)) => kotlin::run(args),
            Some(Language::Docs) => docs::run(),
        },
        Command::Node(args) => node::run(args),
        Command::Capi(args) => capi::run(args),
        Command::Kotlin(args) => kotlin::run(args),
        Command::Test(args) => test::run(args),
        Command::Check(args) => check::run(args),
        Command::Gen => tools::generate(false),
        Command::Packages(args) => packages::run(args),
        Command::Sim(args) => tools::run_simulation(args),
        Command::Chaos(args) => tools::run("pinfold-chaos", args),
        Command::Conformance(args) => tools::run("pinfold-conformance", args),
        Command::Bench(args) => tools::run("pinfold-bench", args),
        Command::Fuzz(args) => fuzz::run(args),
        Command::Part(Part::Rust(args)) => test::tally::run_workspace(args),
        Command::Part(Part::SimActivity(args)) => test::tally::run_simulation("scenarios", args),
        Command::Part(Part::PlantedBugs(args)) => test::tally::run_simulation("planted_bugs", args),
        Command::Part(Part::Jobs(args)) => tools::run("pinfold-job-cases", args),
        Command::Part(Part::Handover(args)) => test::handover::run(args),
        Command::Part(Part::Examples(args)) => examples::run(args),
        Command::Part(Part::Guides(args)) => guides::run(args),
        Command::Part(Part::Console) => console::run(),
    }
}
