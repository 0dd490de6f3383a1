//! Tests that a job of an App keeps its place until its handler has ended.
//!
//! The test is the host, so a handler runs until the test frees its slot. To show that a job is
//! held back, a test submits a later one and expects that one to start first.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Client, ErrorCode, ErrorKind};
use pinfold_recipes::internal::inspect::{JobSelection, JobState};
use pinfold_recipes::internal::{AppHost, AppWorker, HostHandle};
use pinfold_recipes::{
    Assignment, Cause, JobId, KeyLimit, KeyUntil, Master, Overlap, Place, PurgeOptions,
    ScheduleDefinition, TaskLimit, TaskOptions, TaskQueue, WorkerEvent,
};

use crate::fixture::{
    Fixture, MULTI, advance_clock, children, connect, connect_with_long_session, start_master,
    wait_for_start_record, wait_until_elected,
};

/// A queue with a master, and with an App's worker that has a session of its own.
struct Stage {
    fixture: Fixture,
    client: Client,
    root: String,
    queue: TaskQueue,
    _master: Master,
    worker_client: Client,
    worker: AppWorker,
}

fn job() -> TaskOptions {
    TaskOptions::new().name("job")
}

fn keyed() -> TaskOptions {
    job().key("k").key_until(KeyUntil::Finished)
}

fn limited(max_running: u32) -> TaskOptions {
    job().limit(KeyLimit { key: "k".to_owned(), max_running, ..KeyLimit::default() })
}

impl Stage {
    async fn start() -> Stage {
        Stage::with(Vec::new(), false).await
    }

    async fn with(schedules: Vec<ScheduleDefinition>, is_supervised: bool) -> Stage {
        let fixture = Fixture::start();
        let client = connect_with_long_session(&fixture.hosts).await;
        let root = fixture.root("app");
        let master = start_master(&client, &root, "m").await;
        wait_until_elected(&master).await;
        let app = AppHost::new(&root).tasks(["job", "other", "alert"]).schedules(schedules);
        let builder = app.worker().id("w").capacity(2);
        let builder = if is_supervised { builder.supervised() } else { builder };
        let worker_client = connect_with_long_session(&fixture.hosts).await;
        let worker = builder.start(&worker_client).await.unwrap();
        let queue = TaskQueue::new(client.clone(), &root);
        Stage { fixture, client, root, queue, _master: master, worker_client, worker }
    }

    async fn wait_for_registration(&self, field: &str) {
        let path = format!("{}/workers/w", self.root);
        loop {
            let (data, _, mut watch) = self.client.get_watch(&path).await.unwrap();
            if String::from_utf8_lossy(&data).contains(field) {
                return;
            }
            watch.next().await;
        }
    }

    fn host(&self) -> &HostHandle {
        self.worker.worker().host()
    }

    async fn submit(&self, options: TaskOptions) -> JobId {
        self.queue.submit_with(Bytes::new(), options).await.unwrap()
    }

    async fn next_start(&self) -> Assignment {
        let event = self.host().next_offer().await;
        let Some(WorkerEvent::Assigned(offer)) = event else { panic!("{event:?}") };
        self.host().begin(&offer).await.unwrap();
        offer
    }

    async fn run(&self, options: TaskOptions) -> Assignment {
        let job = self.submit(options).await;
        let running = self.next_start().await;
        assert_eq!(running.task, job);
        running
    }

    /// Starts a job and cancels it. Its handler keeps running.
    async fn cancelled(&self, options: TaskOptions) -> Assignment {
        let running = self.run(options).await;
        assert!(self.queue.cancel(&running.task, "obsolete").await.unwrap());
        assert_eq!(self.revocation(&running).await, "obsolete");
        running
    }

    async fn revocation(&self, running: &Assignment) -> String {
        match self.host().next_offer().await {
            Some(WorkerEvent::Revoked { token, cause: Cause::Cancelled, reason, .. })
                if token == running.token =>
            {
                reason
            }
            event => panic!("{event:?}"),
        }
    }

