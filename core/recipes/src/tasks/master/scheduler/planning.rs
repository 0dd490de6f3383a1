//! Matches the waiting tasks with workers.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::time::Duration;

use super::{Action, READY_BYTES, Scheduler};
use crate::tasks::master::assignment_request::Choice;
use crate::tasks::master::backlog::LaneId;
use crate::tasks::master::event::MasterEvent;
use crate::tasks::master::strategy::Strategy;
use crate::tasks::master::workers::{AssignmentTerms, Eligible, choose};
use crate::tasks::model::placement::RECONSIDER_INTERVAL;
use crate::tasks::record::{TaskId, WorkerHead};

/// The longest time for which the scheduler assigns nothing because it is still reading the
/// priorities of the waiting tasks, or the payloads of the first ones.
pub(super) const MAX_RANKING_DELAY: Duration = Duration::from_secs(5);

/// The maximum number of assignments in one pass, which keeps the master from occupying its thread
/// for long. The replies to these assignments cause the next pass.
const MAX_ASSIGNMENTS_PER_PASS: usize = 1_024;

/// The outcome of looking for a worker for a task.
enum Match {
    Worker(String),
    /// The strategy or the application chose none of the eligible workers.
    Declined,
    /// A capable worker has room, but may not receive this task yet.
    Deferred,
    /// The task must not start beside a cancelled handler that is still running.
    Overlapping,
    Waiting,
}

/// Returns `true` if one of the `groups` that can run `lane` is `free`. An isolated attempt
/// reserves a worker even if none has room.
fn may_start(lane: &LaneId, groups: &[usize], free: &[usize]) -> bool {
    lane.is_isolated() || groups.iter().any(|group| free.binary_search(group).is_ok())
}

impl Scheduler {
    /// Assigns ready tasks to eligible workers in backlog order, and prefetches further tasks.
    /// Without a strategy, it asks the application to choose each worker.
    pub(crate) fn plan(&mut self, strategy: Option<&dyn Strategy>, out: &mut Vec<Action>) {
        if std::mem::take(&mut self.has_service_changed) {
            self.backlog.serve(&self.workers.regroup(), &self.functions.held());
            out.extend(self.functions.begin_read().then_some(Action::ReadControls));
        }
        let is_assigned = |task: &TaskId| self.owners.current(task).is_some();
        let steps = self.graph.next_steps(&mut self.backlog, is_assigned, self.now);
        out.extend(steps.into_iter().map(Action::RunStep));
        self.apply_limits();
        self.requests.retain(|task, generation| self.backlog.is_current(task, generation));
        self.workers.reservations.retain(|lane, _| self.backlog.rank(lane, 0).is_some());
        self.replan_at = None;
        let marks = self.backlog.read_marks();
        if !self.is_paused && !self.workers.states.is_empty() {
            let (known, deadline) =
                *self.ranking.get_or_insert((marks, self.now + MAX_RANKING_DELAY));
            if self.now < deadline && (!marks.has_read(known) || self.backlog.awaits_payloads()) {
                self.replan_at = Some(deadline);
            } else if self.rejections.has_elapsed(self.now) {
                self.ranking = Some((known, self.now));
                self.assign_ready(strategy, out);
                if self.workers.finish_rounds() {
                    self.assign_ready(strategy, out);
                }
            }
        }
        for name in self.unknown_functions.check(&self.backlog, self.now) {
            tracing::warn!(name, "no worker has a function with this name; its tasks are waiting");
        }
        let reads = self.deadlines.next_reads().into_iter();
        out.extend(reads.map(|(worker, tasks)| Action::ReadStarts { worker, tasks }));
        self.graph.pins().set_marks(marks);
        // Every waiting task must be read, because any of them could have the highest priority.
        out.extend(self.backlog.next_page().map(Action::FetchPage));
        let fetches = self.backlog.next_reads(READY_BYTES);
        out.extend((!fetches.is_empty()).then_some(Action::Fetch(fetches)));
    }

    /// Lets only those limited tasks into the lanes that may be assigned now. Returns the lanes
    /// that have changed.
    fn apply_limits(&mut self) -> BTreeSet<LaneId> {
        let changed = self.limiter.take_changed();
        self.backlog.apply_limits(changed, |limit| self.limiter.room(limit), self.now)
    }

