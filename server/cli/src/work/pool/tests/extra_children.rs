//! Tests of the number of children.

use pinfold_recipes::AttemptTerms;
use tokio::time::Instant;

use super::{NOTHING, Scene, settings, terms};
use crate::work::pool::offers::OFFER_PATIENCE;
use crate::work::pool::sizing::{EXTRA_IDLE_TIME, MAX_LOADING};
use crate::work::pool::{Pool, Respawn};

#[test]
fn task_that_needs_a_child_to_itself_gets_an_extra_one() {
    let (last, suspect) = (terms(|it| it.is_last = true), terms(|it| it.is_suspect = true));
    for (name, terms) in [("async", last), ("async", suspect), ("sync", AttemptTerms::default())] {
        let mut scene = Scene::new(settings(1, 4));
        scene.start(1, "async", AttemptTerms::default());
        assert_eq!(scene.offer(2, name, terms), ["Spawn"]);
        let extra = scene.last_child;
        assert_eq!(scene.ready(extra), [format!("RecordStart t-2 in {extra}")]);
        assert_eq!(scene.offer(3, name, terms), NOTHING);
        scene.confirm(2);
        assert_eq!(scene.answer(2), ["Done t-2".to_owned(), format!("RecordStart t-3 in {extra}")]);
        scene.confirm(3);
        scene.answer(3);
        // Shared tasks must not occupy the extra child.
        assert_eq!(scene.pool.capacity(), 4);
        assert_eq!(scene.offer(4, "async", AttemptTerms::default()), ["RecordStart t-4 in 1"]);
        assert_eq!(scene.wait(EXTRA_IDLE_TIME), [format!("Close({extra})")]);
    }
}

#[test]
fn async_task_that_runs_alone_leaves_room_for_the_tasks_that_it_waits_for() {
    let mut scene = Scene::new(settings(1, 4));
    scene.start(1, "async", terms(|it| it.is_last = true));
    scene.ready(scene.last_child);
    assert_eq!(scene.pool.capacity(), 2);
    scene.start(2, "async", AttemptTerms::default());
    assert_eq!(scene.pool.capacity(), 5);
}

#[test]
fn blocking_tasks_alone_never_exceed_the_number_of_processes() {
    let mut scene = Scene::new(settings(1, 4));
    scene.start(1, "sync", AttemptTerms::default());
    assert_eq!(scene.offer(2, "sync", AttemptTerms::default()), NOTHING);
}

#[test]
fn backlog_of_exclusive_tasks_is_not_offered_again_at_once() {
    let mut scene = Scene::new(settings(1, 4));
    scene.start(1, "async", AttemptTerms::default());
    scene.offer(2, "sync", AttemptTerms::default());
    scene.offer(3, "sync", AttemptTerms::default());
    assert_eq!(scene.wait(OFFER_PATIENCE), ["FreeSlot t-2", "FreeSlot t-3"]);
    assert_eq!(scene.pool.capacity(), 1);
    scene.ready(scene.last_child);
    assert_eq!(scene.pool.capacity(), 4);
}

#[test]
fn large_pool_loads_in_stages() {
    let now = Instant::now();
    let mut pool = Pool::new(settings(200, 1), Respawn::first_start(), now);
    assert_eq!((pool.plan(now).len(), pool.plan(now).len()), (MAX_LOADING, 0));
    pool.on_ready(1, ("/app", vec![("sync".to_owned(), false)]), true, now);
    assert_eq!(pool.plan(now).len(), 1);
}
