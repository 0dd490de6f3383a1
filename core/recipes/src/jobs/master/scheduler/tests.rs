//! Tests of the scheduler's decisions that do not need a server.

mod attempts;
mod backlog;
mod controls;
mod dependents;
mod fairness;
mod limits;
mod lingering;
mod old_zookeeper;
mod order;
mod questions;
mod shards;

use bytes::Bytes;

use super::*;
use crate::jobs::master::backlog::{AbilitySet, Expired};
use crate::jobs::master::strategy::{LeastLoaded, RoundRobin, Strategy, WaitingJob, WorkerLoad};
use crate::jobs::record::starts::StartRecord;
use crate::jobs::record::{JobHead, Timeouts};

fn job(n: u32) -> JobId {
    JobId::parse(&format!("t-{n:010}")).expect("valid job ID")
}

fn ready(n: u32, generation: u64) -> Ready {
    Ready {
        job: job(n),
        generation,
        head: Box::new(JobHead { attempt: 1, ..JobHead::default() }),
        limit: None,
        has_inherited: false,
        payload: Bytes::from_static(b"p"),
        omitted: 0,
        version: 0,
        due_time: None,
        due_in: Duration::ZERO,
        age: Duration::ZERO,
        waited: Duration::ZERO,
    }
}

fn head(capacity: u32) -> Option<WorkerHead> {
    Some(WorkerHead { capacity, ..WorkerHead::default() })
}

fn listed(jobs: impl IntoIterator<Item = u32>) -> Backlog {
    let mut backlog = QueueSnapshot::default().backlog;
    for n in jobs {
        backlog.insert(job(n), None);
    }
    backlog
}

/// Takes the next job for the only group of workers, if its record is cached.
fn take_next(backlog: &mut Backlog, now: Instant) -> Option<Ready> {
    let mut selection = Selection::default();
    selection.begin(backlog, vec![0]);
    selection.rank(backlog, |_| true, now);
    let candidate = selection.next(backlog)?;
    backlog.record(&candidate, now)?;
    selection.take(backlog, &candidate, 0, None)
}

/// Returns a start record, and the czxids of `jobs`. Job `n` was assigned at zxid `n`.
fn started_through(through_czxid: i64, jobs: &[u32]) -> Option<FoundStarts> {
    let czxids = jobs.iter().map(|n| (job(*n), i64::from(*n))).collect();
    Some(FoundStarts { record: StartRecord { through_czxid, ..StartRecord::default() }, czxids })
}

fn found() -> FoundAssignment {
    FoundAssignment {
        czxid: 5,
        terms: AssignmentTerms::default(),
        age: Duration::ZERO,
        reported: None,
    }
}

/// Returns a scheduler with the given workers and capacities, in which jobs `1..=jobs` have been
/// fetched.
fn scheduler(workers: &[(&str, u32)], jobs: u32) -> Scheduler {
    let mut scan = QueueSnapshot { backlog: listed(1..=jobs), ..QueueSnapshot::default() };
    for (name, capacity) in workers {
        scan.workers.insert((*name).to_owned(), (1, head(*capacity)));
    }
    let now = Instant::now();
    let mut scheduler = Scheduler::from_scan(scan, &Scheduler::new(now), now, &mut Vec::new());
    scheduler.fetch_all(|_| {});
    scheduler
}

impl Scheduler {
    /// Answers every fetch with a default job, modified by `edit`.
    fn fetch_all(&mut self, edit: impl Fn(&mut Ready)) {
        let mut out = Vec::new();
        self.plan(Some(&LeastLoaded), &mut out);
        let fetches = out.into_iter().filter_map(|action| match action {
            Action::Fetch(jobs) => Some(jobs),
            _ => None,
        });
        let mut fetches: Vec<_> = fetches.flatten().collect();
        while !fetches.is_empty() {
            for (job, generation) in fetches {
                let mut item = ready(job.sequence() as u32, generation);
                edit(&mut item);
                self.on_job_read(&job, generation, Some(item));
            }
            fetches = self.backlog.next_reads(READY_BYTES);
        }
    }

