//! Tests of what the versions of several Apps store under one root.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{AddWatchMode, Client, ErrorKind};
use pinfold_recipes::internal::{AppHost, AppWorker};
use pinfold_recipes::{
    Failure, ScheduleDefinition, Schedules, TaskOptions, TaskQueue, delete_tree, from_json,
};

use crate::fixture::{Fixture, children, next_assignment};

const HOUR: Duration = Duration::from_secs(3_600);

fn hourly(name: &str, task: &str) -> ScheduleDefinition {
    ScheduleDefinition::every(name, HOUR).options(TaskOptions::new().name(task))
}

async fn start(fixture: &Fixture, app: &AppHost) -> AppWorker {
    app.worker().start(&fixture.client().await).await.expect("start a worker")
}

async fn names(client: &Client, root: &str) -> Vec<String> {
    let listed = Schedules::new(client.clone(), root).list().await.expect("list the schedules");
    listed.into_iter().map(|status| status.name).collect()
}

/// Waits until the root has exactly the schedules `expected`.
async fn wait_for_schedules(client: &Client, root: &str, expected: &[&str]) {
    let mut watch = client.add_watch(root, AddWatchMode::PersistentRecursive).await.expect("watch");
    while names(client, root).await != expected {
        watch.next().await;
    }
}

#[tokio::test]
async fn remaining_version_decides_after_a_rollback_and_after_a_deployment() {
    let fixture = Fixture::start();
    let (root, client) = (fixture.root("app"), fixture.client().await);
    let schedule = |name: &'static str| hourly(name, "report").payload(name);
    let version = |name| AppHost::new(&root).tasks(["report"]).schedules([schedule(name)]);
    let old = start(&fixture, &version("daily")).await;

    let canary = start(&fixture, &version("weekly")).await;
    assert_eq!(names(&client, &root).await, ["daily", "weekly"]);
    canary.stop().await.expect("stop the canary");
    wait_for_schedules(&client, &root, &["daily"]).await;

    let _new = start(&fixture, &version("weekly")).await;
    old.stop().await.expect("stop the old worker");
    wait_for_schedules(&client, &root, &["weekly"]).await;
}

#[tokio::test]
async fn renamed_schedule_moves_in_both_directions_and_keeps_its_due_time() {
    let fixture = Fixture::start();
    let (root, client) = (fixture.root("app"), fixture.client().await);
    let old = AppHost::new(&root).tasks(["bill"]).schedules([hourly("bill", "bill")]);
    let renamed = br#"{"name":"invoice","task":"invoice","payload":"","every_ms":3600000,
        "former_names":["bill"]}"#;
    let new = AppHost::new(&root)
        .tasks(["invoice", "bill"])
        .aliases([("bill".into(), "invoice".into())])
        .schedules([from_json(renamed).expect("a valid definition")]);
    let schedules = Schedules::new(client.clone(), &root);
    let due = async || schedules.list().await.expect("list the schedules")[0].next_ms;

    let first = start(&fixture, &old).await;
    let first_due = due().await;
    let _new = start(&fixture, &new).await;
    assert_eq!(names(&client, &root).await, ["invoice"]);
    let restarted = start(&fixture, &old).await;
    assert_eq!(names(&client, &root).await, ["bill"]);

    first.stop().await.expect("stop an old worker");
    restarted.stop().await.expect("stop an old worker");
    wait_for_schedules(&client, &root, &["invoice"]).await;
    assert_eq!(due().await, first_due);
}

#[tokio::test]
async fn schedules_return_after_the_servers_have_lost_them() {
    let fixture = Fixture::start();
    let (root, client) = (fixture.root("app"), fixture.client().await);
    let app = AppHost::new(&root).tasks(["report"]).schedules([hourly("daily", "report")]);
    let _worker = start(&fixture, &app).await;
    delete_tree(&client, &format!("{root}/schedules")).await.expect("delete the schedules");
    let version = children(&client, &format!("{root}/versions")).await.remove(0);
    let version = format!("{root}/versions/{version}");
    let member = children(&client, &version).await.remove(0);
    client.delete(&format!("{version}/{member}"), -1).await.expect("delete the registration");
    wait_for_schedules(&client, &root, &["daily"]).await;
}

