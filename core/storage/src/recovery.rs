//! Crash recovery for the write-ahead log.
//!
//! Recovery reads every segment and verifies that the records are consecutive. An unreadable record
//! at the end of the last segment is treated as a torn write and truncated, unless there is
//! evidence that the record had been synced. An unreadable record anywhere else is reported as
//! corruption.

use std::path::Path;

use bytes::Bytes;

use crate::error::{Context, Error, Result};
use crate::filesystem::FileSystem;
use crate::record::{self, Decoded, UnverifiedHeader};
use crate::segment::{HEADER, Segment};

/// Limits the search for valid records after an unreadable record. The search checksums at most
/// this many times the size of the segment.
const SCAN_BUDGET_FACTOR: usize = 8;

/// The error text for an unreadable record in a closed segment. Only the last segment can end in a
/// torn write, so such a record is always corrupt.
pub(crate) const UNREADABLE_IN_CLOSED_SEGMENT: &str =
    "unreadable record in a segment that is not the last";

/// Consecutive records that share a term.
pub(crate) struct TermRun {
    /// The index of the first record.
    pub(crate) first: u64,
    pub(crate) term: u64,
}

/// The recovered segments and the terms of their records.
pub(crate) struct Recovered {
    pub(crate) segments: Vec<Segment>,
    pub(crate) terms: Vec<TermRun>,
}

/// Opens and validates every segment, and truncates a torn write at the end of the last segment.
///
/// The remaining records are synced, because the process may have crashed before it synced them.
pub(crate) fn recover(
    fs: &dyn FileSystem,
    dir: &Path,
    cluster: u64,
    must_reach: u64,
) -> Result<Recovered> {
    let numbers = list_segments(fs, dir)?;
    let mut out = Recovered { segments: Vec::with_capacity(numbers.len()), terms: Vec::new() };
    for (at, number) in numbers.iter().enumerate() {
        let (mut segment, bytes) = Segment::open(fs, dir, cluster, *number)?;
        let previous = out.segments.last().map(|previous| PreviousSegment {
            path: &previous.path,
            number: previous.number,
            last: previous.last(),
        });
        check_continuity(&segment, previous)?;
        let durable = scan(&mut segment, &bytes, &mut out.terms);
        if at + 1 == numbers.len() {
            if segment.last() < must_reach {
                let last = segment.last();
                let reason =
                    format!("the log ends at record {last}, but record {must_reach} was durable");
                return Err(corruption_error(&segment, &reason));
            }
            repair_last_segment(&mut segment, &bytes, durable)?;
        } else if bytes[segment.end as usize..].iter().any(|byte| *byte != 0) {
            return Err(corruption_error(&segment, UNREADABLE_IN_CLOSED_SEGMENT));
        }
        out.segments.push(segment);
    }
    Ok(out)
}

/// Returns the segment numbers in ascending order, and deletes any leftover temporary files.
fn list_segments(fs: &dyn FileSystem, dir: &Path) -> Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for name in fs.list(dir).context("list", dir)? {
        if let Some(number) = Segment::parse_number(&name) {
            numbers.push(number);
        } else if name.ends_with(".tmp") {
            let path = dir.join(&name);
            fs.remove(&path).context("remove", &path)?;
        }
    }
    numbers.sort_unstable();
    Ok(numbers)
}

/// The segment that precedes the segment being validated.
pub(crate) struct PreviousSegment<'a> {
    pub(crate) path: &'a Path,
    pub(crate) number: u64,
    /// The index of the last record in the preceding segment.
    pub(crate) last: u64,
}

pub(crate) fn check_continuity(
    segment: &Segment,
    previous: Option<PreviousSegment<'_>>,
) -> Result<()> {
    let Some(previous) = previous else { return Ok(()) };
    if segment.number != previous.number + 1 {
        let reason = format!(
            "segment {} is missing (the nearest earlier segment is {})",
            segment.number - 1,
            previous.path.display()
        );
        return Err(Error::corrupt(&segment.path, 0, reason));
    }
    if segment.first != previous.last + 1 {
        let reason = format!(
            "the segment starts at record {}, but {} ends at record {}",
            segment.first,
            previous.path.display(),
            previous.last
        );
        return Err(Error::corrupt(&segment.path, 24, reason));
    }
    Ok(())
}

