//! Parses Rust source files for the checks.

use std::path::Path;

use anyhow::{Result, anyhow};
use syn::parse::Parse;

/// Parses `text`, which is the content of `file`. An error names the file and the line.
pub(super) fn parse<T: Parse>(file: &Path, text: &str) -> Result<T> {
    syn::parse_str(text)
        .map_err(|error| anyhow!("{}:{}: {error}", file.display(), error.span().start().line))
}
