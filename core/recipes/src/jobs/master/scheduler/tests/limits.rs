//! Tests of limits by key.

use std::sync::Arc;

use super::attempts::{scheduler_with_offers, suspect};
use super::*;
use crate::jobs::master::limiter::WriteKind;
use crate::jobs::model::isolation::ISOLATION_PATIENCE;
use crate::jobs::model::offers::REPORT_DELAY;
use crate::jobs::record::DeadHead;
use crate::jobs::record::key_limit::KeyLimit;
use crate::jobs::record::window::WindowRecord;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

pub(super) fn running(key: &str, max_running: u32) -> Arc<KeyLimit> {
    Arc::new(KeyLimit { key: key.to_owned(), max_running, ..KeyLimit::default() })
}

fn per_minute(max_starts: u32) -> Arc<KeyLimit> {
    Arc::new(KeyLimit { key: "k".to_owned(), max_running: 0, max_starts, period_ms: 60_000 })
}

fn with(limit: &Arc<KeyLimit>) -> impl Fn(&mut Ready) {
    |ready| {
        (ready.limit, ready.head.options.timeouts.start_to_close_ms) = (Some(Arc::clone(limit)), 0)
    }
}

impl Scheduler {
    /// Deletes an assignment of worker `a` without a result.
    pub(super) fn delete_assignment(&mut self, n: u32) {
        let assignment = QueueNode::Assignment("a".into(), job(n));
        self.on_event(assignment, EventKind::Deleted, &mut Vec::new());
    }

    fn report_lingering(&mut self, keys: &[&str]) {
        let lingering_keys = keys.iter().map(|key| (*key).to_owned()).collect();
        let head = WorkerHead { capacity: 9, lingering_keys, ..WorkerHead::default() };
        self.on_worker_read("a", Some(head), &mut Vec::new());
    }

    /// Assigns and completes jobs on worker `a` until none is left, and returns their order.
    fn run_all(&mut self) -> Vec<u32> {
        let mut order = Vec::new();
        loop {
            let step = self.step();
            if step.is_empty() {
                return order;
            }
            for assignment in step.split(' ') {
                let n = assignment.trim_end_matches('a').parse().expect("a job number");
                self.complete("a", n);
                order.push(n);
            }
        }
    }
}

/// Returns the scheduler of a new master that finds `record` and the offers of `unstarted`.
fn successor(record: WindowRecord, unstarted: &[u32], before: Option<&Scheduler>) -> Scheduler {
    let key_limit = Some(per_minute(3));
    let terms = AssignmentTerms { is_offer: true, key_limit, ..AssignmentTerms::default() };
    let offer = |n: &u32| ListedAssignment {
        worker: "a".to_owned(),
        job: job(*n),
        found: Some(FoundAssignment { terms: terms.clone(), ..found() }),
    };
    let head = WorkerHead { capacity: 9, ..WorkerHead::default() };
    let scan = QueueSnapshot {
        workers: [("a".to_owned(), (1, Some(head)))].into(),
        assignments: unstarted.iter().map(offer).collect(),
        windows: vec![record],
        ..QueueSnapshot::default()
    };
    let first = Scheduler::new(Instant::now());
    let before = before.unwrap_or(&first);
    Scheduler::from_scan(scan, before, before.now, &mut Vec::new())
}

fn record(starts: &[(u64, u32)], offers: u32) -> WindowRecord {
    WindowRecord { key: "k".to_owned(), period_ms: 60_000, starts: starts.to_vec(), offers }
}

#[test]
fn blocked_key_leaves_the_lanes_and_the_workers_to_other_jobs() {
    let mut scheduler = scheduler(&[("a", 4)], 0);
    scheduler.add(1..=1_000, with(&running("blocked", 2)));
    scheduler.add([1_001], with(&running("other", 2)));
    scheduler.add([1_002], |_| {});
    assert_eq!(scheduler.step(), "1a 2a 1001a 1002a");
    assert_eq!(scheduler.backlog.open_lanes().count(), 0, "held jobs should cost nothing per pass");
    for n in [2, 1_001, 1_002] {
        scheduler.complete("a", n);
    }
    assert_eq!(scheduler.step(), "3a");
}

#[test]
fn jobs_of_a_key_run_by_priority_and_then_by_age() {
    let mut scheduler = scheduler(&[("a", 9)], 0);
    let limit = running("k", 1);
    scheduler.add(1..=6, |ready| {
        with(&limit)(ready);
        ready.head.options.priority = i32::from(ready.job.sequence() % 3 == 0);
    });
    assert_eq!(scheduler.run_all(), [3, 6, 1, 2, 4, 5]);
}

#[test]
fn promotion_keeps_the_order_of_a_key() {
    let mut scheduler = scheduler(&[("a", 9)], 0);
    let limit = running("k", 1);
    scheduler.add(1..=40, |ready| {
        with(&limit)(ready);
        ready.waited = Duration::from_millis(u64::from(ready.job.sequence() == 30));
    });
    scheduler.wait(MINUTE);
    assert_eq!(scheduler.run_all(), Vec::from_iter(1..=40_u32));
}

