//! Tests of keyed batches, time limits and the selection of dead letters in `pinfold queue`.

use std::io::Write;
use std::process::{Output, Stdio};

use pinfold_server::Server;
use serde_json::Value;

use crate::commands::{pinfold, run, server, text};

fn submit_keyed(server: &Server, input: &str) -> Output {
    submit_lines(server, &["--keyed"], input)
}

fn submit_lines(server: &Server, flags: &[&str], input: impl AsRef<[u8]>) -> Output {
    let mut command = pinfold(server, &[&["queue", "submit", "/q", "--lines"], flags].concat());
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_ref()).unwrap();
    child.wait_with_output().unwrap()
}

fn stdout(server: &Server, args: &[&str]) -> String {
    text(&run(server, args).stdout).to_owned()
}

#[test]
fn purge_makes_room_in_a_queue_that_has_reached_max_waiting() {
    let server = server();
    let submit =
        |name| run(&server, &["queue", "submit", "/q", "p", "--name", name, "--max-waiting", "3"]);
    assert!(["a", "a", "b"].into_iter().all(|name| submit(name).status.success()));
    let refused = submit("b");
    assert_eq!(refused.status.code(), Some(125));
    assert!(text(&refused.stderr).contains("QUEUE_FULL"), "{refused:?}");
    let purge = |args: &[&str]| stdout(&server, &[&["queue", "purge", "/q"], args].concat());
    assert_eq!(purge(&["--dry-run"]), "would purge 3 jobs\n");
    assert_eq!(purge(&["--state", "done,dead"]), "purged 0 jobs\n");
    assert_eq!(purge(&["--name", "a"]), "purged 2 jobs\n");
    assert!(submit("b").status.success());
    for args in [&["/q", "--state", "late"][..], &["/typo"]] {
        assert!(!run(&server, &[&["queue", "purge"], args].concat()).status.success());
    }
}

#[test]
fn keyed_lines_can_be_submitted_twice() {
    let server = server();
    let first = submit_keyed(&server, "a\tone\nb\ttwo\tcolumns\n");
    assert_eq!(text(&first.stdout).lines().count(), 2);
    assert_eq!(submit_keyed(&server, "a\tone\nb\ttwo\tcolumns\n").stdout, first.stdout);
    let invalid = submit_keyed(&server, "c\tthree\nno key\n");
    assert_eq!(invalid.status.code(), Some(125));
    assert!(text(&invalid.stderr).contains("line 2"), "{invalid:?}");
    assert!(stdout(&server, &["queue", "ls", "/q"]).starts_with("waiting   2\n"));
}

#[test]
fn blank_lines_of_a_named_task_are_submitted_with_a_warning() {
    let server = server();
    let input = "{}\n\n{}\r\n \r\n";
    let named = submit_lines(&server, &["--name", "add"], input);
    assert_eq!(text(&named.stdout).lines().count(), 4);
    assert!(text(&named.stderr).contains("line 2 and 1 more have a blank payload"), "{named:?}");
    assert_eq!(text(&submit_lines(&server, &[], input).stderr), "");
}

#[test]
fn keyed_input_may_have_blank_lines_only_at_its_end() {
    let server = server();
    let trailing = submit_keyed(&server, "a\tone\n\n\r\n ");
    assert_eq!((text(&trailing.stdout).lines().count(), text(&trailing.stderr)), (1, ""));
    let inner = submit_keyed(&server, "b\ttwo\n\n\nc\tthree\n");
    assert_eq!((inner.status.code(), text(&inner.stdout)), (Some(125), ""));
    assert!(text(&inner.stderr).contains("line 2:"), "{inner:?}");
}

#[test]
fn input_with_only_carriage_returns_causes_a_warning() {
    let server = server();
    for flag in ["--keyed", "--name=add"] {
        let output = submit_lines(&server, &[flag], "a\tone\rb\ttwo\r");
        assert_eq!(text(&output.stdout).lines().count(), 1);
        assert!(text(&output.stderr).contains("no line feed"), "{output:?}");
    }
    for input in ["c\tone\r\n", "d\tone\ne\tt\rwo", "f\tone"] {
        assert_eq!(text(&submit_keyed(&server, input).stderr), "", "{input:?}");
    }
}

#[test]
fn key_that_misses_the_job_of_an_app_is_refused() {
    let server = server();
    let submit =
        |key| run(&server, &["queue", "submit", "/q", "x", "--name", "mail", "--key", key]);
    let first = submit("mail:k");
    let repeated = submit("mail:k");
    assert_eq!((&repeated.stdout, text(&repeated.stderr)), (&first.stdout, ""));

    let refusal = format!("would repeat {}", text(&first.stdout).trim());
    for missed in [submit("k"), submit_lines(&server, &["--keyed", "--name", "mail"], "k\tx\n")] {
        assert_eq!((missed.status.code(), text(&missed.stdout)), (Some(125), ""));
        assert!(text(&missed.stderr).contains(&refusal), "{missed:?}");
    }
    assert_eq!(stdout(&server, &["ls", "/q/tasks"]).lines().count(), 1);
}

#[test]
fn repeated_submit_finds_its_own_job_although_an_app_has_the_key() {
    let server = server();
    let submit =
        |key| stdout(&server, &["queue", "submit", "/q", "x", "--name", "mail", "--key", key]);
    let own = submit("k");
    assert_ne!(submit("mail:k"), own);
    assert_eq!(submit("k"), own);
}

