//! Tests of paused and limited tasks.

use std::sync::Arc;

use super::*;
use crate::jobs::master::limiter::WriteKind;
use crate::jobs::model::offers::REPORT_DELAY;
use crate::jobs::record::key_limit::KeyLimit;
use crate::jobs::record::needs::Needs;
use crate::jobs::record::task_control::{TaskControl, TaskLimit};

const MINUTE: Duration = Duration::from_secs(60);

fn of(task: &str) -> impl Fn(&mut Ready) {
    |ready| {
        ready.head.options.needs = Needs::new(task, &[]);
        ready.head.options.timeouts.start_to_close_ms = 0;
    }
}

fn worker() -> WorkerHead {
    let abilities = vec!["hook()".to_owned(), "mail()".to_owned()];
    WorkerHead { capacity: 9, abilities, ..WorkerHead::default() }
}

fn scheduler_with_tasks() -> Scheduler {
    let mut scheduler = scheduler(&[("a", 9)], 0);
    scheduler.on_worker_read("a", Some(worker()), &mut Vec::new());
    scheduler
}

fn controls(is_paused: bool, limit: TaskLimit) -> Controls {
    [("hook".to_owned(), TaskControl::new(is_paused, limit))].into()
}

impl Scheduler {
    fn announce_change(&mut self) {
        self.on_event(QueueNode::Control("hook".into()), EventKind::Created, &mut Vec::new());
    }

    /// Changes the control of `hook`, and fetches the jobs that were evicted meanwhile.
    fn control(&mut self, is_paused: bool, limit: TaskLimit) {
        self.announce_change();
        assert_eq!(self.planned(), [Action::ReadControls]);
        self.on_controls_read(controls(is_paused, limit));
        self.is_paused = true;
        self.fetch_all(of("hook"));
        self.is_paused = false;
    }
}

#[test]
fn paused_task_leaves_the_lanes_and_the_workers_to_others() {
    let mut scheduler = scheduler_with_tasks();
    scheduler.control(true, TaskLimit::new());
    scheduler.add(1..=1_000, of("hook"));
    scheduler.add([1_001], of("mail"));
    assert_eq!(scheduler.step(), "1001a");
    assert_eq!(
        scheduler.backlog.open_lanes().count(),
        0,
        "paused jobs should cost nothing per pass"
    );
    scheduler.control(false, TaskLimit::new().max_running(2));
    assert_eq!(scheduler.step(), "1a 2a");
}

#[test]
fn task_is_held_until_its_latest_change_has_been_read() {
    let mut scheduler = scheduler_with_tasks();
    scheduler.announce_change();
    assert_eq!(scheduler.planned(), [Action::ReadControls]);
    scheduler.announce_change();
    scheduler.add([1], of("hook"));
    scheduler.on_controls_read(Controls::new());
    assert_eq!(scheduler.planned(), [Action::ReadControls]);
    scheduler.on_controls_read(Controls::new());
    assert_eq!(scheduler.step(), "1a");
}

#[test]
fn new_limit_counts_running_jobs_and_assignments_in_flight() {
    let mut scheduler = scheduler_with_tasks();
    scheduler.add([1], of("hook"));
    assert_eq!(scheduler.step(), "1a");
    scheduler.add([2], of("hook"));
    let (_, worker, in_flight) = scheduler.assignments().remove(0);
    scheduler.add(3..=5, of("hook"));
    scheduler.control(false, TaskLimit::new().max_running(2));
    assert_eq!(scheduler.step(), "");
    scheduler.on_assign_reply(&worker, in_flight, Some(AssignFailure::JobGone), &mut Vec::new());
    assert_eq!(scheduler.step(), "3a");
    scheduler.complete("a", 1);
    assert_eq!(scheduler.step(), "4a");
    // The handler of a cancelled job may still be running.
    scheduler.delete_assignment(3);
    assert_eq!(scheduler.step(), "");
    scheduler.wait(REPORT_DELAY);
    assert_eq!(scheduler.step(), "5a");
}

#[test]
fn job_obeys_its_own_limit_and_that_of_its_task() {
    let mut scheduler = scheduler_with_tasks();
    scheduler.control(false, TaskLimit::new().max_starts(2, MINUTE));
    for (jobs, key) in [(1..=2, "x"), (3..=3, "y"), (4..=4, "z")] {
        let key = key.to_owned();
        let max_starts = 1;
        let period_ms = 1_000;
        let limit = Arc::new(KeyLimit { key, max_running: 0, max_starts, period_ms });
        scheduler.add(jobs, |ready| {
            of("hook")(ready);
            ready.limit = Some(Arc::clone(&limit));
        });
    }
    let writes = |action| match action {
        Action::Assign { ready, windows, .. } => {
            let windows: Vec<_> =
                windows.into_iter().map(|write| (write.kind, write.record.key)).collect();
            Some((ready.job.sequence(), windows))
        }
        _ => None,
    };
    let create = WriteKind::Create;
    let set = WriteKind::Set;
    assert_eq!(
        scheduler.planned().into_iter().filter_map(writes).collect::<Vec<_>>(),
        [
            (1, vec![(create, "x".to_owned()), (create, "hook()".to_owned())]),
            (3, vec![(create, "y".to_owned()), (set, "hook()".to_owned())]),
        ]
    );
}
