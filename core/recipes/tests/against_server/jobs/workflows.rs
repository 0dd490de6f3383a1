//! Tests of jobs that depend on other jobs.

mod failures;
mod on_failure;
mod outcomes;
mod receipts;
mod repairs;
mod units;

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Client, ErrorKind};
use pinfold_recipes::internal::HandlerOutcome;
use pinfold_recipes::{
    Assignment, JobId, MAX_INPUTS, MAX_PAYLOAD, Master, MasterOptions, Place, TaskOptions,
    TaskQueue, Worker, WorkerOptions, from_json,
};

use crate::fixture::{Fixture, next_assignment, wait_until_elected};

/// A queue with a master and a worker whose jobs the test runs by hand.
struct Flow {
    fixture: Fixture,
    client: Client,
    root: String,
    queue: TaskQueue,
    master: Option<Master>,
    worker: Worker,
}

impl Flow {
    async fn start(capacity: u32) -> Flow {
        let fixture = Fixture::start();
        let client = fixture.client().await;
        let root = fixture.root("flow");
        let options = WorkerOptions::new("w", capacity).with_functions(["", "alert"]);
        let worker = Worker::start(&client, &root, options).await.expect("start a worker");
        let queue = TaskQueue::new(client.clone(), &root);
        let mut flow = Flow { fixture, client, root, queue, master: None, worker };
        flow.change_master(MasterOptions::new("m")).await;
        flow
    }

    async fn stop_master(&mut self) {
        if let Some(master) = self.master.take() {
            master.stop().await.expect("stop the master");
        }
    }

    async fn change_master(&mut self, options: MasterOptions) {
        self.stop_master().await;
        let master =
            Master::start(&self.client, &self.root, options).await.expect("start a master");
        wait_until_elected(&master).await;
        self.master = Some(master);
    }

    async fn submit(&self, options: TaskOptions) -> JobId {
        self.queue.submit_with("0".into(), options).await.expect("submit")
    }

    /// Submits a job whose payload is the list of the results of `inputs`.
    async fn gather(&self, inputs: &[JobId], options: TaskOptions) -> JobId {
        let (payload, options) = gathering(inputs, options);
        self.queue.submit_with(payload, options).await.expect("submit")
    }

    /// Receives the next job, which must be `job`.
    async fn expect(&self, job: &JobId) -> Assignment {
        let next = next_assignment(&self.worker).await;
        assert_eq!(next.task, *job);
        next
    }

    /// Completes `job`, which must be the next one, and returns its payload.
    async fn complete(&self, job: &JobId, result: impl Into<Bytes>) -> Bytes {
        let next = self.expect(job).await;
        self.worker.complete(&next, result.into()).await.expect("commit the result");
        next.payload
    }

    async fn forward(&self, held: Assignment, other: &JobId) {
        let outcome = HandlerOutcome::Forwarded(other.clone());
        self.worker.host().finish(&held, outcome).await.expect("return an output");
    }

    async fn outcome(&self, job: &JobId) -> Result<Bytes, String> {
        self.queue.result(job).await.expect("wait for the task").result
    }

    async fn waits_for(&self, job: &JobId) -> String {
        let status = self.queue.status(job).await.expect("status").expect("the task exists");
        assert_eq!(status.state, Place::Waiting);
        status.waits_for
    }

    async fn wait_until_deleted(&self, job: &JobId) {
        self.wait_until_missing(&format!("results/{job}")).await;
    }

    async fn wait_until_missing(&self, name: &str) {
        let path = format!("{}/{name}", self.root);
        while let (Some(_), mut watch) = self.client.exists_watch(&path).await.expect("watch") {
            watch.next().await;
        }
    }
}

fn gathering(inputs: &[JobId], options: TaskOptions) -> (Bytes, TaskOptions) {
    let pointers = (0..).map(|index| format!("/{index}"));
    let payload = format!("[{}]", vec!["null"; inputs.len()].join(","));
    (payload.into(), options.inputs(pointers.zip(inputs.iter().cloned())))
}

fn plain() -> TaskOptions {
    TaskOptions::new()
}

/// Returns the options of a job that no worker can run.
fn stuck() -> TaskOptions {
    plain().needs(["absent"])
}

fn id(number: usize) -> JobId {
    JobId::parse(&format!("t-{number:010}")).expect("valid job ID")
}

