//! What the backlog stores for every waiting job.
//!
//! Any worker can become the master, so these types are kept small. A job takes 64 bytes here, and
//! up to 56 more in the indexes of its queue, its delay and its start deadline.

use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use rustc_hash::FxHashSet;
use smol_str::SmolStr;
use tokio::time::Instant;

use super::lanes::{LaneId, LaneKey};
use super::promotion::MIN_WAIT_FOR_PROMOTION;
use super::ring::PairId;
use super::{Ready, size};
use crate::jobs::record::compact::{CompactId, Moment};
use crate::jobs::record::key_limit::KeyLimit;

/// The unit in which the size of a record is stored, in bytes.
const SIZE_UNIT: usize = 256;

const _: () = assert!(size_of::<(CompactId, Slot)>() <= 64);

/// A waiting job. It gets a new generation each time it returns to the queue, which reveals stale
/// reads.
#[derive(Debug)]
pub(super) enum Slot {
    Unread { generation: u32, source: Source },
    Read(Metadata),
}

/// How the backlog learned of a job that it has not read yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Listing,
    /// A watch reported the job at this time.
    Event(Moment),
    /// An earlier read of the job was rejected.
    Rejection,
    /// An earlier read has shown that the job waits for other jobs.
    Block,
}

impl Source {
    /// Returns `true` unless an earlier read of the job has been answered.
    pub(super) fn is_first_read(self) -> bool {
        matches!(self, Source::Listing | Source::Event(_))
    }
}

impl Slot {
    pub(super) fn generation(&self) -> u64 {
        let (Slot::Unread { generation, .. } | Slot::Read(Metadata { generation, .. })) = self;
        u64::from(*generation)
    }

    pub(super) fn metadata(&self) -> Option<&Metadata> {
        if let Slot::Read(metadata) = self { Some(metadata) } else { None }
    }

    pub(super) fn metadata_mut(&mut self) -> Option<&mut Metadata> {
        if let Slot::Read(metadata) = self { Some(metadata) } else { None }
    }
}

/// The scheduling data from a job's record.
#[derive(Clone, Debug)]
pub(super) struct Metadata {
    pub(super) profile: Arc<Profile>,
    /// The time at which the job last entered the queue or became due, or at which it becomes due.
    pub(super) queued: Moment,
    /// The time at which the job started waiting. The longest-waiting job is promoted first.
    pub(super) since: Moment,
    /// The start deadline, or [`Moment::NEVER`].
    pub(super) expires: Moment,
    generation: u32,
    pub(super) version: i32,
    pub(super) priority: i32,
    /// The job's pair, while the job is in its lane.
    pub(super) pair: Option<PairId>,
    /// The count of its queue's assignments when the job entered. Until then, this is the number
    /// of assignments that are assumed to have passed the job already.
    pub(super) count_at_entry: u32,
    size_units: u16,
    /// Whether the job has been offered a promotion, which it keeps until it starts.
    pub(super) stays_overdue: bool,
    /// Whether the job has missed its start deadline, so that it must never enter a lane again.
    pub(super) has_expired: bool,
}

