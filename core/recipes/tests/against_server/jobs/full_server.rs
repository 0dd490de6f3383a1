//! Tests of how a queue recovers on a server whose data has reached its limit.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::ErrorCode::QuotaExceeded;
use pinfold_client::{Acl, Client, CreateMode};
use pinfold_recipes::internal::{AppHost, AppWorker};
use pinfold_recipes::{Failure, JobId, TaskLimit, TaskOptions, TaskQueue};
use pinfold_server::embedded::Server;

use crate::fixture::{
    advance_clock, children, connect_with_long_session, next_assignment, pass_time, start_master,
    start_worker,
};
use crate::warnings::Warnings;

const ROOT: &str = "/app";
const BALLAST: &str = "/ballast";
const BACKOFF: Duration = Duration::from_secs(9);
const HOUR: Duration = Duration::from_secs(3_600);

/// A queue on an embedded server, because ZooKeeper has no limit on data.
struct Scene {
    server: Server,
    client: Client,
    queue: TaskQueue,
}

impl Scene {
    async fn start() -> Scene {
        let builder = Server::builder().property("pinfold.dataBytes", "160000").unwrap();
        let server = builder.start().unwrap();
        let client = connect_with_long_session(&server.address()).await;
        client.create(BALLAST, "", CreateMode::Persistent, &Acl::open_unsafe()).await.unwrap();
        Scene { queue: TaskQueue::new(client.clone(), ROOT), server, client }
    }

    /// Takes the data to 150% of the limit, so that only the server's last reserve is left.
    async fn fill(&self) {
        let mut size = 0;
        for step in [4_000, 260] {
            while self.client.set(BALLAST, vec![0_u8; size + step], -1).await.is_ok() {
                size += step;
            }
        }
        let refused = self.queue.submit_with(Bytes::new(), TaskOptions::new()).await.unwrap_err();
        assert!(refused.is(QuotaExceeded), "{refused}");
    }

    /// Takes the data just past the limit.
    async fn reach_limit(&self) {
        let mut size = 0;
        while self.queue.submit_with(Bytes::new(), TaskOptions::new().name("none")).await.is_ok() {
            size += 4_000;
            self.client.set(BALLAST, vec![0_u8; size], -1).await.unwrap();
        }
    }

    /// Starts a worker in a session of its own.
    async fn start_app(&self, app: AppHost) -> AppWorker {
        let client = connect_with_long_session(&self.server.address()).await;
        app.worker().start(&client).await.unwrap()
    }

    async fn submit(&self, options: TaskOptions) -> JobId {
        self.queue.submit_with(Bytes::new(), options).await.unwrap()
    }

    async fn read(&self, path: &str) -> String {
        let (data, _) = self.client.get(&format!("{ROOT}/{path}")).await.unwrap();
        String::from_utf8_lossy(&data).into_owned()
    }

    async fn assert_dead_and_short(&self, job: &JobId) {
        self.queue.result(job).await.unwrap();
        let letter = self.queue.dead_letter(job).await.unwrap().unwrap();
        assert_eq!((letter.reason.len(), letter.trace.as_str()), (200, ""));
        assert_eq!(letter.error_type, "OSError");
    }
}

fn reason() -> String {
    format!("OSError: {}", "no route ".repeat(100))
}

fn trace(frames: usize) -> String {
    "a frame\n".repeat(frames)
}

