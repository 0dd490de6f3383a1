//! Tests of how `pinfold queue work` forwards standard error, orders its tasks and stops.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use pinfold_proto::ErrorCode;
use pinfold_server::Server;
use pinfold_testkit::RawClient;
use pinfold_testkit::relay::Relay;

use crate::commands::{Running, pinfold, run, server, text};

#[test]
fn stderr_is_streamed_with_bounded_memory() {
    let server = server();
    let task = run(&server, &["queue", "submit", "/q", "p", "--max-attempts", "1"]).stdout;
    let task = text(&task).trim();
    let directory = tempfile::tempdir().unwrap();
    let gate = directory.path().join("gate");
    let script = format!(
        "echo first >&2; while [ ! -e {} ]; do sleep 0.01; done
         head -c 100000000 /dev/zero >&2; echo >&2; printf 'then\\nlast' >&2; exit 3",
        gate.display()
    );
    let args = ["queue", "work", "/q", "--tasks", "1", "--", "sh", "-c", &script];
    let mut command = pinfold(&server, &args);
    command.stderr(Stdio::piped());
    let mut worker = Running::start(command);
    let mut log = BufReader::new(worker.child.stderr.take().unwrap());
    let mut line = String::new();
    log.read_line(&mut line).unwrap();
    assert_eq!(line, format!("{task}: first\n"));
    std::fs::write(gate, "").unwrap();
    let prefix = format!("{task}: ").into_bytes();
    let mut zeros = 0;
    let mut line = Vec::new();
    while !line.ends_with(b"then\n") {
        line.clear();
        log.read_until(b'\n', &mut line).unwrap();
        assert!(line.starts_with(&prefix) && line.len() <= 4_096, "{} bytes", line.len());
        zeros += line.iter().filter(|byte| **byte == 0).count();
    }
    assert_eq!(zeros, 100_000_000);
    let status = std::fs::read_to_string(format!("/proc/{}/status", worker.child.id()));
    let peak = status.unwrap_or_default();
    let peak = peak.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let peak = peak.map(|peak| peak.trim().trim_end_matches(" kB").parse::<usize>().unwrap());
    assert!(peak.unwrap_or_default() < 70_000, "{peak:?} KiB");
    line.clear();
    log.read_until(b'\n', &mut line).unwrap();
    assert_eq!(line, format!("{task}: last\n").as_bytes());
    assert_eq!(worker.status(), Some(0));
    let dead = run(&server, &["queue", "dead", "/q"]);
    let reason = text(&dead.stdout).trim();
    assert!(reason.contains("exit status 3: ") && reason.ends_with("then last"), "{reason}");
}

#[test]
fn tasks_run_in_submission_order() {
    let server = server();
    let mut submit = pinfold(&server, &["queue", "submit", "/q", "--lines"]);
    let mut submit = submit.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let lines: String = (1..=1_025).map(|line| format!("{line}\n")).collect();
    submit.stdin.take().unwrap().write_all(lines.as_bytes()).unwrap();
    let ids = submit.wait_with_output().unwrap().stdout;
    let ids: Vec<&str> = text(&ids).lines().collect();
    assert!(ids.len() == 1_025 && ids.is_sorted(), "{:?}", &ids[..3]);
    let work = ["queue", "work", "/q", "--tasks", "1", "--", "cat"];
    assert_eq!(run(&server, &work).status.code(), Some(0));
    assert_eq!(text(&run(&server, &["queue", "show", "/q", ids[0]]).stdout), "1");
}

#[test]
fn signal_during_a_claim_does_not_cost_the_task_its_attempt() {
    let server = server();
    let task = run(&server, &["queue", "submit", "/q", "p", "--max-attempts", "1"]).stdout;
    let task = text(&task).trim();
    // The signal arrives while the reply to the claim is on its way.
    let relay = Relay::distant(&server.address(), Duration::from_millis(100)).unwrap();
    let args = ["queue", "work", "/q", "--id", "w", "--hosts", relay.address(), "--", "cat"];
    let mut worker = Running::start(pinfold(&server, &args));
    let mut client = RawClient::connect(&server.address());
    while client.exists(&format!("/q/tasks/{task}"), false) == ErrorCode::Ok {}
    worker.signal("-TERM");
    assert_eq!(worker.status(), Some(0));
    for place in ["assign/w", "dead"] {
        assert_eq!(client.exists(&format!("/q/{place}/{task}"), false), ErrorCode::NoNode);
    }
}

/// Starts a worker whose only job has `attempts`. Returns it with the ID of the job's process.
fn start_busy_worker(
    server: &Server,
    hosts: &str,
    attempts: &str,
    script: &str,
) -> (Running, String) {
    run(server, &["queue", "submit", "/q", "p", "--max-attempts", attempts]);
    let script = format!("echo $$ >&2; {script}");
    let options = ["queue", "work", "/q", "--tasks=1", "--session-timeout=40s", "--hosts", hosts];
    let mut command = pinfold(server, &options);
    command.args(["--", "sh", "-c", &script]).stderr(Stdio::piped());
    let mut worker = Running::start(command);
    let line = BufReader::new(worker.child.stderr.as_mut().unwrap()).lines().next().unwrap();
    let program = line.unwrap().rsplit(' ').next().unwrap().to_owned();
    (worker, program)
}

fn assert_job_is(server: &Server, state: &str) {
    let counts = run(server, &["queue", "ls", "/q"]);
    assert!(text(&counts.stdout).contains(&format!("{state:10}1")), "{counts:?}");
}

fn shell(script: &str) {
    assert!(Command::new("sh").args(["-c", script]).status().unwrap().success());
}

#[test]
fn copy_of_a_signal_lets_the_job_finish() {
    let server = server();
    let (mut worker, _) = start_busy_worker(&server, &server.address(), "1", "sleep 2");
    // Two equal signals could merge into one.
    shell(&format!("kill -TERM {0}; kill -INT {0}", worker.child.id()));
    assert_eq!(worker.status(), Some(0));
    assert_job_is(&server, "done");
}

#[test]
fn job_returns_only_if_the_signal_that_ends_its_program_also_stops_the_worker() {
    for (targets, attempts, parent, expected) in [
        ("$w $p", "2", "tasks", r#""attempt":1"#),
        ("$p $w", "2", "tasks", r#""attempt":1"#),
        ("$p", "2", "tasks", r#""attempt":2"#),
        ("$w $p", "1", "dead", "max_attempts is 1"),
    ] {
        let server = server();
        let (mut worker, program) =
            start_busy_worker(&server, &server.address(), attempts, "exec sleep 600");
        shell(&format!("w={} p={program}; kill -TERM {targets}", worker.child.id()));
        assert_eq!(worker.status(), Some(0));
        let record = run(&server, &["get", &format!("/q/{parent}/t-0000000000")]);
        assert!(text(&record.stdout).contains(expected), "{record:?}");
    }
}

#[test]
fn unconfirmed_return_ends_with_status_75() {
    let server = server();
    let relay = Relay::to(&server.address()).unwrap();
    let (mut worker, _) = start_busy_worker(&server, relay.address(), "2", "exec sleep 600");
    relay.silence();
    while worker.child.try_wait().unwrap().is_none() {
        worker.signal("-TERM");
        sleep(Duration::from_millis(200));
    }
    assert_eq!(worker.status(), Some(75));
    // The worker has not waited for its session to expire.
    assert_job_is(&server, "assigned");
}
