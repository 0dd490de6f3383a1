//! The master's view of the live workers, and the rules for which of them may receive a job.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use rustc_hash::{FxHashMap, FxHashSet};
use smol_str::SmolStr;
use tokio::time::Instant;

use crate::jobs::master::backlog::{AbilitySet, AbilitySets, Candidate, LaneId, Ready};
use crate::jobs::master::strategy::{Strategy, WaitingJob, WorkerLoad};
use crate::jobs::model::definition::{Definition, Definitions};
use crate::jobs::model::isolation::{ISOLATION_PATIENCE, Suspects, Suspicion};
use crate::jobs::model::offers::Downloads;
use crate::jobs::model::placement::{Objection, Throttle, acceptable, preferred};
use crate::jobs::record::key_limit::KeyLimit;
use crate::jobs::record::links::Links;
use crate::jobs::record::needs::split_tasks;
use crate::jobs::record::{JobHead, JobId, Timeouts, WorkerHead};

/// The longest time for which a retry waits for a busy worker that has not failed the job.
pub(crate) const RETRY_PATIENCE: Duration = Duration::from_secs(30);

/// The number of jobs that all workers together may prefetch. It keeps a master busy, and further
/// jobs would only delay urgent ones, or wait until their workers return them.
const MAX_PREFETCHED: u64 = 1_024;

/// The parts of an assignment's header that the master needs while a worker holds the job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AssignmentTerms {
    pub(crate) timeouts: Timeouts,
    /// The number that distinguishes this assignment from the job's others.
    pub(crate) number: u32,
    /// The job's generation in the backlog, or 0 if this scheduler did not assign the job.
    pub(crate) generation: u64,
    pub(crate) is_offer: bool,
    pub(crate) is_ordinary: bool,
    pub(crate) suspicion: Option<Suspicion>,
    pub(crate) task: SmolStr,
    pub(crate) needs_own_process: bool,
    pub(crate) key_limit: Option<Arc<KeyLimit>>,
    pub(crate) links: Links,
}

impl From<&JobHead> for AssignmentTerms {
    fn from(head: &JobHead) -> AssignmentTerms {
        let key_limit = head.options.key_limit.clone();
        AssignmentTerms {
            timeouts: head.options.timeouts,
            number: head.scheduling.assignments,
            generation: 0,
            is_offer: head.scheduling.offer,
            is_ordinary: head.is_ordinary(),
            suspicion: Suspicion::of(head),
            task: head.options.needs.task().into(),
            needs_own_process: head.needs_own_process(),
            key_limit,
            links: head.options.links.clone(),
        }
    }
}

/// The master's view of one worker.
#[derive(Debug, Default)]
pub(crate) struct WorkerState {
    /// The worker's record, or `None` until it has been read. A worker without a record receives no
    /// jobs.
    pub(crate) head: Option<WorkerHead>,
    /// The parsed definitions of `head`.
    definitions: Definitions,
    /// The position of the worker's abilities among the distinct ones of all workers.
    pub(super) group: usize,
    /// The number of jobs that the worker may hold beyond its capacity.
    pub(super) prefetch: u32,
    /// The number of reads of the record that are in flight. The worker receives no jobs until
    /// they finish, because its capacity may have dropped.
    pub(crate) reads: u32,
    /// The assignments in flight.
    pub(crate) pending: FxHashMap<JobId, AssignmentTerms>,
    pub(crate) assigned: FxHashSet<JobId>,
    /// The task of each pending and assigned job, in case it gets a limit.
    pub(super) tasks: FxHashMap<JobId, SmolStr>,
    /// The pending and assigned jobs that count against [`WorkerHead::exclusive_slots`].
    pub(super) exclusive: FxHashSet<JobId>,
    pub(crate) downloads: Downloads,
    pub(crate) suspects: Suspects,
    pub(crate) throttle: Throttle,
}

impl WorkerState {
    /// Sets the record of the worker `id`. Returns `true` if the abilities or the definitions have
    /// changed.
    pub(super) fn set_head(&mut self, id: &str, head: WorkerHead) -> bool {
        let before = self.head.take();
        let is_redefined = before.as_ref().is_none_or(|it| it.definitions != head.definitions);
        if is_redefined {
            self.definitions = Definitions::parse(&head.definitions);
            for error in &self.definitions.problems {
                tracing::warn!(%error, worker = id, "ignoring a malformed definition of a task");
            }
        }
        let has_changed = is_redefined || before.is_none_or(|it| it.abilities != head.abilities);
        self.head = Some(head);
        has_changed
    }

