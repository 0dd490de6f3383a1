//! An in-memory index of the waiting jobs. A master or a dispatcher uses it to pick the next job
//! to assign.
//!
//! [`selection`] has the rule for the order. Due jobs of one kind that need the same abilities
//! form a [`lane`], which has one [`queue`] for each limit. Payloads are cached up to a size limit,
//! and an evicted payload is fetched again when it is needed.
//!
//! Apart from its listings, the backlog performs no I/O. Its owner reads the jobs and passes
//! them in.

mod abilities;
mod blocked;
mod cache;
pub(crate) mod hidden;
mod invariants;
mod lane;
mod lanes;
mod limits;
mod listed;
mod promotion;
mod queue;
mod read_progress;
mod ready;
mod ring;
mod selection;
mod slot;
pub(crate) mod unknown;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pinfold_client::{Client, Error, ErrorCode};
use rustc_hash::FxHashMap;
use tokio::time::Instant;

pub(crate) use self::abilities::{AbilitySet, AbilitySets};
use self::blocked::BlockedRecords;
pub(crate) use self::lanes::LaneId;
use self::lanes::{LaneIndex, Lanes};
use self::limits::LimitKeys;
use self::listed::ListedJobs;
pub(crate) use self::listed::PageRequest;
use self::promotion::Age;
pub(crate) use self::promotion::PROMOTION_INTERVAL;
pub(crate) use self::read_progress::ReadProgress;
use self::read_progress::Rounds;
use self::ready::size;
pub(crate) use self::ready::{Ready, decode_ready};
use self::ring::Ring;
pub(crate) use self::selection::{Candidate, Precedence, Selection};
use self::slot::{Metadata, Profiles, Slot, Source};
use crate::base::packed_map::PackedMap;
use crate::base::payload::MAX_PAYLOAD;
use crate::jobs::layout::Layout;
use crate::jobs::layout::listing::{FULL_PAGE, Listing};
use crate::jobs::model::deadlines::EXPIRY_RETRY_DELAY;
use crate::jobs::model::delays::{ClockReading, Delays};
use crate::jobs::record::JobId;
use crate::jobs::record::compact::{CompactId, Moment};

/// The delay before a job is read again after the server has rejected a read.
const REREAD_DELAY: Duration = Duration::from_secs(5);

/// A job that missed its start deadline because no worker took it. This includes the version that
/// its znode had when we read it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Expired {
    pub(crate) job: JobId,
    pub(crate) generation: u64,
    pub(crate) version: i32,
}

/// The waiting jobs of a queue, in the order in which they are assigned.
#[derive(Debug)]
pub(crate) struct Backlog {
    slots: PackedMap<CompactId, Slot>,
    profiles: Profiles,
    /// The latest generation. The counter wraps around, and is never 0 for a job.
    generation: u32,
    unread: PackedMap<CompactId>,
    /// The unread jobs from a listing, unless they are kept in `unread`.
    listed: Option<ListedJobs>,
    /// The jobs whose read was rejected, ordered by the time of the next try.
    rereads: PackedMap<(Moment, CompactId)>,
    rounds: Rounds,
    /// The expected size in bytes of each read in flight, keyed by job and generation.
    reading: BTreeMap<(CompactId, u64), usize>,
    /// The sum of the sizes in `reading`.
    bytes_in_flight: usize,
    /// A moving average of recent record sizes in bytes, used as the estimate for unread records.
    average_size: usize,
    lanes: Lanes,
    ring: Ring,
    limit_keys: LimitKeys,
    blocked: BlockedRecords,
    delayed: Delays,
    /// The start deadlines of the jobs that have become due.
    expiring: PackedMap<(Moment, CompactId)>,
    /// The version and the start deadline that jobs had before the master reconnected, until they
    /// are read again. Their age on the servers' clock would be wrong after a step of that clock.
    earlier_deadlines: FxHashMap<CompactId, (i32, Moment)>,
    bytes: usize,
    /// The maximum number of concurrent reads.
    window: usize,
    /// The total size of cached records above which `next_reads` evicts some, in bytes. For an
    /// evicted job, only the scheduling data is kept.
    budget: usize,
    /// The number of jobs taken since the last promotion, up to [`PROMOTION_INTERVAL`]. A listed
    /// job starts with this count, because its own is unknown.
    since_promotion: u32,
    /// Whether a served lane may have an evicted job.
    may_refill: bool,
    /// The limited jobs that are next for their keys, and that their lanes may not read ahead.
    needed_next: Vec<CompactId>,
}

