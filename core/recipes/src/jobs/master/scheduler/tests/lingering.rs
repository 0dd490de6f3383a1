//! Tests that a job waits for the work of its earlier attempt, for a limited time.

use super::*;
use crate::jobs::model::offers::{LINGERING_LIMIT, REPORT_DELAY};
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::key_limit::KeyLimit;

const SECOND: Duration = Duration::from_secs(1);

fn compact(n: u32) -> CompactId {
    CompactId::of(&job(n)).unwrap()
}

fn listing(jobs: &[u32]) -> WorkerHead {
    let lingering_jobs = jobs.iter().copied().map(compact).collect();
    WorkerHead { capacity: 9, lingering_jobs, ..WorkerHead::default() }
}

impl Scheduler {
    fn list_on_a(&mut self, jobs: &[u32]) {
        self.on_worker_read("a", Some(listing(jobs)), &mut Vec::new());
    }

    /// Lets time pass without a missed start deadline, and returns the assignments that follow.
    fn step_after(&mut self, duration: Duration) -> String {
        assert_eq!(self.wait(duration), []);
        // A postponed job is read again. The pause keeps that plan from assigning any job.
        self.is_paused = true;
        self.fetch_all(|_| {});
        self.is_paused = false;
        self.step()
    }
}

#[test]
fn listed_job_and_its_follower_wait_while_others_start() {
    let mut scheduler = scheduler(&[("a", 9)], 0);
    scheduler.list_on_a(&[1]);
    scheduler.add([1, 3], |_| {});
    scheduler.add([2], |ready| ready.head.scheduling.follows = Some(compact(1)));
    assert_eq!(scheduler.step(), "3a");
    scheduler.list_on_a(&[]);
    assert_eq!(scheduler.step_after(SECOND), "1a 2a");
}

#[test]
fn each_entry_counts_for_a_limited_time() {
    let mut scheduler = scheduler(&[("a", 9)], 0);
    scheduler.list_on_a(&[1, 2]);
    scheduler.add([1, 2], |_| {});
    assert_eq!(scheduler.step_after(LINGERING_LIMIT - SECOND), "");
    scheduler.list_on_a(&[1, 2, 2]);
    assert_eq!(scheduler.step_after(SECOND), "1a");
    assert_eq!(scheduler.step_after(LINGERING_LIMIT - 2 * SECOND), "");
    assert_eq!(scheduler.step_after(SECOND), "2a");
}

#[test]
fn entries_end_with_their_worker() {
    let mut scheduler = scheduler(&[("a", 9), ("b", 9)], 0);
    scheduler.list_on_a(&[1]);
    scheduler.add([1], |_| {});
    assert_eq!(scheduler.step(), "");
    scheduler.on_event(QueueNode::Worker("a".into()), EventKind::Deleted, &mut Vec::new());
    assert_eq!(scheduler.step_after(SECOND), "1b");
}

#[test]
fn rescan_does_not_start_the_time_again() {
    let mut before = scheduler(&[("a", 9)], 0);
    before.list_on_a(&[1]);
    let workers = [("a".to_owned(), (1, Some(listing(&[1]))))].into();
    let scan = QueueSnapshot { backlog: listed([1]), workers, ..QueueSnapshot::default() };
    let now = before.now + LINGERING_LIMIT - SECOND;
    let mut scheduler = Scheduler::from_scan(scan, &before, now, &mut Vec::new());
    assert_eq!(scheduler.step_after(Duration::ZERO), "");
    assert_eq!(scheduler.step_after(SECOND), "1a");
}

#[test]
fn worker_has_time_to_list_a_job_that_has_missed_a_deadline() {
    let mut scheduler = scheduler(&[("a", 9)], 1);
    assert_eq!(scheduler.step(), "1a");
    let overdue = Overdue { job: job(1), worker: "a".into(), reason: String::new() };
    scheduler.revoke(overdue, &mut Vec::new());
    scheduler.delete_assignment(1);
    scheduler.add([1], |_| {});
    assert_eq!(scheduler.step_after(REPORT_DELAY - SECOND), "");
    assert_eq!(scheduler.step_after(SECOND), "1a");
}

#[test]
fn limit_stays_taken_until_the_changed_registration_has_been_read() {
    let limit = KeyLimit { key: "k".into(), max_running: 1, ..KeyLimit::default() };
    let limit = std::sync::Arc::new(limit);
    let mut scheduler = scheduler(&[("a", 9)], 0);
    scheduler.add([1, 2], |ready| ready.limit = Some(limit.clone()));
    assert_eq!(scheduler.step(), "1a");
    scheduler.on_event(QueueNode::Worker("b".into()), EventKind::Created, &mut Vec::new());
    scheduler.on_worker_read("b", head(9), &mut Vec::new());

    scheduler.on_event(QueueNode::Worker("a".into()), EventKind::DataChanged, &mut Vec::new());
    scheduler.delete_assignment(1);
    scheduler.on_dead_letter_read(&job(1), &DeadHead::default());
    assert_eq!(scheduler.step(), "");
    scheduler.on_worker_read("a", head(0), &mut Vec::new());
    assert_eq!(scheduler.step(), "2b");
}

#[test]
fn wait_does_not_count_towards_the_start_deadline() {
    let mut scheduler = scheduler(&[("a", 9)], 0);
    scheduler.list_on_a(&[1]);
    scheduler.add([1], |ready| {
        ready.head.options.timeouts.schedule_to_start_ms = 3_000;
        ready.age = 10 * SECOND;
    });
    for _ in 0..10 {
        assert_eq!(scheduler.wait(SECOND), []);
    }
    scheduler.on_worker_read("a", head(0), &mut Vec::new());
    assert_eq!(scheduler.wait(2 * SECOND), []);
    assert!(matches!(scheduler.wait(2 * SECOND)[..], [Action::Expire(_)]));
}
