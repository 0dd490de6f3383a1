//! Keeps an error readable if it quotes a very large input.

use std::borrow::Cow;

/// The size up to which a text is shown whole, in bytes.
const MAX_BYTES: usize = 2_000;
/// The size of each end of a longer text that is shown, in bytes. The end of a message usually says
/// what is allowed.
const END_BYTES: usize = 300;

/// Returns `text`, without its middle if it is very long.
pub(super) fn excerpt(text: &str) -> Cow<'_, str> {
    if text.len() <= MAX_BYTES {
        return Cow::Borrowed(text);
    }
    let start = &text[..text.floor_char_boundary(END_BYTES)];
    let end = &text[text.ceil_char_boundary(text.len() - END_BYTES)..];
    let omitted = text.len() - start.len() - end.len();
    Cow::Owned(format!("{start}...({omitted} more bytes)...{end}"))
}

#[cfg(test)]
mod tests {
    use crate::{Error, ErrorKind};

    #[test]
    fn error_quotes_only_the_ends_of_a_large_input() {
        let input = "€".repeat(1 << 20);
        let message = format!("invalid name {input}: it must be shorter");
        let error = Error::new(ErrorKind::InvalidArgument, message).with_path(&input);
        let shown = error.to_string();
        assert!(shown.len() < 2_000 && shown.contains("€: it must be shorter"), "{shown}");
        assert_eq!(error.path(), Some(input.as_str()));
    }
}
