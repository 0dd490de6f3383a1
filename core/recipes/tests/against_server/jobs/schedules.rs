//! Tests that a schedule submits exactly one job for each due time, even when masters fail.

mod declared;

use std::time::Duration;

use pinfold_client::Client;
use pinfold_recipes::{
    KeyUntil, MissedTimes, Overlap, ScheduleDefinition, Schedules, TaskOptions, TaskQueue,
};

use crate::fixture::{
    Fixture, MULTI, children, connect, connect_with_short_session, next_assignment, start_master,
    start_worker, wait_until_elected,
};

/// Waits until at least `count` jobs are waiting.
async fn waiting(client: &Client, root: &str, count: usize) {
    let parent = format!("{root}/tasks");
    loop {
        let (names, _, mut changed) =
            client.get_children_watch(&parent).await.expect("list children");
        if names.len() >= count {
            return;
        }
        changed.next().await.expect("receive an event");
    }
}

/// Returns the due times of a schedule's waiting jobs, in job order.
async fn due_times(client: &Client, root: &str, name: &str) -> Vec<i64> {
    let parent = format!("{root}/tasks");
    let prefix = format!("{name}@");
    let mut times = Vec::new();
    for job in children(client, &parent).await {
        let (data, _) = client.get(&format!("{parent}/{job}")).await.expect("find the task");
        let line = data.split(|byte| *byte == b'\n').next().expect("header line");
        let head: serde_json::Value = serde_json::from_slice(line).expect("valid record");
        let id = head["id"].as_str().expect("submission ID");
        times.extend(id.strip_prefix(&prefix).map(|due| due.parse::<i64>().expect("valid time")));
    }
    times
}

/// Returns `true` if the due times are consecutive, with no duplicates or gaps.
fn is_complete(times: &[i64], every_ms: i64) -> bool {
    times.is_sorted_by(|one, next| next - one == every_ms)
}

fn often(name: &str) -> ScheduleDefinition {
    ScheduleDefinition::every(name, Duration::from_millis(100)).payload("p")
}

#[tokio::test]
async fn failover_neither_skips_nor_repeats_due_times() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let proxy = fixture.proxy();
    let schedules = Schedules::new(client.clone(), &root);
    schedules.add(&often("often")).await.expect("add the schedule");
    let first =
        start_master(&connect_with_short_session(proxy.address()).await, &root, "first").await;
    wait_until_elected(&first).await;
    waiting(&client, &root, 3).await;
    let second = start_master(&fixture.client().await, &root, "second").await;
    // The first master receives no replies, and believes that it leads until its local session
    // deadline passes.
    proxy.silence();
    wait_until_elected(&second).await;
    let done = due_times(&client, &root, "often").await.len();
    proxy.open();
    waiting(&client, &root, done + 20).await;
    let times = due_times(&client, &root, "often").await;
    assert!(is_complete(&times, 100), "{times:?}");
}

#[tokio::test]
async fn lost_replies_do_not_duplicate_scheduled_jobs() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let proxy = fixture.proxy();
    let leader = start_master(&connect(proxy.address()).await, &root, "m").await;
    wait_until_elected(&leader).await;
    let schedules = Schedules::new(client.clone(), &root);
    schedules.add(&often("often")).await.expect("add the schedule");
    for _ in 0..3 {
        proxy.cut_each(MULTI, 1).await;
        let done = due_times(&client, &root, "often").await.len();
        waiting(&client, &root, done + 3).await;
    }
    let times = due_times(&client, &root, "often").await;
    assert!(is_complete(&times, 100), "{times:?}");
}

/// Waits until the leading master has written the schedule at `path` another `count` times.
async fn wait_for_writes(client: &Client, path: &str, count: i32) {
    let first = client.get(path).await.expect("read the schedule").1.version;
    loop {
        let (_, stat, mut changed) = client.get_watch(path).await.expect("read the schedule");
        if stat.version >= first + count {
            return;
        }
        changed.next().await.expect("receive an event");
    }
}

