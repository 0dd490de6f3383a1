use super::*;

/// Adds journal entries that are separated by semicolons.
fn add_entries(judge: &mut Judge, journal: &str) {
    for (zxid, line) in (1..).zip(journal.split(';')) {
        judge.add_entry(zxid, line.trim()).unwrap();
    }
}

fn broken_rules(judge: &Judge) -> Vec<&'static str> {
    judge.findings.keys().map(|(rule, ..)| *rule).collect()
}

fn judge_journal(journal: &str) -> Vec<&'static str> {
    let mut judge = Judge::default();
    add_entries(&mut judge, journal);
    broken_rules(&judge)
}

/// Judges calls that are given as a number and a zxid.
fn judge_calls(calls: &[(u64, i64)], session_end: Option<i64>) -> Vec<&'static str> {
    let mut judge = Judge::default();
    for &(number, zxid) in calls {
        judge.add_call(&Call { recipe: "queue", language: "c", number, zxid, session_end });
    }
    broken_rules(&judge)
}

#[test]
fn writes_may_fail_but_not_change_places() {
    assert!(judge_journal("lock c 5 1; lock c 5 4; election c 2 1; lock node 7 5").is_empty());
    assert_eq!(judge_journal("lock c 5 1; lock c 5 3; lock c 5 2"), [REORDERED_WRITES]);
}

#[test]
fn every_broken_rule_is_listed() {
    let journal = "partition:a c 5 1; partition:a node 7 9; partition:a c 5 2; \
                   partition:a c 9 doubled";
    assert_eq!(judge_journal(journal), [CHECKPOINT_REVERTED, PARTITION_DOUBLED, STALE_WRITE]);
}

#[test]
fn item_may_start_again_until_it_is_completed() {
    let journal = "queue:x c 5 started; queue:x node 7 started; queue:x node 7 completed";
    assert!(judge_journal(journal).is_empty());
    assert_eq!(judge_journal(&format!("{journal}; queue:x c 9 started")), [COMPLETED_ITEM_USED]);
}

#[test]
fn wipe_resets_tokens_and_keeps_violations() {
    let mut judge = Judge::default();
    add_entries(&mut judge, "lock c 50 9; lock c 50 8");
    judge.forget_znodes();
    add_entries(&mut judge, "lock node 3 1");
    assert_eq!(broken_rules(&judge), [REORDERED_WRITES]);
}

#[test]
fn call_must_precede_the_end_of_a_known_session() {
    assert!(judge_calls(&[(1_000, 20)], None).is_empty());
    assert!(judge_calls(&[(1_000, 20)], Some(21)).is_empty());
    assert_eq!(judge_calls(&[(1_000, 20)], Some(19)), [CALL_MOVED]);
}

#[test]
fn only_the_calls_of_one_batch_are_ordered() {
    assert!(judge_calls(&[(1_002, 22), (1_000, 20), (2_000, 21)], None).is_empty());
    assert_eq!(judge_calls(&[(1_000, 22), (1_001, 20)], None), [REORDERED_CALLS]);
    assert_eq!(judge_calls(&[(1_000, 20), (1_000, 21)], None), [REORDERED_CALLS]);
}
