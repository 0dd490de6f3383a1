//! The rule that decides which job starts next, for masters and for claims.
//!
//! A free slot ranks the due jobs that its worker can run, and that no pause or limit holds back:
//!
//! 1. The longest-waiting job comes first if it is [overdue](super::promotion).
//! 2. Higher priorities come before lower ones.
//! 3. If no job of a priority has a fairness key, the lowest ID comes first.
//! 4. Otherwise, pairs take turns in the [ring](super::ring), each with its lowest ID.
//! 5. A job with `max_running = 1` and no fairness key passes its turn or its promotion to its
//!    oldest [predecessor](Backlog::predecessors) that a free worker accepts.
//!
//! The slot takes the first job that does not refuse its worker. Workers with the same abilities
//! rank alike, so they choose as a *group*. `scheduler/tests/order/rule.rs` has the rule in naive
//! form.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use rustc_hash::FxHashSet;
use smallvec::SmallVec;
use tokio::time::Instant;

use super::lanes::{LaneIndex, Lanes};
use super::promotion::{Age, PROMOTION_INTERVAL};
use super::queue::Rank;
use super::ring::PairId;
use super::{Backlog, LaneId, Ready};
use crate::jobs::record::compact::{CompactId, Moment};
use crate::jobs::record::key_limit::KeyLimit;

type Groups = SmallVec<[usize; 4]>;

/// The reason why a job comes next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Precedence {
    /// The job is first by its priority, and then by its ID or its turn.
    Rank,
    /// The job is overdue.
    Promotion,
    /// This younger job with the same limit key is first by its rank.
    RankOf(CompactId),
    /// This younger job with the same limit key is overdue.
    PromotionOf(CompactId),
}

impl fmt::Display for Precedence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Precedence::Rank => f.write_str("it is next in order"),
            Precedence::Promotion => f.write_str("it has waited longest"),
            Precedence::RankOf(younger) | Precedence::PromotionOf(younger) => {
                write!(f, "it precedes {} within their limit key", younger.expand())
            }
        }
    }
}

/// A job that comes next for some groups of workers.
#[derive(Debug)]
pub(crate) struct Candidate {
    pub(crate) lane: LaneId,
    /// Those groups, in ascending order.
    pub(crate) groups: Groups,
    pub(crate) precedence: Precedence,
    index: LaneIndex,
    job: CompactId,
}

impl Candidate {
    pub(crate) fn is_promotion(&self) -> bool {
        self.precedence == Precedence::Promotion
    }
}

/// One of the first jobs of a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RankedJob {
    priority: Reverse<i32>,
    /// The turn of the job's pair, or 0 in the order of IDs.
    turn: u64,
    job: CompactId,
    pair: PairId,
    lane: LaneIndex,
}

/// A job of a lane that has waited long enough for a promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct OldJob {
    age: Age,
    lane: LaneIndex,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Order {
    ById,
    ByTurn,
}

/// One pass over the backlog, in which some groups of workers choose their jobs.
///
/// Call [`Selection::rank`] at the start and after each change to the backlog. Each result of
/// [`Selection::next`] must be taken, refused or skipped. No job may be added during the pass.
#[derive(Debug, Default)]
pub(crate) struct Selection {
    /// The groups that have room, in ascending order.
    free: Vec<usize>,
    /// The open lanes that those groups can run, and those of isolated attempts, in ascending
    /// order.
    lanes: Vec<LaneIndex>,
    /// The group that has received the latest job.
    last_group: Option<usize>,
    /// The overdue jobs, longest wait first, and how many of them have been visited.
    overdue: Vec<OldJob>,
    overdue_visited: usize,
    /// The jobs that still lack assignments to be overdue. No younger job is promoted before
    /// them.
    nearly_overdue: Vec<OldJob>,
    /// The entries in each [`Order`].
    heaps: [BinaryHeap<Reverse<RankedJob>>; 2],
    /// The entries that have a fairness key.
    keyed: Vec<RankedJob>,
    /// The lanes and the retries that are out of the question for a group.
    refused_lanes: FxHashSet<(LaneIndex, usize)>,
    refused_jobs: FxHashSet<(CompactId, usize)>,
}

impl Selection {
    /// Starts a pass for the `free` groups, which must be in ascending order.
    pub(crate) fn begin(&mut self, backlog: &Backlog, free: Vec<usize>) {
        backlog.lanes.list_open(&free, &mut self.lanes);
        self.free = free;
        self.last_group = None;
        self.refused_lanes.clear();
        self.refused_jobs.clear();
    }

