//! Tests of the warnings and errors that name a likely mistake.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use pinfold_server::Server;
use pinfold_testkit::certificates::{Authority, write};
use rustix::process::{Pid, Signal, kill_process};

use super::znodes::{stderr_of, stdout_of};
use super::{pinfold, server, text};

/// Runs a `queue` command that must succeed, with the default log level. Returns its standard
/// error.
fn warnings(server: &Server, line: &str) -> String {
    let mut command = pinfold(server, &["queue"]);
    let output = command.args(line.split(' ')).env_remove("PINFOLD_LOG").output().unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    text(&output.stderr).to_owned()
}

#[test]
fn missing_queue_causes_one_warning() {
    let server = server();
    assert_eq!(warnings(&server, "submit /apps/shop x"), "");
    assert_eq!(warnings(&server, "purge /apps/shop"), "");
    // `pause` comes last, because it creates the queue.
    for verb in ["ls", "counts", "dead", "drain", "retry", "resume", "schedule ls", "pause"] {
        assert_eq!(warnings(&server, &format!("{verb} /apps/shop/")), "", "{verb}");
        for root in ["/typo", "/apps"] {
            let logged = warnings(&server, &format!("{verb} {root}"));
            let expected = format!("the queue {root} does not exist");
            assert_eq!(logged.matches(&expected).count(), 1, "{verb}: {logged}");
        }
    }
}

#[test]
fn queue_with_only_a_schedule_causes_no_warning() {
    let server = server();
    assert_eq!(warnings(&server, "schedule add /q nightly x --cron @daily"), "");
    assert_eq!(warnings(&server, "schedule ls /q"), "");
}

#[test]
fn purge_keeps_delayed_and_blocked_jobs_unless_they_are_named() {
    let server = server();
    for flags in ["a", "b --delay 1h", "c --delay 1h", "c --after t-0000000000"] {
        warnings(&server, &format!("submit /q x --name {flags}"));
    }
    let purge = |flags: &[&str]| stdout_of(&server, &[&["queue", "purge", "/q"], flags].concat());
    for state in ["waiting", "due"] {
        assert_eq!(purge(&["--dry-run", "--state", state]), "would purge 1 job\n");
    }
    assert_eq!(purge(&["--dry-run", "--state", "waiting,delayed,blocked"]), "would purge 4 jobs\n");
    assert_eq!(purge(&[]), "purged 1 job\n");
    assert_eq!(purge(&["--state", "delayed"]), "purged 2 jobs\n");
}

#[test]
fn create_names_the_missing_parent() {
    let server = server();
    let error = stderr_of(&server, &["create", "/a/b"]);
    assert_eq!(error, "pinfold: /a/b: NO_NODE: there is no parent /a\n");
}

/// Starts and stops a server with `flags`, and returns its log.
fn start_log(flags: &[&str]) -> String {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
    command.args(["serve", "--listen=127.0.0.1:0", "--data-dir"]).arg(dir.path());
    command.args(flags);
    let mut server = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let is_serving = BufReader::new(server.stdout.take().unwrap()).lines().next().is_some();
    kill_process(Pid::from_child(&server), Signal::TERM).unwrap();

    let output = server.wait_with_output().unwrap();
    assert!(is_serving, "{output:?}");
    text(&output.stderr).to_owned()
}

#[test]
fn server_reports_https_only_metrics() {
    let class = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
    let log = start_log(&[
        "-DmetricsProvider.httpsPort=7443",
        &format!("-DmetricsProvider.className={class}"),
    ]);
    let is_match =
        |line: &str| line.contains("ERROR") && line.contains("set metricsProvider.httpPort");
    assert!(log.lines().any(is_match), "{log}");
}

#[test]
fn server_warns_of_a_key_store_that_no_client_port_uses() {
    let dir = tempfile::tempdir().unwrap();
    let store = write(dir.path(), "server.pem", &Authority::new("CA").issue("server").pem());
    let key_store = format!("-Dssl.keyStore.location={}", store.display());
    let warnings = |flags: &[&str]| {
        let log = start_log(&[flags, &["-Dssl.clientAuth=none"]].concat());
        let is_match = |line: &&str| line.contains("WARN") && line.contains("accepts TLS");
        log.lines().filter(is_match).count()
    };
    assert_eq!(warnings(&[&key_store]), 1);
    assert_eq!(warnings(&[&key_store, "--listen-secure=127.0.0.1:0"]), 0);
    assert_eq!(warnings(&[&key_store, "-Dclient.portUnification=true"]), 0);
    assert_eq!(warnings(&[&key_store.replace("ssl.", "ssl.quorum.")]), 0);
}
