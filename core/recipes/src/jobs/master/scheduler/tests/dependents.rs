//! Tests of the records of jobs that wait for other jobs.

use super::*;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::links::Links;

fn after_first(ready: &mut Ready) {
    ready.head.options.links =
        Links::new(Vec::new(), CompactId::of(&job(1)).into_iter().collect(), "");
}

/// Returns a scheduler in which job 1 is assigned, and job 2 waits for it.
fn with_dependent(edit: impl Fn(&mut Ready)) -> Scheduler {
    let head = WorkerHead { capacity: 2, ..WorkerHead::default() };
    let mut scheduler = scheduler(&[("a", 2)], 1);
    scheduler.on_worker_read("a", Some(head), &mut Vec::new());
    assert_eq!(scheduler.assigned(), [1]);
    scheduler.submit(2, |ready| {
        after_first(ready);
        edit(ready);
    });
    assert!(scheduler.assigned().is_empty());
    scheduler
}

fn finish_first(scheduler: &mut Scheduler) {
    scheduler.on_event(QueueNode::Result(job(1)), EventKind::Created, &mut Vec::new());
}

#[test]
fn dependent_is_assigned_without_another_read() {
    let mut scheduler = with_dependent(|ready| ready.head.history.submitted_ms = 1_000);
    scheduler.set_now(scheduler.now + Duration::from_secs(7));
    finish_first(&mut scheduler);
    let (number, _, ready) = scheduler.assignments().remove(0);
    assert_eq!(
        (number, ready.head.history.due_ms),
        (2, 8_000),
        "it is due from the end of its input"
    );
}

#[test]
fn large_dependent_is_read_again() {
    let mut scheduler = with_dependent(|ready| ready.payload = vec![0; READY_BYTES / 4].into());
    finish_first(&mut scheduler);
    scheduler.fetch_all(after_first);
    assert_eq!(scheduler.assignments().remove(0).2.payload, "p");
}

#[test]
fn dependent_that_has_changed_is_read_again() {
    let mut scheduler = with_dependent(|ready| ready.payload = "old".into());
    scheduler.on_event(QueueNode::Job(job(2)), EventKind::DataChanged, &mut Vec::new());
    finish_first(&mut scheduler);
    scheduler.fetch_all(after_first);
    assert_eq!(scheduler.assignments().remove(0).2.payload, "p");
}
