//! Tests of the ways in which an input can end without a result, and of retries.

use std::slice::from_ref;
use std::time::Duration;

use pinfold_recipes::{
    Cause, Failure, JobId, MasterOptions, PurgeOptions, TaskQueue, Worker, WorkerOptions, from_json,
};
use serde_json::{Value, json};

use super::{Flow, plain, stuck};
use crate::fixture::{MULTI, connect, next_assignment};

impl Flow {
    pub(super) async fn fail(&self, job: &JobId, reason: &str) {
        let next = self.expect(job).await;
        self.worker.fail(&next, Failure::fatal(reason)).await.expect("fail the task");
    }

    pub(super) async fn reason(&self, job: &JobId) -> String {
        self.outcome(job).await.expect_err("the task should fail")
    }

    /// Runs the next job, which must come from `on_failure`, and returns its argument.
    pub(super) async fn next_alert(&self) -> Value {
        let next = next_assignment(&self.worker).await;
        assert_eq!(next.name, "alert");
        self.worker.complete(&next, "".into()).await.expect("commit the result");
        from_json::<Value>(&next.payload).expect("valid JSON")["args"][0].take()
    }
}

#[tokio::test]
async fn failure_runs_down_a_chain_and_a_retry_revives_it() {
    let flow = Flow::start(1).await;
    let mut chain = vec![flow.submit(plain()).await];
    for _ in 0..3 {
        chain.push(flow.gather(&chain[chain.len() - 1..], plain()).await);
    }
    let cancelled = flow.gather(&chain[..1], plain()).await;
    let sibling = flow.submit(stuck().after(&chain[..1])).await;
    flow.queue.cancel(&cancelled, "").await.unwrap();
    flow.fail(&chain[0], "broken").await;
    let first = format!("input {} failed: broken", chain[0]);
    assert_eq!(flow.reason(&sibling).await, first);
    assert_eq!(flow.reason(&chain[3]).await, format!("input {} failed because {first}", chain[2]));

    assert!(flow.queue.retry(&chain[1]).await.unwrap());
    flow.fail(&chain[0], "broken").await;
    assert!(flow.reason(&chain[3]).await.ends_with(&first));
    flow.reason(&sibling).await;
    assert!(flow.queue.retry(&chain[0]).await.unwrap());
    assert!(!flow.queue.retry(&chain[0]).await.unwrap());
    assert_eq!(flow.queue.dead_jobs(&[]).await.unwrap(), [cancelled]);
    let mut value = "0".to_owned();
    for job in &chain {
        assert_eq!(flow.complete(job, value.clone()).await, value);
        value = format!("[{value}]");
    }
    assert!(flow.waits_for(&sibling).await.contains("absent"));
}

#[tokio::test]
async fn revived_dependent_keeps_its_delay() {
    let flow = Flow::start(1).await;
    let input = flow.submit(plain()).await;
    let delayed = flow.submit(plain().delay(Duration::from_secs(3_600)).after([&input])).await;
    flow.fail(&input, "broken").await;
    flow.reason(&delayed).await;
    assert!(flow.queue.retry(&delayed).await.unwrap());
    flow.complete(&input, "1").await;
    assert!(flow.waits_for(&delayed).await.contains("due"));
}

#[tokio::test]
async fn job_with_two_failed_inputs_needs_both_retried() {
    let flow = Flow::start(1).await;
    let parts = [flow.submit(plain()).await, flow.submit(plain()).await];
    let total = flow.gather(&parts, plain()).await;
    flow.fail(&parts[0], "first").await;
    assert!(flow.reason(&total).await.ends_with("first"));
    flow.fail(&parts[1], "second").await;
    // A replay keeps the ID of a job that has made others fail.
    assert_eq!(flow.queue.replay(&parts[0]).await.unwrap(), parts[0]);
    assert!(flow.reason(&total).await.ends_with("second"));
    flow.complete(&parts[0], "1").await;
    assert!(flow.queue.retry(&parts[1]).await.unwrap());
    flow.complete(&parts[1], "2").await;
    assert_eq!(flow.complete(&total, "").await, "[1,2]");
}

#[tokio::test]
async fn input_that_fails_after_its_dependent_keeps_its_id_in_a_replay() {
    let flow = Flow::start(1).await;
    let parts = [flow.submit(plain()).await, flow.submit(plain()).await];
    let total = flow.gather(&parts, plain()).await;
    flow.fail(&parts[0], "first").await;
    flow.reason(&total).await;
    flow.fail(&parts[1], "second").await;
    for (part, result) in [(&parts[1], "2"), (&parts[0], "1")] {
        assert_eq!(flow.queue.replay(part).await.unwrap(), *part);
        flow.complete(part, result).await;
    }
    assert_eq!(flow.complete(&total, "").await, "[1,2]");
}

#[tokio::test]
async fn retry_revives_more_than_one_request_holds_and_survives_a_lost_reply() {
    let flow = Flow::start(1).await;
    let input = flow.submit(stuck()).await;
    let large = (vec![b'x'; 400_000].into(), stuck().after([&input]));
    let dependents = flow.queue.submit_batch_with(vec![large; 5]).await.unwrap();
    flow.queue.cancel(&input, "").await.unwrap();
    for dependent in &dependents {
        assert_eq!(flow.reason(dependent).await, format!("input {input} was cancelled"));
    }
    let proxy = flow.fixture.proxy();
    let queue = TaskQueue::new(connect(proxy.address()).await, &flow.root);
    proxy.cut_after(MULTI);
    assert!(queue.retry(&input).await.unwrap());
    assert!(proxy.was_cut());
    let counts = flow.queue.counts().await.unwrap();
    assert_eq!((counts.waiting, counts.dead), (6, 0));
}

