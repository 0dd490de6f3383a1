//! Checks that each pair of programs in `examples/moving` prints the same output.
//!
//! One program of a pair ("theirs") uses another client or task queue, and the other ("ours") uses
//! Pinfold. Both take the address of a server as their only argument.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::{Args, start_server};
use crate::build::third_party::{self, KAZOO};
use crate::build::{cache, languages::comparison};
use crate::step::{self, Steps};

const BULLMQ: &str = include_str!("../../../../examples/moving/bullmq/package.json");
const CELERY: &str = include_str!("../../../../examples/moving/requirements-celery.txt");
const NODE_ZOOKEEPER_CLIENT: &str =
    include_str!("../../../../examples/moving/node-zookeeper-client/package.json");

/// A third-party library that users migrate from.
struct Library {
    /// The name of the library's files in `examples/moving` and of its guide.
    name: &'static str,
    /// The cache entries that the library's program needs. If the list contains `redis`, the
    /// program connects to a Redis server.
    cache_entries: &'static [&'static str],
    /// Downloads the library and returns a command that runs the given source file with it.
    command: fn(&Path) -> Result<Command>,
}

const LIBRARIES: &[Library] = &[
    Library {
        name: "kazoo",
        cache_entries: &["venv-kazoo"],
        command: |source| python("kazoo", KAZOO, source),
    },
    Library {
        name: "node-zookeeper-client",
        cache_entries: &["node-zookeeper-client"],
        command: |source| node("node-zookeeper-client", NODE_ZOOKEEPER_CLIENT, source),
    },
    Library {
        name: "libzookeeper",
        cache_entries: &["libzookeeper-mt"],
        command: |source| third_party::zookeeper_mt_program(source).map(Command::new),
    },
    Library {
        name: "curator",
        cache_entries: &["curator-5.9.0"],
        command: |source| third_party::java_program("CuratorTheirs", source),
    },
    Library {
        name: "celery",
        cache_entries: &["venv-celery", "redis"],
        command: |source| python("celery", CELERY, source),
    },
    Library {
        name: "bullmq",
        cache_entries: &["bullmq", "redis"],
        command: |source| node("bullmq", BULLMQ, source),
    },
];

pub(super) fn run(args: &Args, dir: &Path, failures: &mut Vec<String>) -> Result<()> {
    let libraries: Vec<_> = LIBRARIES.iter().filter(|it| args.selects(it.name)).collect();
    let mut steps = Steps::new(libraries.len());
    for Library { name, cache_entries, command } in libraries {
        steps.next(format!("comparing {name} with Pinfold"));
        let ours = comparison(dir, name, "ours").and_then(|source| super::command(&source));
        let result = ours.and_then(|command| check(command, dir, name, false));
        step::record_result(&format!("moving from {name}, ours"), result, failures);
        // Their program does not use the current packages.
        if args.origin.released {
            continue;
        }
        if args.quick && !cache_entries.iter().all(|entry| cache::contains(entry)) {
            println!("moving from {name}, theirs: not cached; `cargo x test --all` downloads it");
            continue;
        }
        match command(&comparison(dir, name, "theirs")?) {
            Ok(command) => {
                let result = check(command, dir, name, cache_entries.contains(&"redis"));
                step::record_result(&format!("moving from {name}, theirs"), result, failures);
            }
            Err(reason) => step::skip(format!("the {name} program"), reason),
        }
    }
    Ok(())
}

/// Runs a program against a new server and checks that it prints the output expected for `library`.
fn check(mut command: Command, dir: &Path, library: &str, needs_redis: bool) -> Result<()> {
    let (_data, server) = if needs_redis {
        let data = tempfile::tempdir()?;
        let redis = third_party::start_redis(data.path())?;
        (data, redis)
    } else {
        start_server()?
    };
    let expected = dir.join(format!("{library}.txt"));
    step::expect_output(command.arg(server.address()), &expected)
}

fn python(name: &str, requirements: &str, source: &Path) -> Result<Command> {
    let mut command = Command::new(cache::venv(name, requirements)?);
    command.arg(source);
    Ok(command)
}

/// Returns a command that runs a CommonJS program, which can `require` the packages of `manifest`.
fn node(name: &str, manifest: &str, source: &Path) -> Result<Command> {
    let mut command = Command::new("node");
    command.env("NODE_PATH", third_party::node_modules(name, manifest)?).arg(source);
    Ok(command)
}
