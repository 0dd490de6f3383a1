//! The options that a job can inherit from the definition of its task.

use std::ops::BitOr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// An option that takes effect once a worker has been chosen. `model::definition` has the rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Inheritable {
    MaxAttempts,
    InitialBackoff,
    BackoffFactor,
    MaxBackoff,
    BackoffJitter,
    TimeLimit,
    Heartbeat,
    ShareLastAttempt,
    OnFailure,
    KeepResult,
    MaxRunning,
    MaxStarts,
    Period,
    LimitKey,
    Needs,
}

/// Each option with its name in the API table, under which it is also stored.
const NAMES: [(Inheritable, &str); 15] = [
    (Inheritable::MaxAttempts, "max_attempts"),
    (Inheritable::InitialBackoff, "initial_backoff_ms"),
    (Inheritable::BackoffFactor, "backoff_factor"),
    (Inheritable::MaxBackoff, "max_backoff_ms"),
    (Inheritable::BackoffJitter, "backoff_jitter"),
    (Inheritable::TimeLimit, "start_to_close_ms"),
    (Inheritable::Heartbeat, "heartbeat_ms"),
    (Inheritable::ShareLastAttempt, "share_last_attempt"),
    (Inheritable::OnFailure, "on_failure"),
    (Inheritable::KeepResult, "keep_result_ms"),
    (Inheritable::MaxRunning, "max_running"),
    (Inheritable::MaxStarts, "max_starts"),
    (Inheritable::Period, "period_ms"),
    (Inheritable::LimitKey, "limit_key"),
    (Inheritable::Needs, "needs"),
];

/// A set of inheritable options, which is stored as a list of their names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct OptionSet(u16);

impl OptionSet {
    pub(crate) const EMPTY: OptionSet = OptionSet(0);

    /// The options of a limit, which are only inherited together.
    pub(crate) const LIMIT: OptionSet = OptionSet::EMPTY
        .with(Inheritable::MaxRunning)
        .with(Inheritable::MaxStarts)
        .with(Inheritable::Period)
        .with(Inheritable::LimitKey);

    /// Returns the inheritable options among `names`.
    pub(crate) fn among<'a>(names: impl IntoIterator<Item = &'a String>) -> OptionSet {
        let find = |name: &String| NAMES.iter().find(|(_, known)| known == name);
        names.into_iter().filter_map(find).map(|(option, _)| *option).collect()
    }

    pub(crate) const fn with(self, option: Inheritable) -> OptionSet {
        OptionSet(self.0 | 1 << option as u16)
    }

    pub(crate) fn without(self, other: OptionSet) -> OptionSet {
        OptionSet(self.0 & !other.0)
    }

    pub(crate) fn contains(self, option: Inheritable) -> bool {
        self == self.with(option)
    }

    pub(crate) fn intersects(self, other: OptionSet) -> bool {
        self.0 & other.0 != 0
    }

    pub(crate) fn names(self) -> impl Iterator<Item = &'static str> {
        NAMES.into_iter().filter(move |(option, _)| self.contains(*option)).map(|(_, name)| name)
    }
}

impl From<Inheritable> for OptionSet {
    fn from(option: Inheritable) -> OptionSet {
        OptionSet::EMPTY.with(option)
    }
}

impl FromIterator<Inheritable> for OptionSet {
    fn from_iter<I: IntoIterator<Item = Inheritable>>(options: I) -> OptionSet {
        options.into_iter().fold(OptionSet::EMPTY, OptionSet::with)
    }
}

impl BitOr for OptionSet {
    type Output = OptionSet;

    fn bitor(self, other: OptionSet) -> OptionSet {
        OptionSet(self.0 | other.0)
    }
}

impl Serialize for OptionSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.names())
    }
}

impl<'de> Deserialize<'de> for OptionSet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<OptionSet, D::Error> {
        Vec::<String>::deserialize(deserializer).map(|names| OptionSet::among(&names))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::stored_form::assert_stored;

    #[test]
    fn options_keep_their_stored_names() {
        let all: OptionSet = NAMES.into_iter().map(|(option, _)| option).collect();
        let json = r#"[
            "max_attempts","initial_backoff_ms","backoff_factor","max_backoff_ms","backoff_jitter",
            "start_to_close_ms","heartbeat_ms","share_last_attempt","on_failure","keep_result_ms",
            "max_running","max_starts","period_ms","limit_key","needs"
        ]"#;
        assert_stored(&all, json);
    }
}