    /// Adds a job and fetches it immediately.
    fn submit(&mut self, n: u32, edit: impl Fn(&mut Ready)) {
        self.on_event(QueueNode::Job(job(n)), EventKind::Created, &mut Vec::new());
        self.fetch_all(edit);
    }

    fn assignments(&mut self) -> Vec<(u64, String, Ready)> {
        let mut out = Vec::new();
        self.plan(Some(&LeastLoaded), &mut out);
        out.into_iter()
            .filter_map(|action| match action {
                Action::Assign { worker, ready, .. } => Some((ready.job.sequence(), worker, ready)),
                _ => None,
            })
            .collect()
    }

    /// Plans for workers that start every large job at once.
    fn plan_with_fast_downloads(&mut self) -> Vec<Action> {
        let mut out = Vec::new();
        loop {
            let earlier = out.len();
            self.plan(Some(&LeastLoaded), &mut out);
            let mut has_assigned = false;
            for action in &out[earlier..] {
                if let Action::Assign { worker, ready, .. } = action {
                    let state = self.workers.states.get_mut(worker).expect("a known worker");
                    state.downloads.remove(&ready.job);
                    has_assigned = true;
                }
            }
            if !has_assigned {
                return out;
            }
        }
    }

    fn assigned(&mut self) -> Vec<u64> {
        self.assignments().into_iter().map(|(n, _, _)| n).collect()
    }
}

#[test]
fn assigns_oldest_jobs_first_up_to_worker_capacity() {
    let mut scheduler = scheduler(&[("a", 2), ("b", 4)], 10);
    let assigned = scheduler.assignments();
    let jobs: Vec<u64> = assigned.iter().map(|(n, _, _)| *n).collect();
    assert_eq!(jobs, [1, 2, 3, 4, 5, 6]);
    assert_eq!(assigned.iter().filter(|(_, worker, _)| worker == "b").count(), 4);
    assert!(scheduler.assignments().is_empty(), "all workers should be at capacity");
}

#[test]
fn workers_share_the_limit_on_prefetched_jobs() {
    let mut scheduler = scheduler(&[("a", 1), ("b", 1), ("c", 1)], 3_000);
    for (worker, prefetch) in [("a", 1_024), ("b", 512), ("c", 512)] {
        let head = WorkerHead { capacity: 1, prefetch, ..WorkerHead::default() };
        scheduler.on_worker_read(worker, Some(head), &mut Vec::new());
    }
    while !scheduler.assignments().is_empty() {}
    let loads = ["a", "b", "c"].map(|worker| scheduler.workers.states[worker].load());
    assert_eq!(loads, [513, 257, 257]);
}

#[test]
fn completion_frees_worker_capacity() {
    let mut scheduler = scheduler(&[("a", 1)], 2);
    let (_, worker, first) = scheduler.assignments().remove(0);
    let mut out = Vec::new();
    scheduler.on_event(QueueNode::Job(job(1)), EventKind::Deleted, &mut out);
    let node = QueueNode::Assignment(worker.clone(), job(1));
    scheduler.on_event(node.clone(), EventKind::Created, &mut out);
    scheduler.on_assign_reply(&worker, first, None, &mut out);
    assert!(scheduler.assignments().is_empty());
    scheduler.on_event(QueueNode::Result(job(1)), EventKind::Created, &mut out);
    scheduler.on_event(node, EventKind::Deleted, &mut out);
    let done = MasterEvent::Completed { task: job(1), worker: "a".into() };
    assert!(out.contains(&Action::Emit(done)));
    assert_eq!(scheduler.assignments()[0].0, 2);
}

