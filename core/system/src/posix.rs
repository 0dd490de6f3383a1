//! The functions that use the same system call on Linux and macOS.

use std::mem::MaybeUninit;
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use nix::unistd::{User, getuid};
use rustix::process::Signal;

use crate::platform::{CONTINUOUS_CLOCK, INSTANT_CLOCK};

/// Returns the time on the clock behind [`std::time::Instant`]. Unlike an `Instant`, the value can
/// be sent to another process. The clock stops while the machine sleeps.
pub fn monotonic_time() -> Duration {
    read_clock(ClockId::from_raw(INSTANT_CLOCK))
}

/// Returns the time on a monotonic clock that keeps running while the machine sleeps.
pub fn continuous_time() -> Duration {
    read_clock(ClockId::from_raw(CONTINUOUS_CLOCK))
}

/// Returns the processor time that this process has used.
pub(crate) fn cpu_time() -> Duration {
    read_clock(ClockId::CLOCK_PROCESS_CPUTIME_ID)
}

fn read_clock(clock: ClockId) -> Duration {
    // The call only fails for a clock that does not exist.
    clock_gettime(clock).map_or(Duration::ZERO, Duration::from)
}

/// Returns the name of the user that runs this process, or the user ID if the name is unknown.
pub fn user_name() -> String {
    let id = getuid();
    User::from_uid(id).ok().flatten().map_or_else(|| id.to_string(), |user| user.name)
}

/// Returns `true` if this process ignores `signal`, as it ignores `SIGHUP` under nohup(1).
#[allow(unsafe_code, reason = "no safe wrapper reads a signal's action without replacing it")]
pub fn is_signal_ignored(signal: Signal) -> bool {
    let mut action = MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: Without a new action, the call only writes the current one to `action`. All zeros are
    // a valid value of the struct, so it is also initialised if the call fails.
    let action = unsafe {
        libc::sigaction(signal.as_raw(), std::ptr::null(), action.as_mut_ptr());
        action.assume_init()
    };
    action.sa_sigaction == libc::SIG_IGN
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_signal_is_recognised() {
        // Every Rust program ignores `SIGPIPE`, and no program can ignore `SIGKILL`.
        assert!(is_signal_ignored(Signal::PIPE));
        assert!(!is_signal_ignored(Signal::KILL));
    }
}

/// Returns the stack size of a pthread with default attributes in bytes, or 0 if it is unknown.
#[allow(unsafe_code, reason = "no safe wrapper reads the default attributes of a thread")]
pub fn default_stack_size() -> usize {
    let (mut attributes, mut size) = (MaybeUninit::uninit(), 0);
    // SAFETY: The attributes are only used after they have been initialised.
    unsafe {
        if libc::pthread_attr_init(attributes.as_mut_ptr()) == 0 {
            libc::pthread_attr_getstacksize(attributes.as_ptr(), &mut size);
            libc::pthread_attr_destroy(attributes.as_mut_ptr());
        }
    }
    size
}
