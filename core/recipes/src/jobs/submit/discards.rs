//! Tells a deleted job that had succeeded from one that had not.
//!
//! A job with `after` needs no result, so it must work however soon retention deletes one. Almost
//! all jobs succeed, and the queue therefore records the others. Before a client deletes a job
//! that has no result, it adds the job's number to a list of ranges in the `dead` znode. A job
//! that was issued, is absent and is not in that list has succeeded.
//!
//! A restore adds the numbers that it skips, because it may have discarded their jobs.
//!
//! The list may include too much, in which case a dependent is refused or fails, but no work is
//! repeated.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use pinfold_client::ErrorCode::BadVersion;
use pinfold_client::{Client, Error, Stat};
use pinfold_system::internal::lock;
use serde::{Deserialize, Serialize};

use crate::base::driven::driven;
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::payload::{decode, encode};
use crate::base::retry::retry_on_disconnect;
use crate::base::session::{ErrorClass, classify};
use crate::base::znode::none_if_missing;
use crate::jobs::layout::Layout;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::{JobId, is_default};
use crate::jobs::submit::submission::{Numbering, is_issued};

/// The number of ranges beyond which the oldest ones are joined.
const MAX_RANGES: usize = 128;

/// The data of the `dead` znode.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Discards {
    /// The first and the last job number of each range, in ascending order.
    discarded: Vec<[u64; 2]>,
    /// The number up to which ranges have been joined, so that they include jobs that succeeded.
    #[serde(default, skip_serializing_if = "is_default")]
    joined_until: u64,
}

/// The outcome of an absent job, according to the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    Succeeded,
    /// The job was deleted without a result, or never existed.
    Discarded,
    /// The list has lost the distinction for a job of this age.
    Unknown,
}

impl Discards {
    /// Reads the list and its version. Returns `None` if the queue does not exist.
    async fn read(client: &Client, layout: &Layout) -> Result<Option<(Discards, i32)>, Error> {
        let found = none_if_missing(client.get(&layout.dead()).await)?;
        Ok(found.map(|(data, stat)| (decode(&data).unwrap_or_default().0, stat.version)))
    }

    fn contains(&self, number: u64) -> bool {
        self.discarded.iter().any(|[first, last]| (first..=last).contains(&&number))
    }

    fn with(&self, numbers: &[u64]) -> Discards {
        self.with_ranges(numbers.iter().map(|number| [*number; 2]))
    }

    fn with_ranges(&self, added: impl IntoIterator<Item = [u64; 2]>) -> Discards {
        let mut ranges = self.discarded.clone();
        ranges.extend(added);
        ranges.sort_unstable();
        ranges.dedup_by(|next, previous| {
            let touches = next[0] <= previous[1].saturating_add(1);
            if touches {
                previous[1] = previous[1].max(next[1]);
            }
            touches
        });
        let mut joined_until = self.joined_until;
        if let Some(excess @ 1..) = ranges.len().checked_sub(MAX_RANGES) {
            joined_until = joined_until.max(ranges[excess][0]);
            ranges[excess][0] = ranges[0][0];
            ranges.drain(..excess);
        }
        Discards { discarded: ranges, joined_until }
    }
}

/// Returns the data of a queue's `dead` znode after a restore has skipped the values `skipped` of
/// the counter of `tasks`. Returns `None` if `data` is not the list of a queue.
///
/// `parents` are the stats of `tasks`, `assign`, `results` and `dead`.
pub fn discard_skipped(parents: &[Stat; 4], skipped: Range<u64>, data: &[u8]) -> Option<Bytes> {
    let stored = match data {
        [] => Discards::default(),
        data => decode(&Bytes::copy_from_slice(data)).ok()?.0,
    };
    let [jobs, assign, results, dead] = parents;
    let numbering = Numbering::of(jobs, [assign, results, dead]);
    let range = [skipped.clone().next()?, skipped.end - 1].map(|value| numbering.number_at(value));
    Some(encode(&stored.with_ranges([range]), b""))
}

/// Returns how `job` has ended, which the caller has found to be absent.
pub(crate) async fn ending(client: &Client, layout: &Layout, job: &JobId) -> Result<Ending, Error> {
    let found = Discards::read(client, layout).await?;
    let number = job.sequence();
    Ok(match found.filter(|_| !is_planted(client, Failpoint::AfterNeedsResult)) {
        Some((list, _)) if list.contains(number) && number < list.joined_until => Ending::Unknown,
        Some((list, _)) if !list.contains(number) && is_issued(client, layout, job).await? => {
            Ending::Succeeded
        }
        _ => Ending::Discarded,
    })
}