/// Reads the records in `bytes` from `segment.end` on, and stores their offsets in `segment`. Stops
/// at the first record that is unreadable or out of sequence.
///
/// Each record has a `durable` offset, which shows how much of the segment had been synced when the
/// record was written. This function returns the highest `durable` offset.
pub(crate) fn scan(segment: &mut Segment, bytes: &Bytes, terms: &mut Vec<TermRun>) -> u32 {
    let mut at = segment.end as usize;
    let mut durable_end = HEADER;
    while let Some(Decoded { record, durable, end }) = record::decode(bytes, at, 0, segment.salt())
    {
        let Ok(offset) = u32::try_from(at) else { break };
        if record.index != segment.last() + 1 {
            break;
        }
        if terms.last().is_none_or(|run| run.term != record.term) {
            terms.push(TermRun { first: record.index, term: record.term });
        }
        segment.offsets.push(offset);
        durable_end = durable_end.max(durable.min(offset));
        at = end;
    }
    segment.end = at as u32;
    durable_end
}

fn repair_last_segment(segment: &mut Segment, bytes: &Bytes, durable: u32) -> Result<()> {
    let end = segment.end as usize;
    let is_clean = bytes[end..].iter().all(|byte| *byte == 0);
    if !is_clean {
        check_torn_tail(segment, bytes)?;
    }
    // If a sync failed before the restart, the records that we just read may exist only in the page
    // cache. The operating system does not retry writing those pages, and a later sync succeeds
    // without flushing them. Rewriting the records makes the next sync flush them. Only the last
    // batch can be affected, so we only rewrite that batch.
    let batch = &bytes[durable as usize..end];
    segment.file.write_at(batch, u64::from(durable)).context("write", &segment.path)?;
    if !segment.has_clean_end(bytes) {
        tracing::warn!(
            file = %segment.path.display(),
            offset = end,
            "truncating a torn write that a crash left at the end of the log; the write was \
             never acknowledged"
        );
    }
    // Remove any leftover bytes, so that they cannot be mistaken for a record after the next
    // append.
    if is_clean {
        segment.file.sync().context("sync", &segment.path).map(drop)
    } else {
        segment.truncate(segment.end)
    }
}

/// Returns an error if the unreadable record at the end of `segment` is corrupt rather than torn.
///
/// The parts of an unsynced write can reach the disk in any order. A torn write can therefore leave
/// a valid record after an unreadable one. We only report corruption if a later record shows that
/// the unreadable record had already been synced.
pub(crate) fn check_torn_tail(segment: &Segment, bytes: &Bytes) -> Result<()> {
    let end = segment.end as usize;
    let unreadable = segment.last() + 1;
    // Many byte sequences can look like a record header. A reused segment file is full of old
    // records, and client data can imitate headers. Verifying the checksum of every such header
    // could take so long that the server never starts. We therefore limit the number of bytes that
    // we checksum.
    let mut budget = SCAN_BUDGET_FACTOR * bytes.len();
    let indexes = unreadable + 1..=unreadable + (bytes.len() / record::OVERHEAD) as u64;
    for UnverifiedHeader { at, length, durable, index } in
        record::candidates(bytes, end + 1, indexes)
    {
        // Check the header fields before computing the expensive checksum.
        let max_records_between = ((at - end) / record::OVERHEAD) as u64;
        let is_plausible = (end + 1..=at).contains(&(durable as usize))
            && index <= unreadable + max_records_between;
        if !is_plausible {
            continue;
        }
        let Some(remaining) = budget.checked_sub(length) else { break };
        budget = remaining;
        if let Some(found) = record::decode(bytes, at, 0, segment.salt()) {
            let next = found.record.index;
            let reason = format!("unreadable record followed by valid record {next}");
            return Err(corruption_error(segment, &reason));
        }
    }
    Ok(())
}

pub(crate) fn corruption_error(segment: &Segment, reason: &str) -> Error {
    Error::corrupt(&segment.path, u64::from(segment.end), reason)
}
