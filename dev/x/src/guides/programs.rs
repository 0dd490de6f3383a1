//! Runs the programs in `examples/guides` as a reader would, with a new server for each scenario.
//!
//! `cargo x chaos outages` runs the tutorials' leaders.

use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pinfold_process::{ServerProcess, free_port};
use rustix::process::Signal;

use super::{Args, start_server};
use crate::build::{cache, capi, kotlin, node, python, rust, workspace};
use crate::packages::node_outbox;
use crate::processes::Process;
use crate::step::{self, Steps};

/// Maximum time that a program may take to print its next line or to exit, even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A sequence of programs that run against one server.
struct Scenario {
    /// A program that runs during the whole scenario and is then interrupted.
    background: Option<&'static str>,
    /// The programs to run, in order. Each program must print its [`expected_output`].
    /// If the program is a test, it only has to succeed.
    programs: &'static [&'static str],
    /// The lines that the background program must print, one after each entry of `programs`. Empty
    /// if no output is expected.
    reactions: &'static [&'static str],
}

const SCENARIOS: &[Scenario] = &[
    Scenario { background: None, programs: &["jobs/use_store.py"], reactions: &[] },
    Scenario { background: None, programs: &["jobs/use-store.mjs"], reactions: &[] },
    Scenario {
        background: None,
        programs: &["jobs/test_store.py", "jobs/store.test.mjs"],
        reactions: &[],
    },
    Scenario {
        background: None,
        programs: &["jobs/test_payloads.py", "jobs/payloads.test.mjs"],
        reactions: &[],
    },
    Scenario {
        background: None,
        programs: &["jobs/test_builds.py", "jobs/builds.test.mjs"],
        reactions: &[],
    },
    Scenario { background: None, programs: &["jobs/test_batches.py"], reactions: &[] },
    Scenario { background: None, programs: &["jobs/test_publishing.py"], reactions: &[] },
    Scenario { background: None, programs: &["jobs/test_compiler.py"], reactions: &[] },
    Scenario {
        background: Some("follow.py"),
        programs: &["paint.py", "paint.mjs"],
        reactions: &["color: green", "color: blue"],
    },
    Scenario {
        background: Some("follow.mjs"),
        programs: &["paint.py", "paint.mjs"],
        reactions: &["color: green", "color: blue"],
    },
    Scenario {
        background: None,
        programs: &["hold.py", "lock.py", "lock.mjs", "fencing.py", "event_loop.c"],
        reactions: &[],
    },
    Scenario {
        background: Some("front/watch.mjs"),
        programs: &["front/elect.c"],
        reactions: &["candidates: 1"],
    },
    Scenario { background: None, programs: &["front/test_lead.py"], reactions: &[] },
    Scenario {
        background: None,
        programs: &["znodes.py", "znodes.mjs", "znodes.c"],
        reactions: &[],
    },
    Scenario { background: None, programs: &["registry.py", "registry.mjs"], reactions: &[] },
    Scenario { background: None, programs: &["test_leader.py", "leader.test.mjs"], reactions: &[] },
    Scenario {
        background: Some("work.py"),
        programs: &["submit.py", "submit.mjs", "schedule.py"],
        reactions: &[],
    },
];

/// The tutorials' files with a task, each with the program that submits it and with its output.
const TUTORIALS: &[[&str; 3]] = &[
    ["front/shop.py", "front/shop.py", "front/shop.py.txt"],
    ["jobs/exports.py", "jobs/request_export.py", "jobs/exports.txt"],
    ["jobs/exports.mjs", "jobs/request-export.mjs", "jobs/exports.txt"],
    ["jobs/exports.c", "jobs/request_export.c", "jobs/exports.txt"],
];

/// The test of the guide to one's own master, which starts its own servers.
const SHARDS: &str = "shards/test_shards.py";
const PARTITIONS: &str = "partitions/test_partitions.py";
const DOCUMENTS: &str = "documents/test_documents.py";
/// The test of the guides' leaders, lock holders and consumers, which starts its own servers.
const HOLDERS: &str = "test_holders.py";
const RUST_SERVICE: &str = "test_service.py";
/// The test of the output that the guides show, which starts its own servers.
const TRANSCRIPTS: &str = "test_transcripts.py";
/// The test of the names in the generated reference pages.
const REFERENCE: &str = "test_reference.py";

