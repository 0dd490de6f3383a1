//! A queue with a submitter and a worker, on which calls are measured.

use std::cell::RefCell;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Client, Error, Options};
use pinfold_recipes::internal::AppHost;
use pinfold_recipes::{Assignment, JobId, TaskOptions, TaskQueue};
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::link::{Extensions, ROUND_TRIP, Traffic};
use crate::table::{Column, Cost};
use crate::world::{ADDRESS, NEAR_ADDRESS, SLOW_ADDRESS, World};

pub(crate) const ROOT: &str = "/shop";

/// The time for the requests that follow a call, such as the master's read of a new job.
const FOLLOW_UP: Duration = ROUND_TRIP.saturating_mul(6);
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The state of the queue before each call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Situation {
    /// A job has just finished.
    Busy,
    /// Nothing has happened for this number of seconds.
    Quiet(u64),
    /// The queue is busy, and this number of jobs of 1 kB waits for a worker with their task.
    Backlog(usize),
}

pub(crate) struct Scene {
    pub(crate) client: Client,
    pub(crate) queue: TaskQueue,
    /// Notifies its waiters whenever a handler starts.
    pub(crate) starts: Arc<Notify>,
    world: Arc<World>,
    situation: Situation,
    column: RefCell<Column>,
}

/// An App's worker and master, in a session of their own.
pub(crate) struct RunningWorker {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl RunningWorker {
    pub(crate) async fn stop(self) {
        drop(self.stop);
        self.task.await.unwrap();
    }
}

/// Returns the options of a job that the worker runs.
pub(crate) fn served() -> TaskOptions {
    TaskOptions::new().name("echo")
}

/// Returns the options of a job that keeps waiting.
pub(crate) fn unserved() -> TaskOptions {
    TaskOptions::new().name("undeployed")
}

/// Returns a JSON string of about `bytes`.
pub(crate) fn payload(bytes: usize) -> Bytes {
    format!("{:?}", "x".repeat(bytes)).into()
}

pub(crate) fn round_trips(duration: Duration) -> u64 {
    duration.div_duration_f64(ROUND_TRIP).round() as u64
}

impl Scene {
    pub(crate) async fn start(extensions: Extensions, situation: Situation) -> Scene {
        let world = World::start(extensions);
        let client = connect(&world).await;
        let queue = TaskQueue::new(client.clone(), ROOT);
        if let Situation::Backlog(jobs) = situation {
            queue.submit_batch_with(vec![(payload(1_000), unserved()); jobs]).await.unwrap();
        }
        Scene {
            client,
            queue,
            starts: Arc::default(),
            world,
            situation,
            column: RefCell::default(),
        }
    }

    pub(crate) async fn connect(&self) -> Client {
        connect(&self.world).await
    }

    pub(crate) async fn connect_nearby(&self) -> Client {
        let options = Options { world: Some(self.world.clone()), ..Options::new(NEAR_ADDRESS) };
        Client::connect(options).await.unwrap()
    }

    pub(crate) async fn connect_slowly(&self, session_timeout: Duration) -> Client {
        let options = Options::new(SLOW_ADDRESS);
        let options = Options { world: Some(self.world.clone()), session_timeout, ..options };
        Client::connect(options).await.unwrap()
    }

    pub(crate) fn spawn_worker(&self) -> RunningWorker {
        let world = self.world.clone();
        let starts = self.starts.clone();
        let echo = move |job: Assignment| {
            starts.notify_waiters();
            std::future::ready(Ok(job.payload))
        };
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            let client = connect(&world).await;
            let app = AppHost::new(ROOT).tasks(["echo"]);
            let running = app.worker().id("worker").start(&client).await.unwrap();
            tokio::select! {
                () = running.worker().serve(echo) => {}
                _ = stopped => {}
            }
            running.stop().await.unwrap();
        });
        RunningWorker { stop, task }
    }

    pub(crate) async fn submit(&self, options: TaskOptions) -> Result<JobId, Error> {
        Box::pin(self.queue.submit_with(payload(100), options)).await
    }

    /// Submits a job and waits for its result.
    pub(crate) async fn run(&self, options: TaskOptions) -> Result<JobId, Error> {
        let job = self.submit(options).await?;
        Box::pin(self.queue.result(&job)).await?;
        Ok(job)
    }

    /// Brings about the scene's situation, and records the cost of `call`. The call must send
    /// nothing before it is polled.
    pub(crate) async fn measure<T>(
        &self,
        name: &'static str,
        call: impl Future<Output = Result<T, Error>>,
    ) -> T {
        // A submitter reads a new checkpoint once a second. The pause leaves that to this job.
        sleep(Duration::from_secs(1)).await;
        self.run(served()).await.unwrap();
        self.measure_stopped(name, Box::pin(call)).await
    }

    /// Records the cost of `call` like [`Scene::measure`], on a queue that cannot run a job first.
    pub(crate) async fn measure_stopped<T>(
        &self,
        name: &'static str,
        call: impl Future<Output = Result<T, Error>>,
    ) -> T {
        match self.situation {
            Situation::Quiet(seconds) => sleep(Duration::from_secs(seconds)).await,
            Situation::Busy | Situation::Backlog(_) => sleep(FOLLOW_UP).await,
        }
        self.take_traffic();
        let start = Instant::now();
        let output = timeout(CALL_TIMEOUT, call).await.expect(name).expect(name);
        let round_trips = round_trips(start.elapsed());
        sleep(FOLLOW_UP).await;
        let Traffic { requests, bytes, .. } = self.take_traffic();
        self.column.borrow_mut().record(name, Cost { round_trips, requests, bytes });
        output
    }

    /// Records the cost of one among many overlapping calls, whose durations `calls` returns. That
    /// is the median of their round trips, and the mean of their requests and bytes.
    pub(crate) async fn measure_many(
        &self,
        name: &'static str,
        calls: impl Future<Output = Vec<Duration>>,
    ) {
        sleep(FOLLOW_UP).await;
        self.take_traffic();
        let mut durations = timeout(CALL_TIMEOUT, calls).await.expect(name);
        sleep(FOLLOW_UP).await;
        let Traffic { requests, bytes, .. } = self.take_traffic();

        durations.sort_unstable();
        let count = durations.len() as u64;
        let cost = Cost {
            round_trips: round_trips(durations[durations.len() / 2]),
            requests: requests.div_ceil(count),
            bytes: bytes / count,
        };
        self.column.borrow_mut().record(name, cost);
    }

    /// Records all requests of a minute without a call, including the periodic ones.
    pub(crate) async fn measure_idle(&self) {
        self.take_traffic();
        sleep(Duration::from_secs(60)).await;
        let traffic = self.take_traffic();
        let requests = traffic.requests + traffic.periodic_requests;
        let cost = Cost { round_trips: 0, requests, bytes: traffic.bytes };
        self.column.borrow_mut().record("idle for a minute", cost);
    }

    pub(crate) fn take_traffic(&self) -> Traffic {
        take(&mut self.world.traffic.lock().unwrap())
    }

    pub(crate) fn into_column(self) -> Column {
        self.column.into_inner()
    }
}

async fn connect(world: &Arc<World>) -> Client {
    let options = Options { world: Some(world.clone()), ..Options::new(ADDRESS) };
    Client::connect(options).await.unwrap()
}
