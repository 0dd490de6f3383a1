//! Bounded prefixes of users' data, which keep the size of a view independent of the records.

use std::fmt::Write as _;

use serde::Serialize;

use crate::jobs::record::arguments::text_prefix;

/// The maximum length of a name or a one-line message in a list, in bytes.
const MAX_LABEL: usize = 256;
/// The maximum number of names in a list, such as a worker's abilities.
const MAX_LABELS: usize = 64;
/// The maximum number of bytes that are shown of data that is not text.
const MAX_BINARY: usize = 1_024;

/// The maximum size of an excerpt in a list, in bytes.
pub(super) const PREVIEW: usize = 160;
/// The maximum size of an excerpt on a job's own page, in bytes.
pub(super) const FULL: usize = 64 << 10;

/// The beginning of a payload, a result or a progress report.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Excerpt {
    /// The text, or hexadecimal digits if `is_binary` is set.
    text: String,
    is_binary: bool,
    /// The size of the complete data, in bytes.
    bytes: usize,
    is_complete: bool,
}

impl Excerpt {
    pub(super) fn new(data: &[u8], max_bytes: usize) -> Excerpt {
        Excerpt::of_prefix(data, data.len(), max_bytes)
    }

    /// Creates an excerpt of data that has `bytes` bytes, of which only `prefix` is known.
    pub(super) fn of_prefix(prefix: &[u8], bytes: usize, max_bytes: usize) -> Excerpt {
        if let Some(text) = text_prefix(prefix, max_bytes) {
            let is_complete = text.len() == bytes;
            return Excerpt { text: text.to_owned(), is_binary: false, bytes, is_complete };
        }
        let shown = &prefix[..prefix.len().min(max_bytes / 2).min(MAX_BINARY)];
        let mut text = String::new();
        for byte in shown {
            let _ = write!(text, "{byte:02x}");
        }
        Excerpt { text, is_binary: true, bytes, is_complete: shown.len() == bytes }
    }
}

/// Returns at most `max_bytes` of `text`, followed by an ellipsis if the rest was removed.
pub(super) fn shorten(text: &str, max_bytes: usize) -> String {
    let end = text.floor_char_boundary(max_bytes);
    if end == text.len() { text.to_owned() } else { format!("{}…", &text[..end]) }
}

pub(super) fn label(text: &str) -> String {
    shorten(text, MAX_LABEL)
}

pub(super) fn labels<'a>(texts: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    texts.into_iter().take(MAX_LABELS).map(label).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_cut_at_a_character_and_other_data_is_hexadecimal() {
        let parts = |data: &[u8], max_bytes| {
            let excerpt = Excerpt::new(data, max_bytes);
            (excerpt.text, excerpt.is_binary, excerpt.is_complete)
        };
        assert_eq!(parts("aé".as_bytes(), 3), ("aé".to_owned(), false, true));
        assert_eq!(parts("aé".as_bytes(), 2), ("a".to_owned(), false, false));
        assert_eq!(parts(b"a\xc3", 8), ("61c3".to_owned(), true, true));
        assert_eq!(parts(b"\0\x01\x02", 4), ("0001".to_owned(), true, false));
    }
}
