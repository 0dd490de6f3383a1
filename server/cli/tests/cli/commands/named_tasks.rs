//! Tests of the commands that manage the tasks with one name.

use pinfold_server::Server;
use serde_json::{Value, json};

use crate::commands::{run, server, text};

/// Runs `pinfold queue` with the words of `line`, and returns its exit status and its output.
fn queue(server: &Server, line: &str) -> (i32, String) {
    let output = run(server, &Vec::from_iter(["queue"].into_iter().chain(line.split(' '))));
    (output.status.code().unwrap(), text(&output.stdout).trim().to_owned())
}

fn succeed(server: &Server, line: &str) -> String {
    let (status, stdout) = queue(server, line);
    assert_eq!(status, 0, "{line}");
    stdout
}

fn object(server: &Server, line: &str) -> Value {
    serde_json::from_str(&succeed(server, &format!("{line} --json"))).unwrap()
}

#[test]
fn pause_and_limit_show_in_the_counts_and_the_status() {
    let server = server();
    let task = succeed(&server, "submit /q x --name mail");
    succeed(&server, "submit /q x --name other --delay 1h");
    succeed(&server, "pause /q --name mail --name \u{1b}idle");
    succeed(&server, "limit /q --name mail --max-running 2");
    assert!(succeed(&server, &format!("status /q {task}")).ends_with("mail is paused"));
    let mut expected = json!({
        "name": "mail", "waiting": 1, "delayed": 0, "blocked": 0, "running": 0, "done": 0,
        "failed": 0, "cancelled": 0, "paused": true, "limit": { "max_running": 2 },
    });
    assert_eq!(object(&server, "counts /q --name mail"), expected);
    let table = succeed(&server, "counts /q");
    let rows: Vec<_> =
        table.lines().map(|line| Vec::from_iter(line.split_whitespace()).join(" ")).collect();
    assert_eq!(rows[2..], ["mail 1 0 0 0 0 0 0 yes 2 running", "other 0 1 0 0 0 0 0 no no limit"]);
    assert!(!table.contains('\u{1b}'), "{table}");

    succeed(&server, "resume /q --name mail");
    succeed(&server, "limit /q --name mail --remove");
    expected["paused"] = false.into();
    expected["limit"] = Value::Null;
    assert_eq!(object(&server, "counts /q --name mail"), expected);
    for line in ["limit /q --name mail", "pause /q --name a --worker w", "run-now /q"] {
        assert_ne!(queue(&server, line).0, 0, "{line}");
    }
}

#[test]
fn commands_follow_the_aliases_of_a_task() {
    let server = server();
    succeed(&server, "submit /q x --task mail");
    let old = succeed(&server, "submit /q x --task send");
    let aliases = concat!(r#"{"renamed":{"send":"mail"}}"#, "\n");
    assert!(run(&server, &["create", "/q/aliases", aliases]).status.success());
    succeed(&server, "pause /q --name mail");
    assert!(succeed(&server, &format!("status /q {old}")).ends_with("send is paused"));
    assert_eq!(object(&server, "counts /q --name mail")["waiting"], 2);
}

#[test]
fn purge_of_a_former_name_leaves_the_jobs_of_the_other_names() {
    let server = server();
    for name in ["mail", "send", "post"] {
        succeed(&server, &format!("submit /q x --task {name}"));
    }
    let aliases = concat!(r#"{"renamed":{"send":"mail","post":"mail"}}"#, "\n");
    assert!(run(&server, &["create", "/q/aliases", aliases]).status.success());
    assert_eq!(succeed(&server, "purge /q --name send"), "purged 1 job");
    assert_eq!(succeed(&server, "purge /q --name mail"), "purged 2 jobs");
}

#[test]
fn pause_and_limit_warn_of_a_name_that_no_worker_has() {
    let server = server();
    let warning = |line: &str| {
        let output = run(&server, &Vec::from_iter(line.split(' ')));
        assert!(output.status.success(), "{line}");
        text(&output.stderr).to_owned()
    };
    assert_eq!(warning("queue pause /q --name mial"), "", "without workers, any name may be right");
    let registration = concat!(r#"{"capacity":1,"abilities":["mail()"]}"#, "\n");
    assert!(run(&server, &["create", "/q/workers/w", registration]).status.success());
    for command in ["pause /q", "resume /q", "limit /q --max-running 1"] {
        assert_eq!(warning(&format!("queue {command} --name mail")), "");
        let message = warning(&format!("queue {command} --name mail --name mial"));
        assert!(message.contains(r#"no worker has the task "mial""#), "{message}");
    }
}

#[test]
fn key_finds_its_task() {
    let server = server();
    let first = object(&server, "submit /q x --name mail --key k");
    let task = first["task"].as_str().unwrap();
    assert_eq!(first["existed"], false);
    assert_eq!(object(&server, "submit /q y --key k"), json!({ "task": task, "existed": true }));
    assert_eq!(succeed(&server, "find /q k"), task);
    assert_eq!(succeed(&server, "find /q k --name mail"), task);
    assert_eq!(queue(&server, "find /q k --name other"), (1, String::new()));
    let job = succeed(&server, "submit /q x --name other --key other:k");
    assert_eq!(succeed(&server, "find /q k --name other"), job);
}

#[test]
fn bulk_commands_leave_other_names_and_states_alone() {
    let server = server();
    let [mail, other] = ["mail", "other"].map(|name| {
        let submit = |flags| succeed(&server, &format!("submit /q x --name {name} {flags}"));
        let [cancelled, delayed, _] = ["--priority 0", "--delay 1h", "--delay 1h"].map(submit);
        succeed(&server, &format!("cancel /q {cancelled}"));
        (cancelled, delayed)
    });
    assert_eq!(succeed(&server, "retry /q --name mail"), "");
    assert_eq!(succeed(&server, "retry /q --name mail --cause cancelled --error-type Other"), "");
    assert_eq!(succeed(&server, "retry /q --name mail --cause cancelled"), mail.0);
    assert_eq!(succeed(&server, "run-now /q --name mail"), "ended the delays of 2 jobs");
    assert_eq!(queue(&server, &format!("run-now /q {} {}", mail.1, other.1)).0, 1);
    assert_eq!(succeed(&server, "purge /q --name other --state failed"), "purged 0 jobs");
    assert_eq!(succeed(&server, "purge /q --name other --dry-run"), "would purge 1 job");
    assert_eq!(succeed(&server, "purge /q --name other --state due,cancelled"), "purged 2 jobs");
    assert_eq!(succeed(&server, "purge /q --state delayed"), "purged 1 job");
    assert_eq!(object(&server, "counts /q")["waiting"], 3);
}