pub(super) fn run(args: &Args, dir: &Path, failures: &mut Vec<String>) {
    let is_selected =
        |scenario: &&Scenario| scenario.programs.iter().any(|name| args.selects(name));
    let scenarios: Vec<&Scenario> = SCENARIOS.iter().filter(is_selected).collect();
    let mut steps = Steps::new(scenarios.len());
    for scenario in scenarios {
        let names = [scenario.background.as_slice(), scenario.programs].concat().join(", ");
        steps.next(format!("running {names}"));
        step::record_result(&names, run_scenario(dir, scenario), failures);
    }
    if args.selects(SHARDS) {
        step::record_result(SHARDS, check_shards(dir), failures);
    }
    if args.selects(PARTITIONS) {
        step::record_result(PARTITIONS, check_partitions(dir), failures);
    }
    if args.selects(DOCUMENTS) {
        step::record_result(DOCUMENTS, check_documents(dir), failures);
    }
    if args.selects(HOLDERS) {
        step::record_result(HOLDERS, check_holders(dir), failures);
    }
    if args.selects(RUST_SERVICE) {
        step::record_result(RUST_SERVICE, check_rust_service(dir), failures);
    }
    // These two test the pages of the working tree.
    if args.selects(TRANSCRIPTS) && !args.origin.released {
        step::record_result(TRANSCRIPTS, check_transcripts(dir), failures);
    }
    if args.selects(REFERENCE) && !args.origin.released {
        step::record_result(REFERENCE, check_reference(dir), failures);
    }
    if args.selects("tsconfig.json") {
        step::record_result("tsconfig.json", check_types(dir), failures);
    }
    for [tasks, caller, output] in TUTORIALS.iter().filter(|[_, caller, _]| args.selects(caller)) {
        step::record_result(caller, check_tutorial(dir, tasks, caller, output), failures);
    }
}

fn run_scenario(dir: &Path, scenario: &Scenario) -> Result<()> {
    let (_data, server) = start_server()?;
    let background =
        scenario.background.map(|name| Background::start(dir, name, &server)).transpose()?;
    if let Some(background) = &background {
        // The first line shows that the program is ready.
        background.next_line()?;
    }
    for (index, name) in scenario.programs.iter().enumerate() {
        let mut command = command(dir, name, &server)?;
        if name.contains("test") {
            step::output(&mut command)?;
        } else {
            step::expect_output(&mut command, &expected_output(dir, name))?;
        }
        if let (Some(background), Some(expected)) = (&background, scenario.reactions.get(index)) {
            background.expect(expected)?;
        }
    }
    background.map_or(Ok(()), Background::interrupt)
}

/// Returns the file with the output of the program `name`. A program that prints the same text in
/// every language has one file for all of them.
fn expected_output(dir: &Path, name: &str) -> PathBuf {
    let own = dir.join(format!("{name}.txt"));
    if own.exists() { own } else { dir.join(name).with_extension("txt") }
}

fn check_shards(dir: &Path) -> Result<()> {
    let mut test = pytest(dir, SHARDS)?;
    test.env("C_MASTER", capi::compile(&dir.join("shards/master.c"))?);
    test.env("C_WORKER", capi::compile(&dir.join("shards/worker.c"))?);
    step::output(&mut test).map(drop)
}

fn check_partitions(dir: &Path) -> Result<()> {
    let mut test = pytest(dir, PARTITIONS)?;
    test.env("C_CONSUMER", capi::compile(&dir.join("partitions/consumer.c"))?);
    test.env("C_PREFIX", workspace::debug_dir()?.join("capi"));
    step::output(&mut test).map(drop)
}

fn check_documents(dir: &Path) -> Result<()> {
    let mut test = pytest(dir, DOCUMENTS)?;
    test.env("BETTER_SQLITE3", node_outbox::drivers()?.join("better-sqlite3"));
    step::output(&mut test).map(drop)
}

fn check_holders(dir: &Path) -> Result<()> {
    let mut test = pytest(dir, HOLDERS)?;
    test.env("C_LEADER", capi::compile(&dir.join("polling_leader.c"))?);
    if !step::skip_without(kotlin::TOOLS, "the Kotlin guide's leader") {
        test.env("KOTLIN_LEADER", kotlin::program(&dir.join("Service.kt"))?.command.join("\n"));
    }
    step::output(&mut test).map(drop)
}

