//! Tests of the endpoints that count, search and change many jobs.

use std::time::Duration;

use pinfold_client::{Acl, Client, CreateMode};
use pinfold_recipes::{JobId, TaskOptions, TaskQueue, put_data};
use pinfold_server::Server;
use serde_json::{Value, json};

use super::{ANN, BOB, DEADLINE, SUPER, act, call, connect, named, read, serve_administrators};

fn id(number: usize) -> String {
    format!("t-{number:010}")
}

/// Stores the record of a job under the parent znode `place` of the queue `/jobs`.
async fn store(client: &Client, place: &str, number: usize, head: Value, payload: &str) {
    let path = format!("/jobs/{place}/{}", id(number));
    let data = format!("{head}\n{payload}");
    client
        .create(&path, data, CreateMode::Persistent, &client.options().default_acl)
        .await
        .unwrap();
}

async fn store_failure(client: &Client, number: usize, task: &str, reason: &str) {
    let task = json!({ "attempt": 1, "needs": [format!("{task}()")] });
    let head = json!({ "attempt": 1, "reason": reason, "ended": 1000 + number, "task": task });
    store(client, "dead", number, head, "{}").await;
}

/// Creates the queue `/jobs`, which everyone may read, with the waiting job 0.
async fn open_queue(server: &Server) -> (Client, TaskQueue) {
    let client = connect(server, None).await;
    let queue = TaskQueue::new(client.clone(), "/jobs");
    queue.submit_with("public".into(), named("first")).await.unwrap();
    (client, queue)
}

