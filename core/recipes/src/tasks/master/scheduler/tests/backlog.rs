//! Tests of backlogs that are old or larger than the cache.

use super::*;

#[test]
fn later_tasks_do_not_keep_earlier_ones_out_of_the_cache() {
    let payload = Bytes::from(vec![0; READY_BYTES / 100]);
    let mut scheduler = scheduler(&[("a", 10)], 0);
    let mut batches = Vec::new();
    // Tasks arrive faster than they are assigned, so the cache is soon full.
    for round in 0..40 {
        scheduler.is_paused = true;
        for n in 20 * round..20 * (round + 1) {
            scheduler.submit(n, |ready| ready.payload = payload.clone());
        }
        scheduler.is_paused = false;
        let mut assigned = 0;
        for lane in scheduler.backlog.lanes_by_rank() {
            while assigned < 10
                && scheduler.backlog.front(&lane).is_some()
                && let Some(ready) = scheduler.backlog.take(&lane, 0)
            {
                scheduler.backlog.remove(&ready.task);
                assigned += 1;
            }
        }
        batches.push(assigned);
    }
    assert_eq!(batches, [10; 40]);
}

#[test]
fn declined_task_is_promoted_although_the_master_keeps_reconnecting() {
    let (mut scheduler, mut order) = (Scheduler::new(Instant::now()), Vec::new());
    let delay = Duration::from_millis(100);
    for _ in 0..2 {
        let mut scan = Scan { backlog: listed(1..=40), ..Scan::default() };
        scan.workers.insert("a".to_owned(), (1, head(10)));
        scheduler = Scheduler::from_scan(scan, &scheduler, scheduler.now, &mut Vec::new());
        let edit = |ready: &mut Ready| match ready.task.sequence() {
            1 => (ready.waited, ready.due_in) = (Duration::from_secs(60), delay),
            _ => ready.head.priority = 9,
        };
        scheduler.is_paused = true;
        scheduler.fetch_all(edit);
        scheduler.set_now(scheduler.now + delay);
        scheduler.tick(&mut Vec::new());
        scheduler.fetch_all(edit);
        scheduler.is_paused = false;
        order.extend(scheduler.assigned());
    }
    assert_eq!(order.iter().position(|n| *n == 1), Some(16));
}
