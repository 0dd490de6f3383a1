//! Tests of offers, suspects, retries and failing workers.

use super::*;
use crate::jobs::master::scheduler::planning::MAX_RANKING_DELAY;
use crate::jobs::master::workers::RETRY_PATIENCE;
use crate::jobs::model::deadlines::WITHDRAWAL_DELAY;
use crate::jobs::model::isolation::ISOLATION_PATIENCE;
use crate::jobs::model::placement::RECONSIDER_INTERVAL;

const APART: Duration = Duration::from_secs(60);

/// Makes a job a suspect with another attempt left after this one.
fn survivor(ready: &mut Ready) {
    ready.head.scheduling.keep_apart_ms = APART.as_millis() as u64;
    ready.head.attempt = 2;
}

/// Makes a job a suspect on its last attempt.
pub(super) fn suspect(ready: &mut Ready) {
    survivor(ready);
    ready.head.attempt = 3;
}

fn failed_on(workers: &'static [&str]) -> impl Fn(&mut Ready) {
    move |ready| {
        ready.head.history.failed_on = workers.iter().map(|worker| (*worker).to_owned()).collect();
        ready.head.scheduling.last_worker =
            ready.head.history.failed_on.last().cloned().unwrap_or_default();
    }
}

impl Scheduler {
    /// Adds jobs without assigning any of them.
    pub(super) fn add(&mut self, jobs: impl IntoIterator<Item = u32>, edit: impl Fn(&mut Ready)) {
        self.is_paused = true;
        for n in jobs {
            self.submit(n, &edit);
        }
        self.is_paused = false;
    }

    /// Plans, lets every assignment succeed, and returns them in the form `1a 2b`.
    pub(super) fn step(&mut self) -> String {
        let mut made = Vec::new();
        for (n, worker, ready) in self.assignments() {
            self.on_assign_reply(&worker, ready, None, &mut Vec::new());
            made.push(format!("{n}{worker}"));
        }
        made.join(" ")
    }

    pub(super) fn complete(&mut self, worker: &str, n: u32) {
        self.on_event(QueueNode::Result(job(n)), EventKind::Created, &mut Vec::new());
        let assignment = QueueNode::Assignment(worker.into(), job(n));
        self.on_event(assignment, EventKind::Deleted, &mut Vec::new());
    }

    /// Lets time pass, and returns the actions of the timers that expire.
    pub(super) fn wait(&mut self, duration: Duration) -> Vec<Action> {
        let mut out = Vec::new();
        self.set_now(self.now + duration);
        self.tick(&mut out);
        out
    }

    pub(super) fn planned(&mut self) -> Vec<Action> {
        let mut out = Vec::new();
        self.plan(Some(&LeastLoaded), &mut out);
        out
    }

    fn make_failing(&mut self, worker: &str) {
        for _ in 0..5 {
            self.on_attempt_failed(worker);
        }
    }
}

/// Returns a scheduler with the worker `a`.
pub(super) fn scheduler_with_offers() -> Scheduler {
    scheduler(&[("a", 9)], 0)
}

#[test]
fn only_the_unstarted_offer_is_withdrawn() {
    let mut scheduler = scheduler_with_offers();
    scheduler.add(1..=2, |ready| {
        ready.head.options.debounced = Some(true);
        ready.head.options.timeouts.start_to_close_ms = 0;
    });
    assert_eq!(scheduler.step(), "1a 2a");
    let worker = "a".to_owned();
    let mut out = Vec::new();
    scheduler.on_event(QueueNode::Assignments(worker.clone()), EventKind::DataChanged, &mut out);
    assert_eq!(scheduler.planned(), [], "a job without deadlines should cost no read");
    scheduler.wait(WITHDRAWAL_DELAY);
    let read = Action::ReadStarts { worker: worker.clone(), jobs: vec![job(1), job(2)] };
    assert_eq!(scheduler.planned(), [read]);
    scheduler.on_starts_read("a", started_through(1, &[1, 2]), &mut out);
    let suspend = Action::SuspendWorker { worker: worker.clone() };
    assert_eq!(out, [suspend, Action::Withdraw { worker, job: job(2) }]);
    scheduler.add([3], |_| {});
    assert_eq!(scheduler.step(), "", "the worker should be suspended at once");
}

