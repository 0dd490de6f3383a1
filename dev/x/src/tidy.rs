//! `cargo x check tidy`: enforces the repository's conventions for layout, imports and
//! lock files, and checks the links and shell blocks of the Markdown files.

mod directories;
mod imports;
mod layers;
mod lock_files;
mod shell_blocks;
mod sources;
mod syntax;

use anyhow::{Context, Result};

use crate::build::docs;
use crate::step;

/// Runs all rules. The error lists every violation with its file and line.
pub(crate) fn check() -> Result<()> {
    let violations = [
        imports::violations()?,
        layers::violations()?,
        directories::violations()?,
        sources::violations()?,
        lock_files::violations()?,
        shell_blocks::violations()?,
    ];
    let violations = violations.concat();
    let links = docs::check_markdown_links();
    step::fail_if_any(&violations).with_context(|| format!("{} violations", violations.len()))?;
    links
}