    /// Checks that no earlier job starts, once the delays that follow a revocation have passed.
    async fn expect_no_start(&self) {
        advance_clock(Duration::from_secs(3)).await;
        let probe = self.run(TaskOptions::new().name("other")).await;
        self.worker.worker().complete(&probe, Bytes::new()).await.unwrap();
    }

    async fn state(&self, job: &JobId) -> Option<Place> {
        self.queue.status(job).await.unwrap().map(|status| status.state)
    }

    async fn wait_until_released(&self, job: &JobId) {
        let path = format!("{}/assign/w/{job}", self.root);
        while let (Some(_), mut watch) = self.client.exists_watch(&path).await.unwrap() {
            watch.next().await;
        }
    }

    async fn names(&self, parent: &str) -> Vec<String> {
        children(&self.client, &format!("{}/{parent}", self.root)).await
    }
}

#[tokio::test]
async fn callers_see_a_cancellation_before_the_handler_has_ended() {
    let stage = Stage::start().await;
    let running = stage.run(job().max_attempts(7)).await;
    let job = &running.task;
    let queue = &stage.queue;
    stage.host().progress(&running, b"half").await.unwrap();
    assert!(queue.cancel(job, "obsolete").await.unwrap());
    assert!(!queue.cancel(job, "again").await.unwrap());
    for queue in [queue.clone(), TaskQueue::new(stage.fixture.client().await, &stage.root)] {
        let (finished, cause) = queue.result_with_cause(job).await.unwrap();
        assert_eq!((finished.result, cause), (Err("obsolete".into()), Some(Cause::Cancelled)));
    }
    assert_eq!(stage.state(job).await, Some(Place::Dead));
    assert_eq!(queue.last_progress(job).await.unwrap(), None);
    let selected = queue.select_jobs(&JobSelection::new([JobState::Cancelled])).await.unwrap();
    assert_eq!(selected, std::slice::from_ref(job));
    let pending = queue.dead_letter(job).await.unwrap().unwrap();
    assert_eq!((pending.options.get_max_attempts(), stage.names("dead").await.len()), (Some(7), 0));

    // The handler has not noticed, and its result is discarded.
    let error = stage.worker.worker().complete(&running, Bytes::new()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ClaimLost);
    stage.wait_until_released(job).await;
    let stored = queue.dead_letters(None, 2).await.unwrap();
    let summary: Vec<_> =
        stored.iter().map(|letter| (letter.cause, &letter.reason, &letter.options)).collect();
    assert_eq!(summary, [(Cause::Cancelled, &pending.reason, &pending.options)]);
}

#[tokio::test]
async fn retry_and_on_failure_wait_for_the_cancelled_handler() {
    let stage = Stage::start().await;
    let running = stage.cancelled(job().on_failure("alert")).await;
    assert!(stage.queue.retry(&running.task).await.unwrap());
    assert!(!stage.queue.retry(&running.task).await.unwrap());
    let status = stage.queue.status(&running.task).await.unwrap().unwrap();
    assert_eq!(status.state, Place::Waiting);
    assert!(status.waits_for.ends_with("cancelled handler to return on worker w"), "{status:?}");
    stage.expect_no_start().await;

    stage.host().free_slot(&running);
    let mut started = [stage.next_start().await, stage.next_start().await];
    started.sort_by(|left, right| left.name.cmp(&right.name));
    assert_eq!(started[0].name, "alert");
    assert_eq!((&started[1].task, started[1].attempt), (&running.task, 1));
}

#[tokio::test]
async fn retried_job_can_be_cancelled_again_before_its_handler_has_ended() {
    let stage = Stage::start().await;
    let running = stage.cancelled(job()).await;
    assert_eq!(stage.queue.replay(&running.task).await.unwrap(), running.task);
    assert!(stage.queue.cancel(&running.task, "for good").await.unwrap());
    stage.host().free_slot(&running);
    stage.wait_until_released(&running.task).await;
    assert_eq!(stage.queue.result(&running.task).await.unwrap().result, Err("for good".into()));
}

