//! Tests of what `queue dead` and `queue status` show of a failed job.

use pinfold_client::{Client, Options};
use pinfold_recipes::{TaskOptions, TaskQueue};
use pinfold_server::Server;
use serde_json::Value;

use super::znodes::stdout_of;
use super::{run, server, text};

/// Submits a job of the task `name`, and fails its only attempt. Returns the job's ID.
fn fail_job(server: &Server, name: &str, payload: &[u8], trace: &str) -> String {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let client = Client::connect(Options::new(server.address())).await.unwrap();
        let queue = TaskQueue::new(client.clone(), "/q");
        let options = TaskOptions::new().name(name).max_attempts(1);
        let job = queue.submit_with(bytes::Bytes::copy_from_slice(payload), options).await.unwrap();
        let claim = queue.claim_able("w", &[format!("{name}()")]).await.unwrap();
        claim.fail_traced("ValueError: bad byte", trace).await.unwrap();
        client.close().await.unwrap();
        job.to_string()
    })
}

fn details(server: &Server, job: &str) -> String {
    text(&run(server, &["queue", "status", "/q", job]).stderr).to_owned()
}

#[test]
fn failed_job_shows_its_task_arguments_and_trace() {
    let server = server();
    let trace = "Traceback:\n  in decode\n";
    let job = fail_job(&server, "embed", b"{\"args\":[\t \t\t \"a  b\"]}", trace);

    let line = format!("{job}  dead  attempt 1  w  failed: ValueError: bad byte\n");
    assert_eq!(stdout_of(&server, &["queue", "status", "/q", &job]), line);
    let expected = "task        embed\narguments   {\"args\":[\"a  b\"]}\nerror type  ValueError\n\
                    trace\n  Traceback:\n    in decode\n";
    assert_eq!(details(&server, &job), expected);

    for args in [&["queue", "dead", "/q", "--json"][..], &["queue", "status", "/q", &job, "--json"]]
    {
        let output = run(&server, args);
        let object: Value = serde_json::from_slice(&output.stdout).unwrap();
        let fields = ["name", "error_type", "trace"].map(|field| object[field].as_str());
        assert_eq!(fields, ["embed", "ValueError", trace].map(Some));
        assert_eq!(text(&output.stderr), "");
    }

    let waiting = stdout_of(&server, &["queue", "submit", "/q", "x", "--name", "embed"]);
    assert_eq!(details(&server, waiting.trim()), "");
}

#[test]
fn details_escape_what_a_terminal_would_interpret() {
    let server = server();
    let job = fail_job(&server, "a\u{202e}z", b"x\x1b[2J\ntask", "\u{9b}2J\rone\ntask  forged");
    let expected = "task        a\\u{202e}z\narguments   x\\u{1b}[2J\\ntask\n\
                    error type  ValueError\ntrace\n  \\u{9b}2J\\rone\n  task  forged\n";
    assert_eq!(details(&server, &job), expected);
}

#[test]
fn binary_and_large_arguments_stay_readable() {
    let server = server();
    let binary = details(&server, &fail_job(&server, "embed", b"\xff\x1b", ""));
    assert!(binary.contains("arguments   ff1b (hexadecimal)\n"), "{binary}");
    let large = details(&server, &fail_job(&server, "embed", &[b'x'; 100_000], "last line"));
    assert!(large.len() < 3_000 && large.contains("bytes omitted"), "{large}");
    assert!(large.ends_with("  last line\n"), "{large}");
}

#[test]
fn dead_selects_a_task_by_any_of_its_names() {
    let server = server();
    let [mail, send, other] =
        ["mail", "send", "other"].map(|name| fail_job(&server, name, b"", ""));
    let aliases = concat!(r#"{"renamed":{"send":"mail"}}"#, "\n");
    stdout_of(&server, &["create", "/q/aliases", aliases]);
    let listed = |flags: &[&str]| {
        let lines = stdout_of(&server, &[&["queue", "dead", "/q"], flags].concat());
        Vec::from_iter(lines.lines().map(|line| line.split(' ').next().unwrap().to_owned()))
    };
    assert_eq!(listed(&["--name", "mail"]), [mail, send]);
    assert_eq!(listed(&["--task", "other", "--name", "unknown"]), [other]);
    assert!(listed(&["--name", "other", "--cause", "cancelled"]).is_empty());
}
