//! Pins the stored form of the headers in `record.rs`. Other records have such a test beside them.
//!
//! Each header lists all of its fields, so a new field does not compile until it is added here.
//! Fields of one type have different values, so that swapped keys are noticed. Flags cannot, and
//! are also tested one at a time.

use serde_json::{Value, json};

use super::arguments::KeptArguments;
use super::mark::Sequel;
use super::*;
use crate::base::stored_form::{assert_stored, read};

const JOB: &str = r#"{
    "attempt":2,"id":"submission","max":3,"priority":-4,
    "needs":[
        "gpu","limit:{\"key\":\"acme\",\"max_running\":1}","resize()",
        "workflow:{\"after\":[\"t-01\"]}"
    ],
    "key":"order-17","keep":5,"backoff":{"initial":6,"factor":1.5,"cap":7},"jitter":0.25,
    "limits":{"start":8,"close":9,"beat":10},"metadata":{"tenant":"north"},"share_last":true,
    "failure_type":"KeyError","exclusive":true,"debounced":false,"replace":true,"fair":"customer",
    "own":["max_attempts"],"detached":true,

    "turn":11,"not_before":12,"delay":13,"waited":14,"progress":true,"from":"w1",
    "assigned_attempt":15,"unstarted":true,"apart":16,"offer":true,"ordinary":true,"awaited":true,
    "ended":true,"alone":true,"cancelled_run":{"task":"t-02","at":17},"follows":"t-03",

    "submitted":18,"due":19,"started":20,
    "last":{"cause":"failed","reason":"no route","trace":"line 1"},
    "last_error_type":{"name":"OSError","crc":3504787198},
    "failed_on":["w2"],"declined_by":{"w3":21},"letter_version":22,
    "with_workflow":true,"repeatable":true,

    "cancelled":{"reason":"obsolete","by":"cancellation","at":23,"then":"retry","max":null},
    "later":24
}"#;

