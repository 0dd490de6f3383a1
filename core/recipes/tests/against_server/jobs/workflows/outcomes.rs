//! Tests of jobs that receive the failures of their inputs.

use std::time::Duration;

use pinfold_recipes::{JobId, MasterOptions, TaskOptions, from_json};
use serde_json::{Value, json};

use super::{Flow, plain, stuck};

impl Flow {
    /// Submits a job whose payload is the list of the outcomes of `inputs`.
    pub(super) async fn collect(&self, inputs: &[&JobId], options: TaskOptions) -> JobId {
        let pointers = (0..).map(|index| format!("/{index}"));
        let options = options.outcomes(pointers.zip(inputs.iter().copied().cloned()));
        let payload = json!(vec![Value::Null; inputs.len()]).to_string();
        self.queue.submit_with(payload.into(), options).await.expect("submit")
    }

    async fn received(&self, job: &JobId) -> Value {
        from_json(&self.complete(job, "0").await).expect("valid JSON")
    }
}

#[tokio::test]
async fn job_receives_results_and_failures() {
    let mut flow = Flow::start(1).await;
    let done = flow.submit(plain()).await;
    let failed = flow.submit(plain()).await;
    let cancelled = flow.submit(stuck().name("part")).await;
    let report = flow.collect(&[&done, &failed, &cancelled], plain()).await;
    let strict = flow.collect(&[&failed], plain().after([&failed])).await;
    flow.complete(&done, "7").await;
    flow.fail(&failed, "KeyError: 'a'").await;
    assert!(flow.reason(&strict).await.ends_with("KeyError: 'a'"));
    assert!(flow.waits_for(&report).await.ends_with("2 of 3 inputs are done"));
    flow.change_master(MasterOptions::new("next")).await;
    flow.queue.cancel(&cancelled, "obsolete").await.unwrap();

    let failure = |id: &JobId, name, cause, reason, attempts, error_type| {
        let value = json!({
            "id": id.as_str(), "name": name, "cause": cause, "reason": reason,
            "attempts": attempts, "error_type": error_type,
        });
        json!({ "$pinfold.type": "pinfold.JobFailure", "value": value })
    };
    let failed = failure(&failed, "", "failed", "KeyError: 'a'", 1, "KeyError");
    let cancelled = failure(&cancelled, "part", "cancelled", "obsolete", 0, "");
    assert_eq!(flow.received(&report).await, json!([7, failed, cancelled]));
}

#[tokio::test]
async fn job_waits_again_for_an_input_that_is_retried() {
    let flow = Flow::start(2).await;
    let part = flow.submit(plain()).await;
    let report = flow.collect(&[&part], plain().initial_backoff(Duration::ZERO)).await;
    flow.fail(&part, "broken").await;
    let first = flow.expect(&report).await;
    assert!(flow.queue.retry(&part).await.unwrap());
    let running = flow.expect(&part).await;
    flow.worker.fail(&first, "again").await.unwrap();
    assert_eq!(flow.waits_for(&report).await, format!("the job waits for input {part}"));
    flow.worker.complete(&running, "1".into()).await.unwrap();
    assert_eq!(flow.received(&report).await, json!([1]));
}

#[tokio::test]
async fn dead_letter_is_kept_until_its_failure_has_been_received() {
    let mut flow = Flow::start(1).await;
    let dead_retention = Some(Duration::from_millis(1));
    flow.change_master(MasterOptions { dead_retention, ..MasterOptions::new("next") }).await;
    let failed = flow.submit(stuck()).await;
    let slow = flow.submit(plain()).await;
    let report = flow.collect(&[&failed, &slow], plain()).await;
    let other = flow.submit(stuck()).await;
    for job in [&failed, &other] {
        flow.queue.cancel(job, "").await.unwrap();
    }
    flow.wait_until_missing(&format!("dead/{other}")).await;
    flow.complete(&slow, "1").await;
    assert_eq!(flow.received(&report).await[0]["value"]["cause"], "cancelled");
    flow.wait_until_missing(&format!("dead/{failed}")).await;
}