#[test]
fn deadline_runs_from_the_start_of_the_attempt() {
    let mut scheduler = scheduler_with_offers();
    scheduler.add([1], |ready| ready.head.options.timeouts.start_to_close_ms = 1_000);
    assert_eq!(scheduler.step(), "1a");
    assert_eq!(scheduler.wait(Duration::from_secs(2)), []);
    scheduler.on_event(QueueNode::Assignments("a".into()), EventKind::DataChanged, &mut Vec::new());
    assert!(matches!(scheduler.planned()[..], [Action::ReadStarts { .. }]));
    scheduler.on_starts_read("a", started_through(1, &[1]), &mut Vec::new());
    assert_eq!(scheduler.wait(Duration::from_millis(999)), []);
    assert!(matches!(scheduler.wait(Duration::from_millis(1))[..], [Action::ReclaimOverdue(_)]));
}

#[test]
fn offer_is_looked_up_only_once() {
    let mut scheduler = scheduler_with_offers();
    scheduler.add(1..=2, |ready| ready.head.options.timeouts.start_to_close_ms = 1_000);
    assert_eq!(scheduler.step(), "1a 2a");
    for (through, unknown) in [(1, &[1, 2][..]), (2, &[])] {
        let written = QueueNode::Assignments("a".into());
        scheduler.on_event(written, EventKind::DataChanged, &mut Vec::new());
        let jobs = unknown.iter().copied().map(job).collect();
        assert_eq!(scheduler.planned(), [Action::ReadStarts { worker: "a".into(), jobs }]);
        scheduler.on_starts_read("a", started_through(through, unknown), &mut Vec::new());
        let overdue = scheduler.wait(Duration::from_secs(1));
        assert!(matches!(overdue[..], [Action::ReclaimOverdue(_)]), "{overdue:?}");
    }
}

#[test]
fn lookup_of_an_earlier_offer_does_not_start_the_deadline() {
    let mut scheduler = scheduler_with_offers();
    let offer = |scheduler: &mut Scheduler| {
        scheduler.add([1], |ready| ready.head.options.timeouts.start_to_close_ms = 1_000);
        assert_eq!(scheduler.step(), "1a");
    };
    offer(&mut scheduler);
    scheduler.on_event(QueueNode::Assignments("a".into()), EventKind::DataChanged, &mut Vec::new());
    assert!(matches!(scheduler.planned()[..], [Action::ReadStarts { .. }]));
    let returned = QueueNode::Assignment("a".into(), job(1));
    scheduler.on_event(returned, EventKind::Deleted, &mut Vec::new());
    offer(&mut scheduler);
    scheduler.on_starts_read("a", started_through(1, &[1]), &mut Vec::new());
    assert_eq!(scheduler.wait(Duration::from_secs(2)), []);
}

#[test]
fn suspects_run_alone_and_alternate_with_ordinary_jobs() {
    let mut scheduler = scheduler(&[("a", 2)], 0);
    scheduler.add(1..=2, suspect);
    scheduler.add(3..=6, |_| {});
    assert_eq!(scheduler.step(), "1a");
    scheduler.complete("a", 1);
    assert_eq!(scheduler.step(), "3a 4a");
    scheduler.complete("a", 3);
    assert_eq!(scheduler.step(), "", "the worker should drain for the next suspect");
    scheduler.complete("a", 4);
    assert_eq!(scheduler.step(), "2a");
}

#[test]
fn suspects_with_attempts_left_share_a_worker_with_other_jobs() {
    let mut scheduler = scheduler(&[("a", 9)], 1);
    assert_eq!(scheduler.step(), "1a");
    scheduler.add(2..=4, survivor);
    scheduler.add([5], |_| {});
    assert_eq!(scheduler.step(), "2a 3a 4a 5a");
}

