//! Tests that retries repeat no finished work, and of the retention that they rely on.

use std::slice::from_ref;
use std::time::Duration;

use pinfold_client::ErrorKind;
use pinfold_recipes::{
    Failure, JobId, KeyLimit, KeyUntil, MasterOptions, Overlap, PurgeOptions, RetryOutcome,
    ScheduleDefinition, Schedules, WorkerEvent,
};

use super::{Flow, plain, stuck};
use crate::fixture::next_assignment;

const MOMENT: Duration = Duration::from_millis(1);

/// A job that has returned the output of `total`, which gathers `parts`.
struct FanOut {
    parent: JobId,
    parts: [JobId; 3],
    total: JobId,
}

impl Flow {
    /// Runs a fan-out whose first part succeeds, and whose other parts fail.
    async fn failed_fan_out(&self) -> FanOut {
        let parent = self.submit(plain()).await;
        let running = self.expect(&parent).await;
        let parts = [(); 3].map(|()| ("0".into(), plain())).into();
        let parts = self.queue.submit_batch_with(parts).await.expect("submit");
        let total = self.gather(&parts, plain()).await;
        self.forward(running, &total).await;
        self.complete(&parts[0], "0").await;
        self.fail(&parts[1], "broken").await;
        self.reason(&parent).await;
        self.fail(&parts[2], "broken").await;
        FanOut { parent, parts: parts.try_into().expect("three parts"), total }
    }

    /// Completes the repaired parts and their total. No other handler may run.
    async fn finish(&self, FanOut { parent, parts, total }: &FanOut) {
        self.complete(&parts[1], "1").await;
        self.complete(&parts[2], "2").await;
        assert_eq!(self.complete(total, "3").await, "[0,1,2]");
        assert_eq!(self.outcome(parent).await.expect("a result"), "3");
    }

    /// Waits until retention has deleted a job that finishes now, and so has seen all others.
    async fn await_retention(&self) {
        let marker = self.submit(plain()).await;
        self.complete(&marker, "0").await;
        self.wait_until_deleted(&marker).await;
    }

    async fn refusal(&self, job: &JobId) -> String {
        match self.queue.retry_many(from_ref(job)).await.pop() {
            Some(Ok(RetryOutcome::Refused(reason))) => reason,
            other => panic!("{job} was not refused: {other:?}"),
        }
    }
}

fn short_retention() -> MasterOptions {
    MasterOptions { retention: Some(MOMENT), ..MasterOptions::new("brief") }
}

#[tokio::test]
async fn retry_of_a_returned_output_runs_only_the_failed_parts() {
    let flow = Flow::start(1).await;
    let fan_out = flow.failed_fan_out().await;
    assert!(flow.queue.retry(&fan_out.parent).await.unwrap());
    assert!(flow.queue.dead_jobs(&[]).await.unwrap().is_empty());
    flow.finish(&fan_out).await;

    let fan_out = flow.failed_fan_out().await;
    let dead = flow.queue.dead_jobs(&[]).await.unwrap();
    assert_eq!(flow.queue.replay_dead(&[]).await.unwrap(), dead);
    flow.finish(&fan_out).await;
}

#[tokio::test]
async fn cancelled_job_is_only_revived_by_its_own_retry() {
    let flow = Flow::start(1).await;
    let parent = flow.submit(plain()).await;
    let running = flow.expect(&parent).await;
    let child = flow.submit(stuck()).await;
    flow.forward(running, &child).await;
    flow.queue.cancel(&parent, "").await.unwrap();
    assert!(flow.queue.retry(&parent).await.unwrap());
    assert!(flow.waits_for(&parent).await.contains("has returned the output"));

    flow.queue.cancel(&child, "").await.unwrap();
    flow.reason(&parent).await;
    assert_eq!(flow.refusal(&parent).await, format!("it needs the cancelled {child}"));
    assert_eq!(flow.queue.dead_jobs(&[]).await.unwrap(), [parent, child]);
}

#[tokio::test]
async fn handler_runs_again_if_a_cause_was_deleted() {
    let flow = Flow::start(1).await;
    let FanOut { parent, parts, total } = flow.failed_fan_out().await;
    flow.queue.forget(&parts[2]).await.unwrap();
    assert!(flow.queue.retry(&parent).await.unwrap());
    flow.complete(&parent, "1").await;
    assert_eq!(flow.queue.dead_jobs(&[]).await.unwrap(), [parts[1].clone(), total]);
}

