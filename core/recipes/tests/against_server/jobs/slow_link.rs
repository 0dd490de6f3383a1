//! Tests that large records on a slow link do not hold up a session's other requests, on which its
//! running jobs depend.

use std::time::Duration;

use bytes::Bytes;
use futures::future::{FutureExt, join_all};
use pinfold_client::{Acl, Client, CreateMode, Options};
use pinfold_recipes::{
    Failure, JobId, MasterEvent, PurgeOptions, TaskOptions, TaskQueue, Worker, WorkerOptions,
    to_json,
};
use pinfold_testkit::relay::Relay;

use crate::fixture::{
    Fixture, advance_clock, connect, next_assignment, start_master, start_worker,
};

const RECORD_BYTES: usize = 300_000;
const RECORDS: usize = 32;
/// The number of records that another request may wait for. It is one or two, unless the test's
/// own thread is delayed.
const MAX_RECORDS_AHEAD: usize = 10;
/// The size of a probe's reply. If a reader skips the payloads, the probes themselves end the
/// measurement, after about 300 round trips.
const PROBE_BYTES: usize = 4_000;

/// Returns a large JSON string. An unoptimised serialiser would block the test's runtime for so
/// long that its sessions could expire on a busy machine.
fn large() -> Bytes {
    format!("\"{}\"", "x".repeat(RECORD_BYTES)).into()
}

/// Connects through a relay that [`slow_down`] can limit.
async fn connect_through_relay(fixture: &Fixture) -> (Relay, Client) {
    let relay = fixture.proxy();
    let options =
        Options { session_timeout: Duration::from_secs(5), ..Options::new(relay.address()) };
    (relay, Client::connect(options).await.expect("connect"))
}

fn slow_down(relay: &Relay) {
    relay.set_rate(Some(1_000_000));
}

/// Runs `reader` on a slow link, and checks how many bytes the session's other requests wait for.
async fn assert_paced<T>(fixture: &Fixture, name: &str, reader: impl AsyncFnOnce(Client) -> T) {
    let (relay, client) = connect_through_relay(fixture).await;
    let path = format!("/probe-{name}-");
    let mode = CreateMode::EphemeralSequential;
    let created = client.create(&path, vec![0; PROBE_BYTES], mode, &Acl::open_unsafe());
    let path = created.await.expect(name).path;
    slow_down(&relay);
    let probe = async {
        while relay.replied_bytes() < 4 * RECORD_BYTES {
            let before = relay.replied_bytes();
            client.get(&path).await.expect(name);
            let ahead = (relay.replied_bytes() - before) / RECORD_BYTES;
            assert!(ahead <= MAX_RECORDS_AHEAD, "{name}: a request waited for {ahead} records");
        }
    };
    // The reader's result, such as a master, lives until the probe has ended.
    let reader = reader(client.clone()).then(async |_kept| std::future::pending::<()>().await);
    tokio::select! {
        () = probe => {}
        () = reader => {}
    }
}

#[tokio::test]
async fn readers_of_waiting_jobs_are_paced() {
    let fixture = Fixture::start();
    let root = &fixture.root("waiting");
    let queue = TaskQueue::new(fixture.client().await, root);
    // The small jobs at both ends must not mislead a reader about the size of the others.
    let small = || vec![Bytes::new(); 40];
    let delayed = TaskOptions::new().delay(Duration::from_secs(3_600));
    let jobs = [small(), vec![large(); RECORDS], small()].concat();
    let jobs = jobs.into_iter().map(|payload| (payload, delayed.clone()));
    queue.submit_batch_with(jobs.collect()).await.unwrap();
    let open = |client| TaskQueue::new(client, root);
    let purge = PurgeOptions::new().dry_run(true);
    tokio::join!(
        assert_paced(&fixture, "master", async |client| start_master(&client, root, "m").await),
        assert_paced(&fixture, "claim", async |client| open(client).claim("w").await),
        assert_paced(&fixture, "purge", async |client| open(client).purge(&purge).await),
        assert_paced(&fixture, "metrics", async |client| open(client).metrics().await),
    );
}

