//! The dependencies between unfinished tasks, as a master or a dispatcher tracks them.
//!
//! The graph performs no I/O and is stored nowhere. Its owner passes in the waiting tasks that it
//! reads and the watch events that it receives, and runs the [`Step`]s that the graph asks for. A
//! new master therefore rebuilds the graph merely by reading the waiting tasks.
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
use crate::tasks::layout::QueueNode;
use crate::tasks::master::backlog::{Backlog, Ready};
use crate::tasks::model::options::millis;
use crate::tasks::record::compact::{CompactId, Moment};
use crate::tasks::record::links::Links;
use crate::tasks::record::{TaskHead, TaskId};

/// The maximum number of steps in flight.
const MAX_STEPS: usize = 64;
/// The delay before a write is repeated if no event has confirmed it, as after a conflict.
const CONFLICT_DELAY: Duration = Duration::from_millis(50);
/// The delay before a step is repeated that the server has rejected.
const REJECTION_DELAY: Duration = Duration::from_secs(5);

/// The way in which a dependent task uses its inputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DependentRole {
    /// The task is assigned once all inputs are done.
    Waits,
    /// The task has already been assigned, and only needs the inputs' results to be kept.
    Reads,
    /// The task ends as its only input ends.
    Forwards,
    /// The task must fail, because its only input depends on it.
    ClosesCycle,
}

#[derive(Debug)]
struct Dependent {
    inputs: Box<[CompactId]>,
    /// The inputs that need not be done if they have failed, in ascending order.
    outcomes: Box<[CompactId]>,
    /// The number of inputs that the task still waits for.
    pending: u32,
    role: DependentRole,
    /// The time at which the last input was done, if `pending` is 0.
    ready_at: Moment,
}

/// The unfinished tasks that have inputs, and those inputs.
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
    /// The tasks that may need a step.
    due: PackedMap<CompactId>,
    postponed: PackedMap<(Moment, CompactId)>,
    /// The tasks with a step in flight, and whether the step is outdated by a later event.
    in_flight: BTreeMap<CompactId, bool>,
    /// The steps that follow from finished ones. Their tasks are still `in_flight`.
    follow_ups: Vec<Step>,
    unblocked: Vec<CompactId>,
    pins: Pins,
}

impl Graph {
    pub(crate) fn pins(&self) -> &Pins {
        &self.pins
    }

    /// Passes the read of a waiting task to `backlog`, which holds the task back if it is blocked.
    pub(crate) fn on_task_read(
        &mut self,
        backlog: &mut Backlog,
        task: &TaskId,
        generation: u64,
        mut ready: Option<Ready>,
        now: Instant,
    ) {
        let is_blocked = |ready: &mut Ready| {
            (!self.dependents.is_empty() || ready.head.options.links.has_dependencies())
                && backlog.is_current(task, generation)
                && !self.admit(ready, now.into())
        };
        if let Some(blocked) = ready.take_if(is_blocked) {
            return backlog.block(blocked, now);
        }
        if ready.is_none()
            && let Some(task) = CompactId::of(task).filter(|task| self.is_tracked(*task))
        {
            self.set_due(task);
        }
        backlog.on_task_read(task, generation, ready, now);
    }

    /// Keeps the results that an assigned task needs.
    pub(crate) fn on_assigned(&mut self, task: &TaskId, links: &Links, now: Instant) {
        if !links.placeholders().is_empty()
            && let Some(task) = CompactId::of(task).filter(|task| !self.dependents.contains(*task))
        {
            // An input whose failure the task accepts may not be done, so it must be looked up.
            let role = if links.outcomes().is_empty() {
                DependentRole::Reads
            } else {
                DependentRole::Waits
            };
            self.insert(task, role, links.outputs(), links, now.into());
        }
    }

