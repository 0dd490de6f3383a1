//! Tests of timeouts, interruption and lock contention, and of the messages that they produce.

use std::io::Read;
use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::time::Duration;

use pinfold_server::Server;
use pinfold_testkit::ask;
use pinfold_testkit::wire::Connection;

use crate::commands::{Running, pinfold, run, server, text};

#[test]
fn free_lock_is_acquired_with_any_timeout() {
    let server = server();
    let limits = [
        &["--wait", "0"][..],
        &["--wait", "50ms"],
        &["--wait", "1ms"],
        &["--wait", "1h30m"],
        &["--no-wait"],
    ];
    for kind in [&[][..], &["--read"], &["--permits", "2"]] {
        for (index, limit) in limits.into_iter().enumerate() {
            let path = format!("/lock{}-{index}", kind.concat());
            let args = [&["lock", &path], limit, kind, &["--", "echo", "got it"]].concat();
            let result = run(&server, &args);
            assert_eq!(text(&result.stdout), "got it\n", "{args:?}: {result:?}");
        }
    }
}

#[test]
fn timeout_message_names_the_lock_holder() {
    let server = server();
    let script = "echo on; exec sleep 1000";
    for kind in [&[][..], &["--permits", "1"]] {
        let path = format!("/lock{}", kind.concat());
        let lock = [&["lock", &path][..], kind].concat();
        let args = [&lock[..], &["--data", "db1, nightly", "--", "sh", "-c", script]].concat();
        let mut holder = Running::start(pinfold(&server, &args));
        assert_eq!(holder.line(), "on");
        // Another waiter must not be reported as the holder.
        let mut waiting = Running::start(pinfold(&server, &[&lock[..], &["--", "true"]].concat()));
        let timed_out = run(&server, &[&lock[..], &["--wait", "10ms", "--", "true"]].concat());
        assert_eq!(timed_out.status.code(), Some(124), "{timed_out:?}");
        let output = text(&timed_out.stderr);
        let expected = format!("pinfold: {path}: db1, nightly holds the lock, queued since 20");
        assert!(output.starts_with(&expected), "{output}");
        let custom_status =
            [&lock[..], &["--no-wait", "--conflict-exit-code", "9", "--", "true"]].concat();
        assert_eq!(run(&server, &custom_status).status.code(), Some(9));
        holder.signal("-TERM");
        assert_eq!(waiting.status(), Some(0));
    }
}

/// Returns a listener that accepts connections but never responds, along with its address.
fn silent_listener() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

#[test]
fn commands_time_out_when_no_server_responds() {
    let (_listener, address) = silent_listener();
    for args in [
        &["lock", "/lock", "--", "true"][..],
        &["elect", "/election", "--", "true"],
        &["queue", "work", "/q", "--", "true"],
        &["queue", "submit", "/q", "p"],
        &["queue", "show", "/q", "t-0000000000"],
        &["queue", "drain", "/q"],
    ] {
        let index = args.iter().position(|word| *word == "--").unwrap_or(args.len());
        let limit = ["--hosts", &address, "--connect-timeout", "200ms"];
        let args = [&args[..index], &limit, &args[index..]].concat();
        let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
        let result = command.args(&args).stdin(Stdio::null()).output().unwrap();
        assert_eq!(result.status.code(), Some(125), "{args:?}: {result:?}");
        let output = text(&result.stderr);
        assert!(output.contains(&address) && output.contains("200ms"), "{args:?}: {output}");
    }
}

#[test]
fn hand_over_times_out_when_the_server_does_not_respond() {
    let (listener, address) = silent_listener();
    let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
    let result = command.args(["hand-over", &address, "--timeout", "200ms"]).output().unwrap();
    assert_eq!(result.status.code(), Some(1), "{result:?}");
    assert_eq!(text(&result.stderr), format!("pinfold: {address}: no response within 200ms\n"));
    let mut request = String::new();
    listener.accept().unwrap().0.read_to_string(&mut request).unwrap();
    assert_eq!(request, "hand");
}

fn sessions(server: &Server) -> u32 {
    let output = ask(&server.address(), "mntr");
    let sessions = output.lines().find_map(|line| line.strip_prefix("zk_global_sessions"));
    sessions.unwrap().trim().parse().unwrap()
}

#[test]
fn ctrl_c_closes_the_session() {
    let server = server();
    let task = run(&server, &["queue", "submit", "/q", "p"]).stdout;
    for args in [
        &["queue", "show", "/q", text(&task).trim()][..],
        &["queue", "submit", "/q", "p", "--wait"],
        &["queue", "drain", "/q"],
        &["queue", "work", "/other", "--", "true"],
    ] {
        let mut waiting = Running::start(pinfold(&server, args));
        while sessions(&server) == 0 {}
        waiting.signal("-INT");
        // A worker exits with 0 after a requested shutdown. The other commands die from the signal,
        // or exit with 130 if the test runner ignores `SIGINT`.
        let expected = if args[1] == "work" { 0 } else { 130 };
        assert_eq!(waiting.status().unwrap_or(130), expected, "{args:?}");
        assert_eq!(sessions(&server), 0, "{args:?}");
    }
}

#[test]
fn ctrl_c_during_the_handshake_closes_the_session() {
    let server = server();
    let limit = Duration::from_secs(30);
    let (listener, address) = silent_listener();
    let mut waiting =
        Running::start(pinfold(&server, &["queue", "drain", "/q", "--hosts", &address]));
    let mut client = Connection::of(listener.accept().unwrap().0, limit).unwrap();
    let mut relayed = Connection::open(&server.address(), limit).unwrap();
    relayed.send_frame(&client.frame().unwrap()).unwrap();
    let connect_response = relayed.frame().unwrap();
    waiting.signal("-INT");
    client.send_frame(&connect_response).unwrap();
    while let Ok(request) = client.frame() {
        relayed.send_frame(&request).unwrap();
        client.send_frame(&relayed.frame().unwrap()).unwrap();
    }
    assert_eq!(sessions(&server), 0);
    assert_eq!(waiting.status().unwrap_or(130), 130);
}

#[test]
fn readers_and_a_writer_exclude_each_other_in_every_layout() {
    let server = server();
    for layout in ["pinfold", "curator", "kazoo"] {
        let path = format!("/{layout}");
        let lock = ["lock", &path, "--layout", layout];
        for (first, second, status) in [
            (&[][..], &["--read"][..], 124),
            (&["--read"], &[], 124),
            (&["--read"], &["--read"], 0),
        ] {
            let script = ["--", "sh", "-c", "echo on; exec sleep 1000"];
            let mut holder =
                Running::start(pinfold(&server, &[&lock[..], first, &script].concat()));
            assert_eq!(holder.line(), "on");
            let result = run(&server, &[&lock[..], second, &["--no-wait", "--", "true"]].concat());
            assert_eq!(result.status.code(), Some(status), "{layout} {first:?}: {result:?}");
            holder.signal("-TERM");
            assert_eq!(holder.status(), Some(143));
        }
    }
}
