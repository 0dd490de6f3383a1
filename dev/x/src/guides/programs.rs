//! Runs the programs in `examples/guides` as a reader would, with a new server for each scenario.
//!
//! `cargo x chaos outages` runs the tutorials' leaders.

use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pinfold_process::{ServerProcess, free_port};
use rustix::process::Signal;

use super::{Args, start_server};
use crate::build::{cache, capi, kotlin, node, python, workspace};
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
    Scenario { background: None, programs: &["jobs/test_batches.py"], reactions: &[] },
    Scenario { background: None, programs: &["jobs/test_publishing.py"], reactions: &[] },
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
    Scenario { background: None, programs: &["test_reference.py"], reactions: &[] },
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
/// The test of the guides' leaders, lock holders and consumers, which starts its own servers.
const HOLDERS: &str = "test_holders.py";
const RUST_SERVICE: &str = "test_service.py";
/// The test of the output that the guides show, which starts its own servers.
const TRANSCRIPTS: &str = "test_transcripts.py";

pub(super) fn run(args: &Args, failures: &mut Vec<String>) {
    let is_selected =
        |scenario: &&Scenario| scenario.programs.iter().any(|name| args.selects(name));
    let scenarios: Vec<&Scenario> = SCENARIOS.iter().filter(is_selected).collect();
    let mut steps = Steps::new(scenarios.len());
    for scenario in scenarios {
        let names = [scenario.background.as_slice(), scenario.programs].concat().join(", ");
        steps.next(format!("running {names}"));
        step::record_result(&names, run_scenario(scenario), failures);
    }
    if args.selects(SHARDS) {
        step::record_result(SHARDS, check_shards(), failures);
    }
    if args.selects(PARTITIONS) {
        step::record_result(PARTITIONS, check_partitions(), failures);
    }
    if args.selects(HOLDERS) {
        step::record_result(HOLDERS, check_holders(), failures);
    }
    if args.selects(RUST_SERVICE) {
        step::record_result(RUST_SERVICE, check_rust_service(), failures);
    }
    if args.selects(TRANSCRIPTS) {
        step::record_result(TRANSCRIPTS, check_transcripts(), failures);
    }
    if args.selects("tsconfig.json") {
        step::record_result("tsconfig.json", check_types(), failures);
    }
    for [tasks, caller, output] in TUTORIALS.iter().filter(|[_, caller, _]| args.selects(caller)) {
        step::record_result(caller, check_tutorial(tasks, caller, output), failures);
    }
}

fn run_scenario(scenario: &Scenario) -> Result<()> {
    let (_data, server) = start_server()?;
    let background =
        scenario.background.map(|name| Background::start(name, &server)).transpose()?;
    if let Some(background) = &background {
        // The first line shows that the program is ready.
        background.next_line()?;
    }
    for (index, name) in scenario.programs.iter().enumerate() {
        let mut command = command(name, &server)?;
        if name.contains("test") {
            step::output(&mut command)?;
        } else {
            step::expect_output(&mut command, &expected_output(name))?;
        }
        if let (Some(background), Some(expected)) = (&background, scenario.reactions.get(index)) {
            background.expect(expected)?;
        }
    }
    background.map_or(Ok(()), Background::interrupt)
}

/// Returns the file with the output of the program `name`. A program that prints the same text in
/// every language has one file for all of them.
fn expected_output(name: &str) -> PathBuf {
    let own = path(&format!("{name}.txt"));
    if own.exists() { own } else { path(name).with_extension("txt") }
}

fn check_shards() -> Result<()> {
    let mut test = pytest(SHARDS)?;
    test.env("C_MASTER", capi::compile(&path("shards/master.c"))?);
    test.env("C_WORKER", capi::compile(&path("shards/worker.c"))?);
    step::output(&mut test).map(drop)
}

fn check_partitions() -> Result<()> {
    let mut test = pytest(PARTITIONS)?;
    test.env("C_CONSUMER", capi::compile(&path("partitions/consumer.c"))?);
    test.env("C_PREFIX", workspace::debug_dir()?.join("capi"));
    step::output(&mut test).map(drop)
}

fn check_holders() -> Result<()> {
    let mut test = pytest(HOLDERS)?;
    test.env("C_LEADER", capi::compile(&path("polling_leader.c"))?);
    if !step::skip_without(kotlin::TOOLS, "the Kotlin guide's leader") {
        test.env("KOTLIN_LEADER", kotlin::program(&path("Service.kt"))?.command.join("\n"));
    }
    step::output(&mut test).map(drop)
}

fn check_rust_service() -> Result<()> {
    let mut test = pytest(RUST_SERVICE)?;
    test.env("RUST_SERVICE", workspace::binary("service")?);
    step::output(&mut test).map(drop)
}

fn check_transcripts() -> Result<()> {
    // The tutorial's three servers have three ports each, and two other guides start one server.
    let ports: Vec<String> = (0..11).map(|_| free_port().to_string()).collect();
    step::output(pytest(TRANSCRIPTS)?.env("FREE_PORTS", ports.join(" "))).map(drop)
}

/// Checks the coordination examples for Node with strict TypeScript.
fn check_types() -> Result<()> {
    node::prepare()?;
    let tsc = workspace::root().join("node/node_modules/typescript/bin/tsc");
    step::run(Command::new("node").arg(tsc).arg("-p").arg(path("tsconfig.json")))
}

/// Runs the task of a tutorial on `pinfold work`, and checks what its caller prints.
fn check_tutorial(tasks: &str, caller: &str, output: &str) -> Result<()> {
    let (_data, server) = start_server()?;
    let mut caller = command(caller, &server)?;
    let mut work = super::work(&path(tasks))?;
    let workers =
        Process::spawn("pinfold work", work.env("PINFOLD_HOSTS", server.address()), drop)?;
    step::expect_output(&mut caller, &path(output))?;
    workers.signal(Signal::TERM)?;
    workers.wait(TIMEOUT).map(drop)
}

fn path(name: &str) -> PathBuf {
    workspace::root().join("examples/guides").join(name)
}

fn command(name: &str, server: &ServerProcess) -> Result<Command> {
    let mut command =
        if name.contains("test_") { pytest(name) } else { super::command(&path(name)) }?;
    command.env("PINFOLD_HOSTS", server.address());
    Ok(command)
}

/// Returns a command that runs a pytest file with the package's fixtures. The tests may also start
/// workers in Node.
fn pytest(name: &str) -> Result<Command> {
    python::interpreter()?;
    node::prepare()?;
    let requirements = include_str!("../../../../examples/guides/requirements.txt");
    let mut command = Command::new(cache::venv("pytest", requirements)?);
    command.env("PYTHONPATH", workspace::root().join("python/src"));
    // pytest discovers the plugin by itself only if the package is installed.
    command.args(["-m", "pytest", "-q", "-p", "no:cacheprovider", "-p", "pinfold.pytest_plugin"]);
    step::prepend_path(command.arg(path(name)), &workspace::debug_dir()?);
    Ok(command)
}

/// A program that runs until it is interrupted. Dropping the value kills the program.
struct Background {
    name: &'static str,
    process: Process,
    lines: Receiver<String>,
}

impl Background {
    fn start(name: &'static str, server: &ServerProcess) -> Result<Background> {
        let (sender, lines) = channel();
        // Sending fails only after the scenario has ended.
        let forward = move |line| drop(sender.send(line));
        let process = Process::spawn(name, &mut command(name, server)?, forward)?;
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
