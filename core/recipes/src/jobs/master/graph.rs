//! The dependencies between unfinished jobs, as a master or a dispatcher tracks them.
//!
//! The graph performs no I/O and is stored nowhere. Its owner passes in the waiting jobs that it
//! reads and the watch events that it receives, and runs the [`Step`]s that the graph asks for. A
//! new master therefore rebuilds the graph merely by reading the waiting jobs.
//!
//! Events report when an input finishes. An input is only looked up if the owner does not know it
//! to be unfinished: when a dependent is first read, and when the input leaves a znode without
//! arriving at another.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pinfold_client::EventKind;
use tokio::time::Instant;

use super::pins::Pins;
use super::step::{Ending, Finding, Step, Work};
use crate::base::packed_map::PackedMap;
use crate::jobs::layout::QueueNode;
use crate::jobs::master::backlog::{Backlog, Ready};
use crate::jobs::model::options::millis;
use crate::jobs::record::compact::{CompactId, Moment};
use crate::jobs::record::links::Links;
use crate::jobs::record::{JobHead, JobId};

/// The maximum number of steps in flight.
const MAX_STEPS: usize = 64;
/// The delay before a write is repeated if no event has confirmed it, as after a conflict.
const CONFLICT_DELAY: Duration = Duration::from_millis(50);
/// The delay before a step is repeated that the server has rejected.
const REJECTION_DELAY: Duration = Duration::from_secs(5);

/// The way in which a dependent job uses its inputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DependentRole {
    /// The job is assigned once all inputs are done.
    Waits,
    /// The job has already been assigned, and only needs the inputs' results to be kept.
    Reads,
    /// The job ends as its only input ends.
    Forwards,
    /// The job must fail, because its only input depends on it.
    ClosesCycle,
}

#[derive(Debug)]
struct Dependent {
    inputs: Box<[CompactId]>,
    /// The inputs that need not be done if they have failed, in ascending order.
    outcomes: Box<[CompactId]>,
    /// The number of inputs that the job still waits for.
    pending: u32,
    role: DependentRole,
    /// The time at which the last input was done, if `pending` is 0.
    ready_at: Moment,
}

/// The unfinished jobs that have inputs, and those inputs.
#[derive(Debug, Default)]
pub(crate) struct Graph {
    dependents: PackedMap<CompactId, Dependent>,
    /// The time at which each input was done, or [`Moment::NEVER`].
    inputs: PackedMap<CompactId, Moment>,
    /// The time at which each input that has a dead letter was found to have one.
    failed: PackedMap<CompactId, Moment>,
    /// Each input, paired with each of its dependents.
    edges: PackedMap<(CompactId, CompactId)>,
    /// The inputs that have moved while they were awaited. An event would report their results.
    observed: PackedMap<CompactId>,
    /// The jobs that may need a step.
    due: PackedMap<CompactId>,
    postponed: PackedMap<(Moment, CompactId)>,
    /// The jobs with a step in flight, and whether the step is outdated by a later event.
    in_flight: BTreeMap<CompactId, bool>,
    /// The steps that follow from finished ones. Their jobs are still `in_flight`.
    follow_ups: Vec<Step>,
    unblocked: Vec<CompactId>,
    pins: Pins,
}

impl Graph {
    pub(crate) fn pins(&self) -> &Pins {
        &self.pins
    }

    /// Passes the read of a waiting job to `backlog`, which holds the job back if it is blocked.
    pub(crate) fn on_job_read(
        &mut self,
        backlog: &mut Backlog,
        job: &JobId,
        generation: u64,
        mut ready: Option<Ready>,
        now: Instant,
    ) {
        let is_blocked = |ready: &mut Ready| {
            (!self.dependents.is_empty() || ready.head.options.links.has_dependencies())
                && backlog.is_current(job, generation)
                && !self.admit(ready, now.into())
        };
        if let Some(blocked) = ready.take_if(is_blocked) {
            return backlog.block(blocked, now);
        }
        if ready.is_none()
            && let Some(job) = CompactId::of(job).filter(|job| self.is_tracked(*job))
        {
            self.set_due(job);
        }
        backlog.on_job_read(job, generation, ready, now);
    }

    /// Returns `true` if another job is known to wait for `job`.
    pub(crate) fn has_dependents(&self, job: &JobId) -> bool {
        !self.inputs.is_empty() && CompactId::of(job).is_some_and(|job| self.is_awaited(job))
    }