    /// Continues with fewer groups.
    pub(crate) fn narrow(&mut self, backlog: &Backlog, free: Vec<usize>) {
        if free != self.free {
            self.lanes.retain(|index| {
                backlog.lanes.get(*index).is_some_and(|lane| {
                    lane.id.is_isolated() || free.iter().any(|group| lane.runs_on(*group))
                })
            });
            self.free = free;
        }
    }

    /// Ranks the first jobs of the lanes. A lane for which `may_start` is `false` leaves the pass.
    pub(crate) fn rank(
        &mut self,
        backlog: &mut Backlog,
        may_start: impl Fn(&LaneId) -> bool,
        now: Instant,
    ) {
        self.drop_closed_lanes(&mut backlog.lanes, may_start);
        self.rank_first_jobs(backlog);
        self.rank_old_jobs(backlog, now.into());
    }

    /// Removes the lanes from the pass that are empty, or that a limit holds back.
    fn drop_closed_lanes(&mut self, lanes: &mut Lanes, may_start: impl Fn(&LaneId) -> bool) {
        self.lanes.retain(|&index| {
            let Some(lane) = lanes.get_mut(index).filter(|lane| lane.is_open()) else {
                return false;
            };
            if may_start(&lane.id) {
                return true;
            }

            // The lane has lost the last place of its task's limit, or of an inherited one, to
            // another group.
            if self.last_group.is_some_and(|group| !lane.runs_on(group)) {
                lane.count_assignment(false);
            }
            false
        });
    }

    /// Fills the heaps with the first jobs of the lanes.
    fn rank_first_jobs(&mut self, Backlog { lanes, ring, .. }: &mut Backlog) {
        let [by_id, by_turn] = &mut self.heaps;
        by_id.clear();
        by_turn.clear();
        self.keyed.clear();

        for &lane in &self.lanes {
            let is_fair = lanes[lane].id.is_fair;
            for &Rank { place, job } in lanes[lane].first(ring) {
                let entry =
                    RankedJob { priority: place.priority, turn: 0, job, pair: place.pair, lane };
                if is_fair {
                    self.keyed.push(entry);
                } else {
                    by_id.push(Reverse(entry));
                }
            }
        }

        // A job without a key is in both heaps, because a group only follows the ring if it can
        // run a job with a key.
        if !self.keyed.is_empty() {
            for entry in by_id.iter().map(|Reverse(entry)| entry).chain(&self.keyed) {
                by_turn.push(Reverse(RankedJob { turn: ring.place(entry.pair).turn, ..*entry }));
            }
        }
    }

    /// Lists the overdue jobs of each lane, and the first one that is not overdue yet.
    fn rank_old_jobs(&mut self, Backlog { lanes, slots, .. }: &mut Backlog, now: Moment) {
        self.overdue.clear();
        self.overdue_visited = 0;
        self.nearly_overdue.clear();

        for &index in &self.lanes {
            let lane = &mut lanes[index];
            if !lane.age().is_some_and(|age| age.allows_promotion(now)) {
                continue;
            }
            let count = lane.count.total;
            for waiter in lane.longest_waiting(slots) {
                let job = OldJob { age: waiter.age, lane: index };
                if count < waiter.overdue_at || !waiter.age.allows_promotion(now) {
                    self.nearly_overdue.push(job);
                    break;
                }
                self.overdue.push(job);
            }
        }
        self.overdue.sort_unstable();
    }

    /// Returns the next job that a group chooses.
    pub(crate) fn next(&mut self, backlog: &Backlog) -> Option<Candidate> {
        self.next_overdue(backlog).or_else(|| self.next_by_rank(backlog))
    }

    fn next_overdue(&mut self, backlog: &Backlog) -> Option<Candidate> {
        let lanes = &backlog.lanes;
        while let Some(&OldJob { age, lane }) = self.overdue.get(self.overdue_visited) {
            let groups = self.groups_for(lanes, lane, age.job, |group| {
                let mut others = self.nearly_overdue.iter();
                !others.any(|other| other.age < age && lanes[other.lane].runs_on(group))
            });
            if groups.is_empty() {
                self.overdue_visited += 1;
                continue;
            }

            // The job does not count as visited yet, because its predecessor may be refused.
            if let Some(older) =
                self.predecessor(backlog, age.job, Precedence::PromotionOf(age.job))
            {
                return Some(older);
            }
            self.overdue_visited += 1;
            return Some(backlog.candidate(lane, age.job, groups, Precedence::Promotion));
        }
        None
    }

