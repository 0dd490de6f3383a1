use bytes::Bytes;

use super::*;
use crate::tasks::master::backlog::{AbilitySets, Ready};
use crate::tasks::record::{TaskHead, WorkerHead};

/// A scout whose reads complete at once. Each standby has one worker, named like its mailbox.
struct PlannedQueue {
    planner: HintPlanner,
    backlog: Backlog,
    policy: ClaimPolicy,
    paused: BTreeSet<String>,
    heads: BTreeMap<TaskId, TaskHead>,
    now: Instant,
}

fn id(number: u64) -> TaskId {
    TaskId::parse(&format!("t-{number:010}")).expect("valid task ID")
}

fn want(worker: &str, count: usize) -> Want {
    Want { worker: worker.to_owned(), count, ..Want::default() }
}

fn gpu() -> Vec<String> {
    vec!["gpu".to_owned()]
}

impl PlannedQueue {
    fn new(heads: impl IntoIterator<Item = TaskHead>) -> PlannedQueue {
        let heads: BTreeMap<_, _> = (0..).map(id).zip(heads).collect();
        let mut backlog = Backlog::new(64, 4 << 20, 0);
        backlog.serve(&AbilitySets::from([Vec::new(), gpu()]));
        heads.keys().for_each(|task| backlog.insert(task.clone(), None));
        let (planner, policy) = (HintPlanner::default(), ClaimPolicy::new());
        let (paused, now) = (BTreeSet::new(), Instant::now());
        PlannedQueue { planner, backlog, policy, paused, heads, now }
    }

    fn plain(tasks: usize) -> PlannedQueue {
        PlannedQueue::new(vec![TaskHead::default(); tasks])
    }

    fn ask(&mut self, want: Want) {
        let failing = want.standing != Standing::Healthy;
        let head = WorkerHead { abilities: want.abilities.clone(), failing, ..Default::default() };
        self.policy.on_peer_read(&want.worker, Some(head));
        self.post(&want.worker.clone(), MailboxHead { wants: vec![want], hints: Vec::new() });
    }

    fn post(&mut self, mailbox: &str, head: MailboxHead) {
        self.planner.on_mailbox_read(mailbox, 1, head, &mut self.backlog, self.now);
    }

    /// Returns the answers of one pass, in the form `a: 0 1, b: 2`.
    fn plan(&mut self) -> String {
        self.backlog.tick(self.now);
        for (task, generation) in self.backlog.next_reads(usize::MAX) {
            let ready = Ready {
                task: task.clone(),
                generation,
                head: Box::new(self.heads[&task].clone()),
                limit: None,
                payload: Bytes::new(),
                version: 0,
                due_time: None,
                due_in: Duration::ZERO,
                age: Duration::ZERO,
                waited: Duration::ZERO,
            };
            self.backlog.on_task_read(&task, generation, Some(ready), self.now);
        }
        let answers =
            self.planner.plan(&mut self.backlog, &mut self.policy, &self.paused, self.now);
        let describe = |answer: &HintAnswer| {
            let tasks: Vec<_> =
                answer.tasks.iter().map(|task| task.sequence().to_string()).collect();
            format!("{}: {}", answer.mailbox, tasks.join(" "))
        };
        answers.iter().map(describe).collect::<Vec<_>>().join(", ")
    }
}

#[test]
fn standbys_receive_distinct_tasks_by_priority_in_the_order_of_asking() {
    let head = |priority| TaskHead { priority, ..TaskHead::default() };
    let mut queue = PlannedQueue::new([0, 0, 5, 0].map(head));
    [want("b", 2), want("a", 8), want("c", 1)].into_iter().for_each(|want| queue.ask(want));
    assert_eq!(queue.plan(), "b: 2 0, a: 1 3");
    assert_eq!(queue.plan(), "");
    assert!(queue.planner.is_asked());
}

#[test]
fn incapable_paused_and_draining_workers_are_passed_over() {
    let mut queue = PlannedQueue::new([TaskHead { needs: gpu(), ..TaskHead::default() }]);
    queue.ask(want("plain", 1));
    for (worker, count) in [("paused", 1), ("draining", 0), ("able", 1)] {
        queue.ask(Want { abilities: gpu(), ..want(worker, count) });
    }
    queue.paused.insert("paused".to_owned());
    assert_eq!(queue.plan(), "able: 0");
}

#[test]
fn an_unclaimed_task_is_hinted_to_ever_more_standbys() {
    let mut queue = PlannedQueue::plain(1);
    (0..100).for_each(|number| queue.ask(want(&format!("w{number}"), 1)));
    for (standbys, reserved_ms) in [(1, 250), (8, 500), (64, 1_000), (27, 2_000)] {
        assert_eq!(queue.plan().matches(": 0").count(), standbys);
        queue.now += Duration::from_millis(reserved_ms - 1);
        assert_eq!(queue.plan(), "");
        queue.now += Duration::from_millis(1);
    }
}

#[test]
fn a_standby_that_withdraws_or_leaves_loses_its_tasks_at_once() {
    let mut queue = PlannedQueue::plain(1);
    ["a", "b", "c", "d"].into_iter().for_each(|worker| queue.ask(want(worker, 1)));
    assert_eq!(queue.plan(), "a: 0");
    // The scout also reads its own answer.
    queue.post("a", MailboxHead { wants: Vec::new(), hints: vec![id(0).to_string()] });
    assert_eq!(queue.plan(), "");
    queue.post("a", MailboxHead::default());
    assert_eq!(queue.plan(), "b: 0");
    queue.planner.on_mailbox_deleted("b", &mut queue.backlog, queue.now);
    assert_eq!(queue.plan(), "c: 0");
}

#[test]
fn a_retry_goes_to_a_worker_that_has_not_failed_it() {
    let failed_on = vec!["a".to_owned()];
    let mut queue = PlannedQueue::new([TaskHead { failed_on, ..TaskHead::default() }]);
    queue.ask(want("a", 1));
    queue.policy.on_peer_read("busy", Some(WorkerHead::default()));
    assert_eq!(queue.plan(), "");
    assert!(queue.policy.take_timer().is_some());
    queue.now += Duration::from_secs(5);
    assert_eq!(queue.plan(), "a: 0");
}

#[test]
fn a_failing_worker_receives_one_probe_unless_no_other_worker_is_capable() {
    let mut queue = PlannedQueue::plain(4);
    queue.ask(Want { standing: Standing::Throttled, ..want("throttled", 2) });
    queue.ask(Want { standing: Standing::Probing, ..want("probing", 2) });
    queue.ask(want("healthy", 1));
    assert_eq!(queue.plan(), "probing: 0, healthy: 1");
    queue.policy.on_peer_left("healthy");
    assert_eq!(queue.plan(), "throttled: 2 3");
}

#[test]
fn suspects_are_hinted_alone_and_alternate_with_ordinary_tasks() {
    let head = |apart| TaskHead { apart, ..TaskHead::default() };
    let mut queue = PlannedQueue::new([1, 1, 0, 0].map(head));
    for expected in ["a: 0", "a: 2 3", "a: 1"] {
        queue.ask(want("a", 8));
        assert_eq!(queue.plan(), expected);
    }
}