    /// Keeps the results that an assigned job needs.
    pub(crate) fn on_assigned(&mut self, job: &JobId, links: &Links, now: Instant) {
        if !links.placeholders().is_empty()
            && let Some(job) = CompactId::of(job).filter(|job| !self.dependents.contains(*job))
        {
            // An input whose failure the job accepts may not be done, so it must be looked up.
            let role = if links.outcomes().is_empty() {
                DependentRole::Reads
            } else {
                DependentRole::Waits
            };
            self.insert(job, role, links.outputs(), links, now.into());
        }
    }

    /// Tracks a waiting job, and returns `true` if it may be assigned.
    fn admit(&mut self, ready: &mut Ready, now: Moment) -> bool {
        let Some(job) = CompactId::of(&ready.job) else { return true };
        let is_ready = self.track(job, &ready.head, now);
        if let Some(Dependent { role: DependentRole::Waits, pending: 0, ready_at, .. }) =
            self.dependents.get(job)
        {
            // The job's waiting time and its start deadline count from the last input.
            let waited = now.since(*ready_at).min(ready.waited);
            let due_ms =
                ready.head.history.submitted_ms.max(ready.due_time.map_or(0, |due| due.at_ms));
            let due_ms = due_ms.saturating_add_unsigned(millis(ready.waited - waited));
            ready.head.history.due_ms = ready.head.history.due_ms.max(due_ms);
            ready.age = ready.age.min(now.since(*ready_at));
            ready.waited = waited;
        }
        is_ready
    }

    /// Records the inputs of a waiting job, and returns `true` if it waits for none of them.
    pub(crate) fn track(&mut self, job: CompactId, head: &JobHead, now: Moment) -> bool {
        let (role, inputs) = match head.awaited() {
            awaited if head.options.links.forward().is_some() => (DependentRole::Forwards, awaited),
            awaited if awaited.is_empty() => (DependentRole::Reads, head.options.links.outputs()),
            awaited => (DependentRole::Waits, awaited),
        };
        if self
            .dependents
            .get(job)
            .is_none_or(|known| known.role != role || *known.inputs != *inputs)
        {
            self.remove(job);
            self.insert(job, role, inputs, &head.options.links, now);
        }
        match self.dependents.get(job) {
            Some(Dependent { role: DependentRole::Reads, .. }) | None => true,
            Some(Dependent { role: DependentRole::Waits, pending, .. }) => *pending == 0,
            Some(_) => {
                self.set_due(job);
                false
            }
        }
    }

    fn insert(
        &mut self,
        job: CompactId,
        role: DependentRole,
        inputs: Vec<CompactId>,
        links: &Links,
        now: Moment,
    ) {
        if inputs.is_empty() {
            return;
        }

        let mut pending = 0;
        let mut ready_at = Moment::EARLIEST;
        for &input in &inputs {
            let done_at = self.inputs.get(input).copied().unwrap_or_else(|| {
                let done_at = if role == DependentRole::Reads { now } else { Moment::NEVER };
                self.inputs.insert(input, done_at);
                self.pins.pin(input);
                done_at
            });
            self.edges.add((input, job));
            let failed_at = self.failed.get(input).filter(|_| links.accepts_failure_of(input));
            let done_at = failed_at.copied().unwrap_or(done_at);
            if done_at != Moment::NEVER {
                ready_at = ready_at.max(done_at);
            } else if role != DependentRole::Reads {
                pending += 1;
                self.set_due(input);
            }
        }

        // A cycle through this job also passes through one of its inputs, which has inputs too.
        let may_close_cycle = self.inputs.contains(job)
            && inputs.iter().any(|input| *input == job || self.is_blocked(*input));
        let outcomes =
            inputs.iter().copied().filter(|input| links.accepts_failure_of(*input)).collect();
        self.dependents
            .insert(job, Dependent { inputs: inputs.into(), outcomes, pending, role, ready_at });
        while may_close_cycle && let Some(culprit) = self.find_cycle(job) {
            if let Some(dependent) = self.dependents.get_mut(culprit) {
                dependent.role = DependentRole::ClosesCycle;
            }
            self.set_due(culprit);
        }
    }

    fn remove(&mut self, job: CompactId) {
        for input in
            self.dependents.remove(job).map(|dependent| dependent.inputs).unwrap_or_default()
        {
            self.edges.remove((input, job));
            if self.dependents_of(input).next().is_none() {
                self.inputs.remove(input);
                self.observed.remove(input);
                self.failed.remove(input);
                self.pins.unpin(input);
            }
        }
    }

    fn dependents_of(&self, input: CompactId) -> impl Iterator<Item = CompactId> {
        let edges = self.edges.keys_from((input, CompactId::LOWEST));
        edges.take_while(move |(from, _)| *from == input).map(|(_, dependent)| dependent)
    }

