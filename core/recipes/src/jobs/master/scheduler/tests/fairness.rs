//! Tests of the turns that fairness keys take.

use std::sync::Arc;

use super::limits::running;
use super::*;
use crate::jobs::record::key_limit::KeyLimit;
use crate::jobs::record::needs::Needs;
use crate::jobs::record::{Cause, LastFailure};

/// A scheduler whose only worker runs the tasks `f` and `g`, and the key of each of its jobs.
struct Shop {
    scheduler: Scheduler,
    keys: Vec<char>,
    limit: Option<Arc<KeyLimit>>,
}

impl Shop {
    fn new(capacity: u32) -> Shop {
        let mut scheduler = scheduler(&[("w", capacity)], 0);
        let abilities = vec!["f()".to_owned(), "g()".to_owned()];
        let head = WorkerHead { capacity, abilities, ..WorkerHead::default() };
        scheduler.on_worker_read("w", Some(head), &mut Vec::new());
        Shop { scheduler, keys: Vec::new(), limit: None }
    }

    /// Submits one job for each of `keys`, in which `-` stands for none.
    fn submit(&mut self, task: &str, keys: &str) {
        self.submit_with(task, keys, |_| {});
    }

    fn submit_with(&mut self, task: &str, keys: &str, edit: impl Fn(&mut JobHead)) {
        self.scheduler.is_paused = true;
        for key in keys.chars() {
            self.scheduler.submit(self.keys.len() as u32, |ready| {
                ready.head.options.needs = Needs::new(task, &[]);
                ready.head.options.fairness_key = key.to_string().replace('-', "");
                ready.head.options.key_limit.clone_from(&self.limit);
                ready.limit.clone_from(&self.limit);
                edit(&mut ready.head);
            });
            self.keys.push(key);
        }
        self.scheduler.is_paused = false;
    }

    /// Runs at least `count` jobs, and returns their keys in the order of their assignments.
    fn run(&mut self, count: usize) -> String {
        let mut keys = String::new();
        let out = &mut Vec::new();
        while keys.len() < count {
            let assignments = self.scheduler.assignments();
            assert!(!assignments.is_empty(), "a slot stays idle after {keys}");
            for (number, worker, ready) in assignments {
                let job = ready.job.clone();
                self.scheduler.on_assign_reply(&worker, ready, None, out);
                let assignment = QueueNode::Assignment(worker, job.clone());
                self.scheduler.on_event(QueueNode::Result(job), EventKind::Created, out);
                self.scheduler.on_event(assignment, EventKind::Deleted, out);
                keys.push(self.keys[number as usize]);
            }
        }
        keys
    }
}

#[test]
fn keys_take_turns_with_each_other_and_with_the_jobs_without_one() {
    for capacity in [1, 9] {
        let mut shop = Shop::new(capacity);
        shop.submit("f", "---aaaabb");
        assert_eq!(shop.run(9), "-ab-ab-aa", "with {capacity} slots");
    }
}

#[test]
fn keys_take_turns_across_tasks() {
    let mut shop = Shop::new(1);
    shop.submit("f", "aaabbb");
    shop.submit("g", "ccc");
    assert_eq!(shop.run(9), "abcabcabc");
}

#[test]
fn new_key_waits_for_one_round_and_gets_no_credit_for_the_past() {
    for (capacity, limit) in [(1, None), (9, Some(running("api", 1)))] {
        let mut shop = Shop { limit, ..Shop::new(capacity) };
        shop.submit("f", "aaaaaaaa");
        assert_eq!(shop.run(4), "aaaa");
        shop.submit("f", "bbb");
        assert_eq!(shop.run(7), "abababa");
    }
}

#[test]
fn jobs_of_other_workers_do_not_use_the_turn_of_jobs_without_a_key() {
    let mut shop = Shop::new(1);
    let head =
        WorkerHead { capacity: 1, abilities: vec!["h()".to_owned()], ..WorkerHead::default() };
    shop.scheduler.on_event(QueueNode::Worker("x".to_owned()), EventKind::Created, &mut Vec::new());
    shop.scheduler.on_worker_read("x", Some(head), &mut Vec::new());
    shop.submit("f", "aaa---");
    shop.submit("h", "------");
    assert_eq!(shop.run(8).matches('a').count(), 2);
}

#[test]
fn lanes_take_turns_under_a_shared_limit() {
    let mut shop = Shop { limit: Some(running("api", 1)), ..Shop::new(9) };
    shop.submit("f", "aaa---");
    shop.submit("g", "bbb");
    assert_eq!(shop.run(9), "a-ba-ba-b");
}

#[test]
fn retry_under_a_shared_limit_gives_no_credit_to_a_new_key() {
    let mut shop = Shop { limit: Some(running("api", 1)), ..Shop::new(9) };
    shop.submit("f", "aaaaaaaaa");
    shop.run(6);
    shop.submit_with("f", "r", |head| head.history.failed_on = vec!["gone".to_owned()]);
    shop.submit("f", "bbb");
    assert_eq!(shop.run(7), "arbabab");
}