    /// Returns the definition from which a job inherits on this worker, if any.
    pub(super) fn definition_for(&self, head: &JobHead) -> Option<&Definition> {
        head.options.own.and_then(|_| self.definitions.of(head.options.needs.task()))
    }

    pub(crate) fn load(&self) -> usize {
        self.assigned.len() + self.pending.len()
    }

    /// Records what a pending or assigned job occupies besides a slot.
    pub(crate) fn occupy(&mut self, job: &JobId, terms: &AssignmentTerms, now: Instant) {
        self.suspects.insert(job, terms.suspicion, now);
        self.tasks.entry(job.clone()).or_insert_with(|| terms.task.clone());
        if self.exclusive_capacity(&terms.task, terms.needs_own_process).is_some() {
            self.exclusive.insert(job.clone());
        }
    }

    /// Frees what a job has occupied, unless it is being assigned to this worker again.
    pub(crate) fn vacate(&mut self, job: &JobId) {
        self.suspects.remove(job);
        if !self.pending.contains_key(job) {
            self.tasks.remove(job);
            self.exclusive.remove(job);
            self.downloads.remove(job);
        }
    }

    /// Returns the limit on the jobs with a process of their own, if it applies to such a job.
    fn exclusive_capacity(&self, task: &str, needs_own_process: bool) -> Option<usize> {
        let slots = self.head.as_ref()?.exclusive_slots.as_ref()?;
        (needs_own_process || slots.tasks.contains(task)).then_some(slots.capacity as usize)
    }

    /// Returns `false` if the worker would have no process for the job.
    fn has_process_for(&self, head: &JobHead) -> bool {
        let needs_own_process = match self.definition_for(head) {
            Some(definition) => definition.needs_own_process(head),
            None => head.needs_own_process(),
        };
        let capacity = self.exclusive_capacity(head.options.needs.task(), needs_own_process);
        capacity.is_none_or(|capacity| self.exclusive.len() < capacity)
    }

    fn has_room(&self) -> bool {
        self.reads == 0 && self.load() < self.limit() as usize
    }

    fn has_free_slot(&self) -> bool {
        self.head.as_ref().is_some_and(|head| self.load() < head.capacity as usize)
    }

    /// Returns the capacity, plus the number of offers to prefetch once all slots are taken.
    fn limit(&self) -> u32 {
        match &self.head {
            Some(head) if head.capacity == 0 || self.has_free_slot() => head.capacity,
            Some(head) => head.capacity.saturating_add(self.prefetch),
            None => 0,
        }
    }

    pub(crate) fn isolates(&self) -> bool {
        self.head.as_ref().is_some_and(|head| head.isolates)
    }

    fn is_capable(&self, groups: &[usize]) -> bool {
        groups.binary_search(&self.group).is_ok()
            && self.head.as_ref().is_some_and(|head| head.capacity > 0)
    }

    fn as_load<'a>(&'a self, worker: &'a str) -> Option<WorkerLoad<'a>> {
        let abilities = &self.head.as_ref()?.abilities;
        let load = u32::try_from(self.load()).unwrap_or(u32::MAX);
        Some(WorkerLoad { worker, load, capacity: self.limit(), abilities })
    }
}

/// A worker that receives no other jobs, so that it drains and can run an isolated attempt.
#[derive(Debug)]
pub(crate) struct Reservation {
    worker: String,
    since: Instant,
}

impl Reservation {
    /// Returns `true` if the suspect has waited long enough for the worker to drain.
    fn is_overdue(&self, now: Instant) -> bool {
        now.duration_since(self.since) >= ISOLATION_PATIENCE
    }
}

/// The workers that may receive a job.
pub(crate) struct Eligible<'a> {
    /// The workers, sorted by ID.
    pub(crate) free: Vec<WorkerLoad<'a>>,
    /// Whether a worker could become eligible through the passage of time alone.
    pub(crate) may_change: bool,
}

type WorkerList<'a> = Vec<(Objection, (&'a str, &'a WorkerState))>;