#[tokio::test]
async fn job_ends_as_its_returned_output_ends_and_is_revived_with_it() {
    let flow = Flow::start(1).await;
    let parent = flow.submit(plain()).await;
    let running = flow.expect(&parent).await;
    let child = flow.submit(plain()).await;
    flow.queue.cancel(&child, "not needed").await.unwrap();
    flow.forward(running, &child).await;
    let (ended, cause) = flow.queue.result_with_cause(&parent).await.unwrap();
    let reason = format!("input {child} was cancelled: not needed");
    assert_eq!((ended.result, cause), (Err(reason), Some(Cause::Cancelled)));
    flow.queue.retry(&child).await.unwrap();
    flow.complete(&child, "1").await;
    assert_eq!(flow.outcome(&parent).await.unwrap(), "1");
}

#[tokio::test]
async fn returned_output_that_closes_a_cycle_fails_the_job() {
    let mut flow = Flow::start(2).await;
    let selfish = flow.submit(plain()).await;
    flow.forward(flow.expect(&selfish).await, &selfish).await;
    assert!(flow.reason(&selfish).await.contains("would close a cycle"));

    let parent = flow.submit(plain()).await;
    let middle = flow.gather(from_ref(&parent), plain()).await;
    let last = flow.submit(plain().after([&middle])).await;
    let running = flow.expect(&parent).await;
    // A new master reads the jobs in order, so another job than the culprit completes the cycle.
    flow.stop_master().await;
    flow.forward(running, &last).await;
    flow.change_master(MasterOptions::new("next")).await;
    assert!(flow.reason(&parent).await.starts_with(&format!("the returned output of {last}")));
    assert!(flow.reason(&last).await.contains("would close a cycle"));
    // Its retry runs the handler again.
    flow.queue.retry(&parent).await.unwrap();
    flow.complete(&parent, "1").await;
    assert_eq!(flow.complete(&middle, "").await, "[1]");
}

#[tokio::test]
async fn input_that_disappears_or_is_not_json_fails_its_dependent() {
    let flow = Flow::start(1).await;
    let missing = |input: &JobId| format!("input {input} does not exist or has expired");
    let purged = flow.submit(plain().name("absent")).await;
    let dependent = flow.submit(plain().after([&purged])).await;
    flow.queue.purge(&PurgeOptions::new().names(["absent"])).await.unwrap();
    assert_eq!(flow.reason(&dependent).await, missing(&purged));

    let parts = [flow.submit(plain()).await, flow.submit(plain()).await];
    let total = flow.gather(&parts, plain()).await;
    let text = flow.gather(&parts[1..], plain()).await;
    flow.complete(&parts[0], "1").await;
    flow.queue.forget(&parts[0]).await.unwrap();
    flow.complete(&parts[1], "1,2").await;
    tokio::select! {
        next = next_assignment(&flow.worker) => panic!("received {next:?}"),
        reasons = async { (flow.reason(&total).await, flow.reason(&text).await) } => {
            assert_eq!(reasons.0, missing(&parts[0]));
            assert!(reasons.1.contains(&format!("input {} is not JSON", parts[1])));
        }
    }
}

#[tokio::test]
async fn every_cause_of_failure_reaches_dependents_and_on_failure() {
    let flow = Flow::start(1).await;
    let moment = Duration::from_millis(50);
    for (cause, attempts) in
        [("failed", 1), ("vanished", 1), ("deadline", 1), ("deadline", 0), ("cancelled", 0)]
    {
        let options = plain().on_failure("alert").max_attempts(1);
        let options = match (cause, attempts) {
            ("failed", _) => options,
            ("deadline", 0) => options.needs(["absent"]).schedule_to_start(moment),
            ("deadline", _) => options.needs(["other"]).start_to_close(moment),
            _ => options.needs(["other"]),
        };
        let input = flow.submit(options).await;
        let dependent = flow.submit(plain().after([&input]).on_failure("alert")).await;
        match (cause, attempts) {
            ("failed", _) => flow.fail(&input, "broken").await,
            ("cancelled", _) => assert!(flow.queue.cancel(&input, "broken").await.unwrap()),
            (_, 0) => {}
            _ => {
                let client = flow.fixture.client().await;
                let options =
                    WorkerOptions { abilities: vec!["other".into()], ..Default::default() };
                let worker = Worker::start(&client, &flow.root, options).await.unwrap();
                next_assignment(&worker).await;
                if cause == "deadline" {
                    flow.reason(&input).await;
                }
                client.close().await.unwrap();
            }
        }
        let reason = flow.reason(&input).await;
        let expected = json!({
            "id": input.as_str(), "name": "", "cause": cause, "reason": reason,
            "attempts": attempts, "error_type": if cause == "failed" { "broken" } else { "" },
        });
        assert_eq!(flow.next_alert().await, expected);
        assert!(flow.reason(&dependent).await.ends_with(&reason));
        assert_eq!(flow.next_alert().await["id"], dependent.as_str());
    }
}
