//! Runs tests side by side.

use std::num::NonZero;
use std::sync::Mutex;
use std::thread;

/// With more cores than this, the slowest tests determine the duration of a run.
const MAX_CORES: usize = 8;

/// Returns how many tests a suite runs at once if it takes `count` of them to occupy its share of a
/// core. Most tests spend their time waiting for timeouts and for other processes.
pub fn per_core(count: usize) -> usize {
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    count * cores.min(MAX_CORES)
}

/// Calls `task` for each item on up to `threads` threads. The calls start, and their results are
/// returned, in the order of the items.
pub fn map<T: Send, R: Send>(
    threads: usize,
    items: impl IntoIterator<Item = T>,
    task: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    let items = Vec::from_iter(items);
    let mut results: Vec<Option<R>> = items.iter().map(|_| None).collect();
    let queue = Mutex::new(items.into_iter().zip(&mut results));
    let next = || queue.lock().expect("no task runs under the lock").next();
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some((item, result)) = next() {
                    *result = Some(task(item));
                }
            });
        }
    });
    results.into_iter().map(|result| result.expect("every task has returned")).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    #[test]
    fn tasks_overlap_and_results_keep_their_order() {
        let barrier = Barrier::new(3);
        let results = super::map(3, 0..6, |number| {
            barrier.wait();
            number * 2
        });
        assert_eq!(results, [0, 2, 4, 6, 8, 10]);
    }
}
