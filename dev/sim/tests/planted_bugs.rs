//! Verifies that the simulation's checks catch every planted bug.
//!
//! A seed that misses a bug runs to its end, so the search for a rare bug starts at a seed that
//! catches it. A change to the product can move that seed. If a test becomes slow, run it with
//! `--nocapture`, which prints the seed that catches each bug.

mod common;

use common::{
    CAPACITY, DAMAGE, DRAIN, JOBS, LIFECYCLE, RECIPES, RECOVERY, REQUESTS, STORAGE, SUBMITS,
    WORKERS, slow_disk_seeds,
};
use pinfold_sim::{Bug, RunConfig, run};

/// Plants the bug `name` and asserts that one of the first `seeds` seeds catches it with a
/// violation whose message contains `expected`.
fn assert_caught(config: RunConfig, seeds: u64, name: &str, expected: &str) {
    assert_caught_by(config, 0..seeds, name, expected);
}

/// Like [`assert_caught`], for the given seeds.
fn assert_caught_by(
    config: RunConfig,
    seeds: impl Iterator<Item = u64>,
    name: &str,
    expected: &str,
) {
    let bug = Bug::from_name(name);
    assert!(bug.is_some(), "unknown bug {name}");
    // The first seed catches most bugs, so running several seeds in parallel would waste time.
    let violations = seeds.filter_map(|seed| run(&RunConfig { seed, bug, ..config }).err());
    // One bug can break several rules, and which check fails first depends on the seed.
    let mut violations = violations.inspect(|violation| println!("{name}: {violation}"));
    assert!(violations.any(|it| it.message.contains(expected)), "no seed catches {name}");
}

#[test]
fn planted_server_bugs_are_caught() {
    assert_caught(REQUESTS, 200, "read-before-own-write", "arrived before reply");
    assert_caught(REQUESTS, 200, "watch-after-reply", "arrived before the event for");
    assert_caught(REQUESTS, 200, "deposed-expiry", "was expired at");
    for name in ["ack-before-fsync", "ack-before-persist", "truncate-committed"] {
        assert_caught(RunConfig { seconds: 45, ..REQUESTS }, 200, name, "");
    }
}

/// The seeds take turns with the seven kinds of first fault. To save time, each bug only gets the
/// seeds below 200 whose first fault can trigger it.
#[test]
fn planted_timing_bugs_are_caught() {
    for (name, (first, step), seconds, expected) in [
        ("unconfirmed-lease", (2, 7), 22, "was answered"),
        ("late-handshake", (42, 7), 30, "abandoned handshake"),
        ("control-behind-data", (37, 7), 22, "the leader was healthy"),
        ("lease-survives-pause", (3, 7), 22, "was answered"),
        // A late heartbeat response renews a deposed leader's lease. Seed 73 is the first with one.
        ("repeated-read-context", (73, 7), 20, "was answered"),
        ("stale-membership", (13, 7), 24, "changes old"),
        // In every fourth seed, the first fault runs alone.
        ("stall-restarts-timeouts", (47, 28), 32, "is still open"),
    ] {
        let config = RunConfig { seconds, ..REQUESTS };
        assert_caught_by(config, (first..200).step_by(step), name, expected);
    }
}

#[test]
fn planted_availability_bugs_are_caught() {
    for (name, variant, expected) in [
        ("blocking-syncs", 0, "an idle holder"),
        ("early-disconnect", 1, "an idle holder was disconnected"),
        ("fixed-election-timeout", 2, "no write was acknowledged"),
        ("election-restarts-timeouts", 3, "is still open"),
    ] {
        let config = RunConfig { seconds: 40, ..REQUESTS };
        assert_caught_by(config, slow_disk_seeds(variant), name, expected);
    }
}

#[test]
fn planted_recipe_bugs_are_caught() {
    assert_caught(RECIPES, 200, "skip-owner-check", "was held at");
    assert_caught_by(RECIPES, 2..200, "resume-on-new-session", "was held at");
    assert_caught(RECIPES, 200, "commit-without-check", "is at");
    assert_caught(RECIPES, 200, "schedule-without-version", "was submitted");
    assert_caught_by(RECIPES, 2..200, "schedule-without-lead", "by non-leading master");
}

