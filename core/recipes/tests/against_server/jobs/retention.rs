//! Tests of retention, and of the cost of a queue that keeps many results.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Acl, Client, CreateMode, MultiOp};
use pinfold_recipes::{JobId, Master, MasterOptions, TaskOptions, TaskQueue, advance_sequences};
use pinfold_server::embedded::Server;
use pinfold_testkit::relay::Relay;

use crate::fixture::{Fixture, MULTI, children, connect, wait_until_elected};

const HOUR: Duration = Duration::from_secs(3_600);
/// The number of results in an old queue. Their names alone take 16 bytes each.
const KEPT: u32 = 20_000;

async fn lead(client: &Client, root: &str, options: MasterOptions) -> Master {
    let master = Master::start(client, root, options).await.expect("start a master");
    wait_until_elected(&master).await;
    master
}

fn keeping(age: Duration) -> MasterOptions {
    MasterOptions { retention: Some(age), ..MasterOptions::new("m") }
}

async fn submit(queue: &TaskQueue, options: TaskOptions) -> JobId {
    queue.submit_with(Bytes::new(), options).await.expect("submit")
}

async fn complete_next(queue: &TaskQueue) -> JobId {
    let claim = queue.claim("w").await.expect("claim a task");
    claim.complete(Bytes::new()).await.expect("commit the result");
    claim.job.clone()
}

async fn run(queue: &TaskQueue, options: TaskOptions) -> JobId {
    submit(queue, options).await;
    complete_next(queue).await
}

async fn wait_until_deleted(client: &Client, root: &str, job: &JobId) {
    let path = format!("{root}/results/{job}");
    while let (Some(_), mut watch) = client.exists_watch(&path).await.expect("watch the result") {
        watch.next().await;
    }
}

