//! The part of a job's payload that its result keeps, so that operators can identify the call.

use serde::{Deserialize, Serialize};

/// The maximum number of payload bytes that the result of a named job keeps.
const MAX_KEPT: usize = 256;

/// The beginning of a payload that is text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeptArguments {
    pub(crate) text: String,
    /// The size of the whole payload, in bytes.
    pub(crate) bytes: usize,
}

impl KeptArguments {
    /// Returns the part of `payload` that a result keeps, or `None` if the payload is not text.
    pub(crate) fn of(payload: &[u8]) -> Option<KeptArguments> {
        let text = text_prefix(payload, MAX_KEPT)?.to_owned();
        Some(KeptArguments { text, bytes: payload.len() })
    }
}

/// Returns the whole characters in the first `max_bytes` of `data`. Returns `None` if those bytes
/// are not UTF-8 or contain a NUL.
pub(crate) fn text_prefix(data: &[u8], max_bytes: usize) -> Option<&str> {
    let prefix = &data[..data.len().min(max_bytes)];
    let text = match str::from_utf8(prefix) {
        Ok(text) => text,
        Err(error) if error.error_len().is_none() && prefix.len() < data.len() => {
            str::from_utf8(&prefix[..error.valid_up_to()]).ok()?
        }
        Err(_) => return None,
    };
    (!text.contains('\0')).then_some(text)
}
