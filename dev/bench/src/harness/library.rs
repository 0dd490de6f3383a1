//! The client libraries under comparison, and the benchmark program for each of them.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use xtask::build::{cache, capi, node, python, third_party, workspace};

use super::Harness;
use super::cluster::Kind;

/// The pip requirements for Celery, Dramatiq and the fast parser of their Redis client.
const CELERY: &str = "celery[redis]==5.7.0";
const DRAMATIQ: &str = "dramatiq[redis]==2.2.1";
const HIREDIS: &str = "hiredis==3.5.0";
/// The npm packages for BullMQ.
const BULLMQ: &[&str] = &["bullmq@6.9.0", "ioredis@6.2.0"];

/// A client library and the workload to benchmark it with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Library {
    Asyncio,
    Pipeline,
    Python,
    KazooAsync,
    KazooSync,
    Node,
    NodeZookeeperClient,
    C,
    ZookeeperMt,
    Rust,
    RustTasks,
    RustMaxRunning,
    RustMaxStarts,
    PythonTasks,
    Celery,
    Dramatiq,
    PythonWork,
    /// Celery under the same load as `PythonWork`.
    CeleryWork,
    NodeTasks,
    NodeWork,
    CTasks,
    BullMq,
    DurableBullMq,
    PythonLock,
    KazooLock,
    RustLock,
    EtcdLock,
    Workflow(Engine, Shape),
}

