//! Matches the waiting jobs with workers.

use std::collections::BTreeSet;
use std::time::Duration;

use super::inheritance::DefinedLimits;
use super::{Action, READY_BYTES, Scheduler};
use crate::jobs::master::assignment_request::Choice;
use crate::jobs::master::backlog::{Candidate, LaneId, ReadProgress, Selection};
use crate::jobs::master::event::MasterEvent;
use crate::jobs::master::strategy::Strategy;
use crate::jobs::master::workers::{AssignmentTerms, Eligible, choose};
use crate::jobs::model::placement::RECONSIDER_INTERVAL;
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;

/// The longest time for which the scheduler assigns nothing because it is still reading the
/// priorities of the waiting jobs, or the payloads of the first ones.
pub(super) const MAX_RANKING_DELAY: Duration = Duration::from_secs(5);

/// The maximum number of assignments in one pass, which keeps the master from occupying its thread
/// for long. The replies to these assignments cause the next pass.
const MAX_ASSIGNMENTS_PER_PASS: usize = 1_024;

/// The outcome of looking for a worker for a job.
enum Match {
    Worker(String),
    /// The strategy or the application chose none of the eligible workers.
    Declined,
    /// A capable worker has room, but may not receive this job yet.
    Deferred,
    /// The job must not start beside the work of an earlier attempt, or of the job it follows.
    Overlapping(JobId),
    /// The job's record must be read again.
    Uncached,
    /// No capable worker has room, or the application has not chosen a worker yet.
    Waiting,
}

impl Scheduler {
    /// Assigns ready jobs to eligible workers in backlog order, and prefetches further jobs.
    /// Without a strategy, it asks the application to choose each worker.
    pub(crate) fn plan(&mut self, strategy: Option<&dyn Strategy>, out: &mut Vec<Action>) {
        if std::mem::take(&mut self.has_service_changed) {
            self.backlog.serve(&self.workers.regroup(), &self.tasks.held());
            self.defined_limits = DefinedLimits::new(&self.workers);
            if self.tasks.begin_read() {
                out.push(Action::ReadControls);
            }
        }

        let is_assigned = |job: &JobId| self.owners.current(job).is_some();
        let steps = self.graph.next_steps(&mut self.backlog, is_assigned, self.now);
        out.extend(steps.into_iter().map(Action::RunStep));
        self.apply_limits();
        self.requests.retain(|job, generation| self.backlog.is_current(job, generation));
        self.workers.retain_reservations(|lane| self.backlog.is_open(lane));

        self.replan_at = None;
        let read_progress = self.backlog.read_progress();
        if !self.is_paused && !self.awaits_rollback && !self.workers.states.is_empty() {
            self.assign_once_ranked(read_progress, strategy, out);
        }

        for name in self.unknown_tasks.check(&self.backlog, self.now) {
            tracing::warn!(name, "no worker has a task with this name; its jobs are waiting");
        }
        let reads = self.deadlines.next_reads().into_iter();
        out.extend(reads.map(|(worker, jobs)| Action::ReadStarts { worker, jobs }));
        self.graph.pins().set_read_progress(read_progress);
        // Every waiting job must be read, because any of them could have the highest priority.
        out.extend(self.backlog.next_page().map(Action::FetchPage));
        let fetches = self.backlog.next_reads(READY_BYTES);
        if !fetches.is_empty() {
            out.push(Action::Fetch(fetches));
        }
        self.backlog.check_invariants();
    }

    /// Assigns jobs, unless the scheduler must first read the backlog or wait after a rejection.
    fn assign_once_ranked(
        &mut self,
        read_progress: ReadProgress,
        strategy: Option<&dyn Strategy>,
        out: &mut Vec<Action>,
    ) {
        // Only the jobs that were known when the ranking began are awaited. A busy queue always
        // has newer ones that are unread.
        let (known, deadline) =
            *self.ranking.get_or_insert((read_progress, self.now + MAX_RANKING_DELAY));
        if self.now < deadline && (!read_progress.has_read(known) || self.backlog.awaits_payloads())
        {
            self.replan_at = Some(deadline);
        } else if self.rejections.has_elapsed(self.now) {
            // With its deadline in the past, this ranking delays no later pass.
            self.ranking = Some((known, self.now));
            self.assign_ready(strategy, out);
            if self.workers.finish_rounds() {
                self.assign_ready(strategy, out);
            }
        }
    }

