//! A parser for the Java properties format that zoo.cfg uses.
//!
//! A setting is written as `key=value`, `key: value` or `key value`. A backslash starts an escape
//! sequence or continues the setting on the next line.

use std::io;
use std::iter::Peekable;
use std::str::Chars;

use crate::config::setting::Setting;
use crate::error::ServerError;

/// A parsed key and value, with their position in the file.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Property {
    /// The number of the setting's first line, starting at 1.
    line: usize,
    /// The number of the setting's last line.
    end: usize,
    key: String,
    /// The value, with surrounding whitespace removed as in ZooKeeper.
    value: String,
}

/// Calls `apply` for each setting in file order. `name` identifies the file in error messages.
///
/// # Errors
///
/// Returns an error if the text contains a private key or an invalid escape sequence, or if `apply`
/// fails.
pub(crate) fn for_each(
    text: &str,
    name: &str,
    mut apply: impl FnMut(&Setting) -> Result<(), ServerError>,
) -> Result<(), ServerError> {
    reject_private_key(text, name)?;
    let bad_escape = |line| {
        let place = format!("{name}, line {line}");
        let setting = Setting { place: &place, key: "\\u", value: "" };
        setting.invalid("must be followed by four hexadecimal digits")
    };
    for Property { line, key, value, .. } in parse(text).map_err(bad_escape)? {
        let place = format!("{name}, line {line}");
        apply(&Setting { place: &place, key: &key, value: &value })?;
    }
    Ok(())
}

/// Fails if a key was pasted in place of its path. Each of its lines would become an unknown
/// setting, which the server logs and shows to the callers of its admin commands.
fn reject_private_key(text: &str, name: &str) -> Result<(), ServerError> {
    let is_comment = |line: &str| line.trim_start_matches(is_space).starts_with(['#', '!']);
    let mut lines = text.lines().flat_map(|line| line.split('\r'));
    let found = lines.position(|line| line.contains("PRIVATE KEY-----") && !is_comment(line));
    let Some(index) = found else { return Ok(()) };
    let reason = format!(
        "line {} contains a private key; move the key to a file of its own, and give that file's \
         path",
        index + 1
    );
    let source = io::Error::new(io::ErrorKind::InvalidData, reason);
    Err(ServerError::ConfigFile { path: name.into(), source })
}

/// Returns the lines of `text`, omitting the settings whose key matches `is_left_out`.
pub(crate) fn lines_without(text: &str, is_left_out: impl Fn(&str) -> bool) -> Vec<&str> {
    let left_out: Vec<Property> = parse(text).unwrap_or_default();
    let left_out: Vec<_> = left_out.iter().filter(|setting| is_left_out(&setting.key)).collect();
    let is_kept = |line: usize| {
        !left_out.iter().any(|property| (property.line..=property.end).contains(&line))
    };
    // As in `parse`, a carriage return alone also ends a line.
    let lines = text.lines().flat_map(|line| line.split('\r'));
    lines.enumerate().filter(|(at, _)| is_kept(at + 1)).map(|(_, line)| line).collect()
}

/// Returns `text` with `mask` in place of the value of each setting whose key matches `is_masked`.
/// Settings that are commented out are masked too.
pub(crate) fn mask_values(text: &str, is_masked: impl Fn(&str) -> bool, mask: &str) -> String {
    let properties = parse(text).unwrap_or_default();
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut masked = String::new();
    for (number, line) in (1..).zip(text.lines()) {
        let property =
            properties.iter().find(|property| (property.line..=property.end).contains(&number));
        let key = match property {
            Some(property) => Some(property.key.as_str()).filter(|key| is_masked(key)),
            None => {
                let mut ends = line.match_indices(['=', ':', ' ', '\t']);
                ends.find_map(|(end, _)| Some(&line[..end]).filter(|key| is_masked(key)))
            }
        };
        match key {
            Some(_) if property.is_some_and(|property| property.line < number) => {}
            Some(key) => masked.extend([key, "=", mask, "\n"]),
            None => masked.extend([line, "\n"]),
        }
    }
    masked
}

/// Parses all settings in file order.
///
/// # Errors
///
/// Returns the line number if a `\u` is not followed by four hexadecimal digits.
fn parse(text: &str) -> Result<Vec<Property>, usize> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text).replace("\r\n", "\n");
    let mut lines = text.split(['\n', '\r']).enumerate();
    let mut properties = Vec::new();
    while let Some((index, first)) = lines.next() {
        let first = first.trim_start_matches(is_space);
        // A line with only a backslash counts as empty. It does not start a setting, so the next
        // line can still be a comment.
        if matches!(first, "" | "\\") || first.starts_with(['#', '!']) {
            continue;
        }
        let mut logical_line = first.to_owned();
        let mut end = index + 1;
        while is_continued(&logical_line) {
            logical_line.pop();
            let Some((index, next)) = lines.next() else { break };
            end = index + 1;
            logical_line.push_str(next.trim_start_matches(is_space));
        }
        let line = index + 1;
        let (key, value) = split(&logical_line).ok_or(line)?;
        properties.push(Property { line, end, key, value });
    }
    Ok(properties)
}

fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\u{c}')
}

/// Returns `true` if the line ends with an unescaped backslash. This is the case if the number of
/// trailing backslashes is odd.
fn is_continued(line: &str) -> bool {
    let before = line.trim_end_matches('\\');
    (line.len() - before.len()) % 2 == 1
}

/// Splits a line into its key and value. Returns `None` if an escape sequence is invalid.
fn split(line: &str) -> Option<(String, String)> {
    let mut rest = line.chars().peekable();
    let key = take_until(&mut rest, |c| is_space(c) || c == '=' || c == ':')?;
    while rest.next_if(|c| is_space(*c)).is_some() {}
    if rest.next_if(|c| matches!(c, '=' | ':')).is_some() {
        while rest.next_if(|c| is_space(*c)).is_some() {}
    }
    let value = take_until(&mut rest, |_| false)?;
    Some((key, value.trim_matches(|c| c <= ' ').to_owned()))
}

/// Consumes characters until `ends` returns `true` for a character. Escape sequences in the
/// consumed text are decoded.
fn take_until(rest: &mut Peekable<Chars<'_>>, ends: impl Fn(char) -> bool) -> Option<String> {
    let mut units: Vec<u16> = Vec::new();
    while let Some(c) = rest.next_if(|c| !ends(*c)) {
        let c = match c {
            '\\' => match rest.next() {
                Some('u') => {
                    units.push(code_unit(rest)?);
                    continue;
                }
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\u{c}',
                Some(other) => other,
                None => break,
            },
            c => c,
        };
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    // Decode as UTF-16 because two `\u` escapes may form a surrogate pair.
    Some(String::from_utf16_lossy(&units))
}

fn code_unit(rest: &mut Peekable<Chars<'_>>) -> Option<u16> {
    let mut value = 0;
    for _ in 0..4 {
        value = value * 16 + rest.next()?.to_digit(16)?;
    }
    u16::try_from(value).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(usize, String, String)> {
        let properties = parse(text).unwrap();
        properties.into_iter().map(|p| (p.line, p.key, p.value)).collect()
    }

    fn single(text: &str) -> (String, String) {
        let mut all = pairs(text);
        assert_eq!(all.len(), 1, "{text:?}");
        let (_, key, value) = all.remove(0);
        (key, value)
    }

    #[test]
    fn key_ends_at_a_separator_or_whitespace() {
        for text in ["k=v", "k:v", "k v", "k\tv", " k = v ", "k : v", "k   v\r\n", "\u{c}k=v\r"] {
            assert_eq!(single(text), ("k".into(), "v".into()), "{text:?}");
        }
        assert_eq!(single("k = = v"), ("k".into(), "= v".into()), "only one separator counts");
        assert_eq!(single("k"), ("k".into(), String::new()));
        assert_eq!(single("super=super:abc="), ("super".into(), "super:abc=".into()));
    }

    #[test]
    fn continued_lines_keep_their_first_line_number() {
        let text =
            "# a comment ends with its line \\\na=1,\\\n   2,\\\n#3\n\n! another\nb=4\\\\\nc=5\\";
        let expected = [(2, "a", "1,2,#3"), (7, "b", "4\\"), (8, "c", "5")];
        let expected = expected.map(|(line, key, value)| (line, key.into(), value.into()));
        assert_eq!(pairs(text), expected);
        assert_eq!(pairs("\\\n\nd=6"), [(3, "d".into(), "6".into())]);
        assert_eq!(pairs("\\\n#x=1"), []);
    }

    #[test]
    fn escapes_are_resolved() {
        assert_eq!(single(r"a\ b\=c=d"), ("a b=c".into(), "d".into()));
        assert_eq!(single(r"k=a\tb\qc"), ("k".into(), "a\tbqc".into()));
        assert_eq!(single(r"k=\u00e9\ud83d\ude00"), ("k".into(), "é😀".into()));
        assert_eq!(parse("a=1\nk=\\u12x4\n"), Err(2));
        assert_eq!(parse("k=\\u12"), Err(1));
    }

    #[test]
    fn settings_are_left_out_with_every_line_end() {
        for end in ["\n", "\r\n", "\r"] {
            let text = ["a=1", "b=2\\", "3", "c=4"].join(end);
            assert_eq!(lines_without(&text, |key| key == "b"), ["a=1", "c=4"], "{end:?}");
        }
    }
}
