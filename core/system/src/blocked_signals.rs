//! Blocks signals in the library's threads, so that the application's signal handlers run on the
//! application's own threads.

use std::io;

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
pub struct BlockedSignals(Option<SigSet>);

impl BlockedSignals {
    /// Blocks every signal except those in `UNBLOCKED`.
    pub fn block() -> BlockedSignals {
        let mut signals = SigSet::all();
        for signal in UNBLOCKED {
            signals.remove(signal);
        }
        BlockedSignals(signals.thread_swap_mask(SigmaskHow::SIG_BLOCK).ok())
    }

    /// Blocks `signals`, and unblocks all others.
    pub fn only(signals: &SigSet) -> BlockedSignals {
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

/// Starts a thread that leaves signals to the application's threads.
pub fn spawn_without_signals(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let _blocked = BlockedSignals::block();
    std::thread::Builder::new().name(name.to_owned()).spawn(work).map(drop)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn new_thread_blocks_all_signals_but_those_of_faults_and_profilers() {
        let before = SigSet::thread_get_mask().unwrap();
        let (sender, masks) = mpsc::channel();
        let report = move || sender.send(SigSet::thread_get_mask().unwrap()).unwrap();
        spawn_without_signals("test", report).unwrap();

        let mask = masks.recv().unwrap();
        assert!(mask.contains(Signal::SIGTERM) && mask.contains(Signal::SIGUSR1));
        assert!(!mask.contains(Signal::SIGSEGV) && !mask.contains(Signal::SIGPROF));
        assert!(SigSet::thread_get_mask().unwrap().iter().eq(before.iter()));
    }
}
