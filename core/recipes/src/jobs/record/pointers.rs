//! Finds the placeholders of a JSON payload, given their JSON pointers (RFC 6901).
//!
//! A job stores byte positions. A worker can then insert the results without parsing the payload,
//! and every other value reaches the handler exactly as it was submitted.

use std::collections::HashMap;

use serde::de::IgnoredAny;

use crate::jobs::record::compact::CompactId;
use crate::jobs::record::links::Placeholder;

pub(crate) const PLACEHOLDER: &[u8] = b"null";

/// An array or object that the scan has entered.
struct Container {
    /// The length of the container's own pointer.
    pointer_len: usize,
    /// The index of the current element, or `None` in an object.
    index: Option<usize>,
}

/// Returns the placeholders for `inputs` in ascending order, or a description of the problem.
pub(crate) fn find_placeholders(
    payload: &[u8],
    inputs: &[(&str, CompactId)],
) -> Result<Vec<Placeholder>, String> {
    if inputs.is_empty() {
        return Ok(Vec::new());
    }
    let not_json = |error| format!("a payload with inputs must be JSON: {error}");
    serde_json::from_slice::<IgnoredAny>(payload).map_err(not_json)?;
    let mut wanted = HashMap::with_capacity(inputs.len());
    if let Some((pointer, _)) = inputs.iter().find(|(at, job)| wanted.insert(*at, *job).is_some()) {
        return Err(format!("two inputs have the pointer {pointer:?}"));
    }

    // The parser reports no positions, so this scan finds them. It relies on the JSON being valid.
    let mut found = Vec::new();
    let mut pointer = String::new();
    let mut open = Vec::<Container>::new();
    let mut at = 0;
    let mut is_name_next = false;
    while let Some(byte) = payload.get(at) {
        let mut end = at + 1;
        match byte {
            b'[' | b'{' => {
                is_name_next = *byte == b'{';
                open.push(Container {
                    pointer_len: pointer.len(),
                    index: (!is_name_next).then_some(0),
                });
                pointer.push_str("/0");
            }
            b']' | b'}' => {
                pointer.truncate(open.pop().map_or(0, |closed| closed.pointer_len));
                is_name_next = false;
            }
            b',' => match open.last_mut() {
                Some(Container { pointer_len, index: Some(index) }) => {
                    *index += 1;
                    pointer.truncate(*pointer_len + 1);
                    pointer.push_str(&index.to_string());
                }
                _ => is_name_next = true,
            },
            b'"' => {
                while payload.get(end).is_some_and(|byte| *byte != b'"') {
                    end += if payload[end] == b'\\' { 2 } else { 1 };
                }
                end += 1;
                if std::mem::take(&mut is_name_next) {
                    // A name that is not Unicode has no pointer, and none ends with a lone `~`.
                    let name = serde_json::from_slice::<String>(&payload[at..end]);
                    let escape = |name: String| name.replace('~', "~0").replace('/', "~1");
                    pointer.truncate(open.last().map_or(0, |object| object.pointer_len + 1));
                    pointer.push_str(&name.map_or_else(|_| "~".to_owned(), escape));
                }
            }
            // Outside a string, this letter only occurs in `null`.
            b'n' => found.extend(wanted.remove(pointer.as_str()).map(|job| (at, job))),
            _ => {}
        }
        at = end;
    }

    match inputs.iter().find(|(pointer, _)| wanted.contains_key(pointer)) {
        Some((pointer, job)) => {
            Err(format!("the payload must have null at {pointer:?}, for input {}", job.expand()))
        }
        None => Ok(found),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn positions(payload: &str, pointers: &[&str]) -> Result<Vec<usize>, String> {
        let job = CompactId::parse("t-1").expect("valid job ID");
        let inputs: Vec<_> = pointers.iter().map(|pointer| (*pointer, job)).collect();
        Ok(find_placeholders(payload.as_bytes(), &inputs)?
            .into_iter()
            .map(|(offset, _)| offset)
            .collect())
    }

    #[test]
    fn pointer_selects_exactly_its_null() {
        for (before, after, pointer) in [
            ("", "", ""),
            (r#"[null, "null,\"]", {}, [], "#, ", null]", "/4"),
            (r#"{"a": {"b": null}, "n/~\u00e9": [1e3, {"": "#, "}]}", "/n~1~0é/1/"),
            (r#"[{}, "0", {"\ud800": null, "0": "#, "}]", "/2/0"),
        ] {
            let payload = format!("{before}null{after}");
            assert_eq!(positions(&payload, &[pointer]), Ok(vec![before.len()]), "{payload}");
        }
        assert_eq!(positions("[null,null]", &["/1", "/0"]), Ok(vec![1, 6]));
    }

    #[test]
    fn invalid_pointer_is_named() {
        for (payload, pointers, expected) in [
            ("[1]", &["/0"][..], r#"must have null at "/0""#),
            ("[null]", &["/1"], r#"must have null at "/1""#),
            ("[null]", &["/0", "/0"], "two inputs"),
            ("[null", &["/0"], "must be JSON"),
        ] {
            let problem = positions(payload, pointers).expect_err("an invalid pointer");
            assert!(problem.contains(expected), "{problem}");
        }
    }
}
