//! Tells a request to stop from a copy of its signal.
//!
//! A signal to a process group reaches a worker twice if its parent forwards signals, as `uv run`
//! and `npm run` do. The signal handler itself measures the time between the two, because a blocked
//! event loop or interpreter can report either of them seconds later.

#![allow(unsafe_code, reason = "no safe wrapper calls another signal handler")]

use std::ffi::{c_int, c_void};
use std::mem::transmute;
use std::sync::OnceLock;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use crate::posix::{monotonic_time, signal_action};

/// The time after a counted signal in which another one is a copy. `uv run` forwards SIGINT after
/// 200 ms.
pub const SIGNAL_COPY_WINDOW: Duration = Duration::from_millis(500);

/// The number of recorded signals, including copies.
static SIGNALS: AtomicUsize = AtomicUsize::new(0);
/// The number of recorded signals that were not copies.
static REQUESTS: AtomicUsize = AtomicUsize::new(0);
/// The end of the latest request's window, in milliseconds on the monotonic clock.
static WINDOW_END_MS: AtomicU64 = AtomicU64::new(0);
/// The action to which [`record_and_forward`] passes each signal.
static HOST_ACTIONS: [(c_int, OnceLock<libc::sigaction>); 2] =
    [(libc::SIGTERM, OnceLock::new()), (libc::SIGINT, OnceLock::new())];

type PlainHandler = extern "C" fn(c_int);
type DetailedHandler = extern "C" fn(c_int, *mut libc::siginfo_t, *mut c_void);

/// Counts a worker's requests to stop: each SIGTERM or SIGINT that is not a copy.
///
/// The signals must be caught by [`crate::StopSignals`] or by a *host*, such as Tokio, Python or
/// Node. A host calls [`StopRequests::observe_host`] once, and then [`StopRequests::on_signal`].
#[derive(Debug)]
pub struct StopRequests {
    earlier_signals: usize,
    earlier_requests: usize,
    /// The number of calls to [`StopRequests::on_signal`].
    reported_signals: usize,
    /// The sum of their results.
    reported_requests: usize,
}

impl StopRequests {
    /// Starts to count from zero.
    pub fn start() -> StopRequests {
        StopRequests {
            earlier_signals: SIGNALS.load(SeqCst),
            earlier_requests: REQUESTS.load(SeqCst),
            reported_signals: 0,
            reported_requests: 0,
        }
    }

    /// Wraps the signal handlers that the host has just installed, so that each signal is recorded
    /// when it arrives. The wrappers stay until the host changes the signals' actions.
    pub fn observe_host() {
        for (signal, host) in &HOST_ACTIONS {
            let mut action = signal_action(*signal);
            // Only one handler is ever wrapped, because a later one could call the wrapper in turn.
            if [libc::SIG_DFL, libc::SIG_IGN].contains(&action.sa_sigaction)
                || host.get_or_init(|| action).sa_sigaction != action.sa_sigaction
            {
                continue;
            }
            action.sa_sigaction = record_and_forward as DetailedHandler as libc::sighandler_t;
            action.sa_flags |= libc::SA_SIGINFO;
            // SAFETY: The wrapper reads the clock, changes atomics and calls the host's handler.
            unsafe { libc::sigaction(*signal, &action, std::ptr::null_mut()) };
        }
    }

    /// Handles a signal that the host reports, and returns the number of new requests. That is 0
    /// for a copy, and can exceed 1 if the host was blocked.
    pub fn on_signal(&mut self) -> usize {
        self.reported_signals += 1;
        // The application may have replaced the wrapper, or imitated a signal inside the host.
        if self.reported_signals > self.signals() {
            record_signal();
        }
        let count = self.count();
        count - std::mem::replace(&mut self.reported_requests, count)
    }

    /// Returns the number of requests so far.
    pub fn count(&self) -> usize {
        // The first signal always counts, even in the window of an earlier worker's request.
        let first = self.signals().min(1);
        first.max(REQUESTS.load(SeqCst) - self.earlier_requests)
    }

    /// Returns how long a copy can still arrive. The signals must stay caught for that time, or the
    /// copy would kill a process whose worker has stopped quickly.
    pub fn remaining_window(&self) -> Duration {
        if self.count() == 0 {
            return Duration::ZERO;
        }
        Duration::from_millis(WINDOW_END_MS.load(SeqCst)).saturating_sub(monotonic_time())
    }

    fn signals(&self) -> usize {
        SIGNALS.load(SeqCst) - self.earlier_signals
    }
}

/// Records that a signal has just arrived. This function is async-signal-safe.
pub(crate) fn record_signal() {
    let now = monotonic_time();
    let end_ms = WINDOW_END_MS.load(SeqCst);
    let next_end_ms = (now + SIGNAL_COPY_WINDOW).as_millis() as u64;
    if now >= Duration::from_millis(end_ms)
        && WINDOW_END_MS.compare_exchange(end_ms, next_end_ms, SeqCst, SeqCst).is_ok()
    {
        REQUESTS.fetch_add(1, SeqCst);
    }
    SIGNALS.fetch_add(1, SeqCst);
}

extern "C" fn record_and_forward(signal: c_int, info: *mut libc::siginfo_t, context: *mut c_void) {
    record_signal();
    let host = HOST_ACTIONS.iter().find(|(number, _)| *number == signal);
    let Some(host) = host.and_then(|(_, action)| action.get()) else { return };
    // SAFETY: The address was this signal's handler, and the flag gives its signature.
    unsafe {
        if host.sa_flags & libc::SA_SIGINFO == 0 {
            transmute::<usize, PlainHandler>(host.sa_sigaction)(signal);
        } else {
            transmute::<usize, DetailedHandler>(host.sa_sigaction)(signal, info, context);
        }
    }
}
