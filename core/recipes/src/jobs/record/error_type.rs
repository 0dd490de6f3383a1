//! The type of the exception that caused a failure.
//!
//! A record stores the name of the exception's class, or an empty string if there was no exception.
//! It has no type if it was stored without one, or if its handler reports only a reason. Only then
//! is the type taken from the reason.

use serde::{Deserialize, Serialize};

use super::truncation::json_prefix_len;
use super::{Cause, DeadHead, History, LastFailure};

/// The maximum length of a stored type, in bytes. Longer names are truncated.
const MAX_ERROR_TYPE: usize = 255;

/// The type of the failure in [`History::last_failure`].
///
/// In a stored record, this field can outlive that failure, so it identifies the failure that it
/// describes. The attempt number would not do, because a replay resets it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastErrorType {
    name: String,
    /// The CRC32 of the failure's reason and stack trace.
    crc: u32,
}

impl LastFailure {
    fn crc(&self) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(self.reason.as_bytes());
        hasher.update(self.trace.as_bytes());
        hasher.finalize()
    }
}

impl History {
    /// Replaces the last failure and its type.
    pub(crate) fn with_failure(self, last: LastFailure, error_type: Option<String>) -> History {
        let last_error_type = error_type.map(|name| LastErrorType { name, crc: last.crc() });
        History { last_failure: Some(last), last_error_type, ..self }
    }

    /// Returns the [type](error_type_of) of the last failure, or an empty string if there is none.
    pub(crate) fn error_type(&self) -> &str {
        let Some(last) = &self.last_failure else { return "" };
        let stored = self.last_error_type.as_ref().filter(|stored| stored.crc == last.crc());
        error_type_of(last.cause, &last.reason, stored.map(|stored| stored.name.as_str()))
    }
}

impl DeadHead {
    /// Returns the [type](error_type_of) of the failure.
    pub(crate) fn error_type(&self) -> &str {
        error_type_of(self.cause, &self.reason, self.error_type.as_deref())
    }
}

/// Truncates `name` to at most `MAX_ERROR_TYPE` bytes of JSON, at a character boundary.
pub(crate) fn truncate_error_type(name: &str) -> &str {
    &name[..json_prefix_len(name.chars(), MAX_ERROR_TYPE)]
}

/// Returns the name of the exception's class, or an empty string if a failure had no exception.
/// `stored` is the type in the failure's record, if it has one.
pub fn error_type_of<'a>(cause: Cause, reason: &'a str, stored: Option<&'a str>) -> &'a str {
    match cause {
        Cause::Failed => stored.or_else(|| parse(reason)).unwrap_or_default(),
        _ => "",
    }
}

/// Returns the name in a reason of the form `Name`, `Name: message` or `Name [CODE]: message`.
fn parse(mut reason: &str) -> Option<&str> {
    // The reason of a job that failed because of an input ends with that of the first failure.
    while let Some(rest) = strip_input(reason) {
        reason = rest;
    }
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let (name, mut rest) = split_run(reason, |c| is_word(c) || c == '$')?;
    if let Some(code) = rest.strip_prefix(" [") {
        rest = split_run(code, is_word)?.1.strip_prefix(']')?;
    }
    (matches!(rest, "" | "\n") || rest.starts_with(':')).then_some(name)
}

fn strip_input(reason: &str) -> Option<&str> {
    let (_, rest) = split_run(reason.strip_prefix("input t-")?, |c| c.is_ascii_digit())?;
    rest.strip_prefix(" failed because ").or_else(|| rest.strip_prefix(" failed: "))
}

/// Splits `text` after its leading characters that match. Returns `None` if there are none.
fn split_run(text: &str, matches: impl Fn(char) -> bool) -> Option<(&str, &str)> {
    let end = text.find(|c| !matches(c)).unwrap_or(text.len());
    (end > 0).then(|| text.split_at(end))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use serde_json::{Value, json};

    use super::*;
    use crate::base::payload::decode;
    use crate::jobs::record::JobHead;

    fn read<T: serde::de::DeserializeOwned>(head: &Value) -> T {
        decode(&Bytes::from(format!("{head}\n"))).expect("valid record").0
    }

    #[test]
    fn old_record_takes_its_type_from_the_reason() {
        for (reason, name) in [
            ("ValueError: no: such customer", "ValueError"),
            ("Error", "Error"),
            ("Error\n", "Error"),
            ("Größe_2$Inner: x", "Größe_2$Inner"),
            ("TypeError [ERR_INVALID_URL]: x", "TypeError"),
            ("input t-01 failed: KeyError: 'a'", "KeyError"),
            ("input t-02 failed because input t-01 failed: KeyError", "KeyError"),
            ("input t-01 was cancelled: Obsolete", ""),
            ("input t-01 failed", ""),
            ("input t- failed: KeyError", ""),
            ("TypeError []: x", ""),
            ("java.io.IOException: x", ""),
            ("no such customer: 7", ""),
            (": x", ""),
            ("", ""),
        ] {
            let letter: DeadHead = read(&json!({"attempt": 1, "reason": reason}));
            let last = json!({"cause": "failed", "reason": reason});
            let job: JobHead = read(&json!({"attempt": 2, "last": last}));
            assert_eq!([letter.error_type(), job.history.error_type()], [name; 2], "{reason:?}");
        }
        let cancelled = json!({"attempt": 1, "cause": "cancelled", "reason": "Obsolete"});
        assert_eq!(read::<DeadHead>(&cancelled).error_type(), "");
    }

    #[test]
    fn stored_type_describes_only_its_own_failure() {
        for name in ["billing.Declined", ""] {
            let reason = "Foo: bar".to_owned();
            let trace = "line 1".to_owned();
            let last = LastFailure { cause: Cause::Failed, reason, trace };
            let history = History::default().with_failure(last, Some(name.to_owned()));
            let head = json!(JobHead { history, ..JobHead::default() });
            assert_eq!(read::<JobHead>(&head).history.error_type(), name);
            // A stored record can have a newer `last` beside an older type.
            for (field, value, parsed) in [
                ("reason", "KeyError: 'a'", "KeyError"),
                ("trace", "line 2", "Foo"),
                ("cause", "deadline", ""),
            ] {
                let mut head = head.clone();
                head["last"][field] = value.into();
                assert_eq!(read::<JobHead>(&head).history.error_type(), parsed, "{field}");
            }
        }
    }

    #[test]
    fn type_is_truncated_at_a_char_boundary() {
        assert_eq!(truncate_error_type(&"é".repeat(200)), "é".repeat(127));
    }
}
