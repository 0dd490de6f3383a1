//! Tests for the event order of Apache ZooKeeper before 3.6. Those servers send watch events after
//! the reply, and they send the event for a job's result last.

use super::*;

#[test]
fn late_events_do_not_overload_a_worker() {
    let mut scheduler = scheduler(&[("a", 1)], 2);
    let (_, worker, first) = scheduler.assignments().remove(0);
    let mut out = Vec::new();
    scheduler.on_assign_reply(&worker, first, None, &mut out);
    assert!(scheduler.assignments().is_empty(), "the worker should be at capacity");
    let node = QueueNode::Assignment(worker, job(1));
    scheduler.on_event(node.clone(), EventKind::Created, &mut out);
    scheduler.on_event(node, EventKind::Deleted, &mut out);
    scheduler.on_event(QueueNode::Result(job(1)), EventKind::Created, &mut out);
    let emit = |event| Action::Emit(event);
    let assigned = MasterEvent::Assigned { task: job(1), worker: "a".into() };
    let completed = MasterEvent::Completed { task: job(1), worker: "a".into() };
    assert_eq!(out, [emit(assigned), emit(completed)]);
    assert_eq!(scheduler.owners.iter().count(), 0);
    assert_eq!(scheduler.assignments()[0].0, 2);
}