#[test]
fn jobs_of_vanished_worker_are_reclaimed() {
    let mut scheduler = scheduler(&[("a", 2)], 2);
    let mut out = Vec::new();
    for (n, worker, ready) in scheduler.assignments() {
        let n = n as u32;
        scheduler.on_event(QueueNode::Job(job(n)), EventKind::Deleted, &mut out);
        scheduler.on_event(
            QueueNode::Assignment(worker.clone(), job(n)),
            EventKind::Created,
            &mut out,
        );
        scheduler.on_assign_reply(&worker, ready, None, &mut out);
    }
    out.clear();
    scheduler.on_event(QueueNode::Worker("a".into()), EventKind::Deleted, &mut out);
    let reclaim = |n| Action::Reclaim { worker: "a".into(), job: job(n) };
    assert_eq!(
        out,
        [Action::Emit(MasterEvent::WorkerLeft { worker: "a".into() }), reclaim(1), reclaim(2)]
    );
    // A new worker with the same ID does not inherit the old worker's assignments.
    scheduler.on_event(QueueNode::Worker("a".into()), EventKind::Created, &mut out);
    scheduler.on_worker_read("a", head(2), &mut out);
    scheduler.on_event(QueueNode::Assignment("a".into(), job(1)), EventKind::Deleted, &mut out);
    scheduler.on_event(QueueNode::Job(job(1)), EventKind::Created, &mut out);
    scheduler.fetch_all(|_| {});
    assert_eq!(scheduler.assignments()[0].0, 1);
}

#[test]
fn assignment_parent_is_deleted_after_last_orphan() {
    let delete = |names: &[&str]| Action::DeleteAssignmentParents {
        workers: names.iter().map(|name| (*name).to_owned()).collect(),
    };
    let scan = QueueSnapshot {
        workers: [("a".to_owned(), (1, head(2)))].into_iter().collect(),
        parents: ["a", "b", "c", "d"].map(str::to_owned).to_vec(),
        assignments: vec![
            ListedAssignment { worker: "b".into(), job: job(1), found: Some(found()) },
            ListedAssignment { worker: "b".into(), job: job(2), found: Some(found()) },
        ],
        ..QueueSnapshot::default()
    };
    let now = Instant::now();
    let mut out = Vec::new();
    let mut scheduler = Scheduler::from_scan(scan, &Scheduler::new(now), now, &mut out);
    assert!(out.contains(&delete(&["c", "d"])), "{out:?}");
    out.clear();
    scheduler.on_event(QueueNode::Assignment("b".into(), job(1)), EventKind::Deleted, &mut out);
    assert_eq!(out, []);
    scheduler.on_event(QueueNode::Assignment("b".into(), job(2)), EventKind::Deleted, &mut out);
    assert_eq!(out, [delete(&["b"])]);
    // If the worker holds no jobs, its parent znode is deleted immediately.
    scheduler.on_event(QueueNode::Worker("a".into()), EventKind::Deleted, &mut out);
    assert_eq!(out.last(), Some(&delete(&["a"])));
}

#[test]
fn stale_read_of_requeued_job_is_ignored() {
    let mut scheduler = scheduler(&[("a", 1)], 0);
    let mut out = Vec::new();
    scheduler.on_event(QueueNode::Job(job(1)), EventKind::Created, &mut out);
    scheduler.plan(Some(&LeastLoaded), &mut out);
    assert_eq!(out, [Action::Fetch(vec![(job(1), 1)])]);
    scheduler.on_event(QueueNode::Job(job(1)), EventKind::Deleted, &mut out);
    scheduler.on_event(QueueNode::Job(job(1)), EventKind::Created, &mut out);
    scheduler.on_job_read(&job(1), 1, Some(ready(1, 1)));
    assert!(scheduler.assignments().is_empty());
}

