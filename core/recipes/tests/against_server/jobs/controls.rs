//! Tests of paused and limited tasks, and of `run_now`, against a real server.

use std::time::Duration;

use bytes::Bytes;
use pinfold_recipes::{JobId, TaskLimit, TaskOptions, TaskQueue, WorkerEvent};

use crate::fixture::{Fixture, MULTI, ServedQueue, connect, next_assignment};

const DAY: Duration = Duration::from_secs(86_400);
/// A name that is not a valid znode name.
const HOOK: &str = "web/hook.v2";
const FORMER_HOOK: &str = "hook";
const TASKS: &[&str] = &[HOOK, FORMER_HOOK, "mail"];

async fn submit(queue: &TaskQueue, name: &str) -> JobId {
    queue.submit_with(Bytes::new(), TaskOptions::new().name(name)).await.expect("submit")
}

async fn waits_for(queue: &TaskQueue, job: &JobId) -> String {
    queue.status(job).await.expect("get the status").expect("find the task").waits_for
}

impl ServedQueue {
    async fn limit(&self, limit: TaskLimit) {
        self.queue.limit_task(HOOK, limit).await.expect("set the limit");
    }

    /// Sets a limit that the hook shares with its former name.
    async fn share_limit(&self, limit: TaskLimit) {
        let names = [HOOK, FORMER_HOOK].map(String::from);
        self.queue.limit_tasks(&names, limit).await.expect("set the limit");
    }

    async fn complete(&self, job: &JobId) {
        self.worker.complete(job, Bytes::new()).await.expect("commit the result");
    }

    /// Asserts that `job` waits for `reason`. A later job of another task runs first, which
    /// shows that the master has passed over `job`.
    async fn assert_held(&self, job: &JobId, reason: &str) {
        let later = submit(&self.queue, "mail").await;
        self.expect_start(&later).await;
        self.complete(&later).await;
        assert_eq!(waits_for(&self.queue, job).await, format!("{HOOK} {reason}"));
    }
}

#[tokio::test]
async fn pause_survives_a_failover_and_spares_other_tasks() {
    let fixture = Fixture::start();
    let mut setup = ServedQueue::start(&fixture, TASKS).await;
    for _ in 0..2 {
        setup.queue.pause_task(HOOK).await.expect("pause");
    }
    let job = submit(&setup.queue, HOOK).await;
    setup.assert_held(&job, "is paused").await;
    setup.replace_master().await;
    setup.assert_held(&job, "is paused").await;
    let controls = setup.queue.task_controls().await.expect("list the controls");
    assert!(matches!(&controls[..], [(name, control)] if name == HOOK && control.is_paused()));
    for _ in 0..2 {
        setup.queue.resume_task(HOOK).await.expect("resume");
    }
    setup.expect_start(&job).await;
    assert_eq!(setup.queue.task_controls().await.expect("list the controls"), []);
}

#[tokio::test]
async fn limit_counts_running_jobs_and_applies_to_waiting_ones() {
    let fixture = Fixture::start();
    let mut setup = ServedQueue::start(&fixture, TASKS).await;
    let running = submit(&setup.queue, HOOK).await;
    setup.expect_start(&running).await;
    setup.queue.pause_task(HOOK).await.expect("pause");
    let [first, second] = [submit(&setup.queue, HOOK).await, submit(&setup.queue, HOOK).await];
    setup.limit(TaskLimit::new().max_running(1)).await;
    setup.queue.resume_task(HOOK).await.expect("resume");
    setup.assert_held(&first, "has reached its limit of 1 running").await;
    setup.replace_master().await;
    setup.assert_held(&first, "has reached its limit of 1 running").await;
    setup.complete(&running).await;
    setup.expect_start(&first).await;
    setup.assert_held(&second, "has reached its limit of 1 running").await;
    setup.limit(TaskLimit::new()).await;
    setup.expect_start(&second).await;
}

#[tokio::test]
async fn rate_counts_the_starts_under_an_earlier_master() {
    let fixture = Fixture::start();
    let mut setup = ServedQueue::start(&fixture, TASKS).await;
    setup.limit(TaskLimit::new().max_starts(2, DAY)).await;
    for _ in 0..2 {
        let job = submit(&setup.queue, HOOK).await;
        setup.expect_start(&job).await;
        setup.complete(&job).await;
        setup.replace_master().await;
    }
    let third = submit(&setup.queue, HOOK).await;
    setup.assert_held(&third, "has reached its limit of 2 starts per 86400000 ms").await;
    setup.limit(TaskLimit::new().max_starts(5, DAY)).await;
    setup.expect_start(&third).await;
}

#[tokio::test]
async fn tasks_that_share_a_limit_count_together() {
    let fixture = Fixture::start();
    let mut setup = ServedQueue::start(&fixture, TASKS).await;
    setup.share_limit(TaskLimit::new().max_running(1).max_starts(2, DAY)).await;
    let former = submit(&setup.queue, FORMER_HOOK).await;
    setup.expect_start(&former).await;
    let [first, second] = [submit(&setup.queue, HOOK).await, submit(&setup.queue, HOOK).await];
    let reason = "has reached its limit of 1 running and 2 starts per 86400000 ms";
    setup.assert_held(&first, reason).await;
    setup.replace_master().await;
    setup.assert_held(&first, reason).await;
    setup.complete(&former).await;
    setup.expect_start(&first).await;
    setup.complete(&first).await;
    setup.assert_held(&second, reason).await;
    setup.share_limit(TaskLimit::new()).await;
    setup.expect_start(&second).await;
    assert_eq!(setup.queue.task_controls().await.expect("list the controls"), []);
}

