//! Reads the options that a dead letter or a schedule has stored.

use std::collections::BTreeMap;
use std::time::Duration;

use super::TaskOptions;
use crate::jobs::record::key_limit::KeyLimit;

impl TaskOptions {
    /// Returns the name of the task, or `None` for an unnamed job.
    pub fn get_name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// Returns the idempotence key, if there is one.
    pub fn get_key(&self) -> Option<&str> {
        self.key.as_deref()
    }

    /// Returns the abilities that a worker must have.
    pub fn get_needs(&self) -> &[String] {
        &self.needs
    }

    /// Returns the priority.
    pub fn get_priority(&self) -> i32 {
        self.priority
    }

    /// Returns the maximum number of attempts, or `None` if the master's limit applies.
    pub fn get_max_attempts(&self) -> Option<u32> {
        self.max_attempts
    }

    /// Returns the delay after the first failed attempt.
    pub fn get_initial_backoff(&self) -> Duration {
        Duration::from_millis(self.initial_backoff_ms)
    }

    /// Returns the factor by which the delay grows after each failed attempt.
    pub fn get_backoff_factor(&self) -> f64 {
        self.backoff_factor
    }

    /// Returns the maximum delay between two attempts.
    pub fn get_max_backoff(&self) -> Duration {
        Duration::from_millis(self.max_backoff_ms)
    }

    /// Returns the largest fraction by which a delay between attempts is shortened.
    pub fn get_backoff_jitter(&self) -> f64 {
        self.backoff_jitter
    }

    /// Returns how long the job may wait for a worker, or `None` if there is no limit.
    pub fn get_schedule_to_start(&self) -> Option<Duration> {
        duration_if_set(self.schedule_to_start_ms)
    }

    /// Returns how long one attempt may run, or `None` if there is no limit.
    pub fn get_start_to_close(&self) -> Option<Duration> {
        duration_if_set(self.start_to_close_ms)
    }

    /// Returns the longest time between progress reports, or `None` if there is no limit.
    pub fn get_heartbeat(&self) -> Option<Duration> {
        duration_if_set(self.heartbeat_ms)
    }

    /// Returns how long the result is kept, or `None` if the master's retention applies.
    pub fn get_keep_result(&self) -> Option<Duration> {
        duration_if_set(self.keep_result_ms)
    }

    /// Returns `true` if the last attempt may share a process with other jobs.
    pub fn get_share_last_attempt(&self) -> bool {
        self.share_last_attempt
    }

    /// Returns the fairness key, if there is one.
    pub fn get_fairness_key(&self) -> Option<&str> {
        text_if_set(&self.fairness_key)
    }

    /// Returns the limit, which is `KeyLimit::default()` if there is none.
    pub fn get_limit(&self) -> KeyLimit {
        let &TaskOptions { ref limit_key, max_running, max_starts, period_ms, .. } = self;
        KeyLimit { key: limit_key.clone(), max_running, max_starts, period_ms }
    }

    /// Returns the metadata.
    pub fn get_metadata(&self) -> &BTreeMap<String, String> {
        &self.metadata
    }

    /// Returns the name of the task that a failure submits, if there is one.
    pub fn get_on_failure(&self) -> Option<&str> {
        text_if_set(&self.on_failure)
    }

    /// Returns the options of the job that a failure submits, if any are set.
    pub fn get_on_failure_options(&self) -> Option<&TaskOptions> {
        self.on_failure_options.as_deref()
    }
}

fn duration_if_set(ms: u64) -> Option<Duration> {
    (ms > 0).then(|| Duration::from_millis(ms))
}

fn text_if_set(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}
