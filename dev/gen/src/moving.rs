//! Generates the guides' tables that compare another library's calls with Pinfold's.
//!
//! For each library, `examples/moving` contains two programs that define the same functions, such
//! as `kazoo_theirs` and `kazoo_ours`. Each function becomes a table row. The label is its doc
//! comment in the `theirs` program, and the cells show its code up to the first blank line. The
//! tests of the guides run both programs and compare their output.

use std::fmt::Write as _;
use std::fs;
use xtask::build::languages;

/// Returns the comparison table for `peer`, or `None` if a program or a matching function is
/// missing.
pub(super) fn table(peer: &str) -> Option<String> {
    let text = |side| fs::read_to_string(languages::comparison(peer, side).ok()?).ok();
    let theirs = text("theirs")?;
    let ours = text("ours")?;
    let theirs = rows(&theirs);
    let ours = rows(&ours);
    let mut table = format!("| | {peer} | Pinfold |\n|---|---|---|\n");
    // Undocumented functions, such as callbacks, do not get a row.
    for row in theirs.iter().filter(|row| !row.label.is_empty()) {
        let same = ours.iter().find(|other| other.name == row.name)?;
        // Writing to a `String` cannot fail.
        let _ = writeln!(table, "| {} | {} | {} |", row.label, cell(&row.code), cell(&same.code));
    }
    Some(table)
}

#[derive(Debug, PartialEq, Eq)]
struct Row<'a> {
    name: &'a str,
    label: &'a str,
    code: Vec<&'a str>,
}

/// Extracts a row for every function in `program` except `main`.
///
/// The parser expects formatted code, in which a signature ends with `:` or `{` and the body is
/// indented below it.
fn rows(program: &str) -> Vec<Row<'_>> {
    let lines: Vec<&str> = program.lines().collect();
    let mut rows: Vec<Row<'_>> = Vec::new();
    let mut margin = None;
    for (index, line) in lines.iter().enumerate() {
        let Some(name) = function_name(line).filter(|name| *name != "main") else { continue };
        // Nested functions are part of the enclosing function's row.
        if *margin.get_or_insert(indent(line)) != indent(line) {
            continue;
        }
        let Some(length) = lines[index..].iter().position(|line| line.ends_with([':', '{'])) else {
            continue;
        };
        let mut body = &lines[index + length + 1..];
        let mut label = index.checked_sub(1).map_or("", |above| comment(lines[above]));
        if let Some(text) = body.first().and_then(|first| first.trim().strip_prefix("\"\"\"")) {
            label = text.trim_end_matches("\"\"\"");
            body = &body[1..];
        }
        // A blank line normally ends the code of a row. We skip a leading blank line, because
        // formatters insert one before a nested function.
        body = body.strip_prefix(&[""]).unwrap_or(body);
        let inside = |code: &&&str| !code.is_empty() && indent(code) > indent(line);
        let code: Vec<&str> = body.iter().take_while(inside).copied().collect();
        let step = code.first().map_or(0, |first| indent(first));
        let code = code.into_iter().map(|line| line.get(step..).unwrap_or(line)).collect();
        rows.push(Row { name, label, code });
    }
    rows
}

/// Returns the function name if `line` starts a function definition in any supported language.
fn function_name(line: &str) -> Option<&str> {
    const KEYWORDS: &[&str] = &["if", "for", "while", "switch", "catch", "class", "return", "else"];
    let head = line.split_once('(')?.0;
    let name = head.rsplit([' ', '*']).next()?;
    let is_name =
        !name.is_empty() && name.chars().all(|letter| letter.is_alphanumeric() || letter == '_');
    let is_keyword = head.split_whitespace().next().is_some_and(|word| KEYWORDS.contains(&word));
    (is_name && !is_keyword && line.ends_with([':', '{', ')'])).then_some(name)
}

fn comment(line: &str) -> &str {
    let text = line.trim();
    let text = text.strip_prefix("/**").or_else(|| text.strip_prefix("//")).unwrap_or("");
    text.trim_end_matches("*/").trim()
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// Formats `code` for a table cell, using one code span per line because cells cannot contain code
/// blocks.
fn cell(code: &[&str]) -> String {
    let last = code.len().saturating_sub(1);
    let spans: Vec<String> = code
        .iter()
        .enumerate()
        .map(|(index, line)| {
            // The final `return` exists only so that the test can compare the value.
            let line =
                if index == last { line.strip_prefix("return ").unwrap_or(line) } else { line };
            let fence = if line.contains('`') { "`` " } else { "`" };
            let end: String = fence.chars().rev().collect();
            format!("{fence}{}{end}", line.replace('|', "\\|"))
        })
        .collect();
    spans.join("<br>")
}

#[cfg(test)]
mod tests {
    use super::{Row, cell, rows};

    #[test]
    fn python_function_becomes_a_row() {
        let program = "def get(zk):\n    \"\"\"Read it\"\"\"\n    return zk.get(\"/a\")\n\n    \
                       more\n\n\ndef main():\n    pass\n";
        let code = vec!["return zk.get(\"/a\")"];
        assert_eq!(rows(program), [Row { name: "get", label: "Read it", code }]);
    }

    #[test]
    fn braced_function_becomes_a_row() {
        let program = "/** Read it */\nstatic void get(zhandle_t *zh)\n{\n    int a;\n    \
                       b(a);\n}\nstatic int prototype(void);\n";
        let code = vec!["int a;", "b(a);"];
        assert_eq!(rows(program), [Row { name: "get", label: "Read it", code }]);
        let program = "const rows = {\n  /** Read it */\n  async get(client) {\n    if (a) {\n    \
                       }\n  },\n};\nfor (const row of rows) {\n}\n";
        let code = vec!["if (a) {", "}"];
        assert_eq!(rows(program), [Row { name: "get", label: "Read it", code }]);
    }

    #[test]
    fn cell_has_one_code_span_per_line() {
        assert_eq!(cell(&["with a | b:", "    return c"]), "`with a \\| b:`<br>`    return c`");
        assert_eq!(cell(&["return f(`x`)"]), "`` f(`x`) ``");
    }
}
