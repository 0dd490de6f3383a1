//! Tests of counting and cancelling a workflow as a whole.

use std::slice::from_ref;

use pinfold_recipes::{Cause, JobId};
use serde_json::{Value, json};

use super::{Flow, id, plain, stuck};

impl Flow {
    /// Returns the counts of a workflow that are not 0.
    async fn counts(&self, job: &JobId) -> Value {
        let counts = self.queue.workflow(job).await.expect("count").expect("the task exists");
        let mut counts = json!(counts);
        counts.as_object_mut().expect("a map").retain(|_, count| *count != 0);
        counts
    }

    async fn cause(&self, job: &JobId) -> Option<Cause> {
        let status = self.queue.status(job).await.expect("status").expect("the task exists");
        status.setback.map(|(cause, _)| cause)
    }
}

#[tokio::test]
async fn counts_cover_the_same_jobs_from_start_to_end() {
    let flow = Flow::start(1).await;
    let parent = flow.submit(plain()).await;
    let held = flow.expect(&parent).await;
    assert_eq!(flow.counts(&parent).await, json!({"running": 1}));
    let first = flow.submit(plain()).await;
    let second = flow.gather(from_ref(&first), plain()).await;
    let report = flow.collect(&[&second, &second], plain()).await;
    flow.submit(stuck().after([&first])).await;
    flow.forward(held, &report).await;
    flow.complete(&first, "1").await;
    flow.complete(&second, "2").await;
    let held = flow.expect(&report).await;
    assert_eq!(flow.counts(&parent).await, json!({"blocked": 1, "running": 1, "done": 2}));
    flow.worker.complete(&held, "3".into()).await.unwrap();
    flow.outcome(&parent).await.unwrap();
    assert_eq!(flow.counts(&parent).await, json!({"done": 4}));
    assert_eq!(flow.queue.workflow(&id(99)).await.unwrap(), None);
}

#[tokio::test]
async fn cancellation_spares_what_other_jobs_need() {
    let flow = Flow::start(1).await;
    let own = flow.submit(plain()).await;
    let below_shared = flow.submit(stuck()).await;
    flow.expect(&own).await;
    let shared = flow.gather(from_ref(&below_shared), plain()).await;
    let middle = flow.collect(&[&own], plain()).await;
    let report = flow.gather(&[own.clone(), middle.clone(), shared.clone()], plain()).await;
    let doomed = flow.submit(plain().after([&report, &own])).await;
    let other = flow.collect(&[&shared], plain()).await;

    assert!(flow.queue.cancel_workflow(&report, "obsolete").await.unwrap());
    for job in [&report, &middle, &own] {
        assert_eq!(flow.cause(job).await, Some(Cause::Cancelled), "{job}");
    }
    assert!(flow.reason(&doomed).await.ends_with("was cancelled: obsolete"));
    assert_eq!(flow.counts(&other).await, json!({"waiting": 1, "blocked": 2}));
    assert!(!flow.queue.cancel_workflow(&report, "").await.unwrap());

    // A job that has already ended still leads to its inputs.
    flow.queue.cancel(&other, "").await.unwrap();
    assert!(flow.queue.cancel_workflow(&report, "").await.unwrap());
    assert_eq!(flow.counts(&report).await, json!({"cancelled": 5}));
}
