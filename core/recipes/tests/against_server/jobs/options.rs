//! Tests of a job's options, and of options that a later release stores.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Acl, Client, CreateMode, ErrorKind};
use pinfold_recipes::{
    Failure, JobId, KeyLimit, MAX_METADATA, Place, ScheduleDefinition, Schedules, TaskOptions,
    TaskQueue,
};
use serde_json::{Value, json};

use crate::fixture::{
    Fixture, connect_with_short_session, next_assignment, start_master, start_worker,
    wait_for_start_record,
};

const HOUR: Duration = Duration::from_secs(3_600);

/// The value of a field that this release does not know.
fn later() -> Value {
    json!({"trace": ["a\nb", u64::MAX, -1, 0.5, null]})
}

async fn header(client: &Client, path: &str) -> Value {
    let (data, _) = client.get(path).await.expect("read the record");
    let line = data.split(|byte| *byte == b'\n').next().expect("a header line");
    serde_json::from_slice(line).expect("a JSON header")
}

/// Creates a job as a later release would.
async fn submit_later_job(client: &Client, root: &str) -> JobId {
    pinfold_recipes::ensure_path(client, &format!("{root}/tasks")).await.expect("create the queue");
    let backoff = json!({"initial": 0, "factor": 1, "cap": 0});
    let head = json!({"attempt": 1, "max": 5, "backoff": backoff, "later": later()});
    let path = format!("{root}/tasks/t-");
    let mode = CreateMode::PersistentSequential;
    let created = client.create(&path, format!("{head}\npayload"), mode, &Acl::client_default());
    let path = created.await.expect("create the task").path;
    path.rsplit('/').next().and_then(JobId::parse).expect("a job ID")
}

#[tokio::test]
async fn dead_letter_has_the_options_of_its_job() {
    let limit = KeyLimit { key: "acme".into(), max_running: 2, max_starts: 3, period_ms: 4 };
    let ms = Duration::from_millis;
    let built = TaskOptions::new()
        .name("resize")
        .key("k")
        .needs(["gpu"])
        .priority(-5)
        .max_attempts(6)
        .initial_backoff(ms(7))
        .backoff_factor(8.0)
        .max_backoff(ms(9))
        .schedule_to_start(ms(10))
        .start_to_close(ms(11))
        .heartbeat(ms(12))
        .backoff_jitter(0.5)
        .keep_result(ms(13))
        .share_last_attempt(true)
        .fairness_key("customer")
        .metadata([("request", "r-17")])
        .on_failure("alert")
        .on_failure_options(TaskOptions::new().priority(14))
        .limit(limit.clone());

    let fixture = Fixture::start();
    let queue = TaskQueue::new(fixture.client().await, &fixture.root("queue"));
    let job = queue.submit_with(Bytes::new(), built.clone()).await.expect("submit");
    queue.cancel(&job, "").await.expect("cancel");
    let letter = queue.dead_letter(&job).await.expect("read").expect("a dead letter");
    let options = letter.options;
    assert_eq!(options, built);

    assert_eq!((options.get_name(), options.get_key()), (Some("resize"), Some("k")));
    assert_eq!(options.get_needs(), ["gpu"]);
    assert_eq!((options.get_priority(), options.get_max_attempts()), (-5, Some(6)));
    assert_eq!((options.get_initial_backoff(), options.get_max_backoff()), (ms(7), ms(9)));
    assert_eq!((options.get_backoff_factor(), options.get_backoff_jitter()), (8.0, 0.5));
    assert_eq!(options.get_schedule_to_start(), Some(ms(10)));
    assert_eq!(options.get_start_to_close(), Some(ms(11)));
    assert_eq!(options.get_heartbeat(), Some(ms(12)));
    assert_eq!(options.get_keep_result(), Some(ms(13)));
    assert!(options.get_share_last_attempt());
    assert_eq!(options.get_fairness_key(), Some("customer"));
    assert_eq!(options.get_metadata()["request"], "r-17");
    assert_eq!(options.get_on_failure(), Some("alert"));
    assert_eq!(options.get_on_failure_options().map(TaskOptions::get_priority), Some(14));
    assert_eq!(options.get_limit(), limit);
}

#[tokio::test]
async fn metadata_survives_retries_dead_letters_and_replays() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let metadata = [("request".to_owned(), "r-17\n=".to_owned())];
    let options = TaskOptions::new().max_attempts(2).initial_backoff(Duration::ZERO);
    let job = queue.submit_with(Bytes::new(), options.metadata(metadata.clone())).await;
    let job = job.expect("submit");

    let claim = queue.claim("claimant").await.expect("claim");
    assert_eq!(claim.details().metadata, metadata.clone().into());
    claim.fail("try again").await.expect("fail the attempt");
    let _master = start_master(&client, &root, "m").await;
    let worker = start_worker(&client, &root, "w", 1).await;
    let retry = next_assignment(&worker).await;
    let details = worker.details(&retry).expect("the worker holds the task");
    assert_eq!((details.metadata, details.max_attempts), (metadata.clone().into(), 2));
    assert!(details.submitted_at_ms > 0);
    worker.fail(&retry, "give up").await.expect("fail the last attempt");
    assert_eq!(worker.details(&retry), None);

    let replayed = queue.replay(&job).await.expect("replay");
    let replay = next_assignment(&worker).await;
    assert_eq!(worker.details(&replay).expect("held").metadata, metadata.into());
    worker.complete(&replay, Bytes::new()).await.expect("complete");
    let done = header(&client, &format!("{root}/results/{replayed}")).await;
    assert_eq!(done["metadata"], json!({"request": "r-17\n="}));
}

