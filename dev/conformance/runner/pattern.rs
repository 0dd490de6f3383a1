//! Pattern matching for values that differ between servers, such as zxids, times and session IDs.

use std::collections::HashMap;

use serde_json::{Map, Value};

/// The values that `$set:name` patterns have captured so far in a case.
pub(crate) type Bindings = HashMap<String, Value>;

/// Matches `value` against `pattern`.
///
/// An object matches if every field of the pattern is present and matches. An array must also have
/// the same length. `{"$exactly": value}` matches only an equal value. These strings are special:
///
/// - `$any` matches any value, including null.
/// - `$set:name` matches any value and binds it to `name`.
/// - `$eq:name` matches the value bound to `name`.
/// - `$gt:name` matches an integer greater than the one bound to `name`.
/// - `$int` matches any integer. Both integer patterns accept numbers and decimal strings.
/// - `$like:text` matches a string in which each `*` of `text` stands for any characters.
/// - `$time` matches a plausible Unix timestamp in milliseconds.
///
/// In `$like` and in any other string, `${name}` expands to the value bound to `name`.
///
/// # Errors
/// Returns the path to the first difference, followed by the expected and actual values.
pub(crate) fn matches(
    pattern: &Value,
    value: &Value,
    bindings: &mut Bindings,
) -> Result<(), String> {
    // Bind all names first, so that a field can refer to a name that a later field binds.
    bind(pattern, value, bindings);
    compare(pattern, value, bindings)
}

fn bind(pattern: &Value, value: &Value, bindings: &mut Bindings) {
    match (pattern, value) {
        (Value::Object(expected), Value::Object(actual)) => {
            let pairs =
                expected.iter().filter_map(|(name, expected)| Some((expected, actual.get(name)?)));
            pairs.for_each(|(expected, actual)| bind(expected, actual, bindings));
        }
        (Value::Array(expected), Value::Array(actual)) => {
            expected
                .iter()
                .zip(actual)
                .for_each(|(expected, actual)| bind(expected, actual, bindings));
        }
        (Value::String(text), _) => {
            if let Some(name) = text.strip_prefix("$set:") {
                bindings.insert(name.to_owned(), value.clone());
            }
        }
        _ => {}
    }
}

fn compare(pattern: &Value, value: &Value, bindings: &Bindings) -> Result<(), String> {
    match (pattern, value) {
        _ if pattern.get("$exactly") == Some(value) => Ok(()),
        (Value::Object(expected), Value::Object(actual)) if !expected.contains_key("$exactly") => {
            match_object(expected, actual, bindings)
        }
        (Value::Array(expected), Value::Array(actual)) if expected.len() == actual.len() => {
            for (index, (expected, actual)) in expected.iter().zip(actual).enumerate() {
                compare(expected, actual, bindings).map_err(|error| format!("[{index}]{error}"))?;
            }
            Ok(())
        }
        (Value::String(text), _) if text.starts_with('$') && !text.starts_with("${") => {
            match_special(text, value, bindings)
        }
        (Value::String(text), Value::String(actual)) if expand_text(text, bindings) == *actual => {
            Ok(())
        }
        _ if pattern == value => Ok(()),
        _ => Err(format!(": expected {pattern}, got {value}")),
    }
}

fn match_object(
    expected: &Map<String, Value>,
    actual: &Map<String, Value>,
    bindings: &Bindings,
) -> Result<(), String> {
    for (name, pattern) in expected {
        let Some(value) = actual.get(name) else {
            return Err(format!(".{name}: missing from {}", Value::Object(actual.clone())));
        };
        compare(pattern, value, bindings).map_err(|error| format!(".{name}{error}"))?;
    }
    Ok(())
}

fn match_special(text: &str, value: &Value, bindings: &Bindings) -> Result<(), String> {
    // The lower bound for `$time` is 2020-09-13. It accepts any current time, but rejects 0 and
    // timestamps that are in seconds.
    const MIN_TIME_MS: i64 = 1_600_000_000_000;
    let (kind, name) = text.split_once(':').unwrap_or((text, ""));
    let is_match = match kind {
        "$any" | "$set" => true,
        "$eq" => bindings.get(name) == Some(value),
        "$gt" => integer(value) > bindings.get(name).and_then(integer),
        "$int" => integer(value).is_some(),
        "$like" => {
            value.as_str().is_some_and(|actual| glob_matches(&expand_text(name, bindings), actual))
        }
        "$time" => integer(value).is_some_and(|time| time > MIN_TIME_MS),
        _ => return Err(format!(": unknown pattern {text}")),
    };
    if is_match {
        return Ok(());
    }
    let other = bindings.get(name).map(|value| format!(" ({value})")).unwrap_or_default();
    Err(format!(": expected {text}{other}, got {value}"))
}

