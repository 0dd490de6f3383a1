//! Loads test inputs from JSON files.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::de::DeserializeOwned;

/// Parses the file at `path`, or every `*.json` file in it if `path` is a directory.
///
/// Returns each value with the stem of its file name, sorted by file name.
pub fn read<T: DeserializeOwned>(path: &Path) -> Result<Vec<(String, T)>> {
    let mut files = vec![path.to_owned()];
    if path.is_dir() {
        let entries = path.read_dir().with_context(|| format!("cannot list {}", path.display()))?;
        files = entries.map(|entry| Ok(entry?.path())).collect::<Result<_>>()?;
        files.retain(|file| file.extension().is_some_and(|extension| extension == "json"));
        files.sort();
    }
    let parse = |file: &PathBuf| {
        let name = file.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        anyhow::Ok((name, serde_json::from_slice(&fs::read(file)?)?))
    };
    let load = |file| parse(file).with_context(|| format!("cannot load {}", file.display()));
    files.iter().map(load).collect()
}