/// A task queue that runs workflows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Engine {
    Node,
    Python,
    BullMq,
    Celery,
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
            Library::Asyncio => "Pinfold, asyncio",
            Library::Pipeline => "Pinfold, Python, pipeline",
            Library::Python => "Pinfold, Python",
            Library::KazooAsync | Library::KazooSync | Library::KazooLock => "kazoo 2.11.0",
            Library::Node => "Pinfold, Node",
            Library::NodeZookeeperClient => "node-zookeeper-client 1.1.3",
            Library::C => "Pinfold, C",
            Library::ZookeeperMt => "libzookeeper_mt 3.8",
            Library::Rust => "Pinfold, Rust",
            Library::RustTasks => "Pinfold, Rust, master",
            Library::RustMaxRunning => "Pinfold, Rust, max_running",
            Library::RustMaxStarts => "Pinfold, Rust, max_starts",
            Library::PythonTasks | Library::PythonWork => "Pinfold, Python, pinfold work",
            Library::Celery | Library::CeleryWork => "Celery prefork, Redis in memory",
            Library::Dramatiq => "Dramatiq, Redis in memory",
            Library::NodeTasks => "Pinfold, Node, App",
            Library::NodeWork => "Pinfold, Node, pinfold work",
            Library::CTasks => "Pinfold, C, App",
            Library::BullMq => "BullMQ, Redis in memory",
            Library::DurableBullMq => "BullMQ, Redis with fsync",
            Library::PythonLock => "Pinfold, Python, lock",
            Library::RustLock => "Pinfold, Rust, lock",
            Library::EtcdLock => "etcd, crate etcd-client",
            Library::Workflow(_, Shape::Independent) => "Pinfold, independent jobs",
            Library::Workflow(Engine::Node, _) => Library::NodeTasks.name(),
            Library::Workflow(Engine::Python, _) => Library::PythonWork.name(),
            Library::Workflow(Engine::BullMq, _) => Library::DurableBullMq.name(),
            Library::Workflow(Engine::Celery, _) => "Celery prefork, Redis with fsync",
        }
    }

    /// Returns the server that the library connects to, or `None` if it connects to Redis.
    pub(super) fn server(self) -> Option<Kind> {
        match self {
            Library::Celery | Library::Dramatiq | Library::CeleryWork => None,
            Library::BullMq | Library::DurableBullMq => None,
            Library::Workflow(Engine::BullMq | Engine::Celery, _) => None,
            Library::EtcdLock => Some(Kind::Etcd),
            _ => Some(Kind::Pinfold),
        }
    }

    /// Returns the persistence options of the Redis server that the library connects to.
    pub(super) fn redis_options(self) -> &'static [&'static str] {
        match self {
            Library::DurableBullMq | Library::Workflow(..) => {
                &["--save", "", "--appendonly", "yes", "--appendfsync", "always"]
            }
            _ => &["--save", ""],
        }
    }

    /// Returns `true` if the library is part of this repository.
    pub(super) fn is_ours(self) -> bool {
        self.name().starts_with("Pinfold")
    }

    /// Builds or fetches the library, and returns the command that runs its benchmark program.
    pub(super) fn command(self, harness: &Harness) -> Result<Command> {
        let Harness { programs, quick, .. } = harness;
        let rust = |mode| with_mode(programs.own.join("pinfold-client-load"), mode);
        let our_python =
            || if *quick { python::interpreter() } else { python::optimised_interpreter() };
        let our_node = || {
            if *quick { node::prepare() } else { node::prepare_optimised() }
                .map(|_| node::modules())
        };
        let our_c = |name| {
            let compile = if *quick { capi::compile } else { capi::compile_optimised };
            compile(&source(name)).map(Command::new)
        };
        let kazoo = || cache::venv("kazoo", &[third_party::KAZOO]);
        let celery = || cache::venv("bench-celery", &[CELERY, HIREDIS]);
        let bullmq = || third_party::node_modules("bench-bullmq", BULLMQ);
        let with_program = |mut command: Command| {
            command.env("PINFOLD_PROGRAM", programs.own.join("pinfold"));
            command
        };
        Ok(match self {
            Library::Asyncio => python_script(our_python()?, "pinfold_asyncio.py"),
            Library::Pipeline => python_script(our_python()?, "pinfold_pipelined.py"),
            Library::Python => python_script(our_python()?, "pinfold_sync.py"),
            Library::PythonTasks => with_program(python_script(our_python()?, "tasks_pinfold.py")),
            Library::PythonWork => with_program(python_script(our_python()?, "work_pinfold.py")),
            Library::PythonLock => python_script(our_python()?, "lock_pinfold.py"),
            Library::KazooAsync => python_script(kazoo()?, "kazoo_async.py"),
            Library::KazooSync => python_script(kazoo()?, "kazoo_sync.py"),
            Library::KazooLock => python_script(kazoo()?, "lock_kazoo.py"),
            Library::Celery => python_script(celery()?, "tasks_celery.py"),
            Library::Dramatiq => {
                let requirements = [DRAMATIQ, HIREDIS];
                python_script(cache::venv("bench-dramatiq", &requirements)?, "tasks_dramatiq.py")
            }
            Library::CeleryWork => python_script(celery()?, "work_celery.py"),
            Library::Node => node_script(our_node()?, "pinfold.mjs"),
            Library::NodeTasks => node_script(our_node()?, "tasks_pinfold.mjs"),
            Library::NodeWork => with_program(Library::NodeTasks.command(harness)?),
            Library::NodeZookeeperClient => node_script(
                third_party::node_modules(
                    "node-zookeeper-client",
                    &[third_party::NODE_ZOOKEEPER_CLIENT],
                )?,
                "node_zookeeper_client.mjs",
            ),
            Library::BullMq | Library::DurableBullMq => node_script(bullmq()?, "tasks_bullmq.mjs"),
            Library::Workflow(engine, shape) => {
                let command = match engine {
                    Engine::Node => node_script(our_node()?, "workflow_pinfold.mjs"),
                    Engine::Python => python_script(our_python()?, "workflow_pinfold.py"),
                    Engine::BullMq => node_script(bullmq()?, "workflow_bullmq.mjs"),
                    Engine::Celery => python_script(celery()?, "workflow_celery.py"),
                };
                with_program(with_shape(command, shape))
            }
            Library::C => our_c("pinfold.c")?,
            Library::CTasks => our_c("tasks_pinfold.c")?,
            Library::ZookeeperMt => {
                Command::new(third_party::zookeeper_mt_program(&source("zookeeper_mt.c"))?)
            }
            Library::Rust => rust("get"),
            Library::RustTasks => rust("master"),
            Library::RustMaxRunning => rust("max-running"),
            Library::RustMaxStarts => rust("max-starts"),
            Library::RustLock => rust("lock"),
            Library::EtcdLock => with_mode(
                programs.etcd.as_ref().context("etcd is not available")?.load.clone(),
                "lock",
            ),
        })
    }
}

/// Returns the path of a file in `dev/bench/peers`.
pub(super) fn source(name: &str) -> PathBuf {
    workspace::root().join("dev/bench/peers").join(name)
}

fn with_mode(program: PathBuf, mode: &str) -> Command {
    let mut command = Command::new(program);
    command.arg(mode);
    command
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
