use super::{History, LINES_TO_REPORT, judge};

/// Parses a ledger whose lines are separated by semicolons.
fn parse(ledger: &str) -> History {
    let mut history = History::default();
    let lines = ledger.split(';').map(str::trim).filter(|line| !line.is_empty());
    lines.for_each(|line| history.push(line).unwrap());
    history
}

#[track_caller]
fn assert_accepted(ledger: &str) {
    let violations = judge(&parse(ledger));
    assert!(violations.is_empty(), "{violations:?}");
}

#[track_caller]
fn assert_rejected(ledger: &str, summary: &str) {
    let violations = judge(&parse(ledger));
    assert!(violations.iter().any(|it| it.summary.contains(summary)), "{violations:?}");
}

#[test]
fn killed_handler_runs_until_its_last_line() {
    assert_accepted("start a/1 j 1 1 3; tick a/1 j 1; start b/1 j 2 2 3");
    assert_rejected("start a/1 j 1 1 3; start b/1 j 2 2 3; tick a/1 j 1", "beside its run");
}

#[test]
fn only_a_retry_may_overlap_a_cut_off_last_attempt() {
    let ledger =
        |first, events| format!("start a/1 j 1 {first}; {events}; start b/1 j 2 1 3; tick a/1 j 1");
    assert_accepted(&ledger("3 3", "lapse a 1; call retry j; reply yes"));
    for (first, events) in [
        ("2 3", "lapse a 1; call retry j; reply yes"),
        ("3 3", "lapse b 1; call retry j; reply yes"),
        ("3 3", "lapse a 1; call retry j; reply no"),
    ] {
        assert_rejected(&ledger(first, events), "beside its run");
    }
}

#[test]
fn group_is_full_even_after_an_outage() {
    let ledger = |terms| {
        format!("start a/1 j 1 1 1 {terms}; lapse a 1; start b/1 k 2 1 1 {terms}; tick a/1 j 1")
    };
    assert_accepted(&ledger("limit=2"));
    assert_rejected(&ledger("key=1"), "key is full");
}

/// Returns a ledger in which `j` is done, its process lives on, and `j` starts again.
fn repeat(terms: &str, ticks: usize, events: &str, attempt: u32) -> String {
    let ticks = "tick a/1 k 2;".repeat(ticks);
    format!(
        "start a/1 j 1 1 3 {terms}; start a/1 k 2 1 3; end a/1 j 1 done; {ticks} {events};
         start b/1 j 3 {attempt} 3 {terms}"
    )
}

#[test]
fn repeat_needs_a_fault_of_its_own_worker_or_a_cancellation() {
    let ledger = |events| repeat("", LINES_TO_REPORT, events, 1);
    for events in ["kill a", "freeze a; thaw a", "stop a; exit a 75", "call cancel j; reply yes"] {
        assert_accepted(&ledger(events));
    }
    for events in ["kill b", "stop a; exit a 0", "call cancel k; reply yes", "call retry j"] {
        assert_rejected(&ledger(events), "starts again");
    }
    assert_rejected(&format!("freeze a; thaw a; {}", ledger("")), "starts again");
}

#[test]
fn lapse_counts_from_the_line_that_it_names() {
    let ledger = repeat("", LINES_TO_REPORT, "", 1);
    assert_accepted(&format!("{ledger}; lapse a 3"));
    assert_rejected(&format!("{ledger}; lapse a {}", parse(&ledger).lines.len()), "starts again");
}

#[test]
fn result_may_be_lost_with_its_process_or_to_a_time_limit() {
    assert_accepted(&repeat("", LINES_TO_REPORT - 1, "", 1));
    assert_accepted(&repeat("time-limit:500", LINES_TO_REPORT, "", 2));
    assert_rejected(&repeat("time-limit:500", LINES_TO_REPORT, "", 1), "starts again");
}

#[test]
fn time_limit_after_the_grace_period_discards_a_result_without_using_an_attempt() {
    let ledger = |terms, grace, duration_ms| {
        let ledger = repeat(terms, LINES_TO_REPORT, &format!("grace a {grace}"), 1);
        // The neighbour returns, so the process has not been killed.
        format!("{}; end a/1 k 2 done", ledger.replace("done", &format!("done {duration_ms}")))
    };
    assert_accepted(&ledger("time-limit:1500", 2, 1_600));
    assert_rejected(&ledger("time-limit:1500", 2, 1_100), "starts again");
    assert_rejected(&ledger("time-limit:1500", 4, 1_600), "starts again");
    assert_rejected(&ledger("", 2, 1_600), "starts again");
}

#[test]
fn time_limit_before_a_kill_for_a_neighbour_discards_a_result_without_using_an_attempt() {
    let ledger = |events, duration_ms| {
        let ledger = repeat("time-limit:1252", LINES_TO_REPORT, events, 1);
        ledger.replace("j 1 done", &format!("j 1 done {duration_ms}"))
    };
    assert_accepted(&ledger("", 1_574));
    assert_rejected(&ledger("", 1_000), "starts again");
    assert_rejected(&ledger("end a/1 k 2 done", 1_574), "starts again");
    assert_rejected(&ledger("start a/1 l 4 1 3", 1_574), "starts again");
}

