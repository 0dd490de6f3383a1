use std::time::Duration;

use super::*;
use crate::base::stored_form::{assert_stored, read};

const MINUTE: Duration = Duration::from_secs(60);

fn definitions(json: &str) -> Definitions {
    Definitions::parse(&read(json))
}

/// Returns the options of a job of the task `f` after it has inherited `defined`.
fn inherit(options: TaskOptions, defined: &str) -> StoredOptions {
    let mut job = options.name("f").head(b"", 0, MAX_PAYLOAD).unwrap().options;
    let definitions = definitions(&format!(r#"[{{"options":{defined}}}]"#));
    assert!(definitions.of("f").unwrap().apply(&mut job, MAX_PAYLOAD));
    job
}

#[test]
fn equal_definitions_share_an_entry_and_the_commonest_lists_no_tasks() {
    let published = |tasks: &str| publish(&read::<BTreeMap<_, _>>(tasks));
    let once = r#"{"options":{"max_attempts":1}}"#;
    assert_eq!(published(r#"{"a":{},"b":{}}"#), PublishedDefinitions::default());
    assert_stored(
        &published(&format!(r#"{{"a":{{}},"b":{{}},"c":{once}}}"#)),
        r#"[{"options":{"max_attempts":1},"tasks":["c"]}]"#,
    );
    assert_stored(
        &published(&format!(r#"{{"a":{{"shape":"node:1"}},"b":{once},"c":{once}}}"#)),
        r#"[{"options":{},"shape":"node:1","tasks":["a"]},{"options":{"max_attempts":1}}]"#,
    );
}

#[test]
fn malformed_definition_is_ignored_and_spares_the_others() {
    for json in ["7", r#"[null]"#, r#"[{"tasks":"f"}]"#, r#"[{"options":[]}]"#] {
        let definitions = definitions(json);
        assert!(definitions.of("f").is_none() && definitions.problems.len() == 1, "{json}");
    }
    let definitions = definitions(
        r#"[{"tasks":["f"],"options":{"max_starts":1}},{"options":{"max_running":1,"later":2}}]"#,
    );
    let limit = |task| definitions.of(task).unwrap().limit(task).map(|limit| limit.key);
    assert_eq!((limit("f"), limit("g")), (None, Some("g".to_owned())));
    assert_eq!(definitions.problems.len(), 1);
}

#[test]
fn job_inherits_only_what_its_caller_has_not_given() {
    let defined = r#"{"max_attempts":1,"start_to_close_ms":5,"heartbeat_ms":6,"needs":["gpu"]}"#;
    let job = inherit(TaskOptions::new().start_to_close(Duration::ZERO), defined);
    assert_eq!(job.max_attempts, Some(1));
    assert_eq!((job.timeouts.start_to_close_ms, job.timeouts.heartbeat_ms), (0, 6));
    assert_eq!(job.needs, Needs::new("f", &["gpu".to_owned()]));

    let job = inherit(TaskOptions::new().with_own(None), defined);
    assert_eq!((job.max_attempts, job.needs.as_slice().len()), (None, 1));
}

#[test]
fn default_maximum_of_the_backoff_follows_the_inherited_initial_one() {
    let backoff = |options, defined| {
        let JobBackoff { initial_ms, max_ms, .. } = inherit(options, defined).backoff;
        [initial_ms, max_ms].map(|ms| ms / 60_000)
    };
    let slow = r#"{"initial_backoff_ms":600000}"#;
    assert_eq!(backoff(TaskOptions::new(), slow), [10, 10]);
    assert_eq!(backoff(TaskOptions::new().max_backoff(2 * MINUTE), slow), [10, 2]);
    assert_eq!(backoff(TaskOptions::new().initial_backoff(3 * MINUTE), slow), [3, 3]);
    let capped = r#"{"max_backoff_ms":120000}"#;
    assert_eq!(backoff(TaskOptions::new().initial_backoff(3 * MINUTE), capped), [3, 2]);
}

#[test]
fn on_failure_is_skipped_only_if_the_inputs_leave_no_room() {
    let definitions = definitions(r#"[{"options":{"on_failure":"alert"}}]"#);
    for (after, max_links, expected) in
        [(None, 0, "alert"), (Some("t-01"), 100, "alert"), (Some("t-01"), 40, "")]
    {
        let options = TaskOptions::new().name("f").after(after);
        let mut job = options.head(b"", 0, MAX_PAYLOAD).unwrap().options;
        let fits = definitions.of("f").unwrap().apply(&mut job, max_links);
        assert_eq!((fits, job.links.on_failure()), (!expected.is_empty(), expected));
        assert_eq!(job.links.inputs().len(), after.iter().len());
    }
}

#[test]
fn narrowest_limit_has_the_lowest_max_running_and_then_the_lowest_rate() {
    let limit = |(max_running, max_starts, period_ms)| KeyLimit {
        key: "k".to_owned(),
        max_running,
        max_starts,
        period_ms,
    };
    let ascending = [(1, 0, 0), (2, 5, 100), (2, 1, 10), (2, 0, 0), (0, 1, 1_000)].map(limit);
    for pair in ascending.windows(2) {
        assert_eq!(pair[0].clone().narrower(pair[1].clone()), pair[0]);
        assert_eq!(pair[1].clone().narrower(pair[0].clone()), pair[0]);
    }
}
