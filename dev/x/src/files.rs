//! File system operations for build outputs.

use std::ffi::OsStr;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use fs_err as fs;

use crate::step;

/// Returns the sorted paths of the entries in `dir` whose names end with `suffix`.
pub(crate) fn list(dir: &Path, suffix: &str) -> Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(dir)? {
        paths.push(entry?.path());
    }
    paths.retain(|path| path.to_string_lossy().ends_with(suffix));
    paths.sort();
    Ok(paths)
}

/// Returns `true` if both files exist and `output` was modified after `input`.
pub(crate) fn is_newer(output: &Path, input: &Path) -> bool {
    let modified = |path: &Path| fs::metadata(path).and_then(|metadata| metadata.modified()).ok();
    modified(output).zip(modified(input)).is_some_and(|(output, input)| output > input)
}

/// Calls `write` with a temporary path and then renames the new file to `path`.
///
/// Overwriting a shared library in place would crash the processes that have it mapped.
pub(crate) fn replace(path: &Path, write: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    let temporary = path.with_extension(format!("{}.partial", std::process::id()));
    write(&temporary)?;
    Ok(fs::rename(&temporary, path)?)
}

/// Replaces `to` with a copy of `from`, unless `to` is newer and has the same size.
pub(crate) fn copy(from: &Path, to: &Path) -> Result<()> {
    if is_newer(to, from) && fs::metadata(to)?.len() == fs::metadata(from)?.len() {
        return Ok(());
    }
    replace(to, |temporary| Ok(fs::copy(from, temporary).map(drop)?))
}

/// Makes `link` a symbolic link to `target`, replacing any existing file or link.
pub(crate) fn symlink(target: &Path, link: &Path) -> Result<()> {
    if fs::read_link(link).is_ok_and(|current| current == target) {
        return Ok(());
    }
    replace(link, |temporary| Ok(fs::os::unix::fs::symlink(target, temporary)?))
}

/// Writes a shell script that runs the command `words` with the script's arguments appended.
pub(crate) fn write_wrapper(path: &Path, words: &[impl AsRef<OsStr>]) -> Result<()> {
    let escaped = words.iter().map(|word| word.as_ref().to_string_lossy().replace('\'', r"'\''"));
    let command: String = escaped.map(|word| format!(" '{word}'")).collect();
    fs::write(path, format!("#!/bin/sh\nexec{command} \"$@\"\n"))?;
    Ok(fs::set_permissions(path, Permissions::from_mode(0o755))?)
}

/// Returns `true` if the file at `path` exists and contains exactly `text`.
pub fn has_text(path: &Path, text: &str) -> bool {
    fs::read_to_string(path).is_ok_and(|current| current == text)
}

/// Removes `dir` and its contents, if it exists.
pub fn remove_dir(dir: &Path) -> Result<()> {
    if dir.exists() {
        fs::remove_dir_all(dir)?;
    }
    Ok(())
}

/// Waits for an exclusive lock on the file at `path`, and holds it until the result is dropped.
///
/// Parts of `cargo x test` that run in parallel use it to prepare shared files only once.
pub fn lock(path: &Path) -> Result<fs::File> {
    let file = fs::File::create(path)?;
    file.lock()?;
    Ok(file)
}

/// Extracts a tar archive, which may be compressed, into the directory `destination`.
pub fn unpack(archive: &Path, destination: &Path) -> Result<()> {
    step::output(Command::new("tar").arg("-xf").arg(archive).arg("-C").arg(destination)).map(drop)
}

/// Returns all files below `dir`, sorted by path.
pub fn below(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for path in list(dir, "")? {
        files.extend(if path.is_dir() { below(&path)? } else { vec![path] });
    }
    Ok(files)
}