    /// Passes the room of the limits to the backlog. Returns `true` if a job may have become
    /// eligible.
    fn apply_limits(&mut self) -> bool {
        let changed = self.limiter.take_changed();
        self.backlog.apply_limits(changed, |limit| self.limiter.room(limit), self.now)
    }

    /// Assigns jobs in the backlog's order, until no worker with room can take another.
    ///
    /// A candidate that cannot be assigned must leave the pass, or the selection would return it
    /// again. The branches differ in what leaves with it. If later jobs of its lane must not
    /// overtake it, the whole lane leaves. If the obstacle is the candidate's own, they continue.
    fn assign_ready(&mut self, strategy: Option<&dyn Strategy>, out: &mut Vec<Action>) {
        if !self.backlog.has_served_jobs() {
            return;
        }
        self.workers.share_prefetch();
        let mut selection = self.selection.take().unwrap_or_default();
        selection.begin(&self.backlog, self.workers.groups_with_room());
        self.rank(&mut selection);

        let mut assigned = 0;
        // While a job's payload is fetched, later jobs must not use up the room of its key.
        let mut fetching = BTreeSet::new();
        while assigned < MAX_ASSIGNMENTS_PER_PASS
            && let Some(candidate) = selection.next(&self.backlog)
        {
            if !fetching.is_empty()
                && self.limit_key(&candidate).is_some_and(|key| fetching.contains(key))
            {
                selection.skip_lane(&candidate);
                continue;
            }
            match self.find_worker(&candidate, strategy, out) {
                Match::Worker(worker) => {
                    self.assign(&mut selection, &candidate, &worker, out);
                    assigned += 1;

                    // The assignment may have filled its worker or a limit, so the ranking
                    // must be renewed before the next candidate.
                    if self.apply_limits() {
                        selection.begin(&self.backlog, self.workers.groups_with_room());
                    } else if self.backlog.has_served_jobs() && !self.workers.has_room(&worker) {
                        selection.narrow(&self.backlog, self.workers.groups_with_room());
                    }
                    self.rank(&mut selection);
                }
                Match::Declined => {
                    // A declined job keeps its place, so its lane waits. A promoted job is ahead
                    // of its place, so it loses the promotion instead of blocking its lane.
                    self.workers.reservations.remove(&candidate.lane);
                    if candidate.is_promotion() {
                        self.backlog.demote(&candidate, self.now);
                        self.rank(&mut selection);
                    } else {
                        selection.skip_lane(&candidate);
                    }
                }
                Match::Deferred => {
                    // Other groups, or the next retry of the lane, may still find a worker. The
                    // obstacle can end without an event, so a timer starts another pass.
                    self.replan_at = Some(self.now + RECONSIDER_INTERVAL);
                    selection.refuse(&candidate);
                }
                Match::Overlapping(job) => {
                    // Only this job must wait, for as long as a handler runs. It leaves its lane,
                    // which brings the next job to the front, also within its limit.
                    self.backlog.postpone(&job, self.now + RECONSIDER_INTERVAL);
                    self.apply_limits();
                    self.rank(&mut selection);
                }
                Match::Uncached => {
                    // The read ends soon, so the job keeps its place in its lane and its limit.
                    // A promoted job holds back no other lane, because it is ahead of its place.
                    if !candidate.is_promotion()
                        && let Some(key) = self.limit_key(&candidate)
                    {
                        fetching.insert(key.to_owned());
                    }
                    selection.await_record(&mut self.backlog, &candidate);
                }
                // A free slot or the application's answer causes the next pass. Until then, no
                // later job of the lane may start.
                Match::Waiting => selection.skip_lane(&candidate),
            }
        }
        self.selection = Some(selection);
    }