impl Metadata {
    pub(super) fn new(
        ready: &Ready,
        generation: u32,
        source: Source,
        profile: Arc<Profile>,
        now: Instant,
    ) -> Metadata {
        let seen = if let Source::Event(seen) = source { Some(seen) } else { None };
        // If a watch event reported the job, we measure its delay and its start deadline from that
        // event. Only jobs that were found in a listing rely on our estimate of the wall clock.
        let (from, wait) = match (seen, ready.due_time) {
            (Some(seen), Some(due)) => (seen, due.wait),
            _ => (now.into(), ready.due_in),
        };
        let due = if wait.is_zero() { None } else { Some(from.plus(wait)) };

        let limit = Duration::from_millis(ready.head.options.timeouts.schedule_to_start_ms);
        // Limit the age before subtracting it from `now`. Otherwise, the result could precede the
        // start of the monotonic clock. The limit is the longest duration that affects scheduling.
        let ago = |age: Duration| {
            Moment::from(now.checked_sub(age.min(limit.max(MIN_WAIT_FOR_PROMOTION))).unwrap_or(now))
        };
        let queued = due.or(seen).unwrap_or_else(|| ago(ready.age));

        // Every listing delays a declined job again, which must restart neither its waiting time
        // nor its start deadline.
        let has_waited = seen.is_none() && !ready.waited.is_zero();
        let due_since = if has_waited { ago(ready.age) } else { queued };
        let remaining =
            limit.saturating_sub(Duration::from_millis(ready.head.scheduling.outbox_wait_ms));

        Metadata {
            profile,
            queued,
            // A job that a worker has given back keeps its claim to a promotion.
            since: match due {
                Some(due) if ready.waited.is_zero() => due,
                _ => ago(ready.waited),
            },
            expires: if limit.is_zero() { Moment::NEVER } else { due_since.plus(remaining) },
            generation,
            version: ready.version,
            priority: ready.head.options.priority,
            pair: None,
            count_at_entry: 0,
            size_units: 0,
            stays_overdue: false,
            has_expired: false,
        }
    }

    /// Notes that the job is outside its lane, and returns the data with which it was in there.
    pub(super) fn leave(&mut self) -> Metadata {
        let before = self.clone();
        self.pair = None;
        self.count_at_entry = 0;
        before
    }

    /// Returns the estimated size of the record, in bytes.
    pub(super) fn size(&self) -> usize {
        usize::from(self.size_units) * SIZE_UNIT
    }

    pub(super) fn set_size(&mut self, ready: &Ready) {
        self.size_units = u16::try_from(size(ready).div_ceil(SIZE_UNIT)).unwrap_or(u16::MAX);
    }
}

/// The lane, the limit and the fairness key of a job. All jobs that agree in these share one
/// value.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Profile {
    pub(super) lane: LaneId,
    pub(super) limit: Option<Arc<KeyLimit>>,
    /// The fairness key, which is empty if the job has none.
    pub(super) fairness_key: SmolStr,
}

impl Hash for Profile {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.lane.hash.hash(hasher);
        self.fairness_key.hash(hasher);
        if let Some(limit) = &self.limit {
            (&limit.key, limit.max_running, limit.max_starts, limit.period_ms).hash(hasher);
        }
    }
}

/// The profiles of the waiting jobs.
#[derive(Debug, Default)]
pub(super) struct Profiles {
    all: FxHashSet<Arc<Profile>>,
    /// The lane of the latest job, which the next one usually shares.
    latest_lane: Option<LaneId>,
}

impl Profiles {
    pub(super) fn acquire(&mut self, ready: &Ready) -> Arc<Profile> {
        let key = LaneKey::of(ready);
        let lane = match &self.latest_lane {
            Some(lane) if **lane == key => Arc::clone(lane),
            _ => Arc::clone(self.latest_lane.insert(Arc::new(key))),
        };
        let fairness_key = SmolStr::new(&ready.head.options.fairness_key);
        let profile = Profile { lane, limit: ready.limit.clone(), fairness_key };
        self.all.get(&profile).cloned().unwrap_or_else(|| {
            let profile = Arc::new(profile);
            self.all.insert(Arc::clone(&profile));
            profile
        })
    }

    /// Drops a job's reference to its profile, and the profile itself if no other job has it.
    pub(super) fn release(&mut self, profile: Arc<Profile>) {
        if Arc::strong_count(&profile) == 2 {
            self.all.remove(&profile);
            if self.all.capacity() > 16 * (self.all.len() + 1) {
                self.all.shrink_to_fit();
            }
        }
    }

    /// Checks that each of `jobs` holds one reference, and that no profile is unused.
    pub(super) fn check_invariants(&self, jobs: usize) {
        let mut users = self.all.iter().map(|profile| Arc::strong_count(profile) - 1);
        assert_eq!(users.clone().sum::<usize>(), jobs, "the references to profiles");
        assert!(users.all(|users| users > 0), "a profile has outlived its jobs");
    }

    #[cfg(test)]
    pub(super) fn has_limit(&self) -> bool {
        self.all.iter().any(|profile| profile.limit.is_some())
    }
}