#[tokio::test]
async fn runs_are_skipped_while_the_previous_job_is_unfinished() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let schedules = Schedules::new(client.clone(), &root);
    let path = format!("{root}/schedules/a@b");
    schedules.add(&often("a@b").overlap(Overlap::Skip)).await.expect("add the schedule");
    let first = start_master(&client, &root, "first").await;
    wait_for_writes(&client, &path, 3).await;
    let submitted = due_times(&client, &root, "a@b").await;
    assert_eq!(submitted.len(), 1);

    // A new master finds the job, although a worker holds it by now.
    let queue = TaskQueue::new(client.clone(), &root);
    let claim = queue.claim("w").await.expect("claim the task");
    first.stop().await.expect("stop");
    let _second = start_master(&client, &root, "second").await;
    wait_for_writes(&client, &path, 3).await;
    assert_eq!(due_times(&client, &root, "a@b").await, [0; 0]);
    let listed = schedules.list().await.expect("list the schedules");
    assert_eq!(
        (listed[0].last_ms, listed[0].schedule.get_overlap()),
        (Some(submitted[0]), Overlap::Skip)
    );

    claim.complete("done".into()).await.expect("commit the result");
    waiting(&client, &root, 1).await;
    let gap = due_times(&client, &root, "a@b").await[0] - submitted[0];
    assert!(gap >= 500 && gap % 100 == 0, "skipped runs should not be made up for: {gap} ms");

    schedules.add(&often("a@b")).await.expect("replace the schedule");
    waiting(&client, &root, 3).await;
}

#[tokio::test]
async fn missed_due_times_follow_the_policy() {
    const HOUR_MS: i64 = 3_600_000;
    let fixture = Fixture::start();
    let client = fixture.client().await;
    // Simulate a master that stopped 24.5 hours ago. The hourly schedule was then last due half an
    // hour ago.
    let stopped = client.wall_ms() - 24 * HOUR_MS - HOUR_MS / 2;
    for (missed, expected) in [("all", 24), ("once", 1), ("skip", 0)] {
        let root = fixture.root(missed);
        let schedules = Schedules::new(client.clone(), &root);
        // Add a second schedule that is due frequently. This creates the queue's parent znodes. The
        // schedule's jobs also show us when the master has started to submit jobs.
        schedules.add(&often("often")).await.expect("add the schedule");
        let record = format!(
            "{{\"every_ms\":{HOUR_MS},\"missed\":{missed:?},\"task\":{{\"attempt\":1}},\
             \"since\":{stopped}}}\nhourly"
        );
        let path = format!("{root}/schedules/hourly");
        let mode = pinfold_client::CreateMode::Persistent;
        let acl = pinfold_client::Acl::open_unsafe();
        client.create(&path, record, mode, &acl).await.expect("create the schedule");
        let leader = start_master(&client, &root, "m").await;
        let mut count = expected + 10;
        waiting(&client, &root, count).await;
        while due_times(&client, &root, "hourly").await.len() < expected {
            count += 1;
            waiting(&client, &root, count).await;
        }
        let times = due_times(&client, &root, "hourly").await;
        let last = stopped + 24 * HOUR_MS;
        let all: Vec<i64> = (0..expected as i64).rev().map(|ago| last - ago * HOUR_MS).collect();
        assert_eq!(times, all, "{missed}");
        leader.stop().await.expect("stop");
    }
}

#[tokio::test]
async fn schedule_can_be_added_replaced_and_removed() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let schedules = Schedules::new(client.clone(), &root);
    assert_eq!(schedules.list().await.expect("list the schedules"), []);
    let options = TaskOptions::new()
        .priority(5)
        .needs(["gpu"])
        .fairness_key("acme")
        .metadata([("team", "ops")]);
    let nightly = ScheduleDefinition::cron("nightly", "30 2 * * *", "Europe/Berlin")
        .payload("report")
        .missed(MissedTimes::Skip)
        .overlap(Overlap::Skip)
        .options(options);
    schedules.add(&nightly).await.expect("add the schedule");
    let listed = schedules.list().await.expect("list the schedules");
    let [one] = &listed[..] else { panic!("{listed:?}") };
    assert_eq!((one.name.as_str(), &one.schedule, one.is_paused), ("nightly", &nightly, false));
    assert_eq!(one.last_ms, None);
    assert!(one.next_ms.is_some_and(|next| next > client.wall_ms()));
    let path = format!("{root}/schedules/nightly");
    let version = async || client.get(&path).await.expect("read the schedule").1.version;
    let initial = version().await;
    schedules.add(&nightly).await.expect("resubmit");
    assert_eq!(version().await, initial, "an identical schedule should not be written");
    schedules.pause("nightly").await.expect("pause");
    let hourly = ScheduleDefinition::cron("nightly", "@hourly", "UTC").payload("report");
    schedules.add(&hourly).await.expect("replace the schedule");
    assert_eq!(version().await, initial + 2);
    let listed = schedules.list().await.expect("list the schedules");
    assert_eq!((&listed[0].schedule, listed[0].is_paused), (&hourly, true));
    assert_eq!(listed[0].next_ms, None);
    assert!(schedules.remove("nightly").await.expect("remove the schedule"));
    assert!(!schedules.remove("nightly").await.expect("remove again"));
    for outcome in [schedules.pause("nightly").await, schedules.run("nightly").await.map(drop)] {
        let error = outcome.expect_err("schedule was removed");
        assert_eq!((error.name(), error.path()), ("NO_NODE", Some(path.as_str())));
    }
}