#[tokio::test]
async fn readers_of_finished_jobs_are_paced() {
    let fixture = Fixture::start();
    let root = &fixture.root("finished");
    let queue = TaskQueue::new(fixture.client().await, root);
    let done = queue.submit_many(vec![Bytes::new(); RECORDS]).await.unwrap();
    for _ in &done {
        queue.claim("w").await.unwrap().complete(large()).await.unwrap();
    }
    let dead = queue.submit_many(vec![large(); RECORDS]).await.unwrap();
    for job in &dead {
        queue.cancel(job, "").await.unwrap();
    }
    let inputs = done.iter().enumerate().map(|(at, job)| (format!("/{at}"), job.clone()));
    let gathering = to_json(&[(); RECORDS]).unwrap();
    queue.submit_with(gathering, TaskOptions::new().inputs(inputs)).await.unwrap();
    let open = |client| TaskQueue::new(client, root);
    let each_result = async |client| {
        let queue = open(client);
        join_all(done.iter().map(|job| queue.result(job))).await
    };
    tokio::join!(
        assert_paced(&fixture, "results", async |client| open(client).results()),
        assert_paced(&fixture, "result", each_result),
        assert_paced(&fixture, "metrics", async |client| open(client).metrics().await),
        assert_paced(&fixture, "letters", async |client| open(client).dead_letters_of(&dead).await),
        assert_paced(&fixture, "inputs", async |client| open(client).claim("gatherer").await),
    );
}

#[tokio::test]
async fn large_outcomes_are_written_one_after_another() {
    let fixture = Fixture::start();
    let root = fixture.root("outcomes");
    let near = fixture.client().await;
    let relay = fixture.proxy();
    let far = connect(relay.address()).await;
    let _master = start_master(&near, &root, "m").await;
    let worker = start_worker(&far, &root, "w", RECORDS as u32).await;
    TaskQueue::new(near, &root).submit_many(vec![large(); RECORDS]).await.unwrap();
    let mut running = Vec::new();
    for _ in 0..RECORDS {
        running.push(next_assignment(&worker).await);
    }
    // An idle session forgets the window that it has measured on the fast link.
    advance_clock(Duration::from_millis(1_100)).await;
    slow_down(&relay);
    let outcomes = running.iter().enumerate().map(async |(at, job)| match at % 2 {
        0 => worker.complete(job, large()).await,
        _ => worker.fail(job, Failure::fatal("failed")).await,
    });
    let probe = async {
        let held = async || far.exists(&format!("{root}/assign/w")).await.unwrap().unwrap();
        let mut written = 0;
        while written < 3 {
            let before =
                std::mem::replace(&mut written, RECORDS - held().await.num_children as usize);
            assert!(written - before <= MAX_RECORDS_AHEAD, "{before}, then {written} records");
        }
        relay.set_rate(None);
    };
    let (outcomes, ()) = tokio::join!(join_all(outcomes), probe);
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
}

#[tokio::test]
async fn large_jobs_wait_until_earlier_ones_have_started() {
    let fixture = Fixture::start();
    let root = fixture.root("offers");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let jobs = queue.submit_many(vec![large(); 8]).await.unwrap();
    let options = TaskOptions::new().name("small");
    let small = queue.submit_with(Bytes::new(), options).await.unwrap();
    let options = WorkerOptions::new("w", 16).with_functions(["", "small"]);
    let worker = Worker::start(&client, &root, options).await.unwrap();
    let master = start_master(&client, &root, "m").await;
    let mut offered: Vec<JobId> = Vec::new();
    while offered.last() != Some(&small) {
        if let Some(MasterEvent::Assigned { task: job, .. }) = master.next().await {
            offered.push(job);
        }
    }
    assert_eq!(offered, [&jobs[..4], &[small]].concat(), "four jobs exceed 1 MiB");
    for _ in 0..9 {
        next_assignment(&worker).await;
    }
}
