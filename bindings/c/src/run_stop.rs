//! The requests and signals that stop the run of an election or a partitioner.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use pinfold_glue::StopSignals;
use pinfold_system::internal::lock;
use rustc_hash::FxHashMap;

/// How long further signals count as the first. A parent process may forward a signal that the
/// whole process group has received.
const SIGNAL_WINDOW: Duration = Duration::from_secs(1);

/// The number of runs with `stop_on_signals`.
static SIGNAL_RUNS: AtomicUsize = AtomicUsize::new(0);

/// The signals of a run with `stop_on_signals`.
struct Signals {
    catcher: Mutex<Option<StopSignals>>,
    first_seen_at: OnceLock<Instant>,
}

impl Signals {
    fn catch() -> Signals {
        SIGNAL_RUNS.fetch_add(1, Ordering::AcqRel);
        Signals { catcher: Mutex::new(Some(StopSignals::catch())), first_seen_at: OnceLock::new() }
    }

    /// Returns `true` if a signal has arrived. After the window, this restores the previous
    /// actions, so that another signal can end work that is stuck.
    fn poll(&self) -> bool {
        let mut catcher = lock(&self.catcher);
        if catcher.as_ref().is_some_and(StopSignals::has_arrived)
            && self.first_seen_at.get_or_init(Instant::now).elapsed() >= SIGNAL_WINDOW
        {
            *catcher = None;
        }
        self.first_seen_at.get().is_some()
    }

    /// Restores the previous actions. The application's handler may end the process, so it gets the
    /// signal only when the last run has ended.
    fn finish(&self) {
        *lock(&self.catcher) = None;
        if SIGNAL_RUNS.fetch_sub(1, Ordering::AcqRel) == 1 {
            StopSignals::forward_first();
        }
    }
}

/// The stop requests for one recipe of a client, by path. All runs of a path share one flag.
#[derive(Default)]
pub(crate) struct StopRequests(Mutex<FxHashMap<String, Arc<AtomicBool>>>);

impl StopRequests {
    /// Stops the current runs of `path`, or the next one if there is none.
    pub(crate) fn request(&self, path: String) {
        lock(&self.0).entry(path).or_default().store(true, Ordering::Relaxed);
    }

    /// Calls `run` with the reasons to stop it. The last run of `path` uses up the request.
    pub(crate) fn during_run<T>(
        &self,
        path: &str,
        stop_on_signals: bool,
        run: impl FnOnce(&Arc<Stop>) -> T,
    ) -> T {
        let signals = stop_on_signals.then(|| Arc::new(Signals::catch()));
        let is_requested = lock(&self.0).entry(path.to_owned()).or_default().clone();
        let stop = Arc::new(Stop { is_requested, signals: signals.clone() });
        let outcome = run(&stop);

        let mut requests = lock(&self.0);
        let is_last_run = Arc::strong_count(&stop.is_requested) == 2;
        if is_last_run {
            requests.remove(path);
        }
        drop(stop);
        drop(requests);

        if let Some(signals) = signals {
            signals.finish();
        }
        outcome
    }
}

/// The reasons for which a run stops.
pub(crate) struct Stop {
    is_requested: Arc<AtomicBool>,
    signals: Option<Arc<Signals>>,
}

impl Stop {
    /// Returns `true` if the run must stop. Call this regularly until the run has ended, because it
    /// also restores the signals' actions.
    pub(crate) fn is_due(&self) -> bool {
        self.signals.as_deref().is_some_and(Signals::poll)
            || self.is_requested.load(Ordering::Relaxed)
    }
}