    /// Returns `true` if `job` waits for an input, and is not about to fail because of a cycle.
    fn is_blocked(&self, job: CompactId) -> bool {
        self.dependents.get(job).is_some_and(|dependent| {
            dependent.pending > 0 && dependent.role != DependentRole::ClosesCycle
        })
    }

    /// Searches for a cycle through `start`, and returns the job that must fail to break it.
    ///
    /// Inputs are older than their dependents, so only a returned output can close a cycle.
    fn find_cycle(&self, start: CompactId) -> Option<CompactId> {
        let mut seen = BTreeSet::new();
        let mut stack = vec![(start, None)];
        while let Some((job, culprit)) = stack.pop() {
            let forwards = self
                .dependents
                .get(job)
                .is_some_and(|dependent| dependent.role == DependentRole::Forwards);
            let culprit = culprit.or(forwards.then_some(job));
            for dependent in self.dependents_of(job).filter(|dependent| self.is_blocked(*dependent))
            {
                if dependent == start {
                    return culprit.or(Some(start));
                }
                if seen.insert(dependent) {
                    stack.push((dependent, culprit));
                }
            }
        }
        None
    }

    fn is_awaited(&self, job: CompactId) -> bool {
        self.inputs.get(job) == Some(&Moment::NEVER)
    }

    fn is_tracked(&self, job: CompactId) -> bool {
        self.is_awaited(job) || self.dependents.contains(job)
    }

    fn set_due(&mut self, job: CompactId) {
        if !self.in_flight.contains_key(&job) {
            self.due.add(job);
        }
    }

    /// Applies one watch event.
    pub(crate) fn on_event(&mut self, node: &QueueNode, kind: EventKind, now: Instant) {
        use QueueNode::{Assignment, Dead, Job, Result};
        if self.dependents.is_empty() && self.in_flight.is_empty() {
            return;
        }
        let (Job(job) | Assignment(_, job) | Result(job) | Dead(job)) = node else { return };
        let Some(job) = CompactId::of(job) else { return };
        match (node, kind) {
            (Result(_), EventKind::Created) => self.on_done(job, now.into()),
            (Dead(_), EventKind::Created) => self.remove(job),
            // The job has just been deleted elsewhere, in the same multi.
            (Job(_) | Assignment(..), EventKind::Created) => {
                self.due.remove(job);
                self.clear_failure(job);
            }
            (Job(_) | Assignment(..), EventKind::Deleted) => {}
            _ => return,
        }
        if self.is_awaited(job) {
            self.observed.add(job);
        }
        self.in_flight.entry(job).and_modify(|is_outdated| *is_outdated = true);
        if (kind == EventKind::Deleted || matches!(node, Dead(_))) && self.is_tracked(job) {
            self.set_due(job);
        }
    }

    fn on_done(&mut self, job: CompactId, at: Moment) {
        self.remove(job);
        self.clear_failure(job);
        match self.inputs.get_mut(job) {
            Some(done_at) if *done_at == Moment::NEVER => *done_at = at,
            _ => return,
        }
        self.count_input(self.dependents_of(job).collect(), at);
    }

    /// Counts a dead input for the dependents that accept its failure.
    fn on_failed(&mut self, input: CompactId, at: Moment) {
        if self.is_awaited(input) && !self.failed.contains(input) {
            self.failed.insert(input, at);
            self.count_input(self.accepting_failure_of(input), at);
        }
    }

    /// Undoes [`Graph::on_failed`] for an input that no longer has a dead letter.
    fn clear_failure(&mut self, input: CompactId) {
        if self.failed.remove(input).is_some() {
            for job in self.accepting_failure_of(input) {
                if let Some(dependent) = self.dependents.get_mut(job) {
                    dependent.pending += 1;
                }
            }
        }
    }

    fn accepting_failure_of(&self, input: CompactId) -> Vec<CompactId> {
        let accepts = |job: &CompactId| {
            self.dependents.get(*job).is_some_and(|dependent| dependent.accepts_failure_of(input))
        };
        self.dependents_of(input).filter(accepts).collect()
    }

    /// Notes that `dependents` wait for one input less.
    fn count_input(&mut self, dependents: Vec<CompactId>, at: Moment) {
        for job in dependents {
            let Some(dependent) =
                self.dependents.get_mut(job).filter(|dependent| dependent.pending > 0)
            else {
                continue;
            };
            dependent.pending -= 1;
            dependent.ready_at = dependent.ready_at.max(at);
            match (dependent.pending, dependent.role) {
                (0, DependentRole::Waits) => self.unblocked.push(job),
                (0, _) => self.set_due(job),
                _ => {}
            }
        }
    }

