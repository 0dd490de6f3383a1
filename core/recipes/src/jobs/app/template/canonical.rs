//! The form of a call that is equal in every attempt, whatever the order of its objects' keys.
//!
//! The names of stored receipts are digests of this text, so it must never change. It is what
//! `json.dumps(..., sort_keys=True)` gives in Python, and `JSON.stringify` of sorted objects in
//! Node. Strings are kept as UTF-16, because both languages allow lone surrogates.

use std::fmt::Write as _;

use super::dialect::Language;
use crate::jobs::app::json_text::tokens;

/// The characters that have a short escape sequence, and the letter of each.
const ESCAPES: [(char, char); 7] =
    [('"', '"'), ('\\', '\\'), ('\n', 'n'), ('\r', 'r'), ('\t', 't'), ('\x08', 'b'), ('\x0c', 'f')];

/// Rewrites valid JSON text.
pub(super) fn canonical(json: &str, language: Language) -> String {
    value(&mut tokens(json), language).unwrap_or_default()
}

/// Rewrites the next value. Returns `None` at the end of an array or an object.
fn value<'a>(tokens: &mut impl Iterator<Item = &'a str>, language: Language) -> Option<String> {
    let (comma, colon) = if language == Language::Python { (", ", ": ") } else { (",", ":") };
    Some(match tokens.next()? {
        "]" | "}" => return None,
        "[" => {
            let items: Vec<_> = std::iter::from_fn(|| value(tokens, language)).collect();
            format!("[{}]", items.join(comma))
        }
        "{" => {
            let mut fields = Vec::new();
            while let Some(key) = tokens.next().filter(|token| *token != "}").map(unquote) {
                let field = quote(&key, language) + colon + &value(tokens, language)?;
                fields.push((rank(&key, language), field));
            }
            fields.sort_unstable();
            let fields: Vec<_> = fields.into_iter().map(|(_, field)| field).collect();
            format!("{{{}}}", fields.join(comma))
        }
        string if string.starts_with('"') => quote(&unquote(string), language),
        "-0.0" if language == Language::Node => "0".to_owned(),
        number if language == Language::Node => number.strip_suffix(".0").unwrap_or(number).into(),
        literal => literal.to_owned(),
    })
}

/// Returns a value that sorts the keys of an object.
fn rank(key: &[u16], language: Language) -> (u32, Vec<u32>) {
    if language == Language::Python {
        let code_point = |decoded: Result<char, std::char::DecodeUtf16Error>| {
            decoded.map_or_else(|lone| lone.unpaired_surrogate().into(), u32::from)
        };
        return (0, char::decode_utf16(key.iter().copied()).map(code_point).collect());
    }
    // A JavaScript object lists the keys that are array indices first, in their numeric order.
    let text = String::from_utf16_lossy(key);
    let index = text.parse().ok().filter(|index: &u32| index.to_string() == text);
    (index.unwrap_or(u32::MAX), key.iter().copied().map(u32::from).collect())
}

fn unquote(string: &str) -> Vec<u16> {
    let mut units = Vec::new();
    let mut chars = string.chars();
    let _quotes = (chars.next(), chars.next_back());
    while let Some(mut c) = chars.next() {
        if c == '\\' {
            let letter = chars.next().unwrap_or(c);
            if letter == 'u' {
                let digits: String = chars.by_ref().take(4).collect();
                units.extend(u16::from_str_radix(&digits, 16));
                continue;
            }
            c = ESCAPES
                .iter()
                .find(|(_, escape)| *escape == letter)
                .map_or(letter, |(plain, _)| *plain);
        }
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    units
}

fn quote(units: &[u16], language: Language) -> String {
    let mut text = String::from('"');
    for decoded in char::decode_utf16(units.iter().copied()) {
        match decoded {
            Ok(c) if let Some((_, letter)) = ESCAPES.iter().find(|(plain, _)| *plain == c) => {
                text.extend(['\\', *letter]);
            }
            Ok(c) if c >= ' ' && (c <= '~' || language == Language::Node) => text.push(c),
            Ok(c) => {
                for unit in c.encode_utf16(&mut [0; 2]) {
                    _ = write!(text, "\\u{unit:04x}");
                }
            }
            Err(lone) => _ = write!(text, "\\u{:04x}", lone.unpaired_surrogate()),
        }
    }
    text + "\""
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected texts are the output of `json.dumps` and `JSON.stringify`.
    #[test]
    fn text_is_that_of_the_released_sdks() {
        let call = "{\"args\":[\t {\"b\":[1.5,-0.0,{}],\"10\":\"\u{e9}\\n\x7f\\ud800\\u001f\",\
                    \"9\":null,\"\u{ff5e}\":1,\"\u{1f600}\":\"\\\"\\\\\",\"09\":[]}]}";
        let python = r#"{"args": [{"09": [], "10": "\u00e9\n\u007f\ud800\u001f", "9": null, "b": "#;
        let rest = r#"[1.5, -0.0, {}], "\uff5e": 1, "\ud83d\ude00": "\"\\"}]}"#;
        assert_eq!(canonical(call, Language::Python), [python, rest].concat());
        let node = "{\"args\":[{\"9\":null,\"10\":\"\u{e9}\\n\x7f\\ud800\\u001f\",\"09\":[],\
                    \"b\":[1.5,0,{}],\"\u{1f600}\":\"\\\"\\\\\",\"\u{ff5e}\":1}]}";
        assert_eq!(canonical(call, Language::Node), node);
    }
}
