//! `cargo x conformance clients`: runs third-party ZooKeeper clients against both servers.
//!
//! Each client runs a script from `dev/conformance/clients`. The script's output must match the
//! committed `.expected` file on Pinfold and on Apache ZooKeeper.

mod downgrade;
mod metrics;
mod secured;
mod sequences;
mod shared_lock;
mod tls;

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, anyhow};
use pinfold_testkit::ask;
use xtask::build::third_party::{KAZOO, java_program, zookeeper_mt_program};
use xtask::build::{cache, workspace, zookeeper};
use xtask::step;
use xtask::step::difference;

use super::fail_if_any;
use crate::servers::Server;

/// Run kazoo, libzookeeper_mt, zkCli, Java and Curator against both servers, including TLS, SASL
/// and shared locks, and compare the Python and C SDKs with kazoo and libzookeeper_mt
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Overwrite the .expected files with the output from Apache ZooKeeper
    #[arg(long)]
    accept: bool,
    /// Test only this server
    #[arg(long)]
    only: Option<Server>,
    /// Compare the SDKs with kazoo and libzookeeper_mt on this many random sequences
    #[arg(long, default_value_t = 20)]
    seeds: u32,
}

/// Builds the command that runs a script against the server at the given address.
type Launcher = Box<dyn Fn(&str) -> Result<Command>>;

pub(crate) fn run(args: Args) -> Result<()> {
    let scripts = [
        ("kazoo", kazoo("kazoo_story.py")),
        ("zookeeper_mt", zookeeper_mt()),
        ("zkcli", zkcli()),
        ("java", java("ClientStory")),
        ("curator", java("CuratorStory")),
    ];
    let scripts = scripts.into_iter().filter_map(|(name, launcher)| {
        Some((name, skip_on_error(&format!("the {name} client"), launcher)?))
    });
    let scripts: Vec<_> = scripts.collect();
    let jars = skip_on_error("TLS and SASL with the Java client", zookeeper::jars());
    let libraries = shared_lock::libraries();
    let downgrader = skip_on_error("a downgrade by Curator", java("CuratorDowngrade"));
    let (mut failures, mut zookeeper_metrics) = (Vec::new(), None);
    // We test ZooKeeper first, because Pinfold's metrics are compared with ZooKeeper's. With
    // `--accept`, ZooKeeper's output also becomes the expected output for Pinfold.
    for server in Server::select(args.only, "third-party clients").into_iter().rev() {
        let accept = args.accept && server == Server::ZooKeeper;
        let running = server.start(&[], Stdio::inherit())?;
        if server == Server::ZooKeeper {
            zookeeper_metrics = Some(ask(running.address(), "mntr"));
        } else if let Some(expected) = &zookeeper_metrics {
            let result = metrics::compare(expected, &ask(running.address(), "mntr"));
            step::record_result("mntr metrics", result, &mut failures);
        }
        for (name, launcher) in &scripts {
            let result = run_script(name, launcher, running.address(), accept);
            step::record_result(&format!("{name} against {server}"), result, &mut failures);
        }
        if server != Server::ZooKeeper {
            sequences::run_all(running.address(), args.seeds, &mut failures);
        }
        drop(running);
        if let Some(jars) = &jars {
            let result = secured::run(server, jars, accept, &mut failures);
            step::record_result(&format!("secured against {server}"), result, &mut failures);
        }
        shared_lock::run_all(server, &libraries, &mut failures);
        if let Some(launcher) = &downgrader {
            let result = downgrade::run(server, launcher);
            step::record_result(&format!("Curator's downgrade on {server}"), result, &mut failures);
        }
    }
    fail_if_any(&failures)
}

/// Returns the value of `result`. If it is an error, reports `test` as skipped and returns `None`.
fn skip_on_error<T>(test: &str, result: Result<T>) -> Option<T> {
    result.map_err(|error| step::skip(test, error)).ok()
}

fn run_script(name: &str, launcher: &Launcher, address: &str, accept: bool) -> Result<()> {
    let output = step::output(&mut launcher(address)?)?;
    let output = if name == "zkcli" { normalize_zkcli(&output) } else { output };
    check_output(name, &output, accept)
}

/// Compares `output` with the file `<name>.expected`, or overwrites the file if `accept` is set.
fn check_output(name: &str, output: &str, accept: bool) -> Result<()> {
    let path = script_path(&format!("{name}.expected"));
    if accept {
        return fs::write(&path, output).with_context(|| format!("cannot write {name}.expected"));
    }
    let expected =
        fs::read_to_string(&path).with_context(|| format!("cannot read {name}.expected"))?;
    difference(&expected, output).map_or(Ok(()), |text| Err(anyhow!(text)))
}