/// Runs a job, which creates the queue, and adds results as if `count` more had just run.
async fn fill(client: &Client, root: &str, count: u32) {
    let first = run(&TaskQueue::new(client.clone(), root), TaskOptions::new()).await;
    let next = first.as_str()[2..].parse::<u32>().expect("a task number") + 1;
    let create = |number: u32| {
        let head = format!(r#"{{"attempt":1,"worker":"w","submitted":{}}}"#, client.wall_ms());
        let path = format!("{root}/results/t-{number:010}");
        MultiOp::create(path, head + "\n", CreateMode::Persistent, &Acl::open_unsafe())
    };
    let mut numbers = next..next + count;
    while !numbers.is_empty() {
        client.multi(numbers.by_ref().take(2_000).map(create).collect()).await.expect("create");
    }
    let counter = [(format!("{root}/tasks"), next + count)];
    advance_sequences(client, &counter).await.expect("advance the task numbers");
}

/// Always uses an embedded server, because Apache ZooKeeper cannot list children in pages.
#[tokio::test]
async fn no_operation_lists_all_results() {
    let server = Server::start().expect("start a server");
    let relay = Relay::to(&server.address()).expect("start a relay");
    let direct = connect(&server.address()).await;
    let client = connect(relay.address()).await;
    fill(&direct, "/q", KEPT).await;
    let queue = TaskQueue::new(client.clone(), "/q");
    let mut before = relay.replied_bytes();
    let mut expect_cheap = |operation: &str| {
        let bytes = relay.replied_bytes() - std::mem::replace(&mut before, relay.replied_bytes());
        assert!(bytes < 14 * KEPT as usize, "{operation} read {bytes} bytes");
    };

    assert_eq!(queue.metrics().await.expect("read the metrics").counts.done, u64::from(KEPT) + 1);
    expect_cheap("metrics");

    run(&queue, TaskOptions::new()).await;
    relay.lose_requests();
    let cut = async {
        relay.lost(1_000).await;
        relay.cut();
    };
    let (job, ()) = tokio::join!(queue.submit_with(vec![0; 1_000].into(), TaskOptions::new()), cut);
    assert_eq!(job.expect("submit"), complete_next(&queue).await);
    relay.cut_after(MULTI);
    run(&queue, TaskOptions::new()).await;
    expect_cheap("a lost submit");

    let keyed = || TaskOptions::new().key("k");
    let job = run(&queue, keyed()).await;
    let (record, _) = direct.get("/q/keys/k").await.expect("read the key");
    let record = String::from_utf8_lossy(&record).replace(job.as_str(), "");
    direct.set("/q/keys/k", record, -1).await.expect("remove the task from its key");
    assert_eq!(submit(&queue, keyed()).await, job);
    expect_cheap("the repair of a key");

    let cancelled = submit(&queue, TaskOptions::new()).await;
    queue.cancel(&cancelled, "").await.expect("cancel");
    relay.cut_after(MULTI);
    assert_eq!(queue.replay(&cancelled).await.expect("replay"), complete_next(&queue).await);
    expect_cheap("a lost replay");

    let _master = lead(&client, "/q", keeping(HOUR)).await;
    let unwanted = run(&queue, TaskOptions::new().keep_result(Duration::ZERO)).await;
    wait_until_deleted(&direct, "/q", &unwanted).await;
    expect_cheap("a new master");
}

#[tokio::test]
async fn results_expire_by_when_they_finished() {
    let server = Server::start().expect("start a server");
    let client = connect(&server.address()).await;
    let queue = TaskQueue::new(client.clone(), "/q");
    let late = submit(&queue, TaskOptions::new().key("late")).await;
    let claim = queue.claim("slow").await.expect("claim a task");
    fill(&client, "/q", 1_500).await;
    let last = run(&queue, TaskOptions::new().key("last")).await;
    server.step_clock(2 * 3_600_000);
    claim.complete(Bytes::new()).await.expect("commit the result");
    let _master = lead(&client, "/q", keeping(HOUR)).await;
    wait_until_deleted(&client, "/q", &last).await;
    assert_eq!(children(&client, "/q/results").await, [late.as_str()]);
    assert_eq!(children(&client, "/q/keys").await, ["late"]);
    server.step_clock(2 * 3_600_000);
    submit(&queue, TaskOptions::new()).await;
    wait_until_deleted(&client, "/q", &late).await;
}

#[tokio::test]
async fn count_limit_deletes_the_results_that_finished_first() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = connect(&fixture.hosts).await;
    let queue = TaskQueue::new(client.clone(), &root);
    let late = submit(&queue, TaskOptions::new()).await;
    let claim = queue.claim("slow").await.expect("claim a task");
    fill(&client, &root, 1_200).await;
    let older = run(&queue, TaskOptions::new()).await;
    let newer = run(&queue, TaskOptions::new()).await;
    let _master =
        lead(&client, &root, MasterOptions { max_results: 2, ..MasterOptions::new("m") }).await;
    let number = older.as_str()[2..].parse::<u32>().expect("a task number") - 1;
    let filled = JobId::parse(&format!("t-{number:010}")).expect("valid job ID");
    wait_until_deleted(&client, &root, &filled).await;
    claim.complete(Bytes::new()).await.expect("commit the result");
    wait_until_deleted(&client, &root, &older).await;
    assert_eq!(
        children(&client, &format!("{root}/results")).await,
        [late.as_str(), newer.as_str()]
    );
}

#[tokio::test]
async fn own_retention_of_a_job_survives_a_change_of_master() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = connect(&fixture.hosts).await;
    let queue = TaskQueue::new(client.clone(), &root);
    fill(&client, &root, 600).await;
    let kept = run(&queue, TaskOptions::new().keep_result(Duration::MAX)).await;
    for options in [MasterOptions::default(), keeping(HOUR)] {
        let short = run(&queue, TaskOptions::new().key("k").keep_result(Duration::ZERO)).await;
        let master = lead(&client, &root, options).await;
        wait_until_deleted(&client, &root, &short).await;
        master.stop().await.expect("stop the master");
    }
    assert_eq!(queue.counts().await.expect("get the counts").done, 602);
    let last = run(&queue, TaskOptions::new()).await;
    let _master = lead(&client, &root, keeping(Duration::from_millis(1))).await;
    wait_until_deleted(&client, &root, &last).await;
    assert_eq!(children(&client, &format!("{root}/results")).await, [kept.as_str()]);
}

#[tokio::test]
async fn result_that_cannot_be_deleted_does_not_keep_the_others() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = connect(&fixture.hosts).await;
    let queue = TaskQueue::new(client.clone(), &root);
    let blocked = run(&queue, TaskOptions::new()).await;
    let child = format!("{root}/results/{blocked}/child");
    client.create(&child, "", CreateMode::Persistent, &Acl::open_unsafe()).await.expect("create");
    let other = run(&queue, TaskOptions::new()).await;
    let _master = lead(&client, &root, keeping(Duration::from_millis(1))).await;
    wait_until_deleted(&client, &root, &other).await;
    let later = run(&queue, TaskOptions::new()).await;
    wait_until_deleted(&client, &root, &later).await;
}