#[test]
fn planted_bugs_that_block_or_mislead_a_client_are_caught() {
    assert_caught_by(RECIPES, 10..200, "move-bound-calls", "");
    assert_caught(RECIPES, 200, "guard-by-reused-name", "was accepted after claim");
    assert_caught(RECIPES, 200, "assume-absent", "");
    assert_caught(RECIPES, 200, "unpaced-reads", "lost its lock while loading");
    assert_caught(RECIPES, 200, "abandon-dropped", "");
    assert_caught(RECIPES, 200, "give-up-on-read-only", "");
    assert_caught(RECIPES, 200, "discard-overtaken-reads", "writes behind");
}

/// The seeds take turns with even, mixed and plain groups. Only a mixed one can disagree.
#[test]
fn planted_partitioner_bugs_are_caught() {
    let config = RunConfig { seconds: 40, ..RECIPES };
    assert_caught_by(config.clone(), 3..200, "release-running-item", "while its work was running");
    assert_caught_by(config, (1..200).step_by(3), "divide-evenly-alone", "had no owner");
}

#[test]
fn planted_provide_bugs_are_caught() {
    let config = RunConfig { seconds: 40, ..RECIPES };
    let seeds = || (2..400).step_by(4);
    assert_caught_by(config.clone(), seeds(), "start-without-hold", "started without its hold");
    assert_caught_by(config, seeds(), "move-running-shard", "of its handlers are running");
}

#[test]
fn planted_worker_bugs_are_caught() {
    assert_caught(WORKERS, 200, "retry-together", "a healthy job became the dead letter");
    assert_caught_by(WORKERS, 16..200, "ignore-start-record", "and max_attempts is");
    assert_caught_by(WORKERS, 14..200, "repeat-ordinary", "started 3 times");
    assert_caught_by(WORKERS, 4..200, "ordinary-only-attempt", "the only attempt of");
    assert_caught_by(WORKERS, 15..200, "withdraw-ordinary", "can overlap");
    assert_caught(WORKERS, 200, "free-revoked-slot", "but its capacity is");
}

#[test]
fn planted_bugs_of_shared_multis_are_caught() {
    // The order is only checked in the seeds without faults.
    assert_caught_by(DRAIN, (0..200).step_by(4), "overtake-rollback", "before the older");
    assert_caught(DRAIN, 200, "record-whole-multi", "has not received");
}

#[test]
fn planted_limit_bugs_are_caught() {
    assert_caught(JOBS, 200, "forget-running-tasks", "but max_running is");
    assert_caught(JOBS, 200, "forget-recent-starts", "but max_starts is");
    // These seeds have no faults, and keep the limits saturated.
    let seeds = (4..400).step_by(12);
    assert_caught_by(JOBS, seeds, "hide-revoked-handlers", "handlers, but max_running is");
}

#[test]
fn planted_submission_bugs_are_caught() {
    assert_caught(SUBMITS, 200, "resend-unproven", "was submitted twice");
    assert_caught(SUBMITS, 200, "trust-dangling-key", "a submission was dropped");
    assert_caught_by(SUBMITS, (1..200).step_by(2), "skip-row-receipts", "was submitted twice");
    // Only these seeds have a key that is often deleted and created again.
    assert_caught_by(SUBMITS, (14..200).step_by(4), "unguarded-key", "still held their key");
}

#[test]
fn planted_capacity_bugs_are_caught() {
    assert_caught(CAPACITY, 200, "fill-quota", "never finished");
    assert_caught(CAPACITY, 200, "hide-ended-attempt", "ran again");
    // These are the seeds in which jobs fail with large stack traces.
    assert_caught_by(CAPACITY, (2..200).step_by(5), "keep-whole-failure", "never finished");
}

#[test]
fn planted_workflow_bugs_are_caught() {
    assert_caught(JOBS, 200, "ignore-inputs", "was assigned before its input");
    assert_caught(JOBS, 200, "ignore-failed-input", "which has ended");
    assert_caught(JOBS, 200, "sort-inputs", "received the values");
    assert_caught(JOBS, 200, "ignore-pins", "was deleted while the unfinished");
    assert_caught(JOBS, 200, "retry-alone", "was not revived");
    assert_caught(JOBS, 200, "skip-failure-task", "on_failure was called for");
}

