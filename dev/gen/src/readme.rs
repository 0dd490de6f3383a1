//! Fills the generated regions of Markdown pages with tested example code.
//!
//! A region starts with `<!-- from SOURCE -->` and ends with `<!-- end -->`. `SOURCE` is one of:
//!
//! - The path of a file, which is copied as a code block. If the file has lines that contain
//!   `[readme` and `readme]`, only the part between them is copied.
//! - `PATH#NAME`, which copies the part of that file between `[readme NAME` and `readme]`.

use std::fs;
use std::path::{Path, PathBuf};

use xtask::build::workspace;

use crate::Outputs;

pub(crate) fn outputs() -> Outputs {
    let files = workspace::files().unwrap_or_default();
    let pages = files.into_iter().filter(|file| file.extension().is_some_and(|end| end == "md"));
    let spliced = |file: PathBuf| {
        let text = read(&file)?;
        text.contains("<!-- from ").then(|| (file, splice(&text, block)))
    };
    pages.filter_map(spliced).collect()
}

fn read(file: impl AsRef<Path>) -> Option<String> {
    fs::read_to_string(workspace::root().join(file)).ok()
}

fn block(source: &str) -> Option<String> {
    let program = read(source.split('#').next()?)?;
    Some(fenced(source, &program))
}

/// Returns the part of `program` that `source` names, as a code block.
fn fenced(source: &str, program: &str) -> String {
    let (file, name) = source.split_once('#').unwrap_or((source, ""));
    let code = excerpt(program, name).unwrap_or_else(|| panic!("{file} has no `[readme {name}`"));
    format!("```{}\n{}\n```\n", language(file), code.trim_end())
}

/// Replaces the contents of every region in `text`.
///
/// A region whose source is missing is left unchanged, because emptying it would silently drop
/// documentation.
fn splice(text: &str, block: impl Fn(&str) -> Option<String>) -> String {
    let mut out = String::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        out.push_str(line);
        out.push('\n');
        let start = line.strip_prefix("<!-- from ").and_then(|rest| rest.strip_suffix(" -->"));
        let Some(block) = start.and_then(&block) else { continue };
        out.push_str(&block);
        for skipped in lines.by_ref() {
            if skipped == "<!-- end -->" {
                out.push_str("<!-- end -->\n");
                break;
            }
        }
    }
    out
}

fn language(file: &str) -> &'static str {
    match file.rsplit('.').next() {
        Some("rs") => "rust",
        Some("py") => "python",
        Some("mjs" | "js") => "js",
        Some("mts" | "ts") => "ts",
        Some("c") => "c",
        Some("cpp") => "cpp",
        Some("kt") => "kotlin",
        Some("service") => "ini",
        _ => "text",
    }
}

/// Returns the part of `program` that is marked with `name`. If `name` is empty and no part is
/// unnamed, returns the whole program without its markers.
fn excerpt(program: &str, name: &str) -> Option<String> {
    let is_start = |line: &&str| {
        line.split_once("[readme")
            .is_some_and(|(_, rest)| rest.trim_matches([' ', '*', '/']) == name)
    };
    let is_code = |line: &&str| !line.contains("[readme") && !line.contains("readme]");
    let mut lines = program.lines();
    let inside: Vec<&str> = match lines.find(is_start) {
        Some(_) => lines.take_while(is_code).collect(),
        None if name.is_empty() => program.lines().filter(is_code).collect(),
        None => return None,
    };
    let indent = |line: &&str| line.len() - line.trim_start().len();
    let margin = inside.iter().filter(|line| !line.trim().is_empty()).map(indent).min();
    let cut = |line: &&str| format!("{}\n", line.get(margin.unwrap_or(0)..).unwrap_or(""));
    Some(inside.iter().map(cut).collect())
}

#[cfg(test)]
mod tests {
    use super::{excerpt, fenced, splice};

    #[test]
    fn splice_replaces_only_the_region() {
        let text = "a\n<!-- from x.py -->\nold\n<!-- end -->\nb\n";
        let program = "# [readme\n  one\n    two\n# readme]\n";
        let spliced = splice(text, |file| Some(fenced(file, program)));
        let want = "a\n<!-- from x.py -->\n```python\none\n  two\n```\n<!-- end -->\nb\n";
        assert_eq!(spliced, want);
        assert_eq!(splice(&spliced, |file| Some(fenced(file, "one\n  two"))), want);
    }

    #[test]
    fn a_program_can_have_several_named_parts() {
        let program = "a\n# [readme one\nb\n# readme]\n/* [readme two */\nc\n/* readme] */\n";
        assert_eq!(excerpt(program, "one").as_deref(), Some("b\n"));
        assert_eq!(excerpt(program, "two").as_deref(), Some("c\n"));
        assert_eq!(excerpt(program, "").as_deref(), Some("a\nb\nc\n"));
        assert_eq!(excerpt(program, "three"), None);
    }
}
