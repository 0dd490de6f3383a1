//! End-to-end tests of the client commands, run against an in-process server.
//!
//! This file holds the shared fixtures and the tests of `lock`, `elect` and `queue`.

mod access;
mod access_settings;
// Only Linux can find daemons. The unit tests in `orphans.rs` cover the other platforms.
#[cfg(target_os = "linux")]
mod cleanup;
mod copying;
mod credentials;
mod discovery;
mod empty_variables;
mod failed_jobs;
mod holders;
mod inspection;
mod limits;
mod mistakes;
mod named_tasks;
mod options;
mod screen;
mod secure_addresses;
mod shell;
mod submission;
mod subtree_acl;
mod task_limits;
mod watch;
mod workflows;
// These tests need `/proc`, GNU env and the script program of util-linux.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod terminal;
mod timeouts;
mod worker;

mod schedules;
mod znodes;

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdout, Command, Output, Stdio};

use pinfold_client::{Client, Options};
use pinfold_proto::records::GetChildrenResponse;
use pinfold_proto::records::{CreateRequest, CreateResponse, GetChildrenRequest};
use pinfold_proto::{Acl, ErrorCode, OpCode};
use pinfold_recipes::{Master, MasterOptions};
use pinfold_server::Server;
use pinfold_testkit::RawClient;
use pinfold_testkit::relay::Relay;
use pinfold_testkit::wire;
use serde_json::Value;

fn server() -> Server {
    Server::builder().start().unwrap()
}

fn pinfold(server: &Server, args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
    command.args(args).env("PINFOLD_HOSTS", server.address()).env("PINFOLD_LOG", "off");
    command.stdin(Stdio::null());
    command
}

fn run(server: &Server, args: &[&str]) -> Output {
    pinfold(server, args).output().unwrap()
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap()
}

/// A running command whose standard output can be read line by line. It is killed on drop.
struct Running {
    child: Child,
    lines: BufReader<ChildStdout>,
}