#[test]
fn isolated_attempt_and_other_suspects_exclude_each_other() {
    let mut scheduler = scheduler(&[("a", 9)], 0);
    scheduler.add([1], survivor);
    assert_eq!(scheduler.step(), "1a");
    scheduler.add([2], suspect);
    for _ in 0..2 {
        assert_eq!(scheduler.step(), "");
        scheduler.wait(ISOLATION_PATIENCE);
    }
    scheduler.complete("a", 1);
    assert_eq!(scheduler.step(), "2a");
    scheduler.add([3], survivor);
    scheduler.add([4], failed_on(&["b"]));
    scheduler.wait(ISOLATION_PATIENCE);
    assert_eq!(scheduler.step(), "4a");
    scheduler.wait(APART);
    assert_eq!(scheduler.step(), "3a");
}

#[test]
fn worker_that_isolates_suspects_receives_them_like_other_jobs() {
    let mut scheduler = scheduler(&[("a", 4)], 0);
    let head = WorkerHead { capacity: 4, isolates: true, ..WorkerHead::default() };
    scheduler.on_worker_read("a", Some(head), &mut Vec::new());
    scheduler.add([1, 2, 3, 5], suspect);
    scheduler.add([4, 6], |_| {});
    assert_eq!(scheduler.step(), "1a 2a 3a 4a");
    scheduler.complete("a", 1);
    scheduler.complete("a", 2);
    assert_eq!(scheduler.step(), "5a 6a");
}

#[test]
fn suspect_reserves_only_one_worker_and_not_forever() {
    let mut scheduler = scheduler(&[("a", 4), ("b", 4)], 2);
    assert_eq!(scheduler.step(), "1a 2b");
    scheduler.add([3], suspect);
    scheduler.add(4..=5, |_| {});
    assert_eq!(scheduler.step(), "4b 5b");
    assert!(scheduler.next_timer().is_some_and(|at| at <= scheduler.now + ISOLATION_PATIENCE));
    scheduler.wait(ISOLATION_PATIENCE);
    assert_eq!(scheduler.step(), "3a");
}

#[test]
fn long_running_suspect_blocks_other_jobs_for_a_limited_time() {
    let mut scheduler = scheduler(&[("a", 9)], 0);
    scheduler.add(1..=2, suspect);
    scheduler.add([3], |_| {});
    assert_eq!(scheduler.step(), "1a");
    scheduler.wait(ISOLATION_PATIENCE);
    assert_eq!(scheduler.step(), "3a");
    scheduler.wait(APART);
    assert_eq!(scheduler.step(), "");
    scheduler.wait(ISOLATION_PATIENCE);
    assert_eq!(scheduler.step(), "2a");
}

#[test]
fn retry_waits_for_a_busy_worker_without_blocking_other_jobs() {
    let mut scheduler = scheduler(&[("a", 1), ("b", 9)], 1);
    assert_eq!(scheduler.step(), "1a");
    scheduler.add(2..=3, failed_on(&["b"]));
    scheduler.add([4], |_| {});
    assert_eq!(scheduler.step(), "4b");
    scheduler.complete("a", 1);
    assert_eq!(scheduler.step(), "2a");
    scheduler.wait(RETRY_PATIENCE);
    assert_eq!(scheduler.step(), "3b");
}

#[test]
fn retries_with_different_histories_share_a_lane() {
    let mut scheduler = scheduler(&[("a", 1)], 0);
    scheduler.add(1..=500, |ready| ready.head.history.failed_on = vec![ready.job.to_string()]);
    assert_eq!(scheduler.backlog.open_lanes().count(), 1);
    assert_eq!(scheduler.step(), "1a");
}

