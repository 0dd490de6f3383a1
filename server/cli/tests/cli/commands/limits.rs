//! Tests of the limits on input, program output and request size.

use std::fs::File;
use std::io::{BufRead, BufReader, Seek, Write};
use std::process::{Command, Output, Stdio};

use pinfold_proto::MultiOp;
use pinfold_recipes::MAX_PAYLOAD;
use pinfold_server::Server;
use pinfold_testkit::{RawClient, ask, wire};

use super::znodes::{stderr_of, stdout_of};
use super::{Running, pinfold, server, text};

/// Runs a command whose heap is limited to 256 MiB. macOS has no such limit.
fn run_capped(server: &Server, args: &[&str], stdin: File) -> Output {
    let mut command = Command::new("sh");
    let cap = if cfg!(target_os = "linux") { "ulimit -d 262144" } else { "true" };
    command.args(["-c", &format!("{cap}; exec \"$@\""), "sh", env!("CARGO_BIN_EXE_pinfold")]);
    command.args(args).env("PINFOLD_HOSTS", server.address()).stdin(stdin).output().unwrap()
}

fn endless() -> File {
    File::open("/dev/zero").unwrap()
}

fn file_with(content: &str) -> File {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(content.as_bytes()).unwrap();
    file.rewind().unwrap();
    file
}

#[test]
fn endless_input_is_refused_at_the_limit() {
    let server = server();
    for (args, expected) in [
        (&["create", "/a", "-"][..], "limit of 1048575 bytes; if the servers have a larger"),
        (&["set", "/", "-"], "standard input: the input exceeds the limit of 1048575 bytes"),
        (&["queue", "submit", "/q"], "stopped reading standard input: the payload has 1000001"),
        (&["queue", "submit", "/q", "--lines"], "line 1: the payload exceeds the limit of 1000000"),
        (&["import", "/a"], "line 1: the line exceeds the limit of 8388608 bytes"),
        (&["shell"], "the line exceeds the limit of 1048575 bytes"),
        (&["ls", "/", "--auth-file", "/dev/zero"], "exceeds the limit of 16777216 bytes"),
        (&["ls", "/", "--hosts", "@/dev/zero"], "exceeds the limit of 16777216 bytes"),
    ] {
        let output = run_capped(&server, args, endless());
        assert_eq!(output.status.code(), Some(125), "{args:?}: {output:?}");
        assert!(text(&output.stderr).contains(expected), "{args:?}: {output:?}");
    }
    assert_eq!(stdout_of(&server, &["ls", "/"]), "zookeeper\n");
}

#[test]
fn one_invalid_line_keeps_all_lines_from_being_submitted() {
    let server = server();
    let submit = |input: &str| {
        run_capped(&server, &["queue", "submit", "/q", "--lines", "--keyed"], file_with(input))
    };
    let largest = format!("a\tone\nb\t{}", "x".repeat(MAX_PAYLOAD));
    assert!(text(&submit(&format!("{largest}x")).stderr).contains("line 2: the payload exceeds"));
    assert!(text(&submit("a\tone\na\ttwo\n").stderr).contains("line 2: the key \"a\" already"));
    assert_eq!(stdout_of(&server, &["ls", "/"]), "zookeeper\n");
    assert_eq!(text(&submit(&largest).stdout).lines().count(), 2);
}

#[test]
fn program_is_stopped_when_its_output_exceeds_a_result() {
    let server = server();
    let scripts = ["head -c 1000000 /dev/zero", "head -c 1000001 /dev/zero", "cat /dev/zero"];
    for script in scripts {
        stdout_of(&server, &["queue", "submit", "/q", script, "--max-attempts", "1"]);
    }
    let worker =
        run_capped(&server, &["queue", "work", "/q", "--tasks", "3", "--", "sh"], endless());
    assert!(worker.status.success(), "{worker:?}");
    assert_eq!(stdout_of(&server, &["queue", "show", "/q", "t-0000000000"]).len(), MAX_PAYLOAD);
    let dead = stdout_of(&server, &["queue", "dead", "/q"]);
    assert_eq!(dead.matches("or more, the limit is 1000000").count(), 2, "{dead}");
}

#[test]
fn raised_request_limit_comes_from_the_option_or_from_java_flags() {
    let server = Server::builder().property("jute.maxbuffer", "2097152").unwrap().start().unwrap();
    let data = "x".repeat(1_100_000);
    let create = ["create", "/a", "-", "--max-request-bytes", "2097152"];
    assert!(run_capped(&server, &create, file_with(&data)).status.success());
    let exported = stdout_of(&server, &["export", "/a"]);
    let refused = run_capped(&server, &["import", "/b"], file_with(&exported));
    assert!(text(&refused.stderr).contains("--max-request-bytes"), "{refused:?}");
    let mut import = pinfold(&server, &["import", "/b"]);
    import.env("CLIENT_JVMFLAGS", "-Xmx1g -Djute.maxbuffer=0x200000").stdin(file_with(&exported));
    assert!(import.status().unwrap().success());
    assert!(stdout_of(&server, &["get", "/b"]) == data);
    assert!(stderr_of(&server, &["ls", "/", "--max-request-bytes", "2M"]).contains("from 1 to"));
    let mut list = pinfold(&server, &["ls", "/b"]);
    assert!(list.env("JVMFLAGS", "-Djute.maxbuffer=4M").status().unwrap().success());
}

#[test]
fn watch_with_a_stalled_reader_ends_at_the_limit() {
    let server = server();
    let mut command = pinfold(&server, &["watch", "/"]);
    command.env("PINFOLD_LOG", "warn").stderr(Stdio::piped());
    let mut watching = Running::start(command);
    let mut log = BufReader::new(watching.child.stderr.take().unwrap()).lines();
    while ask(&server.address(), "mntr").contains("zk_watch_count\t0\n") {
        pinfold_testkit::pause();
    }
    // The client holds 100,000 events, and the pipe about 4,000.
    let mut client = RawClient::connect(&server.address());
    for _ in 0..22 {
        client.multi(vec![MultiOp::SetData(wire::set("/", "", -1)); 5_000]);
    }
    assert!(log.next().unwrap().unwrap().contains("WARN"));
    assert!((100_000..110_000).contains(&watching.rest().lines().count()));
    assert_eq!(watching.status(), Some(75));
    assert!(log.last().unwrap().unwrap().contains("100000 changes were waiting"));
}
