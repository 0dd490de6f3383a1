//! Tests of the flags that limit the tasks of a key.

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
