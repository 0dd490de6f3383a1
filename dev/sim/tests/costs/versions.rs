//! Tests that the requests of a deployment grow at most in proportion to the running versions.

use std::time::Duration;

use pinfold_recipes::internal::AppHost;
use pinfold_recipes::{ScheduleDefinition, TaskOptions};
use tokio::time::sleep;

use crate::link::Extensions;
use crate::scene::{ROOT, Scene, Situation};
use crate::simulate;

const SETTLING_TIME: Duration = Duration::from_secs(2);

/// Returns the requests for restarting one of `count` workers, each of which has its own version.
fn requests_of_a_restart(count: usize, version: impl Fn(AppHost) -> AppHost) -> u64 {
    simulate(async {
        let scene = Scene::start(Extensions::With, Situation::Busy).await;
        let start = async |number: usize| {
            let app = version(AppHost::new(ROOT).tasks([format!("probe-{number}")]));
            app.worker().start(&scene.connect().await).await.unwrap()
        };
        let mut workers = Vec::new();
        for number in 0..count {
            workers.push(start(number).await);
        }
        sleep(SETTLING_TIME).await;

        scene.take_traffic();
        workers.pop().unwrap().stop().await.unwrap();
        sleep(SETTLING_TIME).await;
        workers.push(start(count - 1).await);
        sleep(SETTLING_TIME).await;
        scene.take_traffic().requests
    })
}

fn assert_proportional(version: impl Fn(AppHost) -> AppHost) {
    let [few, many] = [5, 20].map(|count| requests_of_a_restart(count, &version));
    assert!(many <= 5 * few, "{few} requests among 5 versions, and {many} among 20");
}

#[test]
fn restart_among_unrelated_versions_costs_each_a_few_requests() {
    assert_proportional(|app| app);
}

#[test]
fn restart_among_related_versions_costs_each_a_few_requests() {
    let hourly = ScheduleDefinition::every("hourly", Duration::from_secs(3_600));
    let hourly = hourly.options(TaskOptions::new().name("common"));
    assert_proportional(|app| app.tasks(["common"]).schedules([hourly.clone()]));
}
