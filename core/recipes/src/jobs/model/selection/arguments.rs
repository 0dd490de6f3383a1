//! Finds whole values in the arguments of a job, from a text such as `12, width=640`.

use memchr::memmem;
use serde::de::IgnoredAny;

/// A list of values, as the console shows those of a call. A payload must contain all of them.
#[derive(Clone, Debug)]
pub(super) struct ArgumentSearch {
    /// The alternative forms of each named value, and of each run of positional values. A form is
    /// compact JSON in lower case.
    terms: Vec<Vec<String>>,
}

impl ArgumentSearch {
    /// Returns `None` unless `text` has a named value, several values, or a value in parentheses.
    pub(super) fn parse(text: &str) -> Option<ArgumentSearch> {
        let text = text.trim().to_ascii_lowercase();
        let list = text.strip_prefix('(').unwrap_or(&text);
        let list = list.strip_suffix(')').unwrap_or(list);
        let items = split_list(list);
        let mut positional = Vec::new();
        let mut terms = Vec::new();
        for item in &items {
            match named_forms(item) {
                Some(forms) => terms.push(forms),
                None => positional.push(compact_json(item)?),
            }
        }
        if terms.is_empty() && items.len() == 1 && list == text {
            return None;
        }
        if !positional.is_empty() {
            terms.push(vec![positional.join(",")]);
        }
        for forms in &mut terms {
            forms.extend(forms.clone().iter().filter(|form| !form.is_ascii()).map(|it| ascii(it)));
        }
        Some(ArgumentSearch { terms })
    }

    /// Returns `true` if each value is in one of the `parts` of a payload, which can be cut off.
    pub(super) fn is_in(&self, parts: [&[u8]; 2]) -> bool {
        let parts = parts.map(|part| compact(part).to_ascii_lowercase());
        let is_found = |form: &String| parts.iter().any(|part| has_member(part, form));
        self.terms.iter().all(|forms| forms.iter().any(is_found))
    }
}

/// Returns `true` if `form` is made up of whole members of an array or object in `json`.
fn has_member(json: &[u8], form: &str) -> bool {
    memmem::find_iter(json, form).any(|at| {
        let has_any_value = form.ends_with(':');
        matches!(json[..at].last(), Some(b'[' | b'{' | b','))
            && (has_any_value || matches!(json.get(at + form.len()), Some(b']' | b'}' | b',')))
    })
}

/// Returns the forms of `name=value` or `"name": value`. A string needs no quotes after `=`.
fn named_forms(item: &str) -> Option<Vec<String>> {
    let is_name = |name: &str| {
        !name.is_empty() && name.chars().all(|letter| letter.is_alphanumeric() || letter == '_')
    };
    let Some((name, value)) = item.split_once('=').filter(|(name, _)| is_name(name.trim())) else {
        let object = compact_json(&format!("{{{item}}}")).filter(|_| !item.is_empty())?;
        return Some(vec![object[1..object.len() - 1].to_owned()]);
    };
    let value = value.trim();
    let values = match compact_json(value) {
        _ if value.is_empty() => vec![String::new()],
        Some(json) if json.starts_with(['"', '[', '{']) => vec![json],
        json => json.into_iter().chain([serde_json::Value::from(value).to_string()]).collect(),
    };
    Some(values.iter().map(|value| format!("\"{}\":{value}", name.trim())).collect())
}

/// Splits `list` at the commas outside strings and brackets.
fn split_list(list: &str) -> Vec<&str> {
    let mut items = Vec::new();
    let mut start = 0;
    let mut depth = 0;
    for (at, (byte, is_quoted)) in mark_strings(list.as_bytes()).enumerate() {
        match byte {
            _ if is_quoted => {}
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            b',' if depth == 0 => {
                items.push(list[start..at].trim());
                start = at + 1;
            }
            _ => {}
        }
    }
    items.push(list[start..].trim());
    items
}

/// Returns `text` without the whitespace between its tokens, or `None` if it is not JSON.
pub fn compact_json(text: &str) -> Option<String> {
    serde_json::from_str::<IgnoredAny>(text).ok()?;
    String::from_utf8(compact(text.as_bytes())).ok()
}

fn compact(json: &[u8]) -> Vec<u8> {
    let kept =
        mark_strings(json).filter(|(byte, is_quoted)| *is_quoted || !byte.is_ascii_whitespace());
    kept.map(|(byte, _)| byte).collect()
}

/// Returns each byte of `json`, and whether it is inside a string.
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
