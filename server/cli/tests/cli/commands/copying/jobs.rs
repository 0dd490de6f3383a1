//! Tests of the warnings about jobs that behave differently in a copy.

use std::process::Output;

use pinfold_client::{Client, Options};
use pinfold_recipes::TaskQueue;
use pinfold_server::Server;
use tempfile::NamedTempFile;

use super::{Running, finish, pinfold, run, server, stdout_of, text};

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

#[test]
fn copies_name_the_first_delayed_and_started_jobs() {
    let source = server();
    let started = submit(&source, &[]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _context = runtime.enter();
    let client = runtime.block_on(Client::connect(Options::new(source.address()))).unwrap();
    let queue = TaskQueue::new(client, "/shop");
    let _claim = runtime.block_on(queue.claim("worker")).unwrap();
    let delayed: Vec<_> = (0..7).map(|_| submit(&source, &["--delay", "24h"])).collect();
    for warnings in copy_with_each_command(&source) {
        let first = format!("/shop/tasks/{}", delayed[0]);
        for part in ["7 delayed", &first, "and 2 more", "1 started", &started, "pinfold restore"] {
            assert!(warnings.contains(part), "{part}: {warnings}");
        }
        assert!(!warnings.contains(&delayed[5]), "{warnings}");
    }
}

#[test]
fn copies_do_not_warn_about_unchanged_jobs_or_other_data() {
    let source = server();
    submit(&source, &[]);
    submit(&source, &["--not-before-ms", "4000000000000"]);
    stdout_of(&source, &["create", "/shop/tasks/t-0000000002", r#"{"delay":5}"#]);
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
    let delayed = submit(&source, &["--delay", "24h"]);
    finish(following);
    let warnings = std::fs::read_to_string(&log).unwrap();
    assert_eq!(warnings.matches(&delayed).count(), 1, "{warnings}");
}
