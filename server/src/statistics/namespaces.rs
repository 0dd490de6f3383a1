//! Per-namespace counters. A namespace is the first component of a path, which usually identifies
//! an application.

use std::collections::BTreeMap;
use std::sync::Mutex;

use pinfold_system::internal::lock;

/// The maximum number of namespaces to track. Without this limit, clients could create any number
/// of namespaces, because clients choose the paths.
const MAX_NAMESPACES: usize = 10_000;

/// Returns the first component of `path`, or `None` for the root.
pub(crate) fn namespace(path: &str) -> Option<&str> {
    path.split('/').nth(1).filter(|name| !name.is_empty())
}

/// An event counter for each namespace.
#[derive(Debug, Default)]
pub(crate) struct Namespaces(Mutex<BTreeMap<String, u64>>);

impl Namespaces {
    /// Increments the counter for the namespace of `path`.
    pub(crate) fn add(&self, path: &str) {
        let Some(name) = namespace(path) else { return };
        let mut counts = lock(&self.0);
        if counts.len() < MAX_NAMESPACES || counts.contains_key(name) {
            *counts.entry(name.to_owned()).or_default() += 1;
        }
    }

    /// Returns a copy of the counters, keyed by namespace.
    pub(crate) fn get(&self) -> BTreeMap<String, u64> {
        lock(&self.0).clone()
    }

    pub(super) fn reset(&self) {
        lock(&self.0).clear();
    }
}
