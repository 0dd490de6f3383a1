//! The task queues under comparison, and the benchmark program for each of them.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use xtask::build::{cache, node, python, third_party, workspace};
use xtask::step;

use super::Harness;

const DRAMATIQ: &str = include_str!("../../peers/python/requirements.txt");
const BULLMQ: &str = include_str!("../../peers/node/bullmq/package.json");
const GRAPHILE_WORKER: &str = include_str!("../../peers/node/graphile/package.json");

/// A task queue and the way in which its worker runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Library {
    NodeTasks,
    NodeWork,
    PythonTasks,
    BullMq,
    DurableBullMq,
    River,
    GraphileWorker,
    Dramatiq,
    /// A chain of jobs in Node, each of which receives the result of the previous one.
    NodeChain,
    /// That chain as a flow of BullMQ, with fsync.
    BullMqChain,
}

impl Library {
    pub(super) fn name(self) -> &'static str {
        match self {
            Library::NodeTasks | Library::NodeChain => "Pinfold, Node, App",
            Library::NodeWork => "Pinfold, Node, pinfold work",
            Library::PythonTasks => "Pinfold, Python, pinfold work",
            Library::BullMq => "BullMQ, Redis in memory",
            Library::DurableBullMq | Library::BullMqChain => "BullMQ, Redis with fsync",
            Library::River => "River, PostgreSQL with fsync",
            Library::GraphileWorker => "Graphile Worker, PostgreSQL with fsync",
            Library::Dramatiq => "Dramatiq, Redis in memory",
        }
    }

    /// Returns `true` if the library is built from this checkout.
    pub(super) fn is_ours(self) -> bool {
        self.name().starts_with("Pinfold")
    }

    /// Builds or fetches the library, and returns the command that runs its benchmark program.
    pub(super) fn command(self, harness: &Harness) -> Result<Command> {
        let Harness { programs, quick, .. } = harness;
        let our_node = || {
            if *quick { node::prepare() } else { node::prepare_optimised() }
                .map(|_| node::modules())
        };
        let bullmq = || third_party::node_modules("bench-bullmq", BULLMQ);
        let with_program = |mut command: Command| {
            command.env("PINFOLD_PROGRAM", programs.own.join("pinfold"));
            command
        };
        Ok(match self {
            Library::NodeTasks => node_script(our_node()?, "tasks_pinfold.mjs"),
            Library::NodeWork => with_program(Library::NodeTasks.command(harness)?),
            Library::PythonTasks => {
                let build =
                    if *quick { python::interpreter } else { python::optimised_interpreter };
                with_program(python_script(build()?, "tasks_pinfold.py"))
            }
            Library::BullMq | Library::DurableBullMq => node_script(bullmq()?, "tasks_bullmq.mjs"),
            Library::River => Command::new(build_river()?),
            Library::GraphileWorker => {
                let modules = third_party::node_modules("bench-graphile", GRAPHILE_WORKER)?;
                node_script(modules, "tasks_graphile.mjs")
            }
            Library::Dramatiq => {
                python_script(cache::venv("bench-dramatiq", DRAMATIQ)?, "tasks_dramatiq.py")
            }
            Library::NodeChain => node_script(our_node()?, "workflow_pinfold.mjs"),
            Library::BullMqChain => node_script(bullmq()?, "workflow_bullmq.mjs"),
        })
    }
}

/// Returns the path of a file in `dev/bench/peers`.
pub(super) fn source(name: &str) -> PathBuf {
    workspace::root().join("dev/bench/peers").join(name)
}

/// Builds the program for River, whose version is in `peers/river/go.mod`.
fn build_river() -> Result<PathBuf> {
    let read = |name| std::fs::read_to_string(source("river").join(name));
    let entry = cache::get_or_create("go-river", &(read("go.mod")? + &read("main.go")?), |dir| {
        eprintln!("building the program for River");
        let mut go = Command::new("go");
        step::run(go.current_dir(source("river")).args(["build", "-o"]).arg(dir.join("river")))
    })?;
    Ok(entry.join("river"))
}

fn python_script(interpreter: PathBuf, script: &str) -> Command {
    let mut command = Command::new(interpreter);
    command.arg(source("python").join(script)).env("PYTHONDONTWRITEBYTECODE", "1");
    command
}

fn node_script(modules: PathBuf, script: &str) -> Command {
    let mut command = Command::new("node");
    command.arg(source("node").join(script)).env("NODE_PATH", modules);
    command
}