/// Returns `true` if `job`, which the caller has found to be absent, is known to have succeeded.
pub(crate) async fn has_succeeded(
    client: &Client,
    layout: &Layout,
    job: &JobId,
) -> Result<bool, Error> {
    Ok(ending(client, layout, job).await? == Ending::Succeeded)
}

/// Keeps those of `jobs` that are known to have succeeded. All must have existed, and be absent.
pub(crate) async fn retain_succeeded(
    client: &Client,
    layout: &Layout,
    jobs: &mut Vec<CompactId>,
) -> Result<(), Error> {
    if !jobs.is_empty() {
        let list = Discards::read(client, layout).await?.map(|(list, _)| list);
        jobs.retain(|job| list.as_ref().is_some_and(|it| !it.contains(job.expand().sequence())));
    }
    Ok(())
}

/// Adds jobs to the list of one queue. Concurrent calls share a write.
#[derive(Debug, Default)]
pub(crate) struct DiscardLog {
    pending: Mutex<Pending>,
    /// Allows one write at a time, because concurrent ones would fail each other's version checks.
    writer: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct Pending {
    numbers: Vec<u64>,
    /// How many numbers have left `numbers`.
    written: usize,
    has_warned: bool,
}

impl DiscardLog {
    fn pending(&self) -> MutexGuard<'_, Pending> {
        lock(&self.pending)
    }

    /// Records that `jobs` are about to be deleted without a result, and retries after a
    /// disconnect. A rejection is only logged, because a full queue must allow deletions.
    pub(crate) async fn record(
        self: &Arc<Self>,
        client: &Client,
        layout: &Layout,
        jobs: &[JobId],
    ) -> Result<(), Error> {
        let position = {
            let mut pending = self.pending();
            pending.numbers.extend(jobs.iter().map(JobId::sequence));
            pending.written + pending.numbers.len()
        };
        driven(client, self.clone().write_until(client.clone(), layout.clone(), position)).await
    }

    /// Makes sure that the first `position` numbers have been written.
    async fn write_until(
        self: Arc<Self>,
        client: Client,
        layout: Layout,
        position: usize,
    ) -> Result<(), Error> {
        // Each writer takes all pending numbers, so an earlier one may have written ours.
        let _writer = self.writer.lock().await;
        if self.pending().written >= position || is_planted(&client, Failpoint::SkipDiscards) {
            return Ok(());
        }

        let numbers = self.pending().numbers.clone();
        let outcome = retry_on_disconnect(&client, || write(&client, &layout, &numbers)).await;
        let mut pending = self.pending();
        match outcome {
            Err(error) if classify(&error) != ErrorClass::Rejected => return Err(error),
            Err(error) if !std::mem::replace(&mut pending.has_warned, true) => tracing::warn!(
                %error,
                "cannot record that deleted jobs did not succeed; a job that is later submitted \
                 after one of them will run"
            ),
            _ => {}
        }

        pending.numbers.drain(..numbers.len());
        pending.written += numbers.len();
        Ok(())
    }
}

async fn write(client: &Client, layout: &Layout, numbers: &[u64]) -> Result<(), Error> {
    while let Some((stored, version)) = Discards::read(client, layout).await?
        && let updated = stored.with(numbers)
        && updated != stored
    {
        match client.set(&layout.dead(), encode(&updated, b""), version).await {
            Err(error) if error.is(BadVersion) => {}
            outcome => return outcome.map(drop),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::stored_form::assert_stored;

    #[test]
    fn adjacent_numbers_share_a_range() {
        let discards = Discards::default().with(&[7, 3, 5]).with(&[4, 3, 9]);
        assert_eq!(discards.discarded, [[3, 5], [7, 7], [9, 9]]);
    }

    #[test]
    fn long_list_keeps_every_number_and_the_newest_gaps() {
        let even: Vec<u64> = (0..1_000).map(|number| 2 * number).collect();
        let discards = Discards::default().with(&even);
        assert_eq!(discards.discarded.len(), MAX_RANGES);
        assert!(even.iter().all(|number| discards.contains(*number)));
        assert!(discards.contains(1) && !discards.contains(1_997));
        assert_eq!(discards.joined_until, discards.discarded[0][1]);
    }

    #[test]
    fn discards_keep_their_stored_form() {
        let discards = Discards { discarded: vec![[1, 2]], joined_until: 3 };
        assert_stored(&discards, r#"{"discarded":[[1,2]],"joined_until":3}"#);
    }
}