    /// Releases the unblocked jobs in `backlog`, and returns the steps to run. The outcome of each
    /// must be passed to [`Graph::on_step`].
    pub(crate) fn next_steps(
        &mut self,
        backlog: &mut Backlog,
        is_assigned: impl Fn(&JobId) -> bool,
        now: Instant,
    ) -> Vec<Step> {
        for job in self.take_unblocked() {
            if let Some(ready) = backlog.unblock(job, now) {
                self.on_job_read(backlog, &job.expand(), ready.generation, Some(ready), now);
            }
        }
        while let Some((at, job)) = self.postponed.first_key()
            && at <= now.into()
        {
            self.postponed.pop_first();
            self.set_due(job);
        }
        self.take_steps(|job| backlog.contains(job) || is_assigned(job))
    }

    /// Returns the jobs whose last input has been done since the previous call.
    pub(crate) fn take_unblocked(&mut self) -> Vec<CompactId> {
        std::mem::take(&mut self.unblocked)
    }

    /// Returns the steps that are due. A job that `is_unfinished` need not be looked up.
    pub(crate) fn take_steps(&mut self, is_unfinished: impl Fn(&JobId) -> bool) -> Vec<Step> {
        let mut steps = std::mem::take(&mut self.follow_ups);
        while self.in_flight.len() < MAX_STEPS
            && let Some((job, ())) = self.due.pop_first()
        {
            let work = match self.dependents.get(job) {
                Some(dependent) if dependent.role == DependentRole::ClosesCycle => {
                    Work::BreakCycle(dependent.inputs[0])
                }
                Some(dependent)
                    if dependent.role == DependentRole::Forwards && dependent.pending == 0 =>
                {
                    Work::Forward(dependent.inputs[0])
                }
                _ if !self.is_tracked(job) || is_unfinished(&job.expand()) => continue,
                _ => Work::LookUp,
            };
            self.in_flight.insert(job, false);
            steps.push(Step { job, work });
        }
        steps
    }

    /// Handles the outcome of a step. `finding` is `None` if the server has rejected a request.
    ///
    /// The caller must first apply the watch events that precede the reply.
    pub(crate) fn on_step(&mut self, job: CompactId, finding: Option<Finding>, now: Instant) {
        let Some(is_outdated) = self.in_flight.remove(&job) else { return };
        let now = Moment::from(now);
        let finding = match finding {
            // A job can be deleted by hand, or by a client that may not record the deletion.
            Some(Finding::Expired) if self.observed.contains(job) => {
                Some(Finding::Ended(Ending::Missing))
            }
            finding => finding,
        };

        match finding {
            Some(Finding::Done { age }) => self.on_done(job, now.minus(age)),
            None => self.postponed.add((now.plus(REJECTION_DELAY), job)),
            _ if !self.is_tracked(job) => {}
            // The step may have missed a job that moved while it was looked up.
            _ if is_outdated => self.due.add(job),
            // A dependent that needs the result fails when it tries to read it.
            Some(Finding::Expired) => self.on_done(job, now),
            Some(Finding::Written) => self.postponed.add((now.plus(CONFLICT_DELAY), job)),
            // The job may have returned an output that has become available during the step.
            Some(Finding::Unfinished) => {
                if self.dependents.get(job).is_some_and(Dependent::is_due) {
                    self.postponed.add((now.plus(CONFLICT_DELAY), job));
                }
            }
            Some(Finding::Ended(ending)) => {
                self.remove(job);
                match ending {
                    Ending::Dead => self.on_failed(job, now),
                    Ending::Missing | Ending::Unreadable => self.clear_failure(job),
                }

                let must_fail = |dependent: &Dependent| {
                    dependent.pending > 0
                        && !(ending == Ending::Dead && dependent.accepts_failure_of(job))
                };
                let fails = |id: &CompactId| self.dependents.get(*id).is_some_and(must_fail);
                let dependents: Vec<_> = self.dependents_of(job).filter(fails).collect();
                if self.is_awaited(job) && !dependents.is_empty() {
                    self.in_flight.insert(job, false);
                    self.follow_ups.push(Step { job, work: Work::Fail { dependents, ending } });
                }
            }
        }
    }

    /// Returns the time at which a postponed step is due.
    pub(crate) fn next_timer(&self) -> Option<Instant> {
        self.postponed.first_key().map(|(at, _)| at.instant())
    }
}

impl Dependent {
    fn accepts_failure_of(&self, input: CompactId) -> bool {
        self.outcomes.binary_search(&input).is_ok()
    }

    /// Returns `true` if the job is ready to be finished without a worker.
    fn is_due(&self) -> bool {
        self.role == DependentRole::ClosesCycle
            || (self.role == DependentRole::Forwards && self.pending == 0)
    }
}