    /// Tracks a waiting task, and returns `true` if it may be assigned.
    fn admit(&mut self, ready: &mut Ready, now: Moment) -> bool {
        let Some(task) = CompactId::of(&ready.task) else { return true };
        let is_ready = self.track(task, &ready.head, now);
        if let Some(Dependent { role: DependentRole::Waits, pending: 0, ready_at, .. }) =
            self.dependents.get(task)
        {
            // The task's waiting time and its start deadline count from the last input.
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

    /// Records the inputs of a waiting task, and returns `true` if it waits for none of them.
    pub(crate) fn track(&mut self, task: CompactId, head: &TaskHead, now: Moment) -> bool {
        let (role, inputs) = match head.awaited() {
            awaited if head.options.links.forward().is_some() => (DependentRole::Forwards, awaited),
            awaited if awaited.is_empty() => (DependentRole::Reads, head.options.links.outputs()),
            awaited => (DependentRole::Waits, awaited),
        };
        if self
            .dependents
            .get(task)
            .is_none_or(|known| known.role != role || *known.inputs != *inputs)
        {
            self.remove(task);
            self.insert(task, role, inputs, &head.options.links, now);
        }
        match self.dependents.get(task) {
            Some(Dependent { role: DependentRole::Reads, .. }) | None => true,
            Some(Dependent { role: DependentRole::Waits, pending, .. }) => *pending == 0,
            Some(_) => {
                self.set_due(task);
                false
            }
        }
    }

    fn insert(
        &mut self,
        task: CompactId,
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
            self.edges.add((input, task));
            let failed_at = self.failed.get(input).filter(|_| links.accepts_failure_of(input));
            let done_at = failed_at.copied().unwrap_or(done_at);
            if done_at != Moment::NEVER {
                ready_at = ready_at.max(done_at);
            } else if role != DependentRole::Reads {
                pending += 1;
                self.set_due(input);
            }
        }

        // A cycle through this task also passes through one of its inputs, which has inputs too.
        let may_close_cycle = self.inputs.contains(task)
            && inputs.iter().any(|input| *input == task || self.is_blocked(*input));
        let outcomes =
            inputs.iter().copied().filter(|input| links.accepts_failure_of(*input)).collect();
        self.dependents
            .insert(task, Dependent { inputs: inputs.into(), outcomes, pending, role, ready_at });
        while may_close_cycle && let Some(culprit) = self.find_cycle(task) {
            if let Some(dependent) = self.dependents.get_mut(culprit) {
                dependent.role = DependentRole::ClosesCycle;
            }
            self.set_due(culprit);
        }
    }

    fn remove(&mut self, task: CompactId) {
        for input in
            self.dependents.remove(task).map(|dependent| dependent.inputs).unwrap_or_default()
        {
            self.edges.remove((input, task));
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

    /// Returns `true` if `task` waits for an input, and is not about to fail because of a cycle.
    fn is_blocked(&self, task: CompactId) -> bool {
        self.dependents.get(task).is_some_and(|dependent| {
            dependent.pending > 0 && dependent.role != DependentRole::ClosesCycle
        })
    }

    /// Searches for a cycle through `start`, and returns the task that must fail to break it.
    ///
    /// Inputs are older than their dependents, so only a returned output can close a cycle.
    fn find_cycle(&self, start: CompactId) -> Option<CompactId> {
        let mut seen = BTreeSet::new();
        let mut stack = vec![(start, None)];
        while let Some((task, culprit)) = stack.pop() {
            let forwards = self
                .dependents
                .get(task)
                .is_some_and(|dependent| dependent.role == DependentRole::Forwards);
            let culprit = culprit.or(forwards.then_some(task));
            for dependent in
                self.dependents_of(task).filter(|dependent| self.is_blocked(*dependent))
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

    fn is_awaited(&self, task: CompactId) -> bool {
        self.inputs.get(task) == Some(&Moment::NEVER)
    }

    fn is_tracked(&self, task: CompactId) -> bool {
        self.is_awaited(task) || self.dependents.contains(task)
    }

    fn set_due(&mut self, task: CompactId) {
        if !self.in_flight.contains_key(&task) {
            self.due.add(task);
        }
    }

    /// Applies one watch event.
    pub(crate) fn on_event(&mut self, node: &QueueNode, kind: EventKind, now: Instant) {
        use QueueNode::{Assignment, Dead, Result, Task};
        if self.dependents.is_empty() && self.in_flight.is_empty() {
            return;
        }
        let (Task(task) | Assignment(_, task) | Result(task) | Dead(task)) = node else { return };
        let Some(task) = CompactId::of(task) else { return };
        match (node, kind) {
            (Result(_), EventKind::Created) => self.on_done(task, now.into()),
            (Dead(_), EventKind::Created) => self.remove(task),
            // The task has just been deleted elsewhere, in the same multi.
            (Task(_) | Assignment(..), EventKind::Created) => {
                self.due.remove(task);
                self.clear_failure(task);
            }
            (Task(_) | Assignment(..), EventKind::Deleted) => {}
            _ => return,
        }
        if self.is_awaited(task) {
            self.observed.add(task);
        }
        self.in_flight.entry(task).and_modify(|is_outdated| *is_outdated = true);
        if (kind == EventKind::Deleted || matches!(node, Dead(_))) && self.is_tracked(task) {
            self.set_due(task);
        }
    }

    fn on_done(&mut self, task: CompactId, at: Moment) {
        self.remove(task);
        self.clear_failure(task);
        match self.inputs.get_mut(task) {
            Some(done_at) if *done_at == Moment::NEVER => *done_at = at,
            _ => return,
        }
        self.count_input(self.dependents_of(task).collect(), at);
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
            for task in self.accepting_failure_of(input) {
                if let Some(dependent) = self.dependents.get_mut(task) {
                    dependent.pending += 1;
                }
            }
        }
    }

    fn accepting_failure_of(&self, input: CompactId) -> Vec<CompactId> {
        let accepts = |task: &CompactId| {
            self.dependents.get(*task).is_some_and(|dependent| dependent.accepts_failure_of(input))
        };
        self.dependents_of(input).filter(accepts).collect()
    }

    /// Notes that `dependents` wait for one input less.
    fn count_input(&mut self, dependents: Vec<CompactId>, at: Moment) {
        for task in dependents {
            let Some(dependent) =
                self.dependents.get_mut(task).filter(|dependent| dependent.pending > 0)
            else {
                continue;
            };
            dependent.pending -= 1;
            dependent.ready_at = dependent.ready_at.max(at);
            match (dependent.pending, dependent.role) {
                (0, DependentRole::Waits) => self.unblocked.push(task),
                (0, _) => self.set_due(task),
                _ => {}
            }
        }
    }

    /// Releases the unblocked tasks in `backlog`, and returns the steps to run. The outcome of each
    /// must be passed to [`Graph::on_step`].
    pub(crate) fn next_steps(
        &mut self,
        backlog: &mut Backlog,
        is_assigned: impl Fn(&TaskId) -> bool,
        now: Instant,
    ) -> Vec<Step> {
        for task in self.take_unblocked() {
            if let Some(ready) = backlog.unblock(task, now) {
                self.on_task_read(backlog, &task.expand(), ready.generation, Some(ready), now);
            }
        }
        while let Some((at, task)) = self.postponed.first_key()
            && at <= now.into()
        {
            self.postponed.pop_first();
            self.set_due(task);
        }
        self.take_steps(|task| backlog.contains(task) || is_assigned(task))
    }

    /// Returns the tasks whose last input has been done since the previous call.
    pub(crate) fn take_unblocked(&mut self) -> Vec<CompactId> {
        std::mem::take(&mut self.unblocked)
    }

    /// Returns the steps that are due. A task that `is_unfinished` need not be looked up.
    pub(crate) fn take_steps(&mut self, is_unfinished: impl Fn(&TaskId) -> bool) -> Vec<Step> {
        let mut steps = std::mem::take(&mut self.follow_ups);
        while self.in_flight.len() < MAX_STEPS
            && let Some((task, ())) = self.due.pop_first()
        {
            let work = match self.dependents.get(task) {
                Some(dependent) if dependent.role == DependentRole::ClosesCycle => {
                    Work::BreakCycle(dependent.inputs[0])
                }
                Some(dependent)
                    if dependent.role == DependentRole::Forwards && dependent.pending == 0 =>
                {
                    Work::Forward(dependent.inputs[0])
                }
                _ if !self.is_tracked(task) || is_unfinished(&task.expand()) => continue,
                _ => Work::LookUp,
            };
            self.in_flight.insert(task, false);
            steps.push(Step { task, work });
        }
        steps
    }

    /// Handles the outcome of a step. `finding` is `None` if the server has rejected a request.
    ///
    /// The caller must first apply the watch events that precede the reply.
    pub(crate) fn on_step(&mut self, task: CompactId, finding: Option<Finding>, now: Instant) {
        let Some(is_outdated) = self.in_flight.remove(&task) else { return };
        let now = Moment::from(now);
        let finding = match finding {
            // A task can be deleted by hand, or by a client that may not record the deletion.
            Some(Finding::Expired) if self.observed.contains(task) => {
                Some(Finding::Ended(Ending::Missing))
            }
            finding => finding,
        };

        match finding {
            Some(Finding::Done { age }) => self.on_done(task, now.minus(age)),
            None => self.postponed.add((now.plus(REJECTION_DELAY), task)),
            _ if !self.is_tracked(task) => {}
            // The step may have missed a task that moved while it was looked up.
            _ if is_outdated => self.due.add(task),
            // A dependent that needs the result fails when it tries to read it.
            Some(Finding::Expired) => self.on_done(task, now),
            Some(Finding::Written) => self.postponed.add((now.plus(CONFLICT_DELAY), task)),
            // The task may have returned an output that has become available during the step.
            Some(Finding::Unfinished) => {
                if self.dependents.get(task).is_some_and(Dependent::is_due) {
                    self.postponed.add((now.plus(CONFLICT_DELAY), task));
                }
            }
            Some(Finding::Ended(ending)) => {
                self.remove(task);
                match ending {
                    Ending::Dead => self.on_failed(task, now),
                    Ending::Missing | Ending::Unreadable => self.clear_failure(task),
                }

                let must_fail = |dependent: &Dependent| {
                    dependent.pending > 0
                        && !(ending == Ending::Dead && dependent.accepts_failure_of(task))
                };
                let fails = |id: &CompactId| self.dependents.get(*id).is_some_and(must_fail);
                let dependents: Vec<_> = self.dependents_of(task).filter(fails).collect();
                if self.is_awaited(task) && !dependents.is_empty() {
                    self.in_flight.insert(task, false);
                    self.follow_ups.push(Step { task, work: Work::Fail { dependents, ending } });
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

    /// Returns `true` if the task is ready to be finished without a worker.
    fn is_due(&self) -> bool {
        self.role == DependentRole::ClosesCycle
            || (self.role == DependentRole::Forwards && self.pending == 0)
    }
}