#[test]
fn rescan_reports_only_changes() {
    let mut before = scheduler(&[("a", 2), ("b", 2)], 0);
    for (worker, n) in [("a", 1), ("a", 2), ("b", 3)] {
        before.record_owner(worker.into(), job(n));
    }
    let workers = [("a", 1), ("c", 9)].map(|(name, czxid)| (name.to_owned(), (czxid, head(2))));
    let scan = QueueSnapshot {
        backlog: listed([9]),
        workers: workers.into_iter().collect(),
        assignments: vec![
            ListedAssignment { worker: "a".into(), job: job(1), found: Some(found()) },
            ListedAssignment { worker: "c".into(), job: job(4), found: Some(found()) },
        ],
        ..QueueSnapshot::default()
    };
    let mut out = Vec::new();
    let after = Scheduler::from_scan(scan, &before, Instant::now(), &mut out);
    let outcome = |w: &str, n| Action::ReadOutcome { worker: w.into(), job: job(n) };
    assert!(out.contains(&outcome("a", 2)) && out.contains(&outcome("b", 3)));
    assert!(out.contains(&Action::Emit(MasterEvent::WorkerJoined { worker: "c".into() })));
    assert!(out.contains(&Action::Emit(MasterEvent::WorkerLeft { worker: "b".into() })));
    // Job 4 was assigned before `c` registered, so it belongs to a previous worker with that ID.
    assert!(out.contains(&Action::Reclaim { worker: "c".into(), job: job(4) }));
    assert_eq!(out.len(), 5);
    assert_eq!(after.owners.iter().count(), 1);
}

#[test]
fn events_overlapping_a_scan_are_not_reported_twice() {
    let mut before = scheduler(&[("a", 4)], 0);
    before.record_owner("a".into(), job(1));
    let workers = [("a".to_owned(), (1, head(4)))];
    let scan = QueueSnapshot {
        workers: workers.into_iter().collect(),
        // Job 3 completed during the scan.
        assignments: vec![
            ListedAssignment { worker: "a".into(), job: job(2), found: Some(found()) },
            ListedAssignment { worker: "a".into(), job: job(3), found: None },
        ],
        ..QueueSnapshot::default()
    };
    let mut scheduler = Scheduler::from_scan(scan, &before, Instant::now(), &mut Vec::new());
    let mut out = Vec::new();
    let assignment = |n| QueueNode::Assignment("a".into(), job(n));
    scheduler.on_event(QueueNode::Worker("a".into()), EventKind::Created, &mut out);
    scheduler.on_event(assignment(2), EventKind::Created, &mut out);
    scheduler.on_event(QueueNode::Result(job(1)), EventKind::Created, &mut out);
    scheduler.on_event(QueueNode::Result(job(3)), EventKind::Created, &mut out);
    scheduler.on_event(assignment(3), EventKind::Deleted, &mut out);
    let completed = MasterEvent::Completed { task: job(3), worker: "a".into() };
    let read = Action::ReadWorker { worker: "a".into() };
    assert_eq!(out, [read, Action::Emit(completed)]);
    assert_eq!(scheduler.workers.states["a"].load(), 1);
}

#[test]
fn failed_assignment_is_retried() {
    let mut scheduler = scheduler(&[("a", 1), ("b", 0)], 1);
    let (_, worker, ready) = scheduler.assignments().remove(0);
    scheduler.on_event(QueueNode::Worker(worker.clone()), EventKind::Deleted, &mut Vec::new());
    scheduler.on_assign_reply(&worker, ready, Some(AssignFailure::WorkerGone), &mut Vec::new());
    assert!(scheduler.assignments().is_empty());
    scheduler.on_worker_read("b", head(1), &mut Vec::new());
    assert_eq!(scheduler.assignments()[0].1, "b");
}

#[test]
fn priority_takes_precedence_over_age() {
    let mut scheduler = scheduler(&[("a", 9)], 0);
    scheduler.is_paused = true;
    for (n, priority) in [(1, 0), (2, 5), (3, -1), (4, 5)] {
        scheduler.submit(n, |ready| ready.head.options.priority = priority);
    }
    assert!(scheduler.assigned().is_empty(), "a paused queue should assign no jobs");
    scheduler.on_event(QueueNode::Paused, EventKind::Deleted, &mut Vec::new());
    assert_eq!(scheduler.assigned(), [2, 4, 1, 3]);
}

