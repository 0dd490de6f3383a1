//! Runs several sites at the same time. A site spends most of its time waiting for its servers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Instant;

use anyhow::{Result, bail};
use xtask::scenario::Interrupted;
use xtask::step;

use super::HOSTS;
use crate::cluster::network::Network;

/// Calls `test` for each of `items` on up to `jobs` threads, each in its own private network.
///
/// `test` returns its name and its result. Prints a line for each test, and fails if any test has
/// failed. Records `scenario` as skipped if network namespaces are unavailable.
pub(crate) fn run_in_parallel<T>(
    scenario: &str,
    items: impl Iterator<Item = T> + Send,
    jobs: usize,
    test: impl Fn(T, Arc<Network>) -> (String, Result<()>) + Sync,
) -> Result<()> {
    if !Network::is_available(&format!("the {scenario} scenario")) {
        return Ok(());
    }
    let jobs = jobs.min(items.size_hint().1.unwrap_or(jobs));
    let (items, failures) = (Mutex::new(items), Mutex::new(Vec::new()));
    let is_interrupted = AtomicBool::new(false);
    let next = || items.lock().expect("the lock is not poisoned").next();
    let job = || {
        // The threads and runtimes that a test creates inherit this thread's namespace.
        let network = Arc::new(Network::create(HOSTS)?);
        while let Some(item) = next() {
            let started = Instant::now();
            let (name, result) = test(item, network.clone());
            if result.as_ref().is_err_and(|error| error.is::<Interrupted>()) {
                is_interrupted.store(true, Ordering::Relaxed);
            }
            if is_interrupted.load(Ordering::Relaxed) {
                bail!(Interrupted);
            }
            let name = format!("{name} ({} s)", started.elapsed().as_secs());
            let mut failures = failures.lock().expect("the lock is not poisoned");
            step::record_result(&name, result, &mut failures);
        }
        Ok(())
    };
    let results: Vec<Result<()>> = thread::scope(|scope| {
        let threads: Vec<_> = (0..jobs).map(|_| scope.spawn(job)).collect();
        threads.into_iter().map(|thread| thread.join().expect("no job panics")).collect()
    });
    step::fail_if_any(&failures.into_inner().expect("the lock is not poisoned"))?;
    results.into_iter().collect()
}
