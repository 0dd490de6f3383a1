//! Finds whole values in the arguments of a job, from a text such as `12, width=640`.

use memchr::memmem;
use serde_json::Value;

use super::json::{Member, ascii, compact, compact_json, members, top_level};

/// The text that precedes the positional and the keyword arguments in the payload of an App's job.
const ARGUMENT_LABELS: [&[u8]; 2] = [br#"{"args":"#, br#","kwargs":"#];

/// A list of values, as the console shows those of a call. A payload must contain all of them.
///
/// All names and values are compact JSON in lower case.
#[derive(Clone, Debug)]
pub(super) struct ArgumentSearch {
    named: Vec<NamedValue>,
    /// The alternative forms of each `"name": value`, and of the run of positional values. They
    /// match at any depth.
    fragments: Vec<Vec<String>>,
}

/// `name=value`, which matches a keyword argument or a property of a positional object. Each dot
/// in the name leads one object deeper.
#[derive(Clone, Debug)]
struct NamedValue {
    /// The alternative forms of the name.
    names: Vec<String>,
    /// The alternative forms of the value. Without any, every value matches.
    values: Vec<String>,
}

impl ArgumentSearch {
    /// Returns `None` unless `text` has a named value, several values, or a value in parentheses.
    pub(super) fn parse(text: &str) -> Option<ArgumentSearch> {
        let text = with_double_quotes(&text.trim().to_ascii_lowercase());
        let list = text.strip_prefix('(').unwrap_or(&text);
        let list = list.strip_suffix(')').unwrap_or(list);
        let items = split_list(list);
        let mut named = Vec::new();
        let mut fragments = Vec::new();
        let mut positional = Vec::new();
        for item in &items {
            if let Some((name, value)) = split_named(item) {
                named.push(NamedValue::new(name, value));
            } else if let Some(property) = compact_property(item) {
                fragments.push(with_escapes(vec![property]));
            } else {
                positional.push(compact_json(item)?);
            }
        }
        if positional.len() == 1 && items.len() == 1 && list == text {
            return None;
        }
        if !positional.is_empty() {
            fragments.push(with_escapes(vec![positional.join(",")]));
        }
        Some(ArgumentSearch { named, fragments })
    }

    /// Returns `true` if the list has a name without a dot, which only an argument can match.
    pub(super) fn names_argument(&self) -> bool {
        self.named.iter().any(|named| !named.names[0].contains('.'))
    }

    /// Returns `true` if each value is in `payload`, which can be cut off.
    pub(super) fn is_in(&self, payload: &[u8]) -> bool {
        let json = compact(payload).to_ascii_lowercase();
        let has_fragment =
            |form: &String| without_labels(&json).iter().any(|part| has_members(part, form));
        self.fragments.iter().all(|forms| forms.iter().any(has_fragment))
            && self.named.iter().all(|named| named.is_in(&json))
    }
}

impl NamedValue {
    fn new(name: &str, value: &str) -> NamedValue {
        // A string needs no quotes.
        let values = match compact_json(value) {
            _ if value.is_empty() => Vec::new(),
            Some(json) if json.starts_with(['"', '[', '{']) => vec![json],
            json => json.into_iter().chain([Value::from(value).to_string()]).collect(),
        };
        NamedValue { names: with_escapes(vec![name.to_owned()]), values: with_escapes(values) }
    }

    fn is_in(&self, json: &[u8]) -> bool {
        let arguments = named_arguments(json);
        self.names.iter().any(|name| self.is_among(&arguments, name.as_bytes()))
    }

    fn is_among(&self, properties: &[Member<'_>], path: &[u8]) -> bool {
        properties.iter().any(|member| {
            let Some((name, value)) = member.property() else { return false };
            let is_wanted = |form: &String| member.is_complete && form.as_bytes() == value;
            match path.strip_prefix(name) {
                Some([]) => self.values.is_empty() || self.values.iter().any(is_wanted),
                Some([b'.', rest @ ..]) => self.is_among(&members(value), rest),
                _ => false,
            }
        })
    }
}

/// Returns the keyword arguments of a call, and the properties of its positional objects. Any
/// other array counts as positional arguments, and any other object as keyword arguments.
fn named_arguments(json: &[u8]) -> Vec<Member<'_>> {
    fn properties_in(array: &[u8]) -> Vec<Member<'_>> {
        members(array).iter().flat_map(|element| members(element.text)).collect()
    }
    if json.starts_with(b"[") {
        return properties_in(json);
    }
    let unwrapped = members(json).into_iter().flat_map(|member| match member.property() {
        Some((b"args", array @ [b'[', ..])) => properties_in(array),
        Some((b"kwargs", object @ [b'{', ..])) => members(object),
        _ => vec![member],
    });
    unwrapped.collect()
}