#[test]
fn delayed_job_is_not_assigned_until_due() {
    let mut scheduler = scheduler(&[("a", 9)], 0);
    let start = scheduler.now;
    scheduler.submit(1, |ready| ready.due_in = Duration::from_secs(5));
    scheduler.submit(2, |_| {});
    assert_eq!(scheduler.assigned(), [2]);
    let due = start + Duration::from_secs(5);
    assert_eq!(scheduler.next_timer(), Some(due));
    let mut out = Vec::new();
    scheduler.set_now(due - Duration::from_millis(1));
    scheduler.tick(&mut out);
    scheduler.fetch_all(|_| {});
    assert!(scheduler.assigned().is_empty());
    scheduler.set_now(due);
    scheduler.tick(&mut out);
    assert_eq!(scheduler.next_timer(), None);
    // The payload of a delayed job is not cached, so it must be fetched again.
    scheduler.fetch_all(|_| {});
    assert_eq!(scheduler.assigned(), [1]);
    assert!(out.is_empty());
}

#[test]
fn job_without_eligible_worker_does_not_block_others() {
    let mut scheduler = scheduler(&[("a", 9)], 0);
    scheduler.submit(1, |ready| ready.head.options.needs = vec!["gpu".to_owned()].into());
    scheduler.submit(2, |_| {});
    assert_eq!(scheduler.assigned(), [2]);
    let abilities = vec!["cpu".into(), "gpu".into()];
    let gpu_worker = WorkerHead { capacity: 1, abilities, ..WorkerHead::default() };
    scheduler.on_event(QueueNode::Worker("b".into()), EventKind::Created, &mut Vec::new());
    scheduler.on_worker_read("b", Some(gpu_worker), &mut Vec::new());
    let (n, worker, _) = scheduler.assignments().remove(0);
    assert_eq!((n, worker.as_str()), (1, "b"));
}

#[test]
fn job_expires_at_its_start_deadline() {
    let mut scheduler = scheduler(&[], 0);
    let start = scheduler.now;
    scheduler.submit(1, |ready| ready.head.options.timeouts.schedule_to_start_ms = 2_000);
    scheduler.submit(2, |ready| {
        ready.head.options.timeouts.schedule_to_start_ms = 2_000;
        ready.due_in = Duration::from_secs(2);
    });
    let mut out = Vec::new();
    scheduler.set_now(start + Duration::from_secs(2));
    scheduler.tick(&mut out);
    assert_eq!(out, [Action::Expire(Expired { job: job(1), generation: 1, version: 0 })]);
    scheduler.on_event(QueueNode::Job(job(1)), EventKind::Deleted, &mut Vec::new());
    assert_eq!(scheduler.next_timer(), Some(start + Duration::from_secs(4)));
    // The server might reject the `Expire` action, so the scheduler repeats the action until the
    // job is removed.
    out.clear();
    for _ in 0..2 {
        scheduler.set_now(scheduler.next_timer().expect("pending deadline"));
        scheduler.tick(&mut out);
    }
    let overdue = Action::Expire(Expired { job: job(2), generation: 2, version: 0 });
    assert_eq!(out, [overdue.clone(), overdue]);
}

