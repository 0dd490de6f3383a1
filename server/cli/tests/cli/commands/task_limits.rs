//! Tests of the flags that limit and order the tasks of a key.

use crate::commands::{run, server, text};

#[test]
fn limit_flags_apply_to_tasks_and_schedules() {
    let server = server();
    let stdout = |args: &[&str]| text(&run(&server, args).stdout).to_owned();
    let flags = ["--name", "f", "--max-running", "2", "--max-starts", "10", "--period", "1m"];
    let task = stdout(&[&["queue", "submit", "/q", "x"], &flags[..]].concat());
    let add = ["queue", "schedule", "add", "/q", "s", "x", "--every", "1h", "--limit-key", "f"];
    run(&server, &[&add[..], &flags[2..]].concat());
    let limit = r#"{\"key\":\"f\",\"max_running\":2,\"max_starts\":10,\"period_ms\":60000}"#;
    for path in [format!("/q/tasks/{}", task.trim()), "/q/schedules/s".to_owned()] {
        let record = stdout(&["get", &path]);
        assert!(record.contains(limit), "{record}");
    }
    let keyless = run(&server, &["queue", "submit", "/q", "x", "--max-running", "2"]);
    assert_eq!(keyless.status.code(), Some(125));
    assert!(text(&keyless.stderr).contains("need a limit_key"), "{keyless:?}");
}

#[test]
fn jobs_with_fairness_keys_take_turns() {
    let server = server();
    let submit = |key: &str| run(&server, &["queue", "submit", "/q", "x", "--fairness-key", key]);
    let jobs = ["ann", "ann", "bob"].map(|key| text(&submit(key).stdout).trim().to_owned());
    run(&server, &["queue", "work", "/q", "--tasks", "2", "--", "cat"]);
    for (job, state) in jobs.iter().zip(["done", "waiting", "done"]) {
        let status = run(&server, &["queue", "status", "/q", job]);
        assert!(text(&status.stdout).starts_with(&format!("{job}  {state}")), "{status:?}");
    }
    assert_eq!(submit("").status.code(), Some(2));
    let long_key = "k".repeat(256);
    let rejected = submit(&long_key);
    assert!(text(&rejected.stderr).contains("the limit is 255"), "{rejected:?}");
}
