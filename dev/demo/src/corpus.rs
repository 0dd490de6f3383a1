//! Selects the input files for the word count demo.
//!
//! This module also counts the words in each file locally, without the task queue. The demo
//! compares the workers' results with these counts.

use std::fs;
use std::ops::AddAssign;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use cargo_metadata::MetadataCommand;
use serde::{Deserialize, Serialize};
use xtask::build::workspace;

/// The counts that `wc` reports for a file: newlines, runs of non-whitespace bytes, and bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Count {
    pub(crate) lines: u64,
    pub(crate) words: u64,
    pub(crate) bytes: u64,
}

impl Count {
    pub(crate) fn of(data: &[u8]) -> Count {
        // The whitespace bytes are space, tab, newline, vertical tab, form feed and carriage
        // return.
        let blank = |byte: &u8| matches!(byte, b' ' | b'\t'..=b'\r');
        let words = data.split(blank).filter(|word| !word.is_empty()).count();
        let lines = data.iter().filter(|byte| **byte == b'\n').count();
        Count { lines: lines as u64, words: words as u64, bytes: data.len() as u64 }
    }
}

impl AddAssign for Count {
    fn add_assign(&mut self, other: Count) {
        self.lines += other.lines;
        self.words += other.words;
        self.bytes += other.bytes;
    }
}

/// The input files in job order, with their expected counts.
pub(crate) struct Corpus {
    pub(crate) files: Vec<String>,
    pub(crate) counts: Vec<Count>,
    pub(crate) total: Count,
}

impl Corpus {
    /// Collects up to `limit` regular files below `dirs`, sampled evenly.
    ///
    /// If `dirs` is empty, uses this repository and the sources of its dependencies.
    pub(crate) fn collect(dirs: &[PathBuf], limit: Option<usize>) -> Result<Corpus> {
        let dirs = if dirs.is_empty() { default_dirs()? } else { dirs.to_vec() };
        let mut files = Vec::new();
        for dir in &dirs {
            let dir = fs::canonicalize(dir).with_context(|| dir.display().to_string())?;
            walk(&dir, &mut files)?;
        }
        files.sort();
        files.dedup();
        let all = files.len();
        let wanted = limit.unwrap_or(all).min(all);
        let chosen = (0..wanted).map(|index| files[index * all / wanted].clone()).collect();
        let corpus = Corpus::from_files(chosen);
        if corpus.files.is_empty() {
            bail!("there are no files to count");
        }
        Ok(corpus)
    }

    /// Reads each file and computes its expected counts locally. Unreadable files are left out of
    /// the corpus, so no job is submitted for them.
    fn from_files(chosen: Vec<String>) -> Corpus {
        let mut corpus = Corpus { files: Vec::new(), counts: Vec::new(), total: Count::default() };
        for file in chosen {
            let Ok(data) = fs::read(&file) else { continue };
            let count = Count::of(&data);
            corpus.files.push(file);
            corpus.counts.push(count);
            corpus.total += count;
        }
        corpus
    }
}

fn default_dirs() -> Result<Vec<PathBuf>> {
    let mut query = MetadataCommand::new();
    // Otherwise cargo would download the dependencies of every other platform.
    query.other_options(["--filter-platform=host-tuple".to_owned()]);
    let manifest = workspace::root().join("Cargo.toml");
    let metadata = query.manifest_path(manifest).exec().context("cargo metadata")?;
    let dependencies = metadata.packages.iter().filter(|package| package.source.is_some());
    let mut dirs: Vec<PathBuf> = dependencies
        .filter_map(|package| Some(package.manifest_path.parent()?.as_std_path().to_path_buf()))
        .collect();
    dirs.push(workspace::root());
    Ok(dirs)
}

fn walk(dir: &Path, files: &mut Vec<String>) -> Result<()> {
    // Skip build output and downloads, which may change while the demo runs.
    let skipped = [".git", "target", "node_modules", ".venv", "__pycache__", ".pytest_cache"];
    for entry in fs::read_dir(dir).with_context(|| dir.display().to_string())? {
        let entry = entry.with_context(|| dir.display().to_string())?;
        let kind = entry.file_type().with_context(|| dir.display().to_string())?;
        let path = entry.path();
        if kind.is_dir() && !skipped.iter().any(|name| path.ends_with(name)) {
            walk(&path, files)?;
        } else if kind.is_file()
            && let Some(text) = path.to_str()
        {
            files.push(text.to_owned());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::Count;

    #[test]
    fn count_matches_wc() {
        let count = |text: &str| Count::of(text.as_bytes());
        assert_eq!(count(""), Count::default());
        assert_eq!(count("one"), Count { lines: 0, words: 1, bytes: 3 });
        assert_eq!(count("tab\tand newline\n"), Count { lines: 1, words: 3, bytes: 16 });
        assert_eq!(count(" \n\x0b\x0c a "), Count { lines: 1, words: 1, bytes: 7 });
    }
}