#[tokio::test]
async fn worker_declares_nothing_after_its_version_has_been_deleted() {
    let fixture = Fixture::start();
    let (root, client) = (fixture.root("app"), fixture.client().await);
    let versions = format!("{root}/versions");
    let app = AppHost::new(&root).tasks(["report"]).schedules([hourly("daily", "report")]);
    let mut watch =
        client.add_watch(&root, AddWatchMode::PersistentRecursive).await.expect("watch");

    // The start stands still from the worker's joining until its version has been deleted.
    let mut starting = app.worker().start(&client);
    let is_member = |path: &str| path.starts_with(&versions) && path.contains("/m-");
    tokio::select! {
        biased;
        () = async { while !is_member(&watch.next().await.expect("an event").path) {} } => {}
        started = &mut starting => panic!("{started:?}"),
    }
    delete_tree(&client, &versions).await.expect("delete the versions");
    let _worker = starting.await.expect("start a worker");

    let created = async |path: String| {
        client.exists(&path).await.expect("read the stat").expect("the znode exists").czxid
    };
    let joined = created(versions).await;
    assert!(joined < created(format!("{root}/schedules/daily")).await);
    assert!(joined < created(format!("{root}/retention")).await);
}

#[tokio::test]
async fn removed_task_keeps_its_own_retention_only_if_that_is_longer() {
    let fixture = Fixture::start();
    let (root, client) = (fixture.root("app"), fixture.client().await);
    for (task, period) in [("audit", 9 * HOUR), ("ping", HOUR), ("mail", 2 * HOUR)] {
        let app = AppHost::new(&root).tasks(["report", task]).keep_results(Some(period));
        let client = fixture.client().await;
        app.worker().start(&client).await.expect("start a worker").stop().await.expect("stop");
        client.close().await.expect("close the client");
    }

    let (record, _) = client.get(&format!("{root}/retention")).await.expect("read the record");
    let has_entry = |task| String::from_utf8_lossy(&record).contains(task);
    assert_eq!(["audit", "ping", "mail"].map(has_entry), [true, false, true]);
}

#[tokio::test]
async fn second_app_cannot_take_the_schedule_of_a_running_one() {
    let fixture = Fixture::start();
    let (root, client) = (fixture.root("app"), fixture.client().await);
    let app = |task| AppHost::new(&root).tasks([task]).schedules([hourly("nightly", task)]);
    let _billing = start(&fixture, &app("invoice")).await;

    let error = app("digest").worker().start(&client).await.expect_err("the name is taken");
    assert_eq!(error.kind(), ErrorKind::InvalidArgument);
    let stored = Schedules::new(client, &root).list().await.expect("list the schedules");
    assert_eq!(stored[0].schedule.get_options().get_name(), Some("invoice"));
}

#[tokio::test]
async fn each_app_decides_the_retention_of_its_own_tasks() {
    let fixture = Fixture::start();
    let (root, client) = (fixture.root("app"), fixture.client().await);
    let queue = TaskQueue::new(client.clone(), &root);
    let brief = Some(Duration::from_millis(1));
    let mail = AppHost::new(&root).tasks(["mail"]).keep_results(brief).keep_failed(brief);
    let mail = start(&fixture, &mail).await;
    let billing = start(&fixture, &AppHost::new(&root).tasks(["charge"])).await;

    // A canary does not shorten the periods of a running version.
    let canary = AppHost::new(&root).tasks(["charge"]).keep_results(brief).keep_failed(brief);
    let _canary = canary.worker().only(["other"]).start(&client).await.expect("start a canary");

    let mut records = Vec::new();
    for (name, app) in [("charge", &billing), ("mail", &mail)] {
        let submit = || queue.submit_with(Bytes::new(), TaskOptions::new().name(name));
        let worker = app.worker();
        records.push(format!("{root}/results/{}", submit().await.expect("submit")));
        worker.complete(&next_assignment(worker).await, Bytes::new()).await.expect("complete");
        records.push(format!("{root}/dead/{}", submit().await.expect("submit")));
        worker.fail(&next_assignment(worker).await, Failure::fatal("no")).await.expect("fail");
    }

    for path in &records[2..] {
        while let (Some(_), mut watch) = client.exists_watch(path).await.expect("watch") {
            watch.next().await;
        }
    }
    for path in &records[..2] {
        assert!(client.exists(path).await.expect("read the stat").is_some(), "{path}");
    }
}