#[test]
fn key_that_returns_a_job_of_another_task_fails() {
    let server = server();
    let submit = |name| run(&server, &["queue", "submit", "/q", "x", "--name", name, "--key", "k"]);
    let first = submit("charge");
    assert_eq!(text(&first.stderr), "");
    let lines = submit_lines(&server, &["--keyed", "--name", "mail"], "free\tx\nk\tx\n");
    for other in [submit("mail"), lines] {
        assert_eq!(other.status.code(), Some(125));
        assert!(text(&other.stderr).contains(r#"a job of the task "charge""#), "{other:?}");
    }
}

#[test]
fn timeout_ends_a_wait_with_status_124() {
    let output = run(&server(), &["queue", "submit", "/q", "x", "--wait", "--timeout", "200ms"]);
    assert_eq!(output.status.code(), Some(124));
    assert!(text(&output.stderr).contains("may still take effect"), "{output:?}");
}

#[test]
fn unlimited_attempts_are_stored_as_the_largest_limit() {
    let server = server();
    let task = stdout(&server, &["queue", "submit", "/q", "x", "--max-attempts", "unlimited"]);
    let record = stdout(&server, &["get", &format!("/q/tasks/{}", task.trim())]);
    assert!(record.contains(r#""max":4294967295"#), "{record}");
    let misspelled = run(&server, &["queue", "submit", "/q", "x", "--max-attempts", "inf"]);
    assert!(text(&misspelled.stderr).contains("a number or `unlimited`"), "{misspelled:?}");
}

#[test]
fn dead_letters_are_selected_by_cause() {
    let server = server();
    let submit = || stdout(&server, &["queue", "submit", "/q", "x", "--max-attempts", "1"]);
    let failed = submit();
    let cancelled = submit();
    let failed = failed.trim();
    let cancelled = cancelled.trim();
    run(&server, &["queue", "cancel", "/q", cancelled]);
    run(&server, &["queue", "work", "/q", "--tasks", "1", "--", "false"]);
    let shown = stdout(&server, &["queue", "show", "/q", cancelled, "--json"]);
    assert_eq!(serde_json::from_str::<Value>(&shown).unwrap()["cause"], "cancelled");
    let listed = stdout(&server, &["queue", "dead", "/q", "--cause", "failed"]);
    assert!(listed.starts_with(failed) && listed.lines().count() == 1, "{listed}");
    let replayed = stdout(&server, &["queue", "replay", "/q", "--cause", "failed,deadline"]);
    assert_eq!(replayed.lines().count(), 1);
    assert!(stdout(&server, &["queue", "dead", "/q"]).starts_with(cancelled));
    let misspelled = run(&server, &["queue", "forget", "/q", "--cause", "canceled"]);
    assert!(text(&misspelled.stderr).contains("must be one of"), "{misspelled:?}");
    assert!(run(&server, &["queue", "forget", "/q", "--cause", "cancelled"]).status.success());
    assert_eq!(stdout(&server, &["queue", "dead", "/q"]), "");
}

#[test]
fn metadata_flag_applies_to_tasks_and_schedules() {
    let server = server();
    let stdout = |args: &[&str]| text(&run(&server, args).stdout).to_owned();
    let task = stdout(&["queue", "submit", "/q", "x", "--metadata", "query=a=b"]);
    let add = ["queue", "schedule", "add", "/q", "s", "x", "--every", "1h"];
    run(&server, &[&add[..], &["--metadata", "query=a=b"]].concat());
    for path in [format!("/q/tasks/{}", task.trim()), "/q/schedules/s".to_owned()] {
        let record = stdout(&["get", &path]);
        assert!(record.contains(r#""metadata":{"query":"a=b"}"#), "{record}");
    }
    let invalid = run(&server, &["queue", "submit", "/q", "x", "--metadata", "query"]);
    assert!(text(&invalid.stderr).contains("expected NAME=VALUE"), "{invalid:?}");
}

#[test]
fn byte_order_mark_is_no_part_of_a_key_or_a_payload() {
    let server = server();
    let marked = submit_keyed(&server, "\u{feff}a\tone\n\u{feff}b\ttwo\n");
    assert_eq!((text(&marked.stdout).lines().count(), text(&marked.stderr)), (2, ""));
    submit_keyed(&server, "a\tone\nb\ttwo\n");
    assert_eq!(stdout(&server, &["queue", "purge", "/q"]), "purged 2 jobs\n");

    let submitted = submit_lines(&server, &[], "\u{feff}three\n\u{feff}");
    let [job] = Vec::from_iter(text(&submitted.stdout).lines())[..] else {
        panic!("{submitted:?}")
    };
    run(&server, &["queue", "work", "/q", "--tasks", "1", "--", "cat"]);
    assert_eq!(stdout(&server, &["queue", "show", "/q", job]), "three");
}

#[test]
fn lines_in_utf16_are_refused() {
    let refused = submit_lines(&server(), &[], b"\xff\xfea\0\n\0b\0\n\0");
    assert_eq!((refused.status.code(), text(&refused.stdout)), (Some(125), ""));
    assert!(text(&refused.stderr).contains("convert it to UTF-8"), "{refused:?}");
}