/// The key of a flag, and a function that sets its field.
type Flag<H> = (&'static str, fn(&mut H));

fn id(name: &str) -> CompactId {
    CompactId::parse(name).expect("valid job ID")
}

fn options() -> StoredOptions {
    let limit = KeyLimit { key: "acme".into(), max_running: 1, ..KeyLimit::default() };
    StoredOptions {
        max_attempts: Some(3),
        priority: -4,
        needs: Needs::new("resize", &["gpu".into()]),
        key_limit: Some(Arc::new(limit)),
        links: Links::new(Vec::new(), vec![id("t-01")], ""),
        key: "order-17".into(),
        keep_result_ms: 5,
        backoff: JobBackoff { initial_ms: 6, factor: 1.5, max_ms: 7 },
        backoff_jitter: 0.25,
        timeouts: Timeouts { schedule_to_start_ms: 8, start_to_close_ms: 9, heartbeat_ms: 10 },
        metadata: [("tenant".into(), "north".into())].into(),
        share_last_attempt: true,
        failure_type: Some("KeyError".into()),
        exclusive: true,
        debounced: Some(false),
        replaces: true,
        fairness_key: "customer".into(),
        own: Some(option_set::Inheritable::MaxAttempts.into()),
        detached: true,
    }
}

fn scheduling() -> Scheduling {
    Scheduling {
        assignments: 11,
        not_before_ms: 12,
        delay_ms: 13,
        outbox_wait_ms: 14,
        has_progress: true,
        last_worker: "w1".into(),
        assigned_attempt: 15,
        unstarted: true,
        keep_apart_ms: 16,
        offer: true,
        ordinary: true,
        awaited: true,
        ended: true,
        needs_own_process: true,
        cancelled_run: Some(CancelledRun { job: id("t-02"), at_ms: 17 }),
        follows: Some(id("t-03")),
    }
}

fn history() -> History {
    let history = History {
        submitted_ms: 18,
        due_ms: 19,
        started_ms: 20,
        last_failure: None,
        last_error_type: None,
        failed_on: vec!["w2".into()],
        declined_by: [("w3".into(), 21)].into(),
        letter_version: 22,
        with_workflow: true,
        repeatable: true,
    };
    let failure =
        LastFailure { cause: Cause::Failed, reason: "no route".into(), trace: "line 1".into() };
    history.with_failure(failure, Some("OSError".into()))
}

#[test]
fn job_keeps_its_stored_form() {
    let head = JobHead {
        attempt: 2,
        id: "submission".into(),
        options: options(),
        scheduling: scheduling(),
        history: history(),
        cancelled: Some(Box::new(Mark::new("obsolete", "cancellation", 23, Sequel::Retry))),
        unknown: [("later".into(), 24.into())].into(),
    };
    assert_stored(&head, JOB);
    assert_eq!(read::<IdHead>(JOB).id, "submission");
}

#[test]
fn each_key_is_read_into_the_field_that_writes_it() {
    let job: Value = read(JOB);
    for key in [StoredOptions::KEYS, Scheduling::KEYS, History::KEYS].concat() {
        let value = job.get(key).unwrap_or_else(|| panic!("add the key {key:?} to `TASK`"));
        let stored = json!({ "attempt": 1, key: value });
        assert_eq!(json!(read::<JobHead>(&stored.to_string())), stored);
    }
}

#[test]
fn each_flag_of_a_job_keeps_its_key() {
    let flags: &[Flag<JobHead>] = &[
        ("share_last", |head| head.options.share_last_attempt = true),
        ("exclusive", |head| head.options.exclusive = true),
        ("debounced", |head| head.options.debounced = Some(true)),
        ("replace", |head| head.options.replaces = true),
        ("progress", |head| head.scheduling.has_progress = true),
        ("unstarted", |head| head.scheduling.unstarted = true),
        ("offer", |head| head.scheduling.offer = true),
        ("ordinary", |head| head.scheduling.ordinary = true),
        ("awaited", |head| head.scheduling.awaited = true),
        ("ended", |head| head.scheduling.ended = true),
        ("alone", |head| head.scheduling.needs_own_process = true),
        ("detached", |head| head.options.detached = true),
        ("with_workflow", |head| head.history.with_workflow = true),
        ("repeatable", |head| head.history.repeatable = true),
    ];
    for (key, set) in flags {
        let mut head = JobHead::default();
        set(&mut head);
        assert_stored(&head, &format!(r#"{{"attempt":0,"{key}":true}}"#));
    }
}

#[test]
fn absent_keys_keep_their_meaning() {
    let mut head = JobHead::default();
    head.options.backoff = JobBackoff { initial_ms: 1_000, factor: 2.0, max_ms: 60_000 };
    head.options.timeouts =
        Timeouts { schedule_to_start_ms: 0, start_to_close_ms: 1_800_000, heartbeat_ms: 0 };
    assert_stored(&head, r#"{"attempt":0}"#);
    assert_stored(&head.options.timeouts, "{}");

    assert_stored(&ResultHead::default(), r#"{"attempt":0,"worker":""}"#);
    assert_stored(&DeadHead::default(), r#"{"attempt":0,"reason":"","cause":"failed"}"#);
    assert_stored(&KeyHead::default(), r#"{"id":""}"#);
    assert_stored(&WorkerHead::default(), r#"{"capacity":0,"abilities":[]}"#);
}

#[test]
fn causes_keep_their_stored_form() {
    for (cause, name) in [
        (Cause::Failed, "failed"),
        (Cause::Vanished, "vanished"),
        (Cause::Deadline, "deadline"),
        (Cause::Cancelled, "cancelled"),
        (Cause::Unreadable, "unreadable"),
    ] {
        assert_stored(&cause, &format!("{name:?}"));
        assert_eq!(cause.as_str(), name);
    }
}

#[test]
fn result_keeps_its_stored_form() {
    let head = ResultHead {
        attempt: 1,
        worker: "w1".into(),
        id: "submission".into(),
        token: 2,
        key: "order-17".into(),
        submitted_ms: 3,
        due_ms: 4,
        started_ms: 5,
        ended_ms: 6,
        keep_result_ms: 7,
        name: "resize".into(),
        args: Some(KeptArguments { text: "[640".into(), bytes: 8 }),
        metadata: [("tenant".into(), "north".into())].into(),
        inputs: vec![[id("t-01"), id("t-02")]],
    };
    let json = r#"{
        "attempt":1,"worker":"w1","id":"submission","token":2,"key":"order-17","submitted":3,
        "due":4,"started":5,"ended":6,"keep":7,"name":"resize","args":{"text":"[640","bytes":8},
        "metadata":{"tenant":"north"},"inputs":[["t-01","t-02"]]
    }"#;
    assert_stored(&head, json);
}

#[test]
fn dead_letter_keeps_its_stored_form() {
    let head = DeadHead {
        attempt: 1,
        worker: "w1".into(),
        reason: "no route".into(),
        trace: "line 1".into(),
        error_type: Some("OSError".into()),
        cause: Cause::Deadline,
        id: "submission".into(),
        writer_id: "writer".into(),
        ended_ms: 2,
        job: Some(Box::new(JobHead { attempt: 3, ..JobHead::default() })),
        failed_input: Some(id("t-01")),
        dependents: Some([id("t-02"), id("t-03")]),
        stopped: true,
        superseded: true,
        unknown: [("later".into(), 4.into())].into(),
    };
    let json = r#"{
        "attempt":1,"worker":"w1","reason":"no route","trace":"line 1","error_type":"OSError",
        "cause":"deadline","id":"submission","by":"writer","ended":2,"task":{"attempt":3},
        "failed_input":"t-01","dependents":["t-02","t-03"],"stopped":true,"superseded":true,
        "later":4
    }"#;
    assert_stored(&head, json);
}

#[test]
fn progress_report_keeps_its_stored_form() {
    let head = ProgressHead { attempt: 1, worker: "w1".into(), at_ms: 2 };
    assert_stored(&head, r#"{"attempt":1,"worker":"w1","at":2}"#);
}

#[test]
fn key_keeps_its_stored_form() {
    let head = KeyHead { id: "submission".into(), job: "t-01".into() };
    assert_stored(&head, r#"{"id":"submission","task":"t-01"}"#);
}

#[test]
fn worker_keeps_its_stored_form() {
    let head = WorkerHead {
        capacity: 1,
        prefetch: 2,
        abilities: vec!["gpu".into()],
        shares_tokens: true,
        handles_marks: true,
        isolates: true,
        exclusive_slots: Some(ExclusiveSlots { capacity: 4, tasks: ["resize".into()].into() }),
        failing: true,
        lingering_keys: vec!["acme".into()],
        lingering_jobs: vec![id("t-01")],
        definitions: PublishedDefinitions::new(vec![json!({ "options": {} })]),
    };
    let json = r#"{
        "capacity":1,"prefetch":2,"abilities":["gpu"],"shares_tokens":true,"marks":true,
        "isolates":true,"exclusive":{"capacity":4,"functions":["resize"]},"failing":true,
        "lingering":["acme"],"lingering_tasks":["t-01"],"definitions":[{"options":{}}]
    }"#;
    assert_stored(&head, json);
}

#[test]
fn registration_has_the_fields_that_the_last_release_reads() {
    // Read by 0.2.0.
    let json = r#"{"capacity":1,"abilities":[],"shares_tokens":true}"#;
    assert_stored(&WorkerHead::for_assignments(1, Vec::new()), json);
}

#[test]
fn each_flag_of_a_worker_keeps_its_key() {
    let flags: &[Flag<WorkerHead>] = &[
        ("shares_tokens", |head| head.shares_tokens = true),
        ("marks", |head| head.handles_marks = true),
        ("isolates", |head| head.isolates = true),
        ("failing", |head| head.failing = true),
    ];
    for (key, set) in flags {
        let mut head = WorkerHead::default();
        set(&mut head);
        assert_stored(&head, &format!(r#"{{"capacity":0,"abilities":[],"{key}":true}}"#));
    }
}
