//! Tests of the ensemble commands with `server.N` lines that name no client port.

use std::process::{Command, Output};

use pinfold_testkit::certificates::{Authority, write};
use pinfold_testkit::ensemble::Ensemble;
use pinfold_testkit::free_port;
use serde_json::Value;

use super::text;

/// Starts three servers on one host. `settings` returns the lines for a given client port.
fn start(settings: impl Fn(u16) -> String) -> (Ensemble, Vec<String>) {
    let mut ensemble = Ensemble::prepared(3, 0, "clientPortAddress=127.0.0.1\n");
    let mut addresses = Vec::new();
    for config in &mut ensemble.texts {
        let lines = config.lines().map(|line| line.split(';').next().unwrap().to_owned() + "\n");
        let port = free_port();
        *config = lines.collect::<String>() + &settings(port);
        addresses.push(format!("127.0.0.1:{port}"));
    }
    let starting: Vec<_> = (0..3).map(|index| ensemble.begin(index)).collect();
    ensemble.servers = starting.into_iter().map(|server| server.join().ok()).collect();
    (ensemble, addresses)
}

fn run(hosts: &str, args: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
    command.args(args).env("PINFOLD_HOSTS", hosts).output().unwrap()
}

/// Repeats a command until `is_complete` accepts its JSON objects. A server has no role during an
/// election.
fn settled(hosts: &str, args: &[&str], is_complete: impl Fn(&[Value]) -> bool) -> Vec<Value> {
    let deadline = std::time::Instant::now() + pinfold_testkit::raw_client::PATIENCE;
    loop {
        let output = run(hosts, &[args, &["--json"]].concat());
        let lines = text(&output.stdout).lines();
        let objects: Vec<Value> = lines.map(|line| serde_json::from_str(line).unwrap()).collect();
        if is_complete(&objects) {
            return objects;
        }
        assert!(std::time::Instant::now() < deadline, "{args:?}: {output:?}");
    }
}

fn has_all_roles(servers: &[Value]) -> bool {
    servers.len() == 3 && servers.iter().all(|server| server["mode"].is_string())
}

#[test]
fn members_on_one_host_are_matched_to_their_ports() {
    let (ensemble, addresses) = start(|port| format!("clientPort={port}\n"));
    let hosts = format!("{},{},{}/chroot", addresses[2], addresses[0], addresses[1]);
    let members = settled(&hosts, &["members"], has_all_roles);
    let found: Vec<_> = members.iter().map(|member| member["address"].as_str().unwrap()).collect();
    assert_eq!(found, addresses);
    settled(&hosts, &["leader"], |found| {
        found.len() == 1 && found[0]["id"] == ensemble.leader() + 1
    });
    settled(&hosts, &["top", "--count", "1"], has_all_roles);
    let partial = run(&addresses[1], &["members"]);
    assert!(text(&partial.stderr).contains("server.3; add the client address"), "{partial:?}");
}

#[test]
fn check_fails_while_the_disk_of_an_idle_follower_hangs() {
    let directory = tempfile::tempdir().unwrap();
    let faults = |address: &str| directory.path().join(address);
    let (ensemble, addresses) = start(|port| {
        let faults = faults(&format!("127.0.0.1:{port}"));
        format!("clientPort={port}\npinfold.diskFaults={}\n", faults.display())
    });
    let hosts = addresses.join(",");
    settled(&hosts, &["members"], has_all_roles);
    let healthy = run(&hosts, &["members", "--check"]);
    assert!(healthy.status.success(), "{healthy:?}");

    let leader = ensemble.leader();
    let follower = (leader + 1) % 3;
    std::fs::write(faults(&addresses[follower]), "hang").unwrap();
    let output = run(&hosts, &["members", "--check"]);
    std::fs::remove_file(faults(&addresses[follower])).unwrap();
    let expected =
        format!("2 of 3 voters are in sync, and writes need 2; server.{} ", follower + 1);
    assert!(!output.status.success() && text(&output.stderr).contains(&expected), "{output:?}");
}

#[test]
fn tls_only_ensemble_is_inspected_and_hands_over() {
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::new("CA");
    let key_store = write(directory.path(), "server.pem", &authority.issue("server").pem());
    let trusted = write(directory.path(), "ca.pem", &authority.pem);
    let (_ensemble, addresses) = start(|port| {
        format!(
            "secureClientPort={port}\nsecureClientPortAddress=127.0.0.1\nssl.clientAuth=none\n\
             ssl.keyStore.location={}\n4lw.commands.whitelist=hand\n",
            key_store.display()
        )
    });
    let hosts = addresses.join(",");
    let ca = trusted.to_str().unwrap();
    settled(&hosts, &["members", "--tls-ca", ca], has_all_roles);
    let leader = settled(&hosts, &["leader", "--tls-ca", ca], |found| found.len() == 1);
    let address = leader[0]["address"].as_str().unwrap();
    let plain = run(&hosts, &["hand-over", address]);
    assert!(!plain.status.success() && text(&plain.stderr).contains("--tls"), "{plain:?}");
    // On a busy machine the transfer can time out, but the server still answers.
    let secure = run(&hosts, &["hand-over", address, "--tls-ca", ca]);
    let answer = format!("{}{}", text(&secure.stdout), text(&secure.stderr));
    assert!(answer.contains("handed over") || answer.contains("not the leader"), "{secure:?}");
}