#[test]
fn invalid_metadata_is_rejected() {
    let validate =
        |name: &str, value: &str| TaskOptions::new().metadata([(name, value)]).validate();
    let largest = "x".repeat(MAX_METADATA - r#"{"a":""}"#.len());
    validate("a", &largest).expect("metadata of the maximum size");
    for (name, value, problem) in [
        ("ab", &*largest, "4097 bytes as JSON, but the limit is 4096"),
        ("", "x", "must not be empty"),
        ("a=b", "x", "\"a=b\""),
        ("a", "x\0", "NUL"),
    ] {
        let error = validate(name, value).expect_err(problem);
        assert!(error.message().contains(problem), "{error}");
    }
}

#[test]
fn limit_cannot_be_passed_as_a_need() {
    let need = r#"limit:{"key":"a","max_running":1}"#;
    let error = TaskOptions::new().needs([need]).validate().expect_err("a limit among the needs");
    assert_eq!(error.kind(), ErrorKind::InvalidArgument);
    assert!(error.message().contains("max_running or max_starts"), "{error}");
}

#[tokio::test]
async fn claims_dead_letters_and_replays_keep_unknown_fields() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let job = submit_later_job(&client, &root).await;

    queue.claim("w").await.expect("claim").release().await.expect("release");
    let claim = queue.claim("w").await.expect("claim again");
    claim.progress(b"half").await.expect("report progress");
    assert_eq!(header(&client, &format!("{root}/assign/w/{job}")).await["later"], later());
    claim.fail("try again").await.expect("fail the attempt");
    let claim = queue.claim("w").await.expect("claim the retry");
    claim.fail(Failure::fatal("give up")).await.expect("fail the task");
    let dead = header(&client, &format!("{root}/dead/{job}")).await;
    assert_eq!((&dead["attempt"], &dead["task"]["later"]), (&json!(2), &later()));

    let replayed = queue.replay(&job).await.expect("replay");
    queue.cancel(&replayed, "").await.expect("cancel");
    let status = queue.status(&replayed).await.expect("read").expect("a status");
    assert_eq!(status.state, Place::Dead);
    assert_eq!(header(&client, &format!("{root}/dead/{replayed}")).await["task"]["later"], later());
}

#[tokio::test]
async fn master_keeps_unknown_fields_when_it_reclaims_a_job() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let job = submit_later_job(&client, &root).await;
    let _master = start_master(&client, &root, "m").await;
    let relay = fixture.proxy();
    let vanishing = connect_with_short_session(relay.address()).await;
    let first = start_worker(&vanishing, &root, "first", 1).await;
    next_assignment(&first).await;
    wait_for_start_record(&client, &root, "first").await;
    relay.silence();

    let second = start_worker(&client, &root, "second", 1).await;
    assert_eq!(next_assignment(&second).await.attempt, 2);
    assert_eq!(header(&client, &format!("{root}/assign/second/{job}")).await["later"], later());
}

#[tokio::test]
async fn schedules_and_their_jobs_keep_unknown_fields() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let schedules = Schedules::new(client.clone(), &root);
    let path = format!("{root}/schedules/s");
    let definition = ScheduleDefinition::every("s", Duration::from_millis(100));
    schedules.add(&definition).await.expect("add");
    let mut head = header(&client, &path).await;
    head["state"] = later();
    head["task"]["later"] = later();
    client.set(&path, format!("{head}\n"), -1).await.expect("add unknown fields");

    schedules.add(&definition).await.expect("add the same definition");
    assert_eq!(client.get(&path).await.expect("read").0, format!("{head}\n"));
    let _master = start_master(&client, &root, "m").await;
    let worker = start_worker(&client, &root, "w", 1).await;
    let due = next_assignment(&worker).await.task;
    assert_eq!(header(&client, &format!("{root}/assign/w/{due}")).await["later"], later());

    schedules.pause("s").await.expect("pause");
    let head = header(&client, &path).await;
    assert_eq!((&head["state"], &head["task"]["later"]), (&later(), &later()));
    let run = schedules.run("s").await.expect("run");
    TaskQueue::new(client.clone(), &root).cancel(&run, "").await.expect("cancel");
    assert_eq!(header(&client, &format!("{root}/dead/{run}")).await["task"]["later"], later());

    // New options replace all of the old ones, but the schedule keeps its own unknown fields.
    let changed = ScheduleDefinition::every("s", HOUR).options(TaskOptions::new().priority(1));
    schedules.add(&changed).await.expect("replace");
    let head = header(&client, &path).await;
    assert_eq!((&head["state"], &head["task"]["later"]), (&later(), &Value::Null));
    assert_eq!(head["every_ms"], 3_600_000);
}
