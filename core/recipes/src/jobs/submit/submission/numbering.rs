//! Keeps job IDs unique when the counter of the `tasks` znode starts over or runs out.
//!
//! A new `tasks` znode counts from 0. That would repeat IDs if the queue has had another such
//! znode, which an operator has deleted or a restore has discarded. The IDs then start with a
//! *generation*, which is the creation time of the znode. Every submitter derives it from the same
//! stats, so it is stored nowhere.
//!
//! Pinfold's server widens a counter before it reaches 2^31, and the numbers then have 19 digits.
//! Apache ZooKeeper would give all later jobs the same name, so submits fail before that.

use std::time::Duration;

use pinfold_client::{Error, Stat};

use crate::base::session::invalid_argument;
use crate::data::sequence::next_sequence;
use crate::jobs::layout::Layout;
use crate::jobs::record::JobId;

/// The highest allowed value of a counter that is not wide. It is well below the limit, because
/// even a rejected submission advances the counter.
pub(super) const LAST_SEQUENCE: u64 = i32::MAX as u64 - 1_000_000;
/// The digits that the server puts in front of a wide counter if there is no generation.
const WIDE_PREFIX: u64 = 300_000_000;
/// The Unix time of generation 0, in seconds. Generations are above [`WIDE_PREFIX`] since 2023.
const GENERATION_ORIGIN: i64 = 1_400_000_000;
/// The factor that puts a prefix in front of the 10 digits of a sequence number.
const PREFIX_FACTOR: u64 = 10_000_000_000;
/// The lowest zxid that an ensemble has after a restore.
const RESTORED_ZXID: i64 = 1 << 48;

/// The way in which the children of one `tasks` znode are numbered.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Numbering {
    /// The 9 digits in front of the sequence number, or 0 if there are none.
    generation: u64,
    /// The end of the generation's second in Unix milliseconds, if `tasks` was recreated.
    usable_from_ms: i64,
}

impl Numbering {
    /// Derives the numbering from the stats of `tasks`, and of the parents that a new queue creates
    /// after it. The stat of a missing znode is all zeros.
    pub(crate) fn of(jobs: &Stat, later_parents: [&Stat; 3]) -> Numbering {
        let is_recreated =
            later_parents.iter().any(|parent| (1..jobs.czxid).contains(&parent.czxid));
        if !is_recreated && jobs.czxid < RESTORED_ZXID {
            return Numbering::default();
        }
        let second = jobs.ctime / 1000;
        let generation = u64::try_from(second - GENERATION_ORIGIN).unwrap_or(0);
        Numbering {
            generation: generation.clamp(WIDE_PREFIX + 1, 999_999_999),
            usable_from_ms: if is_recreated { (second + 1).saturating_mul(1000) } else { 0 },
        }
    }

    /// Returns how long to wait at the servers' time `now_ms` before submitting the first job.
    /// Otherwise a `tasks` znode that is created within the same second would repeat its ID.
    pub(super) fn delay(&self, now_ms: i64) -> Duration {
        Duration::from_millis(self.usable_from_ms.saturating_sub(now_ms).clamp(0, 1000) as u64)
    }

    /// Returns the path to which the server appends the sequence number of a new job.
    pub(super) fn new_job_path(&self, layout: &Layout) -> String {
        match self.generation {
            0 => format!("{}/t-", layout.jobs()),
            generation => format!("{}/t-{generation}", layout.jobs()),
        }
    }

    /// Returns the number of the next job, given the stat of `tasks`.
    pub(super) fn next_number(&self, jobs: &Stat) -> u64 {
        self.number_at(children_created(jobs))
    }

    /// Returns the number of the job that is created when the counter of `tasks` has this value.
    pub(crate) fn number_at(&self, counter: u64) -> u64 {
        let is_wide = counter > i32::MAX as u64;
        let prefix = if self.generation == 0 && is_wide { WIDE_PREFIX } else { self.generation };
        prefix * PREFIX_FACTOR + counter
    }

    /// Returns `true` if `job` has the prefix of the next job, and a lower number.
    pub(super) fn has_issued(&self, jobs: &Stat, job: &JobId) -> bool {
        let next = self.next_number(jobs);
        let number = job.sequence();
        let is_well_formed = job.as_str() == format!("t-{number:010}");
        is_well_formed && number < next && number / PREFIX_FACTOR == next / PREFIX_FACTOR
    }

    /// Returns `true` if `number` comes from a counter that has passed `last` and is not wide.
    pub(super) fn is_exhausted(&self, number: u64, last: u64) -> bool {
        (last + 1..=i32::MAX as u64).contains(&number.wrapping_sub(self.generation * PREFIX_FACTOR))
    }
}

/// Returns the value of the counter of `parent`, which every new child increments. It also jumps
/// ahead when it is widened, and after a restore.
fn children_created(parent: &Stat) -> u64 {
    laps(parent) << 31 | u64::from(next_sequence(parent))
}

/// Returns the high bits of a wide counter, or 0. The server stores them as the version of a znode
/// that was never modified.
fn laps(parent: &Stat) -> u64 {
    if parent.mzxid == parent.czxid { u64::try_from(parent.version).unwrap_or(0) } else { 0 }
}

pub(super) fn numbers_exhausted(layout: &Layout) -> Error {
    let message = "the queue has run out of job numbers; create another queue under a new root, \
                   or use Pinfold servers that are all running and up to date";
    invalid_argument(message).with_path(layout.jobs())
}
