//! A job together with everything that it depends on, directly or through other jobs.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::jobs::model::job::FoundJob;
use crate::jobs::model::state::{JobState, STATES};
use crate::jobs::record::JobHead;
use crate::jobs::record::compact::CompactId;

/// The number of a workflow's jobs in each state. It serializes as a map from states to numbers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct WorkflowCounts(BTreeMap<JobState, u64>);

impl WorkflowCounts {
    /// Returns the number of jobs in `state`.
    pub fn get(&self, state: JobState) -> u64 {
        self.0[&state]
    }
}

struct Member {
    state: JobState,
    dependencies: Vec<CompactId>,
}

impl Member {
    fn is_unfinished(&self) -> bool {
        !matches!(self.state, JobState::Done | JobState::Failed | JobState::Cancelled)
    }
}

/// The jobs of a workflow. A reader adds those that [`Workflow::take_unread`] asks for, until it
/// asks for none.
pub(crate) struct Workflow {
    root: CompactId,
    members: BTreeMap<CompactId, Member>,
    seen: BTreeSet<CompactId>,
    unread: Vec<CompactId>,
}

/// The dependencies between the waiting jobs of a whole queue.
#[derive(Default)]
pub(crate) struct Demand {
    /// Each input, paired with each job that waits for it, and whether it accepts a failure.
    edges: BTreeMap<(CompactId, CompactId), bool>,
}

impl Demand {
    pub(crate) fn add(&mut self, job: CompactId, head: &JobHead) {
        let edge = |input| ((input, job), head.options.links.accepts_failure_of(input));
        self.edges.extend(head.awaited().into_iter().map(edge));
    }

    /// Returns the jobs that fail if `input` does.
    fn failing_with(&self, input: CompactId) -> impl Iterator<Item = CompactId> {
        let edges = self.edges.range((input, CompactId::LOWEST)..);
        let edges = edges.take_while(move |((from, _), _)| *from == input);
        edges.filter(|(_, accepts_failure)| !**accepts_failure).map(|((_, job), _)| *job)
    }
}

impl Workflow {
    pub(crate) fn new(root: CompactId) -> Workflow {
        Workflow { root, members: BTreeMap::new(), seen: [root].into(), unread: vec![root] }
    }

    pub(crate) fn take_unread(&mut self) -> Vec<CompactId> {
        std::mem::take(&mut self.unread)
    }

    pub(crate) fn add(&mut self, job: &FoundJob, state: JobState) {
        let dependencies = job.dependencies();
        let all = dependencies.iter().copied().chain(job.former_dependencies());
        self.unread.extend(all.filter(|job| self.seen.insert(*job)));
        self.members.extend(CompactId::of(&job.id).map(|id| (id, Member { state, dependencies })));
    }

    /// Counts the jobs that exist. Returns `None` if the root does not.
    pub(crate) fn counts(&self) -> Option<WorkflowCounts> {
        let mut counts = BTreeMap::from(STATES.map(|(state, _)| (state, 0)));
        for member in self.members.values() {
            *counts.entry(member.state).or_default() += 1;
        }
        (!self.members.is_empty()).then_some(WorkflowCounts(counts))
    }

    pub(crate) fn has_unfinished(&self) -> bool {
        self.members.values().any(Member::is_unfinished)
    }

    /// Returns the unfinished jobs that no job needs once the root has failed, in stages.
    ///
    /// A job's stage precedes those of its inputs. If the stages are cancelled in order, no job
    /// therefore starts or fails because one of its inputs was cancelled.
    pub(crate) fn unneeded(&self, demand: &Demand) -> Vec<Vec<CompactId>> {
        let own = reachable([self.root], |job| self.dependencies(job));
        let doomed = reachable([self.root], |job| demand.failing_with(job));
        let is_foreign = |job: &CompactId| !own.contains(job) && !doomed.contains(job);
        let wanted = demand.edges.keys().filter(|(_, job)| is_foreign(job)).map(|edge| edge.0);
        let is_unfinished =
            |job: CompactId| self.members.get(&job).is_some_and(Member::is_unfinished);
        let needed =
            reachable(wanted, |job| self.dependencies(job).filter(move |_| is_unfinished(job)));

        // The number of each job's dependents that are in no stage yet.
        let mut dependents: BTreeMap<_, usize> = own.iter().map(|job| (*job, 0)).collect();
        for input in own.iter().flat_map(|job| self.dependencies(*job)) {
            *dependents.entry(input).or_default() += 1;
        }
        let mut stages = Vec::new();
        let mut stage = vec![self.root];
        dependents.remove(&self.root);
        while !stage.is_empty() {
            let mut next = Vec::new();
            for input in stage.iter().flat_map(|job| self.dependencies(*job)) {
                if let Some(count) = dependents.get_mut(&input) {
                    *count -= 1;
                    if *count == 0 {
                        next.extend(dependents.remove_entry(&input).map(|(job, _)| job));
                    }
                }
            }
            stages.push(std::mem::replace(&mut stage, next));
        }
        // The remaining jobs are in or below a cycle that the master has not broken yet.
        stages.push(dependents.into_keys().collect());
        for stage in &mut stages {
            stage.retain(|job| is_unfinished(*job) && !needed.contains(job));
        }
        stages
    }

    fn dependencies(&self, job: CompactId) -> impl Iterator<Item = CompactId> {
        self.members.get(&job).into_iter().flat_map(|member| member.dependencies.iter().copied())
    }
}

/// Returns `starts` and all jobs to which `next` leads from them.
fn reachable<Next: Iterator<Item = CompactId>>(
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
