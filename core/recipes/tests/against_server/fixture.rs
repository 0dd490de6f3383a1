//! The shared test fixture, which provides a real server and clients that connect to it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Client, Options, SessionState};
use pinfold_recipes::{
    Assignment, JobId, Master, MasterEvent, MasterOptions, TaskQueue, Worker, WorkerEvent,
    WorkerOptions,
};
use pinfold_server::embedded::{Builder, Server};
use pinfold_testkit::relay::Relay;
use tokio::task::JoinHandle;

use crate::watchdog::Watchdog;

/// The timeout of [`connect_with_short_session`]. The server allows it because its tick is 100 ms.
pub(crate) const SESSION_TIMEOUT: Duration = Duration::from_millis(1_000);

/// The opcodes of the create requests, for tests that drop the connection after one.
pub(crate) const CREATES: [i32; 2] = [1, 15];
/// The opcode of a multi, in the same two-element form as `CREATES`.
pub(crate) const MULTI: [i32; 2] = [14, 14];

/// The server that a test runs against.
pub(crate) struct Fixture {
    /// The embedded server, which stops when the fixture is dropped. This is `None` for an external
    /// server.
    _server: Option<Server>,
    pub(crate) hosts: String,
    /// Comes last, so that it also limits the time that the server takes to stop.
    _watchdog: Watchdog,
}

impl Fixture {
    /// Starts an embedded server. If `PINFOLD_TEST_HOSTS` is set, uses that server instead, which
    /// allows comparisons with other implementations.
    pub(crate) fn start() -> Fixture {
        if let Ok(hosts) = std::env::var("PINFOLD_TEST_HOSTS") {
            return Fixture { _server: None, hosts, _watchdog: Watchdog::start() };
        }
        Fixture::embedded()
    }

    /// Starts an embedded server, even if `PINFOLD_TEST_HOSTS` is set.
    pub(crate) fn embedded() -> Fixture {
        pinfold_recipes::internal::enable_invariant_checks();
        let builder = Server::builder().tick_time_ms(100).property("maxSessionTimeout", "20000");
        let server = builder.and_then(Builder::start).expect("failed to start the server");
        let hosts = server.address();
        Fixture { _server: Some(server), hosts, _watchdog: Watchdog::start() }
    }

    /// Returns a root path that no other test uses, even on a shared server.
    pub(crate) fn root(&self, name: &str) -> String {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let count = NEXT.fetch_add(1, Ordering::Relaxed);
        format!("/{name}-{}-{count}", std::process::id())
    }

    pub(crate) async fn client(&self) -> Client {
        connect(&self.hosts).await
    }

    /// Returns the number of members at a double barrier, or 0 if its znode does not exist yet.
    pub(crate) async fn barrier_members(&self, client: &Client, path: &str) -> usize {
        client.get_children(path).await.map_or(0, |(names, _)| names.len())
    }

    /// Starts a proxy to the server, which a test can use to interrupt connections.
    pub(crate) fn proxy(&self) -> Relay {
        Relay::to(&self.hosts).expect("failed to start the proxy")
    }
}

/// Connects with a session that outlasts the disconnects of a test, even on a busy machine.
pub(crate) async fn connect(hosts: &str) -> Client {
    Client::connect(Options::new(hosts)).await.expect("failed to connect")
}

/// Connects as a user with a password, and without a default ACL.
pub(crate) async fn log_in(hosts: &str, user: &str) -> Client {
    let auth = vec![("digest".to_owned(), Bytes::from(format!("{user}:secret")))];
    Client::connect(Options { auth, ..Options::new(hosts) }).await.expect("failed to connect")
}

/// Connects a client for a test that waits for its session timeout.
pub(crate) async fn connect_with_short_session(hosts: &str) -> Client {
    let mut options = Options::new(hosts);
    options.session_timeout = SESSION_TIMEOUT;
    Client::connect(options).await.expect("failed to connect")
}

/// Connects with a session that survives an [`advance_clock`] by 10 s.
pub(crate) async fn connect_with_long_session(hosts: &str) -> Client {
    let options = Options { session_timeout: Duration::from_secs(40), ..Options::new(hosts) };
    Client::connect(options).await.expect("failed to connect")
}

/// Moves the clock of this test's clients and recipes forward.
pub(crate) async fn advance_clock(by: Duration) {
    tokio::time::pause();
    tokio::time::advance(by).await;
    tokio::time::resume();
}

