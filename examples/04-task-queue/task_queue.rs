//! Runs a task queue without a master. A worker claims each task and commits its result exactly
//! once.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Client, Options};
use pinfold_recipes::{TaskOptions, TaskQueue};
use pinfold_server::Server;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let hosts_arg = std::env::args().nth(1);
    let server = if hosts_arg.is_none() { Some(Server::start()?) } else { None };
    let hosts = hosts_arg.or(server.as_ref().map(Server::address)).unwrap_or_default();
    let client = Client::connect(Options::new(hosts)).await?;
    let queue = TaskQueue::new(client.clone(), "/queue");

    let mut tasks = Vec::new();
    for text in ["one", "two", "three"] {
        let task = queue.submit_with(Bytes::from(text), TaskOptions::new()).await?;
        tasks.push((text, task));
    }
    println!("submitted {}", tasks.len());
    for _ in &tasks {
        // Dropping a claim before it is complete fails the attempt, and the task is retried.
        let claim = queue.claim("worker").await?;
        if !claim.is_held() {
            return Err("the claim was lost".into());
        }
        let text = String::from_utf8_lossy(&claim.payload).into_owned();
        println!("claimed {text}");
        claim.complete(text.to_uppercase().into()).await?;
    }
    for (text, task) in &tasks {
        let result = queue.result(task).await?.result?;
        println!("result {text} = {}", String::from_utf8_lossy(&result));
    }
    let counts = queue.counts().await?;
    let (waiting, assigned, done) = (counts.waiting, counts.assigned, counts.done);
    println!("counts: waiting {waiting}, assigned {assigned}, done {done}");
    // The queue keeps each result until a client deletes it. A master can delete old results
    // automatically, but this example runs no master.
    queue.forget_results(Duration::from_secs(3_600)).await?;

    drop(queue);
    client.close().await?;
    println!("done");
    if let Some(server) = server {
        server.stop()?;
    }
    Ok(())
}
