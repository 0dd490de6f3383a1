//! Lays out a Python function within the line length of the package.

use std::fmt::Write;

const WIDTH: usize = 100;
const METHOD_BODY_INDENT: usize = 8;

/// A function or a method.
pub(super) struct Function {
    pub(super) name: String,
    /// The parameters with their types and defaults, including `self` and `*`.
    pub(super) parameters: Vec<String>,
    pub(super) result: String,
    /// The paragraphs of the docstring, each as one line.
    pub(super) paragraphs: Vec<String>,
    /// The `:param` and `:raises` entries of the docstring, each as one line.
    pub(super) fields: Vec<String>,
    /// The lines of the body, without the function's own indentation.
    pub(super) body: Vec<String>,
}

impl Function {
    pub(super) fn write(&self, out: &mut String, indent: &str) {
        let inner = format!("{indent}    ");
        self.write_signature(out, indent, &inner);
        self.write_docstring(out, &inner);
        for line in &self.body {
            let _ = writeln!(out, "{}", format!("{inner}{line}").trim_end());
        }
    }

    fn write_signature(&self, out: &mut String, indent: &str, inner: &str) {
        let Function { name, result, .. } = self;
        let parameters = self.parameters.join(", ");
        let line = format!("{indent}def {name}({parameters}) -> {result}:");
        if line.len() <= WIDTH {
            let _ = writeln!(out, "{line}");
            return;
        }
        let _ = writeln!(out, "{indent}def {name}(");
        if inner.len() + parameters.len() <= WIDTH {
            let _ = writeln!(out, "{inner}{parameters}");
        } else {
            for parameter in &self.parameters {
                let _ = writeln!(out, "{inner}{parameter},");
            }
        }
        let _ = writeln!(out, "{indent}) -> {result}:");
    }

    fn write_docstring(&self, out: &mut String, indent: &str) {
        let opening = format!("{indent}\"\"\"");
        let mut blocks = Vec::new();
        for (index, paragraph) in self.paragraphs.iter().enumerate() {
            blocks.push(wrap(paragraph, if index == 0 { &opening } else { indent }, indent));
        }
        if !self.fields.is_empty() {
            let hanging = format!("{indent}    ");
            blocks.push(self.fields.iter().map(|field| wrap(field, indent, &hanging)).collect());
        }
        let text = blocks.join("\n");
        let one_line = format!("{}\"\"\"", text.trim_end());
        let _ = if one_line.len() <= WIDTH && !one_line.contains('\n') {
            writeln!(out, "{one_line}")
        } else {
            writeln!(out, "{text}{opening}")
        };
    }
}

/// Returns the statements that submit `op` to `client`. `options` has the further arguments of
/// `_submit`, each after a comma.
pub(super) fn submit(client: &str, op: &str, options: &str) -> Vec<String> {
    let statement = |op: &str| format!("return {client}._submit({op}{options})");
    if METHOD_BODY_INDENT + statement(op).len() <= WIDTH {
        vec![statement(op)]
    } else {
        vec![format!("op = {op}"), statement("op")]
    }
}

/// Breaks `text` into lines, of which the first starts with `first` and the others with `rest`.
fn wrap(text: &str, first: &str, rest: &str) -> String {
    let mut out = String::new();
    let mut words = text.split_whitespace();
    let mut line = format!("{first}{}", words.next().unwrap_or_default());
    for word in words {
        if line.len() + 1 + word.len() > WIDTH {
            let _ = writeln!(out, "{line}");
            line = format!("{rest}{word}");
        } else {
            let _ = write!(line, " {word}");
        }
    }
    format!("{out}{line}\n")
}
