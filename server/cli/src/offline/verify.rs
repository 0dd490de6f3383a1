//! `pinfold backup --list` and `pinfold backup --verify`, which show what a backup can restore.

use std::fmt;
use std::path::Path;

use pinfold_storage::{Inspection, Rest, RestorableRange};
use serde::Serialize;

use super::completeness::check_log;
use super::image::Image;
use super::log::inspect;
use super::output::{OfflineError, Output, retry_read, warn};
use super::ranges::{all_ranges, views};
use super::times::{time_after, time_at};

/// The line that describes one restorable range.
#[derive(Debug, Serialize)]
struct RangeLine {
    range: usize,
    first: u64,
    last: u64,
    first_time: Option<String>,
    last_time: Option<String>,
    /// The zxid at the end of the range, if the range was replayed.
    #[serde(skip_serializing_if = "Option::is_none")]
    zxid: Option<String>,
}

impl RangeLine {
    fn new(directory: &Inspection, number: usize, range: &RestorableRange) -> RangeLine {
        let view = directory.within(range);
        RangeLine {
            range: number,
            first: range.first.index.max(1),
            last: range.last.index,
            first_time: time_after(&view, range.first).map(|time| time.to_string()),
            last_time: time_at(&view, range.last.index).map(|time| time.to_string()),
            zxid: None,
        }
    }
}

impl fmt::Display for RangeLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "range {}: records {} to {}", self.range, self.first, self.last)?;
        if let Some(first) = &self.first_time
            && let Some(last) = &self.last_time
        {
            write!(f, ", {first} to {last}")?;
        }
        self.zxid.iter().try_for_each(|zxid| write!(f, ", ends at zxid {zxid}"))
    }
}

/// The line that describes one problem.
#[derive(Debug, PartialEq, Serialize)]
struct DamageLine {
    damage: String,
}

impl fmt::Display for DamageLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.damage)
    }
}

/// Prints the ranges of a backup without verifying them.
pub(super) fn list(out: &mut Output, folder: &Path) -> Result<bool, OfflineError> {
    let directory = inspect(folder)?;
    for (number, range) in (1..).zip(all_ranges(&directory)?) {
        out.print(&RangeLine::new(&directory, number, &range))?;
    }
    Ok(true)
}

/// Reads the snapshots of a backup and replays its log. Prints the ranges that can be restored,
/// followed by any damage, and returns `true` if there is none.
pub(super) fn verify(out: &mut Output, folder: &Path) -> Result<bool, OfflineError> {
    let directory = inspect(folder)?;
    let mut findings = Findings::default();
    for (listed, view) in (1..).zip(views(&directory)) {
        check_files(&view, &mut findings)?;
        if let Some(ending) = findings.note(check_log(&view))? {
            for warning in ending.gaps.into_iter().chain(ending.torn) {
                warn(warning);
            }
        }
        let found = view.survey()?;
        if let Some(range) = view.scope()
            && !found.iter().any(|part| (part.first, part.last) == (range.first, range.last))
        {
            let first = range.first.index.max(1);
            let last = range.last.index;
            findings.add(format!("range {listed} should have all records from {first} to {last}"));
        }
        for (surveyed, range) in (1..).zip(&found) {
            if let Some(image) = findings.note(replay(&view.within(range), range))? {
                let number = if view.scope().is_some() { listed } else { surveyed };
                let zxid = Some(format!("{:#x}", image.state.last_zxid()));
                out.print(&RangeLine { zxid, ..RangeLine::new(&view, number, range) })?;
            }
        }
    }
    findings.0.iter().try_for_each(|line| out.print(line))?;
    Ok(findings.0.is_empty())
}

/// The damage found so far, without duplicates.
#[derive(Default)]
struct Findings(Vec<DamageLine>);

impl Findings {
    fn add(&mut self, damage: String) {
        let line = DamageLine { damage };
        if !self.0.contains(&line) {
            self.0.push(line);
        }
    }

    /// Records the error in `result` if it is damage, and passes any other error on.
    fn note<T>(&mut self, result: Result<T, OfflineError>) -> Result<Option<T>, OfflineError> {
        match result {
            Err(error) if error.is_damage() => {
                self.add(error.to_string());
                Ok(None)
            }
            other => other.map(Some),
        }
    }
}

/// Verifies the checksums of every file. A file that a running server has purged is skipped.
fn check_files(view: &Inspection, findings: &mut Findings) -> Result<(), OfflineError> {
    for id in view.snapshots()? {
        let read =
            view.snapshot(id).and_then(|mut blocks| blocks.try_for_each(|block| block.map(drop)));
        if view.snapshots()?.contains(&id) {
            findings.note(read.map_err(OfflineError::from))?;
        }
    }
    let numbers = findings.note(view.segments().map_err(OfflineError::from))?.unwrap_or_default();
    for number in &numbers {
        let is_last = Some(number) == numbers.last();
        let read = retry_read(|| match view.segment(*number, is_last, None)?.rest {
            Rest::Damaged(error) => Err(error),
            Rest::Nothing | Rest::Torn => Ok(()),
        });
        if read.is_err() && view.segments()?.contains(number) {
            findings.note(read.map_err(OfflineError::from))?;
        }
    }
    Ok(())
}

/// Replays a range, and checks that each of its snapshots equals the replayed state.
fn replay(view: &Inspection, range: &RestorableRange) -> Result<Image, OfflineError> {
    let mut image = Image::of_snapshot(view, range.first)?;
    let count = usize::try_from(range.last.index - range.first.index).unwrap_or(usize::MAX);
    for stored in view.records_after(range.first)?.take(count) {
        image.apply(&stored?)?;
        if let Ok(at) = range.snapshots.binary_search_by_key(&image.index, |id| id.index) {
            let snapshot = Image::of_snapshot(view, range.snapshots[at])?;
            if snapshot.state.digest() != image.state.digest() {
                let file = snapshot.source;
                let text = format!("{file} differs from the state that the log leads to");
                return Err(OfflineError::Damaged(text));
            }
        }
    }
    Ok(image)
}
