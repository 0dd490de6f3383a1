//! Reads JSON text without converting its numbers and strings.

use std::str::Utf8Error;

/// Returns the text of a payload, without a byte order mark.
pub(super) fn decode_payload(payload: &[u8]) -> Result<&str, Utf8Error> {
    let text = std::str::from_utf8(payload)?;
    Ok(text.strip_prefix('\u{feff}').unwrap_or(text))
}

/// Splits valid JSON text into brackets, strings and other literals. Omits commas and colons.
pub(super) fn tokens(mut text: &str) -> impl Iterator<Item = &str> {
    let is_separator = |c: char| c.is_ascii_whitespace() || matches!(c, ',' | ':');
    std::iter::from_fn(move || {
        text = text.trim_start_matches(is_separator);
        let len = match text.bytes().next()? {
            b'[' | b']' | b'{' | b'}' => 1,
            b'"' => string_len(text),
            _ => text.find(|c| is_separator(c) || matches!(c, ']' | '}')).unwrap_or(text.len()),
        };
        let token;
        (token, text) = text.split_at(len);
        Some(token)
    })
}

/// Returns the length of the string with which `text` starts, including its quotes.
fn string_len(text: &str) -> usize {
    let mut is_escaped = false;
    let is_end = |byte: u8| {
        let is_end = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    };
    text.bytes().skip(1).position(is_end).map_or(text.len(), |end| end + 2)
}

/// Fails if `json` has an integer that would be rounded as a [`serde_json::Value`].
pub(super) fn check_integers(json: &[u8]) -> Result<(), String> {
    // Every integer with fewer digits fits into 64 bits.
    if json.split(|byte| !byte.is_ascii_digit()).all(|digits| digits.len() < 19) {
        return Ok(());
    }
    let is_rounded = |token: &&str| {
        token.trim_start_matches('-').bytes().all(|byte| byte.is_ascii_digit())
            && token.parse::<i64>().is_err()
            && token.parse::<u64>().is_err()
            // JavaScript writes a large floating-point number, such as 1e20, without an exponent.
            && token.parse::<f64>().is_ok_and(|number| number.to_string() != *token)
    };
    tokens(&String::from_utf8_lossy(json)).find(is_rounded).map_or(Ok(()), |integer| {
        Err(format!("the integer {integer} does not fit into 64 bits; send it as a string"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_integers_that_would_change_are_rejected() {
        let exact = r#"[18446744073709551615,-9223372036854775808,100000000000000000000,
            "18446744073709551617\"", 1.18446744073709551617]"#;
        assert_eq!(check_integers(exact.as_bytes()), Ok(()));
        for integer in ["18446744073709551617", "-9223372036854775809"] {
            let error = check_integers(format!(r#"{{"a\\":[{integer}]}}"#).as_bytes()).unwrap_err();
            assert!(error.contains(integer), "{error}");
        }
    }
}
