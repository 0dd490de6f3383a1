//! Determines from the files of a directory which states can be rebuilt.

use std::ops::Range;

use super::Inspection;
use crate::error::{Error, Result};
use crate::snapshot::SnapshotId;

/// Consecutive log positions of one history. The state at each position can be rebuilt from a
/// snapshot and the records that follow it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestorableRange {
    /// The oldest position: a snapshot, or [`SnapshotId::ORIGIN`] if the log starts at record 1.
    pub first: SnapshotId,
    /// The newest position.
    pub last: SnapshotId,
    /// The snapshots from `first` to `last`, oldest first.
    pub snapshots: Vec<SnapshotId>,
    /// The numbers of the segments that hold the records after `first`.
    pub(crate) segments: Range<u64>,
}

impl RestorableRange {
    /// Returns `true` if the state after record `index` is in this range.
    pub fn contains(&self, index: u64) -> bool {
        (self.first.index..=self.last.index).contains(&index)
    }

    /// Returns the position from which the shortest replay reaches `last`.
    pub(crate) fn newest_base(&self) -> SnapshotId {
        self.snapshots.last().copied().unwrap_or(self.first)
    }
}

/// A range that was found by reading the log.
#[derive(Debug)]
pub(crate) struct Stretch {
    pub(crate) range: RestorableRange,
    /// The first position of each term in the range.
    terms: Vec<SnapshotId>,
    /// The damage or gap that ends the range, or `None` if the range reaches the end of the log.
    pub(crate) cut: Option<Error>,
}

impl Stretch {
    /// Returns the term at `index`, or `None` if `index` is outside the range.
    pub(crate) fn term(&self, index: u64) -> Option<u64> {
        let after = self.terms.partition_point(|start| start.index <= index);
        self.range.contains(index).then(|| self.terms[after - 1].term)
    }
}

impl Inspection {
    /// Reads all snapshots and the log, and returns the ranges that can be restored, oldest first.
    /// Damaged files shorten or split the ranges.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Io`] if a file cannot be read.
    pub fn survey(&self) -> Result<Vec<RestorableRange>> {
        let mut intact = Vec::new();
        for id in self.snapshots()? {
            match self.check_snapshot(id) {
                Ok(()) => intact.push(id),
                Err(error) if error.is_damage() => {}
                Err(error) => return Err(error),
            }
        }
        let stretches = self.stretches(SnapshotId::ORIGIN, &intact)?;
        let ranges = stretches.into_iter().map(|stretch| stretch.range);
        Ok(ranges.filter(|range| range.last != SnapshotId::ORIGIN).collect())
    }

    /// Follows the log from `start`, and from each of `snapshots` that it does not lead to. The
    /// last stretch contains the last snapshot.
    pub(crate) fn stretches(
        &self,
        start: SnapshotId,
        snapshots: &[SnapshotId],
    ) -> Result<Vec<Stretch>> {
        let mut found = vec![self.follow(start, snapshots)?];
        for id in snapshots {
            let known = found.iter().rfind(|stretch| stretch.range.snapshots.contains(id));
            // After a cut, the newest snapshot before it may continue in a later segment.
            if known.is_some_and(|known| known.cut.is_none() || known.range.newest_base() != *id) {
                continue;
            }
            let stretch = self.follow(*id, snapshots)?;
            if known.is_none_or(|known| known.range.last != stretch.range.last) {
                found.push(stretch);
            }
        }
        found.sort_by_key(|stretch| stretch.range.newest_base());
        Ok(found)
    }

    /// Reads the log from `first` to its end or to the first damage.
    pub(crate) fn follow(&self, first: SnapshotId, snapshots: &[SnapshotId]) -> Result<Stretch> {
        let included = Vec::from_iter(snapshots.contains(&first).then_some(first));
        let mut range = RestorableRange { first, last: first, snapshots: included, segments: 0..0 };
        let mut terms = vec![first];
        let read = self.records_after(first).and_then(|mut records| {
            records.try_for_each(|stored| {
                let stored = stored?;
                let id = SnapshotId { index: stored.record.index, term: stored.record.term };
                if id.term != range.last.term {
                    terms.push(id);
                }
                if snapshots.binary_search(&id).is_ok() {
                    range.snapshots.push(id);
                }
                if range.segments.is_empty() {
                    range.segments.start = stored.segment;
                }
                range.last = id;
                range.segments.end = stored.segment + 1;
                Ok(())
            })
        });
        match read {
            Err(error) if !error.is_damage() => Err(error),
            read => Ok(Stretch { range, terms, cut: read.err() }),
        }
    }
}
