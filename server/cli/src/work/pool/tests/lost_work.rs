//! Tests that the work of a lost job ends before its retry, and that no other child pays for that.

use pinfold_recipes::Cause;
use pinfold_recipes::internal::AttemptTerms;

use super::stopping::{alone, with_neighbour};
use super::{NOTHING, SECOND, Scene, terms};
use crate::work::pool::child::Verdict;

fn last_attempt() -> AttemptTerms {
    terms(|terms| terms.may_run_through_outage = true)
}

/// Revokes a job in child 1, which then reports left work and asks to retire.
fn leave_work(scene: &mut Scene, job: u32, cause: Cause) {
    scene.revoke(job, cause);
    scene.pool.on_left_work(1);
    scene.pool.retire(1);
    scene.plan();
}

/// Returns a pool whose only child is closing, with the work of the lost job 1.
fn closing_with_lost_work() -> Scene {
    let mut scene = alone(AttemptTerms::default());
    leave_work(&mut scene, 1, Cause::Vanished);
    assert_eq!(scene.obey(1), ["Close(1)", "Spawn"]);
    scene
}

#[test]
fn job_is_settled_when_its_child_has_exited() {
    assert_eq!(closing_with_lost_work().crash(1), ["Revoked t-1"]);
}

#[test]
fn child_is_killed_when_the_handler_would_have_been() {
    let mut scene = closing_with_lost_work();
    assert_eq!(scene.wait(SECOND / 2 - SECOND / 1_000), NOTHING);
    assert_eq!(scene.pool.wake_at() - scene.now, SECOND / 1_000);
    assert_eq!(scene.wait(SECOND / 1_000), ["Kill(1)"]);
    assert_eq!(scene.crash(1), ["Revoked t-1"]);
}

#[test]
fn guard_keeps_its_deadline_after_the_handler_has_returned() {
    assert!(closing_with_lost_work().pool.needs_session(1));
}

#[test]
fn end_of_the_session_hastens_the_kill() {
    let mut scene = closing_with_lost_work();
    scene.pool.on_session_lost(scene.now + SECOND / 10, scene.now);
    assert_eq!(scene.wait(SECOND / 10), ["Kill(1)"]);
}

#[test]
fn kill_for_another_reason_gives_no_notice_and_precedes_the_settlement() {
    let mut scene = with_neighbour(AttemptTerms::default());
    leave_work(&mut scene, 2, Cause::Vanished);
    scene.obey(2);
    scene.pool.kill_after_notice(1, Verdict::Stopping);
    assert_eq!(scene.plan(), ["Kill(1)"]);
    assert_eq!(scene.wait(SECOND), NOTHING);
    assert_eq!(scene.crash(1), ["Revoked t-2", "Interrupted t-1"]);
}

#[test]
fn child_keeps_its_clean_up_if_a_lost_job_has_left_nothing() {
    let mut scene = alone(AttemptTerms::default());
    scene.revoke(1, Cause::Vanished);
    scene.pool.retire(1);
    assert_eq!(scene.obey(1), ["Revoked t-1", "Close(1)", "Spawn"]);
    assert!(!scene.pool.needs_session(1));
    assert_eq!(scene.wait(7 * SECOND), NOTHING);
}

#[test]
fn child_keeps_its_clean_up_if_no_other_worker_can_start_the_job() {
    let cases = [(AttemptTerms::default(), Cause::Cancelled), (last_attempt(), Cause::Vanished)];
    for (terms, cause) in cases {
        let mut scene = alone(terms);
        leave_work(&mut scene, 1, cause);
        assert_eq!(scene.obey(1), ["Revoked t-1", "Close(1)", "Spawn"]);
        assert_eq!(scene.wait(7 * SECOND), NOTHING);
    }
}

#[test]
fn handler_that_may_continue_lifts_the_kill() {
    let mut scene = with_neighbour(last_attempt());
    leave_work(&mut scene, 1, Cause::Vanished);
    assert_eq!(scene.obey(1), NOTHING);
    assert!(!scene.pool.needs_session(1));
    assert_eq!(scene.wait(SECOND / 2), ["Revoked t-1"]);
    assert_eq!(scene.answer(2), ["Done t-2", "Close(1)"]);
    assert_eq!(scene.wait(SECOND), NOTHING);
}

#[test]
fn child_takes_no_job_until_its_lost_handlers_have_returned() {
    let mut scene = with_neighbour(AttemptTerms::default());
    scene.revoke(2, Cause::Vanished);
    assert_eq!(scene.offer(3, "async", AttemptTerms::default()), NOTHING);
    assert_eq!(scene.obey(2), ["Revoked t-2", "RecordStart t-3 in 1"]);
}

#[test]
fn child_that_cannot_retire_yet_takes_no_job_until_the_kill_is_lifted() {
    let mut scene = with_neighbour(AttemptTerms::default());
    scene.revoke(2, Cause::Vanished);
    scene.pool.on_left_work(1);
    scene.obey(2);
    scene.wait(SECOND / 2 - SECOND / 10);
    assert_eq!(scene.offer(3, "async", AttemptTerms::default()), NOTHING);
    assert_eq!(scene.wait(SECOND / 10), ["Revoked t-2", "RecordStart t-3 in 1"]);
}
