//! The released form of a task's options, and its conversion to and from [`TaskOptions`].

use super::TaskOptions;
use crate::tasks::record::key_limit::KeyLimit;

/// The options of a submitted task as a struct. All durations are in milliseconds.
///
/// This struct cannot gain fields, so new options are only available in [`TaskOptions`]. Convert it
/// with `TaskOptions::from`.
#[derive(Clone, Debug, PartialEq)]
pub struct SubmitOptions {
    /// The maximum number of attempts before the task becomes a dead letter. The default, `None`,
    /// uses the master's limit.
    pub max_attempts: Option<u32>,
    /// The delay after the first failed attempt. Defaults to 1,000 ms.
    pub initial_backoff_ms: u64,
    /// The factor by which the delay grows after each failed attempt. It must be at least 1, and
    /// defaults to 2.
    pub backoff_factor: f64,
    /// The maximum delay between two attempts. Defaults to 60,000 ms. While it has the default
    /// value, a longer `initial_backoff_ms` replaces it.
    pub max_backoff_ms: u64,
    /// How long after submission the task becomes due. Defaults to 0.
    pub delay_ms: u64,
    /// The earliest time at which the task can be assigned, in milliseconds since the Unix epoch.
    /// If `delay_ms` is also set, the later of the two times applies.
    pub not_before_ms: Option<i64>,
    /// The priority, which defaults to 0. Higher priorities are assigned first, and equal
    /// priorities are assigned oldest first.
    ///
    /// Low priorities do not starve. One in every 16 assignments goes to the longest-waiting task,
    /// if it has waited for more than 10 seconds.
    pub priority: i32,
    /// The abilities that a worker must have to receive the task. [`SubmitOptions::with_limit`]
    /// stores the task's limit as an entry of this list, so replacing the list removes the limit.
    pub needs: Vec<String>,
    /// The idempotence key, of at most [`crate::MAX_KEY`] bytes.
    ///
    /// If a task with the same key is waiting, assigned, done or dead, submitting returns that task
    /// instead of creating a new one.
    pub key: Option<String>,
    /// How long the task may wait for a worker once it is due. After that, it becomes a dead
    /// letter. The default, 0, means no limit.
    pub schedule_to_start_ms: u64,
    /// How long one attempt may run. After that, the task is reclaimed and the attempt counts as
    /// failed. With the default, 0, an attempt may run for as long as its worker is alive.
    pub start_to_close_ms: u64,
    /// How long a worker may go without reporting progress. After that, the task is reclaimed and
    /// the attempt counts as failed. The default, 0, disables the check, so a hung worker keeps the
    /// task.
    pub heartbeat_ms: u64,
    /// The name of the function that runs the task, of at most 255 bytes. Only a worker that has
    /// this function receives the task. `None` selects a worker's unnamed function.
    pub name: Option<String>,
}

impl Default for SubmitOptions {
    fn default() -> SubmitOptions {
        TaskOptions::new().into_submit_options()
    }
}

impl SubmitOptions {
    /// Returns these options with `limit` in place of any previous limit. `KeyLimit::default()`
    /// sets no limit. The limit is validated when the task is submitted.
    #[must_use]
    pub fn with_limit(mut self, limit: KeyLimit) -> SubmitOptions {
        self.needs.retain(|need| KeyLimit::from_need(need).is_none());
        if limit != KeyLimit::default() {
            self.needs.push(limit.to_need());
        }
        self
    }

    /// Returns the limit that was set with [`SubmitOptions::with_limit`], if any.
    pub fn limit(&self) -> Option<KeyLimit> {
        self.needs.iter().find_map(|need| KeyLimit::from_need(need))
    }
}

impl From<SubmitOptions> for TaskOptions {
    fn from(mut options: SubmitOptions) -> TaskOptions {
        let limit = options.limit().unwrap_or_default();
        // A second limit, or one without any term, stays in the needs and fails validation.
        if limit != KeyLimit::default()
            && let Some(at) =
                options.needs.iter().position(|need| KeyLimit::from_need(need).is_some())
        {
            options.needs.remove(at);
        }
        TaskOptions {
            max_attempts: options.max_attempts,
            initial_backoff_ms: options.initial_backoff_ms,
            backoff_factor: options.backoff_factor,
            max_backoff_ms: options.max_backoff_ms,
            delay_ms: options.delay_ms,
            not_before_ms: options.not_before_ms,
            priority: options.priority,
            needs: options.needs,
            key: options.key,
            schedule_to_start_ms: options.schedule_to_start_ms,
            start_to_close_ms: options.start_to_close_ms,
            heartbeat_ms: options.heartbeat_ms,
            name: options.name,
            ..TaskOptions::new().limit(limit)
        }
    }
}

impl TaskOptions {
    /// Returns the options that [`SubmitOptions`] can express.
    pub(crate) fn into_submit_options(self) -> SubmitOptions {
        let limit = self.key_limit();
        let options = SubmitOptions {
            max_attempts: self.max_attempts,
            initial_backoff_ms: self.initial_backoff_ms,
            backoff_factor: self.backoff_factor,
            max_backoff_ms: self.max_backoff_ms,
            delay_ms: self.delay_ms,
            not_before_ms: self.not_before_ms,
            priority: self.priority,
            needs: self.needs,
            key: self.key,
            schedule_to_start_ms: self.schedule_to_start_ms,
            start_to_close_ms: self.start_to_close_ms,
            heartbeat_ms: self.heartbeat_ms,
            name: self.name,
        };
        options.with_limit(limit)
    }
}
