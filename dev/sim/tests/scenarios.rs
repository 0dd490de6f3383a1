//! Runs a few seeds of each scenario.
//!
//! Use `cargo x sim` to run more seeds. The tests also assert a minimum amount of activity, since
//! an idle simulation would pass every check.

mod common;

use common::{
    CAPACITY, DAMAGE, DRAIN, JOBS, LIFECYCLE, RECIPES, RECOVERY, REQUESTS, STORAGE, SUBMITS,
    WORKERS, slow_disk_seeds,
};
use pinfold_sim::{Bug, Report, RunConfig, Scenario, run, run_range, run_with, schedule, shrink};

const FAILOVER: RunConfig = RunConfig { scenario: Scenario::Failover, ..REQUESTS };

/// Asserts that the first `seeds` seeds pass, and returns their combined report.
fn assert_passes(config: RunConfig, seeds: u64) -> Report {
    run_range(&config, 0..seeds, |_| ()).unwrap_or_else(|violations| panic!("{violations:#?}"))
}

#[test]
fn requests_pass_with_three_and_five_servers() {
    for servers in [Some(3), Some(5)] {
        let report = assert_passes(RunConfig { servers, ..REQUESTS }, 2);
        assert!(report.replies > 4000, "{report:?}");
        assert!(report.events > 100, "{report:?}");
        assert!(report.faults > 2, "{report:?}");
    }
}

#[test]
fn same_seed_reproduces_the_same_trace() {
    let run_seed = |seed| run(&RunConfig { seed, ..REQUESTS }).unwrap();
    let first = run_seed(3);
    assert_eq!(first, run_seed(3));
    assert_ne!(first.trace, run_seed(4).trace);
}

#[test]
fn ensemble_keeps_serving_on_slow_disks() {
    for seed in (0..10).flat_map(|variant| slow_disk_seeds(variant).next()) {
        run(&RunConfig { seed, seconds: 40, ..REQUESTS }).unwrap_or_else(|it| panic!("{it}"));
    }
}

/// The seeds take turns with the eight faults of the scenario.
#[test]
fn healthy_majority_keeps_serving_on_unequal_disks() {
    let report = assert_passes(FAILOVER, 8);
    assert!(report.replies > 10_000 && report.crashes >= 2, "{report:?}");
}

#[test]
fn recipes_keep_their_guarantees_under_faults() {
    let report = assert_passes(RECIPES, 2);
    assert!(report.acquired > 50, "{report:?}");
    assert!(report.jobs > 200, "{report:?}");
    assert!(report.scheduled > 100, "{report:?}");
    assert!(report.items > 40, "{report:?}");
    assert!(report.additions > 60, "{report:?}");
    assert!(report.passages > 60, "{report:?}");
}

#[test]
fn healthy_jobs_survive_misbehaving_workers() {
    let report = assert_passes(WORKERS, 2);
    assert!(report.jobs > 30, "{report:?}");
}

#[test]
fn late_and_lost_replies_neither_duplicate_nor_drop_a_submission() {
    let report = assert_passes(SUBMITS, 2);
    assert!(report.jobs > 200 && report.faults > 20, "{report:?}");
}

#[test]
fn accepted_jobs_finish_at_a_quota_and_on_full_servers() {
    for seed in 0..3 {
        let report = run(&RunConfig { seed, ..CAPACITY }).unwrap_or_else(|it| panic!("{it}"));
        assert!(report.jobs > 30 && report.refusals > 10, "{report:?}");
    }
}

#[test]
fn jobs_with_all_options_finish_while_operators_repair_them() {
    let report = assert_passes(JOBS, 3);
    assert!(report.jobs > 300 && report.faults > 0, "{report:?}");
}

#[test]
fn bursts_drain_although_their_multis_are_rejected_or_torn() {
    let report = assert_passes(DRAIN, 2);
    assert!(report.jobs > 300 && report.faults > 0, "{report:?}");
}

#[test]
fn ensemble_survives_operator_changes() {
    let report = assert_passes(LIFECYCLE, 4);
    assert!(report.replies > 10_000, "{report:?}");
    assert!(report.crashes > 20, "{report:?}");
}

#[test]
fn ensemble_forms_and_recovers_with_slow_name_lookups() {
    let report = run(&RunConfig { seed: 7, ..LIFECYCLE }).unwrap_or_else(|it| panic!("{it}"));
    assert!(report.crashes > 0, "{report:?}");
}

#[test]
fn ensemble_survives_restored_wiped_and_old_disks() {
    let report = assert_passes(RECOVERY, 2);
    assert!(report.replies > 4000, "{report:?}");
    assert!(report.crashes > 4, "{report:?}");
}

#[test]
fn ensemble_repairs_damaged_files() {
    let report = assert_passes(DAMAGE, 1);
    assert!(report.replies > 1000 && report.damaged_files > 2, "{report:?}");
}

#[test]
fn single_server_loses_no_writes_in_crashes() {
    let report = assert_passes(STORAGE, 6);
    assert!(report.replies > 3000, "{report:?}");
    assert!(report.crashes > 20, "{report:?}");
}

#[test]
fn shrinking_removes_unneeded_faults() {
    let config = RunConfig { bug: Bug::from_name("watch-after-reply"), ..REQUESTS };
    let violation = run(&config).unwrap_err();
    let (faults, _) = shrink(&config, violation, 10);
    // This bug shows up even without any faults.
    assert!(faults.is_empty() && !schedule(&config).is_empty());
    assert!(run_with(&config, &faults).is_err());
}
