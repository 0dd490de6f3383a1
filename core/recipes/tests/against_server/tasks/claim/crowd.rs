//! Tests of queues with nine or more claiming workers, which share a scout.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use pinfold_client::{Acl, Client, CreateMode, Options, Perms};
use pinfold_recipes::{Cause, Claim, SubmitOptions, TaskId, TaskQueue, ensure_path};
use pinfold_server::embedded::Server;
use pinfold_testkit::raw_client::ask;
use tokio::task::{JoinHandle, JoinSet};

use crate::fixture::{Fixture, MULTI, children};

/// The opcode of `setData`, which writes wants and hints.
const SET_DATA: [i32; 2] = [5, 5];

/// Connects with a session that outlasts every test, so that no test depends on its expiry.
async fn connect(hosts: &str) -> Client {
    let options = Options { session_timeout: Duration::from_secs(40), ..Options::new(hosts) };
    Client::connect(options).await.expect("connect")
}

async fn wait_until(mut condition: impl AsyncFnMut() -> bool) {
    while !condition().await {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

async fn count_children(client: &Client, path: &str) -> usize {
    client.get_children(path).await.map_or(0, |(names, _)| names.len())
}

fn start_claim(queue: &TaskQueue, worker: &str, abilities: &[&str]) -> JoinHandle<Claim> {
    let (queue, worker) = (queue.clone(), worker.to_owned());
    let abilities: Vec<_> = abilities.iter().map(|ability| (*ability).to_owned()).collect();
    tokio::spawn(async move { queue.claim_able(&worker, &abilities).await.expect("claim a task") })
}

/// A queue with enough registered workers for a crowd.
struct CrowdedQueue {
    fixture: Fixture,
    root: String,
    client: Client,
    queue: TaskQueue,
}

impl CrowdedQueue {
    async fn start() -> CrowdedQueue {
        let fixture = Fixture::with_tick_ms(2_000);
        let (root, client) = (fixture.root("queue"), connect(&fixture.hosts).await);
        ensure_path(&client, &format!("{root}/workers")).await.expect("create the parent");
        for number in 0..8 {
            let (path, acl) = (format!("{root}/workers/idle{number}"), Acl::client_default());
            client.create(&path, "", CreateMode::Ephemeral, &acl).await.expect("register");
        }
        let queue = TaskQueue::new(client.clone(), &root);
        CrowdedQueue { fixture, root, client, queue }
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.root)
    }

    async fn exists(&self, name: &str) -> bool {
        self.client.exists(&self.path(name)).await.expect("send the query").is_some()
    }

    async fn handle(&self) -> TaskQueue {
        self.handle_at(&self.fixture.hosts).await
    }

    async fn handle_at(&self, hosts: &str) -> TaskQueue {
        TaskQueue::new(connect(hosts).await, &self.root)
    }

    /// Makes `queue` the scout, and leaves it without a request of its own.
    async fn elect(&self, queue: TaskQueue) -> TaskQueue {
        let claiming = start_claim(&queue, "scout", &[]);
        wait_until(async || self.exists("scout").await).await;
        claiming.abort();
        claiming.await.expect_err("no task is waiting");
        queue
    }

    /// Starts a claim, and waits until the worker's mailbox asks for a task.
    async fn ask(&self, queue: &TaskQueue, worker: &str, abilities: &[&str]) -> JoinHandle<Claim> {
        let claiming = start_claim(queue, worker, abilities);
        let has_asked = async || {
            let listed = self.client.get_children(&self.path("standby")).await;
            let names = listed.unwrap_or_default().0;
            let read = |name| self.client.get(&self.path(&format!("standby/{name}")));
            let mut records = join_all(names.iter().map(read)).await.into_iter().flatten();
            records.any(|(data, _)| String::from_utf8_lossy(&data).contains(&format!("{worker:?}")))
        };
        wait_until(has_asked).await;
        claiming
    }

    async fn submit(&self, options: SubmitOptions) -> TaskId {
        let options = SubmitOptions { initial_backoff_ms: 0, ..options };
        self.queue.submit(Bytes::new(), options).await.expect("submit")
    }

    /// Submits a task and checks that `claiming` receives it.
    async fn assert_served(&self, claiming: JoinHandle<Claim>) {
        let task = self.submit(SubmitOptions::default()).await;
        let claim = claiming.await.expect("join the task");
        assert_eq!((&claim.task, claim.attempt), (&task, 1));
        claim.complete(Bytes::new()).await.expect("commit the result");
    }
}

/// Returns the number of requests, replies and events for each task. The tasks are submitted one at
/// a time, then in batches that leave most workers idle, and then as a backlog.
async fn packets_per_task(workers: usize) -> [usize; 3] {
    let server = Server::start().expect("start the server");
    let (address, mut running) = (server.address(), JoinSet::new());
    for number in 0..workers {
        let queue = TaskQueue::new(connect(&address).await, "/q");
        running.spawn(async move {
            while let Ok(claim) = queue.claim(&format!("w{number}")).await {
                claim.complete(Bytes::new()).await.expect("commit the result");
            }
        });
    }
    let client = connect(&address).await;
    wait_until(async || count_children(&client, "/q/standby").await == workers - 1).await;
    let packets = || -> usize {
        let report = ask(&address, "srvr");
        let lines = report.lines().filter_map(|line| line.split_once(": "));
        let counts = lines.filter(|(name, _)| ["Received", "Sent"].contains(name));
        counts.map(|(_, count)| count.parse::<usize>().expect("a count")).sum()
    };
    let (queue, mut costs) = (TaskQueue::new(client, "/q"), Vec::new());
    // The first round only lets the workers finish starting.
    for (rounds, batch) in [(1, workers), (30, 1), (8, 8), (1, 200)] {
        let before = packets();
        for _ in 0..rounds {
            for task in queue.submit_many(vec![Bytes::new(); batch]).await.expect("submit") {
                queue.result(&task).await.expect("get the result").result.expect("success");
            }
        }
        costs.push((packets() - before) / (rounds * batch));
    }
    running.shutdown().await;
    [costs[1], costs[2], costs[3]]
}

/// If all workers watched the queue, each further worker would add at least two events to a task.
#[tokio::test]
async fn packets_per_task_do_not_grow_with_the_number_of_workers() {
    let (few, many) = (packets_per_task(10).await, packets_per_task(50).await);
    assert!(few.iter().zip(many).all(|(few, many)| 2 * many < 3 * few), "{few:?} and {many:?}");
}

#[tokio::test]
async fn standbys_receive_tasks_by_priority_needs_and_delay() {
    let crowd = CrowdedQueue::start().await;
    let _scout = crowd.elect(crowd.handle().await).await;
    let options = |priority| SubmitOptions { priority, ..SubmitOptions::default() };
    crowd.submit(SubmitOptions { delay_ms: 3_600_000, ..options(9) }).await;
    let gpu = crowd.submit(SubmitOptions { needs: vec!["gpu".to_owned()], ..options(8) }).await;
    let (low, high) = (crowd.submit(options(1)).await, crowd.submit(options(2)).await);
    let delayed = crowd.submit(SubmitOptions { delay_ms: 100, ..options(0) }).await;
    let (plain, able) = (crowd.handle().await, crowd.handle().await);
    let mut held = Vec::new();
    for expected in [high, low, delayed] {
        held.push(plain.claim("plain").await.expect("claim a task"));
        assert_eq!(held.last().map(|claim| &claim.task), Some(&expected));
    }
    assert_eq!(start_claim(&able, "able", &["gpu"]).await.expect("join the task").task, gpu);
    assert_eq!(count_children(&crowd.client, &crowd.path("standby")).await, 2);
}

#[tokio::test]
async fn paused_standby_claims_nothing_but_start_deadlines_still_pass() {
    let crowd = CrowdedQueue::start().await;
    let _scout = crowd.elect(crowd.handle().await).await;
    let claiming = crowd.ask(&crowd.handle().await, "w", &[]).await;
    let assert_expires = async || {
        let options = SubmitOptions { schedule_to_start_ms: 100, ..SubmitOptions::default() };
        let task = crowd.submit(options).await;
        crowd.queue.result(&task).await.expect("wait for the task");
        let letter = crowd.queue.dead_letter(&task).await.expect("send the query");
        assert_eq!(letter.map(|letter| letter.cause), Some(Cause::Deadline));
    };
    crowd.queue.pause().await.expect("pause");
    assert_expires().await;
    crowd.queue.pause_worker("w").await.expect("pause the worker");
    crowd.queue.resume().await.expect("resume");
    assert_expires().await;
    crowd.queue.resume_worker("w").await.expect("resume the worker");
    crowd.assert_served(claiming).await;
}

#[tokio::test]
async fn frozen_scout_is_replaced_before_its_session_ends() {
    let crowd = CrowdedQueue::start().await;
    let proxy = crowd.fixture.proxy();
    let scout = crowd.elect(crowd.handle_at(proxy.address()).await).await;
    let standby = crowd.handle().await;
    let claiming = crowd.ask(&standby, "w", &[]).await;
    proxy.silence();
    crowd.assert_served(claiming).await;
    assert!(crowd.exists("workers/scout").await);
    // The former scout continues as a standby.
    proxy.open();
    crowd.assert_served(crowd.ask(&scout, "scout", &[]).await).await;
}

#[tokio::test]
async fn task_passes_over_standbys_that_are_frozen_or_no_longer_waiting() {
    let crowd = CrowdedQueue::start().await;
    let _scout = crowd.elect(crowd.handle().await).await;
    let (cancelled, proxy) = (crowd.handle().await, crowd.fixture.proxy());
    crowd.ask(&cancelled, "cancelled", &[]).await.abort();
    let _frozen = crowd.ask(&crowd.handle_at(proxy.address()).await, "frozen", &[]).await;
    proxy.silence();
    crowd.assert_served(crowd.ask(&crowd.handle().await, "w", &[]).await).await;
    assert!(crowd.exists("workers/frozen").await);
}

#[tokio::test]
async fn standby_takes_over_the_seat_and_the_task_of_a_vanished_scout() {
    let crowd = CrowdedQueue::start().await;
    let client = connect(&crowd.fixture.hosts).await;
    let scout = crowd.elect(TaskQueue::new(client.clone(), &crowd.root)).await;
    let task = crowd.submit(SubmitOptions::default()).await;
    let _held = scout.claim("scout").await.expect("claim a task");
    let standbys = [crowd.handle().await, crowd.handle().await];
    let mut first = crowd.ask(&standbys[0], "a", &[]).await;
    let mut second = crowd.ask(&standbys[1], "b", &[]).await;
    client.close().await.expect("close");
    let (claim, other) = tokio::select! {
        claim = &mut first => (claim, second),
        claim = &mut second => (claim, first),
    };
    let claim = claim.expect("join the task");
    assert_eq!((&claim.task, claim.attempt), (&task, 2));
    crowd.assert_served(other).await;
}

#[tokio::test]
async fn retry_goes_to_another_standby() {
    let crowd = CrowdedQueue::start().await;
    let _scout = crowd.elect(crowd.handle().await).await;
    let (task, failing) = (crowd.submit(SubmitOptions::default()).await, crowd.handle().await);
    let claim = failing.claim("failing").await.expect("claim a task");
    let first_in_line = crowd.ask(&failing, "failing", &[]).await;
    let other = crowd.ask(&crowd.handle().await, "other", &[]).await;
    claim.fail("broken").await.expect("fail the attempt");
    let retry = tokio::select! {
        claim = first_in_line => panic!("{claim:?}"),
        claim = other => claim.expect("join the task"),
    };
    assert_eq!((&retry.task, retry.attempt), (&task, 2));
}

#[tokio::test]
async fn lost_replies_strand_no_task() {
    let crowd = CrowdedQueue::start().await;
    let proxies = [crowd.fixture.proxy(), crowd.fixture.proxy()];
    let _scout = crowd.elect(crowd.handle_at(proxies[0].address()).await).await;
    let standby = crowd.handle_at(proxies[1].address()).await;
    crowd.assert_served(crowd.ask(&standby, "w", &[]).await).await;
    // Lose the reply to a hint, to a want and to a claim.
    for (proxy, ops) in [(&proxies[0], SET_DATA), (&proxies[1], SET_DATA), (&proxies[1], MULTI)] {
        proxy.cut_after(ops);
        crowd.assert_served(start_claim(&standby, "w", &[])).await;
        wait_until(async || proxy.was_cut()).await;
    }
}

#[tokio::test]
async fn worker_that_may_not_create_a_mailbox_watches_the_queue() {
    let crowd = CrowdedQueue::start().await;
    let _scout = crowd.elect(crowd.handle().await).await;
    let mut acl = Acl::open_unsafe();
    acl[0].perms = Perms::READ;
    let parent = crowd.path("standby");
    crowd.client.create(&parent, "", CreateMode::Persistent, &acl).await.expect("create");
    crowd.assert_served(start_claim(&crowd.handle().await, "w", &[])).await;
    assert!(children(&crowd.client, &parent).await.is_empty());
}

#[tokio::test]
async fn application_znode_in_the_place_of_the_scout_is_left_alone() {
    let crowd = CrowdedQueue::start().await;
    let (path, acl) = (crowd.path("scout"), Acl::client_default());
    crowd.client.create(&path, "data", CreateMode::Persistent, &acl).await.expect("create");
    crowd.assert_served(start_claim(&crowd.handle().await, "w", &[])).await;
    let (data, stat) = crowd.client.get(&path).await.expect("read the znode");
    assert_eq!((&data[..], stat.version), (&b"data"[..], 0));
}

#[tokio::test]
async fn crowd_disbands_when_few_workers_remain() {
    let crowd = CrowdedQueue::start().await;
    let _scout = crowd.elect(crowd.handle().await).await;
    let claiming = crowd.ask(&crowd.handle().await, "w", &[]).await;
    for number in 0..4 {
        let path = crowd.path(&format!("workers/idle{number}"));
        crowd.client.delete(&path, -1).await.expect("unregister");
    }
    wait_until(async || !crowd.exists("scout").await).await;
    wait_until(async || count_children(&crowd.client, &crowd.path("standby")).await == 0).await;
    crowd.assert_served(claiming).await;
}
