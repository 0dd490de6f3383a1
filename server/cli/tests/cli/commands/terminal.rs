//! Tests of terminal access and job control for programs run by `lock` and `elect`.

use std::io::{BufRead, Write};
use std::process::{Command, Stdio};

use pinfold_server::Server;

use crate::commands::{Running, run, server};

/// A shell script that runs as a job of an outer shell. Both run on a pseudo-terminal that
/// script(1) creates. The word `PINFOLD` in the script is replaced with the path of the executable.
struct PtyScript {
    running: Running,
    keys: std::process::ChildStdin,
    _directory: tempfile::TempDir,
}

impl PtyScript {
    fn start(server: &Server, shell: &str, text: &str) -> PtyScript {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("script");
        std::fs::write(&file, text.replace("PINFOLD", r#""$PROGRAM""#)).unwrap();
        // Reset all signals to their default actions. If the test runs in the background, it can
        // inherit a setting that ignores `SIGINT`.
        let mut command = Command::new("env");
        // A shell reports a stopped job as 128 plus the signal number. These are the statuses for
        // `SIGTSTP`, `SIGTTIN` and `SIGTTOU`.
        let stopped = "case $? in 148|149|150) ;; *) false;; esac";
        let job = format!(
            "set -m; {shell} '{}'; while {stopped}; do echo Stopped; read a; fg; done",
            file.display()
        );
        command.args(["--default-signal", "script", "-qec", &job, "/dev/null"]);
        command.env("PINFOLD_HOSTS", server.address()).env("PINFOLD_LOG", "off");
        command.env("PROGRAM", env!("CARGO_BIN_EXE_pinfold"));
        command.env("SHELL", "/bin/sh").stdin(Stdio::piped());
        let mut running = Running::start(command);
        let keys = running.child.stdin.take().unwrap();
        PtyScript { running, keys, _directory: directory }
    }

    fn press(&mut self, keys: &str) {
        self.keys.write_all(keys.as_bytes()).unwrap();
    }

    /// Reads until a line contains `word`. Returns the rest of that line and all earlier lines. The
    /// terminal echoes input, so typed keys appear in the output too.
    fn read_until(&mut self, word: &str) -> (String, String) {
        let mut before = String::new();
        loop {
            let mut line = String::new();
            let length = self.running.lines.read_line(&mut line).unwrap();
            assert_ne!(length, 0, "reached EOF before {word:?}: {before}");
            if let Some((_, rest)) = line.split_once(word) {
                return (rest.trim().to_owned(), before);
            }
            before.push_str(&line);
        }
    }
}

#[test]
fn program_gets_the_terminal_when_it_reads() {
    let server = server();
    let directory = tempfile::tempdir().unwrap();
    let text = format!(
        "PINFOLD lock /lock -- sh -c 'n=0; trap \"n=\\$((n+1)); echo caught\" INT
         trap \"echo times \\$n; exit\" TERM; read a; echo \"read $a by $PPID\"
         while [ -d {} ]; do sleep 0.01; done'\nread b\necho back $b\n",
        directory.path().display()
    );
    let mut pty = PtyScript::start(&server, "sh", &text);
    pty.press("x\n");
    let (pid, _) = pty.read_until("read x by");
    pty.press("\x03");
    pty.read_until("caught");
    assert!(Command::new("kill").args(["-TERM", &pid]).status().unwrap().success());
    assert_eq!(pty.read_until("times").0, "1", "Ctrl-C must be delivered exactly once");
    pty.press("y\n");
    pty.read_until("back y");
}

#[test]
fn ctrl_c_aborts_the_enclosing_script() {
    let server = server();
    for shell in ["sh", "bash"] {
        for command in ["lock", "elect"] {
            // With `read a`, the program reads from the terminal and moves to the foreground. Only
            // the program then receives Ctrl-C.
            for (prelude, keys) in [("", ""), ("read a;", "x\n")] {
                let program = format!("{prelude} echo runs; exec sleep 1000");
                let text = format!("PINFOLD {command} /{command} -- sh -c '{program}'\necho next");
                let mut pty = PtyScript::start(&server, shell, &text);
                pty.press(keys);
                pty.read_until("runs");
                pty.press("\x03");
                let rest = pty.running.rest();
                assert!(!rest.contains("next"), "{shell}, {text}: {rest}");
            }
        }
    }
}

#[test]
fn a_pager_can_read_while_a_program_runs() {
    let server = server();
    let pager = "read line; echo shows $line; read key </dev/tty; echo key $key; cat";
    let program = "echo text; yes | head -c 1000000; echo last";
    let text = format!("PINFOLD lock /lock -- sh -c '{program}' | sh -c '{pager}'");
    let mut pty = PtyScript::start(&server, "sh", &text);
    pty.read_until("shows text");
    pty.press("k\n");
    pty.read_until("key k");
    let (_, before) = pty.read_until("last");
    assert!(!before.contains("Stopped"), "{before}");
}

#[test]
fn job_resumes_after_ctrl_z() {
    let server = server();
    for (prelude, keys) in [("", ""), ("read a;", "x\n")] {
        let program = "trap \"echo again; exit\" CONT; sleep 1000 & echo runs $PPID; wait";
        let text = format!("PINFOLD lock /lock -- sh -c '{prelude} {program}'\necho next");
        let mut pty = PtyScript::start(&server, "sh", &text);
        pty.press(keys);
        // The program's parent is the guard, which keeps running. pinfold is the guard's parent.
        let (guard, _) = pty.read_until("runs");
        let guard_stat = std::fs::read_to_string(format!("/proc/{guard}/stat")).unwrap();
        let pid = guard_stat.rsplit_once(") ").unwrap().1.split(' ').nth(1).unwrap().to_owned();
        pty.press("\x1a");
        pty.read_until("Stopped");
        // The shell can report the job as stopped as soon as the script stops. Wait until pinfold
        // has stopped too.
        let stat = || std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
        while !stat().contains(") T ") {}
        pty.press("\n");
        pty.read_until("again");
        pty.read_until("next");
    }
}

#[test]
fn stopped_program_keeps_its_lock() {
    let server = server();
    let text = "PINFOLD lock /lock -- sh -c 'read a; echo runs $$; exec sleep 1000'\necho next $?";
    let mut pty = PtyScript::start(&server, "sh", text);
    pty.press("x\n");
    let (pid, _) = pty.read_until("runs");
    let signal =
        |name: &str| Command::new("kill").args([name, pid.as_str()]).status().unwrap().success();
    assert!(signal("-STOP"));
    let timed_out = run(&server, &["lock", "/lock", "--wait", "300ms", "--", "true"]);
    assert_eq!(timed_out.status.code(), Some(124), "{timed_out:?}");
    assert!(signal("-KILL"));
    let (status, before) = pty.read_until("next");
    assert!(status == "137" && !before.contains("Stopped"), "{status}: {before}");
}

/// Simulates a container whose init process does not reap orphans.
#[test]
fn lock_is_released_when_init_does_not_reap_orphans() {
    rustix::process::set_child_subreaper(Some(rustix::process::getpid())).unwrap();
    let server = server();
    let start = std::time::Instant::now();
    let result = run(&server, &["lock", "/lock", "--", "sh", "-c", "sleep 1000 &"]);
    assert_eq!(result.status.code(), Some(0));
    // If pinfold waited for an unreaped zombie, it would hold the lock for the full 30-second stop
    // timeout.
    assert!(start.elapsed() < std::time::Duration::from_secs(30));
}
