//! Parses a template's function that has the decorator `@operation`.

use pinfold_glue::api::Operation;
use pinfold_glue::table::API;

const QUOTES: &str = "\"\"\"";

/// A function as a template declares it.
pub(super) struct Declaration<'a> {
    pub(super) indent: &'a str,
    pub(super) operation: &'static Operation,
    /// The keywords of the decorator, each with its expression.
    pub(super) keywords: Vec<(&'a str, &'a str)>,
    pub(super) name: &'a str,
    pub(super) parameters: Vec<&'a str>,
    pub(super) result: Option<&'a str>,
    /// The paragraphs and the fields of the docstring, each as one line.
    pub(super) doc: Vec<String>,
    /// The lines after the docstring, without the function's own indentation.
    pub(super) body: Vec<&'a str>,
}

impl<'a> Declaration<'a> {
    /// Returns the declaration that `lines` start with, if any, and the number of its lines.
    pub(super) fn parse(lines: &[&'a str]) -> Option<(Self, usize)> {
        let (indent, decorator) = lines[0].split_once("@operation(")?;
        let (decorator, _) = split_arguments(decorator);
        let operation = decorator[0].trim_matches('"');
        let operation = API.entry(operation).unwrap_or_else(|| panic!("unknown {operation}"));
        let keywords = decorator[1..].iter().filter_map(|keyword| keyword.split_once('='));

        let signature = lines[1].trim().strip_prefix("def ").and_then(|rest| rest.split_once('('));
        let (name, mut line) = signature.unwrap_or_else(|| panic!("not a function: {}", lines[1]));
        let (mut parameters, mut lines_read) = (Vec::new(), 2);
        let rest = loop {
            let (more, after) = split_arguments(line);
            parameters.extend(more);
            if let Some(after) = after {
                break after;
            }
            line = lines[lines_read];
            lines_read += 1;
        };
        let (result, statement) = rest.split_once(':').expect("a signature ends with a colon");

        let block = indented_block(&lines[lines_read..], &format!("{indent}    "));
        let (doc, mut body) = split_docstring(&block);
        body.extend(statement.strip_prefix(' '));
        let declaration = Declaration {
            indent,
            operation,
            keywords: keywords.collect(),
            name,
            parameters,
            result: result.strip_prefix(" -> "),
            doc,
            body,
        };
        Some((declaration, lines_read + block.len()))
    }

    pub(super) fn parameter_names(&self) -> impl Iterator<Item = &'a str> {
        self.parameters.iter().map(|it| it.split_once(':').map_or(*it, |(name, _)| name))
    }

    pub(super) fn has_parameter(&self, name: &str) -> bool {
        self.parameter_names().any(|other| other == name)
    }
}

/// Splits a line of an argument list. If the list ends there, also returns the text after it.
fn split_arguments(line: &str) -> (Vec<&str>, Option<&str>) {
    let (mut arguments, mut start, mut end, mut depth) = (Vec::new(), 0, line.len(), 0);
    for (index, ch) in line.char_indices() {
        match ch {
            ')' if depth == 0 => {
                end = index;
                break;
            }
            ',' if depth == 0 => {
                arguments.push(line[start..index].trim());
                start = index + 1;
            }
            '(' | '[' => depth += 1,
            ')' | ']' => depth -= 1,
            _ => {}
        }
    }
    arguments.push(line[start..end].trim());
    arguments.retain(|argument| !argument.is_empty());
    (arguments, line[end..].strip_prefix(')'))
}

/// Returns the leading lines that have `indent`, without it, and the empty lines between them.
fn indented_block<'a>(lines: &[&'a str], indent: &str) -> Vec<&'a str> {
    let inner = |line: &&'a str| if line.is_empty() { Some("") } else { line.strip_prefix(indent) };
    let mut block: Vec<&str> = lines.iter().map_while(inner).collect();
    while block.last() == Some(&"") {
        block.pop();
    }
    block
}

/// Splits the lines of a function into the entries of its docstring and its statements.
fn split_docstring<'a>(block: &[&'a str]) -> (Vec<String>, Vec<&'a str>) {
    let has_docstring = block.first().is_some_and(|line| line.starts_with(QUOTES));
    let last = block.iter().position(|line| line.ends_with(QUOTES)).filter(|_| has_docstring);
    let (docstring, body) = block.split_at(last.map_or(0, |index| index + 1));
    let text = docstring.join("\n").replace(QUOTES, "");
    let text = text.replace("\n:param", "\n\n:param").replace("\n:raises", "\n\n:raises");
    let entries = text.split("\n\n").map(|entry| entry.trim().replace('\n', " "));
    (entries.filter(|entry| !entry.is_empty()).collect(), body.to_vec())
}
