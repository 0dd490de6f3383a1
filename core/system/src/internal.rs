//! Locking that ignores poisoning, for Pinfold's own crates. This module is not a stable API.
//!
//! Every critical section in Pinfold leaves its data consistent. A panic in one thread is
//! therefore no reason to fail the other users of a lock, which include destructors and calls from
//! other languages.

use std::sync::{LockResult, Mutex, MutexGuard, PoisonError};

/// Locks `mutex`, even if another thread panicked while holding it.
pub fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    ignore_poison(mutex.lock())
}

/// Returns the result of a lock or of a wait on a condition variable, even if the lock is poisoned.
pub fn ignore_poison<T>(result: LockResult<T>) -> T {
    result.unwrap_or_else(PoisonError::into_inner)
}
