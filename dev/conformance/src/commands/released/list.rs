//! Reads and extends the lists of released flags, settings, routes and format versions.
//!
//! The line `a, b: text` is short for the two entries `a: text` and `b: text`. The line `# COMMIT`
//! starts the section of a release. A section does not repeat the entries of earlier sections.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Context, Result};
use xtask::build::release::{RELEASES, Release};

use super::{fixtures, read};

/// A set of list entries. Each entry pairs a subject, such as `tickTime`, with a statement about
/// that subject, such as `defaults to 3000`.
pub(super) type Entries = BTreeSet<(String, String)>;

/// The maximum number of subjects that [`record`] writes on one line.
const SUBJECTS_PER_LINE: usize = 8;

/// Calls `holds` on each entry that is listed for `release`, and returns the entries that fail.
pub(super) fn broken(
    list: &str,
    release: &Release,
    mut holds: impl FnMut(&str, &str) -> bool,
) -> Result<Vec<String>> {
    let text = read(&fixtures().join(list))?;
    let section = section(&text, &release.commit)
        .with_context(|| format!("{list} has no section `# {}`", release.commit))?;
    let broken = parse(section).into_iter().filter(|(subject, claim)| !holds(subject, claim));
    Ok(broken.map(|(subject, claim)| format!("{subject}: {claim}")).collect())
}

/// Rewrites the newest release's section of the list with `entries`. Entries that already appear in
/// an earlier section are omitted.
pub(super) fn record(list: &str, entries: Entries) -> Result<()> {
    let path = fixtures().join(list);
    let heading = format!("# {}\n", RELEASES[RELEASES.len() - 1]);
    let text = read(&path)?;
    let earlier = text.split(&heading).next().unwrap_or_default();
    let lines = format_entries(&(&entries - &parse(earlier)));
    fs::write(&path, format!("{earlier}{heading}{lines}"))
        .with_context(|| format!("cannot write {}", path.display()))
}

fn section<'a>(text: &'a str, commit: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(&format!("# {commit}"))?;
    rest.split("\n#").next()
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
    use super::{format_entries, parse, section};

    #[test]
    fn a_section_ends_at_the_next_heading() {
        let text = "# one\na, b: x: y\n# two\n# three\nc: z\n";
        let entries = |commit| section(text, commit).map(|text| format_entries(&parse(text)));
        assert_eq!(entries("one").as_deref(), Some("a, b: x: y\n"));
        assert_eq!(entries("two").as_deref(), Some(""));
        assert_eq!(entries("three").as_deref(), Some("c: z\n"));
        assert_eq!(entries("four"), None);
    }
}