#[tokio::test]
async fn job_waits_for_its_inputs_across_a_change_of_master() {
    let mut flow = Flow::start(1).await;
    let first = flow.submit(plain()).await;
    let second = flow.submit(plain()).await;
    let inputs = [second.clone(), first.clone(), second.clone()];
    let total = flow.gather(&inputs, plain().priority(9)).await;
    let last = flow.submit(plain().priority(9).after([&total])).await;
    flow.complete(&first, "1").await;
    let running = flow.expect(&second).await;
    let expected = format!("the job waits for input {second}; 1 of 2 inputs are done");
    assert_eq!(flow.waits_for(&total).await, expected);
    flow.change_master(MasterOptions::new("next")).await;
    flow.worker.complete(&running, r#"{"n": 2.50}"#.into()).await.unwrap();
    assert_eq!(flow.complete(&total, "3").await, r#"[{"n": 2.50},1,{"n": 2.50}]"#);
    assert_eq!(flow.complete(&last, "").await, "0");
}

#[tokio::test]
async fn results_of_many_inputs_may_exceed_the_payload_limit() {
    let flow = Flow::start(64).await;
    let payloads = (0..600).map(|number| format!("\"{number:02000}\"").into()).collect();
    let parts = flow.queue.submit_many(payloads).await.unwrap();
    let total = flow.gather(&parts, plain()).await;
    let handler = async |job: Assignment| match from_json::<Vec<String>>(&job.payload) {
        Ok(parts) => {
            assert!(job.payload.len() > MAX_PAYLOAD);
            let is_ordered = parts.iter().map(|part| part.parse().unwrap_or(-1)).eq(0..600);
            Ok(is_ordered.to_string().into())
        }
        Err(_) => Ok(job.payload),
    };
    tokio::select! {
        () = flow.worker.serve(handler) => panic!("the worker stopped"),
        outcome = flow.outcome(&total) => assert_eq!(outcome.unwrap(), "true"),
    }
}

#[tokio::test]
async fn returned_output_frees_the_only_slot_and_becomes_the_result() {
    let mut flow = Flow::start(1).await;
    let parent = flow.submit(plain()).await;
    let running = flow.expect(&parent).await;
    let child = flow.submit(plain()).await;
    flow.forward(running, &child).await;
    let running = flow.expect(&child).await;
    assert!(flow.waits_for(&parent).await.contains(&format!("the output of {child}")));
    let grandchild = flow.submit(plain()).await;
    flow.forward(running, &grandchild).await;
    let running = flow.expect(&grandchild).await;
    flow.stop_master().await;
    flow.worker.complete(&running, "7".into()).await.unwrap();
    flow.change_master(MasterOptions::new("next")).await;
    let done = flow.queue.result(&parent).await.unwrap();
    assert_eq!((done.result.unwrap(), &*done.worker, done.attempt), ("7".into(), "w", 1));
}

#[tokio::test]
async fn start_deadline_counts_from_the_last_input() {
    let flow = Flow::start(1).await;
    let limit = Duration::from_millis(400);
    let input = flow.submit(plain()).await;
    let dependent = flow.submit(stuck().after([&input]).schedule_to_start(limit)).await;
    let independent = flow.submit(stuck().schedule_to_start(limit)).await;
    assert!(flow.outcome(&independent).await.is_err());
    let before = std::time::Instant::now();
    flow.complete(&input, "").await;
    assert_eq!(flow.outcome(&dependent).await.unwrap_err(), "no worker took it within 400 ms");
    assert!(before.elapsed() >= limit);
}

#[tokio::test]
async fn retention_keeps_a_result_until_its_dependent_has_finished() {
    let by_age =
        MasterOptions { retention: Some(Duration::from_millis(1)), ..MasterOptions::new("m") };
    for is_by_count in [false, true] {
        let options = || {
            if is_by_count {
                MasterOptions { max_results: 1, ..MasterOptions::new("m") }
            } else {
                by_age.clone()
            }
        };
        let mut flow = Flow::start(2).await;
        let input = flow.submit(plain()).await;
        let dependent = flow.gather(std::slice::from_ref(&input), plain()).await;
        flow.complete(&input, "1").await;
        let running = flow.expect(&dependent).await;
        // The new master only finds the dependent among the assignments.
        flow.change_master(options()).await;
        let others = [flow.submit(plain()).await, flow.submit(plain()).await];
        for other in &others {
            flow.complete(other, "").await;
        }
        flow.wait_until_deleted(&others[0]).await;
        flow.worker.release(&running).await.unwrap();
        assert_eq!(flow.complete(&dependent, "").await, "[1]");
        flow.wait_until_deleted(&input).await;
    }
}

#[tokio::test]
async fn claiming_workers_follow_a_workflow_without_a_master() {
    let mut flow = Flow::start(0).await;
    flow.stop_master().await;
    let input = flow.submit(plain()).await;
    let dependent = flow.gather(std::slice::from_ref(&input), plain().priority(9)).await;
    let last = flow.submit(plain().after([&dependent])).await;
    let other = flow.submit(plain()).await;
    let held = flow.queue.claim("a").await.unwrap();
    let elsewhere = TaskQueue::new(flow.fixture.client().await, &flow.root);
    let claim = elsewhere.claim("b").await.unwrap();
    assert_eq!((&held.job, &claim.job), (&input, &other));
    claim.complete(Bytes::new()).await.unwrap();
    held.complete("1".into()).await.unwrap();
    let claim = elsewhere.claim("b").await.unwrap();
    assert_eq!((&claim.job, &claim.payload), (&dependent, &Bytes::from("[1]")));
    claim.fail(pinfold_recipes::Failure::fatal("broken")).await.unwrap();
    tokio::select! {
        claim = elsewhere.claim("b") => panic!("claimed {claim:?}"),
        outcome = flow.outcome(&last) => {
            assert_eq!(outcome.unwrap_err(), format!("input {dependent} failed: broken"));
        }
    }
}

#[tokio::test]
async fn invalid_inputs_are_rejected_and_leave_no_job() {
    let flow = Flow::start(1).await;
    let expired = flow.submit(plain()).await;
    let keyed = || plain().after([&expired]).key("k");
    let first = flow.submit(keyed()).await;
    flow.complete(&expired, "").await;
    flow.complete(&first, "").await;
    flow.queue.forget(&expired).await.unwrap();
    assert_eq!(flow.submit(keyed()).await, first);
    let too_many: Vec<_> = (0..=MAX_INPUTS).map(id).collect();
    let large = Bytes::from(vec![b' '; MAX_PAYLOAD]);
    for ((payload, options), expected) in [
        (gathering(&[id(77)], plain()), "input t-0000000077 does not exist or has expired"),
        (gathering(std::slice::from_ref(&expired), plain()), "does not exist or has expired"),
        (gathering(&too_many, plain()), "the job has 10001 inputs, but the limit is 10000"),
        ((Bytes::new(), plain().after(["job-1"])), "invalid input \"job-1\""),
        (("[1]".into(), plain().inputs([("/0", first.clone())])), "must have null at \"/0\""),
        ((large, plain().after([&first])), "the payload and the IDs of its 1 inputs"),
        ((Bytes::new(), plain().needs(["workflow:{}"])), "reserved"),
        ((Bytes::new(), keyed().replace(true)), "replace cannot be combined"),
    ] {
        let error = flow.queue.submit_with(payload, options).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidArgument);
        assert!(error.message().contains(expected), "{error}");
    }
    assert_eq!(flow.queue.counts().await.unwrap().waiting, 0);
}

#[tokio::test]
async fn inputs_arrive_if_a_batch_of_them_exceeds_one_response() {
    let flow = Flow::start(1).await;
    // The batches are sized by the first results, and the server returns at most 8 MiB at once.
    let lengths = std::iter::repeat_n(1, 256).chain([900_000; 20]);
    let mut inputs = Vec::new();
    let mut results = Vec::new();
    for length in lengths {
        let input = flow.submit(plain()).await;
        let result = format!("\"{}\"", "x".repeat(length));
        flow.complete(&input, result.clone()).await;
        inputs.push(input);
        results.push(result);
    }
    let total = flow.gather(&inputs, plain()).await;
    assert!(flow.complete(&total, "").await == format!("[{}]", results.join(",")));
}

/// The event for a small assignment carries its record, whereas a large one must be read.
#[tokio::test]
async fn small_dependent_does_not_overtake_a_large_one() {
    let flow = Flow::start(3).await;
    let first = flow.submit(plain()).await;
    let large = flow.queue.submit_with(vec![b'0'; 100_000].into(), plain().after([&first]));
    let large = large.await.unwrap();
    let small = flow.submit(plain().after([&first])).await;
    for job in [&first, &large, &small] {
        flow.complete(job, "").await;
    }
}