/// All live workers, keyed by ID.
#[derive(Debug, Default)]
pub(crate) struct Workers {
    pub(crate) states: BTreeMap<String, WorkerState>,
    /// The worker that is reserved for each lane of isolated attempts.
    pub(crate) reservations: BTreeMap<LaneId, Reservation>,
    /// Whether the prefetched jobs have been divided since the registrations last changed.
    pub(super) has_shared_prefetch: bool,
}

impl Workers {
    /// Returns the groups in which a worker has room, in ascending order.
    pub(crate) fn groups_with_room(&self) -> Vec<usize> {
        let free = self.states.values().filter(|state| state.has_room());
        let mut groups: Vec<_> = free.map(|state| state.group).collect();
        groups.sort_unstable();
        groups.dedup();
        groups
    }

    pub(crate) fn has_room(&self, worker: &str) -> bool {
        self.states.get(worker).is_some_and(WorkerState::has_room)
    }

    pub(crate) fn retain_reservations(&mut self, is_needed: impl Fn(&LaneId) -> bool) {
        if !self.reservations.is_empty() {
            self.reservations.retain(|lane, _| is_needed(lane));
        }
    }

    /// Divides [`MAX_PREFETCHED`] in proportion to what the workers ask for, if that is more.
    pub(crate) fn share_prefetch(&mut self) {
        if std::mem::replace(&mut self.has_shared_prefetch, true) {
            return;
        }
        let wanted = |state: &WorkerState| {
            let head = state.head.as_ref().filter(|head| head.capacity > 0);
            head.map_or(0, |head| u64::from(head.prefetch))
        };
        let total = self.states.values().map(wanted).sum::<u64>().max(MAX_PREFETCHED);
        for state in self.states.values_mut() {
            state.prefetch = (wanted(state) * MAX_PREFETCHED).div_ceil(total) as u32;
        }
    }

    /// Groups the workers by their abilities, and returns those of each group.
    pub(crate) fn regroup(&mut self) -> AbilitySets {
        let heads = self.states.values().filter_map(|state| state.head.as_ref());
        // Most workers have the same list, which is only sorted once.
        let lists: BTreeSet<_> = heads.map(|head| &head.abilities).collect();
        let sets: BTreeMap<_, _> =
            lists.into_iter().map(|list| (list, AbilitySet::new(list))).collect();
        let distinct: AbilitySets = sets.values().cloned().collect();

        let in_order = Vec::from_iter(&distinct);
        let group_of = |state: &WorkerState| {
            let set = &sets[&state.head.as_ref()?.abilities];
            in_order.binary_search(&set).ok()
        };
        let groups: Vec<_> = self.states.values().map(group_of).collect();
        for (state, group) in self.states.values_mut().zip(groups) {
            state.group = group.unwrap_or_default();
        }
        distinct
    }

    /// Returns the narrowest limit that the workers define for each task.
    pub(super) fn defined_limits(&self) -> BTreeMap<String, KeyLimit> {
        let mut limits = BTreeMap::<String, KeyLimit>::new();
        for state in self.states.values().filter(|state| state.definitions.has_limit()) {
            let abilities = state.head.as_ref().map_or(&[][..], |head| &head.abilities);
            for task in split_tasks(abilities).0 {
                let limit = state.definitions.of(task).and_then(|defined| defined.limit(task));
                let narrowest = limit.into_iter().chain(limits.remove(task));
                limits.extend(narrowest.reduce(KeyLimit::narrower).map(|it| (task.to_owned(), it)));
            }
        }
        limits
    }

    /// Returns the workers that may receive `ready`, the record of a candidate that has been due
    /// for `waited`, and that the workers in `groups` can run. For an isolated attempt, this also
    /// reserves a worker.
    pub(crate) fn eligible(
        &mut self,
        candidate: &Candidate,
        groups: &[usize],
        ready: &Ready,
        waited: Duration,
        now: Instant,
    ) -> Eligible<'_> {
        let Workers { states, reservations, .. } = self;
        let lane = &candidate.lane;
        let capable = states.iter().filter(|(_, state)| state.is_capable(groups));
        let may_change = lane.is_isolated() || capable.clone().any(|(_, state)| state.has_room());

        // A job that avoids no worker only needs to know whether a full one is healthy.
        let needs_all = lane.is_retry() || !ready.head.scheduling.last_worker.is_empty();
        let healthy = capable.clone().find(|(_, state)| !state.throttle.is_failing(now));
        let full = healthy.filter(|(_, state)| !needs_all && !state.has_room());
        let capable = capable.filter(|(_, state)| needs_all || state.has_room());
        let capable = full.into_iter().chain(capable).map(|(id, state)| {
            (id.as_str(), state.throttle.health(state.load(), now), (id.as_str(), state))
        });