impl Running {
    fn start(mut command: Command) -> Running {
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap());
        Running { child, lines }
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.lines.read_line(&mut line).unwrap();
        line.trim().to_owned()
    }

    /// Reads the remaining output until the command and all its descendants have closed the pipe.
    fn rest(&mut self) -> String {
        let mut rest = String::new();
        self.lines.read_to_string(&mut rest).unwrap();
        rest
    }

    fn signal(&self, signal: &str) {
        let pid = self.child.id().to_string();
        assert!(Command::new("kill").args([signal, &pid]).status().unwrap().success());
    }

    fn status(&mut self) -> Option<i32> {
        self.child.wait().unwrap().code()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn children(client: &mut RawClient, path: &str) -> Vec<String> {
    let request = GetChildrenRequest { path: path.into(), watch: false };
    let names: GetChildrenResponse = client.ask(OpCode::GetChildren, &request);
    names.children.iter().map(|name| format!("{path}/{name}")).collect()
}

const PRINT_ENV: &str = "echo $PINFOLD_TOKEN $PINFOLD_ZNODE";

#[test]
fn lock_is_held_while_the_program_runs() {
    let server = server();
    let lock = ["lock", "/lock", "--", "sh", "-c"];
    let result = run(&server, &[&lock[..], &[PRINT_ENV]].concat());
    let output: Vec<&str> = text(&result.stdout).split_whitespace().collect();
    assert!(output[0].parse::<i64>().unwrap() > 0 && output[1].starts_with("/lock/"), "{output:?}");
    assert_eq!(result.status.code(), Some(0));
    assert_eq!(run(&server, &[&lock[..], &["exit 7"]].concat()).status.code(), Some(7));
    assert_eq!(run(&server, &[&lock[..], &["kill -9 $$"]].concat()).status.code(), Some(137));
    assert_eq!(run(&server, &["lock", "/lock", "--", "/no/program"]).status.code(), Some(127));

    // `cat` keeps the lock held until its input is closed.
    let mut command = pinfold(&server, &[&lock[..], &["echo in; cat; echo out"]].concat());
    let mut holder = Running::start({
        command.stdin(Stdio::piped());
        command
    });
    assert_eq!(holder.line(), "in");
    for args in [
        &["lock", "/lock", "--no-wait", "--", "true"][..],
        &["lock", "/lock", "--wait", "1ms", "--", "true"],
        &["lock", "/lock", "--read", "--no-wait", "--", "true"],
    ] {
        let timed_out = run(&server, args);
        assert_eq!(timed_out.status.code(), Some(124), "{args:?}: {timed_out:?}");
        assert!(text(&timed_out.stderr).contains("/lock"), "{timed_out:?}");
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let unread = pinfold(&server, args).stderr(writer).status().unwrap();
        assert_eq!(unread.code(), Some(124), "{args:?}");
    }
    drop(holder.child.stdin.take());
    assert_eq!(holder.line(), "out");
    assert_eq!(holder.status(), Some(0));
    assert_eq!(run(&server, &["lock", "/lock", "--no-wait", "--", "true"]).status.code(), Some(0));
}

#[test]
fn losing_the_lock_stops_the_program() {
    let server = server();
    let ignores_term = "trap '' TERM; echo $PINFOLD_ZNODE; sleep 1000 & wait; wait";
    let mut holder =
        Running::start(pinfold(&server, &["lock", "/lock", "--", "sh", "-c", ignores_term]));
    let znode = holder.line();
    RawClient::connect(&server.address()).delete(&znode);
    // `sleep` keeps the output pipe open while it runs. If we reach EOF, `sleep` must have been
    // killed too.
    assert_eq!(holder.rest(), "");
    assert_eq!(holder.status(), Some(75));
}

#[test]
fn descendants_exit_before_the_lock_is_released() {
    let server = server();
    let directory = tempfile::tempdir().unwrap();
    let gate = directory.path().join("gate");
    // The shell exits as soon as it receives the signal. Its background service keeps running until
    // the test creates the `gate` file.
    let service = format!(
        "trap 'echo stops; while [ ! -e {} ]; do sleep 0.01; done; echo stopped; exit' TERM; \
         echo on; while [ -d {} ]; do sleep 0.01; done",
        gate.display(),
        directory.path().display()
    );
    let script = format!("({service}) & wait");
    let mut holder =
        Running::start(pinfold(&server, &["lock", "/lock", "--", "sh", "-c", &script]));
    assert_eq!(holder.line(), "on");
    holder.signal("-TERM");
    assert_eq!(holder.line(), "stops");
    let timed_out = run(&server, &["lock", "/lock", "--wait", "300ms", "--", "true"]);
    assert_eq!(timed_out.status.code(), Some(124), "{timed_out:?}");
    std::fs::write(gate, "").unwrap();
    assert_eq!(holder.rest(), "stopped\n");
    assert_eq!(holder.status(), Some(143));

    // A descendant that ignores `SIGTERM` is killed when the lock is lost.
    let script = "(trap '' TERM; echo $PINFOLD_ZNODE; sleep 20; echo lived) & wait";
    let mut holder = Running::start(pinfold(&server, &["lock", "/lock", "--", "sh", "-c", script]));
    RawClient::connect(&server.address()).delete(&holder.line());
    assert_eq!(holder.rest(), "");
    assert_eq!(holder.status(), Some(75));
}

#[test]
fn partitioned_holder_stops_before_the_next_one_starts() {
    let server = server();
    let pairs = [&["lock", "/lock"][..], &["elect", "/election", "--once"]].map(|args| {
        let args = [args, &["--session-timeout", "6s", "--", "sh", "-c"]].concat();
        let relay = Relay::to(&server.address()).unwrap();
        let mut command = pinfold(&server, &[&args[..], &["echo $$; exec sleep 1000"]].concat());
        command.env("PINFOLD_HOSTS", relay.address());
        let mut first = Running::start(command);
        let probe = format!("kill -0 {} 2>/dev/null && echo both || echo alone", first.line());
        relay.silence();
        (relay, first, Running::start(pinfold(&server, &[&args[..], &[&probe]].concat())))
    });
    for (_relay, mut first, mut second) in pairs {
        assert_eq!(second.line(), "alone");
        assert_eq!(first.status(), Some(75));
    }
}

#[test]
fn signals_are_forwarded_to_the_program() {
    let server = server();
    let script = "trap 'echo stopped; exit 3' TERM; echo on; while :; do sleep 0.01; done";
    let mut holder = Running::start(pinfold(&server, &["lock", "/lock", "--", "sh", "-c", script]));
    assert_eq!(holder.line(), "on");
    holder.signal("-TERM");
    assert_eq!(holder.line(), "stopped");
    assert_eq!(holder.status(), Some(3));
}

#[test]
fn killing_the_leader_kills_its_program_and_elects_the_next() {
    let server = server();
    let elect = |name: &str| {
        let script = format!("echo {name} $PINFOLD_TOKEN; exec sleep 1000");
        let args = ["elect", "/election", "--session-timeout", "4s", "--", "sh", "-c", &script];
        Running::start(pinfold(&server, &args))
    };
    let mut first = elect("first");
    let output = first.line();
    let token = |line: &str| line.split(' ').nth(1).unwrap().parse::<i64>().unwrap();
    assert!(output.starts_with("first "), "{output}");
    let mut second = elect("second");
    first.signal("-KILL");
    assert_eq!(first.rest(), "", "the program must be killed along with pinfold");
    let next = second.line();
    assert!(next.starts_with("second ") && token(&next) > token(&output), "{next}");
}

#[test]
fn candidate_rejoins_after_its_znode_is_deleted() {
    let server = server();
    let mut client = RawClient::connect(&server.address());
    let args = ["elect", "/election", "--", "sh", "-c", "echo $PINFOLD_ZNODE; exec sleep 1000"];
    let mut first = Running::start(pinfold(&server, &args));
    let lost = first.line();
    client.delete(&lost);
    let leader_znode = first.line();
    assert!(leader_znode.starts_with("/election/") && leader_znode != lost, "{leader_znode}");

    // A waiting candidate rejoins the election if its znode is deleted.
    let mut second = Running::start(pinfold(&server, &args));
    let mut waiting = || loop {
        let candidates = children(&mut client, "/election");
        if let Some(other) = candidates.into_iter().find(|candidate| *candidate != leader_znode) {
            return other;
        }
    };
    let removed = waiting();
    RawClient::connect(&server.address()).delete(&removed);
    first.signal("-TERM");
    assert_eq!(first.status(), Some(143), "elect must exit with the program's status");
    let leader_znode = second.line();
    assert!(leader_znode.starts_with("/election/") && leader_znode != removed, "{leader_znode}");

    // A leader that has received `SIGTERM` must not rejoin the election. This also applies if it
    // loses leadership while its program is still shutting down.
    let slow = "trap 'echo asked' TERM; echo $PINFOLD_ZNODE; while :; do sleep 0.01; done";
    let mut stopping =
        Running::start(pinfold(&server, &["elect", "/asked", "--", "sh", "-c", slow]));
    let leader_znode = stopping.line();
    stopping.signal("-TERM");
    assert_eq!(stopping.line(), "asked");
    client.delete(&leader_znode);
    let next = std::iter::repeat_with(|| stopping.line()).find(|line| line != "asked");
    assert_eq!(next.as_deref(), Some(""), "the program must not be restarted");
    assert_eq!(stopping.status(), Some(143));

    let once = [&["elect", "/other", "--once"], &args[2..]].concat();
    let mut once = Running::start(pinfold(&server, &once));
    client.delete(&once.line());
    assert_eq!(once.status(), Some(75));
}

#[test]
fn signal_removes_a_waiter_from_the_queue() {
    let server = server();
    let mut client = RawClient::connect(&server.address());
    for command in ["lock", "elect"] {
        let path = format!("/{command}");
        let args = [command, &path, "--", "sh", "-c", "echo on; exec sleep 1000"];
        let mut holder = Running::start(pinfold(&server, &args));
        assert_eq!(holder.line(), "on");
        let mut waiting = Running::start(pinfold(&server, &args));
        while children(&mut client, &path).len() < 2 {}
        waiting.signal("-TERM");
        assert_eq!(waiting.status(), Some(143));
        assert_eq!(children(&mut client, &path).len(), 1);
    }
}

// Only Linux can execute a deleted file.
#[cfg(target_os = "linux")]
#[test]
fn waiter_takes_over_after_its_executable_is_deleted() {
    let server = server();
    let program = std::path::Path::new(env!("CARGO_BIN_EXE_pinfold"));
    let directory = tempfile::tempdir_in(program.parent().unwrap()).unwrap();
    let old = directory.path().join("pinfold");
    std::fs::hard_link(program, &old).unwrap();
    let args = ["elect", "/election", "--", "sh", "-c", "echo on; exec sleep 1000"];
    let mut first = Running::start(pinfold(&server, &args));
    assert_eq!(first.line(), "on");
    let mut command = Command::new(&old);
    command.args(args).env("PINFOLD_HOSTS", server.address()).stdin(Stdio::null());
    let mut second = Running::start(command);
    let mut client = RawClient::connect(&server.address());
    while children(&mut client, "/election").len() < 2 {}
    std::fs::remove_file(old).unwrap();
    first.signal("-TERM");
    assert_eq!(second.line(), "on");
}

#[test]
fn submitted_tasks_are_run_and_their_results_shown() {
    let server = server();
    let queue = |args: &[&str]| run(&server, &[&["queue"], args].concat());
    let task = text(&queue(&["submit", "/q", "hello"]).stdout).trim().to_owned();
    assert!(task.starts_with("t-"), "{task}");
    let counts: Value = serde_json::from_slice(&queue(&["ls", "/q", "--json"]).stdout).unwrap();
    assert_eq!((counts["waiting"].as_u64(), counts["master"].is_null()), (Some(1), true));

    let worker = ["queue", "work", "/q", "--id", "w", "--", "sh", "-c"];
    let script =
        "read line; case $line in bad) echo no >&2; exit 2;; esac; echo $line | tr a-z A-Z";
    let mut worker = Running::start(pinfold(&server, &[&worker[..], &[script]].concat()));
    let shown = queue(&["show", "/q", &task, "--json"]);
    let shown: Value = serde_json::from_slice(&shown.stdout).unwrap();
    assert_eq!((shown["result"].as_str(), shown["worker"].as_str()), (Some("HELLO\n"), Some("w")));

    let mut submit = pinfold(&server, &["queue", "submit", "/q", "--wait"]);
    let mut submit = submit.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    submit.stdin.take().unwrap().write_all(b"from stdin").unwrap();
    let done = submit.wait_with_output().unwrap();
    assert_eq!((text(&done.stdout), done.status.code()), ("FROM STDIN\n", Some(0)));

    let dead = queue(&["submit", "/q", "bad", "--max-attempts", "2", "--wait"]);
    assert_eq!(dead.status.code(), Some(1));
    assert!(text(&dead.stderr).contains("exit status 2: no"), "{dead:?}");
    worker.signal("-TERM");
    assert_eq!(worker.status(), Some(0));
    let counts = queue(&["ls", "/q"]);
    assert!(text(&counts.stdout).contains("dead      1"), "{counts:?}");
    assert_eq!(queue(&["show", "/q", "seven"]).status.code(), Some(125));
}

#[test]
fn queue_can_be_paused_cancelled_replayed_and_drained() {
    let server = server();
    let queue = |args: &[&str]| run(&server, &[&["queue"], args].concat());
    let json = |args: &[&str]| -> Value { serde_json::from_slice(&queue(args).stdout).unwrap() };
    let submit = |args: &[&str]| {
        let submitted = queue(&[&["submit", "/q"], args].concat());
        text(&submitted.stdout).trim().to_owned()
    };
    assert_eq!(queue(&["pause", "/q"]).status.code(), Some(0));
    let sleeper = submit(&["sleep 1000", "--priority", "1", "--key", "k"]);
    assert_eq!(submit(&["sleep 1000", "--key", "k"]), sleeper);
    let quick = submit(&["echo done", "--need", "echo"]);
    let status = |task| text(&queue(&["status", "/q", task]).stdout).to_owned();
    assert_eq!(status(&quick), format!("{quick}  waiting  attempt 1  the queue is paused\n"));
    assert_eq!(queue(&["status", "/q", "t-0000009999"]).status.code(), Some(1), "no such task");
    assert_eq!(queue(&["show", "/q", "t-0000009999"]).status.code(), Some(125), "no such task");
    let output = json(&["metrics", "/q", "--json"]);
    assert_eq!((output["waiting"].as_u64(), output["paused"].as_bool()), (Some(2), Some(true)));
    assert!(output["oldest_waiting_ms"].is_u64(), "{output}");

    let work = ["queue", "work", "/q", "--id", "w", "--able", "echo", "--", "sh"];
    let mut worker = Running::start(pinfold(&server, &work));
    assert_eq!(queue(&["drain", "/q", "--wait", "100ms"]).status.code(), Some(124));
    assert_eq!(queue(&["resume", "/q"]).status.code(), Some(0));
    while json(&["ls", "/q", "--json"])["assigned"] != 1 {}
    // Cancelling stops the running program, and the worker continues with the next task.
    assert_eq!(queue(&["cancel", "/q", &sleeper, "--reason", "too long"]).status.code(), Some(0));
    assert_eq!(text(&queue(&["show", "/q", &quick]).stdout), "done\n");
    assert_eq!(queue(&["cancel", "/q", &quick]).status.code(), Some(1), "already finished");
    assert_eq!(status(&sleeper), format!("{sleeper}  dead  attempt 1  w  cancelled: too long\n"));

    for command in ["pause", "drain", "resume"] {
        assert_eq!(queue(&[command, "/q", "--worker", "nobody"]).status.code(), Some(0));
    }
    assert_eq!(queue(&["pause", "/q", "--worker", "no/body"]).status.code(), Some(125));

    let dead = queue(&["dead", "/q"]);
    assert_eq!(text(&dead.stdout), format!("{sleeper}  cancelled   attempt 1  w  too long\n"));
    let letter = json(&["dead", "/q", "--json"]);
    assert_eq!(
        (letter["cause"].as_str(), &letter["payload"]),
        (Some("cancelled"), &"sleep 1000".into())
    );
    assert_eq!(queue(&["replay", "/q", &quick]).status.code(), Some(125), "not a dead letter");
    let replayed = queue(&["replay", "/q", "--all-dead"]);
    let replayed = text(&replayed.stdout).trim();
    assert!(replayed > sleeper.as_str(), "{replayed}");
    assert_eq!(queue(&["cancel", "/q", replayed]).status.code(), Some(0));
    let drained = queue(&["drain", "/q"]);
    assert!(text(&drained.stdout).contains("waiting   0\nassigned  0\ndone      1\ndead      1"));
    assert_eq!(queue(&["forget", "/q", replayed, &quick]).status.code(), Some(0));
    assert_eq!(queue(&["forget", "/q", replayed]).status.code(), Some(1), "already forgotten");
    let table = queue(&["metrics", "/q"]);
    assert!(
        text(&table.stdout).contains("dead      0")
            && text(&table.stdout).contains("oldest    none")
    );
    worker.signal("-TERM");
    assert_eq!(worker.status(), Some(0));
}

#[test]
fn submit_lines_creates_one_task_per_line() {
    let server = server();
    let mut submit = pinfold(&server, &["queue", "submit", "/lines", "--lines"]);
    submit.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut batch = submit.spawn().unwrap();
    batch.stdin.take().unwrap().write_all(b"one\n\nthree").unwrap();
    let ids = text(&batch.wait_with_output().unwrap().stdout).lines().count();
    assert_eq!(ids, 3);
    // A worker with a mistyped program name must exit before it attempts any task.
    let mistyped = run(&server, &["queue", "work", "/lines", "--", "no-such-program"]);
    assert_eq!(mistyped.status.code(), Some(127));
    let args = ["queue", "work", "/lines", "--tasks", "3", "--", "cat"];
    assert_eq!(run(&server, &args).status.code(), Some(0));
}

#[test]
fn worker_survives_an_outage_longer_than_its_session() {
    let directory = tempfile::tempdir().unwrap();
    let start = |address: &str| {
        let builder = Server::builder().listen(address).data_dir(directory.path());
        builder.tick_time_ms(100).start().unwrap()
    };
    let server = start("127.0.0.1:0");
    let work = ["queue", "work", "/q", "--session-timeout", "1s", "--", "cat"];
    let mut workers = [(); 2].map(|()| {
        let mut command = pinfold(&server, &work);
        command.env("PINFOLD_LOG", "pinfold=debug").stderr(Stdio::piped());
        Running::start(command)
    });
    let mut client = RawClient::connect(&server.address());
    while client.exists("/q/workers", false) != ErrorCode::Ok
        || children(&mut client, "/q/workers").len() < 2
    {}
    let address = server.address();
    server.stop().unwrap();
    for worker in &mut workers {
        let log = BufReader::new(worker.child.stderr.take().unwrap());
        assert!(log.lines().any(|line| line.unwrap().contains("cannot open a new session yet")));
    }
    workers[0].signal("-TERM");
    assert_eq!(workers[0].status(), Some(0));
    let server = start(&address);
    assert_eq!(text(&run(&server, &["queue", "submit", "/q", "on", "--wait"]).stdout), "on");
}

#[test]
fn oversized_payload_and_result_errors_report_the_size() {
    let server = server();
    let mut submit = pinfold(&server, &["queue", "submit", "/q"]);
    let mut submit = submit.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    submit.stdin.take().unwrap().write_all(&vec![b'x'; 1_000_001]).unwrap();
    let rejected = submit.wait_with_output().unwrap();
    assert_eq!(rejected.status.code(), Some(125));
    let output = text(&rejected.stderr);
    assert!(output.contains("payload has 1000001 bytes, the limit is 1000000"), "{output}");

    // The worker exits after this task, but it must record the failure reason first.
    let task = run(&server, &["queue", "submit", "/q", "p", "--max-attempts", "1"]).stdout;
    let large = ["head", "-c", "1000001", "/dev/zero"];
    let worked = [&["queue", "work", "/q", "--tasks", "1", "--"], &large[..]].concat();
    assert_eq!(run(&server, &worked).status.code(), Some(0));
    let dead = run(&server, &["queue", "dead", "/q"]);
    let output = text(&dead.stdout);
    let reason = format!("the result of job {} has 1000001 bytes", text(&task).trim());
    assert!(output.contains(&reason), "{output}");
}

#[test]
fn permission_errors_name_the_path() {
    let server = server();
    let acl = vec![Acl::new(1, "world", "anyone")];
    let closed = CreateRequest { acl, ..wire::create("/closed", "", 0) };
    RawClient::connect(&server.address()).ask::<CreateResponse>(OpCode::Create, &closed);
    for args in [
        &["lock", "/closed/lock", "--", "true"][..],
        &["elect", "/closed/election", "--", "true"],
        &["queue", "submit", "/closed", "p"],
        &["queue", "work", "/closed", "--", "true"],
    ] {
        let rejected = run(&server, args);
        assert_eq!(rejected.status.code(), Some(125), "{args:?}: {rejected:?}");
        let output = text(&rejected.stderr);
        assert!(output.contains("NO_AUTH") && output.contains("/closed/"), "{args:?}: {output}");
    }
}

#[test]
fn master_enforces_task_deadlines() {
    let server = server();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _master = runtime.block_on(async {
        let client = Client::connect(Options::new(server.address())).await.unwrap();
        Master::start(&client, "/q", MasterOptions::new("m")).await.unwrap()
    });
    let failure_reason = |deadline: &str| {
        let args =
            ["queue", "submit", "/q", "p", "--max-attempts", "1", "--wait", deadline, "50ms"];
        let result = run(&server, &args);
        assert_eq!(result.status.code(), Some(1), "{result:?}");
        text(&result.stderr).to_owned()
    };
    let output = failure_reason("--schedule-to-start");
    assert!(output.contains("50 ms"), "{output}");
    let work = ["queue", "work", "/q", "--", "sleep", "1000"];
    let _worker = Running::start(pinfold(&server, &work));
    let output = failure_reason("--start-to-close");
    assert!(output.contains("not done within 50 ms"), "{output}");
    let output = failure_reason("--heartbeat");
    assert!(output.contains("no sign of progress for 50 ms"), "{output}");
}

#[test]
fn invalid_path_and_empty_hosts_exit_with_125() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
    command.args(["lock", "no path", "--", "true"]).env("PINFOLD_HOSTS", "");
    let rejected = command.stdin(Stdio::null()).output().unwrap();
    assert_eq!(rejected.status.code(), Some(125));
    assert!(text(&rejected.stderr).starts_with("pinfold: "), "{rejected:?}");
}
