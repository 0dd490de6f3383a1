//! Measures how long the machine has been suspended. An `Instant` does not advance during that
//! time, but the session's timer on the server does.

/// A function that returns the total length of the machine's suspensions, in microseconds. Only the
/// difference between two results has a meaning, and it is never negative.
pub(super) type SleepClock = fn() -> i64;

/// The [`SleepClock`] of this machine.
#[cfg(unix)]
pub(super) fn total_sleep_us() -> i64 {
    use std::sync::atomic::{AtomicI64, Ordering};

    use pinfold_system::{continuous_time, monotonic_time};

    /// The smallest increase that counts as a suspension and not as an error of measurement.
    const RESOLUTION_US: i64 = 10_000;
    static TOTAL_US: AtomicI64 = AtomicI64::new(i64::MIN);

    // In this order, a delay between the two reads cannot look like a suspension.
    let with_sleep = continuous_time().as_micros() as i64;
    let without_sleep = monotonic_time().as_micros() as i64;
    let measured = with_sleep - without_sleep;
    let known = TOTAL_US.load(Ordering::Relaxed);
    if measured > known + RESOLUTION_US {
        TOTAL_US.fetch_max(measured, Ordering::Relaxed).max(measured)
    } else {
        known
    }
}

/// Returns 0, because suspensions are only measured on Unix.
#[cfg(not(unix))]
pub(super) fn total_sleep_us() -> i64 {
    0
}