#[test]
fn low_priority_job_of_a_busy_key_is_promoted() {
    let mut scheduler = scheduler(&[("a", 9)], 0);
    let limit = running("k", 1);
    scheduler.add([1], with(&limit));
    scheduler.wait(MINUTE);
    scheduler.add(2..=40, |ready| {
        with(&limit)(ready);
        ready.head.options.priority = 1;
    });
    assert_eq!(scheduler.run_all().iter().position(|n| *n == 1), Some(16));
}

#[test]
fn each_job_is_checked_against_its_own_limit() {
    let mut scheduler = scheduler(&[("a", 9)], 0);
    for (n, max_running) in [(1, 3), (2, 1), (3, 3), (4, 3), (5, 3)] {
        scheduler.add([n], with(&running("k", max_running)));
    }
    assert_eq!(scheduler.step(), "1a");
    scheduler.complete("a", 1);
    assert_eq!(scheduler.step(), "2a 3a 4a");
}

#[test]
fn key_is_shared_by_jobs_with_different_needs() {
    let mut scheduler = scheduler(&[("a", 0)], 0);
    let limit = running("k", 1);
    let head = WorkerHead { capacity: 9, abilities: vec!["gpu".into()], ..WorkerHead::default() };
    scheduler.on_worker_read("a", Some(head), &mut Vec::new());
    for (n, needs) in [(1, &["absent"][..]), (2, &["gpu"]), (3, &[]), (4, &["gpu"])] {
        scheduler.add([n], |ready| {
            with(&limit)(ready);
            ready.head.options.needs =
                needs.iter().map(|need| (*need).to_owned()).collect::<Vec<_>>().into();
            // The payload of a delayed job must be fetched again.
            ready.due_in = if n == 2 { SECOND } else { Duration::ZERO };
        });
    }
    scheduler.wait(SECOND);
    let [Action::Fetch(jobs)] = &scheduler.planned()[..] else {
        panic!("job 3 should wait for the payload of job 2");
    };
    let [(job, generation)] = &jobs[..] else { panic!("{jobs:?}") };
    let mut fetched = ready(2, *generation);
    with(&limit)(&mut fetched);
    scheduler.on_job_read(job, *generation, Some(fetched));
    assert_eq!(scheduler.step(), "2a");
    scheduler.complete("a", 2);
    assert_eq!(scheduler.run_all(), [3, 4]);
}

#[test]
fn isolated_attempt_keeps_the_last_place_of_its_key() {
    let mut scheduler = scheduler(&[("a", 4), ("b", 4)], 2);
    assert_eq!(scheduler.step(), "1a 2b");
    let limit = running("k", 1);
    scheduler.add([3], |ready| {
        with(&limit)(ready);
        suspect(ready);
    });
    scheduler.add([4], with(&limit));
    scheduler.add([5], with(&running("other", 1)));
    assert_eq!(scheduler.step(), "5b");
    scheduler.wait(ISOLATION_PATIENCE);
    assert_eq!(scheduler.step(), "3a");
}

#[test]
fn failed_job_frees_its_slot_at_once() {
    let mut scheduler = scheduler(&[("a", 9)], 0);
    let limit = running("k", 1);
    scheduler.add(1..=2, with(&limit));
    assert_eq!(scheduler.step(), "1a");
    scheduler.delete_assignment(1);
    scheduler.add([1], with(&limit));
    assert_eq!(scheduler.step(), "1a");
    scheduler.delete_assignment(1);
    scheduler.on_dead_letter_read(&job(1), &DeadHead::default());
    assert_eq!(scheduler.step(), "2a");
}

#[test]
fn cancelled_job_keeps_its_slot_until_its_handler_returns() {
    let mut scheduler = scheduler(&[("a", 9)], 0);
    scheduler.add(1..=2, with(&running("k", 1)));
    assert_eq!(scheduler.step(), "1a");
    scheduler.delete_assignment(1);
    scheduler
        .on_dead_letter_read(&job(1), &DeadHead { cause: Cause::Cancelled, ..DeadHead::default() });
    assert_eq!(scheduler.step(), "");
    assert_eq!(scheduler.next_timer(), Some(scheduler.now + REPORT_DELAY));
    scheduler.report_lingering(&["k"]);
    scheduler.wait(MINUTE);
    assert_eq!(scheduler.step(), "");
    scheduler.report_lingering(&[]);
    assert_eq!(scheduler.step(), "2a");
}

#[test]
fn late_start_counts_from_when_the_master_learns_of_it() {
    let mut scheduler = scheduler_with_offers();
    scheduler.add(1..=2, |ready| {
        with(&per_minute(1))(ready);
        ready.head.options.debounced = Some(true);
    });
    assert_eq!(scheduler.step(), "1a");
    scheduler.wait(3 * SECOND);
    let read = Action::ReadStarts { worker: "a".into(), jobs: vec![job(1)] };
    assert_eq!(scheduler.planned(), [read]);
    scheduler.on_starts_read("a", started_through(1, &[1]), &mut Vec::new());
    scheduler.wait(MINUTE - Duration::from_millis(1));
    assert_eq!(scheduler.step(), "");
    scheduler.wait(Duration::from_millis(1));
    assert_eq!(scheduler.step(), "2a");
}

