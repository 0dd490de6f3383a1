//! Runs the programs in `examples/guides` as a reader would, with a new server for each scenario.

use super::{Args, start_server};
use crate::build::{cache, python, workspace};
use crate::processes::Process;
use crate::step::{self, Steps};
use anyhow::{Context, Result, ensure};
use pinfold_process::ServerProcess;
use rustix::process::Signal;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// Maximum time that a program may take to print its next line or to exit, even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A sequence of programs that run against one server.
struct Scenario {
    /// A program that runs during the whole scenario and is then interrupted.
    background: Option<&'static str>,
    /// The programs to run, in order. Each program must print the contents of its `NAME.txt` file.
    /// If the program is a test, it only has to succeed.
    programs: &'static [&'static str],
    /// The lines that the background program must print, one after each entry of `programs`. Empty
    /// if no output is expected.
    reactions: &'static [&'static str],
}

const SCENARIOS: &[Scenario] = &[
    Scenario { background: None, programs: &["quickstart.py"], reactions: &[] },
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
        programs: &["session.py", "hold.py", "fencing.py"],
        reactions: &[],
    },
    Scenario { background: None, programs: &["test_leader.py", "leader.test.mjs"], reactions: &[] },
    Scenario {
        background: Some("work.py"),
        programs: &["submit.py", "submit.mjs", "schedule.py"],
        reactions: &[],
    },
];

pub(super) fn run(args: &Args, failures: &mut Vec<String>) {
    let is_selected =
        |scenario: &&Scenario| scenario.programs.iter().any(|name| args.selects(name));
    let scenarios: Vec<&Scenario> = SCENARIOS.iter().filter(is_selected).collect();
    let mut steps = Steps::new(scenarios.len() + usize::from(args.selects("leader.py")));
    for scenario in scenarios {
        let names = [scenario.background.as_slice(), scenario.programs].concat().join(", ");
        steps.next(format!("running {names}"));
        step::record_result(&names, run_scenario(scenario), failures);
    }
    if args.selects("leader.py") {
        steps.next("running two instances of leader.py");
        step::record_result("leader.py", check_failover(), failures);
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
            step::expect_output(&mut command, &path(&format!("{name}.txt")))?;
        }
        if let (Some(background), Some(expected)) = (&background, scenario.reactions.get(index)) {
            let line = background.next_line()?;
            ensure!(line == *expected, "{}: expected {expected:?}, got {line:?}", background.name);
        }
    }
    background.map_or(Ok(()), Background::interrupt)
}

/// Checks that a second candidate becomes the leader when the first one is interrupted.
fn check_failover() -> Result<()> {
    let (_data, server) = start_server()?;
    let first = Background::start("leader.py", &server)?;
    let first_line = first.next_line()?;
    let second = Background::start("leader.py", &server)?;
    first.interrupt()?;
    let lines = [first_line, second.next_line()?];
    second.interrupt()?;
    let both_led = lines.iter().all(|line| line.contains("leads, with token"));
    ensure!(both_led, "both candidates should have led, but they printed {lines:?}");
    Ok(())
}

fn path(name: &str) -> PathBuf {
    workspace::root().join("examples/guides").join(name)
}

fn command(name: &str, server: &ServerProcess) -> Result<Command> {
    let mut command =
        if name.starts_with("test_") { pytest(name) } else { super::command(&path(name)) }?;
    command.env("PINFOLD_HOSTS", server.address());
    Ok(command)
}

/// Returns a command that runs a pytest file with the package's fixtures.
fn pytest(name: &str) -> Result<Command> {
    python::interpreter()?;
    let mut command = Command::new(cache::venv("pytest", &[python::PYTEST])?);
    command.env("PYTHONPATH", workspace::root().join("python/src"));
    // pytest discovers the plugin by itself only if the package is installed.
    command.args(["-m", "pytest", "-q", "-p", "no:cacheprovider", "-p", "pinfold.pytest_plugin"]);
    command.arg(path(name));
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

    /// Sends SIGINT, as Ctrl-C would, and checks that the program exits cleanly.
    fn interrupt(self) -> Result<()> {
        self.process.signal(Signal::INT)?;
        let status = self.process.wait(TIMEOUT)?;
        let is_clean = status.success() || status.signal() == Some(Signal::INT.as_raw());
        ensure!(is_clean, "{} failed after SIGINT ({status})", self.name);
        Ok(())
    }
}
