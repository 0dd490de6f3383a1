//! Tests of the options of the job that `on_failure` submits.

use std::time::Duration;

use pinfold_recipes::internal::HandlerOutcome;
use pinfold_recipes::{
    Failure, JobId, KeyLimit, KeyUntil, MAX_KEY, MAX_METADATA, MAX_PAYLOAD, TaskOptions,
};

use super::{Flow, id, plain, stuck};
use crate::fixture::next_assignment;

impl Flow {
    /// Submits and cancels a job whose `on_failure` job has `options`.
    async fn raise_alert(&self, options: TaskOptions) -> JobId {
        let failing = stuck().metadata([("request", "r1"), ("team", "shop")]);
        let job = self.submit(failing.on_failure("alert").on_failure_options(options)).await;
        assert!(self.queue.cancel(&job, "").await.expect("cancel"));
        job
    }

    async fn unfinished(&self) -> u64 {
        let counts = self.queue.counts().await.expect("count the tasks");
        counts.waiting + counts.assigned
    }
}

#[tokio::test]
async fn failure_job_has_its_own_options() {
    let flow = Flow::start(2).await;
    let limit = KeyLimit { max_running: 1, ..KeyLimit::default() };
    let options = plain().max_attempts(9).limit(limit).metadata([("team", "ops")]).max_waiting(1);
    flow.raise_alert(options.clone()).await;
    let first = next_assignment(&flow.worker).await;
    let details = flow.worker.details(&first).expect("the task is held");
    assert_eq!((details.max_attempts, details.failure_type.as_deref()), (9, Some("")));
    assert_eq!(Vec::from_iter(details.metadata.values()), ["r1", "ops"]);

    flow.raise_alert(options).await;
    assert!(flow.waits_for(&id(3)).await.contains("\"alert\""));
    flow.raise_alert(plain().delay(Duration::from_secs(600))).await;
    assert_eq!(flow.waits_for(&id(5)).await, "the job is not due yet");
}

#[tokio::test]
async fn largest_job_can_fail_with_any_error() {
    let flow = Flow::start(1).await;
    let key = || "k".repeat(MAX_KEY);
    let limit = KeyLimit { key: key(), max_running: 1, ..KeyLimit::default() };
    let metadata = |name, room: usize| [(name, "m".repeat(room - r#"{"a":""}"#.len()))];
    let largest = || plain().key(key()).fairness_key(key()).limit(limit.clone());
    let alert = largest().key("a".repeat(MAX_KEY)).metadata(metadata("b", 3_000));
    let options = largest().metadata(metadata("a", MAX_METADATA));
    let options = options.on_failure("alert").on_failure_options(alert);
    let job = flow.queue.submit_with(vec![7; MAX_PAYLOAD].into(), options).await.expect("submit");

    let held = next_assignment(&flow.worker).await;
    let text = || "\0".repeat(20_000);
    let failure = Failure::fatal(text());
    let outcome =
        HandlerOutcome::Failed { failure, trace: text(), error_type: Some(text()), delay: None };
    flow.worker.host().finish(&held, outcome).await.expect("fail the task");
    assert!(flow.reason(&job).await.starts_with('\0'));
    assert_eq!(flow.next_alert().await["id"], job.as_str());
}

#[tokio::test]
async fn failure_job_obeys_its_key() {
    let flow = Flow::start(1).await;
    flow.queue.pause().await.unwrap();
    let keyed = || plain().key("page");
    futures::future::join_all((0..8).map(|_| flow.raise_alert(keyed()))).await;
    assert_eq!(flow.unfinished().await, 1);
    let last = flow.raise_alert(keyed().replace(true)).await;
    assert_eq!(flow.unfinished().await, 1);
    flow.queue.resume().await.unwrap();
    assert_eq!(flow.next_alert().await["id"], last.as_str());

    flow.raise_alert(keyed()).await;
    assert_eq!(flow.unfinished().await, 0);
    let later = flow.raise_alert(keyed().key_until(KeyUntil::Finished)).await;
    flow.submit(keyed()).await;
    assert_eq!(flow.unfinished().await, 1);
    assert_eq!(flow.next_alert().await["id"], later.as_str());
}

#[test]
fn invalid_options_are_rejected_where_they_are_given() {
    for (options, expected) in [
        (plain().after(["t-1"]), "cannot set after"),
        (plain().replace(true), "replace needs a key"),
        (plain().metadata([("a", "b".repeat(4_080))]), "the limit is 4096"),
    ] {
        let error = plain().on_failure("alert").on_failure_options(options).validate().unwrap_err();
        assert!(error.message().contains(expected), "{error}");
    }
}
