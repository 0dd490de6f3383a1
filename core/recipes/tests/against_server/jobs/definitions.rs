//! Tests of what a task keeps through a rename, and what a schedule keeps through a restart.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{AddWatchMode, Client};
use pinfold_recipes::internal::{AppHost, AppWorker};
use pinfold_recipes::{
    Overlap, ScheduleDefinition, ScheduleStatus, Schedules, TaskLimit, TaskOptions, TaskQueue,
};

use crate::fixture::{Fixture, children, next_assignment};

const HOUR: Duration = Duration::from_secs(3_600);

fn every(name: &str, interval: Duration) -> ScheduleDefinition {
    ScheduleDefinition::every(name, interval).options(TaskOptions::new().name("bill"))
}

async fn start(fixture: &Fixture, app: &AppHost) -> AppWorker {
    app.worker().start(&fixture.client().await).await.expect("start a worker")
}

/// Waits until `is_done` accepts the schedules under `root`, and returns them.
async fn wait_for_schedules(
    client: &Client,
    root: &str,
    is_done: impl Fn(&[ScheduleStatus]) -> bool,
) -> Vec<ScheduleStatus> {
    let mut watch = client.add_watch(root, AddWatchMode::PersistentRecursive).await.expect("watch");
    loop {
        let listed = Schedules::new(client.clone(), root).list().await.expect("list the schedules");
        if is_done(&listed) {
            return listed;
        }
        watch.next().await;
    }
}

#[tokio::test]
async fn renamed_task_gets_its_pause_and_its_limit_once() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let limit = TaskLimit::new().max_running(2);
    queue.pause_task("old").await.expect("pause");
    queue.limit_task("old", limit).await.expect("limit");
    let old = AppHost::new(&root).tasks(["old"]);
    let new = old.clone().tasks(["new"]).aliases([("old".into(), "new".into())]);

    let _first = start(&fixture, &new).await;
    let control = queue.task_control("new").await.expect("read the control");
    assert_eq!((control.is_paused(), control.limit()), (true, limit));

    queue.resume_task("new").await.expect("resume");
    let _restarted = [start(&fixture, &old).await, start(&fixture, &new).await];
    assert!(!queue.task_control("new").await.expect("read the control").is_paused());
}

#[tokio::test]
async fn schedule_with_a_new_name_stays_one_and_keeps_its_pause() {
    let fixture = Fixture::start();
    let (root, client) = (fixture.root("app"), fixture.client().await);
    let version = |schedule| AppHost::new(&root).tasks(["bill"]).schedules([schedule]);
    let schedules = Schedules::new(client.clone(), &root);
    let _old = start(&fixture, &version(every("bill", HOUR))).await;
    schedules.pause("bill").await.expect("pause");

    let _new = start(&fixture, &version(every("monthly", HOUR))).await;
    let _other = start(&fixture, &version(every("other", HOUR).payload("[1]"))).await;
    let listed = schedules.list().await.expect("list the schedules");
    let found: Vec<_> = listed.iter().map(|status| (&*status.name, status.is_paused)).collect();
    assert_eq!(found, [("monthly", true), ("other", false)]);
}

#[tokio::test]
async fn versions_that_start_together_keep_one_of_their_twins() {
    let fixture = Fixture::start();
    let (root, client) = (fixture.root("app"), fixture.client().await);
    let version = |name| AppHost::new(&root).tasks(["bill"]).schedules([every(name, HOUR)]);
    let [one, other] = ["one", "other"].map(version);
    let _workers = tokio::join!(start(&fixture, &one), start(&fixture, &other));
    assert_eq!(children(&client, &format!("{root}/schedules")).await.len(), 1);
}

#[tokio::test]
async fn renamed_schedule_skips_while_the_job_of_its_former_name_runs() {
    let fixture = Fixture::start();
    let (root, client) = (fixture.root("app"), fixture.client().await);
    let often = |name| every(name, Duration::from_millis(100)).overlap(Overlap::Skip);
    let version = |name| AppHost::new(&root).tasks(["bill"]).schedules([often(name)]);
    let old = start(&fixture, &version("bill")).await;
    let _running = next_assignment(old.worker()).await;
    let last_ms = wait_for_schedules(&client, &root, |_| true).await[0].last_ms;

    let _new = start(&fixture, &version("billing")).await;
    let next_ms = wait_for_schedules(&client, &root, |_| true).await[0].next_ms;
    let listed = wait_for_schedules(&client, &root, |all| all[0].next_ms > next_ms).await;
    assert_eq!((&*listed[0].name, listed[0].last_ms), ("billing", last_ms));
}

#[tokio::test]
async fn restart_of_the_only_declaring_worker_keeps_the_due_time() {
    let fixture = Fixture::start();
    let (root, client) = (fixture.root("app"), fixture.client().await);
    let plain = AppHost::new(&root).tasks(["bill"]);
    let scheduled = plain.clone().schedules([every("bill", HOUR).payload("secret")]);
    let _plain = start(&fixture, &plain).await;
    let first = start(&fixture, &scheduled).await;
    let before = wait_for_schedules(&client, &root, |_| true).await;

    first.stop().await.expect("stop the worker");
    wait_for_schedules(&client, &root, <[_]>::is_empty).await;
    let (retired, _) = client.get(&format!("{root}/retired/bill")).await.expect("a retired record");
    assert!(retired.ends_with(b"}\n"), "{retired:?}");

    let _second = start(&fixture, &scheduled).await;
    assert_eq!(wait_for_schedules(&client, &root, |_| true).await, before);
    assert!(children(&client, &format!("{root}/retired")).await.is_empty());
}

#[tokio::test]
async fn master_ignores_a_malformed_definition() {
    let fixture = Fixture::start();
    let (root, client) = (fixture.root("app"), fixture.client().await);
    let definitions = br#"{"bill":{"options":{"max_attempts":"one"}}}"#;
    let app = AppHost::new(&root).tasks(["bill"]);
    let app = app.definitions(pinfold_recipes::from_json(definitions).expect("valid JSON"));
    let running = start(&fixture, &app).await;
    let queue = TaskQueue::new(client, &root);
    let job = queue.submit_with(Bytes::new(), TaskOptions::new().name("bill")).await;
    assert_eq!(Ok(next_assignment(running.worker()).await.task), job);
}
