//! Tests that a program's descendants are cleaned up when pinfold, the guard or the program exits.

use std::process::Command;

use pinfold_testkit::RawClient;

use crate::commands::{Running, pinfold, run, server, text};

/// A script that starts three `sleep` processes and prints their IDs. The first stays in the
/// program's process group, the second has its own session, and the third is an orphaned daemon.
const SPAWN_SLEEPERS: &str = "sleep 1000 & group=$!; setsid sleep 1000 & session=$!;
    daemon=$(setsid sh -c 'echo $$; exec sleep 1000 >/dev/null' &); echo $group $session $daemon";

fn is_running(id: &str) -> bool {
    Command::new("sh")
        .args(["-c", &format!("kill -0 {id} 2>/dev/null")])
        .status()
        .unwrap()
        .success()
}

#[test]
fn killing_pinfold_kills_all_descendants_before_the_next_holder_starts() {
    let server = server();
    for (index, signal) in ["-KILL", "-USR1"].into_iter().enumerate() {
        for command in ["lock", "elect"] {
            let path = format!("/{command}-{index}");
            let args = [command, &path, "--session-timeout", "4s", "--", "sh", "-c"];
            let script = format!("{SPAWN_SLEEPERS}; wait");
            let mut first = Running::start(pinfold(&server, &[&args[..], &[&script]].concat()));
            let ids = first.line();
            assert_eq!(ids.split(' ').filter(|id| is_running(id)).count(), 3, "{ids}");
            let probe = format!("for id in {ids}; do kill -0 $id && echo $id; done; echo alone");
            let mut second = Running::start(pinfold(&server, &[&args[..], &[&probe]].concat()));
            first.signal(signal);
            assert_eq!(second.line(), "alone", "{command} {signal}");
        }
    }
}

#[test]
fn killing_the_guard_kills_the_program_and_its_descendants() {
    let server = server();
    let script = format!("echo $PPID; {SPAWN_SLEEPERS}; wait");
    let mut holder =
        Running::start(pinfold(&server, &["lock", "/lock", "--", "sh", "-c", &script]));
    let guard = holder.line();
    let ids = holder.line();
    assert!(Command::new("kill").args(["-KILL", &guard]).status().unwrap().success());
    assert_eq!(holder.status(), Some(137));
    assert_eq!(ids.split(' ').filter(|id| is_running(id)).count(), 0, "{ids}");
}

#[test]
fn losing_the_lock_kills_all_descendants() {
    let server = server();
    let script = format!("{SPAWN_SLEEPERS}; echo $PINFOLD_ZNODE; wait");
    let mut holder =
        Running::start(pinfold(&server, &["lock", "/lock", "--", "sh", "-c", &script]));
    let ids = holder.line();
    RawClient::connect(&server.address()).delete(&holder.line());
    assert_eq!(holder.status(), Some(75));
    assert_eq!(ids.split(' ').filter(|id| is_running(id)).count(), 0, "{ids}");
}

#[test]
fn daemon_survives_a_normal_program_exit() {
    let server = server();
    let script = "echo $(setsid sh -c 'echo $$; exec sleep 1000 >/dev/null 2>&1' &)";
    let result = run(&server, &["lock", "/lock", "--", "sh", "-c", script]);
    let id = text(&result.stdout).trim();
    assert!(is_running(id), "{result:?}");
    assert!(Command::new("kill").arg(id).status().unwrap().success());
}

#[test]
fn guard_kills_the_program_of_a_suspended_pinfold() {
    let server = server();
    let args = ["lock", "/lock", "--session-timeout", "4s", "--", "sh", "-c"];
    let script = format!("{SPAWN_SLEEPERS}; wait");
    let mut first = Running::start(pinfold(&server, &[&args[..], &[&script]].concat()));
    let ids = first.line();
    let probe = format!("for id in {ids}; do kill -0 $id && echo $id; done; echo alone");
    let mut second = Running::start(pinfold(&server, &[&args[..], &[&probe]].concat()));
    first.signal("-STOP");
    assert_eq!(second.line(), "alone");
    first.signal("-CONT");
    assert_eq!(first.status(), Some(75));
}
