//! A workload that deploys and rolls back the versions of one App, while restores lose its
//! schedules. In the end, the schedules must be those of the only version that still runs.

use std::time::Duration;

use pinfold_client::{Client, Error, MultiOp};
use pinfold_recipes::internal::AppHost;
use pinfold_recipes::{ScheduleDefinition, Schedules, from_json};
use serde_json::json;
use tokio::time::sleep;

use super::User;
use crate::Random;
use crate::world::phase::Phase;

const ROOT: &str = "/deployed";

/// The names of the schedules of each version. The second has renamed the task `bill`.
const VERSIONS: [&[&str]; 3] = [&["bill"], &["invoice", "weekly"], &["bill", "monthly"]];

fn app(version: usize) -> AppHost {
    let task = VERSIONS[version][0];
    let aliases = (task != "bill").then(|| ("bill".to_owned(), task.to_owned()));
    let define = |name: &&str| {
        let former_names = Vec::from_iter((*name == "invoice").then_some("bill"));
        let definition = json!({
            "name": name, "task": task, "payload": "", "every_ms": 86_400_000,
            "former_names": former_names,
        });
        from_json::<ScheduleDefinition>(definition.to_string().as_bytes())
            .expect("a valid definition")
    };
    let tasks = aliases.iter().map(|_| "bill").chain([task]);
    AppHost::new(ROOT).tasks(tasks).aliases(aliases).schedules(VERSIONS[version].iter().map(define))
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
    until.await;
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