fn integer(value: &Value) -> Option<i64> {
    value.as_i64().or_else(|| value.as_str()?.parse().ok())
}

/// Expands `${name}` in every string of `value`, and replaces `{"$repeat": [text, count]}` with
/// `count` copies of `text`.
pub(crate) fn expand(value: &Value, bindings: &Bindings) -> Value {
    if let Some([Value::String(text), count]) = value["$repeat"].as_array().map(Vec::as_slice) {
        let count = count.as_u64().and_then(|count| usize::try_from(count).ok());
        return Value::String(text.repeat(count.unwrap_or(0)));
    }
    match value {
        Value::String(text) => Value::String(expand_text(text, bindings)),
        Value::Array(items) => items.iter().map(|item| expand(item, bindings)).collect(),
        Value::Object(fields) => {
            Value::Object(fields.iter().map(|(k, v)| (k.clone(), expand(v, bindings))).collect())
        }
        other => other.clone(),
    }
}

/// Replaces each `${name}` in `text` with the value bound to `name`.
pub(crate) fn expand_text(text: &str, bindings: &Bindings) -> String {
    let mut text = text.to_owned();
    for (name, value) in bindings {
        let placeholder = format!("${{{name}}}");
        if text.contains(&placeholder) {
            let replacement = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            text = text.replace(&placeholder, &replacement);
        }
    }
    text
}

/// Returns `true` if `text` matches `pattern`, in which `*` matches any sequence of characters.
pub fn glob_matches(pattern: &str, text: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once('*') else { return pattern == text };
    let Some(text) = text.strip_prefix(prefix) else { return false };
    (0..=text.len()).filter_map(|at| text.get(at..)).any(|suffix| glob_matches(rest, suffix))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Bindings, expand, glob_matches, matches};

    #[test]
    fn a_star_matches_any_text() {
        for (glob, text) in [("*", ""), ("a*c", "abc"), ("a*", "a"), ("*b*", "abc"), ("a", "a")] {
            assert!(glob_matches(glob, text), "{glob} {text}");
        }
        for (glob, text) in [("a", "ab"), ("a*c", "ab"), ("", "a"), ("*b", "abc")] {
            assert!(!glob_matches(glob, text), "{glob} {text}");
        }
    }

    #[test]
    fn later_patterns_can_use_bound_values() {
        let mut bindings = Bindings::new();
        let pattern = json!({"czxid": "$set:z", "list": [1, "$any"]});
        let value = json!({"czxid": "7", "list": [1, null], "more": 1});
        assert_eq!(matches(&pattern, &value, &mut bindings), Ok(()));
        let later = json!({"mzxid": "$gt:z"});
        assert_eq!(matches(&later, &json!({"mzxid": "10"}), &mut bindings), Ok(()));
        assert!(matches(&later, &json!({"mzxid": "7"}), &mut bindings).is_err());
        assert_eq!(expand(&json!({"path": "/x${z}"}), &bindings), json!({"path": "/x7"}));
        assert_eq!(
            expand(&json!({"data": {"$repeat": ["x", 3]}}), &bindings),
            json!({"data": "xxx"})
        );
    }

    #[test]
    fn exactly_and_like_reject_other_values() {
        let accepts = |pattern, value| matches(&pattern, &value, &mut Bindings::new()).is_ok();
        assert!(!accepts(json!({"$exactly": {"done": 1}}), json!({"done": 1, "failed": 1})));
        assert!(!accepts(json!("$like:*paused"), json!("resumed")));
    }

    #[test]
    fn the_error_contains_the_path_to_the_difference() {
        let actual = matches(
            &json!({"stat": {"version": 1}}),
            &json!({"stat": {"version": 2}}),
            &mut Bindings::new(),
        );
        assert_eq!(actual, Err(".stat.version: expected 1, got 2".to_owned()));
    }
}
