//! Runs example programs as child processes and reads their output line by line.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use crate::build::languages::Program;

/// Maximum time that a process may take to exit after SIGTERM.
const EXIT_TIMEOUT: Duration = Duration::from_secs(20);

/// A line that a process printed.
pub struct OutputLine {
    /// The name of the process.
    pub process: String,
    /// The line, without its newline.
    pub text: String,
    /// The time at which the line was read.
    pub at: Instant,
}

/// A named child process. Dropping the value kills the process.
pub(crate) struct Process {
    name: String,
    child: Child,
}

impl Process {
    /// Spawns `command` and a thread that passes each line of its standard output to `on_line`.
    pub(crate) fn spawn(
        name: &str,
        command: &mut Command,
        on_line: impl FnMut(String) + Send + 'static,
    ) -> Result<Process> {
        let child = command.stdout(Stdio::piped()).spawn();
        let mut child = child.with_context(|| format!("cannot start {name}"))?;
        let stdout = BufReader::new(child.stdout.take().expect("stdout is piped"));
        std::thread::spawn(move || stdout.lines().map_while(Result::ok).for_each(on_line));
        Ok(Process { name: name.to_owned(), child })
    }

    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        kill_process(Pid::from_child(&self.child), signal)
            .with_context(|| format!("cannot send {signal:?} to {}", self.name))
    }

    /// Waits up to `timeout` for the process to exit.
    pub(crate) fn wait(mut self, timeout: Duration) -> Result<ExitStatus> {
        let deadline = Instant::now() + timeout;
        while self.child.try_wait()?.is_none() {
            ensure!(Instant::now() < deadline, "{} did not exit within {timeout:?}", self.name);
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(self.child.wait()?)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Errors are ignored because the process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The masters and workers of one run of `examples/05-master-worker`, in any mix of languages.
///
/// Dropping the value kills the processes that are still running.
pub struct Processes {
    running: Vec<Process>,
    hosts: String,
    root: String,
    logs: PathBuf,
    sender: UnboundedSender<OutputLine>,
}

impl Processes {
    /// Creates an empty set of processes that will connect to `hosts` and use the znode `root`.
    ///
    /// The returned receiver yields each line that a process prints. The output is also saved in
    /// the directory `logs`.
    pub fn new(hosts: &str, root: &str, logs: &Path) -> (Processes, UnboundedReceiver<OutputLine>) {
        let (sender, output) = unbounded_channel();
        let (hosts, root, logs) = (hosts.to_owned(), root.to_owned(), logs.to_owned());
        (Processes { running: Vec::new(), hosts, root, logs, sender }, output)
    }

    /// Starts `program` under the given name. `role` is either `master` or `worker`.
    pub fn start(&mut self, program: &Program, role: &str, name: &str) -> Result<()> {
        let create_log = |extension: &str| {
            fs_err::File::create(self.logs.join(format!("{name}.{extension}"))).map(File::from)
        };
        let mut command = program.to_command();
        command.args([role, &self.hosts, &self.root, name]);
        // The child gets its own process group, so that Ctrl-C reaches only this process, which
        // can then shut its children down cleanly.
        command.process_group(0).stdin(Stdio::null()).stderr(create_log("err")?);
        let (sender, process, mut log) = (self.sender.clone(), name.to_owned(), create_log("out")?);
        self.running.push(Process::spawn(name, &mut command, move |text| {
            // We ignore errors here, so that a full disk or a dropped receiver does not affect the
            // child process.
            let _ = writeln!(log, "{text}");
            let _ = sender.send(OutputLine { process: process.clone(), text, at: Instant::now() });
        })?);
        Ok(())
    }

    /// Sends SIGSTOP to a process. A paused worker keeps its job but cannot finish it.
    pub fn pause(&self, name: &str) -> Result<()> {
        self.running[self.index(name)?].signal(Signal::STOP)
    }

    /// Sends SIGCONT to a paused process.
    pub fn resume(&self, name: &str) -> Result<()> {
        self.running[self.index(name)?].signal(Signal::CONT)
    }

    /// Sends SIGKILL to a process and waits for it to exit.
    pub fn kill(&mut self, name: &str) -> Result<()> {
        drop(self.running.remove(self.index(name)?));
        Ok(())
    }

    /// Fails if a process has exited unexpectedly. The error contains its standard error output.
    pub fn check(&mut self) -> Result<()> {
        for index in 0..self.running.len() {
            if let Some(status) = self.running[index].child.try_wait()? {
                let name = &self.running.remove(index).name;
                let log = std::fs::read_to_string(self.logs.join(format!("{name}.err")));
                bail!("{name} exited unexpectedly ({status})\n{}", log.unwrap_or_default());
            }
        }
        Ok(())
    }

    /// Sends SIGTERM to a process and waits up to 20 seconds for it to exit.
    pub fn end(&mut self, name: &str) -> Result<()> {
        let process = self.running.remove(self.index(name)?);
        process.signal(Signal::TERM)?;
        process.wait(EXIT_TIMEOUT).map(drop)
    }

    /// Sends SIGTERM to all running processes and waits up to 20 seconds for each of them to exit.
    pub fn stop(&mut self) -> Result<()> {
        self.running.iter().try_for_each(|process| process.signal(Signal::TERM))?;
        self.running.drain(..).try_for_each(|process| process.wait(EXIT_TIMEOUT).map(drop))
    }

    fn index(&self, name: &str) -> Result<usize> {
        let index = self.running.iter().position(|process| process.name == name);
        index.with_context(|| format!("{name} is not running"))
    }
}