#[test]
fn new_master_assigns_no_job_that_has_missed_its_start_deadline() {
    let workers = [("a".to_owned(), (1, head(9)))].into();
    let scan = QueueSnapshot { backlog: listed(1..=3), workers, ..QueueSnapshot::default() };
    let now = Instant::now();
    let mut scheduler = Scheduler::from_scan(scan, &Scheduler::new(now), now, &mut Vec::new());
    scheduler.fetch_all(|ready| {
        let number = ready.job.sequence();
        ready.head.options.timeouts.schedule_to_start_ms = if number == 3 { 60_000 } else { 2_000 };
        ready.age = Duration::from_secs(30);
        ready.waited = Duration::from_secs(30);
        // A job that a worker has given back is delayed for a moment whenever it is read.
        ready.due_in = Duration::from_millis(if number == 2 { 100 } else { 0 });
    });
    assert_eq!(scheduler.assigned(), [3]);
    let expire = |n| Action::Expire(Expired { job: job(n), generation: n.into(), version: 0 });
    assert_eq!(scheduler.wait(Duration::from_secs(1)), [expire(1), expire(2)]);

    // The master reconnects before it has created the dead letters.
    let workers = [("a".to_owned(), (1, head(9)))].into();
    let scan = QueueSnapshot { backlog: listed(1..=2), workers, ..QueueSnapshot::default() };
    let mut scheduler = Scheduler::from_scan(scan, &scheduler, scheduler.now, &mut Vec::new());
    scheduler.fetch_all(|ready| ready.head.options.timeouts.schedule_to_start_ms = 2_000);
    assert_eq!(scheduler.assigned(), [0; 0]);
}

/// Counts the jobs that the scheduler assigns before it assigns `wanted`. Counting stops at 100.
///
/// The scheduler assigns the jobs one at a time to a worker with capacity 1. This function calls
/// `submit` before each assignment to add new jobs.
fn assignments_until(
    scheduler: &mut Scheduler,
    wanted: u64,
    mut submit: impl FnMut(&mut Scheduler),
) -> usize {
    for turn in 0..100 {
        // Pause, so that the new job is fetched before the next assignment.
        scheduler.is_paused = true;
        submit(scheduler);
        scheduler.is_paused = false;
        let (n, worker, ready) = scheduler.assignments().remove(0);
        if n == wanted {
            return turn;
        }
        let mut out = Vec::new();
        let node = QueueNode::Assignment(worker.clone(), job(n as u32));
        scheduler.on_event(QueueNode::Job(job(n as u32)), EventKind::Deleted, &mut out);
        scheduler.on_event(node.clone(), EventKind::Created, &mut out);
        scheduler.on_assign_reply(&worker, ready, None, &mut out);
        scheduler.on_event(node, EventKind::Deleted, &mut out);
    }
    100
}

#[test]
fn low_priority_job_does_not_starve() {
    let mut scheduler = scheduler(&[("a", 1)], 0);
    scheduler.is_paused = true;
    // The oldest job has no eligible worker, and must not block other promotions.
    scheduler.submit(1, |ready| ready.head.options.needs = vec!["gpu".to_owned()].into());
    scheduler.submit(2, |_| {});
    let mut last = 2;
    let mut higher = |scheduler: &mut Scheduler| {
        last += 1;
        scheduler.submit(last, |ready| ready.head.options.priority = 9);
    };
    assert_eq!(
        assignments_until(&mut scheduler, 2, &mut higher),
        100,
        "priority should win at first"
    );
    let later = scheduler.now + Duration::from_secs(11);
    scheduler.set_now(later);
    scheduler.tick(&mut Vec::new());
    let count = assignments_until(&mut scheduler, 2, higher);
    assert!(count <= 32, "{count} other jobs were assigned first");
}

/// A strategy that declines large jobs.
#[derive(Debug)]
struct SmallOnly;

impl Strategy for SmallOnly {
    fn choose(&self, job: &WaitingJob<'_>, _: &[WorkerLoad<'_>]) -> Option<usize> {
        (job.size < 100).then_some(0)
    }
}

#[test]
fn declined_promoted_job_does_not_block_its_lane() {
    let mut scheduler = scheduler(&[("a", 100)], 0);
    scheduler.is_paused = true;
    scheduler.submit(1, |ready| ready.payload = Bytes::from_static(&[0; 100]));
    for n in 2..=60 {
        scheduler.submit(n, |ready| ready.head.options.priority = 9);
    }
    scheduler.is_paused = false;
    scheduler.set_now(scheduler.now + Duration::from_secs(11));
    let mut out = Vec::new();
    scheduler.plan(Some(&SmallOnly), &mut out);
    let assigned = out.iter().filter(|action| matches!(action, Action::Assign { .. }));
    assert_eq!(assigned.count(), 59);
}

