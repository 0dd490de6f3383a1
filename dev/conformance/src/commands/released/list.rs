//! Reads and extends the list of released format versions.
//!
//! The line `a, b: text` is short for the two entries `a: text` and `b: text`. The line `# COMMIT`
//! starts the section of a release. A section does not repeat the entries of earlier sections.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Context, Result};
use xtask::build::release::LAST_RELEASE;

use super::{fixtures, read};

/// A set of list entries. Each entry pairs a subject, such as `log`, with a statement about
/// that subject, such as `version 1 is readable`.
pub(super) type Entries = BTreeSet<(String, String)>;

const LIST: &str = "formats.txt";

/// The maximum number of subjects that [`record`] writes on one line.
const SUBJECTS_PER_LINE: usize = 8;

/// Returns the entries of all releases.
pub(super) fn released() -> Result<Entries> {
    Ok(parse(&read(&fixtures().join(LIST))?))
}

/// Rewrites the last release's section of the list with `entries`. Entries that already appear in
/// an earlier section are omitted.
pub(super) fn record(entries: &Entries) -> Result<()> {
    let path = fixtures().join(LIST);
    let heading = format!("# {LAST_RELEASE}\n");
    let text = read(&path)?;
    let earlier = text.split(&heading).next().unwrap_or_default();
    let lines = format_entries(&(entries - &parse(earlier)));
    fs::write(&path, format!("{earlier}{heading}{lines}"))
        .with_context(|| format!("cannot write {}", path.display()))
}

fn parse(text: &str) -> Entries {
    let mut entries = Entries::new();
    for (subjects, claim) in text.lines().filter_map(|line| line.split_once(": ")) {
        entries.extend(subjects.split(", ").map(|subject| (subject.to_owned(), claim.to_owned())));
    }
    entries
}

fn format_entries(entries: &Entries) -> String {
    let mut groups = BTreeMap::<&str, Vec<&str>>::new();
    for (subject, claim) in entries {
        groups.entry(claim).or_default().push(subject);
    }
    let mut text = String::new();
    for (claim, subjects) in groups {
        for subjects in subjects.chunks(SUBJECTS_PER_LINE) {
            text += &format!("{}: {claim}\n", subjects.join(", "));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::{format_entries, parse};

    #[test]
    fn entries_of_all_sections_are_grouped_by_their_statement() {
        let text = "# one\na, b: x: y\n# two\n# three\nc: z\nd: x: y\n";
        assert_eq!(format_entries(&parse(text)), "a, b, d: x: y\nc: z\n");
    }
}