#[test]
fn master_that_forgets_a_paused_function_is_caught() {
    assert_caught(JOBS, 200, "forget-function-controls", "was assigned although its function");
}

#[test]
fn second_start_of_an_interrupted_single_attempt_is_caught() {
    assert_caught(JOBS, 200, "restart-only-attempt", "the only attempt of");
}

#[test]
fn retry_beside_a_lingering_handler_is_caught() {
    assert_caught(JOBS, 200, "ignore-lingering-jobs", "that lingers after its time limit");
}

#[test]
fn planted_bugs_in_the_cancellation_of_workflows_are_caught() {
    assert_caught(JOBS, 200, "leave-receipts-open", "continues after the workflow");
    assert_caught(JOBS, 200, "cancel-found-parts", "is the job of another caller");
}

#[test]
fn planted_retry_bugs_are_caught() {
    for (name, expected) in [
        ("rerun-returned-handler", "which had returned the output"),
        ("retry-without-causes", "but its cause"),
        ("revive-cancelled", "although it was cancelled"),
        ("drop-inputs-of-failed", "was deleted while the failed"),
        ("retry-ignores-key", "which has its key"),
        ("retry-ignores-overlap", "which has its schedule"),
        ("retry-drops-limit", "lost options"),
        ("after-needs-result", "does not exist or has expired"),
        ("unordered-keys", "but left the calls"),
        ("skip-discards", "was assigned before its input"),
        ("replay-renames", "new IDs in a queue with a workflow"),
    ] {
        assert_caught(JOBS, 200, name, expected);
    }
    assert_caught_by(JOBS, 4..200, "hide-cancelled-handlers", "beside a handler of its own job");
}

#[test]
fn planted_bugs_that_free_a_job_too_early_or_a_key_too_late_are_caught() {
    assert_caught(JOBS, 200, "cancel-deletes-assignment", "(cancelled, ");
    // Few seeds cut off a last attempt that has a successor, so start at one that does.
    assert_caught_by(JOBS, 29..229, "outage-ignores-successors", "(cut off, ");
    assert_caught(JOBS, 200, "keep-spared-key", "still has the key");
}

#[test]
fn planted_bugs_that_let_an_older_version_win_are_caught() {
    assert_caught(JOBS, 200, "restart-replaced", "started after it was replaced");
    assert_caught(RECIPES, 200, "declare-only-at-start", "the schedules are");
}

#[test]
fn planted_bugs_that_lose_a_definition_or_a_due_time_are_caught() {
    assert_caught(RECIPES, 200, "ignore-inherited-limit", "remote jobs are assigned");
    assert_caught(RECIPES, 200, "rename-restarts-schedule", "which does not follow");
}

#[test]
fn planted_lifecycle_bugs_are_caught() {
    assert_caught(LIFECYCLE, 40, "found-beside-data", "is up but stuck at entry 0");
    // Only the even seeds change the members. In few of them the ensemble splits into two
    // histories, so start at one in which it does.
    assert_caught_by(LIFECYCLE, (100..300).step_by(2), "members-by-list", "a different entry");
    assert_caught(LIFECYCLE, 40, "vote-of-emptied", "applied a different entry");
}

#[test]
fn planted_recovery_bugs_are_caught() {
    assert_caught(RECOVERY, 40, "commit-of-old-copy", " applied ");
    assert_caught(RECOVERY, 40, "lone-founder", "before other voters had joined");
    assert_caught(RECOVERY, 40, "unconfirmed-leader", " applied ");
}

#[test]
fn planted_repair_bugs_are_caught() {
    assert_caught(DAMAGE, 40, "vote-of-damaged", "applied a different entry");
    assert_caught(DAMAGE, 40, "discard-without-leader", "without a leader");
    assert_caught(DAMAGE, 40, "exit-during-repair", "stopped unexpectedly");
    assert_caught(DAMAGE, 40, "unnoticed-mount", "on a volume that is not its own");
}

#[test]
fn planted_disk_defects_are_caught() {
    for name in ["disk-loses-syncs", "disk-loses-names", "disk-tears-tails", "disk-flips-bits"] {
        assert_caught(STORAGE, 200, name, "");
    }
}