impl Backlog {
    /// Creates an empty backlog. `since_promotion` is the number of assignments that are assumed
    /// to have passed the jobs of a listing.
    ///
    /// Dispatchers pass a random value. If the counter started at 0, a short-lived dispatcher might
    /// stop before it promoted any job. With random values, many short-lived dispatchers together
    /// promote jobs as often as one long-lived dispatcher.
    pub(crate) fn new(window: usize, budget: usize, since_promotion: u32) -> Backlog {
        Backlog {
            slots: PackedMap::default(),
            profiles: Profiles::default(),
            generation: 0,
            unread: PackedMap::default(),
            listed: None,
            rereads: PackedMap::default(),
            rounds: Rounds::default(),
            reading: BTreeMap::new(),
            bytes_in_flight: 0,
            average_size: MAX_PAYLOAD,
            lanes: Lanes::default(),
            ring: Ring::default(),
            limit_keys: LimitKeys::default(),
            blocked: BlockedRecords::default(),
            delayed: Delays::default(),
            expiring: PackedMap::default(),
            earlier_deadlines: FxHashMap::default(),
            bytes: 0,
            window,
            budget,
            since_promotion,
            may_refill: false,
            needed_next: Vec::new(),
        }
    }

    /// Offers only the jobs that a worker with one of `abilities` can run, and whose task is
    /// not `held`.
    pub(crate) fn serve(&mut self, abilities: &AbilitySets, held: &BTreeSet<String>) {
        self.bytes -= self.lanes.serve(abilities, held);
        self.may_refill = true;
    }

    /// Returns `true` if a watch event reported this generation of the job and it has not been
    /// read since.
    pub(crate) fn is_new_arrival(&self, job: &JobId, generation: u64) -> bool {
        self.slot(job).is_some_and(|slot| {
            slot.generation() == generation
                && matches!(slot, Slot::Unread { source: Source::Event(_), .. })
        })
    }

    fn slot(&self, job: &JobId) -> Option<&Slot> {
        self.slots.get(CompactId::of(job)?)
    }

    pub(crate) fn contains(&self, job: &JobId) -> bool {
        self.slot(job).is_some()
    }

    /// Returns `true` if the job is still in the backlog with the given generation.
    pub(crate) fn is_current(&self, job: &JobId, generation: u64) -> bool {
        self.slot(job).is_some_and(|slot| slot.generation() == generation)
    }

    /// Adds a new or modified job as unread. `seen` is the time of the watch event, or `None` if
    /// the job comes from a listing.
    pub(crate) fn insert(&mut self, job: JobId, seen: Option<Instant>) {
        if let Some(job) = CompactId::of(&job) {
            self.insert_unread(job, seen.map_or(Source::Listing, |at| Source::Event(at.into())));
        }
    }

    fn insert_unread(&mut self, job: CompactId, source: Source) {
        self.remove_slot(job);
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        if source.is_first_read() {
            self.rounds.on_added();
        }
        self.slots.insert(job, Slot::Unread { generation: self.generation, source });
        match &mut self.listed {
            Some(listed) if source == Source::Listing => listed.jobs.add(job),
            _ => self.unread.add(job),
        }
    }

    /// Lists the waiting jobs of a queue, and adds them as unread.
    ///
    /// There can be millions, and the thread may also have to send the heartbeats of every session
    /// in the process. This method therefore yields after each page.
    pub(crate) async fn insert_listing(
        &mut self,
        client: &Client,
        layout: &Layout,
    ) -> Result<(), Error> {
        let mut listing = Listing::ascending(layout.jobs(), FULL_PAGE);
        while let Some(jobs) = listing.next(client).await? {
            for job in jobs {
                self.insert_unread(job, Source::Listing);
            }
            tokio::task::yield_now().await;
        }
        match listing.stat().czxid {
            0 => Err(Error::protocol(ErrorCode::NoNode).with_path(layout.jobs())),
            _ => Ok(()),
        }
    }

    pub(crate) fn remove(&mut self, job: &JobId) {
        if let Some(job) = CompactId::of(job) {
            self.remove_slot(job);
        }
    }

