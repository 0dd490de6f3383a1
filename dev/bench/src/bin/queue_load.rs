//! `pinfold-queue-load`, which runs tasks on a queue that keeps old results.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use clap::{Parser, Subcommand};
use hdrhistogram::Histogram;
use pinfold_bench::{Latency, Measurement};
use pinfold_client::{Acl, Client, CreateMode, MultiOp, Options, SessionState};
use pinfold_recipes::{
    Master, MasterOptions, TaskOptions, TaskQueue, Worker, WorkerEvent, WorkerOptions,
    advance_sequences, ensure_path,
};
use tokio::task::{JoinSet, spawn_blocking};

const ROOT: &str = "/old-queue";
const RESULTS: &str = "/old-queue/results";
const WORKERS: usize = 4;
const WORKER_CAPACITY: u32 = 32;
/// The number of results that one multi creates.
const RESULTS_PER_MULTI: usize = 1_000;
const DAY: Duration = Duration::from_secs(86_400);
/// The interval at which results expire. It is that of a queue that keeps 4,000,000 for a day.
const EXPIRY_INTERVAL: Duration = Duration::from_micros(21_600);
/// How long the master may still take to delete a result after a very short measurement.
const DELETION_TIMEOUT: Duration = Duration::from_secs(10);

/// Run tasks on a queue that keeps old results
#[derive(Parser)]
#[command(name = "pinfold-queue-load")]
struct Args {
    /// Address of the server
    address: String,
    #[command(subcommand)]
    step: Step,
}

#[derive(Subcommand)]
enum Step {
    /// Fill the queue with results
    Fill {
        /// Number of results
        results: u32,
        /// Total duration of the measurements that will follow
        seconds: f64,
    },
    /// Run tasks for one turn per line of input, and then print the measurement as JSON
    Run {
        /// Number of sessions that submit tasks
        submitters: usize,
        /// Number of unfinished tasks per submitter
        window: usize,
        /// Duration of a turn
        seconds: f64,
    },
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let Args { address, step } = Args::parse();
    match step {
        Step::Fill { results, seconds } => {
            let client = Client::connect(Options::new(&address)).await?;
            fill(&client, results, Duration::from_secs_f64(seconds)).await
        }
        Step::Run { submitters, window, seconds } => {
            let mut clients = Vec::new();
            for _ in 0..1 + WORKERS + submitters {
                clients.push(Client::connect(Options::new(&address)).await?);
            }
            let measured = run(&clients, window, Duration::from_secs_f64(seconds)).await?;
            println!("{}", serde_json::to_string(&measured)?);
            // The next measurement must not wait for these sessions to expire.
            for client in clients {
                client.close().await?;
            }
            Ok(())
        }
    }
}

/// Runs a master on the first client, the workers on the next ones, and submitters on the rest.
async fn run(clients: &[Client], window: usize, duration: Duration) -> Result<Measurement> {
    let (master, workers, submitters) =
        (&clients[0], &clients[1..=WORKERS], &clients[1 + WORKERS..]);
    // The oldest results expire from now on. The others outlast the measurement.
    let oldest = oldest_result(master).await?;
    let retention = Some(oldest.as_ref().map_or(DAY, |(_, age)| *age));

    // The measurement includes the election, as after a change of master.
    let mut turn = next_turn().await?;
    let options = MasterOptions { retention, ..MasterOptions::new("m") };
    let _master = Master::start(master, ROOT, options).await?;
    let (mut working, mut submitting) = (JoinSet::new(), JoinSet::new());
    for (index, client) in workers.iter().enumerate() {
        working.spawn(work(client.clone(), format!("w{index}")));
    }
    let queues: Vec<_> = submitters.iter().map(|it| TaskQueue::new(it.clone(), ROOT)).collect();
    let (mut latencies, mut seconds) = (Histogram::<u64>::new(3)?, 0.0);
    while let Some(started) = turn {
        for queue in queues.iter().cycle().take(queues.len() * window) {
            submitting.spawn(submit_until(queue.clone(), started + duration));
        }
        while !submitting.is_empty() {
            tokio::select! {
                Some(outcome) = submitting.join_next() => latencies.add(outcome??)?,
                Some(worker) = working.join_next() => {
                    worker??;
                    bail!("a worker stopped before the end of the run");
                }
            }
        }
        seconds += started.elapsed().as_secs_f64();
        turn = next_turn().await?;
    }
    let operations = latencies.len();
    let expired = clients.iter().filter(|client| client.state() == SessionState::Expired).count();
    ensure!(expired == 0, "{expired} of {} sessions expired", clients.len());
    if let Some((path, _)) = oldest
        && let (Some(_), mut watch) = master.exists_watch(&path).await?
    {
        let deleted = tokio::time::timeout(DELETION_TIMEOUT, watch.next()).await;
        deleted.context("the master did not delete the oldest result")?;
    }
    let [p50, p99, p999, max] =
        [0.5, 0.99, 0.999, 1.0].map(|at| latencies.value_at_quantile(at) as f64);
    let (per_second, latency) = (operations as f64 / seconds, Latency { p50, p99, p999, max });
    Ok(Measurement { operations, seconds, per_second, latency, ..Measurement::default() })
}

