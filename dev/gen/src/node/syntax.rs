//! Formats TypeScript names, literals and comments.

use std::fmt::Write;

use pinfold_glue::api::Default;

/// The line width of the formatter.
pub(super) const WIDTH: usize = 100;

/// Appends `text` as a JSDoc comment, wrapped to `WIDTH` columns.
pub(super) fn doc(out: &mut String, indent: &str, text: &str) {
    let text = text.replace("*/", "* /");
    if indent.is_empty() {
        out.push('\n');
    }
    if indent.len() + text.len() + 7 <= WIDTH {
        let _ = writeln!(out, "{indent}/** {text} */");
        return;
    }
    let _ = writeln!(out, "{indent}/**");
    for line in wrapped(&text, WIDTH - indent.len() - " * ".len()) {
        let _ = writeln!(out, "{indent} * {line}");
    }
    let _ = writeln!(out, "{indent} */");
}

/// Wraps `text` into lines of at most `width` columns.
pub(super) fn wrapped(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split_whitespace() {
        let line = lines.last_mut().expect("`lines` starts with one element");
        match line.len() {
            0 => line.push_str(word),
            len if len + 1 + word.len() <= width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

pub(super) fn literal(default: Default) -> String {
    match default {
        Default::Number(number) => number.to_string(),
        Default::Real(number) => number.to_string(),
        Default::Bool(flag) => flag.to_string(),
        Default::Null | Default::ClientAcl => "null".to_owned(),
        Default::Empty => "[]".to_owned(),
        Default::Variant(name) => format!("\"{name}\""),
    }
}

pub(super) fn pascal(name: &str) -> String {
    name.split('_').map(capitalized).collect()
}

pub(crate) fn camel(name: &str) -> String {
    let mut words = name.split('_');
    let first = words.next().unwrap_or_default().to_owned();
    first + &words.map(capitalized).collect::<String>()
}

fn capitalized(word: &str) -> String {
    let mut chars = word.chars();
    chars.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(chars).collect()
}

#[cfg(test)]
mod tests {
    use super::{camel, pascal};

    #[test]
    fn names_use_javascript_conventions() {
        assert_eq!(camel("session_timeout_ms"), "sessionTimeoutMs");
        assert_eq!(pascal("watch_event"), "WatchEvent");
    }
}