#[tokio::test]
async fn failure_without_room_is_shortened_when_its_retry_is_due() {
    let scene = Scene::start().await;
    let _master = start_master(&scene.client, ROOT, "m").await;
    let worker = start_worker(&scene.client, ROOT, "w", 1).await;
    let job = scene.submit(TaskOptions::new().initial_backoff(BACKOFF)).await;
    let first = next_assignment(&worker).await;
    worker.retry_after(&first, Duration::ZERO, "earlier", trace(1)).await.unwrap();
    let second = next_assignment(&worker).await;
    scene.fill().await;

    let mut warnings = Warnings::collect();
    let wait = async {
        warnings.wait_for("cannot store an outcome").await;
        advance_clock(BACKOFF).await;
        scene.client.exists("/").await.unwrap();
        advance_clock(BACKOFF).await;
    };
    tokio::join!(worker.fail_traced(&second, reason(), trace(500)), wait).0.unwrap();

    // The retry does not wait for its backoff again.
    let third = next_assignment(&worker).await;
    let record = scene.read(&format!("assign/w/{job}")).await;
    assert!(record.contains("OSError") && !record.contains("a frame"), "{record}");
    assert!(!record.contains(r#""due""#), "{record}");
    assert_eq!(third.attempt, 3);
    worker.fail_traced(&third, reason(), trace(500)).await.unwrap();
    scene.assert_dead_and_short(&job).await;
}

#[tokio::test]
async fn final_failure_of_a_claim_is_shortened_at_once() {
    let scene = Scene::start().await;
    let job = scene.submit(TaskOptions::new().initial_backoff(HOUR).max_backoff(HOUR)).await;
    let claim = scene.queue.claim("c").await.unwrap();
    scene.fill().await;
    claim.fail_traced(Failure::fatal(reason()), trace(500)).await.unwrap();
    scene.assert_dead_and_short(&job).await;
}

#[tokio::test]
async fn dependent_fails_without_the_trace_of_its_input_if_that_has_no_room() {
    let scene = Scene::start().await;
    let input = scene.submit(TaskOptions::new()).await;
    let claim = scene.queue.claim("c").await.unwrap();
    let dependent = scene.submit(TaskOptions::new().after([&input])).await;
    claim.fail_traced(Failure::fatal(reason()), trace(500)).await.unwrap();
    scene.fill().await;
    let _master = start_master(&scene.client, ROOT, "m").await;
    scene.assert_dead_and_short(&dependent).await;
}

#[tokio::test]
async fn task_can_be_limited_in_the_last_reserve() {
    let scene = Scene::start().await;
    scene.submit(TaskOptions::new().name("notify")).await;
    scene.fill().await;
    let limit = TaskLimit::new().max_running(1).max_starts(10, HOUR);
    scene.queue.limit_task("notify", limit).await.unwrap();
    assert_eq!(scene.queue.task_control("notify").await.unwrap().limit(), limit);
}

#[tokio::test]
async fn version_that_cannot_join_stores_its_retention_once_for_each_departure() {
    let scene = Scene::start().await;
    let start = |seconds| scene.start_app(version(seconds));
    let retention = format!("{ROOT}/retention");
    let old = start(999).await;
    scene.fill().await;
    let _new = start(111).await;
    assert_eq!(children(&scene.client, &format!("{ROOT}/versions")).await.len(), 1);
    assert!(scene.read("retention").await.contains("999000"));

    old.stop().await.unwrap();
    while !scene.read("retention").await.contains("111000") {
        pass_time(&scene.client, 1).await;
    }

    // The znode of the old version remains, but it makes neither worker store its period again.
    let _newer = start(222).await;
    let before = scene.client.exists(&retention).await.unwrap();
    pass_time(&scene.client, 20).await;
    assert_eq!(scene.client.exists(&retention).await.unwrap(), before);
}

#[tokio::test]
async fn versions_that_start_on_a_full_server_keep_the_longest_of_their_periods() {
    let scene = Scene::start().await;
    let old = scene.start_app(version(999)).await;
    scene.reach_limit().await;
    let _shorter = scene.start_app(version(111)).await;
    let _longer = scene.start_app(version(222)).await;
    let retention = format!("{ROOT}/retention");
    let before = scene.client.exists(&retention).await.unwrap().unwrap();

    old.stop().await.unwrap();
    pass_time(&scene.client, 20).await;
    assert!(scene.read("retention").await.contains("222000"));
    let after = scene.client.exists(&retention).await.unwrap().unwrap();
    assert_eq!(after.version, before.version + 1, "another period was in force meanwhile");
}

#[tokio::test]
async fn aliases_that_a_full_server_has_refused_are_stored_once_it_has_room() {
    let scene = Scene::start().await;
    let _old = scene.start_app(version(999)).await;
    scene.reach_limit().await;
    let renamed =
        AppHost::new(ROOT).tasks(["draw", "render"]).aliases([("render".into(), "draw".into())]);
    let _new = scene.start_app(renamed.schedules([])).await;
    let aliases = format!("{ROOT}/aliases");
    assert_eq!(scene.client.exists(&aliases).await.unwrap(), None);

    scene.client.delete(BALLAST, -1).await.unwrap();
    while scene.client.exists(&aliases).await.unwrap().is_none() {
        pass_time(&scene.client, 1).await;
    }
}

/// Returns the version of an App that keeps its results for this many seconds.
fn version(seconds: u64) -> AppHost {
    AppHost::new(ROOT).tasks(["render"]).keep_results(Some(Duration::from_secs(seconds)))
}