fn script_path(name: &str) -> PathBuf {
    workspace::root().join("dev/conformance/clients").join(name)
}

fn kazoo(script: &'static str) -> Result<Launcher> {
    let python = cache::venv("kazoo", KAZOO)?;
    Ok(Box::new(move |address| {
        let mut command = Command::new(&python);
        command.arg(script_path(script)).arg(address);
        Ok(command)
    }))
}

fn zookeeper_mt() -> Result<Launcher> {
    let program = zookeeper_mt_program(&script_path("zookeeper_mt_story.c"))?;
    Ok(Box::new(move |address| {
        let mut command = Command::new(&program);
        command.arg(address);
        Ok(command)
    }))
}

fn zkcli() -> Result<Launcher> {
    let jars = zookeeper::jars()?;
    Ok(Box::new(move |address| {
        let script = File::open(script_path("zkcli_story.txt"));
        // The shell merges stderr into stdout, which keeps errors and results in order.
        let mut command = Command::new("sh");
        command.arg("-c").arg("exec java -cp \"$0/*\" \"$1\" -server \"$2\" 2>&1").arg(&jars);
        command.args(["org.apache.zookeeper.ZooKeeperMain", address]);
        command.stdin(script.context("cannot open zkcli_story.txt")?);
        Ok(command)
    }))
}

/// Returns the launcher for a class that uses ZooKeeper's Java client or Apache Curator.
fn java(class: &'static str) -> Result<Launcher> {
    let source = script_path(&format!("java/{class}.java"));
    // Compile up front, so that a compile error is reported once and not once per server.
    java_program(class, &source)?;
    Ok(Box::new(move |address| {
        let mut command = java_program(class, &source)?;
        command.arg(address);
        Ok(command)
    }))
}

/// Makes zkCli's output reproducible.
///
/// This function removes addresses, zxids and timestamps. It also sorts the lists that zkCli prints
/// in hash order. Watch events are moved to the end, because zkCli prints them from a separate
/// thread. Connection events are dropped, because zkCli might exit before it prints the last one.
fn normalize_zkcli(text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    let (text, events) = extract_events(text);
    let mut identities = None;
    for line in text.lines().filter(|line| !line.is_empty()) {
        let varying = ["cZxid", "mZxid", "pZxid", "ctime", "mtime"];
        let name = line.split(" = ").next().unwrap_or(line);
        if varying.contains(&name) {
            lines.push(format!("{name} = .."));
        } else if !line.starts_with("Connecting") {
            lines.push(sort_list(line));
        }
        // Sort the identities that follow the heading printed by `whoami`.
        if line == "Auth scheme: User" {
            identities = Some(lines.len());
        } else if let Some(first) = identities
            && ["digest: ", "ip: ", "super: "].iter().any(|scheme| line.starts_with(scheme))
        {
            lines[first..].sort();
        } else {
            identities = None;
        }
    }
    lines.extend(events);
    lines.iter().fold(String::new(), |text, line| text + line + "\n")
}

/// Splits zkCli's output into the output of its commands and its watch events.
///
/// The event thread can print in the middle of a line of the main thread. Each of its messages
/// starts with a newline, and removing that newline joins the interrupted line again.
fn extract_events(text: &str) -> (String, Vec<String>) {
    let (mut output, mut events) = (String::new(), Vec::new());
    for line in text.lines() {
        if !line.starts_with("WATCHER") && !line.starts_with("WatchedEvent") {
            output.extend([line, "\n"]);
            continue;
        }
        output.pop();
        if line.starts_with("WatchedEvent") && !line.contains("type:None") {
            events.push(line.split(" zxid").next().unwrap_or(line).to_owned());
        }
    }
    (output, events)
}

/// Sorts a line of the form `[b, a]`. Other lines are returned unchanged.
fn sort_list(line: &str) -> String {
    let inside = line.strip_prefix('[').and_then(|line| line.strip_suffix(']'));
    let Some(inside) = inside else { return line.to_owned() };
    let mut names: Vec<&str> = inside.split(", ").collect();
    names.sort_unstable();
    format!("[{}]", names.join(", "))
}

#[cfg(test)]
mod tests {
    use super::extract_events;

    #[test]
    fn event_in_the_middle_of_a_line_does_not_split_the_line() {
        let text = "ok\n\nWATCHER::\n[a\nWatchedEvent type:NodeCreated zxid: 5\n, b]\n";
        let (output, events) = extract_events(text);
        assert_eq!(output, "ok\n[a, b]\n");
        assert_eq!(events, ["WatchedEvent type:NodeCreated"]);
    }
}
