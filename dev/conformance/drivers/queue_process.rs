//! A master, a worker, a claiming worker, an App or an operator for
//! `cargo x conformance released shared-queue`.
//!
//! That check also compiles this file against the crates of the last release, so the file may use
//! only names that both versions have. An App is a child of `pinfold work --exec`, and ends with
//! it. Any other process runs until its standard input is closed.

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Client, Options};
use pinfold_recipes::app::{App, Attempt, AttemptError, Handlers, Task};
use pinfold_recipes::{
    Assignment, Failure, JobId, Master, MasterOptions, TaskQueue, Worker, WorkerOptions,
};

const USAGE: &str =
    "usage: pinfold-queue-process HOSTS ROOT master|worker|claimer|app|cancel|replay ID";

const DOUBLE: Task<(u32,), u32> = Task::new("double");

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [hosts, root, role, id] = &arguments[..] else { return Err(USAGE.into()) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    if role == "app" {
        return runtime.block_on(run_app(root));
    }

    std::thread::spawn(|| {
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        std::process::exit(0);
    });
    runtime.block_on(run(hosts, root, role, id))
}

async fn run_app(root: &str) -> Result<(), Box<dyn Error>> {
    Ok(App::new(root)?.work(Handlers::new().task(DOUBLE, double), 2).await?)
}

async fn double(_attempt: Attempt, (number,): (u32,)) -> Result<u32, AttemptError> {
    Ok(2 * number)
}

async fn run(hosts: &str, root: &str, role: &str, id: &str) -> Result<(), Box<dyn Error>> {
    let mut options = Options::new(hosts);
    options.session_timeout = Duration::from_secs(4);
    let client = Client::connect(options).await?;
    match role {
        "master" => {
            let master = Master::start(&client, root, MasterOptions::new(id)).await?;
            while master.next().await.is_some() {}
        }
        "worker" => {
            let worker = Worker::start(&client, root, WorkerOptions::new(id, 3)).await?;
            worker.serve(|job: Assignment| handle(job.payload, job.attempt)).await;
        }
        "claimer" => {
            let queue = TaskQueue::new(client, root);
            loop {
                // After an error, the job is reclaimed and the next claim uses a new session.
                let Ok(claim) = queue.claim(id).await else {
                    tokio::time::sleep(Duration::from_millis(100)).await;
                    continue;
                };
                let _ = match handle(claim.payload.clone(), claim.attempt).await {
                    Ok(result) => claim.complete(result).await,
                    Err(failure) => claim.fail(failure).await,
                };
            }
        }
        "cancel" | "replay" => {
            let mut job = JobId::parse(id).ok_or("invalid job ID")?;
            let queue = TaskQueue::new(client, root);
            if role == "replay" {
                job = queue.replay(&job).await?;
            } else if !queue.cancel(&job, "obsolete").await? {
                return Err(format!("{job} has finished").into());
            }
            println!("{job}");
            return Ok(());
        }
        _ => return Err(USAGE.into()),
    }
    Err(format!("the {role} has stopped").into())
}

/// Returns the payload as the result. A payload that ends with `!` fails its first attempt, and
/// `hang` never returns.
async fn handle(payload: Bytes, attempt: u32) -> Result<Bytes, Failure> {
    if payload == "hang" {
        return std::future::pending().await;
    }
    tokio::time::sleep(Duration::from_millis(100)).await;
    if attempt == 1 && payload.ends_with(b"!") { Err("first attempt".into()) } else { Ok(payload) }
}
