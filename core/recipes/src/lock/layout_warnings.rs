//! Warns of a lock option that does not work with the other clients of its path.

use std::sync::atomic::{AtomicBool, Ordering};

use pinfold_client::Client;

/// Whether the warning has been logged for a session.
#[derive(Default)]
struct Reported(AtomicBool);

/// Logs that `remove_when_empty` breaks kazoo's locks. The option is meant for many short-lived
/// paths, so a session logs only the first.
pub(super) fn warn_of_removal_under_kazoo(client: &Client, path: &str) {
    if !client.session_local::<Reported>().0.swap(true, Ordering::Relaxed) {
        tracing::warn!(
            path,
            "remove_when_empty (removeWhenEmpty) deletes a znode that a kazoo lock creates only \
             once, so kazoo then fails with NoNodeError; turn it off while kazoo shares this path"
        );
    }
}
