//! Decodes text files as editors and shells write them.

/// Decodes `bytes` as UTF-16 if they start with its byte order mark, and as UTF-8 otherwise. The
/// result has no byte order mark. Returns `None` if the bytes are invalid in that encoding.
pub fn decode_text(bytes: &[u8]) -> Option<String> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    (!is_malformed).then(|| text.into_owned())
}
