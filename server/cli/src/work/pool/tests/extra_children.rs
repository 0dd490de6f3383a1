//! Tests of the number of children.

use pinfold_recipes::Cause;
use pinfold_recipes::internal::{AttemptTerms, HANDOVER_TIMEOUT};
use tokio::time::Instant;

use super::{NOTHING, Scene, settings, terms};
use crate::work::pool::sizing::{EXTRA_IDLE_TIME, MAX_LOADING};
use crate::work::pool::{Pool, PoolSettings, Respawn};

fn alone() -> AttemptTerms {
    terms(|terms| terms.needs_own_process = true)
}

#[test]
fn job_that_needs_a_child_to_itself_gets_an_extra_one() {
    for (name, terms) in [("async", alone()), ("sync", AttemptTerms::default())] {
        let mut scene = Scene::new(settings(1, 4));
        scene.start(1, "async", AttemptTerms::default());
        assert_eq!(scene.offer(2, name, terms), ["Spawn"]);
        let extra = scene.last_child;
        assert_eq!(scene.ready(extra), [format!("RecordStart t-2 in {extra}")]);
        scene.confirm(2);
        assert_eq!(scene.answer(2), ["Done t-2"]);
        // Shared jobs must not occupy the extra child.
        assert_eq!(scene.pool.capacity(), 4);
        assert_eq!(scene.offer(4, "async", AttemptTerms::default()), ["RecordStart t-4 in 1"]);
        assert_eq!(scene.wait(EXTRA_IDLE_TIME), [format!("Close({extra})")]);
    }
}

#[test]
fn async_job_that_runs_alone_leaves_room_for_the_jobs_that_it_waits_for() {
    let mut scene = Scene::new(settings(1, 4));
    scene.start(1, "async", alone());
    scene.ready(scene.last_child);
    assert_eq!(scene.pool.capacity(), 2);
    scene.start(2, "async", AttemptTerms::default());
    assert_eq!(scene.pool.capacity(), 5);
}

#[test]
fn jobs_that_run_alone_leave_one_child_for_shared_jobs() {
    for (name, limit) in [("sync", 2), ("async", 4)] {
        let mut scene = Scene::new(settings(2, 4));
        for job in 1..=limit {
            assert!(scene.pool.exclusive_capacity() >= Some(job));
            scene.start(job, name, alone());
            scene.ready(scene.last_child);
        }
        assert_eq!(scene.pool.exclusive_capacity(), Some(limit));
        assert_eq!(scene.pool.capacity(), limit + 1);
        assert_eq!(scene.offer(8, name, alone()), NOTHING);
        assert_eq!(scene.wait(EXTRA_IDLE_TIME), ["FreeSlot t-8"]);
        let spare = scene.last_child;
        let commands = scene.offer(9, "async", AttemptTerms::default());
        assert_eq!(commands, [format!("RecordStart t-9 in {spare}")]);
    }
}

#[test]
fn exclusive_job_is_not_offered_again_until_a_child_can_take_it() {
    let mut scene = Scene::new(settings(1, 4));
    scene.start(1, "async", AttemptTerms::default());
    assert_eq!(scene.pool.exclusive_capacity(), Some(1));
    assert_eq!(scene.offer(2, "sync", AttemptTerms::default()), ["Spawn"]);
    assert_eq!(scene.wait(HANDOVER_TIMEOUT), ["FreeSlot t-2"]);
    assert_eq!((scene.pool.exclusive_capacity(), scene.pool.capacity()), (Some(0), 4));
    scene.ready(scene.last_child);
    assert_eq!(scene.pool.exclusive_capacity(), Some(1));
    scene.start(2, "sync", AttemptTerms::default());
    scene.revoke(2, Cause::Deadline);
    assert_eq!(scene.pool.exclusive_capacity(), Some(0));
}

#[test]
fn cancelled_job_counts_towards_the_exclusive_capacity_because_it_stays_assigned() {
    let mut scene = Scene::new(settings(1, 4));
    scene.start(1, "sync", AttemptTerms::default());
    let capacity = scene.pool.exclusive_capacity();
    scene.revoke(1, Cause::Cancelled);
    assert_eq!(scene.pool.exclusive_capacity(), capacity);
}

