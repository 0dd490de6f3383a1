//! Runs a master that assigns tasks to workers, which count lines, words and bytes.
//!
//! ```text
//! master_worker [HOSTS]                  run the whole demo in one process
//! master_worker master HOSTS ROOT ID     run one master candidate until SIGINT or SIGTERM
//! master_worker worker HOSTS ROOT ID     run one worker whose tasks are file paths
//! ```

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Client, Options};
use pinfold_recipes::{
    Master, MasterEvent, MasterOptions, TaskQueue, Worker, WorkerEvent, WorkerOptions, submit,
};
use pinfold_server::Server;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::{JoinSet, block_in_place};

type Outcome = Result<(), Box<dyn std::error::Error>>;

#[tokio::main]
async fn main() -> Outcome {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["master", hosts, root, id] => run_master(hosts, root, id).await,
        ["worker", hosts, root, id] => run_worker(hosts, root, id).await,
        [hosts] => run_demo(hosts).await,
        [] => {
            let server = Server::start()?;
            run_demo(&server.address()).await?;
            server.stop()?;
            Ok(())
        }
        _ => Err("usage: master_worker [HOSTS] | master|worker HOSTS ROOT ID".into()),
    }
}

/// Counts the lines, words and bytes in `data`, and returns the counts as JSON.
///
/// Each newline counts as one line. A word is a run of bytes other than space, \t, \n, \v, \f and
/// \r.
fn count(data: &[u8]) -> Bytes {
    let is_space = |byte: &u8| matches!(byte, b' ' | b'\t'..=b'\r');
    let lines = data.iter().filter(|byte| **byte == b'\n').count();
    let words = data.split(is_space).filter(|word| !word.is_empty()).count();
    let bytes = data.len();
    format!("{{\"lines\":{lines},\"words\":{words},\"bytes\":{bytes}}}").into()
}

async fn run_demo(hosts: &str) -> Outcome {
    let root = "/app";
    let client = Client::connect(Options::new(hosts)).await?;
    let master = Master::start(&client, root, options("m1")).await?;
    let mut workers = Vec::new();
    for id in ["w1", "w2"] {
        let worker = Arc::new(Worker::start(&client, root, WorkerOptions::new(id, 2)).await?);
        let working = tokio::spawn(work(worker.clone(), |payload| Ok(count(&payload)), None));
        workers.push((worker, working));
    }

    let texts = ["one", "two words", "three words here", "", "a b c d", "tab\tand newline\n"];
    let mut tasks = Vec::new();
    for text in texts {
        tasks.push(submit(&client, root, Bytes::from(text)).await?);
    }
    let queue = TaskQueue::new(client.clone(), root);
    for (number, task) in (1..).zip(&tasks) {
        let counts: serde_json::Value = serde_json::from_slice(&queue.result(task).await?.result?)?;
        let (lines, words, bytes) = (&counts["lines"], &counts["words"], &counts["bytes"]);
        println!("task {number}: {lines} lines, {words} words, {bytes} bytes");
    }
    println!("done: {} tasks, {} workers, 1 master", tasks.len(), workers.len());

    for (worker, working) in workers {
        working.abort();
        // Wait for the aborted task to drop its reference to the worker. The task's result does not
        // matter.
        let _ = working.await;
        if let Ok(worker) = Arc::try_unwrap(worker) {
            worker.stop().await?;
        }
    }
    master.stop().await?;
    client.close().await?;
    Ok(())
}

/// Processes the tasks assigned to `worker` until the worker ends. Each result is committed in the
/// background while the next task is processed.
async fn work(
    worker: Arc<Worker>,
    handle: impl Fn(Bytes) -> Result<Bytes, String>,
    log_id: Option<String>,
) {
    let mut commits = JoinSet::new();
    while let Some(event) = worker.next().await {
        if let (WorkerEvent::Revoked { task, .. }, Some(id)) = (&event, &log_id) {
            println!("worker {id} lost {task}");
        }
        let WorkerEvent::Assigned(assignment) = event else { continue };
        if let Some(id) = &log_id {
            println!("worker {id} task {}", assignment.task);
        }
        // The handler blocks this thread, and the client runs on the same runtime. We use
        // `block_in_place` so that the client can keep running in the meantime.
        let handled = block_in_place(|| handle(assignment.payload.clone()));
        let worker = worker.clone();
        commits.spawn(async move {
            let failed = match handled {
                Ok(result) => {
                    worker.complete(&assignment, result).await.map_err(|error| error.to_string())
                }
                Err(reason) => Err(reason),
            };
            if let Err(reason) = failed {
                // If the task has been reassigned, reporting the failure returns an error. We
                // ignore the error, because another worker will process the task.
                let _ = worker.fail(&assignment, reason).await;
            }
        });
        while commits.try_join_next().is_some() {}
    }
}

/// Returns options for a master that deletes results after one hour. By default, results are kept
/// forever.
fn options(id: &str) -> MasterOptions {
    MasterOptions { retention: Some(Duration::from_secs(3_600)), ..MasterOptions::new(id) }
}

async fn run_master(hosts: &str, root: &str, id: &str) -> Outcome {
    let client = Client::connect(Options::new(hosts)).await?;
    let master = Master::start(&client, root, options(id)).await?;
    let events = async {
        while let Some(event) = master.next().await {
            if let MasterEvent::Elected { token } = event {
                println!("master {id} elected {token}");
            }
        }
    };
    tokio::select! {
        () = events => {}
        signal = shutdown_signal() => signal?,
    }
    master.stop().await?;
    client.close().await?;
    Ok(())
}

async fn run_worker(hosts: &str, root: &str, id: &str) -> Outcome {
    let client = Client::connect(Options::new(hosts)).await?;
    let worker = Arc::new(Worker::start(&client, root, WorkerOptions::new(id, 32)).await?);
    println!("worker {id} ready");
    tokio::select! {
        () = work(worker.clone(), |path| count_file(&path), Some(id.to_owned())) => {}
        signal = shutdown_signal() => signal?,
    }
    if let Ok(worker) = Arc::try_unwrap(worker) {
        worker.stop().await?;
    }
    client.close().await?;
    Ok(())
}

fn count_file(path: &[u8]) -> Result<Bytes, String> {
    let path = std::str::from_utf8(path).map_err(|error| error.to_string())?;
    let data = std::fs::read(path).map_err(|error| format!("{path}: {error}"))?;
    Ok(count(&data))
}

async fn shutdown_signal() -> std::io::Result<()> {
    let (mut interrupt, mut terminate) =
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    Ok(())
}
