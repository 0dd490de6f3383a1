//! Shortens the texts of a failure, so that its record has a bounded size.

/// The maximum length of a stored failure reason, in bytes after JSON escaping. Longer reasons are
/// truncated.
pub(crate) const MAX_REASON: usize = 4_096;

/// The maximum length of the reason of a failure that has no room in full, in bytes after JSON
/// escaping. The dead letter then fits into the room that the servers keep for a job's outcome.
const MAX_SHORT_REASON: usize = 200;

/// The maximum length of a stored stack trace, in bytes after JSON escaping. The middle of a longer
/// trace is removed.
const MAX_TRACE: usize = 8_192;
const TRUNCATION_MARKER: &str = "\n[...]\n";

/// Truncates `reason` to at most `MAX_REASON` bytes of JSON, at a character boundary.
pub(crate) fn truncate_reason(reason: &str) -> &str {
    &reason[..json_prefix_len(reason.chars(), MAX_REASON)]
}

/// Truncates `reason` to at most `MAX_SHORT_REASON` bytes of JSON, at a character boundary.
pub(crate) fn short_reason(reason: &str) -> &str {
    &reason[..json_prefix_len(reason.chars(), MAX_SHORT_REASON)]
}

/// Shortens `trace` to at most `MAX_TRACE` bytes by removing its middle. Both ends are kept,
/// because some languages print the origin of an exception first and others print it last.
pub(crate) fn truncate_trace(trace: &str) -> String {
    if json_prefix_len(trace.chars(), MAX_TRACE) == trace.len() {
        return trace.to_owned();
    }
    let half = (MAX_TRACE - 2 * TRUNCATION_MARKER.len()) / 2;
    let begin = json_prefix_len(trace.chars(), half);
    [&trace[..begin], TRUNCATION_MARKER, json_suffix(trace, half)].concat()
}

/// Returns the longest end of `text` that fits into `room` bytes once it is escaped for JSON.
pub fn json_suffix(text: &str, room: usize) -> &str {
    &text[text.len() - json_prefix_len(text.chars().rev(), room)..]
}

/// Returns how much of `chars` fits into `room` bytes once it is escaped for JSON. The result is
/// the length of that prefix in UTF-8 bytes, before escaping.
pub(super) fn json_prefix_len(chars: impl Iterator<Item = char>, mut room: usize) -> usize {
    let fits = |c: &char| {
        let length = match c {
            '"' | '\\' | '\n' | '\r' | '\t' => 2,
            c if c.is_ascii_control() => 6,
            c => c.len_utf8(),
        };
        let fits = length <= room;
        room = if fits { room - length } else { 0 };
        fits
    };
    chars.take_while(fits).map(char::len_utf8).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::payload::encode;
    use crate::jobs::record::DeadHead;

    #[test]
    fn reason_is_truncated_at_a_char_boundary() {
        let long = "é".repeat(MAX_REASON);
        assert_eq!(truncate_reason(&long).len(), MAX_REASON);
        assert_eq!(truncate_reason("short"), "short");
    }

    #[test]
    fn truncated_trace_keeps_both_ends_and_fits_the_limit() {
        assert_eq!(truncate_trace("Traceback\n  a"), "Traceback\n  a");
        for filling in ["\u{1}", "\n", "é", "x"] {
            let cut = truncate_trace(&format!("first{}last", filling.repeat(MAX_TRACE)));
            assert!(
                cut.starts_with("first")
                    && cut.contains(TRUNCATION_MARKER)
                    && cut.ends_with("last")
            );
            let dead = |trace| encode(&DeadHead { trace, ..DeadHead::default() }, b"").len();
            let length = dead(cut) - dead("x".to_owned()) + 1;
            assert!((MAX_TRACE - 40..=MAX_TRACE).contains(&length), "{length} of {filling:?}");
        }
    }
}
