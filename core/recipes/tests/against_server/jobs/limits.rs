//! Tests of limits by key against a real server.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use pinfold_recipes::{
    Assignment, Failure, JobId, KeyLimit, Place, ScheduleDefinition, Schedules, TaskOptions,
    TaskQueue, Worker, WorkerEvent,
};
use tokio::time::Instant;

use crate::fixture::{
    Fixture, MULTI, ServedQueue, all_results, connect, next_assignment, start_master, start_worker,
    wait_until_elected,
};

const DAY_MS: u64 = 86_400_000;

fn running(key: &str, max_running: u32) -> TaskOptions {
    let limit = KeyLimit { key: key.to_owned(), max_running, ..KeyLimit::default() };
    TaskOptions::new().initial_backoff(Duration::ZERO).limit(limit)
}

fn rate(key: &str, max_starts: u32, period_ms: u64) -> TaskOptions {
    let limit = KeyLimit { key: key.to_owned(), max_running: 0, max_starts, period_ms };
    TaskOptions::new().limit(limit)
}

impl ServedQueue {
    async fn submit(&self, count: usize, options: &TaskOptions) -> Vec<JobId> {
        let batch = vec![(Bytes::new(), options.clone()); count];
        self.queue.submit_batch_with(batch).await.expect("submit")
    }

    /// Asserts that `job` waits for its limit. A later job without a limit runs first, which
    /// shows that the master has passed over `job`.
    async fn assert_limited(&self, job: &JobId) {
        let later = self.submit(1, &TaskOptions::new()).await.remove(0);
        assert_eq!(next_assignment(&self.worker).await.task, later);
        self.worker.complete(&later, Bytes::new()).await.expect("commit the result");
        let status = self.queue.status(job).await.expect("get the status").expect("find the task");
        assert_eq!(status.state, Place::Waiting);
        assert!(status.waits_for.starts_with("the job waits for its limit"), "{status:?}");
    }
}

#[tokio::test]
async fn running_jobs_stay_within_their_limit_through_a_failover() {
    let fixture = Fixture::start();
    let mut setup = ServedQueue::start(&fixture, &[]).await;
    let jobs = setup.submit(4, &running("acme", 2)).await;
    setup.expect_start(&jobs[0]).await;
    setup.expect_start(&jobs[1]).await;
    setup.assert_limited(&jobs[2]).await;
    setup.replace_master().await;
    setup.assert_limited(&jobs[2]).await;
    setup.worker.complete(&jobs[0], Bytes::new()).await.expect("commit the result");
    setup.expect_start(&jobs[2]).await;
    setup.assert_limited(&jobs[3]).await;
}

#[tokio::test]
async fn new_master_counts_the_starts_of_forgotten_jobs() {
    let fixture = Fixture::start();
    let mut setup = ServedQueue::start(&fixture, &[]).await;
    let options = rate("api/\u{1f600}", 2, DAY_MS);
    for _ in 0..2 {
        let job = setup.submit(1, &options).await.remove(0);
        setup.expect_start(&job).await;
        setup.worker.complete(&job, Bytes::new()).await.expect("commit the result");
        assert!(setup.queue.forget(&job).await.expect("forget"));
        setup.replace_master().await;
    }
    let third = setup.submit(1, &options).await.remove(0);
    setup.assert_limited(&third).await;
}

#[tokio::test]
async fn starts_keep_their_rate_when_a_reply_is_lost() {
    let fixture = Fixture::start();
    let client = fixture.client().await;
    let root = fixture.root("limits");
    let proxy = fixture.proxy();
    let master = start_master(&connect(proxy.address()).await, &root, "m").await;
    wait_until_elected(&master).await;
    let worker = start_worker(&client, &root, "w", 8).await;
    let queue = TaskQueue::new(client.clone(), &root);
    let starts = Arc::new(Mutex::new(Vec::new()));
    let period = Duration::from_millis(200);
    let log = Arc::clone(&starts);
    let handler = move |job: Assignment| {
        log.lock().expect("lock").push(Instant::now());
        async { Ok(job.payload) }
    };
    let began = Instant::now();
    let run = async {
        let batch = vec![(Bytes::new(), rate("api", 2, 200)); 8];
        let jobs = queue.submit_batch_with(batch).await.expect("submit");
        queue.result(&jobs[0]).await.expect("get the result");
        proxy.cut_after(MULTI);
        all_results(&queue, &jobs).await;
    };
    tokio::select! {
        () = worker.serve(handler) => panic!("the worker stopped"),
        () = run => {}
    }
    // A busy machine can delay any handler, but cannot make one start early.
    for (index, start) in (0..).zip(starts.lock().expect("lock").iter()) {
        assert!(*start - began >= period * (index / 2), "start {index} came too early");
    }
    let parent = format!("{root}/limits");
    loop {
        let (windows, _, mut watch) = client.get_children_watch(&parent).await.expect("list");
        if windows.is_empty() {
            break;
        }
        watch.next().await;
    }
    assert!(proxy.was_cut());
}