fn found(server: &Server, user: Option<&str>, filter: &str) -> Value {
    read(server, user, &format!("job-ids?path=/jobs&{filter}"))["ids"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn counts_searches_and_workflows_omit_jobs_that_the_caller_may_not_read() {
    let server = serve_administrators();
    let (anyone, _) = open_queue(&server).await;
    let ann = connect(&server, ANN).await;
    store_failure(&ann, 1, "classified", "KeyError: classified").await;
    let after = |input| format!("workflow:{}", json!({ "after": [id(input)] }));
    store(&anyone, "tasks", 2, json!({ "attempt": 1, "needs": [after(1)] }), "").await;
    store(&ann, "tasks", 3, json!({ "attempt": 1, "needs": ["classified()", after(2)] }), "").await;

    let workflow = format!("workflow?id={}", id(2));
    let roots = format!("workflows?id={}", id(2));
    for route in ["overview?", "jobs?", &workflow, &roots] {
        let shown = |user| read(&server, user, &format!("{route}&path=/jobs")).to_string();
        // The owner reads first, so that a cache would hold her results.
        assert!(shown(ANN).contains("classified"), "{route}");
        assert!(!shown(BOB).contains("classified"), "{route}: {}", shown(BOB));
    }
    let dependents = format!("dependents?path=/jobs&first={}&last={}", id(2), id(2));
    let dependents = |user| read(&server, user, &dependents)["dependents"].take();
    assert_eq!(dependents(ANN), json!([{ "id": id(3), "inputs": [id(2)] }]));
    assert_eq!(dependents(BOB), json!([]));
    let failed = json!({ "attempt": 1, "needs": [after(1)] });
    let failed = json!({ "attempt": 0, "reason": "", "failed_input": id(1), "task": failed });
    store(&anyone, "dead", 4, failed, "").await;
    let preview = format!("retry-preview?path=/jobs&ids={}", id(4));
    assert_eq!(read(&server, ANN, &preview)["inputs"], json!([id(1)]));
    assert_eq!(read(&server, BOB, &preview)["inputs"], json!([]));
    assert_eq!(found(&server, ANN, "search=classified"), json!([id(1)]));
    assert_eq!(found(&server, BOB, "search=classified"), json!([]));
    assert_eq!(found(&server, BOB, ""), json!([id(4), id(2), id(0)]));
    assert_eq!(call(&server, BOB, &format!("workflow?path=/jobs&id={}", id(3)), None).0, 403);
    ann.set_acl("/jobs/dead", &Acl::creator_all(), -1).await.unwrap();
    assert_eq!(call(&server, BOB, "overview?path=/jobs", None).0, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn workflow_contains_the_parts_of_a_handler_that_has_not_returned() {
    let server = serve_administrators();
    let (client, _) = open_queue(&server).await;
    let receipt = format!("{}/{}-0", id(1), "0".repeat(32));
    store(&client, "tasks", 1, json!({ "attempt": 2, "turn": 1 }), "").await;
    store(&client, "tasks", 2, json!({ "attempt": 1, "id": format!("{receipt}/1") }), "").await;
    put_data(&client, &format!("/jobs/receipts/{receipt}"), id(2)).await.unwrap();

    let show = |route, job| read(&server, ANN, &format!("{route}?path=/jobs&id={}", id(job)));
    assert_eq!(show("workflow", 1)["workflow"]["counts"], json!({ "waiting": 2 }));
    assert_eq!(show("workflows", 2)["roots"][0]["id"], id(1));
    let is_linked = [0, 1, 2].map(|job| show("task", job)["task"]["is_in_fan_out"] == true);
    assert_eq!(is_linked, [false, true, true]);
}

#[tokio::test(flavor = "multi_thread")]
async fn failures_are_grouped_by_task_error_and_message() {
    let server = serve_administrators();
    let (client, _) = open_queue(&server).await;
    let reasons = ["Error: card 1 declined", "Error: card 22 declined", "Error: timed out"];
    for (at, reason) in reasons.into_iter().enumerate() {
        store_failure(&client, 1 + at, "charge", reason).await;
    }
    for (at, name) in ('a'..='i').enumerate() {
        store_failure(&client, 10 + at, "mail", &format!("LookupError: no user {name}")).await;
    }
    let last = json!({ "cause": "failed", "reason": reasons[2] });
    for (number, attempt) in [(20, 2), (21, 1)] {
        let head =
            json!({ "attempt": attempt, "needs": ["charge()"], "delay": 3_600_000, "last": last });
        store(&client, "tasks", number, head, "").await;
    }

    let overview = read(&server, BOB, "overview?path=/jobs");
    assert_eq!(overview["tasks"][0]["counts"], json!({ "delayed": 2, "failed": 3 }));
    let charge = &overview["failures"][0];
    let mail = &overview["failures"][1];
    let timeouts = &charge["messages"][0];
    let declines = &charge["messages"][1];
    assert_eq!(timeouts["counts"], json!({ "delayed": 1, "failed": 1 }), "job 21 has been retried");
    let latest = json!({
        "pattern": "Error: card … declined", "counts": { "failed": 2 },
        "latest_ms": 1002, "latest_job": id(2), "latest_message": reasons[1], "is_mixed": true,
    });
    assert_eq!(*declines, latest);
    assert_eq!(timeouts["is_mixed"], false);
    assert_eq!((&mail["error"], &mail["messages"]), (&json!("LookupError"), &Value::Null));
    let filter = "task=charge&error=Error&message=Error:+card+%E2%80%A6+declined";
    assert_eq!(found(&server, BOB, filter), json!([id(2), id(1)]));
}

#[tokio::test(flavor = "multi_thread")]
async fn search_finds_text_in_each_form_and_rejects_bad_parameters() {
    let server = serve_administrators();
    let (_, queue) = open_queue(&server).await;
    for (key, payload) in [("a-1", r#"["Zoë"]"#), ("a-10", r#"["Zo\u00EB \"a-1\""]"#)] {
        let options = TaskOptions::new().key(key);
        queue.submit_with(payload.into(), options).await.unwrap();
    }
    for (filter, numbers) in [
        ("search=zo%C3%AB", &[2, 1][..]),
        ("search=a-1", &[2, 1]),
        ("search=a-1&in=key", &[1]),
        ("search=%22a-1%22&in=arguments", &[2]),
        ("search=a-1&in=error", &[]),
        ("task=", &[2, 1]),
    ] {
        assert_eq!(
            found(&server, BOB, filter),
            numbers.iter().copied().map(id).collect::<Value>(),
            "{filter}"
        );
    }
    for filter in ["state=dead", "in=trace", &format!("search={}", "x".repeat(1025))] {
        assert_eq!(call(&server, BOB, &format!("jobs?path=/jobs&{filter}"), None).0, 400);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bulk_action_skips_jobs_that_have_changed_since_their_selection() {
    let server = serve_administrators();
    let (_, queue) = open_queue(&server).await;
    let jobs =
        [JobId::parse(&id(0)).unwrap(), queue.submit_with("".into(), named("f")).await.unwrap()];
    for job in &jobs {
        queue.cancel(job, "first").await.unwrap();
    }
    let listed = read(&server, SUPER, "job-ids?path=/jobs&state=cancelled");
    let selection = json!({ "filter": { "state": "cancelled" }, "zxid": listed["zxid"] });
    let ids = &listed["ids"];
    let on =
        |action| json!({ "path": "/jobs", "action": action, "tasks": ids, "selection": selection });
    assert_eq!(act(&server, on("retry"))["skipped"], 0);
    queue.cancel(&jobs[0], "second").await.unwrap();
    for action in ["retry", "forget", "purge"] {
        assert_eq!(act(&server, on(action)), json!({ "outcomes": [], "skipped": 2 }), "{action}");
    }
    assert_eq!(queue.dead_letter(&jobs[0]).await.unwrap().unwrap().reason, "second");

    let purge = json!({ "path": "/jobs", "action": "purge", "tasks": [id(0), id(1)] });
    assert_eq!(act(&server, purge)["outcomes"][0]["status"], 409);
    assert_eq!(found(&server, SUPER, ""), json!([id(0)]), "only the waiting job is deleted");
}

#[tokio::test(flavor = "multi_thread")]
async fn backlog_chart_leaves_out_delayed_and_blocked_jobs() {
    let server = serve_administrators();
    let (client, _) = open_queue(&server).await;
    let after = format!("workflow:{}", json!({ "after": [id(0)] }));
    let delayed = json!({ "attempt": 1, "delay": 3_600_000 });
    // The chart is the same for all readers, so it must not reveal that this job is delayed.
    store(&connect(&server, ANN).await, "tasks", 1, delayed.clone(), "").await;
    store(&client, "tasks", 2, delayed, "").await;
    store(&client, "tasks", 3, json!({ "attempt": 1, "needs": [after] }), "").await;
    let counted = async {
        loop {
            let chart = read(&server, BOB, "queue?path=/jobs&minutes=10")["chart"].take();
            let mut bars = chart["bars"].as_array().unwrap().iter();
            if let Some(bar) = bars.find(|bar| bar["waiting"] == 4 && bar["due"].is_number()) {
                return bar["due"].clone();
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    assert_eq!(tokio::time::timeout(DEADLINE, counted).await.unwrap(), 2);
}
