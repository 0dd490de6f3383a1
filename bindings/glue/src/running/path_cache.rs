//! A cache of recipe objects, keyed by znode path.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use pinfold_system::internal::lock;

/// A cache with one recipe object for each path. Operations on the same path share an object. The
/// object caches the state of the path, and runs the operations' writes one at a time.
pub(crate) struct PathCache<T>(Mutex<HashMap<String, Entry<T>>>);

struct Entry<T> {
    handle: Arc<T>,
    /// Whether an operation has used the entry since the last eviction pass.
    was_used: bool,
}

impl<T> Default for PathCache<T> {
    fn default() -> PathCache<T> {
        PathCache(Mutex::default())
    }
}

impl<T> PathCache<T> {
    pub(crate) fn get_or_create(&self, path: String, create: impl FnOnce(&str) -> T) -> Arc<T> {
        let mut entries = lock(&self.0);
        let entry = entries.entry(path).or_insert_with_key(|path| {
            let handle = Arc::new(create(path));
            Entry { handle, was_used: true }
        });
        entry.was_used = true;
        entry.handle.clone()
    }

    pub(crate) fn all(&self) -> Vec<Arc<T>> {
        lock(&self.0).values().map(|entry| entry.handle.clone()).collect()
    }

    /// Evicts the entries that have not been used since the previous call. An entry is kept if it
    /// is still borrowed, or if `is_idle` returns `false` for it.
    pub(crate) fn evict_unused(&self, is_idle: impl Fn(&T) -> bool) {
        lock(&self.0).retain(|_, entry| {
            let is_used = Arc::strong_count(&entry.handle) > 1 || !is_idle(&entry.handle);
            std::mem::replace(&mut entry.was_used, is_used) || is_used
        });
    }
}