#[test]
fn rejected_assignment_is_retried_after_other_jobs() {
    let mut scheduler = scheduler(&[("a", 1)], 2);
    let (_, worker, ready) = scheduler.assignments().remove(0);
    scheduler.on_assign_reply(&worker, ready, Some(AssignFailure::Rejected), &mut Vec::new());
    assert!(scheduler.assigned().is_empty(), "a rejection should suspend all assignments");
    scheduler.set_now(scheduler.next_timer().expect("pending timer"));
    assert_eq!(scheduler.assigned(), [2]);
    for state in scheduler.workers.states.values_mut() {
        state.pending.clear();
    }
    scheduler.set_now(scheduler.now + REJECTION_DELAY);
    scheduler.tick(&mut Vec::new());
    scheduler.is_paused = true;
    scheduler.fetch_all(|_| {});
    scheduler.is_paused = false;
    assert_eq!(scheduler.assigned(), [1]);
}

#[test]
fn previous_worker_is_chosen_only_as_last_resort() {
    let mut scheduler = scheduler(&[("a", 1), ("b", 1)], 0);
    scheduler.is_paused = true;
    for n in 1..=2 {
        scheduler.submit(n, |ready| ready.head.scheduling.last_worker = "a".into());
    }
    scheduler.is_paused = false;
    let workers: Vec<String> = scheduler.assignments().into_iter().map(|item| item.1).collect();
    assert_eq!(workers, ["b", "a"]);
}

#[test]
fn missed_heartbeat_reclaims_job_unless_progress_arrives() {
    let mut scheduler = scheduler(&[("a", 9)], 0);
    let start = scheduler.now;
    let mut out = Vec::new();
    scheduler.submit(1, |ready| ready.head.options.timeouts.heartbeat_ms = 1_000);
    for (_, worker, ready) in scheduler.assignments() {
        scheduler.on_event(
            QueueNode::Assignment(worker.clone(), job(1)),
            EventKind::Created,
            &mut out,
        );
        scheduler.on_event(QueueNode::Job(job(1)), EventKind::Deleted, &mut out);
        scheduler.on_assign_reply(&worker, ready, None, &mut out);
    }
    scheduler.on_event(QueueNode::Assignments("a".into()), EventKind::DataChanged, &mut out);
    scheduler.plan(Some(&LeastLoaded), &mut out);
    scheduler.on_starts_read("a", started_through(1, &[1]), &mut out);
    out.clear();
    scheduler.set_now(start + Duration::from_millis(600));
    scheduler.tick(&mut out);
    scheduler.on_progress(&job(1), -1);
    scheduler.set_now(start + Duration::from_millis(1_200));
    scheduler.tick(&mut out);
    assert!(out.is_empty());
    scheduler.set_now(start + Duration::from_millis(1_600));
    scheduler.tick(&mut out);
    let reason = "no sign of progress for 1000 ms".to_owned();
    let overdue = Overdue { job: job(1), worker: "a".into(), reason };
    assert_eq!(out, [Action::CheckProgress(overdue.clone())]);
    out.clear();
    scheduler.on_progress_checked(overdue.clone(), &mut out);
    assert_eq!(out, [Action::ReclaimOverdue(overdue.clone())]);
    // The progress event arrives after the deadline, but before the master has finished checking
    // for late events. The job must not be reclaimed.
    out.clear();
    scheduler.on_progress(&job(1), -1);
    scheduler.on_progress_checked(overdue, &mut out);
    assert!(out.is_empty());
}

