//! Warns of locks and elections that do not work with the other clients of their path.

use std::collections::HashSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use pinfold_client::Client;
use pinfold_system::internal::lock;

use crate::lock::naming::{self, Naming};

/// The number of paths after which a session logs no more, which bounds its memory.
const MAX_REPORTED_PATHS: usize = 1_000;

/// Each known scheme, and the recipe that shares a path with it.
const REMEDIES: [(Naming, &str); 5] = [
    (naming::KAZOO, "the layout kazoo"),
    (naming::CURATOR_MUTEX, "the layout curator (curator_selector in an election)"),
    (naming::CURATOR_LATCH, "an election with the layout curator_latch"),
    (naming::LOCK, "a lock with the layout pinfold"),
    (naming::ELECTION, "an election with the layout pinfold"),
];

/// The warnings that have been logged for a session, which are not repeated.
#[derive(Default)]
struct Reported {
    paths: Mutex<HashSet<String>>,
    removal: AtomicBool,
}

/// Logs once for `path` if its children `names` include a contender that `own` ignores.
pub(super) fn warn_of_foreign_contenders(
    client: &Client,
    path: &str,
    own: Naming,
    names: &[String],
) {
    let foreign = names.iter().filter(|name| !own.matches(name)).find_map(|name| {
        let (_, remedy) = REMEDIES.iter().find(|(naming, _)| naming.matches(name))?;
        Some((name, remedy))
    });
    let Some((contender, remedy)) = foreign else { return };
    let reported = client.session_local::<Reported>();
    let mut paths = lock(&reported.paths);
    if paths.len() < MAX_REPORTED_PATHS && paths.insert(path.to_owned()) {
        tracing::error!(
            path,
            contender,
            "ignoring a contender of another layout, so there can be two holders at once; to \
             share this path, use {remedy}"
        );
    }
}

/// Logs that `remove_when_empty` breaks kazoo's locks. The option is meant for many short-lived
/// paths, so a session logs only the first.
pub(super) fn warn_of_removal_under_kazoo(client: &Client, path: &str) {
    if !client.session_local::<Reported>().removal.swap(true, Ordering::Relaxed) {
        tracing::warn!(
            path,
            "remove_when_empty (removeWhenEmpty) deletes a znode that a kazoo lock creates only \
             once, so kazoo then fails with NoNodeError; turn it off while kazoo shares this path"
        );
    }
}
