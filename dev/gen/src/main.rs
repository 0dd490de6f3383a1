//! `cargo x gen`: regenerates the generated files that are committed to the repository.
//!
//! Each generator returns the expected contents of its files, and this module compares and writes
//! them. To add a generator, create a module with an `outputs` function and list it
//! in `GENERATORS`.

mod attributes;
mod c;
mod calls;
mod commands;
mod errors;
mod kotlin;
mod node;
mod notices;
mod python;
mod readme;
mod settings;
mod version;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, ensure};
use xtask::build::workspace;
use xtask::{files, step};

/// Paths relative to the repository root, each with the expected contents of the file.
pub(crate) type Outputs = Vec<(PathBuf, String)>;

/// The name of a generator and its `outputs` function.
type Generator = (&'static str, fn() -> Outputs);

const GENERATORS: &[Generator] = &[
    // The `c` generator must run first, because the header is generated from its output.
    ("c", c::outputs),
    ("header", c::header::outputs),
    ("calls", calls::outputs),
    ("commands", commands::outputs),
    ("errors", errors::outputs),
    ("kotlin", kotlin::outputs),
    ("node", node::outputs),
    ("python", python::outputs),
    ("readme", readme::outputs),
    ("settings", settings::outputs),
    ("version", version::outputs),
    ("notices", notices::outputs),
    // This generator must run last, because it lists the files that the others have written.
    ("attributes", attributes::outputs),
];

/// Rewrites the stale files and prints their paths. With `--check`, fails if any file was stale,
/// because the repository must contain up-to-date generated files.
fn main() -> ExitCode {
    let is_check = std::env::args().any(|argument| argument == "--check");
    step::finish(write_stale().and_then(|stale| {
        for path in &stale {
            println!("wrote {path}");
        }
        ensure!(!is_check || stale.is_empty(), "regenerated stale files; commit them");
        Ok(())
    }))
}

fn write_stale() -> Result<Vec<String>> {
    let mut stale = Vec::new();
    for (name, outputs) in GENERATORS {
        for (path, content) in outputs() {
            let file = workspace::root().join(&path);
            if !files::has_text(&file, &content) {
                fs_err::create_dir_all(file.with_file_name(""))?;
                fs_err::write(&file, content)?;
                stale.push(format!("{} ({name} generator)", path.display()));
            }
        }
    }
    Ok(stale)
}