fn check_rust_service(dir: &Path) -> Result<()> {
    let mut test = pytest(dir, RUST_SERVICE)?;
    test.env("RUST_SERVICE", rust::program(&dir.join("service.rs"))?);
    step::output(&mut test).map(drop)
}

fn check_transcripts(dir: &Path) -> Result<()> {
    // The tutorial's three servers have three ports each, and two other guides start one server.
    let ports: Vec<String> = (0..11).map(|_| free_port().to_string()).collect();
    step::output(pytest(dir, TRANSCRIPTS)?.env("FREE_PORTS", ports.join(" "))).map(drop)
}

fn check_reference(dir: &Path) -> Result<()> {
    step::output(&mut pytest(dir, REFERENCE)?).map(drop)
}

/// Checks the coordination examples for Node with strict TypeScript.
fn check_types(dir: &Path) -> Result<()> {
    node::prepare()?;
    let tsc = workspace::root().join("node/node_modules/typescript/bin/tsc");
    step::run(Command::new("node").arg(tsc).arg("-p").arg(dir.join("tsconfig.json")))
}

/// Runs the task of a tutorial on `pinfold work`, and checks what its caller prints.
fn check_tutorial(dir: &Path, tasks: &str, caller: &str, output: &str) -> Result<()> {
    let (_data, server) = start_server()?;
    let mut caller = command(dir, caller, &server)?;
    let mut work = super::work(&dir.join(tasks))?;
    let workers =
        Process::spawn("pinfold work", work.env("PINFOLD_HOSTS", server.address()), drop)?;
    step::expect_output(&mut caller, &dir.join(output))?;
    workers.signal(Signal::TERM)?;
    workers.wait(TIMEOUT).map(drop)
}

fn command(dir: &Path, name: &str, server: &ServerProcess) -> Result<Command> {
    let mut command =
        if name.contains("test_") { pytest(dir, name) } else { super::command(&dir.join(name)) }?;
    command.env("PINFOLD_HOSTS", server.address());
    Ok(command)
}

/// Returns a command that runs a pytest file with the package's fixtures. The tests may also start
/// workers in Node.
fn pytest(dir: &Path, name: &str) -> Result<Command> {
    python::interpreter()?;
    node::prepare()?;
    let requirements = include_str!("../../../../examples/guides/requirements.txt");
    let mut command = Command::new(cache::venv("pytest", requirements)?);
    command.env("PYTHONPATH", workspace::root().join("python/src"));
    // pytest discovers the plugin by itself only if the package is installed.
    command.args(["-m", "pytest", "-q", "-p", "no:cacheprovider", "-p", "pinfold.pytest_plugin"]);
    step::prepend_path(command.arg(dir.join(name)), &workspace::debug_dir()?);
    Ok(command)
}

/// A program that runs until it is interrupted. Dropping the value kills the program.
struct Background {
    name: &'static str,
    process: Process,
    lines: Receiver<String>,
}

impl Background {
    fn start(dir: &Path, name: &'static str, server: &ServerProcess) -> Result<Background> {
        let (sender, lines) = channel();
        // Sending fails only after the scenario has ended.
        let forward = move |line| drop(sender.send(line));
        let process = Process::spawn(name, &mut command(dir, name, server)?, forward)?;
        Ok(Background { name, process, lines })
    }

    fn next_line(&self) -> Result<String> {
        self.lines.recv_timeout(TIMEOUT).with_context(|| format!("{} printed no line", self.name))
    }

    /// Waits until the program prints the line `text`.
    fn expect(&self, text: &str) -> Result<()> {
        while self.next_line().with_context(|| format!("expected {text:?}"))? != text {}
        Ok(())
    }

    /// Sends SIGINT, as Ctrl-C would, and checks that the program exits cleanly.
    fn interrupt(self) -> Result<()> {
        self.process.signal(Signal::INT)?;
        let status = self.process.wait(TIMEOUT)?;
        let is_clean = status.success() || status.signal() == Some(Signal::INT.as_raw());
        ensure!(is_clean, "{} failed after SIGINT ({status})", self.name);
        Ok(())
    }
}