    /// Ranks the jobs whose tasks have not reached their limits.
    fn rank(&mut self, selection: &mut Selection) {
        let has_room = |lane: &LaneId| {
            self.tasks.has_room(lane.needs.task(), &self.limiter)
                && self.defined_limits.has_room(lane, &self.limiter)
        };
        self.workers.retain_reservations(has_room);
        selection.rank(&mut self.backlog, has_room, self.now);
    }

    /// Returns the key of the limit that a candidate has or inherits.
    fn limit_key(&self, candidate: &Candidate) -> Option<&str> {
        let inherited = || Some(self.defined_limits.of(&candidate.lane)?.key.as_str());
        self.backlog.limit_key(candidate).or_else(inherited)
    }

    fn find_worker(
        &mut self,
        candidate: &Candidate,
        strategy: Option<&dyn Strategy>,
        out: &mut Vec<Action>,
    ) -> Match {
        let Some((ready, waited)) = self.backlog.record(candidate, self.now) else {
            return Match::Uncached;
        };

        let heads = self.workers.states.values().filter_map(|state| state.head.as_ref());
        let is_working = |job: CompactId| {
            self.owners.current(&job.expand()).is_some() || self.lingering.holds_back(job, self.now)
        };
        if ready.head.scheduling.follows.is_some_and(is_working)
            || self.lingering.holds_back_id(&ready.job, self.now)
            || ready.head.awaits_handler(heads)
        {
            return Match::Overlapping(ready.job.clone());
        }

        let groups = self.backlog.capable_groups(candidate);
        let Eligible { free, may_change } =
            self.workers.eligible(candidate, groups, ready, waited, self.now);
        if free.is_empty() {
            return if may_change { Match::Deferred } else { Match::Waiting };
        }

        if let Some(strategy) = strategy {
            return choose(ready, &free, strategy).map_or(Match::Declined, Match::Worker);
        }
        match self.requests.choose(ready, &free) {
            Choice::Worker(worker) => Match::Worker(worker),
            Choice::Ask(question) => {
                out.push(Action::Emit(MasterEvent::Asked(question)));
                Match::Waiting
            }
            Choice::Pending if self.requests.is_declined(&ready.job) => Match::Declined,
            Choice::Pending => Match::Waiting,
        }
    }

    fn assign(
        &mut self,
        selection: &mut Selection,
        candidate: &Candidate,
        worker: &str,
        out: &mut Vec<Action>,
    ) {
        let lane = &candidate.lane;
        self.workers.reservations.remove(lane);
        let Some(state) = self.workers.states.get_mut(worker) else { return };
        let inherited = self.defined_limits.of(lane);
        let taken =
            selection.take(&mut self.backlog, candidate, state.group, inherited.map(AsRef::as_ref));
        let Some(mut ready) = taken else { return };

        ready.inherit(inherited, state, self.max_payload);

        // An ordinary assignment runs at once, and an offer only after its start is recorded.
        let task_limit = self.tasks.limit(lane.needs.task());
        let is_ordinary = task_limit.is_none() && ready.head.may_be_ordinary();
        ready.head.options.exclusive |= task_limit.is_some_and(|limit| limit.max_running > 0);
        ready.head.scheduling.ordinary = is_ordinary;
        ready.head.scheduling.offer = !is_ordinary;
        ready.head.scheduling.awaited = is_ordinary && self.graph.has_dependents(&ready.job);

        // The job counts against its worker and its limits before the multi is sent, so that the
        // next candidate cannot take the same room. `on_assign_reply` undoes this on a rejection.
        let number = ready.head.scheduling.next_assignment();
        let generation = ready.generation;
        let terms = AssignmentTerms { number, generation, ..AssignmentTerms::from(&*ready.head) };
        state.downloads.insert(&ready.job, &ready.payload);
        state.occupy(&ready.job, &terms, self.now);
        state.pending.insert(ready.job.clone(), terms);
        let limits = ready.limit.iter().chain(task_limit);
        let windows = self.limiter.acquire(&ready.job, generation, worker, limits, self.now);
        let precedence = candidate.precedence;
        let worker = worker.to_owned();
        out.push(Action::Assign { worker, ready, windows, precedence, shares_token: is_ordinary });
    }
}