#[test]
fn cancelled_jobs_use_no_turns() {
    for limit in [None, Some(running("api", 1))] {
        for cancelled in [[6, 7, 8], [8, 7, 6], [7, 8, 9], [9, 10, 11]] {
            let mut shop = Shop { limit: limit.clone(), ..Shop::new(1) };
            shop.submit("f", "aaaaaabbbbbb");
            for number in &cancelled {
                shop.scheduler.backlog.remove(&job(*number));
            }
            shop.submit("f", "b");
            assert_eq!(shop.run(10), "ababababaa", "without {cancelled:?}");
        }
    }
}

#[test]
fn key_that_has_waited_for_its_limit_does_not_shut_out_the_others() {
    let mut shop = Shop { limit: Some(running("a", 1)), ..Shop::new(1) };
    shop.submit("f", "aaaaaa");
    shop.limit = None;
    shop.submit("f", "bbbbbbbbb");
    shop.scheduler.limiter.set_lingering("w", &["a".to_owned()]);
    assert_eq!(shop.run(6), "bbbbbb");
    shop.scheduler.limiter.set_lingering("w", &[]);
    assert_eq!(shop.run(6), "ababab");
}

#[test]
fn urgent_jobs_do_not_use_the_turn_of_a_lower_priority() {
    let mut shop = Shop::new(1);
    shop.submit("f", "bbb---");
    let pairs = (0..4).map(|_| {
        shop.submit_with("f", "u", |head| head.options.priority = 1);
        shop.run(2)
    });
    assert_eq!(pairs.collect::<String>(), "ubu-ubu-");
}

#[test]
fn returned_job_does_not_wait_behind_the_backlog_of_its_key() {
    let mut shop = Shop::new(1);
    shop.submit("f", "aaa");
    assert_eq!(shop.scheduler.step(), "0w");
    let assignment = QueueNode::Assignment("w".to_owned(), job(0));
    shop.scheduler.on_event(assignment, EventKind::Deleted, &mut Vec::new());
    shop.scheduler.add([0], |ready| {
        ready.head.options.needs = Needs::new("f", &[]);
        ready.head.options.fairness_key = "a".to_owned();
    });
    assert_eq!(shop.scheduler.step(), "0w");
}

#[test]
fn retried_dead_letters_take_turns() {
    let mut shop = Shop::new(1);
    let last = LastFailure { cause: Cause::Failed, reason: String::new(), trace: String::new() };
    shop.submit_with("f", "aaa", |head| {
        head.scheduling.assignments = 1;
        head.history.last_failure = Some(last.clone());
    });
    shop.submit("f", "bb");
    assert_eq!(shop.run(5), "ababa");
}

/// Returns a shop in which jobs 0 to 3 of `f` and job 4 of `g` share a limit, beside four jobs
/// with a fairness key.
fn shop_with_shared_limit(max_running: u32) -> Shop {
    let mut shop = Shop::new(1);
    shop.limit = Some(running("account", max_running));
    shop.submit("f", "----");
    shop.submit("g", "-");
    shop.keys = "01234".chars().collect();
    shop.limit = None;
    shop.submit("f", "aaaa");
    shop
}

#[test]
fn jobs_that_share_a_limit_of_one_start_by_age_beside_fair_jobs() {
    assert_eq!(shop_with_shared_limit(1).run(9), "01a23a4aa");
}

#[test]
fn tasks_that_share_a_wider_limit_keep_their_turns() {
    assert_eq!(shop_with_shared_limit(2).run(9), "04a1a2a3a");
}

#[test]
fn evicted_predecessor_is_read_although_it_is_not_next_in_its_lane() {
    let mut scheduler = Shop::new(1).scheduler;
    let payload = Bytes::from(vec![0; READY_BYTES / 20]);
    let describe = |ready: &mut Ready| {
        let number = ready.job.sequence();
        ready.payload = payload.clone();
        ready.head.options.needs = Needs::new(if number == 101 { "g" } else { "f" }, &[]);
        match number {
            100 | 101 => ready.limit = Some(running("account", 1)),
            102.. => ready.head.options.fairness_key = "a".to_owned(),
            _ => {}
        }
    };
    scheduler.add(0..110, describe);

    let mut order = Vec::new();
    while order.len() < 8 {
        for action in scheduler.planned() {
            match action {
                Action::Assign { ready, .. } => {
                    let number = ready.job.sequence() as u32;
                    scheduler.on_assign_reply("w", ready, None, &mut Vec::new());
                    scheduler.complete("w", number);
                    order.push(number);
                }
                Action::Fetch(jobs) => {
                    for (job, generation) in jobs {
                        let mut record = ready(job.sequence() as u32, generation);
                        describe(&mut record);
                        scheduler.on_job_read(&job, generation, Some(record));
                    }
                }
                other => panic!("{other:?}"),
            }
        }
    }
    order.retain(|number| matches!(number, 100 | 101));
    assert_eq!(order, [100, 101]);
}