#[test]
fn waiting_retry_is_overtaken_in_order_of_priority() {
    let mut scheduler = scheduler(&[("a", 1), ("b", 3)], 1);
    assert_eq!(scheduler.step(), "1a");
    let with_priority = |workers, priority| {
        move |ready: &mut Ready| {
            failed_on(workers)(ready);
            ready.head.options.priority = priority;
        }
    };
    scheduler.add(2..=3, with_priority(&["b"], 2));
    scheduler.add(4..=6, with_priority(&["a"], 0));
    scheduler.add([7], with_priority(&[], 1));
    assert_eq!(scheduler.step(), "7b 4b 5b");
    scheduler.complete("a", 1);
    assert_eq!(scheduler.step(), "2a");
}

#[test]
fn retry_behind_many_waiting_retries_is_delayed_only_by_their_patience() {
    let mut scheduler = scheduler(&[("a", 1), ("b", 99)], 1);
    assert_eq!(scheduler.step(), "1a");
    // These failures are not recent, so they do not make `b` a failing worker.
    scheduler.add(2..=50, |ready| ready.head.history.failed_on = vec!["b".to_owned()]);
    scheduler.add([51], failed_on(&["a"]));
    assert_eq!(scheduler.step(), "");
    assert_eq!(scheduler.next_timer(), Some(scheduler.now + RECONSIDER_INTERVAL));
    scheduler.wait(RETRY_PATIENCE);
    assert!(scheduler.step().contains("51b"));
}

#[test]
fn retry_avoids_as_many_earlier_workers_as_it_can() {
    let mut scheduler = scheduler(&[("a", 9), ("b", 9), ("c", 9)], 0);
    scheduler.add([1], failed_on(&["a", "b"]));
    scheduler.add([2], failed_on(&["b", "c", "a"]));
    assert_eq!(scheduler.step(), "1c 2b");
}

#[test]
fn failing_worker_gets_single_probes_until_it_recovers() {
    let mut scheduler = scheduler(&[("a", 1), ("b", 9)], 0);
    // The master learns of the failures from the jobs that return to the queue.
    scheduler.add(1..=5, failed_on(&["b"]));
    scheduler.add(6..=20, |_| {});
    assert_eq!(scheduler.step(), "1a");
    scheduler.wait(Duration::from_secs(1));
    for n in 6..=9 {
        assert_eq!(scheduler.step(), format!("{n}b"));
        scheduler.complete("b", n);
    }
    assert_eq!(scheduler.step().matches('b').count(), 9);
}

#[test]
fn declined_retry_is_not_counted_as_another_failure() {
    let mut scheduler = scheduler(&[("a", 1)], 0);
    scheduler.add(1..=5, |ready| {
        failed_on(&["a"])(ready);
        ready.head.attempt = 2;
        ready.head.scheduling.assigned_attempt = 2;
    });
    assert!(!scheduler.workers.states["a"].throttle.is_failing(scheduler.now));
}

#[test]
fn workers_are_not_throttled_without_a_healthy_alternative() {
    let mut scheduler = scheduler(&[("a", 2), ("b", 2), ("paused", 0)], 0);
    scheduler.make_failing("a");
    scheduler.make_failing("b");
    scheduler.add(1..=4, failed_on(&["c"]));
    assert_eq!(scheduler.step(), "1a 2b 3a 4b");
}

#[test]
fn jobs_that_no_worker_can_run_are_not_considered() {
    let mut scheduler = scheduler(&[("a", 9)], 0);
    let large = Bytes::from(vec![0; READY_BYTES / 100]);
    scheduler.add(1..=200, |ready| {
        ready.head.options.needs = vec![ready.job.to_string()].into();
        ready.payload = large.clone();
    });
    scheduler.add(201..=203, |_| {});
    assert_eq!(scheduler.backlog.open_lanes().count(), 1);
    assert_eq!(scheduler.step(), "201a 202a 203a", "the cache should have room for these jobs");
    let abilities = vec![job(7).to_string()];
    scheduler.on_event(QueueNode::Worker("b".into()), EventKind::Created, &mut Vec::new());
    let head = WorkerHead { capacity: 0, abilities, ..WorkerHead::default() };
    scheduler.on_worker_read("b", Some(head), &mut Vec::new());
    scheduler.planned();
    assert_eq!(scheduler.backlog.open_lanes().count(), 1);
    scheduler.on_event(QueueNode::Worker("b".into()), EventKind::Deleted, &mut Vec::new());
    scheduler.planned();
    assert_eq!(scheduler.backlog.open_lanes().count(), 0);
}

