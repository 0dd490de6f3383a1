//! Tests of a job whose attempts submit each job only once.

use std::time::Duration;

use pinfold_client::{Error, ErrorKind};
use pinfold_recipes::internal::{CallReceipts, JobBatch};
use pinfold_recipes::{Failure, JobId, MasterOptions, PurgeOptions, TaskOptions};

use super::{Flow, plain, stuck};
use crate::fixture::children;

impl Flow {
    /// Submits `payloads` as one attempt of `parent` would.
    async fn attempt(
        &self,
        parent: &JobId,
        payloads: &[&'static str],
        options: &TaskOptions,
    ) -> Result<Vec<JobId>, Error> {
        let mut receipts = CallReceipts::new(parent.clone());
        let names: Vec<_> = payloads
            .iter()
            .map(|payload| receipts.take("", "", payload.as_bytes(), "", &[]))
            .collect();
        let calls = payloads.iter().map(|payload| ((*payload).into(), options.clone())).collect();
        JobBatch::new(calls)?.with_receipts(&names)?.submit(&self.queue).await
    }
}

#[tokio::test]
async fn later_attempt_submits_only_the_new_calls() {
    let flow = Flow::start(1).await;
    let parent = flow.submit(plain().submit_once(true)).await;
    let held = flow.expect(&parent).await;
    let options = stuck();
    let calls = ["a", "b", "a"];
    // An attempt that has lost its job can still be running.
    let (first, rival) = tokio::join!(
        flow.attempt(&parent, &calls, &options),
        flow.attempt(&parent, &calls, &options)
    );
    let first = first.unwrap();
    assert_eq!(first, rival.unwrap());
    // The process has crashed before it could record the IDs.
    let folder = format!("{}/receipts/{parent}", flow.root);
    for name in children(&flow.client, &folder).await {
        flow.client.set(&format!("{folder}/{name}"), "", -1).await.unwrap();
    }
    let second = flow.attempt(&parent, &["c", "b", "a", "a"], &options).await.unwrap();
    assert_eq!([&second[2], &second[1], &second[3]], [&first[0], &first[1], &first[2]]);
    assert_eq!(flow.queue.counts().await.unwrap().waiting, 4);

    flow.worker.complete(&held, "0".into()).await.unwrap();
    flow.wait_until_missing(&format!("receipts/{parent}")).await;
    let error = flow.attempt(&parent, &calls, &options).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ClaimLost);
}

#[tokio::test]
async fn results_are_kept_until_the_parent_is_deleted() {
    let mut flow = Flow::start(2).await;
    let parent = flow.submit(plain()).await;
    let unkept = plain().keep_result(Duration::ZERO);
    let held = flow.expect(&parent).await;
    let parts = flow.attempt(&parent, &["a"], &unkept).await.unwrap();
    flow.complete(&parts[0], "1").await;
    flow.worker.fail(&held, Failure::fatal("broken")).await.unwrap();
    flow.change_master(MasterOptions::new("next")).await;
    let other = flow.submit(unkept.clone()).await;
    flow.complete(&other, "").await;
    flow.wait_until_deleted(&other).await;

    assert_eq!(flow.queue.replay(&parent).await.unwrap(), parent);
    let held = flow.expect(&parent).await;
    assert_eq!(flow.attempt(&parent, &["a"], &unkept).await.unwrap(), parts);
    assert_eq!(flow.outcome(&parts[0]).await.unwrap(), "1");
    flow.worker.fail(&held, Failure::fatal("broken")).await.unwrap();
    assert!(flow.queue.forget(&parent).await.unwrap());
    flow.wait_until_deleted(&parts[0]).await;
    assert!(children(&flow.client, &format!("{}/receipts", flow.root)).await.is_empty());
}

#[tokio::test]
async fn deleted_job_is_submitted_again_unless_it_was_done() {
    let flow = Flow::start(2).await;
    let parent = flow.submit(plain()).await;
    flow.expect(&parent).await;
    let done = flow.attempt(&parent, &["done"], &plain()).await.unwrap();
    flow.complete(&done[0], "1").await;
    let calls = ["done", "cancelled", "purged"];
    let first = flow.attempt(&parent, &calls, &stuck()).await.unwrap();
    flow.queue.cancel(&first[1], "").await.unwrap();
    for job in &first[..2] {
        assert!(flow.queue.forget(job).await.unwrap());
    }
    assert_eq!(flow.queue.purge(&PurgeOptions::new()).await.unwrap(), 1);
    let second = flow.attempt(&parent, &calls, &stuck()).await.unwrap();
    assert_eq!(
        Vec::from_iter(first.iter().zip(&second).map(|(a, b)| a == b)),
        [true, false, false]
    );
}

#[tokio::test]
async fn receipt_is_independent_of_the_key() {
    let flow = Flow::start(2).await;
    let parent = flow.submit(plain()).await;
    flow.expect(&parent).await;
    for (key, is_replaced) in [("kept", false), ("replaced", true)] {
        let options = stuck().key(key).replace(is_replaced);
        let holder = flow.submit(options.clone()).await;
        assert_eq!(flow.attempt(&parent, &[key], &options).await.unwrap()[0], holder);
        flow.queue.cancel(&holder, "").await.unwrap();
        let options = options.key_until(pinfold_recipes::KeyUntil::Finished);
        assert_ne!(flow.submit(options.clone()).await, holder);
        assert_eq!(flow.attempt(&parent, &[key], &options).await.unwrap()[0], holder);
        assert!(flow.queue.forget(&holder).await.unwrap());
        assert_ne!(flow.attempt(&parent, &[key], &options).await.unwrap()[0], holder);
    }
}
