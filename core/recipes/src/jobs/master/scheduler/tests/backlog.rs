//! Tests of backlogs that are old or larger than the cache.

use super::*;

#[test]
fn later_jobs_do_not_keep_earlier_ones_out_of_the_cache() {
    let payload = Bytes::from(vec![0; READY_BYTES / 100]);
    let mut scheduler = scheduler(&[("a", 10)], 0);
    let mut batches = Vec::new();
    // Jobs arrive faster than they are assigned, so the cache is soon full.
    for round in 0..40 {
        scheduler.is_paused = true;
        for n in 20 * round..20 * (round + 1) {
            scheduler.submit(n, |ready| ready.payload = payload.clone());
        }
        scheduler.is_paused = false;
        let mut assigned = 0;
        while assigned < 10
            && let Some(ready) = take_next(&mut scheduler.backlog, scheduler.now)
        {
            scheduler.backlog.remove(&ready.job);
            assigned += 1;
        }
        batches.push(assigned);
    }
    assert_eq!(batches, [10; 40]);
}

#[test]
fn declined_job_is_promoted_although_the_master_keeps_reconnecting() {
    let mut scheduler = Scheduler::new(Instant::now());
    let mut order = Vec::new();
    let delay = Duration::from_millis(100);
    for _ in 0..2 {
        let mut scan = QueueSnapshot { backlog: listed(1..=40), ..QueueSnapshot::default() };
        scan.workers.insert("a".to_owned(), (1, head(10)));
        scheduler = Scheduler::from_scan(scan, &scheduler, scheduler.now, &mut Vec::new());
        let edit = |ready: &mut Ready| match ready.job.sequence() {
            1 => {
                ready.waited = Duration::from_secs(60);
                ready.due_in = delay;
            }
            _ => ready.head.options.priority = 9,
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

/// Lets the scheduler plan until it has assigned `count` jobs, and returns how often it had to
/// wait for reads. `edit` describes the jobs that it reads.
fn round_trips_to_assign(
    scheduler: &mut Scheduler,
    count: usize,
    edit: impl Fn(&mut Ready),
) -> usize {
    let mut assigned = 0;
    for round_trips in 0..=count {
        for action in scheduler.plan_with_fast_downloads() {
            match action {
                Action::Assign { .. } => assigned += 1,
                Action::Fetch(jobs) => {
                    for (job, generation) in jobs {
                        let mut item = ready(job.sequence() as u32, generation);
                        edit(&mut item);
                        scheduler.on_job_read(&job, generation, Some(item));
                    }
                }
                other => panic!("{other:?}"),
            }
        }
        if assigned >= count {
            return round_trips;
        }
    }
    panic!("only {assigned} of {count} jobs were assigned");
}

#[test]
fn due_jobs_are_read_together_although_later_jobs_fill_the_cache() {
    let mut scheduler = scheduler(&[("a", 200)], 0);
    let delay = Duration::from_secs(1);
    scheduler.add(1..=200, |ready| ready.due_in = delay);
    let large = Bytes::from(vec![0; READY_BYTES / 100]);
    scheduler.add(201..=400, |ready| ready.payload = large.clone());
    scheduler.wait(delay);
    assert_eq!(round_trips_to_assign(&mut scheduler, 200, |_| {}), 1);
}

#[test]
fn lane_with_busy_workers_leaves_room_for_other_lanes() {
    let mut scheduler = scheduler(&[("a", 200), ("b", 0)], 0);
    let needs = vec!["gpu".to_owned()];
    let busy = WorkerHead { abilities: needs.clone(), ..WorkerHead::default() };
    scheduler.on_worker_read("b", Some(busy), &mut Vec::new());
    let payload = Bytes::from(vec![0; READY_BYTES / 200]);
    let large = |ready: &mut Ready| ready.payload = payload.clone();
    scheduler.add(1..=300, |ready| {
        large(ready);
        ready.head.options.needs = needs.clone().into();
    });
    scheduler.add(301..=500, large);
    let round_trips = round_trips_to_assign(&mut scheduler, 200, large);
    assert!(round_trips <= 8, "{round_trips} round trips");
}

#[test]
fn payloads_are_read_ahead_in_the_order_of_turns() {
    let payload = Bytes::from(vec![0; READY_BYTES / 200]);
    for limit in [None, Some(super::limits::running("api", 1_000))] {
        let edit = |ready: &mut Ready| {
            ready.payload = payload.clone();
            ready.head.options.fairness_key = (ready.job.sequence() / 250).to_string();
            ready.limit.clone_from(&limit);
        };
        let mut scheduler = scheduler(&[("a", 1_000)], 0);
        scheduler.add(0..1_000, edit);
        let round_trips = round_trips_to_assign(&mut scheduler, 1_000, edit);
        assert!(round_trips <= 20, "{round_trips} round trips");
    }
}

#[test]
fn records_larger_than_the_cache_are_read() {
    let mut scheduler = scheduler(&[("a", 9)], 0);
    let huge = Bytes::from(vec![0; 2 * READY_BYTES]);
    let edit = |ready: &mut Ready| {
        if ready.job != job(1) {
            ready.payload = huge.clone();
        }
    };
    scheduler.add(1..=5, edit);
    assert_eq!(round_trips_to_assign(&mut scheduler, 5, edit), 4);
}
