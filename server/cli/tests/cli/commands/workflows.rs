//! Tests of tasks that wait for other tasks.

use crate::commands::{run, server, text};

#[test]
fn after_orders_tasks_and_replay_revives_them() {
    let server = server();
    let queue = |args: &[&str]| run(&server, &[&["queue"], args].concat());
    let stdout = |args: &[&str]| text(&queue(args).stdout).trim().to_owned();
    let (first, second) = (stdout(&["submit", "/q", "a"]), stdout(&["submit", "/q", "b"]));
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
