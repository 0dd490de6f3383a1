//! Tests of the schedules that workers declare when they start.

use std::time::Duration;

use futures::future::try_join_all;
use pinfold_client::ErrorKind;
use pinfold_recipes::{Overlap, ScheduleDefinition, Schedules, TaskOptions, Timing, from_json};

use crate::fixture::Fixture;

const HOUR_MS: u64 = 3_600_000;

fn declared(name: &str, task: &str, every_ms: u64) -> ScheduleDefinition {
    let schedule = ScheduleDefinition::every(name, Duration::from_millis(every_ms));
    schedule.payload("{}").options(TaskOptions::new().name(task))
}

async fn intervals(schedules: &Schedules) -> Vec<(String, u64)> {
    let listed = schedules.list().await.expect("list the schedules").into_iter();
    listed
        .map(|status| match status.schedule.get_timing() {
            Timing::Every { every_ms } => (status.name, *every_ms),
            timing => panic!("{timing:?}"),
        })
        .collect()
}

#[tokio::test]
async fn workers_that_start_together_write_each_change_once() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let mut workers = Vec::new();
    for _ in 0..6 {
        workers.push(Schedules::new(fixture.client().await, &root));
    }
    let jobs = ["report".to_owned()];
    let start = async |schedules: &[ScheduleDefinition]| {
        let calls = workers.iter().map(|worker| worker.declare_definitions(&jobs, schedules));
        try_join_all(calls).await.expect("declare the schedules");
    };
    let version = async |name: &str| {
        let stat = client.exists(&format!("{root}/schedules/{name}")).await.expect("read the stat");
        stat.map(|stat| stat.version)
    };
    start(&["kept", "changed", "dropped"].map(|name| declared(name, "report", HOUR_MS))).await;
    workers[0].pause("changed").await.expect("pause the schedule");
    let kept = version("kept").await;
    let changed = version("changed").await;

    start(&[declared("kept", "report", HOUR_MS), declared("changed", "report", 2 * HOUR_MS)]).await;
    let expected = [("changed".to_owned(), 2 * HOUR_MS), ("kept".to_owned(), HOUR_MS)];
    assert_eq!(intervals(&workers[0]).await, expected);
    assert_eq!(version("kept").await, kept);
    assert_eq!(version("changed").await, changed.map(|version| version + 1));
    assert!(workers[0].list().await.expect("list the schedules")[0].is_paused);
}

#[tokio::test]
async fn declaring_keeps_manual_schedules_and_those_of_other_jobs() {
    let fixture = Fixture::start();
    let schedules = Schedules::new(fixture.client().await, &fixture.root("app"));
    let report = ["report".to_owned()];
    let mail = ["mail".to_owned()];
    let hourly = |name| declared(name, "report", HOUR_MS);
    schedules
        .declare_definitions(&mail, &[declared("other", "mail", HOUR_MS)])
        .await
        .expect("declare");
    schedules.declare_definitions(&report, &[hourly("edited")]).await.expect("declare");
    for name in ["edited", "manual"] {
        schedules.add(&declared(name, "report", 2 * HOUR_MS)).await.expect("add the schedule");
    }
    let expected = intervals(&schedules).await;
    assert_eq!(expected.len(), 3);
    for declarations in [vec![hourly("edited"), hourly("manual")], vec![]] {
        schedules.declare_definitions(&report, &declarations).await.expect("declare");
        assert_eq!(intervals(&schedules).await, expected);
    }
}

#[tokio::test]
async fn invalid_declaration_is_named_and_nothing_is_stored() {
    let fixture = Fixture::start();
    let schedules = Schedules::new(fixture.client().await, &fixture.root("app"));
    let jobs = ["report".to_owned()];
    for (invalid, reason) in [
        (declared("z", "report", 1), "every_ms"),
        (declared("z", "mail", HOUR_MS), "no task named \"mail\""),
        (declared("z/z", "report", HOUR_MS), "slash"),
        (declared("a", "report", HOUR_MS), "declared twice"),
    ] {
        let start = format!("schedule {:?}: ", invalid.get_name());
        let all = [declared("a", "report", HOUR_MS), invalid];
        let error =
            schedules.declare_definitions(&jobs, &all).await.expect_err("invalid declaration");
        assert_eq!(error.kind(), ErrorKind::InvalidArgument);
        assert!(error.message().starts_with(&start) && error.message().contains(reason), "{error}");
    }
    assert_eq!(intervals(&schedules).await, []);

    let json = br#"[{"name":"a","task":"report","payload":"{}","cron":"@daily","every_ms":null,
        "skip_overlap":true,"options":{"max_attempts":5,"key":"","max_running":2}}]"#;
    let all: Vec<ScheduleDefinition> = from_json(json).expect("valid JSON");
    schedules.declare_definitions(&jobs, &all).await.expect("declare");
    let stored = schedules.list().await.expect("list").remove(0).schedule;
    let options = stored.get_options();
    assert_eq!((options.get_max_attempts(), stored.get_overlap()), (Some(5), Overlap::Skip));
    assert_eq!((options.get_name(), options.get_limit().max_running), (Some("report"), 2));
}
