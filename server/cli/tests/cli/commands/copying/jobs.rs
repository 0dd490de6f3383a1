//! Tests of the delayed and started jobs in a copy.

use std::process::Output;

use pinfold_client::{Client, Options};
use pinfold_recipes::{Claim, TaskQueue};
use pinfold_server::Server;
use tempfile::NamedTempFile;
use tokio::runtime::Runtime;

use super::{Running, finish, pinfold, run, server, stdout_of, text};

const HOUR_MS: i64 = 3_600_000;

fn submit(server: &Server, options: &[&str]) -> String {
    let args = [&["queue", "submit", "/shop", "payload"], options].concat();
    stdout_of(server, &args).trim().to_owned()
}

/// Copies `/shop` with `export`, `import` and `follow`, and returns the standard error of each.
fn copy_with_each_command(source: &Server) -> [String; 3] {
    let exported = run(source, &["export", "/shop"]);
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, &exported.stdout).unwrap();
    let imported = run(&server(), &["import", "/shop", file.path().to_str().unwrap()]);
    let followed = run(&server(), &["follow", &source.address(), "--once"]);
    [exported, imported, followed].map(|output: Output| {
        assert!(output.status.success(), "{output:?}");
        text(&output.stderr).to_owned()
    })
}

/// Submits and claims a job. It stays started for as long as the claim and `runtime` exist.
fn start_job(runtime: &Runtime, server: &Server) -> Claim {
    submit(server, &[]);
    runtime.block_on(async {
        let client = Client::connect(Options::new(server.address())).await.unwrap();
        TaskQueue::new(client, "/shop").claim("").await.unwrap()
    })
}

#[test]
fn copies_name_the_first_started_jobs() {
    let source = server();
    let runtime = Runtime::new().unwrap();
    let _context = runtime.enter();
    let claims: Vec<_> = (0..7).map(|_| start_job(&runtime, &source)).collect();
    for warnings in copy_with_each_command(&source) {
        for part in ["7 started", "and 2 more", "pinfold restore"] {
            assert!(warnings.contains(part), "{part}: {warnings}");
        }
        let named = claims.iter().filter(|claim| warnings.contains(claim.job.as_str()));
        assert_eq!(named.count(), 5, "{warnings}");
    }
}

#[test]
fn copies_keep_the_due_time_of_a_delayed_job() {
    let source = server();
    submit(&source, &["--delay", "24h"]);
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, run(&source, &["export", "/shop"]).stdout).unwrap();
    let commands = [
        ["import", "/shop", file.path().to_str().unwrap()],
        ["follow", &source.address(), "--once"],
    ];
    for command in commands {
        let target = server();
        target.step_clock(23 * HOUR_MS);
        stdout_of(&target, &command);
        let purge_due = || stdout_of(&target, &["queue", "purge", "/shop"]);
        assert_eq!(purge_due(), "purged 0 jobs\n", "{command:?}");
        target.step_clock(2 * HOUR_MS);
        assert_eq!(purge_due(), "purged 1 job\n", "{command:?}");
    }
}

#[test]
fn copies_do_not_warn_about_unchanged_jobs_or_other_data() {
    let source = server();
    submit(&source, &[]);
    submit(&source, &["--delay", "24h"]);
    submit(&source, &["--not-before-ms", "4000000000000"]);
    stdout_of(&source, &["create", "/shop/tasks/t-0000000003", r#"{"delay":5}"#]);
    for warnings in copy_with_each_command(&source) {
        assert!(!warnings.contains("warning"), "{warnings}");
    }
}

#[test]
fn follow_warns_about_a_job_that_arrives_after_the_initial_copy() {
    let source = server();
    let target = server();
    let log = NamedTempFile::new().unwrap();
    let mut command = pinfold(&target, &["follow", &source.address()]);
    command.stderr(log.reopen().unwrap());
    let mut following = Running::start(command);
    assert!(following.line().starts_with("the copy is complete"));
    let runtime = Runtime::new().unwrap();
    let _context = runtime.enter();
    let claim = start_job(&runtime, &source);
    finish(following);
    let warnings = std::fs::read_to_string(&log).unwrap();
    assert_eq!(warnings.matches(claim.job.as_str()).count(), 1, "{warnings}");
}