#[test]
fn assignment_that_never_starts_does_not_count() {
    let mut scheduler = scheduler_with_offers();
    let limit = per_minute(1);
    scheduler.add(1..=2, with(&limit));
    let (_, worker, rejected) = scheduler.assignments().remove(0);
    let failure = Some(AssignFailure::WindowExists("k".to_owned()));
    scheduler.on_assign_reply(&worker, rejected, failure, &mut Vec::new());
    assert_eq!(scheduler.step(), "1a");
    // The master withdraws the offer.
    scheduler.delete_assignment(1);
    scheduler.add([1], with(&limit));
    scheduler.on_withdrawn(&job(1));
    assert_eq!(scheduler.step(), "1a");
    // The worker returns the offer.
    scheduler.delete_assignment(1);
    scheduler.add([1], |ready| {
        with(&limit)(ready);
        ready.head.scheduling.unstarted = true;
    });
    assert_eq!(scheduler.step(), "1a");
    // The handler runs and gives the job back.
    scheduler.delete_assignment(1);
    scheduler.add([1], with(&limit));
    assert_eq!(scheduler.step(), "");
}

#[test]
fn window_is_stored_with_its_offer_and_deleted_when_idle() {
    let mut scheduler = scheduler_with_offers();
    scheduler.add([1], with(&per_minute(1)));
    let Some(Action::Assign { ready, windows, .. }) = scheduler.planned().pop() else {
        panic!("the assignment should write its window");
    };
    assert_eq!(windows, [WindowWrite { kind: WriteKind::Create, record: record(&[], 1) }]);
    scheduler.on_assign_reply("a", ready, None, &mut Vec::new());
    scheduler.complete("a", 1);
    let write = |kind, record| [Action::WriteWindows(vec![WindowWrite { kind, record }])];
    assert_eq!(scheduler.wait(10 * SECOND), write(WriteKind::Set, record(&[(50_000, 1)], 0)));
    assert_eq!(scheduler.wait(MINUTE), []);
    assert_eq!(scheduler.wait(10 * SECOND), write(WriteKind::Delete, record(&[], 0)));
    assert!(scheduler.limiter.is_empty() && !scheduler.backlog.has_limited_jobs());
    assert_eq!(scheduler.next_timer(), None);
}

#[test]
fn window_record_stays_small_at_a_high_rate() {
    let mut scheduler = scheduler_with_offers();
    let limit = per_minute(1_000);
    let mut writes = Vec::new();
    for n in 1..=500 {
        scheduler.add([n], with(&limit));
        assert_eq!(scheduler.run_all(), [n]);
        writes.extend(scheduler.wait(Duration::from_millis(100)));
    }
    writes.extend(scheduler.wait(8 * SECOND));
    let Some(Action::WriteWindows(last)) = writes.last() else { panic!("{writes:?}") };
    assert_eq!(last[0].record.total(), 500);
    assert!(last[0].record.starts.len() <= 80, "{last:?}");
}

#[test]
fn reserved_offers_need_no_write_once_their_reservation_is_stored() {
    let mut scheduler = scheduler_with_offers();
    let limit = per_minute(32);
    let mut offer = |n, is_answered| {
        scheduler.add([n], with(&limit));
        let Some(Action::Assign { ready, windows, .. }) = scheduler.planned().pop() else {
            panic!("job {n} should be assigned");
        };
        if is_answered {
            scheduler.on_assign_reply("a", ready, None, &mut Vec::new());
        }
        windows.first().map(|write| write.record.offers)
    };
    assert_eq!(offer(1, false), Some(3));
    assert_eq!(offer(2, true), Some(4), "the first write may still fail");
    assert_eq!([offer(3, true), offer(4, true), offer(5, true)], [None, None, Some(7)]);
}

#[test]
fn new_master_continues_the_stored_window() {
    // The record has two offers. One is still open, and the other may have just started.
    let mut scheduler = successor(record(&[(10_000, 1)], 2), &[1], None);
    scheduler.add(2..=5, with(&per_minute(3)));
    assert_eq!(scheduler.step(), "");
    scheduler.wait(10 * SECOND);
    assert_eq!(scheduler.step(), "2a");
    scheduler.wait(50 * SECOND);
    assert_eq!(scheduler.step(), "3a");
}

#[test]
fn reconnected_master_trusts_its_own_clock_and_ignores_lost_offers() {
    let mut before = scheduler_with_offers();
    before.add([1], with(&per_minute(3)));
    assert_eq!(before.run_all(), [1]);
    before.add([2], with(&per_minute(3)));
    assert_eq!(before.assigned(), [2]);
    // The offer never reached the server, whose clock has jumped past the stored start.
    let mut scheduler = successor(record(&[], 0), &[], Some(&before));
    scheduler.add(2..=5, with(&per_minute(3)));
    assert_eq!(scheduler.step(), "2a 3a");
}
