//! A job together with its inputs, the output that it has returned and its parts, recursively.
//!
//! The *parts* of a job are the jobs that its receipts name, until its handler has returned. From
//! then on, the returned output says what the job needs.

pub(crate) mod unneeded;

use std::collections::{BTreeMap, BTreeSet};

use pinfold_client::Stat;
use serde::Serialize;

use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::model::state::{Inputs, JobState, STATES};
use crate::jobs::record::call_receipt::parent_of;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::{JobHead, JobId};

/// The number of a workflow's jobs in each state. It serializes as a map from states to numbers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct WorkflowCounts(BTreeMap<JobState, u64>);

impl WorkflowCounts {
    /// Returns the number of jobs in `state`.
    pub fn get(&self, state: JobState) -> u64 {
        self.0[&state]
    }
}

/// The facts about one job of a workflow.
struct Member {
    state: JobState,
    place: Place,
    inputs: Vec<CompactId>,
    /// The job whose output the handler has returned.
    output: Option<CompactId>,
    /// For a job with a result, the jobs that it depended on.
    former_dependencies: Vec<CompactId>,
    parts: Vec<CompactId>,
    may_have_parts: bool,
    was_assigned: bool,
    submits_once: bool,
    /// The job whose handler has created this one with a receipt.
    submitter: Option<CompactId>,
    has_key: bool,
    /// Whether a submit with the job's key still finds the job once it has finished.
    has_lasting_key: bool,
    is_debounced: bool,
    is_detached: bool,
}

impl Member {
    fn new(head: &JobHead, place: Place, state: JobState) -> Member {
        let options = &head.options;
        let has_key = !options.key.is_empty();
        Member {
            state,
            place,
            inputs: options.links.inputs(),
            output: options.links.forward(),
            former_dependencies: Vec::new(),
            parts: Vec::new(),
            may_have_parts: false,
            was_assigned: head.scheduling.assignments > 0,
            submits_once: options.links.submits_once(),
            submitter: submitter_of(head),
            has_key,
            has_lasting_key: has_key && !options.exclusive && !options.is_debounced(),
            is_debounced: options.is_debounced(),
            is_detached: options.detached,
        }
    }

    fn dependencies(&self) -> impl Iterator<Item = CompactId> {
        self.inputs.iter().copied().chain(self.output)
    }

    /// Returns the jobs that belong to the workflow because this one does.
    fn related(&self) -> impl Iterator<Item = CompactId> {
        self.dependencies().chain(self.former_dependencies.iter().chain(&self.parts).copied())
    }
}

/// Returns the job whose handler has created the one with this header, if it has a receipt.
pub(crate) fn submitter_of(head: &JobHead) -> Option<CompactId> {
    CompactId::of(&parent_of(&head.id)?)
}

impl FoundJob {
    /// Returns `true` if the job has been assigned, and its handler has not returned.
    pub(crate) fn may_have_parts(&self) -> bool {
        self.place != Place::Done
            && self.head.scheduling.assignments > 0
            && self.head.options.links.forward().is_none()
    }
}

/// The jobs of a workflow.
///
/// A reader adds those that [`Workflow::take_unread`] asks for, and the parts of those that
/// [`Workflow::take_handlers`] returns, until it asks for none.
pub(crate) struct Workflow {
    root: CompactId,
    /// An output that the root's handler has returned after its cancellation.
    late_output: Option<CompactId>,
    members: BTreeMap<CompactId, Member>,
    seen: BTreeSet<CompactId>,
    unread: Vec<CompactId>,
    handlers: Vec<CompactId>,
}

impl Workflow {
    pub(crate) fn new(root: CompactId) -> Workflow {
        Workflow::with_late_output(root, None)
    }

    /// Starts a workflow whose root depends on `late_output`, although its record does not say so.
    pub(crate) fn with_late_output(root: CompactId, late_output: Option<CompactId>) -> Workflow {
        Workflow {
            root,
            late_output,
            members: BTreeMap::new(),
            seen: [root].into(),
            unread: vec![root],
            handlers: Vec::new(),
        }
    }

    pub(crate) fn root(&self) -> CompactId {
        self.root
    }

    /// Returns `true` if `job` belongs to the workflow, whether or not it has been added.
    pub(crate) fn has_seen(&self, job: CompactId) -> bool {
        self.seen.contains(&job)
    }