#[tokio::test]
async fn cancel_and_retry_survive_a_lost_reply() {
    let stage = Stage::start().await;
    let running = stage.run(job()).await;
    let relay = stage.fixture.proxy();
    let queue = TaskQueue::new(connect(relay.address()).await, &stage.root);
    relay.cut_after(MULTI);
    assert!(queue.cancel(&running.task, "obsolete").await.unwrap());
    assert!(relay.was_cut());
    relay.cut_after(MULTI);
    assert!(queue.retry(&running.task).await.unwrap());
    assert_eq!(stage.state(&running.task).await, Some(Place::Waiting));
}

#[tokio::test]
async fn cancelled_handler_takes_exactly_one_place_of_its_limit_and_its_worker() {
    let stage = Stage::start().await;
    let running = stage.cancelled(limited(1)).await;
    stage.wait_for_registration("lingering").await;
    let next = stage.submit(limited(1)).await;
    stage.expect_no_start().await;
    let status = stage.queue.status(&next).await.unwrap().unwrap();
    assert!(status.waits_for.ends_with("has not returned on worker w"), "{status:?}");
    assert!(stage.queue.cancel(&next, "").await.unwrap());
    let beside = stage.run(limited(2)).await;
    stage.worker.worker().complete(&beside, Bytes::new()).await.unwrap();

    let next = stage.submit(limited(1)).await;
    stage.host().free_slot(&running);
    assert_eq!(stage.next_start().await.task, next);
}

#[tokio::test]
async fn next_job_of_a_key_is_created_at_once_and_starts_after_the_handler() {
    let stage = Stage::start().await;
    let running = stage.cancelled(keyed()).await;
    let second = stage.submit(keyed()).await;
    assert_ne!(second, running.task);
    assert!(!stage.queue.retry(&running.task).await.unwrap());
    assert!(stage.queue.cancel(&second, "").await.unwrap());

    // The key waits for that handler, whatever happens to its later jobs.
    let third = stage.submit(keyed()).await;
    assert!(stage.queue.cancel(&third, "").await.unwrap());
    assert!(!stage.queue.retry(&second).await.unwrap());
    assert!(stage.queue.forget(&third).await.unwrap());
    stage.submit(keyed()).await;
    assert_eq!(stage.queue.purge(&PurgeOptions::new()).await.unwrap(), 1);
    let last = stage.submit(keyed()).await;
    assert_eq!(stage.submit(keyed().replace(true)).await, last);
    let status = stage.queue.status(&last).await.unwrap().unwrap();
    assert!(status.waits_for.contains(running.task.as_str()), "{status:?}");
    assert!(status.waits_for.ends_with("on worker w"), "{status:?}");
    stage.expect_no_start().await;
    stage.host().free_slot(&running);
    assert_eq!(stage.next_start().await.task, last);
}

#[tokio::test]
async fn purged_job_disappears_at_once_and_keeps_its_limit() {
    let stage = Stage::start().await;
    let running = stage.run(limited(1).key("k").on_failure("alert")).await;
    let assigned = PurgeOptions::new().states([Place::Assigned]);
    assert_eq!(stage.queue.purge(&assigned).await.unwrap(), 1);
    assert_eq!(stage.queue.purge(&assigned).await.unwrap(), 0);
    stage.revocation(&running).await;
    assert_eq!(stage.state(&running.task).await, None);
    assert!(stage.queue.result(&running.task).await.unwrap_err().is(ErrorCode::NoNode));
    let next = stage.submit(limited(1)).await;
    stage.expect_no_start().await;

    stage.host().free_slot(&running);
    assert_eq!(stage.next_start().await.task, next);
    for parent in ["keys", "dead", "tasks"] {
        assert_eq!(stage.names(parent).await, [""; 0], "{parent}");
    }
}

