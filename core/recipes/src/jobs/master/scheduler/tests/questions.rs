//! Tests of a master without a strategy, which asks the application to choose each worker.

use super::*;

/// A list of pairs. Each pair holds a job number and one or more worker IDs, joined into one
/// string.
type Pairs = Vec<(u64, String)>;

impl Scheduler {
    /// Runs the scheduler's planning step without a strategy. Returns the new questions and the new
    /// assignments. Each question lists its eligible workers.
    fn plan_questions(&mut self) -> (Pairs, Pairs) {
        let mut out = Vec::new();
        let mut asked = Vec::new();
        let mut assigned = Vec::new();
        self.plan(None, &mut out);
        for action in out {
            match action {
                Action::Emit(MasterEvent::Asked(question)) => {
                    let free = question.workers.iter().map(|item| item.worker.as_str());
                    asked.push((question.job.sequence(), free.collect()));
                }
                Action::Assign { worker, ready, .. } => {
                    assigned.push((ready.job.sequence(), worker))
                }
                other => panic!("{other:?}"),
            }
        }
        (asked, assigned)
    }
}

#[test]
fn without_strategy_application_is_asked_one_job_at_a_time() {
    let mut scheduler = scheduler(&[("a", 1), ("b", 9)], 2);
    let pair = |n, free: &str| vec![(n, free.to_owned())];
    assert_eq!(scheduler.plan_questions(), (pair(1, "ab"), vec![]));
    assert_eq!(scheduler.plan_questions(), (vec![], vec![]), "the question should not be repeated");
    scheduler.on_answer(&job(2), Some("a".into()));
    assert_eq!(
        scheduler.plan_questions(),
        (vec![], vec![]),
        "an unsolicited answer should be ignored"
    );
    scheduler.on_answer(&job(1), Some("a".into()));
    assert_eq!(scheduler.plan_questions(), (pair(2, "b"), pair(1, "a")));
}

#[test]
fn stale_answer_causes_a_new_question() {
    let mut scheduler = scheduler(&[("a", 9), ("b", 9)], 1);
    let pair = |n, free: &str| vec![(n, free.to_owned())];
    assert_eq!(scheduler.plan_questions().0, pair(1, "ab"));
    scheduler.on_event(QueueNode::Worker("a".into()), EventKind::Deleted, &mut Vec::new());
    scheduler.on_answer(&job(1), Some("a".into()));
    assert_eq!(scheduler.plan_questions(), (pair(1, "b"), vec![]));
    // Deleting the job also discards its question.
    scheduler.on_event(QueueNode::Job(job(1)), EventKind::Deleted, &mut Vec::new());
    scheduler.on_answer(&job(1), Some("b".into()));
    assert_eq!(scheduler.plan_questions(), (vec![], vec![]));
    assert_eq!(format!("{:?}", scheduler.requests), format!("{:?}", AssignmentRequests::default()));
}

#[test]
fn declined_job_waits_until_workers_change() {
    for answer in [None, Some("unknown worker".to_owned())] {
        let mut scheduler = scheduler(&[("a", 9)], 1);
        assert_eq!(scheduler.plan_questions().0.len(), 1);
        scheduler.on_answer(&job(1), answer);
        assert_eq!(scheduler.plan_questions(), (vec![], vec![]));
        scheduler.on_worker_read("a", head(8), &mut Vec::new());
        assert_eq!(scheduler.plan_questions().0.len(), 1);
    }
}