#[test]
fn new_master_reads_the_priorities_before_it_assigns() {
    for (last_listed, is_read_slow) in [(2, false), (2, true), (1, false), (0, false)] {
        let workers = [("a".to_owned(), (1, head(1)))].into();
        let scan =
            QueueSnapshot { backlog: listed(1..=last_listed), workers, ..QueueSnapshot::default() };
        let now = Instant::now();
        let mut scheduler = Scheduler::from_scan(scan, &Scheduler::new(now), now, &mut Vec::new());
        // The other jobs were submitted during the scan.
        for n in last_listed + 1..=2 {
            scheduler.on_event(QueueNode::Job(job(n)), EventKind::Created, &mut Vec::new());
        }
        scheduler.planned();
        scheduler.on_job_read(&job(1), 1, Some(ready(1, 1)));
        assert_eq!(scheduler.step(), "");
        if is_read_slow {
            scheduler.wait(MAX_RANKING_DELAY);
            assert_eq!(scheduler.step(), "1a");
        } else {
            let mut urgent = ready(2, 2);
            urgent.head.options.priority = 1;
            scheduler.on_job_read(&job(2), 2, Some(urgent));
            assert_eq!(scheduler.step(), "2a");
        }
    }
}

#[test]
fn only_the_first_worker_waits_for_unread_priorities() {
    let mut scheduler = scheduler(&[("gone", 1)], 0);
    scheduler.on_event(QueueNode::Worker("gone".into()), EventKind::Deleted, &mut Vec::new());
    for n in 1..=2 {
        scheduler.submit(n, |_| {});
    }
    let join = |scheduler: &mut Scheduler, worker: &str| {
        scheduler.on_event(QueueNode::Worker(worker.into()), EventKind::Created, &mut Vec::new());
        scheduler.on_worker_read(worker, head(1), &mut Vec::new());
    };
    scheduler.wait(MAX_RANKING_DELAY);
    scheduler.on_event(QueueNode::Job(job(3)), EventKind::Created, &mut Vec::new());
    join(&mut scheduler, "a");
    assert_eq!(scheduler.step(), "");
    let mut urgent = ready(3, 3);
    urgent.head.options.priority = 1;
    scheduler.on_job_read(&job(3), 3, Some(urgent));
    assert_eq!(scheduler.step(), "3a");
    scheduler.on_event(QueueNode::Job(job(4)), EventKind::Created, &mut Vec::new());
    join(&mut scheduler, "b");
    assert_eq!(scheduler.step(), "1b");
}

#[test]
fn resumed_queue_waits_for_unread_priorities_for_a_limited_time() {
    let mut scheduler = scheduler(&[("a", 1)], 0);
    scheduler.on_event(QueueNode::Paused, EventKind::Created, &mut Vec::new());
    scheduler.submit(1, |_| {});
    scheduler.wait(MAX_RANKING_DELAY);
    scheduler.on_event(QueueNode::Job(job(2)), EventKind::Created, &mut Vec::new());
    scheduler.on_event(QueueNode::Paused, EventKind::Deleted, &mut Vec::new());
    assert_eq!(scheduler.step(), "");
    assert_eq!(scheduler.next_timer(), Some(scheduler.now + MAX_RANKING_DELAY));
    scheduler.wait(MAX_RANKING_DELAY);
    assert_eq!(scheduler.step(), "1a");
}