#[tokio::test]
async fn forgotten_job_frees_its_key_and_still_submits_on_failure() {
    let stage = Stage::start().await;
    let running = stage.cancelled(job().key("k").on_failure("alert")).await;
    assert!(stage.queue.forget(&running.task).await.unwrap());
    assert!(!stage.queue.forget(&running.task).await.unwrap());
    let dependent = stage.queue.submit_with("0".into(), job().after([&running.task])).await;
    assert_eq!(dependent.unwrap_err().kind(), ErrorKind::InvalidArgument);
    assert_ne!(stage.submit(job().key("k")).await, running.task);
    stage.expect_no_start().await;
    stage.host().free_slot(&running);
    let mut started = [stage.next_start().await.name, stage.next_start().await.name];
    started.sort();
    assert_eq!(started, ["alert", "job"]);
    assert_eq!((stage.names("dead").await.len(), stage.names("keys").await.len()), (0, 1));
}

#[tokio::test]
async fn master_writes_the_outcome_when_the_session_ends() {
    let stage = Stage::start().await;
    let stays = stage.cancelled(job()).await;
    let returns = stage.cancelled(job()).await;
    assert!(stage.queue.retry(&returns.task).await.unwrap());
    stage.worker_client.close().await.unwrap();
    stage.wait_until_released(&stays.task).await;
    stage.wait_until_released(&returns.task).await;
    let letter = stage.queue.dead_letter(&stays.task).await.unwrap().unwrap();
    assert_eq!((letter.cause, &*letter.reason), (Cause::Cancelled, "obsolete"));
    assert_eq!(stage.names("tasks").await, [returns.task.as_str()]);
}

#[tokio::test]
async fn master_leaves_a_missed_time_limit_to_a_supervisor() {
    for is_supervised in [true, false] {
        let stage = Stage::with(Vec::new(), is_supervised).await;
        let running = stage.run(job().start_to_close(Duration::from_secs(1))).await;
        wait_for_start_record(&stage.client, &stage.root, "w").await;
        if is_supervised {
            for _ in 0..4 {
                stage.expect_no_start().await;
            }
            assert!(stage.host().holds(&running));
        } else {
            let event = stage.host().next_offer().await;
            assert!(matches!(event, Some(WorkerEvent::Revoked { cause: Cause::Deadline, .. })));
        }
    }
}

#[tokio::test]
async fn last_attempt_outlasts_an_outage_only_if_nothing_can_start_in_its_place() {
    let stage = Stage::start().await;
    let may_continue = async |options: TaskOptions| {
        let running = stage.run(options.max_attempts(1)).await;
        let terms = stage.host().terms(&running).unwrap();
        stage.worker.worker().complete(&running, Bytes::new()).await.unwrap();
        terms.may_run_through_outage
    };
    assert!(may_continue(job()).await);
    assert!(may_continue(job().key("kept")).await);
    assert!(may_continue(job().key("free").key_until(KeyUntil::Started)).await);
    assert!(!may_continue(keyed()).await);
    assert!(!may_continue(limited(1)).await);
    stage.queue.limit_task("job", TaskLimit::new().max_running(1)).await.unwrap();
    assert!(!may_continue(job()).await);

    for (overlap, may_continue) in [(Overlap::Allow, true), (Overlap::Skip, false)] {
        let schedule = ScheduleDefinition::every("job", Duration::from_millis(200));
        let schedule = schedule.options(job().max_attempts(1)).overlap(overlap);
        let stage = Stage::with(vec![schedule], false).await;
        let terms = stage.host().terms(&stage.next_start().await).unwrap();
        assert_eq!(terms.may_run_through_outage, may_continue);
    }
}

#[tokio::test]
async fn failure_reason_warns_of_a_handler_that_may_outlast_its_session() {
    let stage = Stage::start().await;
    let continues = stage.run(job().max_attempts(1)).await;
    let stops = stage.run(keyed().max_attempts(1)).await;
    stage.worker_client.close().await.unwrap();
    for (running, warns) in [(continues, true), (stops, false)] {
        let reason = stage.queue.result(&running.task).await.unwrap().result.unwrap_err();
        assert_eq!(reason.contains("may still be running"), warns, "{reason}");
    }
}