#[test]
fn single_attempt_starts_again_only_after_a_retry() {
    let ledger = |events| format!("start a/1 j 1 1 1; {events}; start b/1 j 2 1 1");
    assert_accepted(&ledger("call retry j; reply unknown"));
    assert_rejected(&ledger("stop a"), "has one attempt");
    assert_rejected(&ledger("kill a"), "has one attempt");
    assert_rejected(&format!("{}; start b/1 j 3 1 1", ledger("call retry j")), "has one attempt");
}

#[test]
fn outcome_agrees_with_the_runs_and_calls() {
    assert_accepted("submitted j; call purge j; reply yes; outcome j missing");
    assert_accepted("submitted j; call cancel j; reply unknown; outcome j failed");
    for (events, summary) in [
        ("call purge j; reply no; outcome j missing", "is lost"),
        ("outcome j unfinished", "never ends"),
        ("outcome j done", "no handler"),
        ("outcome j cancelled", "without a call"),
        ("call cancel j; reply yes; outcome j failed", "outlasts"),
        ("call cancel j; reply yes; call retry j; reply yes; outcome j cancelled", "stays"),
    ] {
        assert_rejected(&format!("submitted j; {events}"), summary);
    }
}

#[test]
fn on_failure_runs_after_the_handler() {
    let start = "start a/1 j 1 1 1 on-failure";
    assert_accepted(&format!("{start}; tick a/1 j 1; alert b/1 j; outcome j failed"));
    assert_accepted(&format!("{start}; lapse a 1; alert b/1 j; tick a/1 j 1"));
    assert_rejected(&format!("{start}; alert b/1 j; tick a/1 j 1"), "beside it");
    assert_rejected(&format!("{start}; outcome j failed"), "never runs");
}

/// Returns a ledger in which `k` takes `steps` steps of a second on a worker with two slots, after
/// `events` have submitted `j`.
fn computation(events: &str, steps: usize) -> String {
    let steps = "tick a/1 k 1;".repeat(steps);
    format!("worker a node 1 2; calm begins; start a/1 k 1 1 3 step:1000; {events}; {steps}")
}

#[test]
fn job_starts_within_a_number_of_steps() {
    assert_accepted(&computation("submitted j", 20));
    assert_accepted(&computation("submitted j; start a/1 j 2 1 3; end a/1 j 2 done", 30));
    let late = computation("submitted j needs:node", 21);
    assert_rejected(&late, "waits for 21 steps");
    assert_rejected(&format!("{late} start a/1 j 2 1 3; calm ends; kill a"), "waits for 21 steps");
}

#[test]
fn job_may_wait_for_more_steps_if_they_are_short() {
    let ledger = |steps| computation("submitted j", steps).replace("step:1000", "step:100");
    assert_accepted(&ledger(200));
    assert_rejected(&ledger(201), "free slot");
}

#[test]
fn job_may_wait_for_its_limit_its_worker_or_a_slot() {
    assert_accepted(&computation("submitted j limit=1", 30));
    assert_accepted(&computation("submitted j needs:python", 30));
    let beside = |process| {
        let ledger = computation(&format!("start {process} l 2 1 3; submitted j"), 30);
        format!("{ledger} end {process} l 2 done")
    };
    assert_accepted(&beside("a/1"));
    assert_rejected(&beside("b/1"), "free slot");
}

#[test]
fn job_may_wait_after_the_calm_phase_or_any_outage() {
    for events in ["calm ends; submitted j", "submitted j; calm ends", "submitted j; lapse b 3"] {
        assert_accepted(&computation(events, 30));
    }
}

#[test]
fn handler_is_neither_cancelled_nor_killed_in_the_grace_period() {
    let ledger = |event, line| format!("start a/1 j 1 1 3; stop a; {event}; grace a {line}");
    assert_accepted(&ledger("end a/1 j 1 done", 3));
    for event in ["end a/1 j 1 stopped", "start b/1 j 2 1 3"] {
        assert_accepted(&ledger(event, 2));
        assert_rejected(&ledger(event, 3), "grace period");
        assert_accepted(&format!("call cancel j; reply yes; {}", ledger(event, 5)));
    }
}

#[test]
fn deployment_fails_only_a_single_attempt_that_outlasts_the_grace_period() {
    let ledger = |events| format!("start a/1 j 1 1 1; stop a; {events}; outcome j failed a");
    for events in ["exit a 0", "end a/1 j 1 stopped", "kill b", "start a/2 k 2 1 3 time-limit:500"]
    {
        assert_rejected(&ledger(events), "fails in the deployment");
    }
    assert_accepted(&ledger("grace a 2; end a/1 j 1 stopped"));
    assert_rejected(&ledger("end a/1 j 1 done; grace a 3"), "fails in the deployment");
    for events in
        ["end a/1 j 1 failed", "exit a 75", "lapse a 1", "start a/1 k 2 1 3 time-limit:500"]
    {
        assert_accepted(&ledger(events));
    }
    assert_accepted("start a/1 j 1 1 1; stop a; kill b; outcome j failed b");
}

#[test]
fn violation_shows_only_its_own_lines() {
    let history = parse(
        "start a/1 j 1 1 3; call cancel k; reply yes; call cancel j; reply yes; freeze a; kill c;
         start b/1 j 2 2 3; tick a/1 j 1; tick a/1 j 1",
    );
    let shown = judge(&history)[0].show(&history);
    let numbers = shown.lines().skip(1).filter_map(|line| line.split_whitespace().next());
    assert_eq!(numbers.collect::<Vec<_>>(), ["1", "4", "5", "6", "8", "10"]);
}