    fn remove_slot(&mut self, job: CompactId) {
        self.earlier_deadlines.remove(&job);
        match self.slots.remove(job) {
            Some(Slot::Unread { generation, source }) => {
                self.unread.remove(job);
                if let Some(listed) = &mut self.listed {
                    listed.jobs.remove(job);
                }
                self.blocked.remove(job);
                if source.is_first_read() {
                    self.rounds.on_read(generation);
                }
            }
            Some(Slot::Read(metadata)) => {
                self.expiring.remove((metadata.expires, job));
                self.withdraw(job, &metadata);
                self.profiles.release(metadata.profile);
            }
            None => {}
        }
    }

    fn metadata(&self, job: CompactId) -> Option<&Metadata> {
        self.slots.get(job)?.metadata()
    }

    fn metadata_mut(&mut self, job: CompactId) -> Option<&mut Metadata> {
        self.slots.get_mut(job)?.metadata_mut()
    }

    /// Removes the job from wherever it waits, so that it cannot be assigned.
    fn withdraw(&mut self, job: CompactId, metadata: &Metadata) {
        self.delayed.remove(job, metadata.queued);
        if metadata.pair.is_some() {
            let lane = self.lanes.entry(&metadata.profile.lane);
            self.leave_lane(lane, job, metadata);
        }
    }

    /// Removes a job from its lane, and returns its record if it was cached.
    fn leave_lane(
        &mut self,
        lane: LaneIndex,
        job: CompactId,
        metadata: &Metadata,
    ) -> Option<Ready> {
        let place = self.ring.place(metadata.pair?);
        let ready = self.lanes[lane].records.remove(job);
        self.bytes -= ready.as_ref().map_or(0, size);

        let id = self.limit_keys.queue_for(lane, metadata);
        let was_last = self.lanes.change(lane, id, |queue, heads| {
            queue.remove(Age { since: metadata.since, job }, place, heads);
            queue.ages.is_empty()
        });
        if was_last && let Some(limit) = &metadata.profile.limit {
            self.limit_keys.remove(&limit.key, id);
        }
        self.ring.leave(place.pair, metadata);
        ready
    }

    fn watch_start_deadline(&mut self, job: CompactId, metadata: &Metadata) {
        if metadata.expires != Moment::NEVER {
            self.expiring.add((metadata.expires, job));
        }
    }

    /// Ends a read in flight, and returns the job if it still has that generation.
    fn finish_read(&mut self, job: &JobId, generation: u64) -> Option<CompactId> {
        let job = CompactId::of(job)?;
        self.bytes_in_flight -= self.reading.remove(&(job, generation)).unwrap_or(0);
        (self.slots.get(job)?.generation() == generation).then_some(job)
    }

    /// Records the result of reading a job. `ready` is `None` if the job no longer exists or must
    /// be skipped.
    pub(crate) fn on_job_read(
        &mut self,
        job: &JobId,
        generation: u64,
        ready: Option<Ready>,
        now: Instant,
    ) {
        if let Some(ready) = &ready {
            self.average_size = (self.average_size + size(ready)) / 2;
        }
        let Some(job) = self.finish_read(job, generation) else { return };
        // The jobs of a limit key start in order.
        if ready.as_ref().is_some_and(|ready| ready.limit.is_some()) && self.overtakes_listing(job)
        {
            return self.insert_unread(job, Source::Listing);
        }
        let (Some(ready), Some(slot)) = (ready, self.slots.get_mut(job)) else {
            return self.remove_slot(job);
        };

        // A job that is only read again for its payload keeps its place and its timers.
        if let Slot::Unread { generation, source } = *slot {
            if source.is_first_read() {
                self.rounds.on_read(generation);
            }
            if let Some(listed) = &mut self.listed {
                listed.jobs.remove(job);
            }

            let profile = self.profiles.acquire(&ready);
            let mut metadata = Metadata::new(&ready, generation, source, profile, now);
            if let Some((version, expires)) = self.earlier_deadlines.remove(&job)
                && version == ready.version
            {
                metadata.expires = expires;
            }
            if source == Source::Listing {
                metadata.count_at_entry = self.since_promotion;
            }
            *slot = Slot::Read(metadata);
        }

        let Some(metadata) = slot.metadata_mut() else { return };
        // The record may have changed since the first read, in which case an event will follow.
        metadata.set_size(&ready);
        let now = Moment::from(now);
        metadata.has_expired |= metadata.expires <= now;
        let metadata = metadata.clone();

        if metadata.has_expired {
            self.watch_start_deadline(job, &metadata);
        } else if metadata.queued > now {
            self.delayed.insert(job, metadata.queued, ready.due_time, now);
        } else {
            self.enter(job, Some(ready));
        }
    }

