//! `etcd-load`, which runs the benchmark of durable writes against etcd.
//!
//! The program shares its arguments, measurement code and output format with `pinfold-load`. Each
//! session is a separate gRPC connection. Any failed request fails the whole run.

#[path = "../../src/plan.rs"]
mod plan;
#[allow(dead_code, reason = "only the workloads for ZooKeeper need the rest")]
#[path = "../../src/recorder.rs"]
mod recorder;

use std::rc::Rc;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::Parser;
use etcd_client::Client;
use plan::{Plan, Workload};
use recorder::{Measurement, Recorder, Tasks};
use tokio::task::LocalSet;

/// Run the set workload against etcd and print the measurements as JSON
#[derive(Parser)]
struct Args {
    #[command(flatten)]
    plan: Plan,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let Args { plan } = Args::parse();
    ensure!(plan.workload == Workload::Set, "unsupported workload {:?}; use set", plan.workload);
    let measured = LocalSet::new().run_until(put(&plan)).await?;
    println!("{}", serde_json::to_string(&measured)?);
    Ok(())
}

/// Opens a connection and waits until the server has replied on it.
async fn connect(plan: &Plan) -> Result<Client> {
    let mut client = Client::connect([plan.servers[0].to_string()], None).await?;
    client.get("load", None).await?;
    Ok(client)
}

async fn put(plan: &Plan) -> Result<Measurement> {
    let recorder = Rc::new(Recorder::new());
    let mut clients = Vec::new();
    for _ in 0..plan.sessions {
        clients.push(connect(plan).await?);
    }
    let mut writers = Tasks::new();
    for (session, client) in clients.into_iter().enumerate() {
        for _ in 0..plan.window {
            let (mut client, recorder) = (client.kv_client(), recorder.clone());
            let value = vec![b'x'; plan.bytes];
            writers.spawn_local(async move {
                while !recorder.is_finished() {
                    let sent = Instant::now();
                    client.put(format!("load/s{session}"), value.clone(), None).await?;
                    recorder.count(sent.elapsed());
                }
                Ok(())
            });
        }
    }
    recorder.measure(plan, writers).await
}
