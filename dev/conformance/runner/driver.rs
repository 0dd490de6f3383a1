//! Controls a driver process, which speaks the protocol in `DRIVERS.md`.

use std::collections::{HashMap, VecDeque};
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use serde_json::Value;
use xtask::build::languages::Program;

/// The time to wait for a line before the case fails. Only a hung driver comes close to this limit.
pub(crate) const LINE_TIMEOUT: Duration = Duration::from_secs(60);

/// A running driver. Dropping the value kills the process.
pub(crate) struct Driver {
    child: Child,
    stdin: Option<ChildStdin>,
    lines: Receiver<Value>,
    /// The lines that have been received but not yet consumed, by client name.
    pending: HashMap<String, VecDeque<Value>>,
}

impl Driver {
    pub(crate) fn start(program: &Program) -> Result<Driver, String> {
        let (program, arguments) = program.command.split_first().ok_or("the command is empty")?;
        let mut child = Command::new(program)
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|error| format!("cannot start {program}: {error}"))?;
        let stdin = child.stdin.take();
        let stdout = child.stdout.take().expect("stdout is piped");
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines() {
                let Ok(line) = line else { break };
                let value = serde_json::from_str(&line)
                    .unwrap_or_else(|_| serde_json::json!({"client": "", "garbage": line}));
                if sender.send(value).is_err() {
                    break;
                }
            }
        });
        Ok(Driver { child, stdin, lines, pending: HashMap::new() })
    }

    pub(crate) fn send(&mut self, command: &Value) -> Result<(), String> {
        let stdin = self.stdin.as_mut().ok_or("the driver's stdin is closed")?;
        let sent = writeln!(stdin, "{command}").and_then(|()| stdin.flush());
        sent.map_err(|error| format!("cannot write to the driver: {error}"))
    }

    /// Waits for the next line of `client`, skipping the states that cases do not check.
    ///
    /// # Errors
    /// Returns an error if the driver exits, prints an invalid line, or stays silent for 60
    /// seconds.
    pub(crate) fn next(&mut self, client: &str) -> Result<Value, String> {
        let deadline = Instant::now() + LINE_TIMEOUT;
        loop {
            if let Some(line) = self.pending.get_mut(client).and_then(VecDeque::pop_front) {
                if is_ignored_state(&line) {
                    continue;
                }
                return Ok(line);
            }
            let remaining = deadline.saturating_duration_since(Instant::now());
            let line = match self.lines.recv_timeout(remaining) {
                Ok(line) => line,
                Err(RecvTimeoutError::Timeout) => {
                    return Err(format!("{client}: no output within {LINE_TIMEOUT:?}"));
                }
                Err(RecvTimeoutError::Disconnected) => return Err("the driver exited".into()),
            };
            let Some(owner) = line.get("client").and_then(Value::as_str) else {
                return Err(format!("a line has no client field: {line}"));
            };
            if owner.is_empty() {
                return Err(format!("the driver printed an invalid line: {line}"));
            }
            self.pending.entry(owner.to_owned()).or_default().push_back(line);
        }
    }

    /// Removes and returns the lines of `client` that no step has consumed.
    pub(crate) fn take_remaining(&mut self, client: &str) -> Vec<Value> {
        let lines = self.pending.remove(client).unwrap_or_default();
        lines.into_iter().filter(|line| !is_ignored_state(line)).collect()
    }

    /// Asks the driver to exit, and returns an error unless it exits with status 0.
    pub(crate) fn finish(mut self) -> Result<(), String> {
        self.send(&serde_json::json!({"do": "exit"}))?;
        self.stdin = None;
        let status = self.child.wait().map_err(|error| error.to_string())?;
        if status.success() { Ok(()) } else { Err(format!("the driver failed ({status})")) }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        // Errors are ignored, because the process has already exited if `finish` was called.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn is_ignored_state(line: &Value) -> bool {
    let state = line.get("state").and_then(Value::as_str);
    matches!(state, Some("connecting" | "suspended" | "closed"))
}
