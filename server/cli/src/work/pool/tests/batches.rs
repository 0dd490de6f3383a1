//! Tests of the offers that arrive together, and of events in the middle of such a batch.

use std::ops::RangeInclusive;

use pinfold_recipes::Cause;
use pinfold_recipes::internal::{AttemptTerms, HANDOVER_TIMEOUT};

use super::{NOTHING, Scene, ordinary, settings, terms};
use crate::work::pool::PoolSettings;
use crate::work::pool::offers::{MAX_SILENCE, QUEUE_LENGTH};

/// The number of jobs that fill a child without `--concurrency`.
const FULL: u32 = QUEUE_LENGTH as u32 + 1;

fn each(verb: &str, jobs: RangeInclusive<u32>) -> Vec<String> {
    jobs.map(|job| format!("{verb} t-{job}")).collect()
}

impl Scene {
    fn offer_all(&mut self, jobs: RangeInclusive<u32>, name: &str) -> Vec<String> {
        for job in jobs {
            self.add_offer(job, name, ordinary());
        }
        self.plan()
    }

    fn loads(&self) -> Vec<usize> {
        self.pool.children.values().map(|child| child.slots.len()).collect()
    }
}

/// Returns a pool whose only child has received a full batch, and is running its job 10.
fn in_the_middle_of_a_batch() -> Scene {
    let mut scene = Scene::new(settings(1, 1));
    assert_eq!(scene.offer_all(1..=FULL, "sync"), each("Start", 1..=FULL));
    for job in 1..10 {
        scene.call(job);
        assert_eq!(scene.answer(job), [format!("Done t-{job}")]);
    }
    scene.call(10);
    scene
}

#[test]
fn batch_is_spread_evenly_and_in_order() {
    let mut scene = Scene::new(settings(3, 1));
    assert_eq!(scene.offer_all(1..=10, "sync"), each("Start", 1..=10));
    assert_eq!(scene.loads(), [4, 3, 3]);
    assert_eq!(scene.offer_all(11..=1_000, "sync"), each("Start", 11..=3 * FULL));
    assert_eq!(scene.loads(), [FULL as usize; 3]);
}

#[test]
fn batch_avoids_a_child_with_a_slow_job() {
    let mut scene = Scene::new(settings(2, 1));
    scene.start(1, "sync", AttemptTerms::default());
    scene.wait(MAX_SILENCE);
    assert_eq!(scene.offer_all(2..=1_000, "sync"), each("Start", 2..=FULL + 1));
    assert_eq!(scene.loads(), [1, FULL as usize]);
}

#[test]
fn batch_ends_at_a_job_that_must_not_start_twice() {
    let mut scene = Scene::new(settings(1, 1));
    for job in 1..=3 {
        scene.add_offer(job, "sync", ordinary());
    }
    scene.add_offer(4, "sync", terms(|terms| terms.runs_once = true));
    assert_eq!(scene.offer_all(5..=9, "sync"), each("Start", 1..=3));
}

#[test]
fn blocking_job_of_a_batch_never_waits_among_shared_ones() {
    let mut scene = Scene::new(settings(1, 2));
    for (job, name) in (1..).zip(["async", "async", "async", "sync", "async"]) {
        scene.add_offer(job, name, ordinary());
    }
    assert_eq!(scene.plan(), ["Start t-1", "Start t-2", "Start t-3", "Start t-5"]);
}

#[test]
fn batch_ends_with_the_last_job_of_a_child() {
    let mut scene = Scene::new(PoolSettings { max_jobs: Some(5), ..settings(2, 1) });
    assert_eq!(scene.offer_all(1..=20, "sync"), each("Start", 1..=10));
    assert_eq!(scene.loads(), [5, 5]);
}

#[test]
fn crash_in_a_batch_fails_only_the_running_job() {
    let mut commands = in_the_middle_of_a_batch().crash(1);
    assert_eq!(commands.pop().unwrap(), "Spawn");
    assert_eq!(commands[..2], ["Suspect t-10", "Failed t-10"]);
    assert_eq!(commands[2..], each("Release", 11..=FULL));
}

#[test]
fn slow_job_in_a_batch_loses_the_rest_at_their_deadline() {
    let mut scene = in_the_middle_of_a_batch();
    assert_eq!(scene.wait(HANDOVER_TIMEOUT), ["CatchUp(1)"]);
    scene.pool.on_caught_up(1, scene.now);
    assert_eq!(scene.plan(), each("Release", 11..=FULL));
    assert_eq!(scene.answer(10), ["Done t-10"]);
}

#[test]
fn cancellation_in_a_batch_spares_the_other_jobs() {
    let mut scene = in_the_middle_of_a_batch();
    assert_eq!(scene.revoke(11, Cause::Cancelled), ["Cancel t-11 3s"]);
    assert_eq!(scene.answer(10), ["Done t-10"]);
    assert_eq!(scene.offer_all(1_000..=1_001, "sync"), NOTHING);
    assert_eq!(scene.obey(11), ["FreeSlot t-11", "Start t-1000", "Start t-1001"]);
    scene.call(12);
    assert_eq!(scene.answer(12), ["Done t-12"]);
}

#[test]
fn stop_in_a_batch_finishes_the_running_job_and_withdraws_the_rest() {
    let mut scene = in_the_middle_of_a_batch();
    scene.pool.on_signal(scene.now);
    assert_eq!(scene.plan(), ["Resign"]);
    assert_eq!(scene.answer(10), ["Done t-10"]);
    let mut commands: Vec<_> = (11..=FULL).flat_map(|job| scene.obey(job)).collect();
    assert_eq!(commands.pop().unwrap(), "Close(1)");
    assert_eq!(commands, each("Release", 11..=FULL));
}

#[test]
fn lost_session_in_a_batch_ends_only_the_running_attempt() {
    let mut scene = in_the_middle_of_a_batch();
    for job in 10..=FULL {
        assert_eq!(scene.revoke(job, Cause::Vanished), [format!("Cancel t-{job} 500ms")]);
    }
    assert_eq!(scene.obey(10), ["Revoked t-10"]);
    let commands: Vec<_> = (11..=FULL).flat_map(|job| scene.obey(job)).collect();
    assert_eq!(commands, each("FreeSlot", 11..=FULL));
}