#[tokio::test]
async fn schedule_skips_its_due_times_while_a_job_has_its_key() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let schedules = Schedules::new(client.clone(), &root);
    let path = format!("{root}/schedules/import");
    let keyed = TaskOptions::new().key("catalogue").key_until(KeyUntil::Finished);
    let by_hand = queue.submit_with("p".into(), keyed.clone()).await.expect("submit");
    let definition = often("import").options(keyed.clone());
    schedules.add(&definition).await.expect("add the schedule");
    assert_eq!(schedules.list().await.expect("list the schedules")[0].schedule, definition);

    let _master = start_master(&client, &root, "m").await;
    wait_for_writes(&client, &path, 3).await;
    assert_eq!(due_times(&client, &root, "import").await, [0; 0]);
    assert_eq!(schedules.run("import").await.expect("run the schedule"), by_hand);

    queue.cancel(&by_hand, "").await.expect("cancel");
    waiting(&client, &root, 1).await;
    wait_for_writes(&client, &path, 3).await;
    assert_eq!(due_times(&client, &root, "import").await.len(), 1);
    let scheduled = queue.submit_with("p".into(), keyed).await.expect("submit");
    assert_eq!(queue.claim("w").await.expect("claim").job, scheduled);
    assert_eq!(queue.counts().await.expect("count the tasks").waiting, 0);
}

#[tokio::test]
async fn paused_schedule_runs_on_demand_and_resumes_without_catching_up() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let leader = start_master(&client, &root, "m").await;
    wait_until_elected(&leader).await;
    let schedules = Schedules::new(client.clone(), &root);
    schedules.add(&often("often")).await.expect("add the schedule");
    waiting(&client, &root, 2).await;
    schedules.pause("often").await.expect("pause");
    let before = due_times(&client, &root, "often").await;
    let job = schedules.run("often").await.expect("submit");
    tokio::time::sleep(Duration::from_millis(350)).await;
    assert_eq!(due_times(&client, &root, "often").await, before);
    let resumed = client.wall_ms();
    schedules.resume("often").await.expect("resume");
    waiting(&client, &root, before.len() + 4).await;
    let after = due_times(&client, &root, "often").await.split_off(before.len());
    assert!(is_complete(&after, 100) && after[0] >= resumed + 100, "{after:?}, {resumed}");
    // The manually submitted job runs like any other.
    let w = start_worker(&client, &root, "w", 64).await;
    while next_assignment(&w).await.task != job {}
    w.complete(&job, "done".into()).await.expect("commit the result");
    let queue = TaskQueue::new(client, &root);
    assert_eq!(
        queue.result(&job).await.expect("get the result").result.expect("complete the task"),
        "done"
    );
}

#[tokio::test]
async fn invalid_schedule_error_names_the_field() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let schedules = Schedules::new(client.clone(), &root);
    let daily = |name| ScheduleDefinition::cron(name, "@daily", "UTC");
    let with = |options| daily("a").options(options);
    for (schedule, expected) in [
        (daily("a/b"), "name \"a/b\""),
        (daily(""), "name \"\""),
        (ScheduleDefinition::cron("a", "0 24 * * *", "UTC"), "hour"),
        (ScheduleDefinition::cron("a", "@daily", "Mars/Olympus"), "zone"),
        (ScheduleDefinition::every("a", Duration::ZERO), "every_ms"),
        (daily("a").payload(vec![0; 500_001]), "payload"),
        (with(TaskOptions::new().key("k")), "key"),
        (with(TaskOptions::new().delay(Duration::from_millis(1))), "delay_ms"),
        (with(TaskOptions::new().max_attempts(0)), "max_attempts"),
    ] {
        let error = schedules.add(&schedule).await.expect_err(expected);
        assert_eq!(error.name(), "INVALID_ARGUMENT", "{error}");
        assert!(error.message().contains(expected), "{error}");
    }
    // The largest allowed payload fits into the multi that submits the job.
    schedules.add(&often("large").payload(vec![7; 500_000])).await.expect("add the schedule");
    let _leader = start_master(&client, &root, "m").await;
    waiting(&client, &root, 1).await;
}
