//! Tests of what the commands show on a terminal: escaped text and progress.

use std::fs::File;
use std::io::Read;
use std::process::{Child, Command, Stdio};

use pinfold_testkit::RawClient;
use serde_json::Value;

use super::znodes::stdout_of;
use super::{pinfold, run, server};

/// Text with a C0 control, a carriage return, a C1 control and a bidirectional override.
const WITH_CONTROLS: &str = "a\u{1b}[2J\r\u{9b}\u{202e}z";

/// A command whose standard error is a pseudo-terminal.
struct Screen {
    child: Child,
    terminal: File,
    shown: Vec<u8>,
}

impl Screen {
    /// Starts `command`. Its standard output is the terminal too, unless `stdout` is given.
    fn start(mut command: Command, stdout: Option<Stdio>) -> Screen {
        let pty = nix::pty::openpty(None, None).unwrap();
        // `try_clone` sets close-on-exec, which keeps the terminal out of other tests' programs.
        let master = pty.master.try_clone().unwrap();
        let slave = pty.slave.try_clone().unwrap();
        drop(pty);
        command.stdout(stdout.unwrap_or_else(|| slave.try_clone().unwrap().into())).stderr(slave);
        Screen { child: command.spawn().unwrap(), terminal: master.into(), shown: Vec::new() }
    }

    /// Reads until the terminal has shown `expected`.
    fn wait_for(&mut self, expected: &str) {
        while !String::from_utf8_lossy(&self.shown).contains(expected) {
            let mut buffer = [0; 4096];
            let count = self.terminal.read(&mut buffer).unwrap_or(0);
            assert_ne!(count, 0, "no {expected:?} in {:?}", String::from_utf8_lossy(&self.shown));
            self.shown.extend(&buffer[..count]);
        }
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Runs `command` on a terminal, checks that its output up to `end` has no control characters, and
/// returns that output.
fn show(command: Command, end: &str) -> String {
    let mut screen = Screen::start(command, None);
    screen.wait_for(end);
    let shown = String::from_utf8_lossy(&screen.shown).replace("\r\n", "\n");
    assert!(!shown.contains(['\u{1b}', '\r', '\u{9b}', '\u{202e}']), "{shown:?}");
    // On macOS, a process may be unable to exit until its output has been read from the terminal.
    let mut rest = screen.terminal.try_clone().unwrap();
    std::thread::spawn(move || std::io::copy(&mut rest, &mut std::io::sink()));
    screen.child.wait().unwrap();
    shown
}

#[test]
fn terminal_gets_escaped_text_and_a_pipe_gets_the_data() {
    let server = server();
    let command = |args: &[&str]| pinfold(&server, args);
    let failed = "t-0000000000";
    let done = "t-0000000001";
    stdout_of(&server, &["queue", "submit", "/q", WITH_CONTROLS, "--max-attempts", "1"]);
    let fails = ["queue", "work", "/q", "--tasks", "1", "--", "sh", "-c", "cat >&2; exit 1"];
    show(command(&fails), "\\u{202e}z");
    stdout_of(&server, &["queue", "submit", "/q", WITH_CONTROLS]);
    stdout_of(&server, &["queue", "work", "/q", "--tasks", "1", "--", "cat"]);
    stdout_of(&server, &["queue", "schedule", "add", "/q", "a\u{202e}z", "", "--cron", "@yearly"]);
    stdout_of(&server, &["create", "/a\u{202e}z", WITH_CONTROLS]);
    for args in [
        &["queue", "dead", "/q"][..],
        &["queue", "status", "/q", failed],
        &["queue", "show", "/q", failed],
        &["queue", "show", "/q", done],
        &["queue", "schedule", "ls", "/q"],
        &["get", "/a\u{202e}z"],
        &["get", "/a\u{202e}z/missing"],
        &["ls", "/"],
        &["unknown\u{202e}z"],
    ] {
        show(command(args), "\\u{202e}z");
    }
    for (args, field) in
        [(&["queue", "dead", "/q", "--json"][..], "payload"), (&["export", "/a\u{202e}z"], "data")]
    {
        let object: Value = serde_json::from_str(&show(command(args), "}\r\n")).unwrap();
        assert_eq!(object[field], WITH_CONTROLS);
    }
    assert_eq!(stdout_of(&server, &["queue", "show", "/q", done]), WITH_CONTROLS);
    assert_eq!(stdout_of(&server, &["get", "/a\u{202e}z"]), WITH_CONTROLS);
}

#[test]
fn long_command_shows_progress_only_on_a_terminal() {
    let server = server();
    // The export is larger than a pipe, so it runs until we read it.
    RawClient::connect(&server.address()).create("/large", &"x".repeat(200_000));
    let mut screen = Screen::start(pinfold(&server, &["export", "/large"]), Some(Stdio::piped()));
    screen.wait_for("\rpinfold: exporting znodes: 0 of 1 (");
    let mut exported = Vec::new();
    screen.child.stdout.take().unwrap().read_to_end(&mut exported).unwrap();
    screen.wait_for("  \r");
    let piped = run(&server, &["export", "/large"]);
    assert!(piped.stdout == exported && piped.stderr.is_empty());
}
