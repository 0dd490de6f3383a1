//! Extracts the procedures and their shell blocks from the text of the runbook.

use anyhow::{Result, bail, ensure};

/// The first section, which is not a procedure. Its shell blocks define what the procedures use.
const INTRODUCTION: &str = "Before you start";
/// The last section, which is not a procedure for servers and has no shell blocks.
const RECIPES: &str = "Elections, locks and partitions";

/// A section of the runbook.
#[derive(Debug, Default)]
pub(super) struct Section {
    pub(super) title: String,
    /// The text outside of the shell blocks, on a single line.
    pub(super) prose: String,
    /// The shell blocks of the introduction, which must run before each of `blocks`.
    pub(super) definitions: String,
    /// The shell blocks. The first line of each is a comment that says where to run it.
    pub(super) blocks: Vec<String>,
}

/// Returns the procedures of `page`. Fails if the page has a code block that no test would run.
pub(super) fn parse(page: &str) -> Result<Vec<Section>> {
    let mut sections = Vec::new();
    let mut section = Section { title: INTRODUCTION.to_owned(), ..Section::default() };
    let mut lines = page.lines().map(str::trim);
    while let Some(line) = lines.next() {
        if let Some(title) = line.strip_prefix("## ") {
            let definitions = section.definitions.clone();
            sections.push(section);
            section = Section { title: title.to_owned(), definitions, ..Section::default() };
        } else if line == "```sh" {
            ensure!(section.title != RECIPES, "a shell block is outside of any procedure");
            let block = lines.by_ref().take_while(|line| *line != "```");
            let block: String = block.map(|line| format!("{line}\n")).collect();
            if section.title == INTRODUCTION {
                section.definitions += &block;
            } else {
                section.blocks.push(block);
            }
        } else if line.starts_with("```") {
            bail!("{:?} has a code block that is not marked as `sh`", section.title);
        } else {
            section.prose += &format!("{line} ");
        }
    }
    sections.push(section);

    sections.retain(|section| section.title != INTRODUCTION && section.title != RECIPES);
    Ok(sections)
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn every_code_block_is_run() {
        let page = "# R\n## Before you start\n```sh\na=1\n```\n## A\n1. x\n  ```sh\n  ls\n  ```\n";
        let sections = parse(page).unwrap();
        assert_eq!((sections.len(), &*sections[0].title), (1, "A"));
        assert_eq!(sections[0].definitions, "a=1\n");
        assert_eq!(sections[0].blocks, ["ls\n"]);
        assert!(parse("## A\n```\nls\n```\n").is_err());
        assert!(parse("## Elections, locks and partitions\n```sh\nls\n```\n").is_err());
    }
}
