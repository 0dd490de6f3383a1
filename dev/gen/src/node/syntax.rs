//! Formats TypeScript names, literals, lists and comments.

use std::fmt::Write;

use pinfold_glue::api::Default;

/// The line width of the formatter.
pub(super) const WIDTH: usize = 100;

/// Appends `text` as a JSDoc comment. A comment at the top level follows an empty line.
pub(super) fn doc(out: &mut String, indent: &str, text: &str) {
    if indent.is_empty() {
        out.push('\n');
    }
    out.push_str(&comment(indent, &[vec![text.to_owned()]]));
}

/// Returns a JSDoc comment, wrapped to `WIDTH` columns. Each text of a paragraph starts a line.
pub(super) fn comment(indent: &str, paragraphs: &[Vec<String>]) -> String {
    let width = WIDTH - indent.len() - " * ".len();
    let mut lines = Vec::new();
    for paragraph in paragraphs {
        if !lines.is_empty() {
            lines.push(String::new());
        }
        lines.extend(paragraph.iter().flat_map(|text| wrapped(&text.replace("*/", "* /"), width)));
    }
    if let [line] = lines.as_slice()
        && indent.len() + line.len() + "/**  */".len() <= WIDTH
    {
        return format!("{indent}/** {line} */\n");
    }

    let mut out = format!("{indent}/**\n");
    for line in lines {
        let _ = writeln!(out, "{}", format!("{indent} * {line}").trim_end());
    }
    out + indent + " */\n"
}

/// Returns `items` between `start` and `end`, on one line if they fit and otherwise one on each.
pub(super) fn list(indent: &str, start: &str, items: &[String], end: &str) -> String {
    let line = format!("{indent}{start}{}{end}", items.join(", "));
    if line.len() <= WIDTH {
        return line + "\n";
    }

    let mut out = format!("{indent}{start}\n");
    for item in items {
        let _ = writeln!(out, "{indent}  {item},");
    }
    out + indent + end + "\n"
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