        // Before a suspect starts next to other jobs, it may take an idle worker that it avoids.
        let is_overdue = reservations.get(lane).is_some_and(|reserved| reserved.is_overdue(now));
        let is_patient = waited < RETRY_PATIENCE && !is_overdue;
        let mut pool = acceptable(capable, &ready.head, is_patient);

        pool.retain(|(_, (_, state))| state.has_process_for(&ready.head));
        if lane.is_isolated() {
            isolate(&mut pool, reservations, lane, now);
        } else {
            let is_next_for_all = candidate.groups.len() == groups.len();
            pool.retain(|(_, (id, state))| {
                let is_safe = state.isolates() || state.suspects.admits(lane.kind, now);
                let is_next =
                    is_next_for_all || candidate.groups.binary_search(&state.group).is_ok();
                state.has_room() && is_next && is_safe && !is_reserved(reservations, id)
            });
        }
        pool.retain(|(_, (_, state))| state.downloads.admits(&ready.payload));

        // A job only waits at a busy worker if no other worker can start it at once.
        prefer(&mut pool, WorkerState::has_free_slot);
        let mut free = Vec::with_capacity(pool.len());
        free.extend(preferred(pool).filter_map(|(id, state)| state.as_load(id)));
        Eligible { free, may_change }
    }

    /// Ends the round of other jobs that follows an isolated attempt. Returns `true` if any worker
    /// was in such a round.
    pub(crate) fn finish_rounds(&mut self) -> bool {
        let owed = self.states.values_mut().map(|state| &mut state.suspects.owes_round);
        owed.map(std::mem::take).filter(|owed| *owed).count() > 0
    }
}

/// Narrows `pool` to the workers for which `is_wanted` is `true`. Returns `false` and keeps all
/// workers if there are none.
fn prefer(pool: &mut WorkerList<'_>, is_wanted: impl Fn(&WorkerState) -> bool) -> bool {
    let is_found = pool.iter().any(|(_, (_, state))| is_wanted(state));
    pool.retain(|(_, (_, state))| !is_found || is_wanted(state));
    is_found
}

fn is_reserved(reservations: &BTreeMap<LaneId, Reservation>, worker: &str) -> bool {
    reservations.values().any(|reserved| reserved.worker == worker)
}

/// Narrows `pool` to the workers that may start an isolated attempt now. Unless one of them
/// isolates suspects itself, this also reserves a worker for `lane`.
fn isolate(
    pool: &mut WorkerList<'_>,
    reservations: &mut BTreeMap<LaneId, Reservation>,
    lane: &LaneId,
    now: Instant,
) {
    let before = reservations.remove(lane);
    if prefer(pool, |state| state.isolates() && state.has_room()) {
        return;
    }
    pool.retain(|(_, (id, state))| {
        let is_safe = !state.suspects.owes_round && state.suspects.admits(lane.kind, now);
        is_safe && !state.isolates() && !is_reserved(reservations, id)
    });
    let is_other = |id: &str| before.as_ref().is_none_or(|before| before.worker != id);
    let workers = pool.iter().map(|(_, worker)| worker);
    let Some((worker, _)) = workers.min_by_key(|(id, state)| (is_other(id), state.load())) else {
        return;
    };
    let since = before.map_or(now, |before| before.since);
    let reservation = Reservation { worker: (*worker).to_owned(), since };
    pool.retain(|(_, (_, state))| state.has_room());
    if !prefer(pool, |state| state.load() == 0) && !reservation.is_overdue(now) {
        pool.clear();
    }
    reservations.insert(lane.clone(), reservation);
}

/// Returns the ID of the worker that `strategy` chooses from `free`, if any.
pub(crate) fn choose(
    ready: &Ready,
    free: &[WorkerLoad<'_>],
    strategy: &dyn Strategy,
) -> Option<String> {
    let job = WaitingJob {
        job: &ready.job,
        priority: ready.head.options.priority,
        attempt: ready.head.attempt,
        needs: ready.head.options.needs.as_slice(),
        size: ready.payload.len(),
    };
    let chosen = free.get(strategy.choose(&job, free)?)?;
    Some(chosen.worker.to_owned())
}