#[test]
fn deadlines_apply_to_assignments_from_other_clients() {
    let mut scheduler = scheduler(&[("a", 0)], 0);
    let mut out = Vec::new();
    scheduler.on_event(QueueNode::Assignment("a".into(), job(1)), EventKind::Created, &mut out);
    assert!(out.contains(&Action::ReadAssignment { worker: "a".into(), job: job(1) }));
    let timeouts = Timeouts { start_to_close_ms: 1_000, ..Timeouts::default() };
    scheduler.on_assignment_read("a", &job(1), AssignmentTerms { timeouts, ..found().terms });
    assert!(scheduler.next_timer().is_some());
    scheduler.on_event(QueueNode::Assignment("a".into(), job(1)), EventKind::Deleted, &mut out);
    assert_eq!(scheduler.next_timer(), None);
}

#[test]
fn strategy_chooses_the_worker() {
    let mut scheduler = scheduler(&[("a", 9), ("b", 9), ("c", 9)], 6);
    let workers = |out: Vec<Action>| -> String {
        let assigned = out.into_iter().filter_map(|action| match action {
            Action::Assign { worker, .. } => Some(worker),
            _ => None,
        });
        assigned.collect()
    };
    let mut out = Vec::new();
    scheduler.plan(Some(&RoundRobin::default()), &mut out);
    assert_eq!(workers(out), "abcabc");
}

#[test]
fn large_jobs_keep_their_order_after_cache_eviction() {
    let mut scheduler = scheduler(&[], 0);
    let large = Bytes::from(vec![0; READY_BYTES / 4]);
    for n in 1..=8 {
        scheduler.submit(n, |ready| ready.payload = large.clone());
    }
    scheduler.submit(9, |ready| {
        ready.head.options.priority = 1;
        ready.payload = large.clone();
    });
    scheduler.on_event(QueueNode::Worker("a".into()), EventKind::Created, &mut Vec::new());
    scheduler.on_worker_read("a", head(9), &mut Vec::new());
    let mut order = Vec::new();
    while order.len() < 9 {
        let out = scheduler.plan_with_fast_downloads();
        assert!(!out.is_empty(), "{order:?}");
        for action in out {
            match action {
                Action::Assign { ready, .. } => order.push(ready.job.sequence()),
                Action::Fetch(jobs) => {
                    for (job, generation) in jobs {
                        let mut item = ready(job.sequence() as u32, generation);
                        item.head.options.priority = i32::from(item.job == self::job(9));
                        item.payload = large.clone();
                        scheduler.on_job_read(&job, generation, Some(item));
                    }
                }
                other => panic!("{other:?}"),
            }
        }
    }
    assert_eq!(order, [9, 1, 2, 3, 4, 5, 6, 7, 8]);
}

/// Each job is read once to determine its rank, and at most once more to assign it.
#[test]
fn large_jobs_are_read_at_most_twice() {
    let large = Bytes::from(vec![0; 1_000_000]);
    let now = Instant::now();
    let count = 200;
    let mut backlog = Backlog::new(FETCH_WINDOW, READY_BYTES, 0);
    backlog.serve(&[AbilitySet::new(&[])].into(), &BTreeSet::new());
    for n in 1..=count {
        backlog.insert(job(n), None);
    }
    let mut reads = 0;
    for n in 1..=count {
        let mut fetches = backlog.next_reads(READY_BYTES);
        while !fetches.is_empty() {
            reads += fetches.len();
            assert!(fetches.len() * large.len() <= READY_BYTES, "{} at once", fetches.len());
            for (job, generation) in fetches {
                let item =
                    Ready { payload: large.clone(), ..ready(job.sequence() as u32, generation) };
                backlog.on_job_read(&job, generation, Some(item), now);
            }
            fetches = backlog.next_reads(READY_BYTES);
        }
        let first = take_next(&mut backlog, now).expect("the first job should be cached");
        assert_eq!(first.job, job(n));
        backlog.remove(&first.job);
    }
    assert!(reads <= 2 * count as usize, "{reads} reads of {count} jobs");
}
