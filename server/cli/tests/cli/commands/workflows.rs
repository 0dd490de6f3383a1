//! Tests of tasks that wait for other tasks.

use serde_json::{Value, json};

use crate::commands::{run, server, text};

#[test]
fn after_orders_tasks_and_replay_revives_them() {
    let server = server();
    let queue = |args: &[&str]| run(&server, &[&["queue"], args].concat());
    let stdout = |args: &[&str]| text(&queue(args).stdout).trim().to_owned();
    let first = stdout(&["submit", "/q", "a"]);
    let second = stdout(&["submit", "/q", "b"]);
    let both = format!("{first},{second}");
    let last = stdout(&["submit", "/q", "c", "--priority", "9", "--after", &both]);
    let status = stdout(&["status", "/q", &last]);
    assert!(status.contains(&format!("input {first}; 0 of 2 inputs are done")), "{status}");

    queue(&["cancel", "/q", &first]);
    queue(&["work", "/q", "--tasks", "1", "--", "cat"]);
    let status = stdout(&["status", "/q", &last]);
    assert!(status.contains(&format!("input {first} was cancelled")), "{status}");
    assert_eq!(stdout(&["replay", "/q", &first]), first);
    queue(&["work", "/q", "--tasks", "2", "--", "cat"]);
    assert_eq!(stdout(&["show", "/q", &last]), "c");

    let unknown = queue(&["submit", "/q", "d", "--after", "t-0000000077"]);
    assert_eq!(unknown.status.code(), Some(125));
    assert!(text(&unknown.stderr).contains("t-0000000077 does not exist"), "{unknown:?}");
}

#[test]
fn retry_keeps_ids_and_leaves_cancelled_tasks_out_unless_asked() {
    let server = server();
    let queue = |args: &[&str]| run(&server, &[&["queue"], args].concat());
    let stdout = |args: &[&str]| text(&queue(args).stdout).trim().to_owned();
    let failed = stdout(&["submit", "/q", "a", "--max-attempts", "1"]);
    let cancelled = stdout(&["submit", "/q", "b"]);
    let dependent = stdout(&["submit", "/q", "c", "--after", &cancelled]);
    queue(&["cancel", "/q", &cancelled]);
    queue(&["work", "/q", "--tasks", "1", "--", "false"]);
    queue(&["show", "/q", &dependent]);

    let all = queue(&["retry", "/q"]);
    assert_eq!((text(&all.stdout).trim(), all.status.code()), (failed.as_str(), Some(0)));
    assert!(text(&all.stderr).contains(&format!("needs the cancelled {cancelled}")), "{all:?}");
    for task in [&failed, &dependent] {
        assert_eq!(queue(&["retry", "/q", task]).status.code(), Some(1), "{task}");
    }
    assert_eq!(stdout(&["retry", "/q", "--cause", "cancelled"]), cancelled);
    assert_eq!(stdout(&["dead", "/q"]), "");
}

#[test]
fn workflow_is_listed_explained_and_cancelled() {
    let server = server();
    let queue = |args: &[&str]| run(&server, &[&["queue"], args].concat());
    let stdout = |args: &[&str]| text(&queue(args).stdout).trim().to_owned();
    let first = stdout(&["submit", "/q", r#"{"args":["a.c"]}"#, "--name", "compile"]);
    let middle = stdout(&["submit", "/q", "b", "--after", &first]);
    let last = stdout(&["submit", "/q", "c", "--after", &middle]);
    let other = stdout(&["submit", "/q", "d", "--name", "compile"]);

    let lines = stdout(&["jobs", "/q", "--workflow", &last, "--name", "compile"]);
    let mut columns: Vec<_> = lines.split_whitespace().collect();
    columns.remove(3);
    assert_eq!(columns, [&first, "waiting", "compile", "-", r#"{"args":["a.c"]}"#]);

    let status = queue(&["status", "/q", &last]);
    let sentence = format!("is blocked: it is held up by {first} of task compile with the");
    assert!(text(&status.stderr).contains(&sentence), "{status:?}");
    let object: Value = serde_json::from_str(&stdout(&["status", "/q", &last, "--json"])).unwrap();
    assert_eq!(object["state"], "blocked");
    assert_eq!(object["held_up_by"]["args"], json!(["a.c"]));

    assert_eq!(queue(&["cancel", "/q", &last, "--workflow"]).status.code(), Some(0));
    assert_eq!(stdout(&["jobs", "/q", "--state", "cancelled"]).lines().count(), 3);
    let left = stdout(&["jobs", "/q", "--state", "waiting,blocked", "--json"]);
    assert_eq!(serde_json::from_str::<Value>(&left).unwrap()["id"], other);
    assert_eq!(queue(&["jobs", "/q", "--workflow", "t-0000000077"]).status.code(), Some(1));
    assert!(text(&queue(&["jobs", "/q", "--state", "lost"]).stderr).contains("unknown state"));
}
