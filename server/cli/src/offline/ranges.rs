//! Chooses the range of a backup that holds a requested record.

use pinfold_storage::{Inspection, Record, RestorableRange};

use super::output::{OfflineError, error_at};

/// The part of a directory that a command reads.
pub(super) struct SelectedRange {
    /// The number of the range, counted from 1, or `None` for the whole directory.
    pub(super) number: Option<usize>,
    pub(super) view: Inspection,
}

/// Returns a view of each range of a backup, oldest first. Returns the directory itself if it has
/// no manifest.
pub(super) fn views(directory: &Inspection) -> Vec<Inspection> {
    match directory.listed_ranges() {
        Some(ranges) => ranges.iter().map(|range| directory.within(range)).collect(),
        None => vec![directory.clone()],
    }
}

/// Returns the ranges that the manifest lists. Without a manifest, reads all files to find them.
pub(super) fn all_ranges(directory: &Inspection) -> Result<Vec<RestorableRange>, OfflineError> {
    match directory.listed_ranges() {
        Some(ranges) => Ok(ranges.to_vec()),
        None => Ok(directory.survey()?),
    }
}

/// Selects the range `number`, or else the newest range that contains record `at`, or else the
/// latest range.
pub(super) fn select(
    directory: &Inspection,
    at: Option<u64>,
    number: Option<usize>,
) -> Result<SelectedRange, OfflineError> {
    if number.is_none() && directory.listed_ranges().is_none() {
        return Ok(SelectedRange { number, view: directory.clone() });
    }

    let ranges = all_ranges(directory)?;
    let numbered = || (1..).zip(&ranges);
    let reject = |problem: String| {
        let list: Vec<String> = numbered().map(|(n, range)| describe(n, range)).collect();
        Err(error_at(directory.path(), format!("{problem}; {}", list.join(", "))))
    };

    let matches = |(found, range): &(usize, &RestorableRange)| {
        number.is_none_or(|number| number == *found) && at.is_none_or(|at| range.contains(at))
    };
    let candidates: Vec<_> = numbered().filter(matches).collect();
    let Some(&(found, range)) = candidates.last() else {
        return reject(match (at, number) {
            (Some(at), Some(number)) => format!("range {number} does not contain record {at}"),
            (Some(at), None) => format!("cannot reach record {at}"),
            (None, _) => "there is no such range".to_owned(),
        });
    };

    // Ranges can overlap. The newest one is only a safe choice if they agree on the record.
    if let Some(at) = at.filter(|_| candidates.len() > 1) {
        let ours = Version::read(directory, range, at);
        let differs = |other| ours.differs_from(&Version::read(directory, other, at));
        if let Some((other, _)) = candidates.iter().find(|(_, other)| differs(other)) {
            return reject(format!(
                "ranges {other} and {found} have different versions of record {at}, because a \
                 later leader replaced it; choose one with `pinfold restore --range`"
            ));
        }
    }
    Ok(SelectedRange { number: Some(found), view: directory.within(range) })
}

fn describe(number: usize, range: &RestorableRange) -> String {
    format!("range {number} has records {} to {}", range.first.index.max(1), range.last.index)
}

/// The term and the record at one index of a range. A field is `None` if the range lacks it.
struct Version {
    term: Option<u64>,
    record: Option<Record>,
}

impl Version {
    fn read(directory: &Inspection, range: &RestorableRange, index: u64) -> Version {
        let record =
            directory.within(range).records_up_to(index, 1).pop().map(|stored| stored.record);
        let snapshot = range.snapshots.iter().find(|id| id.index == index);
        let term = record.as_ref().map(|record| record.term).or(snapshot.map(|id| id.term));
        Version { term, record }
    }

    fn differs_from(&self, other: &Version) -> bool {
        self.term.zip(other.term).is_some_and(|(ours, theirs)| ours != theirs)
            || self.record.as_ref().zip(other.record.as_ref()).is_some_and(|(a, b)| a != b)
    }
}