#[tokio::test]
async fn failed_job_keeps_its_inputs_under_every_master_until_it_is_deleted() {
    let mut flow = Flow::start(1).await;
    let fan_out = flow.failed_fan_out().await;
    flow.change_master(short_retention()).await;
    flow.await_retention().await;
    assert!(flow.queue.retry(&fan_out.total).await.unwrap());
    flow.complete(&fan_out.parts[1], "1").await;
    flow.complete(&fan_out.parts[2], "2").await;
    flow.fail(&fan_out.total, "broken").await;
    flow.await_retention().await;
    for part in &fan_out.parts {
        assert!(flow.queue.status(part).await.unwrap().is_some(), "{part}");
    }
    flow.queue.forget(&fan_out.total).await.unwrap();
    for part in &fan_out.parts {
        flow.wait_until_deleted(part).await;
    }
}

#[tokio::test]
async fn after_accepts_a_deleted_input_only_if_it_had_succeeded() {
    let mut flow = Flow::start(1).await;
    flow.change_master(short_retention()).await;
    let done = flow.submit(plain()).await;
    flow.complete(&done, "0").await;
    flow.wait_until_deleted(&done).await;
    let delayed = flow.submit(plain().after([&done]).delay(Duration::from_secs(3_600))).await;
    assert_eq!(flow.waits_for(&delayed).await, "the job is not due yet");
    flow.complete(&flow.submit(plain().after([&done])).await, "0").await;

    let forgotten = flow.submit(stuck()).await;
    let purged = flow.submit(plain().name("gone")).await;
    let dependent = flow.submit(plain().after([&purged])).await;
    flow.stop_master().await;
    flow.queue.cancel(&forgotten, "").await.unwrap();
    flow.queue.forget(&forgotten).await.unwrap();
    flow.queue.purge(&PurgeOptions::new().names(["gone"])).await.unwrap();
    for input in [forgotten.as_str(), purged.as_str(), "t-0000000099", "t-0"] {
        let refused = flow.queue.submit_with("0".into(), plain().after([input])).await;
        assert_eq!(refused.expect_err(input).kind(), ErrorKind::InvalidArgument);
    }
    flow.change_master(short_retention()).await;
    assert!(flow.reason(&dependent).await.contains("does not exist"));
}

/// The list of the jobs that were deleted without succeeding is bounded, and joins old ranges.
#[tokio::test]
async fn many_deletions_neither_fail_a_dependent_nor_repeat_a_handler() {
    let mut flow = Flow::start(1).await;
    flow.submit(stuck().name("unwanted")).await;
    let early = flow.submit(plain()).await;
    let late = flow.submit(plain()).await;
    flow.complete(&early, "0").await;
    flow.complete(&late, "0").await;
    flow.queue.forget(&early).await.unwrap();
    let parent = flow.submit(plain()).await;
    let running = flow.expect(&parent).await;
    let part = flow.submit(plain()).await;
    let total = flow.submit(plain().after([&late, &part])).await;
    let dependent = flow.submit(plain().after([&early, &part])).await;
    flow.forward(running, &total).await;
    flow.fail(&part, "broken").await;
    flow.reason(&parent).await;
    flow.reason(&dependent).await;
    flow.queue.forget(&late).await.unwrap();
    let pair = || ["unwanted", "kept"].map(|name| ("0".into(), stuck().name(name)));
    let batch = (0..140).flat_map(|_| pair()).collect();
    flow.queue.submit_batch_with(batch).await.unwrap();
    assert_eq!(flow.queue.purge(&PurgeOptions::new().names(["unwanted"])).await.unwrap(), 141);
    flow.change_master(MasterOptions::new("next")).await;

    assert!(flow.queue.retry(&parent).await.unwrap());
    // Had the parent been revived without its output, it would be assigned first.
    flow.complete(&part, "1").await;
    flow.complete(&dependent, "2").await;
}

