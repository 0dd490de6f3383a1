//! Suppression of log lines that repeat because the other side retries.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use pinfold_system::internal::lock;
use tokio::time::Instant;

/// The minimum time between two log lines with the same key.
const INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of distinct keys per `INTERVAL`. An untrusted host could otherwise flood the
/// log, for example by presenting many different certificates.
const MAX_KEYS: usize = 20;

/// Allows each distinct log line once per minute.
#[derive(Debug, Default)]
pub(crate) struct DistinctLog(Mutex<BTreeMap<String, Instant>>);

impl DistinctLog {
    /// Returns `true` if the line that `key` identifies may be logged.
    pub(crate) fn allows(&self, key: &str) -> bool {
        let now = Instant::now();
        let mut logged = lock(&self.0);
        logged.retain(|_, at| now - *at < INTERVAL);
        let is_due = logged.len() < MAX_KEYS && !logged.contains_key(key);
        if is_due {
            logged.insert(key.to_owned(), now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn allows_a_limited_number_of_keys_once_per_interval() {
        let log = DistinctLog::default();
        assert_eq!(["a", "a", "b"].map(|key| log.allows(key)), [true, false, true]);
        assert_eq!((0..100).filter(|key| log.allows(&key.to_string())).count(), MAX_KEYS - 2);
        tokio::time::advance(INTERVAL).await;
        assert!(log.allows("a"));
    }
}