    /// Adds a job that is due to its lane, with its record if that has been read.
    fn enter(&mut self, job: CompactId, ready: Option<Ready>) {
        let Some(metadata) = self.slots.get_mut(job).and_then(Slot::metadata_mut) else { return };
        let lane = self.lanes.entry(&metadata.profile.lane);
        if metadata.pair.is_none() {
            let place = self.ring.join(metadata);
            let id = self.limit_keys.queue_for(lane, metadata);
            metadata.pair = Some(place.pair);
            self.lanes.change(lane, id, |queue, heads| {
                metadata.count_at_entry = queue.count.at_entry(metadata.count_at_entry);
                queue.insert(Age { since: metadata.since, job }, place, heads);
            });
            let metadata = metadata.clone();
            self.watch_start_deadline(job, &metadata);
            if metadata.profile.limit.is_some() {
                self.align_wait(lane, id, place.pair, job);
            }
        }

        match ready.filter(|ready| ready.omitted == 0) {
            Some(ready) => self.cache(lane, job, ready),
            None => self.may_refill = true,
        }
    }

    /// Sets aside a job whose read the server has rejected, and reads it again after a delay.
    pub(crate) fn on_read_rejected(&mut self, job: &JobId, generation: u64, now: Instant) {
        if let Some(job) = self.finish_read(job, generation) {
            self.insert_unread(job, Source::Rejection);
            self.unread.remove(job);
            self.rereads.add(((now + REREAD_DELAY).into(), job));
        }
    }

    /// Returns how far the jobs have been read.
    pub(crate) fn read_progress(&mut self) -> ReadProgress {
        self.rounds.advance(self.generation)
    }

    /// Restores a job that was taken from the backlog but could not be assigned. If its record may
    /// have inherited options for that assignment, it is read again.
    pub(crate) fn put_back(&mut self, ready: Ready) {
        if let Some(job) = CompactId::of(&ready.job)
            && self.metadata(job).is_some_and(|metadata| !metadata.has_expired)
        {
            self.enter(job, Some(ready).filter(|ready| !ready.has_inherited));
        }
    }

    /// Returns `true` if a worker can run a due job whose task is not held.
    pub(crate) fn has_served_jobs(&self) -> bool {
        !self.lanes.served.is_empty()
    }

    /// Returns the lanes that have a job which a worker can run and no limit holds back.
    pub(crate) fn open_lanes(&self) -> impl Iterator<Item = &LaneId> {
        self.lanes.iter_served().filter(|lane| lane.is_open()).map(|lane| &lane.id)
    }

    /// Returns `true` if `id` is among the [open lanes](Backlog::open_lanes).
    pub(crate) fn is_open(&self, id: &LaneId) -> bool {
        self.lanes.served.get(id).is_some_and(|index| self.lanes[*index].is_open())
    }

    /// Returns the group of the workers that have these abilities, if they are served.
    pub(crate) fn group_of(&self, abilities: &AbilitySet) -> Option<usize> {
        self.lanes.abilities.iter().position(|served| served == abilities)
    }

    /// Continues the start deadlines of an earlier backlog, and its count towards a promotion.
    /// Otherwise, a master that often reconnects would never promote a job.
    pub(crate) fn resume(&mut self, before: &Backlog) {
        self.since_promotion = before.since_promotion;
        self.earlier_deadlines.clone_from(&before.earlier_deadlines);
        for (expires, job) in before.expiring.keys() {
            let Some(metadata) = before.metadata(job) else { continue };
            let expires = if metadata.has_expired { metadata.since } else { expires };
            self.earlier_deadlines.insert(job, (metadata.version, expires));
        }
    }

    /// Forgets the earlier deadlines of the jobs that a listing has not found.
    pub(crate) fn forget_unlisted(&mut self) {
        self.earlier_deadlines.retain(|job, _| self.slots.contains(*job));
    }

    /// Removes all jobs, but keeps what [`Backlog::resume`] continues.
    pub(crate) fn clear(&mut self) {
        let before = std::mem::replace(self, Backlog::new(self.window, self.budget, 0));
        self.resume(&before);
    }

    /// Delays a job, so that it is not assigned before `until`.
    pub(crate) fn postpone(&mut self, job: &JobId, until: Instant) {
        if let Some(job) = CompactId::of(job)
            && let Some(metadata) = self.slots.get_mut(job).and_then(Slot::metadata_mut)
            && !metadata.has_expired
        {
            let before = metadata.leave();
            let until = Moment::from(until);
            metadata.queued = until;
            self.withdraw(job, &before);
            self.delayed.insert(job, until, None, until);
        }
    }