/// Moves the clock forward like [`advance_clock`], in steps that the session of `client` survives.
pub(crate) async fn pass_time(client: &Client, seconds: u32) {
    for _ in 0..seconds {
        client.exists("/").await.expect("the session is alive");
        advance_clock(Duration::from_secs(1)).await;
    }
}

/// Starts a master with the default options.
pub(crate) async fn start_master(client: &Client, root: &str, id: &str) -> Master {
    let options = MasterOptions::new(id);
    Master::start(client, root, options).await.expect("failed to start the master")
}

/// Waits until a worker has written its first start record.
pub(crate) async fn wait_for_start_record(client: &Client, root: &str, worker: &str) {
    let path = format!("{root}/assign/{worker}");
    let (record, _, mut watch) = client.get_watch(&path).await.expect("read the start record");
    if record.is_empty() {
        watch.next().await;
    }
}

pub(crate) async fn wait_until_elected(master: &Master) -> i64 {
    loop {
        match master.next().await.expect("the master stopped before it was elected") {
            MasterEvent::Elected { token } => return token,
            _ => continue,
        }
    }
}

pub(crate) async fn start_worker(client: &Client, root: &str, id: &str, capacity: u32) -> Worker {
    Worker::start(client, root, WorkerOptions::new(id, capacity))
        .await
        .expect("failed to start the worker")
}

pub(crate) async fn next_assignment(worker: &Worker) -> Assignment {
    loop {
        match worker.next().await.expect("the worker stopped before it got a task") {
            WorkerEvent::Assigned(assignment) => return assignment,
            _ => continue,
        }
    }
}

/// A queue with a master and a worker that has eight slots.
pub(crate) struct ServedQueue {
    pub(crate) client: Client,
    pub(crate) root: String,
    pub(crate) queue: TaskQueue,
    pub(crate) master: Master,
    pub(crate) worker: Worker,
}

impl ServedQueue {
    /// Starts the master, and a worker that has these tasks.
    pub(crate) async fn start(fixture: &Fixture, tasks: &[&str]) -> ServedQueue {
        let client = fixture.client().await;
        let root = fixture.root("served");
        let master = start_master(&client, &root, "m").await;
        wait_until_elected(&master).await;
        let abilities = tasks.iter().map(|name| format!("{name}()")).collect();
        let options = WorkerOptions { abilities, ..WorkerOptions::new("w", 8) };
        let worker = Worker::start(&client, &root, options).await.expect("start the worker");
        ServedQueue { queue: TaskQueue::new(client.clone(), &root), client, root, master, worker }
    }

    pub(crate) async fn replace_master(&mut self) {
        let next = start_master(&self.client, &self.root, "next").await;
        std::mem::replace(&mut self.master, next).stop().await.expect("stop the master");
        wait_until_elected(&self.master).await;
    }

    pub(crate) async fn expect_start(&self, job: &JobId) {
        assert_eq!(next_assignment(&self.worker).await.task, *job);
    }
}

/// Spawns a job that completes every assignment with its own payload. It returns the number of
/// completed assignments when the worker stops.
pub(crate) fn spawn_echo_worker(worker: Worker) -> JoinHandle<u64> {
    tokio::spawn(async move {
        let mut done = 0;
        while let Some(event) = worker.next().await {
            if let WorkerEvent::Assigned(assignment) = event {
                let outcome = worker.complete(&assignment.task, assignment.payload).await;
                done += u64::from(outcome.is_ok());
            }
        }
        done
    })
}

/// Waits for the results of `jobs` and returns them in the same order. Panics if a result is
/// delivered twice.
pub(crate) async fn all_results(queue: &TaskQueue, jobs: &[JobId]) -> Vec<Bytes> {
    let mut results = queue.results();
    let mut found = std::collections::HashMap::new();
    while found.len() < jobs.len() {
        let result = results.next().await.unwrap().unwrap();
        let body = result.result.expect("the task was dead-lettered");
        assert!(
            found.insert(result.job.clone(), body).is_none(),
            "duplicate result for {}",
            result.job
        );
    }
    jobs.iter().map(|job| found[job].clone()).collect()
}

pub(crate) async fn children(client: &Client, path: &str) -> Vec<String> {
    let mut names = client.get_children(path).await.expect("failed to list the children").0;
    names.sort();
    names
}

/// Waits until the client's session has expired.
pub(crate) async fn wait_for_expiry(client: &Client) {
    let mut states = client.states();
    let result = states.wait_for(|state| *state == SessionState::Expired).await;
    assert!(result.is_ok(), "the client was dropped before its session expired");
}