#[test]
fn job_keeps_its_place_if_the_assignment_parent_is_missing() {
    let mut scheduler = scheduler(&[("a", 1)], 2);
    let (_, worker, ready) = scheduler.assignments().remove(0);
    scheduler.on_assign_reply(&worker, ready, Some(AssignFailure::ParentMissing), &mut Vec::new());
    assert_eq!(scheduler.step(), "1a");
}

#[test]
fn retry_takes_any_worker_before_its_start_deadline() {
    let mut scheduler = scheduler(&[("a", 1), ("b", 1)], 0);
    scheduler.add([1], failed_on(&["a"]));
    assert_eq!(scheduler.step(), "1b");
    scheduler.add([2], |ready| {
        failed_on(&["a"])(ready);
        ready.head.options.timeouts.schedule_to_start_ms = 4_000;
    });
    scheduler.wait(Duration::from_millis(1_999));
    assert_eq!(scheduler.step(), "");
    scheduler.wait(Duration::from_millis(1));
    assert_eq!(scheduler.step(), "2a");
}

#[test]
fn retry_with_a_limit_waits_for_a_better_worker_unless_it_holds_back_its_key() {
    for (max_running, later_jobs, expected) in
        [(1, 0, ""), (1, 1, "2a"), (10, 200, "3a"), (100, 0, ""), (1_000, 200, "3a")]
    {
        let limit = Some(super::limits::running("k", max_running));
        let mut scheduler = scheduler(&[("a", 1), ("b", 1)], 0);
        scheduler.add([1], failed_on(&["a"]));
        assert_eq!(scheduler.step(), "1b");
        scheduler.add([2], |ready| {
            failed_on(&["a"])(ready);
            ready.limit.clone_from(&limit);
        });
        scheduler.add(3..3 + later_jobs, |ready| ready.limit.clone_from(&limit));
        assert_eq!(scheduler.step(), expected, "limit {max_running}, {later_jobs} later jobs");
    }
}

#[test]
fn suspect_returns_to_its_idle_worker_instead_of_joining_other_jobs() {
    let mut scheduler = scheduler(&[("a", 9), ("b", 9)], 0);
    scheduler.add([1], failed_on(&["a"]));
    assert_eq!(scheduler.step(), "1b");
    scheduler.add([2], |ready| {
        suspect(ready);
        ready.head.history.failed_on = vec!["a".to_owned()];
    });
    assert_eq!(scheduler.step(), "");
    scheduler.wait(ISOLATION_PATIENCE);
    assert_eq!(scheduler.step(), "2a");
}

#[test]
fn worker_prefetches_only_when_no_other_worker_has_a_free_slot() {
    let mut scheduler = scheduler(&[("a", 1), ("b", 2), ("paused", 0)], 0);
    for (worker, capacity) in [("a", 1), ("paused", 0)] {
        let head = WorkerHead { capacity, prefetch: 2, ..WorkerHead::default() };
        scheduler.on_worker_read(worker, Some(head), &mut Vec::new());
    }
    scheduler.add(1..=9, |_| {});
    let mut made: Vec<String> = scheduler.step().split(' ').map(str::to_owned).collect();
    assert_eq!(made.split_off(3), ["4a", "5a"]);
    assert_eq!(made.iter().filter(|made| made.ends_with('b')).count(), 2);
}

#[test]
fn large_jobs_are_prefetched_in_order_up_to_the_limit_on_downloads() {
    for (bytes, expected) in [(20_000, 5), (400_000, 3)] {
        let mut scheduler = scheduler(&[("a", 1)], 0);
        let head = WorkerHead { capacity: 1, prefetch: 4, ..WorkerHead::default() };
        scheduler.on_worker_read("a", Some(head), &mut Vec::new());
        scheduler.add(1..=9, |ready| ready.payload = vec![0; bytes].into());
        let assigned: Vec<_> = scheduler.assignments().into_iter().map(|(job, ..)| job).collect();
        assert_eq!(assigned, Vec::from_iter(1..=expected), "{bytes} bytes");
    }
}