/// Waits for the harness to start a turn. Returns the start time, or `None` after the last turn.
async fn next_turn() -> Result<Option<Instant>> {
    println!("ready");
    let line = spawn_blocking(|| std::io::stdin().lines().next()).await?;
    Ok(line.transpose()?.map(|_| Instant::now()))
}

/// Returns the path and the age of the oldest result, if there is one.
async fn oldest_result(client: &Client) -> Result<Option<(String, Duration)>> {
    let (names, _) = client.get_children_after(RESULTS, "", 1).await?;
    let Some(path) = names.first().map(|name| format!("{RESULTS}/{name}")) else { return Ok(None) };
    let (_, stat) = client.get(&path).await?;
    Ok(Some((path, Duration::from_millis(client.wall_ms().abs_diff(stat.ctime)))))
}

/// Creates `count` results. For `duration`, they are created at the rate at which they expire.
async fn fill(client: &Client, count: u32, duration: Duration) -> Result<()> {
    let tasks = format!("{ROOT}/tasks");
    ensure_path(client, &tasks).await?;
    ensure_path(client, RESULTS).await?;
    let create = |number: u32| {
        let now = client.wall_ms();
        let times = format!(r#""submitted":{now},"started":{now},"ended":{now}"#);
        let record =
            format!("{{\"attempt\":1,\"worker\":\"w0\",\"id\":\"a-{number}\",{times}}}\n3");
        let path = format!("{RESULTS}/t-{number:010}");
        MultiOp::create(path, record, CreateMode::Persistent, &Acl::open_unsafe())
    };
    let (mut numbers, started) = (0..count, Instant::now());
    while started.elapsed() < duration
        && let Some(number) = numbers.next()
    {
        client.multi(vec![create(number)]).await?;
        tokio::time::sleep(EXPIRY_INTERVAL).await;
    }
    while !numbers.is_empty() {
        client.multi(numbers.by_ref().take(RESULTS_PER_MULTI).map(create).collect()).await?;
    }
    advance_sequences(client, &[(tasks, count)]).await.context("cannot advance the task numbers")
}

/// Runs one task after another until `end`, and returns their latencies in microseconds.
async fn submit_until(queue: TaskQueue, end: Instant) -> Result<Histogram<u64>> {
    let (mut latencies, payload) = (Histogram::new(3)?, Bytes::from(vec![b'x'; 100]));
    while latencies.is_empty() || Instant::now() < end {
        let submitted = Instant::now();
        let task = queue.submit_with(payload.clone(), TaskOptions::new()).await?;
        queue.result(&task).await?.result.map_err(|error| anyhow!("a task failed: {error}"))?;
        latencies.record(u64::try_from(submitted.elapsed().as_micros())?)?;
    }
    Ok(latencies)
}

async fn work(client: Client, id: String) -> Result<()> {
    let options = WorkerOptions::new(id, WORKER_CAPACITY);
    let worker = Arc::new(Worker::start(&client, ROOT, options).await?);
    let mut commits = JoinSet::new();
    while let Some(event) = worker.next().await {
        let WorkerEvent::Assigned(task) = event else { continue };
        let worker = worker.clone();
        commits.spawn(async move { worker.complete(&task, task.payload.clone()).await });
        while let Some(result) = commits.try_join_next() {
            result??;
        }
    }
    Ok(())
}