#[tokio::test]
async fn retry_waits_its_turn_for_a_key_and_then_takes_it() {
    let flow = Flow::start(1).await;
    let keyed = || plain().key("import").key_until(KeyUntil::Finished);
    let first = flow.submit(keyed()).await;
    flow.fail(&first, "broken").await;
    let second = flow.submit(keyed()).await;
    assert_eq!(flow.refusal(&first).await, format!("{second} has its key"));
    assert_eq!(flow.queue.replay(&first).await.unwrap(), first);
    assert!(flow.queue.dead_letter(&first).await.unwrap().is_some());
    flow.complete(&second, "0").await;
    assert!(flow.queue.retry(&first).await.unwrap());
    assert_eq!(flow.submit(keyed()).await, first);
}

#[tokio::test]
async fn retry_does_not_overlap_another_run_of_its_schedule() {
    let flow = Flow::start(1).await;
    let schedules = Schedules::new(flow.client.clone(), &flow.root);
    let often = ScheduleDefinition::every("tick", Duration::from_millis(100));
    schedules.add(&often.overlap(Overlap::Skip)).await.unwrap();
    let first = next_assignment(&flow.worker).await;
    flow.worker.fail(&first, Failure::fatal("broken")).await.unwrap();
    let second = next_assignment(&flow.worker).await;
    assert!(flow.refusal(&first.task).await.contains(second.task.as_str()));

    schedules.pause("tick").await.unwrap();
    flow.worker.complete(&second, "".into()).await.unwrap();
    assert!(flow.queue.retry(&first.task).await.unwrap());
    schedules.resume("tick").await.unwrap();
    // Each skipped run writes the schedule.
    for _ in 0..2 {
        let path = format!("{}/schedules/tick", flow.root);
        flow.client.exists_watch(&path).await.unwrap().1.next().await;
    }
    let counts = flow.queue.counts().await.unwrap();
    assert_eq!(counts.waiting + counts.assigned, 1);
}

#[tokio::test]
async fn cancelled_handler_holds_back_its_retry_and_its_limit_until_it_returns() {
    let flow = Flow::start(4).await;
    let limit = KeyLimit { key: "one".to_owned(), max_running: 1, ..KeyLimit::default() };
    let host = flow.worker.host();
    let mut handlers = Vec::new();
    for options in [plain(), plain().limit(limit.clone())] {
        let job = flow.submit(options).await;
        handlers.push(flow.expect(&job).await);
    }
    flow.submit(plain().limit(limit)).await;
    for handler in &handlers {
        flow.queue.cancel(&handler.task, "").await.unwrap();
        assert!(flow.queue.retry(&handler.task).await.unwrap());
    }
    // This job is due after both retries, so it must overtake them.
    let later = flow.submit(plain().delay(Duration::from_millis(2_300))).await;
    let next_job = async || loop {
        if let Some(WorkerEvent::Assigned(next)) = host.next_offer().await {
            return next.task;
        }
    };
    assert_eq!(next_job().await, later);
    assert!(flow.waits_for(&handlers[0].task).await.contains("handler to return on worker"));
    host.free_slot(&handlers[0]);
    assert_eq!(next_job().await, handlers[0].task);
}

#[tokio::test]
async fn retry_leaves_a_failed_input_alone_if_the_job_accepts_its_failure() {
    let flow = Flow::start(1).await;
    let part = flow.submit(plain()).await;
    let options = plain().outcomes([("/0", part.clone())]);
    let report = flow.queue.submit_with("[null]".into(), options).await.unwrap();
    flow.fail(&part, "broken").await;
    flow.fail(&report, "broken").await;
    assert!(flow.queue.retry(&report).await.unwrap());
    assert_eq!(flow.queue.dead_jobs(&[]).await.unwrap(), [part]);
    flow.complete(&report, "0").await;
}

#[tokio::test]
async fn key_ends_with_its_retention_although_a_failed_job_keeps_the_result() {
    let flow = Flow::start(1).await;
    let keyed = || plain().key("k").keep_result(MOMENT);
    let part = flow.submit(keyed()).await;
    let total = flow.gather(from_ref(&part), plain()).await;
    flow.complete(&part, "1").await;
    flow.fail(&total, "broken").await;
    flow.wait_until_missing("keys/k").await;

    let next = flow.submit(keyed()).await;
    flow.complete(&next, "2").await;
    assert!(flow.queue.retry(&total).await.expect("retry"));
    assert_eq!(flow.complete(&total, "0").await, "[1]");
}
