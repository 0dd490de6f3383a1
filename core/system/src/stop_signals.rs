//! Catches SIGTERM and SIGINT for a while.
//!
//! If a leader forks, the child process restores the previous signal actions. If a worker forks,
//! the child ignores both signals unless the sender is its parent, the worker or the child itself.
//! A signal to the process group therefore does not shorten a job's grace period, and a handler can
//! still terminate its own child processes.

#![allow(unsafe_code, reason = "no safe wrapper restores a signal's action or runs at a fork")]

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::sync::atomic::{AtomicI32, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, Once};

use nix::sys::signal::{
    SaFlags, SigAction, SigHandler, SigSet, SigmaskHow, Signal, kill, raise, sigaction,
};
use nix::unistd::Pid;

use crate::internal::lock;
use crate::posix::{signal_action, signal_handler};
use crate::stop_requests::record_signal;

const SIGNALS: [Signal; 2] = [Signal::SIGTERM, Signal::SIGINT];

/// The number of signals that have been caught.
static COUNT: AtomicUsize = AtomicUsize::new(0);
/// The first signal since the actions were replaced, or 0 if there is none to forward.
static FIRST_SIGNAL: AtomicI32 = AtomicI32::new(0);
/// The process that has forked this one. Unlike `getppid`, it stays the same when that one exits.
static PARENT: AtomicI32 = AtomicI32::new(0);
/// The worker from which this process descends.
static WORKER: AtomicI32 = AtomicI32::new(0);
static CATCHERS: Mutex<Catchers> =
    Mutex::new(Catchers { roles: Vec::new(), replaced: Vec::new(), deferred: [None; 2] });

thread_local! {
    /// The signal mask of a thread that is forking.
    static MASK_BEFORE_FORK: Cell<Option<SigSet>> = const { Cell::new(None) };
}

/// The owner of a [`StopSignals`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Worker,
    Leader { thread: usize },
}

impl Role {
    fn leader_on_this_thread() -> Role {
        // SAFETY: The call has no preconditions. Unlike `thread::current`, it never allocates.
        Role::Leader { thread: unsafe { libc::pthread_self() } as usize }
    }
}

struct Catchers {
    /// The role of each [`StopSignals`].
    roles: Vec<Role>,
    /// The actions that the first of them has replaced.
    replaced: Vec<(Signal, SigAction)>,
    /// The action that [`obey_parent`] takes for each of [`SIGNALS`].
    deferred: [Option<SigAction>; 2],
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

    /// Makes a forked process take its current actions only if [`obey_parent`] accepts the sender.
    fn defer_actions(&mut self) {
        for (signal, deferred) in SIGNALS.into_iter().zip(&mut self.deferred) {
            let current = signal_handler(signal as c_int);
            if [libc::SIG_IGN, obey_parent as *const () as usize].contains(&current) {
                continue;
            }
            // The program's own handler may rely on interrupting a system call.
            let flags = if current == libc::SIG_DFL {
                SaFlags::SA_RESTART
            } else {
                SaFlags::from_bits_truncate(signal_action(signal as c_int).sa_flags)
                    & SaFlags::SA_RESTART
            };
            let handler = SigHandler::SigAction(obey_parent);
            let action = SigAction::new(handler, flags, SigSet::from_iter(SIGNALS));
            // SAFETY: The handler never blocks, and makes only async-signal-safe system calls.
            *deferred = unsafe { sigaction(signal, &action) }.ok();
        }
    }
}

/// Catches SIGTERM and SIGINT. Their previous actions return when the last such value is dropped,
/// which suits a library better than Tokio's handlers, which stay for ever.
#[derive(Debug)]
pub struct StopSignals {
    earlier: usize,
    process: Pid,
    role: Role,
}

/// Starts to catch the signals for an App's worker.
pub fn catch_worker_signals() -> StopSignals {
    StopSignals::catch_as(Role::Worker)
}

impl StopSignals {
    /// Starts to catch the signals for a leader that works on the calling thread.
    pub fn catch() -> StopSignals {
        StopSignals::catch_as(Role::leader_on_this_thread())
    }

    fn catch_as(role: Role) -> StopSignals {
        static FORK_HANDLERS: Once = Once::new();
        // SAFETY: The handlers live as long as this library, and never allocate, block or unwind.
        FORK_HANDLERS.call_once(|| unsafe {
            libc::pthread_atfork(Some(before_fork), Some(after_fork), Some(after_fork_in_child));
        });
        let earlier = COUNT.load(Ordering::Relaxed);
        let mut catchers = Catchers::lock();
        if catchers.roles.is_empty() {
            FIRST_SIGNAL.store(0, Ordering::Relaxed);
            let action =
                SigAction::new(SigHandler::Handler(record), SaFlags::SA_RESTART, SigSet::empty());
            // SAFETY: The handler only reads the clock and changes atomics.
            let replace = |signal| Some((signal, unsafe { sigaction(signal, &action) }.ok()?));
            catchers.replaced.extend(SIGNALS.into_iter().filter_map(replace));
        }
        catchers.roles.push(role);
        StopSignals { earlier, process: Pid::this(), role }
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
        if !Catchers::lock().roles.is_empty() {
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
        if let Some(index) = catchers.roles.iter().position(|role| *role == self.role) {
            catchers.roles.swap_remove(index);
        }
        if catchers.roles.is_empty() {
            catchers.restore_actions();
        }
    }
}

extern "C" fn record(signal: c_int) {
    let _ = FIRST_SIGNAL.compare_exchange(0, signal, Ordering::Relaxed, Ordering::Relaxed);
    COUNT.fetch_add(1, Ordering::Relaxed);
    record_signal();
}

/// Ignores a signal, unless the parent, the worker or this process itself has sent it.
extern "C" fn obey_parent(number: c_int, info: *mut libc::siginfo_t, _: *mut c_void) {
    // `signal` reinstalls a saved handler without this flag, which leaves the sender unknown.
    let has_info = signal_action(number).sa_flags & libc::SA_SIGINFO != 0;
    let senders =
        [PARENT.load(Ordering::Relaxed), WORKER.load(Ordering::Relaxed), Pid::this().as_raw()];
    // SAFETY: With that flag, the kernel passes valid details.
    if has_info && !senders.contains(&unsafe { (*info).si_pid() }) {
        return;
    }
    let Ok(deferred) = CATCHERS.try_lock().map(|catchers| catchers.deferred) else { return };
    let found = SIGNALS.into_iter().zip(deferred).find(|(signal, _)| *signal as c_int == number);
    if let Some((signal, Some(action))) = found {
        // SAFETY: The process has had this action before.
        let _ = unsafe { sigaction(signal, &action) };
        // The signal stays blocked until this handler returns.
        let _ = raise(signal);
    }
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
        let is_forked_by_worker = catchers.roles.contains(&Role::Worker)
            && !catchers.roles.contains(&Role::leader_on_this_thread());
        catchers.roles.clear();
        catchers.restore_actions();
        if is_forked_by_worker {
            WORKER.store(Pid::parent().as_raw(), Ordering::Relaxed);
            catchers.defer_actions();
        }
    }
    PARENT.store(Pid::parent().as_raw(), Ordering::Relaxed);
    FIRST_SIGNAL.store(0, Ordering::Relaxed);
    after_fork();
}
