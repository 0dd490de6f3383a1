//! Converts between log indexes and the times that the leader stamped into the entries.

use jiff::{SignedDuration, Timestamp};
use pinfold_storage::{Error, Inspection, SnapshotId, StoredRecord};

use super::image;
use super::output::{OfflineError, error_at};
use super::ranges::{SelectedRange, select};

/// The number of adjacent records to search for a timestamp. Raft's own records have none.
const NEARBY_RECORDS: u64 = 8;
/// How far the times of entries may be out of order, for example after a change of leader.
const CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(1);

fn time_of(stored: &StoredRecord) -> Result<Option<Timestamp>, OfflineError> {
    Ok(image::entry(stored)?.and_then(|entry| Timestamp::from_millisecond(entry.time_ms).ok()))
}

/// Returns the time of the last entry up to record `index`, if the log still has that entry.
pub(super) fn time_at(view: &Inspection, index: u64) -> Option<Timestamp> {
    let records = view.records_up_to(index, NEARBY_RECORDS);
    records.last().filter(|stored| stored.record.index == index)?;
    records.iter().rev().find_map(|stored| time_of(stored).ok()?)
}

/// Returns the time of the first entry after `base`.
pub(super) fn time_after(view: &Inspection, base: SnapshotId) -> Option<Timestamp> {
    let mut records = view.records_after(base).ok()?.map_while(Result::ok);
    records.find_map(|stored| time_of(&stored).ok()?)
}

/// The entries on both sides of a point in time.
#[derive(Default)]
struct Neighbors {
    /// The index of the last entry at or before the point.
    before: Option<u64>,
    /// The time of the first entry after the point.
    after: Option<Timestamp>,
}

/// Returns the range that covers `time`, and the index of its last entry at or before `time`. The
/// index is `None` if the log ends before `time`.
///
/// Only the range `number` is searched if it is given.
pub(super) fn find_point(
    directory: &Inspection,
    time: Timestamp,
    number: Option<usize>,
) -> Result<(SelectedRange, Option<u64>), OfflineError> {
    let candidates: Vec<Option<usize>> = match directory.listed_ranges() {
        Some(ranges) if number.is_none() => (1..=ranges.len()).rev().map(Some).collect(),
        _ => vec![number],
    };
    let mut earliest = None;
    for candidate in &candidates {
        let selection = select(directory, None, *candidate)?;
        check_clock(&selection.view, time)?;
        match search(&selection.view, time)? {
            Neighbors { before: None, after } => earliest = after.or(earliest),
            Neighbors { before, after: Some(_) } => return Ok((selection, before)),
            _ if *candidate == candidates[0] => return Ok((selection, None)),
            _ => {
                let number = candidate.unwrap_or_default();
                let problem = format!(
                    "{time} is in the gap after range {number}, so writes before that time may be \
                     missing; use --range {number} to restore the end of that range"
                );
                return Err(error_at(directory.path(), problem));
            }
        }
    }
    let suffix = earliest.map_or(" with a time; use --at".into(), |time| format!(" before {time}"));
    Err(error_at(directory.path(), format!("the log has no records{suffix}")))
}

/// Fails if the clock went back after the first entry that is later than `time`.
///
/// The log does not show whether the clock was wrong before or after that step, so the entries in
/// between may belong on either side of `time`. Damaged parts of the log are skipped, because
/// [`search`] reports those that matter.
fn check_clock(view: &Inspection, time: Timestamp) -> Result<(), OfflineError> {
    let mut first_later = None;
    let mut step_back = None;
    let mut last_earlier = 0;
    let mut reached = 0;
    for base in [SnapshotId::ORIGIN].into_iter().chain(view.snapshots()?) {
        // A snapshot only serves to resume after a gap or damage, so no record is read twice.
        let Some(Ok(records)) = (base.index >= reached).then(|| view.records_after(base)) else {
            continue;
        };
        for stored in records.map_while(Result::ok) {
            reached = stored.record.index;
            let Ok(Some(written)) = time_of(&stored) else { continue };
            if written <= time {
                last_earlier = reached;
            }
            match first_later {
                None if written > time => first_later = Some((reached, written)),
                Some((_, later)) if later.duration_since(written) > CLOCK_SKEW => {
                    step_back.get_or_insert((reached, written));
                }
                _ => {}
            }
        }
    }

    let Some(((first, later), (back, earlier))) = first_later.zip(step_back) else { return Ok(()) };
    let if_ahead = last_earlier.max(back - 1);
    let if_behind = first - 1;
    let problem = format!(
        "the servers' clock went back: record {first} has the time {later}, but record {back} has \
         {earlier}; use --at {if_ahead} if the clock was ahead before that step, or --at \
         {if_behind} if it was behind after it"
    );
    Err(error_at(view.path(), problem))
}

/// Searches the log after each snapshot, newest first, so that older damage is never read.
fn search(view: &Inspection, time: Timestamp) -> Result<Neighbors, OfflineError> {
    let mut found = Neighbors::default();
    let mut damage = None;
    for base in view.snapshots()?.into_iter().rev().chain([SnapshotId::ORIGIN]) {
        let is_early = time_at(view, base.index).is_some_and(|written| written <= time);
        let mut near = Neighbors { before: is_early.then_some(base.index), after: None };
        match (scan(view, base, time, &mut near), near.before) {
            (Ok(()), Some(_)) => return Ok(near),
            (Ok(()), None) => found.after = near.after.or(found.after),
            (Err(error), _) if !error.is_damage() => return Err(error),
            (Err(error), Some(index)) => {
                return Err(OfflineError::Damaged(format!(
                    "{error}; --at {index} selects the last state before that, which is older \
                     than {time}"
                )));
            }
            // The log does not go back to this snapshot.
            (Err(OfflineError::Storage(Error::Incomplete { .. })), None) => {}
            (Err(error), None) => damage = Some(error),
        }
    }
    damage.map_or(Ok(found), Err)
}

/// Reads the records after `base` until one is later than `time`.
fn scan(
    view: &Inspection,
    base: SnapshotId,
    time: Timestamp,
    near: &mut Neighbors,
) -> Result<(), OfflineError> {
    for stored in view.records_after(base)? {
        let stored = stored?;
        match time_of(&stored)? {
            Some(written) if written > time => {
                near.after = Some(written);
                break;
            }
            Some(_) => near.before = Some(stored.record.index),
            None => {}
        }
    }
    Ok(())
}