    /// Visits the lanes in the order of their first tasks. If no worker can take any candidate of a
    /// lane, that lane is skipped and the other lanes continue.
    fn assign_ready(&mut self, strategy: Option<&dyn Strategy>, out: &mut Vec<Action>) {
        self.workers.awaits_slot = false;
        self.workers.share_prefetch();
        let mut free = self.workers.groups_with_room();
        if !free.is_empty() {
            self.backlog.promote(self.now);
        }
        let fronts = self.backlog.fronts_of(&free);
        let mut visits: BinaryHeap<_> =
            fronts.map(|(order, lane)| Reverse((order, lane.clone(), 0))).collect();
        let (mut assigned, mut fetching) = (0, BTreeSet::new());
        while assigned < MAX_ASSIGNMENTS_PER_PASS
            && let Some(Reverse((order, lane, mut position))) = visits.pop()
        {
            if !may_start(&lane, self.backlog.groups(&lane), &free) {
                continue;
            }
            // An entry is outdated if a promotion or a limit has changed the front of its lane.
            let current = self.backlog.order(&lane, position).filter(|it| it.rank == order.rank);
            if current != Some(order) {
                // The task is the same, but another lane has used the turn that the two share.
                visits.extend(current.map(|order| Reverse((order, lane, position))));
                continue;
            }
            if !self.functions.has_room(lane.needs.function(), &self.limiter) {
                self.workers.reservations.remove(&lane);
                continue;
            }
            // While a task's payload is fetched, later tasks must not use up the room of its key.
            if let Some(key) = self.backlog.limit_key(&order.rank)
                && (fetching.contains(key)
                    || self.backlog.candidate(&lane, position, self.now).is_none())
            {
                fetching.insert(key.to_owned());
                continue;
            }
            let mut changed = BTreeSet::new();
            match self.find_worker(&lane, position, strategy, out) {
                Match::Worker(worker) => {
                    self.assign(&lane, position, &worker, out);
                    assigned += 1;
                    changed = self.apply_limits();
                    if !self.workers.has_room(&worker) {
                        free = self.workers.groups_with_room();
                    }
                    if !free.is_empty() {
                        changed.extend(self.backlog.promote(self.now));
                    }
                }
                Match::Declined => {
                    self.workers.reservations.remove(&lane);
                    // A promoted task that is declined must not block the rest of its lane.
                    if position > 0 || !self.backlog.demote(&lane, self.now) {
                        continue;
                    }
                }
                Match::Deferred => {
                    self.replan_at = Some(self.now + RECONSIDER_INTERVAL);
                    position += 1;
                }
                Match::Overlapping => {
                    let Some(ready) = self.backlog.take(&lane, position) else { continue };
                    self.backlog.postpone(&ready.task, self.now + RECONSIDER_INTERVAL);
                }
                Match::Waiting => continue,
            }
            let resumed = (!changed.contains(&lane)).then_some((lane, position));
            for (lane, position) in changed.into_iter().map(|lane| (lane, 0)).chain(resumed) {
                let order = self.backlog.order(&lane, position);
                visits.extend(order.map(|order| Reverse((order, lane, position))));
            }
        }
    }

    fn find_worker(
        &mut self,
        lane: &LaneId,
        position: usize,
        strategy: Option<&dyn Strategy>,
        out: &mut Vec<Action>,
    ) -> Match {
        let Some((ready, waited)) = self.backlog.candidate(lane, position, self.now) else {
            return Match::Waiting;
        };
        let heads = self.workers.states.values().filter_map(|state| state.head.as_ref());
        let follows = ready.head.scheduling.follows;
        if follows.is_some_and(|task| self.owners.current(&task.expand()).is_some())
            || ready.head.awaits_handler(heads)
        {
            return Match::Overlapping;
        }
        let Eligible { free, may_change } =
            self.workers.eligible((lane, self.backlog.groups(lane)), ready, waited, self.now);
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
            Choice::Pending if self.requests.is_declined(&ready.task) => Match::Declined,
            Choice::Pending => Match::Waiting,
        }
    }

    fn assign(&mut self, lane: &LaneId, position: usize, worker: &str, out: &mut Vec<Action>) {
        self.workers.reservations.remove(lane);
        let Some(state) = self.workers.states.get_mut(worker) else { return };
        let Some(mut ready) = self.backlog.take(lane, position) else { return };
        let supports = |flag: fn(&WorkerHead) -> bool| state.head.as_ref().is_some_and(flag);
        let function_limit = self.functions.limit(lane.needs.function());
        let is_ordinary = function_limit.is_none()
            && supports(|head| head.runs_ordinary)
            && ready.head.may_be_ordinary(ready.payload.len());
        ready.head.options.exclusive |= function_limit.is_some_and(|it| it.max_running > 0);
        ready.head.scheduling.ordinary = is_ordinary;
        ready.head.scheduling.offer = !is_ordinary && supports(|head| head.records_starts);
        let (turn, generation) = (ready.head.scheduling.next_turn(), ready.generation);
        let terms = AssignmentTerms { turn, generation, ..AssignmentTerms::from(&*ready.head) };
        if terms.is_offer {
            state.downloads.insert(&ready.task, ready.payload.len());
        }
        state.occupy(&ready.task, &terms, self.now);
        state.pending.insert(ready.task.clone(), terms);
        let limits = ready.limit.iter().chain(function_limit);
        let windows = self.limiter.acquire((&ready.task, generation), worker, limits, self.now);
        out.push(Action::Assign { worker: worker.to_owned(), ready, windows });
    }
}
