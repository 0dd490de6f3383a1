//! Finds comments in the shell blocks of Markdown files.
//!
//! A default zsh has no comments at its prompt, so it passes a pasted one as arguments.

use std::path::Path;

use anyhow::Result;
use fs_err as fs;

use crate::build::workspace;

/// The one page that needs bash. Its comments name the machine on which a command runs.
const RUNBOOK: &str = "docs/runbook.md";

pub(super) fn violations() -> Result<Vec<String>> {
    let mut pages = workspace::files()?;
    pages.retain(|file| file.extension().is_some_and(|extension| extension == "md"));
    pages.retain(|file| file != Path::new(RUNBOOK));

    let mut violations = Vec::new();
    for page in pages {
        for line in commented_lines(&fs::read_to_string(workspace::root().join(&page))?) {
            violations.push(format!(
                "{}:{line}: zsh would pass this comment as arguments; move it into the prose",
                page.display()
            ));
        }
    }
    Ok(violations)
}

/// Returns the numbers of the lines in which a shell command has a comment.
fn commented_lines(page: &str) -> Vec<usize> {
    let mut numbers = Vec::new();
    let mut language = "";
    let mut shell = Shell::default();

    for (line, number) in page.lines().map(str::trim).zip(1..) {
        if let Some(name) = line.strip_prefix("```") {
            (language, shell) = (name, Shell::default());
            continue;
        }
        let command = match language {
            "sh" | "bash" | "shell" | "zsh" => Some(line),
            // A line without a prompt is output.
            "console" => line.strip_prefix("$ "),
            _ => None,
        };
        if command.is_some_and(|command| shell.has_comment(command)) {
            numbers.push(number);
        }
    }
    numbers
}

/// The state that a shell keeps from one line to the next.
#[derive(Default)]
struct Shell {
    /// The character that ends the open string.
    quote: Option<char>,
    /// The line that ends the open here-document.
    delimiter: Option<String>,
}

impl Shell {
    /// Reads the next line, and returns `true` if an unquoted `#` starts a word in it.
    fn has_comment(&mut self, line: &str) -> bool {
        if let Some(delimiter) = &self.delimiter {
            if line == delimiter {
                self.delimiter = None;
            }
            return false;
        }

        let mut is_word_start = true;
        let mut characters = line.char_indices();
        while let Some((index, character)) = characters.next() {
            match (self.quote, character) {
                (None, '#') if is_word_start => return true,
                (None, '\'' | '"') => self.quote = Some(character),
                (None, '<') if self.delimiter.is_none() && !line[..index].ends_with('<') => {
                    self.delimiter = here_document_delimiter(&line[index..]);
                }
                (None | Some('"'), '\\') => drop(characters.next()),
                (Some(quote), _) if quote == character => self.quote = None,
                _ => {}
            }
            is_word_start = character.is_whitespace() || ";&|".contains(character);
        }
        false
    }
}

/// Returns the delimiter if `text` starts with the operator of a here-document, as in `<<'END'`.
fn here_document_delimiter(text: &str) -> Option<String> {
    let rest = text.strip_prefix("<<")?.trim_start_matches(['-', ' ', '\'', '"']);
    let word =
        rest.split(|character: char| !character.is_alphanumeric() && character != '_').next();
    word.filter(|word| !word.is_empty()).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::commented_lines;

    fn in_block(language: &str, text: &str) -> Vec<usize> {
        commented_lines(&format!("# Title\n```{language}\n{text}\n```\n# Heading"))
    }

    #[test]
    fn finds_trailing_and_whole_line_comments() {
        assert_eq!(in_block("sh", "ls  # it's a list\n# Next\nls 'a' \"b\";#c\nls"), [3, 4, 5]);
        assert_eq!(in_block("console", "$ ls # list\n# output"), [3]);
    }

    #[test]
    fn accepts_a_hash_that_starts_no_comment() {
        for text in ["ls a#b $# ${#a} \\#", "ls ' #' \"\\\" #\"", "python -c '\n# text\n'"] {
            assert!(in_block("sh", text).is_empty(), "{text}");
        }
        assert!(in_block("python", "x = 1  # one").is_empty());
    }

    #[test]
    fn here_document_is_text_until_its_delimiter() {
        assert_eq!(in_block("sh", "cat > a <<'END'\n# it's text\nEND\nls # list"), [6]);
        assert_eq!(in_block("sh", "cat <<< END\nls # list"), [4]);
    }
}