/// Returns a pool whose only child is ready, and replaces one that a job has crashed.
fn after_crash() -> Scene {
    let mut scene = Scene::new(settings(1, 4));
    scene.start(1, "async", alone());
    scene.crash(1);
    scene.ready(scene.last_child);
    scene
}

#[test]
fn jobs_that_end_their_children_leave_one_for_shared_jobs() {
    let mut scene = after_crash();
    for job in 2..5 {
        assert_eq!(scene.pool.exclusive_capacity(), Some(1));
        assert_eq!(scene.offer(job, "async", alone()), ["Spawn"]);
        assert_eq!(scene.wait(HANDOVER_TIMEOUT), [format!("FreeSlot t-{job}")]);
        assert_eq!(scene.pool.exclusive_capacity(), Some(0));
        scene.ready(scene.last_child);
        scene.start(job, "async", alone());
        scene.start(9, "async", AttemptTerms::default());
        scene.answer(9);
        scene.crash(scene.child_of(scene.run_of(job)).unwrap());
    }
    scene.wait(EXTRA_IDLE_TIME);
    scene.start(5, "async", alone());
}

#[test]
fn jobs_that_retire_their_children_leave_one_for_shared_jobs() {
    let mut scene = Scene::new(PoolSettings { max_jobs: Some(1), ..settings(1, 4) });
    scene.start(1, "sync", AttemptTerms::default());
    scene.answer(1);
    scene.ready(scene.last_child);
    assert_eq!(scene.offer(2, "sync", AttemptTerms::default()), ["Spawn"]);
    scene.start(3, "async", AttemptTerms::default());
}

#[test]
fn reserved_child_does_not_lower_the_number_of_jobs_that_run_alone() {
    let mut scene = after_crash();
    for job in 2..4 {
        assert_eq!(scene.offer(job, "async", alone()), ["Spawn"]);
        scene.ready(scene.last_child);
        assert_eq!(scene.confirm(job), [format!("Start t-{job}")]);
    }
    assert_eq!(scene.pool.exclusive_capacity(), Some(2));
    scene.start(4, "async", AttemptTerms::default());
}

#[test]
fn no_child_is_reserved_while_others_fail_to_start() {
    let mut scene = after_crash();
    let spare = scene.last_child;
    assert_eq!(scene.offer(2, "async", alone()), ["Spawn"]);
    let commands = scene.crash(scene.last_child);
    assert_eq!(commands.last(), Some(&format!("RecordStart t-2 in {spare}")));
}

#[test]
fn exclusive_job_is_not_offered_while_the_spare_child_loads() {
    let mut scene = Scene::new(settings(2, 4));
    scene.start(1, "async", alone());
    scene.start(2, "async", alone());
    assert_eq!(scene.pool.exclusive_capacity(), Some(2));
    scene.ready(scene.last_child);
    assert_eq!(scene.pool.exclusive_capacity(), Some(4));
}

#[test]
fn short_exclusive_jobs_may_wait_for_a_child() {
    let mut scene = Scene::new(settings(1, 4));
    for (name, capacity) in [("async", 1), ("sync", 9)] {
        for job in 0..16 {
            scene.start(job, name, AttemptTerms::default());
            scene.answer(job);
        }
        assert_eq!(scene.pool.exclusive_capacity(), Some(capacity));
    }
}

#[test]
fn large_pool_loads_in_stages() {
    let now = Instant::now();
    let mut pool = Pool::new(settings(200, 1), Respawn::first_start(), now);
    assert_eq!((pool.plan(now).len(), pool.plan(now).len()), (MAX_LOADING, 0));
    pool.on_ready(1, "/app", vec![("sync".to_owned(), false)], now);
    assert_eq!(pool.plan(now).len(), 1);
}

#[test]
fn child_that_can_wait_takes_jobs_until_it_can_be_replaced() {
    let mut scene = Scene::new(settings(1, 4));
    scene.start(1, "async", AttemptTerms::default());
    scene.pool.retire_when_replaceable(1);
    assert_eq!(scene.plan(), ["Spawn"]);
    let second = scene.last_child;
    scene.ready(second);
    scene.start(2, "async", AttemptTerms::default());

    scene.pool.retire_when_replaceable(second);
    assert_eq!(
        scene.offer(3, "async", AttemptTerms::default()),
        [format!("RecordStart t-3 in {second}")]
    );
    assert_eq!(scene.answer(1), ["Done t-1", "Close(1)", "Spawn"]);
}
