//! The task queues under comparison, and the benchmark program for each of them.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use xtask::build::{cache, capi, node, python, third_party, workspace};
use xtask::step;

use super::Harness;

/// The pip requirements for Dramatiq and the fast parser of its Redis client.
const DRAMATIQ: &[&str] = &["dramatiq[redis]==2.2.1", "hiredis==3.5.0"];
/// The npm packages for BullMQ.
const BULLMQ: &[&str] = &["bullmq@6.9.0", "ioredis@6.2.0"];
/// The npm packages for the last release of Graphile Worker that runs on Node 20.
const GRAPHILE_WORKER: &[&str] = &["graphile-worker@0.17.3", PG];
/// The npm package of PostgreSQL's driver.
const PG: &str = "pg@8.23.1";

/// A task queue and the way in which its worker runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Library {
    NodeTasks,
    NodeWork,
    /// `NodeWork`, whose jobs have a key and a time limit.
    NodeWorkWithOptions,
    /// This number of workers in Node, which share 200 tasks whose jobs have those options.
    Fleet(u32),
    /// The workers and jobs of `Fleet` on BullMQ, with fsync.
    BullMqFleet(u32),
    /// `NodeOutbox`, whose jobs have a key.
    KeyedOutbox,
    /// The relay of an outbox in PostgreSQL, inside `app.worker()`.
    NodeOutbox,
    /// `NodeTasks` with a worker that is already running, beside this many jobs of a paused task.
    BesidePaused(u32),
    CTasks,
    PythonTasks,
    BullMq,
    DurableBullMq,
    River,
    GraphileWorker,
    Dramatiq,
    Workflow(Shape),
    BullMqFlow(Shape),
}

/// The way in which the jobs of a workflow depend on each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    FanIn,
    Chain,
    Independent,
}

impl Library {
    pub(super) fn name(self) -> &'static str {
        match self {
            Library::Workflow(Shape::Independent) => "Pinfold, independent jobs",
            Library::NodeTasks | Library::Fleet(_) | Library::Workflow(_) => "Pinfold, Node, App",
            Library::BesidePaused(0) => "Pinfold, no paused jobs",
            Library::BesidePaused(_) => "Pinfold, Node, paused jobs",
            Library::NodeWork => "Pinfold, Node, pinfold work",
            Library::NodeWorkWithOptions => "Pinfold, key and time limit",
            Library::NodeOutbox | Library::KeyedOutbox => "Pinfold, Node, outbox",
            Library::CTasks => "Pinfold, C, App",
            Library::PythonTasks => "Pinfold, Python, pinfold work",
            Library::BullMq => "BullMQ, Redis in memory",
            Library::DurableBullMq | Library::BullMqFleet(_) | Library::BullMqFlow(_) => {
                "BullMQ, Redis with fsync"
            }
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
        let with = |library: Library, variable: &str, count: u32| {
            let mut command = library.command(harness)?;
            command.env(variable, if *quick { count.min(20) } else { count }.to_string());
            anyhow::Ok(command)
        };
        Ok(match self {
            Library::NodeTasks => node_script(our_node()?, "tasks_pinfold.mjs"),
            Library::NodeWork => with_program(Library::NodeTasks.command(harness)?),
            Library::NodeWorkWithOptions => with(Library::NodeWork, "JOB_OPTIONS", 1)?,
            Library::Fleet(workers) => with(Library::NodeTasks, "FLEET_WORKERS", workers)?,
            Library::BullMqFleet(workers) => with(Library::BullMq, "FLEET_WORKERS", workers)?,
            Library::KeyedOutbox => with(Library::NodeOutbox, "JOB_OPTIONS", 1)?,
            Library::BesidePaused(jobs) => with(Library::NodeTasks, "PAUSED_JOBS", jobs)?,
            Library::NodeOutbox => {
                let modules = [our_node()?, third_party::node_modules("bench-pg", &[PG])?];
                node_script(std::env::join_paths(modules)?.into(), "outbox_pinfold.mjs")
            }
            Library::CTasks => {
                let compile = if *quick { capi::compile } else { capi::compile_optimised };
                Command::new(compile(&source("tasks_pinfold.c"))?)
            }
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
            Library::Workflow(shape) => {
                with_shape(node_script(our_node()?, "workflow_pinfold.mjs"), shape)
            }
            Library::BullMqFlow(shape) => {
                with_shape(node_script(bullmq()?, "workflow_bullmq.mjs"), shape)
            }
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

fn with_shape(mut command: Command, shape: Shape) -> Command {
    let name = match shape {
        Shape::FanIn => "fan-in",
        Shape::Chain => "chain",
        Shape::Independent => "independent",
    };
    command.env("WORKFLOW", name);
    command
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
