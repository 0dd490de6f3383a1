//! A workload that deploys and rolls back the versions of one App, while restores lose its
//! schedules and a remote caller submits its task. In the end, the schedules must be those of the
//! only version that still runs.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Client, Error, MultiOp};
use pinfold_recipes::internal::AppHost;
use pinfold_recipes::{Assignment, Schedules, TaskOptions, TaskQueue, from_json};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::User;
use crate::Random;
use crate::checks::recipes::deployments::{DEPLOYED as ROOT, INTERVAL_MS, MAX_RUNNING};
use crate::world::phase::Phase;

/// The names of the schedules of each version. The second has renamed the task `bill` and the
/// schedule `tick`. The third lacks that schedule, so beside it a restart removes it for a while.
const VERSIONS: [&[&str]; 3] =
    [&["bill", "tick"], &["invoice", "pulse", "weekly"], &["bill", "monthly"]];

/// How long a handler runs.
const WORK: Duration = Duration::from_millis(100);

fn app(version: usize) -> AppHost {
    let task = VERSIONS[version][0];
    let aliases = (task != "bill").then(|| ("bill".to_owned(), task.to_owned()));
    let define = |name: &&str| {
        let former_names = Vec::from_iter((*name == "invoice").then_some("bill"));
        let (payload, every_ms) = match *name {
            "tick" | "pulse" => ("", INTERVAL_MS),
            "weekly" | "monthly" => (*name, 86_400_000),
            _ => ("", 86_400_000),
        };
        parse(&json!({
            "name": name, "task": task, "payload": payload, "every_ms": every_ms,
            "former_names": former_names,
        }))
    };
    let max_running = version % MAX_RUNNING + 1;
    let definition = json!({ "options": { "max_running": max_running, "limit_key": "bill" } });
    AppHost::new(ROOT)
        .tasks(aliases.iter().map(|_| "bill").chain([task]))
        .aliases(aliases)
        .definitions(parse(&json!({ "bill": definition, "invoice": definition })))
        .schedules(VERSIONS[version].iter().map(define))
}

fn parse<T: DeserializeOwned>(json: &Value) -> T {
    from_json(json.to_string().as_bytes()).expect("a valid definition")
}

/// Submits bursts of jobs under both names of the task, without any options.
pub(super) async fn submit((mut user, mut random): (User, Random)) {
    while user.phase.is_busy() {
        let options = TaskOptions::new().name(*random.pick(&["bill", "bill", "invoice"]));
        let burst = vec![(Bytes::new(), options); MAX_RUNNING + 1];
        let queue = TaskQueue::new(user.client.clone(), ROOT);
        if let Err(error) = queue.submit_batch_with(burst).await {
            user.recover("submitting remote jobs", error).await;
        }
        sleep(Duration::from_millis(1_000 + random.below(3_000))).await;
    }
}

/// Runs a worker of the version that remains, and checks the schedules at the end of the run.
pub(super) async fn run_remaining((mut user, _): (User, Random), run_seed: u64) {
    let version = run_seed as usize % VERSIONS.len();
    while !user.phase.is_closing() {
        let check = async {
            user.phase.reached(Phase::Closing).await;
            let stored = Schedules::new(user.client.living(), ROOT).list().await.ok()?;
            let names: Vec<_> = stored.iter().map(|status| status.name.as_str()).collect();
            let expected = VERSIONS[version];
            user.check(|_| {
                verify!(
                    names == expected,
                    "the schedules are {names:?}, but only {expected:?} runs"
                )
            })
        };
        if let Err(error) = work(&user, version, check).await {
            user.recover("running the remaining version", error).await;
        }
    }
}

/// Runs workers of random versions, one after the other, while the run is busy.
pub(super) async fn run_canaries((mut user, mut random): (User, Random)) {
    while user.phase.is_busy() {
        let version = random.below(VERSIONS.len() as u64) as usize;
        let lifetime = sleep(Duration::from_millis(random.below(3_000)));
        if let Err(error) = work(&user, version, lifetime).await {
            user.recover("running a canary", error).await;
        }
        if user.phase.is_busy() && random.one_in(4) {
            // The multi fails if a worker starts or stops in the meantime.
            drop(lose_declarations(&user.client).await);
        }
        sleep(Duration::from_millis(random.below(1_000))).await;
    }
}

/// Runs a worker in a session of its own until `until` has completed.
async fn work(user: &User, version: usize, until: impl Future) -> Result<(), Error> {
    let client = Client::connect(user.client.renewal()).await?;
    let worker = app(version).worker().start(&client).await?;
    let serve = async {
        let handler = async |job: Assignment| {
            sleep(WORK).await;
            Ok(job.payload)
        };
        worker.worker().serve(handler).await;
        std::future::pending().await
    };
    tokio::select! {
        biased;
        _ = until => {}
        () = serve => {}
    }
    worker.stop().await
}

/// Deletes the schedules and the versions at once, like a restore from before the first deployment.
async fn lose_declarations(client: &Client) -> Result<(), Error> {
    let mut paths = vec![format!("{ROOT}/schedules"), format!("{ROOT}/versions")];
    let mut next = 0;
    while let Some(path) = paths.get(next).cloned() {
        let (names, _) = client.get_children(&path).await?;
        paths.extend(names.iter().map(|name| format!("{path}/{name}")));
        next += 1;
    }
    client.multi(paths.into_iter().rev().map(|path| MultiOp::delete(path, -1)).collect()).await?;
    Ok(())
}
