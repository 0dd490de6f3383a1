//! Tests of workers with many abilities.

use pinfold_system::internal::thread_cpu_time;

use super::*;
use crate::jobs::record::needs::{Needs, task_ability};

fn register(scheduler: &mut Scheduler, worker: &str, abilities: Vec<String>) {
    let head = WorkerHead { capacity: 1, abilities, ..WorkerHead::default() };
    scheduler.on_worker_read(worker, Some(head), &mut Vec::new());
}

/// Returns the processor time of each of `moves` changes of a worker whose `shards` each have a
/// waiting job.
fn costs_of_moves(shards: u32, task: &str, moves: u32) -> Vec<Duration> {
    let shard = |number: u64| format!("s{number}");
    let abilities = |count: u32| {
        let task = (!task.is_empty()).then(|| task_ability(task));
        (0..u64::from(count)).map(shard).chain(task).collect()
    };
    let mut scheduler = scheduler(&[("a", 1)], 0);
    scheduler.is_paused = true;
    register(&mut scheduler, "a", abilities(shards));
    for number in 0..shards {
        scheduler.on_event(QueueNode::Job(job(number)), EventKind::Created, &mut Vec::new());
    }
    scheduler.fetch_all(|ready| {
        ready.head.options.needs = Needs::new(task, &[shard(ready.job.sequence())]);
    });

    let cost = |number: u32| {
        let abilities = abilities(shards + number % 2);
        let start = thread_cpu_time();
        register(&mut scheduler, "a", abilities);
        scheduler.plan(Some(&LeastLoaded), &mut Vec::new());
        thread_cpu_time() - start
    };
    let costs = (1..=moves).map(cost).collect();
    assert_eq!(scheduler.backlog.open_lanes().count(), shards as usize);
    costs
}

/// A hundred times the shards cost about 50 times as much, or about 1,000 times if a match scans
/// the abilities. The limit is far from both, because the speed of a shared processor varies.
#[test]
fn cost_of_a_moving_shard_grows_in_proportion_to_the_shards() {
    for task in ["store", ""] {
        // One small move is too short to time reliably.
        let few = costs_of_moves(100, task, 100).into_iter().sum::<Duration>() / 100;
        let many = costs_of_moves(10_000, task, 3).into_iter().min().expect("three moves");
        assert!(many < 200 * few, "{few:?} with 100 shards of {task:?}, and {many:?} with 10,000");
    }
}

#[test]
fn strategy_sees_the_abilities_in_the_order_of_their_worker() {
    #[derive(Debug)]
    struct FirstAbility;

    impl Strategy for FirstAbility {
        fn choose(&self, _: &WaitingJob<'_>, workers: &[WorkerLoad<'_>]) -> Option<usize> {
            workers.iter().position(|worker| worker.abilities[0] == "x86")
        }
    }

    let mut scheduler = scheduler(&[("a", 1), ("b", 1), ("c", 1)], 0);
    for (worker, abilities) in [("a", ["gpu", "x86"]), ("b", ["x86", "gpu"]), ("c", ["x86", "ssd"])]
    {
        register(&mut scheduler, worker, abilities.map(str::to_owned).into());
    }
    scheduler.submit(1, |ready| ready.head.options.needs = Needs::new("", &["gpu".to_owned()]));
    let mut out = Vec::new();
    scheduler.plan(Some(&FirstAbility), &mut out);
    assert!(out.iter().any(|it| matches!(it, Action::Assign { worker, .. } if worker == "b")));
}
