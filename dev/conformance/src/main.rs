//! Compatibility tests for Pinfold's server and clients. `cargo x conformance` runs this program.
//!
//! Apache ZooKeeper is the reference, so most tests run against both servers. The modules in
//! [`commands`] parse the arguments, start the servers and report the results. They use four
//! engines:
//!
//! - The library in `runner/` runs the JSON cases in `cases/` through each language's driver (see
//!   `DRIVERS.md`). All languages and servers share the cases, so none of them can drift alone.
//! - [`suite`] checks the wire protocol over raw sockets (see `WIRE.md`).
//! - [`differential`] sends the same random requests to both servers and compares the replies.
//! - [`configurations`] starts both servers on published zoo.cfg files and compares their settings.

mod commands;
mod configurations;
mod differential;
mod gaps;
mod servers;
mod suite;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use xtask::build::zookeeper;

#[derive(Parser)]
#[command(name = "cargo x conformance", bin_name = "cargo x conformance")]
#[command(args_conflicts_with_subcommands = true)]
struct CommandLine {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    args: commands::conformance::Args,
}

#[derive(Subcommand)]
enum Command {
    Differential(commands::differential::Args),
    Configurations(commands::configurations::Args),
    Migration(commands::migration::Args),
    Recipes(commands::recipes::Args),
    Clients(commands::clients::Args),
    Suites(commands::suites::Args),
    Released(commands::released::Args),
    Zookeeper(zookeeper::Args),
}

fn main() -> ExitCode {
    let CommandLine { command, args } = CommandLine::parse();
    xtask::step::finish(match command {
        None => return commands::conformance::run(args),
        Some(Command::Differential(args)) => commands::differential::run(args),
        Some(Command::Configurations(args)) => commands::configurations::run(args),
        Some(Command::Migration(args)) => commands::migration::run(args),
        Some(Command::Recipes(args)) => commands::recipes::run(args),
        Some(Command::Clients(args)) => commands::clients::run(args),
        Some(Command::Suites(args)) => commands::suites::run(args),
        Some(Command::Released(args)) => commands::released::run(args),
        Some(Command::Zookeeper(args)) => zookeeper::run(args),
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::CommandLine;

    fn parses(line: &str) -> bool {
        CommandLine::try_parse_from(["conformance"].into_iter().chain(line.split(' '))).is_ok()
    }

    #[test]
    fn scoring_options_need_exactly_one_address() {
        assert!(parses("a:1 --only 15 --only A2 --super u:p --quotas --collection --json"));
        assert!(parses("--server a:1 --item 15 --json"));
        assert!(parses("--list --only 15"));
        for line in ["--json", "a:1 --only", "a:1 --oops", "a:1 --server b:1", "diferential"] {
            assert!(!parses(line), "{line}");
        }
    }
}
