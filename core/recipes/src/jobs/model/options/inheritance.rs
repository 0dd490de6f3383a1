//! Records which options a caller has given, so that its job inherits only the others.

use pinfold_client::Error;
use serde_json::{Map, Value, json};

use super::TaskOptions;
use crate::jobs::record::option_set::{Inheritable, OptionSet};
use crate::jobs::record::{DEFAULT_MAX_ATTEMPTS, JobBackoff};

/// Lets a job inherit each option that has its default value. This is for callers that cannot tell
/// such a value from an option that was not given.
pub fn inherit_defaults(options: TaskOptions) -> TaskOptions {
    TaskOptions { own: Some(options.changed_inheritable()), ..options }
}

impl TaskOptions {
    /// Notes that the caller has given `options`.
    pub(super) fn giving(self, options: impl Into<OptionSet>) -> TaskOptions {
        TaskOptions { own: self.own.map(|own| own | options.into()), ..self }
    }

    /// Sets the options that the caller has given. With `None`, the job inherits nothing.
    pub(crate) fn with_own(self, own: Option<OptionSet>) -> TaskOptions {
        TaskOptions { own, ..self }
    }

    /// Returns the inheritable options that differ from their defaults.
    fn changed_inheritable(&self) -> OptionSet {
        let backoff = JobBackoff::default();
        let has_limit = self.max_running > 0
            || self.max_starts > 0
            || self.period_ms > 0
            || !self.limit_key.is_empty();
        let options = [
            (Inheritable::MaxAttempts, self.max_attempts.is_some()),
            (Inheritable::InitialBackoff, self.initial_backoff_ms != backoff.initial_ms),
            (Inheritable::BackoffFactor, self.backoff_factor != backoff.factor),
            (Inheritable::MaxBackoff, self.max_backoff_ms != backoff.max_ms),
            (Inheritable::BackoffJitter, self.backoff_jitter != 0.0),
            (Inheritable::TimeLimit, self.start_to_close_ms > 0),
            (Inheritable::Heartbeat, self.heartbeat_ms > 0),
            (Inheritable::ShareLastAttempt, self.share_last_attempt),
            (Inheritable::OnFailure, !self.on_failure.is_empty()),
            (Inheritable::KeepResult, self.keep_result_ms > 0),
            (Inheritable::MaxRunning, has_limit),
            (Inheritable::MaxStarts, has_limit),
            (Inheritable::Period, has_limit),
            (Inheritable::LimitKey, has_limit),
            (Inheritable::Needs, !self.needs.is_empty()),
        ];
        options.into_iter().filter_map(|(option, differs)| differs.then_some(option)).collect()
    }

    /// Returns the `defined` options of a task in the form in which its workers publish them.
    ///
    /// An option that a definition resets is published with its default, so that it overrides a
    /// caller's `task_defaults`.
    pub(crate) fn to_definition(&self, defined: OptionSet) -> Result<Map<String, Value>, Error> {
        let max_attempts = self.max_attempts.or(Some(DEFAULT_MAX_ATTEMPTS));
        let mut all = json!(TaskOptions { max_attempts, ..self.clone() });
        let mut published: Map<_, _> =
            defined.names().map(|name| (name.to_owned(), all[name].take())).collect();
        let of_failure = self.stored_failure_options()?;
        if !of_failure.is_empty() {
            published.insert("on_failure_options".to_owned(), of_failure.into());
        }
        Ok(published)
    }
}