    fn next_by_rank(&mut self, backlog: &Backlog) -> Option<Candidate> {
        let Backlog { lanes, ring, .. } = backlog;
        let (entry, groups) = match (self.peek(Order::ById, lanes), self.peek(Order::ByTurn, lanes))
        {
            // Groups that follow different orders can compete for a limit, so the ring decides.
            (Some((oldest, mut groups)), Some((in_turn, others))) => {
                if oldest.job == in_turn.job {
                    groups.extend_from_slice(&others);
                    groups.sort_unstable();
                }
                let oldest = RankedJob { turn: ring.place(oldest.pair).turn, ..oldest };
                if oldest <= in_turn { (oldest, groups) } else { (in_turn, others) }
            }
            (oldest, in_turn) => oldest.or(in_turn)?,
        };

        if let Some(older) = self.predecessor(backlog, entry.job, Precedence::RankOf(entry.job)) {
            return Some(older);
        }
        Some(backlog.candidate(entry.lane, entry.job, groups, Precedence::Rank))
    }

    /// Returns the oldest predecessor of `job` that a free group can still receive.
    fn predecessor(
        &self,
        backlog: &Backlog,
        job: CompactId,
        precedence: Precedence,
    ) -> Option<Candidate> {
        for (older, index) in backlog.predecessors(job) {
            let groups = self.groups_for(&backlog.lanes, index, older, |_| true);
            if !groups.is_empty() && self.lanes.binary_search(&index).is_ok() {
                return Some(backlog.candidate(index, older, groups, precedence));
            }
        }
        None
    }

    /// Returns the first entry of the groups that follow `order` at its priority, and those groups.
    fn peek(&mut self, order: Order, lanes: &Lanes) -> Option<(RankedJob, Groups)> {
        loop {
            let Reverse(entry) = *self.heaps[order as usize].peek()?;
            let groups = self.groups_for(lanes, entry.lane, entry.job, |group| {
                let mut keyed = self.keyed.iter().filter(|other| other.priority == entry.priority);
                keyed.any(|other| lanes[other.lane].runs_on(group)) == (order == Order::ByTurn)
            });
            if !groups.is_empty() {
                return Some((entry, groups));
            }
            self.heaps[order as usize].pop();
        }
    }

    /// Returns the free groups that can still receive a job, and for which it `is_next`.
    fn groups_for(
        &self,
        lanes: &Lanes,
        index: LaneIndex,
        job: CompactId,
        is_next: impl Fn(usize) -> bool,
    ) -> Groups {
        let lane = &lanes[index];
        // An isolated attempt reserves a worker even if none has room.
        let reserves = lane.id.is_isolated() && !self.free.iter().any(|group| lane.runs_on(*group));
        let mut groups = Groups::new();
        for &group in if reserves { &lane.groups } else { &self.free } {
            if lane.runs_on(group)
                && !self.refused_lanes.contains(&(index, group))
                && !self.refused_jobs.contains(&(job, group))
                && is_next(group)
            {
                groups.push(group);
            }
        }
        groups
    }

    /// Notes that no worker of the candidate's groups may receive it now. Each retry avoids
    /// different workers, but any other job stands for its whole lane.
    pub(crate) fn refuse(&mut self, candidate: &Candidate) {
        for &group in &candidate.groups {
            if candidate.lane.lookahead() > 1 {
                self.refused_jobs.insert((candidate.job, group));
            } else {
                self.refused_lanes.insert((candidate.index, group));
            }
        }
    }

    /// Offers no further job of the candidate's lane to any group.
    pub(crate) fn skip_lane(&mut self, candidate: &Candidate) {
        let groups = self.free.iter().chain(&candidate.groups);
        self.refused_lanes.extend(groups.map(|group| (candidate.index, *group)));
    }

    /// Lets the other lanes continue while the candidate's record is read.
    pub(crate) fn await_record(&mut self, backlog: &mut Backlog, candidate: &Candidate) {
        // A predecessor can be far from the front of its lane, where nothing is read ahead.
        if let Precedence::RankOf(_) | Precedence::PromotionOf(_) = candidate.precedence {
            backlog.needed_next.push(candidate.job);
        }

        // Only the first overdue retry is sure to be read, so the others must not block their lane.
        if candidate.is_promotion() {
            self.refuse(candidate);
        } else {
            self.skip_lane(candidate);
        }
    }

