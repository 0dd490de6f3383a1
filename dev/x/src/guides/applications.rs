//! Runs the task in `examples/app` on `pinfold work`, with a caller in another language.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use rustix::process::Signal;

use super::{Args, start_server};
use crate::processes::Process;
use crate::step;

/// Maximum time that the workers may take to exit after SIGTERM.
const EXIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The file that defines the task, and the program that submits it.
const PAIRS: &[(&str, &str)] = &[
    ("tasks.mjs", "remote.py"),
    ("tasks.py", "remote.mjs"),
    ("tasks.py", "remote.c"),
    ("tasks.mjs", "remote.rs"),
    ("tasks.rs", "remote.mjs"),
];

/// The extensions of the files that define the task. `chain.py` uses each as an ability.
const LANGUAGES: &[&str] = &["c", "cpp", "rs", "py", "mjs"];

pub(super) fn run(args: &Args, dir: &Path, failures: &mut Vec<String>) {
    for (tasks, caller) in PAIRS {
        let name = format!("app/{caller} with the workers of app/{tasks}");
        if args.selects(&name) {
            step::record_result(&name, run_pair(dir, tasks, caller), failures);
        }
    }
    let name = "app/chain.py with workers in every language";
    if args.selects(name) {
        step::record_result(name, run_chain(dir), failures);
    }
}

fn run_pair(dir: &Path, tasks: &str, caller: &str) -> Result<()> {
    let (_data, server) = start_server()?;
    let mut caller = super::command(&dir.join(caller))?;
    check_sum(super::work(&dir.join(tasks))?, &mut caller, server.address())
}

fn run_chain(dir: &Path) -> Result<()> {
    let (_data, server) = start_server()?;
    let variables = [("PINFOLD_HOSTS", server.address()), ("PYTHONDONTWRITEBYTECODE", "1")];
    let start = |language: &&str| {
        let mut work = super::work(&dir.join("tasks").with_extension(language))?;
        Process::spawn("pinfold work", work.args(["--able", language]).envs(variables), drop)
    };
    let _workers = LANGUAGES.iter().map(start).collect::<Result<Vec<_>>>()?;
    let output = step::output(super::command(&dir.join("chain.py"))?.envs(variables))?;
    ensure!(output == "5\n", "the workflow printed {output:?}, expected \"5\\n\"");
    Ok(())
}

/// Starts the workers of `examples/app`, and checks that `caller` prints the result of `add(1, 2)`.
pub(crate) fn check_sum(mut work: Command, caller: &mut Command, hosts: &str) -> Result<()> {
    work.env("PINFOLD_HOSTS", hosts).env("PYTHONDONTWRITEBYTECODE", "1");
    let workers = Process::spawn("pinfold work", &mut work, drop)?;
    let output = step::output(caller.env("PINFOLD_HOSTS", hosts))?;
    ensure!(output == "3\n", "the caller printed {output:?}, expected \"3\\n\"");
    workers.signal(Signal::TERM)?;
    let status = workers.wait(EXIT_TIMEOUT)?;
    ensure!(status.success(), "pinfold work failed after SIGTERM ({status})");
    Ok(())
}
