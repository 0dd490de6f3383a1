//! The work that stopped handlers have left running, such as a call in another thread. This module
//! reads no clock.
//!
//! The registration lists such work like a lingering handler, so that the job's retry and its
//! limits wait for it. It takes no slot, and counts for at most [`LINGERING_LIMIT`].

use std::collections::BTreeMap;

use tokio::time::Instant;

use crate::jobs::model::offers::LINGERING_LIMIT;
use crate::jobs::record::LimitKeys;
use crate::jobs::worker::slots::AssignmentKey;

#[derive(Debug)]
struct Entry {
    limit_keys: LimitKeys,
    until: Instant,
}

/// The left work of one worker.
#[derive(Debug, Default)]
pub(crate) struct LeftWork {
    entries: BTreeMap<AssignmentKey, Entry>,
    /// The number of changes.
    revision: u64,
    /// The latest revision that the registration is known to show.
    published: u64,
}

impl LeftWork {
    pub(crate) fn add(&mut self, key: AssignmentKey, limit_keys: LimitKeys, now: Instant) {
        self.entries.insert(key, Entry { limit_keys, until: now + LINGERING_LIMIT });
        self.revision += 1;
    }

    pub(crate) fn remove(&mut self, key: &AssignmentKey) {
        self.revision += u64::from(self.entries.remove(key).is_some());
    }

    /// Removes the work that has counted for long enough, and returns its assignments.
    pub(crate) fn expire(&mut self, now: Instant) -> Vec<AssignmentKey> {
        let expired = self.entries.extract_if(.., |_, entry| entry.until <= now);
        let expired: Vec<_> = expired.map(|(key, _)| key).collect();
        self.revision += expired.len() as u64;
        expired
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn contains(&self, key: &AssignmentKey) -> bool {
        self.entries.contains_key(key)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&AssignmentKey, &LimitKeys)> + Clone {
        self.entries.iter().map(|(key, entry)| (key, &entry.limit_keys))
    }

    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    pub(crate) fn is_published(&self, revision: u64) -> bool {
        self.published >= revision
    }

    pub(crate) fn on_published(&mut self, revision: u64) {
        self.published = revision;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::record::JobId;

    #[test]
    fn work_counts_for_a_limited_time() {
        let (mut work, start) = (LeftWork::default(), Instant::now());
        let key = (1, JobId::parse("t-01").unwrap());
        work.add(key.clone(), LimitKeys::default(), start);
        assert_eq!(work.expire(start + LINGERING_LIMIT / 2), []);
        let before = work.revision();
        assert_eq!(work.expire(start + LINGERING_LIMIT), [key]);
        assert!(work.is_empty() && work.revision() > before);
    }
}