    /// Takes the latest candidate, whose record must be cached, for a worker of `group`. The
    /// backlog keeps tracking the job until [`Backlog::remove`] is called. `inherited` is the limit
    /// that the job takes from its task's definition.
    pub(crate) fn take(
        &mut self,
        backlog: &mut Backlog,
        candidate: &Candidate,
        group: usize,
        inherited: Option<&KeyLimit>,
    ) -> Option<Ready> {
        // A younger job that passes on its turn or promotion has used it. Otherwise, its limit key
        // would come first each time that it has room.
        let chosen = match candidate.precedence {
            Precedence::Rank | Precedence::Promotion => candidate.job,
            Precedence::RankOf(younger) | Precedence::PromotionOf(younger) => younger,
        };
        let pair = backlog.metadata(chosen)?.pair?;
        let metadata = backlog.metadata_mut(candidate.job)?.leave();

        self.last_group = Some(group);
        self.count_assignment(backlog, group, candidate.is_promotion());
        if let Some(limit) = metadata.profile.limit.as_deref().or(inherited) {
            backlog.count_within_limit(&metadata, limit, group, &self.lanes);
        }
        if let Precedence::PromotionOf(younger) = candidate.precedence {
            backlog.restart_count(younger);
        }

        // The job leaves last, because its queue, lane and pair may be removed with it.
        backlog.expect_successor(candidate.index, candidate.job, &metadata);
        backlog.ring.move_to_back(pair);
        backlog.leave_lane(candidate.index, candidate.job, &metadata)
    }

    /// Counts an assignment to `group` towards the promotions of the jobs that it passes.
    fn count_assignment(&self, backlog: &mut Backlog, group: usize, is_promotion: bool) {
        backlog.since_promotion = (backlog.since_promotion + 1).min(PROMOTION_INTERVAL);
        if is_promotion {
            backlog.since_promotion = 0;
            // A promotion must not set back an older job that could not start.
            for older in &self.overdue[..self.overdue_visited] {
                if backlog.lanes[older.lane].runs_on(group)
                    && let Some(metadata) = backlog.metadata_mut(older.age.job)
                {
                    metadata.stays_overdue = true;
                }
            }
        }

        for index in &self.lanes {
            let lane = &mut backlog.lanes[*index];
            if lane.runs_on(group) {
                lane.count_assignment(is_promotion);
            }
        }
    }
}

impl Backlog {
    fn candidate(
        &self,
        index: LaneIndex,
        job: CompactId,
        groups: Groups,
        precedence: Precedence,
    ) -> Candidate {
        Candidate { lane: Arc::clone(&self.lanes[index].id), groups, precedence, index, job }
    }

    /// Returns a candidate's record if it is cached, and how long the job has been due since it
    /// last entered the queue.
    ///
    /// The time is `Duration::MAX` if a retry must stop waiting for a better worker: once half of
    /// its start deadline has passed, or if it would lose the last place of its limit to a later
    /// job.
    pub(crate) fn record(&self, candidate: &Candidate, now: Instant) -> Option<(&Ready, Duration)> {
        let ready = self.lanes[candidate.index].records.get(candidate.job)?;
        let metadata = self.metadata(candidate.job)?;
        let now = Moment::from(now);
        let waited = now.since(metadata.queued);
        let is_urgent = metadata.expires.since(now) <= waited
            || (candidate.lane.is_retry()
                && self.competes_for_last_place(candidate.index, metadata));
        Some((ready, if is_urgent { Duration::MAX } else { waited }))
    }

    /// Returns all groups that can run a candidate, in ascending order.
    pub(crate) fn capable_groups(&self, candidate: &Candidate) -> &[usize] {
        &self.lanes[candidate.index].groups
    }

    pub(crate) fn limit_key(&self, candidate: &Candidate) -> Option<&str> {
        Some(&self.metadata(candidate.job)?.profile.limit.as_ref()?.key)
    }

    /// Replaces a new job with the one that comes up to `skip` places later in its lane, as far as
    /// those are cached and have the same priority. A promoted job is never replaced.
    pub(crate) fn skip_ahead(&mut self, candidate: &mut Candidate, skip: usize) {
        if skip == 0 || candidate.is_promotion() || candidate.lane.is_retry() {
            return;
        }
        let lane = &mut self.lanes[candidate.index];
        let upcoming = lane.upcoming(skip + 1, &self.ring);
        for Rank { place, job } in &upcoming {
            if place.priority != upcoming[0].place.priority || lane.records.get(*job).is_none() {
                break;
            }
            candidate.job = *job;
        }
    }

    /// Restarts the wait of a promoted job that was declined, so that it does not block its lane.
    pub(crate) fn demote(&mut self, candidate: &Candidate, now: Instant) {
        let Candidate { index, job, .. } = *candidate;
        let Some(metadata) = self.metadata_mut(job) else { return };
        let before = metadata.clone();
        metadata.since = now.into();
        metadata.stays_overdue = false;
        let id = self.limit_keys.queue_for(index, &before);
        self.lanes.change(index, id, |queue, _| {
            queue.ages.remove(Age { since: before.since, job });
            queue.ages.add(Age { since: now.into(), job });
        });
        // Otherwise, a strategy would be asked about every job that has waited long.
        self.lanes[index].count_assignment(true);
    }
}