/// Returns the parts of a payload around [`ARGUMENT_LABELS`], which would match in every job.
pub(super) fn without_labels(payload: &[u8]) -> [&[u8]; 2] {
    let [positional, keyword] = ARGUMENT_LABELS;
    let Some(call) = payload.strip_prefix(positional) else { return [payload, &[]] };
    memmem::find(call, keyword).map_or([call, &[]], |at| [&call[..at], &call[at + keyword.len()..]])
}

/// Returns `true` if `form` is made up of whole members of an array or object in `json`.
fn has_members(json: &[u8], form: &str) -> bool {
    memmem::find_iter(json, form).any(|at| {
        matches!(json[..at].last(), Some(b'[' | b'{' | b','))
            && matches!(json.get(at + form.len()), Some(b']' | b'}' | b','))
    })
}

/// Adds to `forms` those in which Python stores them.
fn with_escapes(mut forms: Vec<String>) -> Vec<String> {
    let escaped = Vec::from_iter(forms.iter().filter(|form| !form.is_ascii()).map(|it| ascii(it)));
    forms.extend(escaped);
    forms
}

/// Returns the name and the value of `name=value`.
fn split_named(item: &str) -> Option<(&str, &str)> {
    let is_word = |word: &str| {
        !word.is_empty() && word.chars().all(|letter| letter.is_alphanumeric() || letter == '_')
    };
    let (name, value) = item.split_once('=')?;
    name.trim().split('.').all(is_word).then(|| (name.trim(), value.trim()))
}

/// Returns the compact form of `"name": value`.
fn compact_property(item: &str) -> Option<String> {
    let object = compact_json(&format!("{{{item}}}")).filter(|_| !item.is_empty())?;
    Some(object[1..object.len() - 1].to_owned())
}

/// Splits `list` at its commas, and at the spaces between named values. Those inside strings and
/// brackets do not count.
fn split_list(list: &str) -> Vec<&str> {
    let is_named = |text| split_named(text).is_some();
    let mut items = Vec::new();
    let mut start = 0;
    for (at, byte) in top_level(list.as_bytes()) {
        if byte == b',' || (byte == b' ' && is_named(&list[start..at]) && is_named(&list[at..])) {
            items.push(list[start..at].trim());
            start = at + 1;
        }
    }
    items.push(list[start..].trim());
    items
}

/// Rewrites the strings in single quotes, such as `'ann'`, as JSON. A quote inside a word is an
/// apostrophe.
fn with_double_quotes(text: &str) -> String {
    let mut rewritten = String::new();
    let mut rest = text;
    while let Some(at) = rest.find(['\'', '"']) {
        let (before, string) = rest.split_at(at);
        rewritten.push_str(before);
        rest = string;
        let quote = char::from(string.as_bytes()[0]);
        let is_apostrophe = quote == '\'' && rewritten.ends_with(char::is_alphanumeric);
        let end = closing_quote(string, quote).filter(|_| !is_apostrophe).unwrap_or(0);
        if quote == '\'' && end > 0 {
            let content = string[1..end].replace("\\'", "'").replace('"', "\\\"");
            rewritten.extend(["\"", &content, "\""]);
        } else {
            rewritten.push_str(&string[..=end]);
        }
        rest = &rest[end + 1..];
    }
    rewritten + rest
}

/// Returns the offset of the quote that ends the string with which `text` begins.
fn closing_quote(text: &str, quote: char) -> Option<usize> {
    let mut is_escaped = false;
    text.char_indices().skip(1).find_map(|(at, letter)| {
        let is_end = letter == quote && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        is_end.then_some(at)
    })
}
