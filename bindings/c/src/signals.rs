//! Blocks signals in the library's threads, so that the application's signal handlers run on the
//! application's own threads.

use nix::sys::signal::{SigSet, SigmaskHow, Signal};

/// The signals that the library's threads do not block.
///
/// Most of these signals report a fault in the thread itself. If a thread blocked them, a fault
/// would kill the process without running a handler. `SIGPROF` stays unblocked because profilers
/// rely on it.
const UNBLOCKED: [Signal; 7] = [
    Signal::SIGBUS,
    Signal::SIGFPE,
    Signal::SIGILL,
    Signal::SIGPROF,
    Signal::SIGSEGV,
    Signal::SIGSYS,
    Signal::SIGTRAP,
];

/// A guard that changes which signals the current thread blocks. A thread or process that it starts
/// while the guard is alive inherits the signal mask.
pub(crate) struct BlockedSignals(Option<SigSet>);

impl BlockedSignals {
    /// Blocks every signal except those in `UNBLOCKED`.
    pub(crate) fn block() -> BlockedSignals {
        let mut signals = SigSet::all();
        for signal in UNBLOCKED {
            signals.remove(signal);
        }
        BlockedSignals(signals.thread_swap_mask(SigmaskHow::SIG_BLOCK).ok())
    }

    /// Blocks `signals`, and unblocks all others.
    pub(crate) fn only(signals: &SigSet) -> BlockedSignals {
        BlockedSignals(signals.thread_swap_mask(SigmaskHow::SIG_SETMASK).ok())
    }
}

impl Drop for BlockedSignals {
    fn drop(&mut self) {
        if let Some(previous) = &self.0 {
            // This call cannot fail, because it restores the thread's own previous signal mask.
            let _ = previous.thread_set_mask();
        }
    }
}