#[tokio::test]
async fn retries_replays_and_schedules_keep_the_limit() {
    let fixture = Fixture::start();
    let setup = ServedQueue::start(&fixture, &[]).await;
    let options = running("acme", 1);
    let worker = &setup.worker;
    let jobs = setup.submit(2, &options).await;
    setup.expect_start(&jobs[0]).await;
    worker.fail(&jobs[0], Failure::fatal("broken")).await.expect("fail the task");
    setup.expect_start(&jobs[1]).await;
    let replayed = setup.queue.replay(&jobs[0]).await.expect("replay");
    setup.assert_limited(&replayed).await;
    // The retry and the replayed job compete for the slot.
    worker.fail(&jobs[1], "try again").await.expect("fail the attempt");
    let next = next_assignment(worker).await.task;
    setup.assert_limited(if next == replayed { &jobs[1] } else { &replayed }).await;

    let schedules = Schedules::new(setup.client.clone(), &setup.root);
    let daily = ScheduleDefinition::every("daily", Duration::from_millis(DAY_MS)).options(options);
    schedules.add(&daily).await.expect("add a schedule");
    assert_eq!(schedules.list().await.expect("list")[0].schedule, daily);
    setup.assert_limited(&schedules.run("daily").await.expect("run the schedule")).await;
}

#[tokio::test]
async fn cancelled_job_counts_until_its_handler_returns() {
    let fixture = Fixture::start();
    let mut setup = ServedQueue::start(&fixture, &[]).await;
    let jobs = setup.submit(2, &running("acme", 1)).await;
    let handler = start_next_offer(&setup.worker).await;
    assert!(setup.queue.cancel(&jobs[0], "").await.expect("cancel"));
    let registration = format!("{}/workers/w", setup.root);
    loop {
        let (data, _, mut watch) = setup.client.get_watch(&registration).await.expect("read");
        if String::from_utf8_lossy(&data).contains("acme") {
            break;
        }
        watch.next().await;
    }
    // A new master knows of the handler only from the worker's registration.
    setup.replace_master().await;
    let later = setup.submit(1, &TaskOptions::new()).await.remove(0);
    assert_eq!(start_next_offer(&setup.worker).await.task, later);
    let status = setup.queue.status(&jobs[1]).await.expect("get the status").expect("find it");
    let reason = "the job waits for its limit of 1 running for key \"acme\"; a cancelled handler \
                  has not returned on worker w";
    assert_eq!(status.waits_for, reason);
    setup.worker.host().free_slot(&handler);
    assert_eq!(start_next_offer(&setup.worker).await.task, jobs[1]);
}

/// Starts a job whose slot, unlike with `Worker::next`, stays taken after a revocation.
async fn start_next_offer(worker: &Worker) -> Assignment {
    loop {
        let event = worker.host().next_offer().await.expect("the worker stopped");
        if let WorkerEvent::Assigned(offer) = event
            && worker.host().begin(&offer).await.is_ok()
        {
            return offer;
        }
    }
}

#[tokio::test]
async fn offer_that_a_worker_returns_uses_no_start() {
    let fixture = Fixture::start();
    let setup = ServedQueue::start(&fixture, &[]).await;
    let job = setup.submit(1, &rate("api", 1, DAY_MS)).await.remove(0);
    let Some(WorkerEvent::Assigned(offer)) = setup.worker.host().next_offer().await else {
        panic!("expected an offer");
    };
    setup.worker.host().free_slot(&offer);
    assert_eq!(start_next_offer(&setup.worker).await.task, job);
}

#[tokio::test]
async fn limited_job_is_not_claimed_without_a_master() {
    let fixture = Fixture::start();
    let queue = TaskQueue::new(fixture.client().await, &fixture.root("limits"));
    let limited = queue.submit_with(Bytes::new(), running("acme", 1)).await.expect("submit");
    let plain = queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    let claim = queue.claim("w").await.expect("claim a task");
    assert_eq!(claim.job, plain);
    let status = queue.status(&limited).await.expect("get the status").expect("find the task");
    assert!(status.waits_for.contains("no master is running"), "{status:?}");
}

#[tokio::test]
async fn limit_without_a_key_uses_the_name_of_the_job() {
    let fixture = Fixture::start();
    let client = fixture.client().await;
    let root = fixture.root("limits");
    let queue = TaskQueue::new(client.clone(), &root);
    let error = queue.submit_with(Bytes::new(), running("", 1)).await.expect_err("there is no key");
    assert_eq!(error.name(), "INVALID_ARGUMENT");
    let named = running("", 1).name("resize");
    let job = queue.submit_with(Bytes::new(), named).await.expect("submit");
    let (data, _) = client.get(&format!("{root}/tasks/{job}")).await.expect("read the task");
    let needs = r#""needs":["limit:{\"key\":\"resize\",\"max_running\":1}","resize()"]"#;
    assert!(String::from_utf8_lossy(&data).contains(needs), "{data:?}");
}