#[tokio::test]
async fn cancelled_handler_counts_towards_the_limit_of_its_task() {
    assert_cancelled_handler_counts(HOOK).await;
}

#[tokio::test]
async fn cancelled_handler_counts_towards_a_shared_limit() {
    assert_cancelled_handler_counts(FORMER_HOOK).await;
}

/// Asserts that a cancelled handler of `task` holds up the hook until it has returned.
async fn assert_cancelled_handler_counts(task: &str) {
    let fixture = Fixture::start();
    let mut setup = ServedQueue::start(&fixture, TASKS).await;
    let cancelled = submit(&setup.queue, task).await;
    let Some(WorkerEvent::Assigned(handler)) = setup.worker.host().next_offer().await else {
        panic!("expected an assignment");
    };
    setup.worker.host().begin(&handler).await.expect("start the handler");
    assert!(setup.queue.cancel(&cancelled, "").await.expect("cancel"));
    let registration = format!("{}/workers/w", setup.root);
    loop {
        let (data, _, mut watch) = setup.client.get_watch(&registration).await.expect("read");
        if String::from_utf8_lossy(&data).contains("lingering") {
            break;
        }
        watch.next().await;
    }
    let limit = TaskLimit::new().max_running(1);
    match task {
        HOOK => setup.limit(limit).await,
        _ => setup.share_limit(limit).await,
    }
    setup.replace_master().await;
    let job = submit(&setup.queue, HOOK).await;
    let later = submit(&setup.queue, "mail").await;
    let next_offer = async || loop {
        if let Some(WorkerEvent::Assigned(offer)) = setup.worker.host().next_offer().await {
            setup.worker.host().begin(&offer).await.expect("start the handler");
            return offer.task;
        }
    };
    assert_eq!(next_offer().await, later);
    assert!(waits_for(&setup.queue, &job).await.contains("limit of 1 running"));
    setup.worker.host().free_slot(&handler);
    assert_eq!(next_offer().await, job);
}

#[tokio::test]
async fn paused_or_limited_task_is_not_claimed() {
    let fixture = Fixture::start();
    let queue = TaskQueue::new(fixture.client().await, &fixture.root("functions"));
    let abilities = [format!("{HOOK}()"), "mail()".to_owned()];
    let expect_claim = async |job: JobId| {
        let claim = queue.claim_able("w", &abilities).await.expect("claim a task");
        assert_eq!(claim.job, job);
        claim.complete(Bytes::new()).await.expect("commit the result");
    };
    expect_claim(submit(&queue, HOOK).await).await;
    queue.pause_task(HOOK).await.expect("pause");
    let job = submit(&queue, HOOK).await;
    expect_claim(submit(&queue, "mail").await).await;
    queue.limit_task(HOOK, TaskLimit::new().max_running(9)).await.expect("set a limit");
    queue.resume_task(HOOK).await.expect("resume");
    expect_claim(submit(&queue, "mail").await).await;
    queue.limit_task(HOOK, TaskLimit::new()).await.expect("remove the limit");
    expect_claim(job).await;
}

#[tokio::test]
async fn invalid_name_or_limit_is_rejected() {
    let fixture = Fixture::start();
    let queue = TaskQueue::new(fixture.client().await, &fixture.root("functions"));
    let no_period = TaskLimit::new().max_starts(1, Duration::ZERO);
    for (outcome, expected) in [
        (queue.pause_task("").await, "name has 0 bytes"),
        (queue.resume_task(&"a".repeat(256)).await, "name has 256 bytes"),
        (queue.limit_task(HOOK, no_period).await, "no period is set"),
    ] {
        let error = outcome.expect_err("invalid arguments");
        assert!(error.message().contains(expected), "{error}");
    }
}

#[tokio::test]
async fn run_now_ends_a_delay_and_a_backoff_even_if_its_reply_is_lost() {
    let fixture = Fixture::start();
    let setup = ServedQueue::start(&fixture, TASKS).await;
    let proxy = fixture.proxy();
    let options = TaskOptions::new().name(HOOK).delay(DAY).initial_backoff(DAY).max_backoff(DAY);
    let job = setup.queue.submit_with(Bytes::new(), options).await.expect("submit");
    let operator = TaskQueue::new(connect(proxy.address()).await, &setup.root);
    assert!(operator.run_now(&job).await.expect("end the delay"));
    setup.expect_start(&job).await;
    assert!(!operator.run_now(&job).await.expect("skip a running task"));
    setup.worker.fail(&job, "broken").await.expect("fail the attempt");
    proxy.cut_after(MULTI);
    assert!(operator.run_now(&job).await.expect("end the backoff"));
    assert!(proxy.was_cut());
    assert_eq!(next_assignment(&setup.worker).await.attempt, 2);
}
