//! Ends the detached sessions when the process exits.
//!
//! A session is detached if its client is closed while the work of a `run` is still running. The
//! exit ends that work, so its successor need not wait for the session to expire.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Instant;

use pinfold_system::internal::lock;
use rustix::io::Errno;
use rustix::process::{WaitId, WaitIdOptions, waitid};

use super::Inner;
use super::closing::HAND_OVER_TIMEOUT;
use crate::fork::without_forks;

/// The clients with a detached session. A forked process also finds its parent's clients here.
static DETACHED: Mutex<Vec<Weak<Inner>>> = Mutex::new(Vec::new());

/// Makes a normal exit of this process end the sessions that have outlived their clients.
///
/// Only a binding whose interpreter has stopped by then may call this function. In Kotlin, C and
/// C++, the work's thread keeps running during the exit.
pub fn end_detached_sessions_at_exit() {
    static IS_REGISTERED: AtomicBool = AtomicBool::new(false);
    if !IS_REGISTERED.swap(true, Ordering::Relaxed) {
        // SAFETY: The handler lives as long as this library, and never unwinds. If the registration
        // fails for lack of memory, the sessions expire instead.
        #[allow(unsafe_code, reason = "no safe wrapper registers an exit handler")]
        unsafe {
            libc::atexit(end_detached_sessions);
        }
    }
}

/// Records that the session of `client` is detached.
pub(super) fn register(client: &Arc<Inner>) {
    without_forks(|| {
        let mut detached = lock(&DETACHED);
        detached.retain(|other| other.strong_count() > 0);
        detached.push(Arc::downgrade(client));
    });
}

extern "C" fn end_detached_sessions() {
    let detached = without_forks(|| std::mem::take(&mut *lock(&DETACHED)));
    let clients = detached.iter().filter_map(Weak::upgrade);
    let clients: Vec<Arc<Inner>> = clients.filter(|client| client.owner.is_here()).collect();
    // A program that the work has started survives the exit. Only the session's timeout then keeps
    // the successor away from it.
    if clients.is_empty() || has_child_process() {
        return;
    }

    for client in &clients {
        client.process_exit.notify_one();
    }
    let deadline = Instant::now() + HAND_OVER_TIMEOUT;
    for client in &clients {
        client.session_end.wait_filled(Some(deadline.saturating_duration_since(Instant::now())));
    }
}

fn has_child_process() -> bool {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    !matches!(waitid(WaitId::All, options), Err(Errno::CHILD))
}