    pub(crate) fn take_unread(&mut self) -> Vec<CompactId> {
        std::mem::take(&mut self.unread)
    }

    /// Returns the jobs that may have parts, among those that were added since the last call.
    pub(crate) fn take_handlers(&mut self) -> Vec<CompactId> {
        std::mem::take(&mut self.handlers)
    }

    /// Adds a job, or updates it.
    pub(crate) fn add(&mut self, job: &FoundJob, state: JobState) {
        let Some(id) = CompactId::of(&job.id) else { return };
        let mut member = Member {
            former_dependencies: job.former_dependencies().collect(),
            may_have_parts: job.may_have_parts(),
            ..Member::new(&job.head, job.place, state)
        };
        if id == self.root {
            member.output = member.output.or(self.late_output);
        }
        self.unread.extend(member.related().filter(|job| self.seen.insert(*job)));

        if member.may_have_parts {
            member.parts = self.members.remove(&id).map(|old| old.parts).unwrap_or_default();
            self.handlers.push(id);
        }
        self.members.insert(id, member);
    }

    /// Sets the jobs that the receipts of `handler` name.
    pub(crate) fn set_parts(&mut self, handler: CompactId, parts: Vec<CompactId>) {
        if let Some(member) = self.members.get_mut(&handler) {
            self.unread.extend(parts.iter().filter(|job| self.seen.insert(**job)));
            member.parts = parts;
        }
    }

    /// Counts a job as done although its result has been deleted.
    pub(crate) fn add_expired(&mut self, job: CompactId) {
        let mut member = Member::new(&JobHead::default(), Place::Done, JobState::Done);
        if let Some(old) = self.members.get(&job) {
            member.former_dependencies = old.related().collect();
        }
        self.members.insert(job, member);
    }

    pub(crate) fn remove(&mut self, job: CompactId) {
        self.members.remove(&job);
    }

    /// Removes the jobs that no longer belong to the workflow, unless they are done.
    pub(crate) fn remove_unrelated(&mut self) {
        let related = |job| self.members.get(&job).into_iter().flat_map(Member::related);
        self.seen = reachable([self.root], related);
        self.members.retain(|id, member| member.state == JobState::Done || self.seen.contains(id));
    }

    pub(crate) fn state(&self, job: CompactId) -> Option<JobState> {
        Some(self.members.get(&job)?.state)
    }

    pub(crate) fn set_state(&mut self, job: CompactId, state: JobState) {
        self.members.entry(job).and_modify(|member| member.state = state);
    }

    /// Returns the progress of the jobs that a waiting member awaits, without their times.
    pub(crate) fn inputs_of(&self, head: &JobHead) -> Inputs {
        let links = &head.options.links;
        let mut inputs = Inputs::default();
        for input in head.awaited() {
            let is_ready = match self.members.get(&input).map(|member| member.place) {
                Some(Place::Done) => true,
                Some(Place::Dead) => links.accepts_failure_of(input),
                _ => false,
            };
            inputs.add(input, is_ready.then(Stat::default).as_ref());
        }
        inputs
    }

    /// Returns the IDs of the jobs, or `None` if the root does not exist.
    pub(crate) fn jobs(&self) -> Option<Vec<JobId>> {
        self.state(self.root)?;
        Some(self.members.keys().map(|job| job.expand()).collect())
    }

    /// Counts the jobs, or returns `None` if the root does not exist.
    pub(crate) fn counts(&self) -> Option<WorkflowCounts> {
        self.state(self.root)?;
        let mut counts = BTreeMap::from(STATES.map(|(state, _)| (state, 0)));
        for member in self.members.values() {
            *counts.entry(member.state).or_default() += 1;
        }
        Some(WorkflowCounts(counts))
    }

    pub(crate) fn has_root_finished(&self) -> bool {
        self.state(self.root).is_some_and(JobState::is_finished)
    }
}

/// Returns `starts` and all jobs to which `next` leads from them.
fn reachable<Next: IntoIterator<Item = CompactId>>(
    starts: impl IntoIterator<Item = CompactId>,
    next: impl Fn(CompactId) -> Next,
) -> BTreeSet<CompactId> {
    let mut found = BTreeSet::new();
    let mut todo = Vec::from_iter(starts);
    while let Some(job) = todo.pop() {
        if found.insert(job) {
            todo.extend(next(job));
        }
    }
    found
}
