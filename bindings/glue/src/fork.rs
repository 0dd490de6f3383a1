//! Fork detection.
//!
//! A client can only be used in the process that created it. Two processes cannot share a session,
//! and the runtime's threads do not exist in a forked child.

use std::os::fd::{BorrowedFd, RawFd};
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, AtomicUsize, Ordering};

use rustix::fs::{Stat, fstat};
use rustix::process::getpid;

use crate::Error;
use crate::error::code;

/// The number of forks between the original process and this one.
static FORK_COUNT: AtomicU64 = AtomicU64::new(0);

/// A spin lock that stops a fork from overlapping with a call to [`without_forks`].
///
/// The value is the holder's process ID, or 0 if the lock is free. We cannot use a `Mutex` here. If
/// another thread held the mutex during a fork, the mutex would stay locked in the child.
static FORK_LOCK: AtomicI32 = AtomicI32::new(0);

/// Identifies the process that created an object.
///
/// Every client call checks that it is running in the owning process. To keep that check cheap, we
/// compare fork counts instead of process IDs. A `getpid` system call would cost more than many of
/// the client calls themselves.
#[derive(Debug, Clone)]
pub struct Owner(u64);

impl Owner {
    /// Returns the `Owner` that represents the current process.
    pub fn this_process() -> Owner {
        register_fork_handlers();
        Owner(FORK_COUNT.load(Ordering::Relaxed))
    }

    /// Returns `true` in the owning process, and `false` in any process forked from it.
    pub fn is_here(&self) -> bool {
        self.0 == FORK_COUNT.load(Ordering::Relaxed)
    }

    /// Returns a `FORKED` error if the current process was forked from the owner.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if self.is_here() {
            return Ok(());
        }
        Err(Error::new(
            code::FORKED,
            "this object was created before the process forked; create a new client in the child",
        ))
    }
}

/// The number of this process's [`ForkWarning`]s.
static STATE_WATCHES: AtomicUsize = AtomicUsize::new(0);

/// Stands for a state watch. The first fork during the life of any such value logs a warning,
/// because a child that only reads what the callback has stored never gets a `FORKED` error.
#[derive(Debug)]
pub struct ForkWarning(Owner);

impl ForkWarning {
    /// Counts a watch until the result is dropped.
    pub fn arm() -> ForkWarning {
        STATE_WATCHES.fetch_add(1, Ordering::Relaxed);
        ForkWarning(Owner::this_process())
    }
}

impl Drop for ForkWarning {
    fn drop(&mut self) {
        if self.0.is_here() {
            STATE_WATCHES.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// Runs `work`, and prevents other threads from forking until `work` returns.
///
/// Use this function for code that takes a global lock. If the process forked while that lock was
/// held, the child would wait for the lock forever.
pub(crate) fn without_forks<T>(work: impl FnOnce() -> T) -> T {
    /// Releases the fork lock on drop, even if `work` panics.
    struct Guard;
    impl Drop for Guard {
        fn drop(&mut self) {
            unlock_forks();
        }
    }
    register_fork_handlers();
    lock_forks();
    let _guard = Guard;
    work()
}

/// Examines a descriptor that a forked child may have closed or reused. Returns `None` if it is
/// closed.
pub(crate) fn descriptor_status(number: RawFd) -> Option<Stat> {
    // SAFETY: The descriptor is only passed to `fstat`, which changes nothing and fails if the
    // descriptor is closed.
    #[allow(unsafe_code, reason = "no safe wrapper examines a descriptor by its number")]
    fstat(unsafe { BorrowedFd::borrow_raw(number) }).ok()
}

/// Registers the `pthread_atfork` handlers. Only the first call has any effect.
fn register_fork_handlers() {
    static IS_REGISTERED: AtomicBool = AtomicBool::new(false);
    if IS_REGISTERED.load(Ordering::Acquire) {
        return;
    }
    lock_forks();
    if !IS_REGISTERED.load(Ordering::Acquire) {
        // SAFETY: The three handlers live as long as this library. They never unwind, and that of
        // the child only accesses atomics. The result is ignored because registration can only fail
        // when the process is out of memory.
        #[allow(unsafe_code, reason = "no safe wrapper provides a hook that runs before a fork")]
        unsafe {
            libc::pthread_atfork(
                Some(lock_forks),
                Some(after_fork_in_parent),
                Some(after_fork_in_child),
            );
        }
        IS_REGISTERED.store(true, Ordering::Release);
    }
    unlock_forks();
}

extern "C" fn lock_forks() {
    let process = getpid().as_raw_pid();
    // The lock's holder can be a thread of the parent process. This happens if the fork occurred
    // before the fork handlers were registered. We treat the lock as free in that case.
    while FORK_LOCK.swap(process, Ordering::Acquire) == process {
        std::thread::yield_now();
    }
}

fn unlock_forks() {
    FORK_LOCK.store(0, Ordering::Release);
}

/// The parent logs the warning, because the child has no thread that could deliver it.
extern "C" fn after_fork_in_parent() {
    static HAS_WARNED: AtomicBool = AtomicBool::new(false);
    unlock_forks();
    if STATE_WATCHES.load(Ordering::Relaxed) > 0
        && !HAS_WARNED.swap(true, Ordering::Relaxed)
        && let Ok(runtime) = crate::runtime::handle()
    {
        runtime.spawn(async {
            tracing::warn!(
                "the process has forked with a watch of data or children, which does not run in \
                 the child; if the child needs it, create a client and a watch after the fork"
            );
        });
    }
}

extern "C" fn after_fork_in_child() {
    FORK_COUNT.fetch_add(1, Ordering::Relaxed);
    STATE_WATCHES.store(0, Ordering::Relaxed);
    unlock_forks();
}