    /// Gives a job more time to start, unless it has already missed its start deadline.
    pub(crate) fn extend_start_deadline(&mut self, job: CompactId, extension: Duration) {
        if let Some(metadata) = self.slots.get_mut(job).and_then(Slot::metadata_mut)
            && metadata.expires != Moment::NEVER
            && !metadata.has_expired
        {
            let is_watched = self.expiring.remove((metadata.expires, job)).is_some();
            metadata.expires = metadata.expires.plus(extension);
            if is_watched {
                self.expiring.add((metadata.expires, job));
            }
        }
    }

    /// Returns `true` if the next call of [`Backlog::tick`] would expire a job.
    pub(crate) fn has_due_start_deadline(&self, now: Instant) -> bool {
        self.expiring.first_key().is_some_and(|(at, _)| at <= Moment::from(now))
    }

    /// Returns `true` if a job waits for a time on the servers' clock.
    pub(crate) fn needs_clock(&self) -> bool {
        self.delayed.needs_clock()
    }

    /// Moves the timers and start deadlines of delayed jobs after a step of the servers' clock.
    pub(crate) fn follow_clock(&mut self, reading: &ClockReading) {
        let timer_of = |job| Some(self.slots.get(job)?.metadata()?.queued);
        for (job, due) in self.delayed.follow_clock(reading, timer_of) {
            let Some(metadata) = self.slots.get_mut(job).and_then(Slot::metadata_mut) else {
                continue;
            };
            if metadata.expires != Moment::NEVER {
                metadata.expires = due.plus(metadata.expires.since(metadata.queued));
            }
            metadata.since = due;
            metadata.queued = due;
        }
    }

    /// Returns the estimated size of a job's record in bytes, if it has been read before.
    pub(crate) fn record_size(&self, job: &JobId) -> Option<usize> {
        self.slot(job)?.metadata().map(Metadata::size)
    }

    /// Returns the moving average of recent record sizes, in bytes.
    pub(crate) fn average_size(&self) -> usize {
        self.average_size
    }

    /// Returns the number of due jobs that the backlog knows about, in the lanes that `is_wanted`
    /// selects.
    pub(crate) fn count(&self, is_wanted: impl Fn(&LaneId) -> bool) -> usize {
        self.lanes.iter_served().filter(|lane| is_wanted(&lane.id)).map(|lane| lane.len).sum()
    }

    /// Moves the jobs that have become due into their lanes, and returns the jobs that have
    /// missed their start deadline.
    ///
    /// An expired job is returned again after `EXPIRY_RETRY_DELAY` if it is still in the backlog.
    pub(crate) fn tick(&mut self, now: Instant) -> Vec<Expired> {
        let now = Moment::from(now);
        while let Some(job) = self.delayed.pop_due(now) {
            self.enter(job, None);
        }
        while let Some(job) = pop_due(&mut self.rereads, now) {
            if let Some(Slot::Unread { source: Source::Rejection, .. }) = self.slots.get(job) {
                self.insert_unread(job, Source::Rejection);
            }
        }

        // An expired job keeps a timer, because the write of its dead letter can fail.
        let mut expired = Vec::new();
        while let Some(job) = pop_due(&mut self.expiring, now) {
            let Some(slot) = self.slots.get_mut(job) else { continue };
            let generation = slot.generation();
            let Some(metadata) = slot.metadata_mut() else { continue };
            metadata.expires = now.plus(EXPIRY_RETRY_DELAY);
            metadata.has_expired = true;
            let metadata = metadata.leave();
            self.watch_start_deadline(job, &metadata);
            self.withdraw(job, &metadata);
            expired.push(Expired { job: job.expand(), generation, version: metadata.version });
        }
        expired
    }

    /// Returns the next time at which a job becomes due, misses its start deadline or must be read
    /// again.
    pub(crate) fn next_timer(&self) -> Option<Instant> {
        let timers = [&self.expiring, &self.rereads].map(|timers| Some(timers.first_key()?.0));
        timers.into_iter().flatten().chain(self.delayed.next_timer()).min().map(Moment::instant)
    }
}

/// Removes and returns a job whose timer has expired.
fn pop_due(timers: &mut PackedMap<(Moment, CompactId)>, now: Moment) -> Option<CompactId> {
    let (_, job) = timers.first_key().filter(|(at, _)| *at <= now)?;
    timers.pop_first();
    Some(job)
}
