//! Runs a range of seeds in parallel on all cores.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::run::{Report, RunConfig, Violation, run};

/// Runs the simulation once for each seed. With a planted bug, it stops at the first violation.
///
/// `on_progress` is called about twice per second with the number of completed seeds.
///
/// # Errors
///
/// Returns the violation of each seed that has failed, in the order of the seeds.
pub fn run_range(
    config: &RunConfig,
    seeds: Range<u64>,
    mut on_progress: impl FnMut(u64),
) -> Result<Report, Vec<Violation>> {
    let (next, done) = (AtomicU64::new(seeds.start), AtomicU64::new(0));
    let should_stop = AtomicBool::new(false);
    let total = Mutex::new(Report::default());
    let violations = Mutex::new(Vec::new());
    let work = || {
        while !should_stop.load(Ordering::Relaxed) {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return;
            }
            match run(&RunConfig { seed, ..config.clone() }) {
                Ok(report) => total.lock().unwrap_or_else(PoisonError::into_inner).add(&report),
                Err(violation) => {
                    should_stop.store(config.bug.is_some(), Ordering::Relaxed);
                    violations.lock().unwrap_or_else(PoisonError::into_inner).push(violation);
                }
            }
            done.fetch_add(1, Ordering::Relaxed);
        }
    };
    let threads = thread::available_parallelism().map_or(2, |count| count.get());
    thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        let mut last_reported = Instant::now();
        while !workers.iter().all(|worker| worker.is_finished()) {
            thread::sleep(Duration::from_millis(20));
            if last_reported.elapsed() >= Duration::from_millis(500) {
                last_reported = Instant::now();
                on_progress(done.load(Ordering::Relaxed));
            }
        }
    });

    let mut violations = violations.into_inner().unwrap_or_else(PoisonError::into_inner);
    if violations.is_empty() {
        return Ok(total.into_inner().unwrap_or_else(PoisonError::into_inner));
    }
    violations.sort_by_key(|violation| violation.seed);
    Err(violations)
}
