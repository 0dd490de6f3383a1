//! Checks the format versions against `docs/compatibility.md`. The code must write the versions
//! that the page lists. The page must also list every released version as readable.

use anyhow::{Context, Result, ensure};
use xtask::build::release::RELEASES;
use xtask::build::workspace;

use super::list::{self, Entries};
use super::read;

const PAGE: &str = "docs/compatibility.md";

/// The constants that define format versions. Each entry holds the format's name on the
/// compatibility page, the source file and the name of the constant.
const CONSTANTS: &[(&str, &str, &str)] = &[
    ("data directory", "core/storage/src/datadir.rs", "FORMAT_VERSION"),
    ("backup directory", "core/storage/src/backup/manifest.rs", "FORMAT"),
    ("export of a subtree", "server/cli/src/commands/znodes/export_format.rs", "FORMAT"),
    ("log", "core/storage/src/record.rs", "FORMAT"),
    ("log", "core/storage/src/segment.rs", "MAGIC"),
    ("snapshot file", "core/storage/src/snapshot.rs", "MAGIC"),
    ("register of terms and votes", "core/storage/src/register.rs", "MAGIC"),
    ("sync mark", "core/storage/src/synced_file.rs", "MAGIC"),
    ("frames between servers", "core/replication/src/message.rs", "VERSION"),
    ("frames between servers", "server/src/peers/hello.rs", "VERSION"),
    ("entries of the log", "core/state/src/entry.rs", "FORMAT"),
    ("changes of members", "core/replication/src/translate.rs", "CHANGE_FORMAT"),
    ("state in a snapshot", "core/state/src/snapshot.rs", "FORMAT"),
];

pub(super) fn check() -> Result<()> {
    let missing = &list::released()? - &entries()?;
    ensure!(missing.is_empty(), "{PAGE} no longer states what a release promised: {missing:?}");
    Ok(())
}

/// Returns an entry for each format version that the page lists as readable.
///
/// # Errors
///
/// Returns an error if the page disagrees with the code or names a commit that is not a release.
pub(super) fn entries() -> Result<Entries> {
    let page = read(&workspace::root().join(PAGE))?;
    let (_, section) = page.split_once("\n## Formats\n").context("no `## Formats` section")?;
    let section = section.split("\n## ").next().unwrap_or_default();
    let (mut entries, mut rows) = (Entries::new(), Vec::new());
    // The first two lines of the table are its header.
    for line in section.lines().filter(|line| line.starts_with('|')).skip(2) {
        let cells: Vec<&str> = line.split('|').map(|cell| cell.trim_matches([' ', '`'])).collect();
        let [_, format, written, also_read, since, ..] = cells[..] else { continue };
        ensure!(
            names_release(since),
            "{PAGE} dates the {format} format to {since}, but must give either a release's version \
             and commit, or the current version"
        );
        rows.push((format, written, also_read));
    }
    for (format, file, constant) in CONSTANTS {
        let source = read(&workspace::root().join(file))?;
        let version = version(&source, constant)
            .with_context(|| format!("{file} has no constant {constant}"))?;
        let row = rows.iter().find(|row| row.0 == *format);
        let (_, written, also_read) = row.with_context(|| format!("{PAGE} lacks `{format}`"))?;
        ensure!(version == *written, "{constant} in {file} is {version}, but {PAGE} has {written}");
        let earlier = also_read.split(|c: char| !c.is_ascii_digit()).filter(|it| !it.is_empty());
        for version in earlier.chain([version]) {
            entries.insert((format.to_string(), format!("version {version} is readable")));
        }
    }
    Ok(entries)
}

/// Returns `true` for a version with the commit of a release, and for the version in development.
fn names_release(cell: &str) -> bool {
    let has_commit = |commit: &&str| cell.ends_with(&format!(" (`{commit}`)"));
    RELEASES.iter().any(has_commit) || cell.starts_with(env!("CARGO_PKG_VERSION"))
}

/// Finds `constant` in `source` and returns the digits at the end of its value. For example, the
/// values `1` and `b"PINFLOG1"` both yield `1`.
fn version<'a>(source: &'a str, constant: &str) -> Option<&'a str> {
    let line = source.lines().find(|line| line.contains(&format!("const {constant}: ")))?;
    let value = line.split_once(" = ")?.1.trim_end_matches([';', '"']);
    value.rsplit(|c: char| !c.is_ascii_digit()).next()
}
