//! Tests of ordinary assignments, which run before their start is recorded.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use pinfold_client::{Acl, Client, CreateMode};
use pinfold_recipes::{JobId, Master, TaskOptions, TaskQueue, Worker, WorkerEvent};
use pinfold_testkit::relay::Relay;

use crate::fixture::{
    Fixture, connect, connect_with_short_session, next_assignment, start_master, start_worker,
};

/// A queue whose only worker is connected through a relay.
struct Scene {
    fixture: Fixture,
    root: String,
    client: Client,
    queue: TaskQueue,
    relay: Relay,
    _master: Master,
}

impl Scene {
    async fn start() -> Scene {
        let fixture = Fixture::start();
        let root = fixture.root("app");
        let client = fixture.client().await;
        let relay = fixture.proxy();
        let queue = TaskQueue::new(client.clone(), &root);
        let _master = start_master(&client, &root, "m").await;
        Scene { fixture, root, client, queue, relay, _master }
    }

    /// Submits a job, and waits until `worker` has been assigned it.
    async fn assign(&self, worker: &str, options: TaskOptions) -> JobId {
        let job = self.queue.submit_with(Bytes::new(), options).await.expect("submit");
        let path = format!("{}/assign/{worker}/{job}", self.root);
        let (stat, mut watch) = self.client.exists_watch(&path).await.expect("watch");
        if stat.is_none() {
            watch.next().await;
        }
        job
    }

    async fn successor(&self) -> Worker {
        start_worker(&self.fixture.client().await, &self.root, "successor", 1).await
    }
}

#[tokio::test]
async fn unrecorded_run_uses_no_attempt_but_the_next_one_does() {
    let scene = Scene::start().await;
    let session = connect_with_short_session(scene.relay.address()).await;
    let first = start_worker(&session, &scene.root, "first", 1).await;
    let job = scene.assign("first", TaskOptions::new()).await;
    assert_eq!(next_assignment(&first).await.task, job);
    // The worker runs on this thread, so it cannot have written the start record yet.
    scene.relay.silence();

    // The next assignment is an offer, so its start is durable as soon as the handler runs.
    let session = scene.fixture.client().await;
    let second = start_worker(&session, &scene.root, "second", 1).await;
    assert_eq!(next_assignment(&second).await.attempt, 1);
    session.close().await.expect("close");
    assert_eq!(next_assignment(&scene.successor().await).await.attempt, 2);
}

#[tokio::test]
async fn only_attempt_and_debounced_job_wait_for_their_start_record() {
    let scene = Scene::start().await;
    for (id, options) in [
        ("a", TaskOptions::new().max_attempts(1)),
        ("b", TaskOptions::new().key("k").replace(true)),
    ] {
        let worker = start_worker(&scene.client, &scene.root, id, 1).await;
        scene.assign(id, options).await;
        let job = next_assignment(&worker).await;
        let (record, _) =
            scene.client.get(&format!("{}/assign/{id}", scene.root)).await.expect("read");
        assert!(String::from_utf8_lossy(&record).contains(&job.token.to_string()));
        worker.stop().await.expect("stop");
        scene.queue.cancel(&job.task, "").await.expect("cancel");
    }
}

#[tokio::test]
async fn worker_whose_write_is_unanswered_runs_nothing_more() {
    let scene = Scene::start().await;
    let worker = start_worker(&connect(scene.relay.address()).await, &scene.root, "w", 3).await;
    let mut jobs = Vec::new();
    for _ in 0..3 {
        jobs.push(scene.assign("w", TaskOptions::new()).await);
    }
    assert_eq!(next_assignment(&worker).await.task, jobs[0]);
    scene.relay.lose_requests();
    let commit = worker.complete(&jobs[0], Bytes::new());
    // No event marks the end of the 100 ms for which a worker may wait for a reply.
    let wait = tokio::time::timeout(Duration::from_millis(200), commit).await;
    assert!(wait.is_err() && worker.next().now_or_never().is_none());

    scene.relay.open();
    scene.relay.cut();
    assert_eq!(next_assignment(&worker).await.task, jobs[1]);
}

#[tokio::test]
async fn job_that_waits_in_one_process_leaves_the_slot_of_another_free() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let worker = start_worker(&client, &root, "w", 2).await;
    worker.host().set_queue_room(8);
    let mut offers = Vec::new();
    for (number, kind) in ["ordinary", "ordinary", "offer"].into_iter().enumerate() {
        let path = format!("{root}/assign/w/t-{number:010}");
        let record = format!("{{\"attempt\":1,\"turn\":1,\"{kind}\":true}}\n");
        client
            .create(&path, record, CreateMode::Persistent, &Acl::open_unsafe())
            .await
            .expect("assign");
        let Some(WorkerEvent::Assigned(offer)) = worker.host().next_offer().await else {
            panic!("no offer")
        };
        assert_eq!(worker.host().dispatch(&offer), kind == "ordinary");
        offers.push(offer);
        worker.host().confirm_call(&offers[0]);
    }
}
