//! Catches SIGTERM and SIGINT for a while, in this process but not in those that it forks.

#![allow(unsafe_code, reason = "no safe wrapper restores a signal's action or runs at a fork")]

use std::cell::Cell;
use std::sync::atomic::{AtomicI32, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, Once};

use nix::sys::signal::{
    SaFlags, SigAction, SigHandler, SigSet, SigmaskHow, Signal, kill, sigaction,
};
use nix::unistd::Pid;

use crate::internal::lock;
use crate::posix::signal_handler;

const SIGNALS: [Signal; 2] = [Signal::SIGTERM, Signal::SIGINT];

/// The number of signals that have been caught.
static COUNT: AtomicUsize = AtomicUsize::new(0);
/// The first signal since the actions were replaced, or 0 if there is none to forward.
static FIRST_SIGNAL: AtomicI32 = AtomicI32::new(0);
static CATCHERS: Mutex<Catchers> = Mutex::new(Catchers { count: 0, replaced: Vec::new() });

thread_local! {
    /// The signal mask of a thread that is forking.
    static MASK_BEFORE_FORK: Cell<Option<SigSet>> = const { Cell::new(None) };
}

struct Catchers {
    /// The number of [`StopSignals`].
    count: usize,
    /// The actions that the first of them has replaced.
    replaced: Vec<(Signal, SigAction)>,
}

impl Catchers {
    fn lock() -> MutexGuard<'static, Catchers> {
        lock(&CATCHERS)
    }

    fn restore_actions(&mut self) {
        for (signal, action) in self.replaced.drain(..) {
            // SAFETY: The process has had this action before.
            let _ = unsafe { sigaction(signal, &action) };
        }
    }
}

/// Catches SIGTERM and SIGINT. Their previous actions return when the last such value is dropped,
/// which suits a library better than Tokio's handlers, which stay for ever.
#[derive(Debug)]
pub struct StopSignals {
    earlier: usize,
    process: Pid,
}

impl StopSignals {
    /// Starts to catch the signals.
    pub fn catch() -> StopSignals {
        static FORK_HANDLERS: Once = Once::new();
        // SAFETY: The handlers live as long as this library, and never allocate, block or unwind.
        FORK_HANDLERS.call_once(|| unsafe {
            libc::pthread_atfork(Some(before_fork), Some(after_fork), Some(after_fork_in_child));
        });
        let earlier = COUNT.load(Ordering::Relaxed);
        let mut catchers = Catchers::lock();
        if catchers.count == 0 {
            FIRST_SIGNAL.store(0, Ordering::Relaxed);
            let action =
                SigAction::new(SigHandler::Handler(record), SaFlags::SA_RESTART, SigSet::empty());
            // SAFETY: The handler only changes atomics.
            let replace = |signal| Some((signal, unsafe { sigaction(signal, &action) }.ok()?));
            catchers.replaced.extend(SIGNALS.into_iter().filter_map(replace));
        }
        catchers.count += 1;
        StopSignals { earlier, process: Pid::this() }
    }

    /// Returns `true` if a signal has arrived since this value was created.
    pub fn has_arrived(&self) -> bool {
        self.count() > 0
    }

    /// Returns the number of signals that have arrived since this value was created.
    pub fn count(&self) -> usize {
        COUNT.load(Ordering::Relaxed).wrapping_sub(self.earlier)
    }

    /// Sends the first caught signal again if the application has its own handler for it. Does
    /// nothing while the signals are still caught.
    pub fn forward_first() {
        if Catchers::lock().count > 0 {
            return;
        }
        let number = FIRST_SIGNAL.swap(0, Ordering::Relaxed);
        if let Ok(signal) = Signal::try_from(number)
            && ![libc::SIG_DFL, libc::SIG_IGN].contains(&signal_handler(number))
        {
            // A process may always signal itself.
            let _ = kill(Pid::this(), signal);
        }
    }
}

impl Drop for StopSignals {
    fn drop(&mut self) {
        if self.process != Pid::this() {
            return;
        }
        let mut catchers = Catchers::lock();
        catchers.count -= 1;
        if catchers.count == 0 {
            catchers.restore_actions();
        }
    }
}

extern "C" fn record(signal: libc::c_int) {
    let _ = FIRST_SIGNAL.compare_exchange(0, signal, Ordering::Relaxed, Ordering::Relaxed);
    COUNT.fetch_add(1, Ordering::Relaxed);
}

/// Blocks the signals, so that the child cannot catch one before it has restored the actions.
extern "C" fn before_fork() {
    MASK_BEFORE_FORK.set(SigSet::from_iter(SIGNALS).thread_swap_mask(SigmaskHow::SIG_BLOCK).ok());
}

extern "C" fn after_fork() {
    if let Some(mask) = MASK_BEFORE_FORK.take() {
        let _ = mask.thread_set_mask();
    }
}

extern "C" fn after_fork_in_child() {
    // A thread that held the lock at the fork does not exist here, so waiting would never end.
    if let Ok(mut catchers) = CATCHERS.try_lock() {
        catchers.count = 0;
        catchers.restore_actions();
    }
    FIRST_SIGNAL.store(0, Ordering::Relaxed);
    after_fork();
}
