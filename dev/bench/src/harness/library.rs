//! The job queues under comparison, and the benchmark program for each of them.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use xtask::build::{cache, node, python, third_party, workspace};
use xtask::step;

use super::Harness;

const PYTHON_PEERS: &str = include_str!("../../peers/python/requirements.txt");
const PYDANTIC: &str = include_str!("../../peers/python/requirements-values.txt");
const BULLMQ: &str = include_str!("../../peers/node/bullmq/package.json");
const GRAPHILE_WORKER: &str = include_str!("../../peers/node/graphile/package.json");

/// A job queue and the way in which its worker runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Library {
    NodeJobs,
    NodeWork,
    PythonJobs,
    BullMq,
    DurableBullMq,
    River,
    GraphileWorker,
    Celery,
    Dramatiq,
    /// A chain of jobs in Node, each of which receives the result of the previous one.
    NodeChain,
    /// That chain as a flow of BullMQ, with fsync.
    BullMqChain,
    /// A bulk operation, a fan-in or a crowded recipe in Node.
    NodeOperation,
    /// That operation in BullMQ, with fsync.
    BullMqOperation,
}

impl Library {
    pub(super) fn name(self) -> &'static str {
        match self {
            Library::NodeJobs | Library::NodeChain => "Pinfold, Node, App",
            Library::NodeOperation => "Pinfold, Node",
            Library::NodeWork => "Pinfold, Node, pinfold work",
            Library::PythonJobs => "Pinfold, Python, pinfold work",
            Library::BullMq => "BullMQ, Redis in memory",
            Library::DurableBullMq | Library::BullMqChain | Library::BullMqOperation => {
                "BullMQ, Redis with fsync"
            }
            Library::River => "River, PostgreSQL with fsync",
            Library::GraphileWorker => "Graphile Worker, PostgreSQL with fsync",
            Library::Celery => "Celery, Redis in memory",
            Library::Dramatiq => "Dramatiq, Redis in memory",
        }
    }

    /// Returns `true` if the library is built from this checkout.
    pub(super) fn is_ours(self) -> bool {
        self.name().starts_with("Pinfold")
    }

    /// Returns the largest backlog, which keeps the rounds of a slow library short.
    pub(super) fn max_jobs(self) -> u64 {
        match self {
            Library::Celery => 3_000,
            Library::Dramatiq => 10_000,
            _ => u64::MAX,
        }
    }

    /// Builds or fetches the library, and returns the command that runs its benchmark program.
    pub(super) fn command(self, harness: &Harness) -> Result<Command> {
        let programs = &harness.programs;
        let our_node = || node::prepare_from(&programs.own).map(|()| node::modules());
        let python_script = |interpreter: PathBuf, script: &str| {
            let mut command = Command::new(interpreter);
            command.arg(source("python").join(script));
            // All rounds share their bytecode, which stays out of the sources.
            let bytecode = harness.dir.join("bytecode");
            command.env("PYTHONPYCACHEPREFIX", bytecode).env("PYTHONDONTWRITEBYTECODE", "");
            command
        };
        let their_python = || cache::venv("bench-peers", &[PYTHON_PEERS, PYDANTIC].concat());
        let bullmq = || third_party::node_modules("bench-bullmq", BULLMQ);
        let with_program = |mut command: Command| {
            command.env("PINFOLD_PROGRAM", programs.own.join("pinfold"));
            command
        };
        Ok(match self {
            Library::NodeJobs => node_script(our_node()?, "tasks_pinfold.mjs"),
            Library::NodeWork => with_program(Library::NodeJobs.command(harness)?),
            Library::PythonJobs => {
                let interpreter = python::install(&programs.own, "bench", PYDANTIC)?;
                with_program(python_script(interpreter, "tasks_pinfold.py"))
            }
            Library::BullMq | Library::DurableBullMq => node_script(bullmq()?, "tasks_bullmq.mjs"),
            Library::River => Command::new(build_river()?),
            Library::GraphileWorker => {
                let modules = third_party::node_modules("bench-graphile", GRAPHILE_WORKER)?;
                node_script(modules, "tasks_graphile.mjs")
            }
            Library::Celery => python_script(their_python()?, "tasks_celery.py"),
            Library::Dramatiq => python_script(their_python()?, "tasks_dramatiq.py"),
            Library::NodeOperation => node_script(our_node()?, "operations_pinfold.mjs"),
            Library::BullMqOperation => node_script(bullmq()?, "operations_bullmq.mjs"),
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

fn node_script(modules: PathBuf, script: &str) -> Command {
    let mut command = Command::new("node");
    command.arg(source("node").join(script)).env("NODE_PATH", modules);
    command
}
