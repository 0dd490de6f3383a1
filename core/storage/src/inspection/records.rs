//! Reads consecutive log records, starting in the middle of the log.
//!
//! Segments are read on demand, and damage before the first requested record is skipped. Damage
//! therefore only causes an error if it affects a record that the caller asks for.

use std::path::Path;
use std::sync::Arc;
use std::vec;

use super::{Inspection, Rest, SegmentContents};
use crate::error::{Error, Result};
use crate::record::Record;
use crate::segment::Segment;
use crate::snapshot::SnapshotId;

/// A log record and its location on disk.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct StoredRecord {
    /// The record itself.
    pub record: Record,
    /// The path of the segment file.
    pub path: Arc<Path>,
    /// The position of the record, in bytes from the start of the file.
    pub offset: u64,
    pub(crate) segment: u64,
}

/// The way in which a log ended.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogEnd {
    /// The last record is complete.
    Clean,
    /// The file ends in an incomplete write at this offset.
    Torn(Arc<Path>, u64),
    /// The log does not contain the snapshot's record. Either log files are missing, or the server
    /// had received the snapshot from its leader and not yet discarded its old log.
    BeforeSnapshot,
}

/// An iterator over consecutive log records. It ends after the first error.
#[derive(Debug)]
pub struct Records {
    source: Inspection,
    /// The segments that have not been read yet.
    numbers: vec::IntoIter<u64>,
    buffered: vec::IntoIter<StoredRecord>,
    /// The index of the first record that has not been buffered yet.
    next: u64,
    /// The snapshot that the log must continue.
    base: Option<SnapshotId>,
    /// The last segment that was read, once a record has been buffered.
    previous: Option<u64>,
    /// The damage that follows the buffered records.
    damage: Option<Error>,
    end: LogEnd,
}

impl Inspection {
    /// Returns the records that follow the snapshot `base`, or the whole log for
    /// [`SnapshotId::ORIGIN`]. If the log belongs to a history that the snapshot replaced, there
    /// are no records.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`Inspection::segments`]. The iterator returns [`Error::Incomplete`]
    /// at a gap and [`Error::Corrupt`] at a damaged record.
    pub fn records_after(&self, base: SnapshotId) -> Result<Records> {
        self.seek(base.index.saturating_add(1), Some(base))
    }

    /// Returns the readable records among the `count` records that end with record `last`.
    pub fn records_up_to(&self, last: u64, count: u64) -> Vec<StoredRecord> {
        let first = last.saturating_sub(count) + 1;
        let records = self.seek(first, None).into_iter().flatten().map_while(Result::ok);
        records.take_while(|stored| stored.record.index <= last).collect()
    }

    /// Starts reading at record `next`. Without a `base`, reading starts at the first record of the
    /// log if that is later.
    fn seek(&self, mut next: u64, base: Option<SnapshotId>) -> Result<Records> {
        let mut numbers = self.segments()?;
        let first_of = |number: &u64| {
            Segment::first_index(&*self.fs, &self.log, self.identity.cluster, *number).ok()
        };
        let starts_in_time = |number: &u64| first_of(number).is_some_and(|first| first <= next);
        match numbers.iter().rposition(starts_in_time) {
            Some(start) => {
                numbers.drain(..start);
            }
            None if base.is_none() => next = numbers.first().and_then(first_of).unwrap_or(next),
            None => {}
        }
        Ok(Records {
            source: self.clone(),
            numbers: numbers.into_iter(),
            buffered: Vec::new().into_iter(),
            next,
            base,
            previous: None,
            damage: None,
            end: if next > 1 { LogEnd::BeforeSnapshot } else { LogEnd::Clean },
        })
    }
}

impl Records {
    /// Returns how the log ended. The result is valid once the iterator has returned `None` without
    /// an error.
    pub fn end(&self) -> &LogEnd {
        &self.end
    }

    /// Reads a segment, skipping any damage that precedes the next record.
    fn read(&self, number: u64) -> Result<SegmentContents> {
        let is_last = self.numbers.len() == 0;
        let read = self.source.segment(number, is_last, None);
        let stops_early = match &read {
            Ok(found) => !matches!(found.rest, Rest::Nothing) && found.last() + 1 < self.next,
            Err(error) => matches!(error, Error::Corrupt { .. }) && self.previous.is_none(),
        };
        if stops_early {
            self.source.salvage(number, is_last, self.next)?.map_or(read, Ok)
        } else {
            read
        }
    }

    /// Buffers the records of a segment that come after the ones already returned.
    fn load(&mut self, number: u64) -> Result<()> {
        let earlier_damage = self.damage.take();
        let contents = self.read(number)?;
        let follows = match self.previous {
            Some(previous) => number == previous + 1 && contents.first == self.next,
            None => contents.first <= self.next,
        };
        if !follows {
            let last = self.next - 1;
            let file = contents.path.display();
            let first = contents.first;
            let reason = format!("the log has a gap after record {last}; {file} starts at {first}");
            return Err(earlier_damage.unwrap_or(Error::incomplete(&self.source.path, reason)));
        }
        if self.base.is_some_and(|base| contradicts(&contents, base)) {
            self.numbers = Vec::new().into_iter();
            self.end = LogEnd::BeforeSnapshot;
            return Ok(());
        }
        let reaches_next = contents.last() + 1 >= self.next;
        let path: Arc<Path> = contents.path.into();
        match contents.rest {
            Rest::Damaged(error) => self.damage = Some(error),
            Rest::Torn if reaches_next => self.end = LogEnd::Torn(path.clone(), contents.end),
            Rest::Nothing if reaches_next => self.end = LogEnd::Clean,
            Rest::Torn | Rest::Nothing => {}
        }
        let wanted = contents.records.into_iter().filter(|(_, record)| record.index >= self.next);
        let stored =
            |(offset, record)| StoredRecord { record, path: path.clone(), offset, segment: number };
        self.buffered = wanted.map(stored).collect::<Vec<_>>().into_iter();
        if self.buffered.len() > 0 || self.previous.is_some() {
            self.next += self.buffered.len() as u64;
            self.previous = Some(number);
        }
        Ok(())
    }
}

/// Returns `true` if the segment belongs to another history than the snapshot `base`.
fn contradicts(contents: &SegmentContents, base: SnapshotId) -> bool {
    let term = |index: u64| {
        let at = usize::try_from(index.checked_sub(contents.first)?).ok()?;
        Some(contents.records.get(at)?.1.term)
    };
    term(base.index).is_some_and(|term| term != base.term)
        || term(base.index.saturating_add(1)).is_some_and(|term| term < base.term)
}

impl Iterator for Records {
    type Item = Result<StoredRecord>;

    fn next(&mut self) -> Option<Result<StoredRecord>> {
        loop {
            if let Some(stored) = self.buffered.next() {
                return Some(Ok(stored));
            }
            // Damage is harmless if the next segment turns out to hold the next record.
            let Some(number) = self.numbers.next() else { return self.damage.take().map(Err) };
            if let Err(error) = self.load(number) {
                self.numbers = Vec::new().into_iter();
                return Some(Err(error));
            }
        }
    }
}
