//! Decides which failures count as the same error.

use crate::jobs::model::job::{FoundJob, Place};

/// The maximum length of a pattern, in bytes.
const MAX_PATTERN: usize = 200;
/// The length of the prefix that distinguishes the messages of one pattern, in bytes.
const MAX_SHORT_MESSAGE: usize = 256;
/// The words after which a number identifies the error, as in `Errno 28`.
const CODE_WORDS: [&str; 4] = ["code", "errno", "error", "signal"];
/// The beginnings of further such words, as in `HTTP 503` and `HTTPError: 429`.
const CODE_PREFIXES: [&str; 2] = ["http", "status"];
const WILDCARD: &str = "…";

impl FoundJob {
    /// Returns the type of the last failure's exception, or its cause if it had none. The failure
    /// from before a retry does not count.
    pub(crate) fn error_name(&self) -> Option<&str> {
        let is_current = self.state() == Place::Dead || self.head.attempt > 1;
        if !is_current {
            return None;
        }
        let cause = self.head.history.last_failure.as_ref()?.cause;
        let error_type = self.head.history.error_type();
        Some(if error_type.is_empty() { cause.as_str() } else { error_type })
    }

    /// Returns the message of the last failure, or an empty string.
    pub(crate) fn error_message(&self) -> &str {
        self.head.history.last_failure.as_ref().map_or("", |last| &last.reason)
    }

    /// Returns the beginning of [`FoundJob::error_message`], which fits into a URL.
    pub(crate) fn short_error_message(&self) -> &str {
        let message = self.error_message();
        &message[..message.floor_char_boundary(MAX_SHORT_MESSAGE)]
    }
}

/// Returns the first line of `message`, with a wildcard for the parts that usually differ between
/// jobs: quotations, addresses, paths and words that contain a digit.
///
/// The limit applies to the pattern, so that the length of those parts cannot move its end.
pub(crate) fn pattern_of(message: &str) -> String {
    let line = message.lines().next().unwrap_or_default();
    let mut pattern = Vec::new();
    let mut quote = None;
    let mut previous = "";
    for word in line.split_whitespace() {
        // A quotation can span several words, so `quote` stays set until its closing mark.
        let unclosed = match quote {
            Some(_) => Some(word),
            None => {
                let mut rest = word.trim_start_matches(['(', '[', '{']).chars();
                quote = rest.next().filter(|first| matches!(first, '"' | '\'' | '`'));
                quote.map(|_| rest.as_str())
            }
        };
        let is_variable = match unclosed {
            Some(rest) => {
                quote = quote.filter(|quote| !rest.contains(*quote));
                true
            }
            None => is_value(word) && !is_code(previous, word),
        };

        if !is_variable {
            pattern.push(word);
        } else if pattern.last() != Some(&WILDCARD) {
            pattern.push(WILDCARD);
        }
        previous = word;
    }

    let mut pattern = pattern.join(" ");
    pattern.truncate(pattern.floor_char_boundary(MAX_PATTERN));
    pattern
}

fn is_value(word: &str) -> bool {
    word.bytes().any(|byte| byte.is_ascii_digit() || matches!(byte, b'@' | b'/'))
}

fn is_code(previous: &str, word: &str) -> bool {
    let is_punctuation = |c: char| !c.is_alphanumeric();
    let previous = previous.trim_matches(is_punctuation);
    let word = word.trim_matches(is_punctuation);
    let previous = previous.to_ascii_lowercase();
    let has_prefix =
        !is_value(&previous) && CODE_PREFIXES.iter().any(|prefix| previous.starts_with(prefix));
    word.len() <= 3 && (has_prefix || CODE_WORDS.contains(&&*previous))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_drops_the_values_in_a_message_and_keeps_its_codes() {
        for (message, pattern) in [
            ("Timeout: order 17 took 2.5 s\nsecond line", "Timeout: order … took … s"),
            ("KeyError: 'first name' is missing", "KeyError: … is missing"),
            ("can't mail (\"Ann\") ann@example.com today", "can't mail … today"),
            ("HTTP 503 from https://example.com/a", "HTTP 503 from …"),
            ("OSError: [Errno 28] at code 123456", "OSError: [Errno 28] at code …"),
            ("HTTPError: 429 for https://example.com/a 17", "HTTPError: 429 for …"),
            ("", ""),
        ] {
            assert_eq!(pattern_of(message), pattern);
        }
        assert_eq!(pattern_of(&"€".repeat(100)), "€".repeat(66));
    }
}
