//! Takes JSON apart as text. A parser would refuse the beginning of a payload, which is all that a
//! result keeps, and would round its numbers.

use serde::de::IgnoredAny;

/// An element of an array or a property of an object, in compact JSON.
#[derive(Clone, Copy)]
pub(super) struct Member<'a> {
    pub(super) text: &'a [u8],
    /// Whether the payload continues after the member, so that its end is known.
    pub(super) is_complete: bool,
}

impl<'a> Member<'a> {
    /// Returns the name of a property without its quotes, and its value.
    pub(super) fn property(&self) -> Option<(&'a [u8], &'a [u8])> {
        let end = mark_strings(self.text).position(|(_, is_quoted)| !is_quoted)?;
        Some((self.text.get(1..end)?, self.text[end..].strip_prefix(b"\":")?))
    }
}

/// Returns the members of a compact array or object whose end may be missing. Any other value has
/// none.
pub(super) fn members(json: &[u8]) -> Vec<Member<'_>> {
    let [b'[' | b'{', inner @ ..] = json else { return Vec::new() };
    let mut members = Vec::new();
    let mut start = 0;
    for (at, byte) in top_level(inner).filter(|(_, byte)| matches!(byte, b',' | b']' | b'}')) {
        members.push(Member { text: &inner[start..at], is_complete: true });
        if byte != b',' {
            return members;
        }
        start = at + 1;
    }
    members.push(Member { text: &inner[start..], is_complete: false });
    members
}

/// Returns the bytes of `json` that are outside strings and pairs of brackets, with their offsets.
pub(super) fn top_level(json: &[u8]) -> impl Iterator<Item = (usize, u8)> {
    let mut depth = 0_usize;
    mark_strings(json).enumerate().filter_map(move |(at, (byte, is_quoted))| {
        match byte {
            _ if is_quoted => {}
            b'[' | b'{' => depth += 1,
            _ if depth == 0 => return Some((at, byte)),
            b']' | b'}' => depth -= 1,
            _ => {}
        }
        None
    })
}

/// Returns `true` if `data` is JSON, or the beginning of JSON.
pub(super) fn is_json(data: &[u8]) -> bool {
    serde_json::from_slice::<IgnoredAny>(data).err().is_none_or(|error| error.is_eof())
}

/// Returns `text` without the whitespace between its tokens, or `None` if it is not JSON.
pub fn compact_json(text: &str) -> Option<String> {
    serde_json::from_str::<IgnoredAny>(text).ok()?;
    String::from_utf8(compact(text.as_bytes())).ok()
}

pub(super) fn compact(json: &[u8]) -> Vec<u8> {
    let kept =
        mark_strings(json).filter(|(byte, is_quoted)| *is_quoted || !byte.is_ascii_whitespace());
    kept.map(|(byte, _)| byte).collect()
}

/// Returns each byte of `json`, and whether it is inside a string. The closing quote is not.
fn mark_strings(json: &[u8]) -> impl Iterator<Item = (u8, bool)> {
    let mut is_quoted = false;
    let mut is_escaped = false;
    json.iter().map(move |&byte| {
        is_quoted ^= byte == b'"' && !is_escaped;
        is_escaped = is_quoted && byte == b'\\' && !is_escaped;
        (byte, is_quoted)
    })
}

/// Replaces the characters of `json` that are not ASCII with their escapes, as Python does.
pub(super) fn ascii(json: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii() => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    json.encode_utf16().map(escape).collect()
}
