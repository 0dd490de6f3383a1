//! Describes a workflow, which is a job together with everything that it depends on.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use pinfold_client::Error;
use serde::Serialize;

use super::Inspector;
use super::details::JobRow;
use super::details::related::RelatedJob;
use super::excerpt::{PREVIEW, label};
use super::overview::JobsByState;
use super::scan::{JobRecord, RecordCursor, STEP};
use crate::base::payload::split;
use crate::jobs::model::job::{FoundJob, PLACES, Place};
use crate::jobs::model::state::JobState;
use crate::jobs::model::workflow::Workflow;
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::links::Links;

/// The maximum number of a workflow's jobs that are read.
const MAX_MEMBERS: usize = 100_000;
/// The maximum number of tasks, and of the workflows that contain a job, that are shown.
const MAX_SHOWN: usize = 50;
/// The maximum number of jobs that are shown for each task.
const MAX_JOBS_PER_STEP: usize = 10;
/// The budget of the search for dependents, in each direction from a job.
const SEARCH_BUDGET: usize = 10 * STEP;
/// The states in the order in which the jobs of a step are shown.
const URGENCY: [JobState; 7] = [
    JobState::Failed,
    JobState::Running,
    JobState::Delayed,
    JobState::Waiting,
    JobState::Blocked,
    JobState::Cancelled,
    JobState::Done,
];

/// The page of a workflow.
#[derive(Debug, Serialize)]
pub struct WorkflowView {
    root: JobRow,
    counts: JobsByState,
    /// The jobs by task. Inputs come before their dependents.
    steps: Vec<StepView>,
    /// The number of tasks, which can exceed the number of steps that are shown.
    step_count: usize,
    /// The job whose failure or cancellation has led to the others.
    first_failure: Option<JobRow>,
    /// The number of inputs that have been deleted or that the user may not read.
    unavailable: usize,
    /// Whether all jobs have been read.
    is_complete: bool,
}

#[derive(Debug, Serialize)]
struct StepView {
    task: String,
    counts: JobsByState,
    /// The jobs that need attention most.
    jobs: Vec<JobRow>,
}

/// The fields that are kept of each job while a workflow is read.
struct WorkflowJob {
    task: String,
    state: JobState,
    /// The length of the shortest path from the root.
    depth: usize,
    started_ms: i64,
    ended_ms: Option<i64>,
    failed_input: Option<CompactId>,
}

impl WorkflowJob {
    fn is_dead(&self) -> bool {
        matches!(self.state, JobState::Failed | JobState::Cancelled)
    }

    /// Returns how long the job's last attempt has run, unless the job waits for its next one.
    fn duration_ms(&self, now_ms: i64) -> Option<i64> {
        let end_ms = if self.state == JobState::Running { now_ms } else { self.ended_ms? };
        (self.started_ms != 0).then(|| end_ms.saturating_sub(self.started_ms))
    }
}

#[derive(Default)]
struct WorkflowJobs {
    by_id: BTreeMap<CompactId, WorkflowJob>,
    unavailable: usize,
    is_truncated: bool,
}

impl WorkflowJobs {
    /// Follows the failed inputs of the root. If the root has not failed, returns the job that was
    /// the first to fail by itself.
    fn first_failure(&self, root: CompactId) -> Option<CompactId> {
        let is_dead = |id: &CompactId| self.by_id.get(id).is_some_and(WorkflowJob::is_dead);
        let input = |id: &CompactId| self.by_id[id].failed_input.filter(is_dead);
        // The limit ends a cycle of returned outputs.
        let chain = std::iter::successors(Some(root).filter(is_dead), input).take(self.by_id.len());
        chain.last().or_else(|| {
            let own = self
                .by_id
                .iter()
                .filter(|(_, member)| member.is_dead() && member.failed_input.is_none());
            own.min_by_key(|(_, member)| member.ended_ms).map(|(id, _)| *id)
        })
    }

    fn count<'a>(&self, ids: impl IntoIterator<Item = &'a CompactId>) -> JobsByState {
        let mut counts = JobsByState::new();
        for id in ids {
            *counts.entry(self.by_id[id].state).or_default() += 1;
        }
        counts
    }

    /// Returns the jobs of each task, starting with the task that is farthest from the root.
    fn by_task(&self) -> Vec<(&str, Vec<CompactId>)> {
        let mut tasks = BTreeMap::<_, Vec<_>>::new();
        for (id, member) in &self.by_id {
            tasks.entry(member.task.as_str()).or_default().push(*id);
        }
        let mut tasks = Vec::from_iter(tasks);
        tasks.sort_by_cached_key(|(_, ids)| {
            (Reverse(ids.iter().map(|id| self.by_id[id].depth).max()), ids[0])
        });
        tasks
    }
}

impl Inspector<'_> {
    /// Describes the workflow of the job `root`.
    ///
    /// # Errors
    /// Returns `NO_NODE` if the job does not exist, and `NO_AUTH` if the user may not read it.
    pub fn workflow(&self, root: &JobId) -> Result<WorkflowView, Error> {
        let found = self.locate(root)?;
        let context = self.wait_context(Place::Waiting)?;
        let row = |id: &CompactId| Some(self.row(&self.member(*id)?, &context, PREVIEW));

        let members = self.members(root);
        let tasks = members.by_task();
        let step_count = tasks.len();
        let now_ms = self.tree.now_ms();
        let steps = tasks.into_iter().take(MAX_SHOWN).map(|(task, mut ids)| {
            // Only the first jobs of a step are shown, so the most urgent states come first, and
            // the longest jobs of each.
            ids.sort_by_cached_key(|id| {
                let job = &members.by_id[id];
                let urgency = URGENCY.iter().position(|state| *state == job.state);
                (urgency, Reverse(job.duration_ms(now_ms)))
            });
            let jobs = ids.iter().take(MAX_JOBS_PER_STEP).filter_map(row).collect();
            StepView { task: task.to_owned(), counts: members.count(&ids), jobs }
        });

        let first_failure = CompactId::of(root).and_then(|root| members.first_failure(root));
        Ok(WorkflowView {
            root: self.row(&found, &context, PREVIEW),
            counts: members.count(members.by_id.keys()),
            steps: steps.collect(),
            step_count,
            first_failure: (first_failure.and_then(|id| self.member(id)))
                .map(|job| self.row(&job, &context, 8 * PREVIEW)),
            unavailable: members.unavailable,
            is_complete: !members.is_truncated,
        })
    }

    /// Returns the jobs of the workflow of `root` that are in one of `states`.
    pub fn workflow_jobs(&self, root: &JobId, states: &[JobState]) -> Vec<JobId> {
        let members = self.members(root).by_id.into_iter();
        members
            .filter(|(_, member)| states.contains(&member.state))
            .map(|(id, _)| id.expand())
            .collect()
    }

    fn members(&self, root: &JobId) -> WorkflowJobs {
        let mut members = WorkflowJobs::default();
        let Some(mut workflow) = CompactId::of(root).map(Workflow::new) else { return members };
        for depth in 0.. {
            let unread = workflow.take_unread();
            if unread.is_empty() {
                break;
            }

            for id in unread {
                if members.by_id.len() + members.unavailable == MAX_MEMBERS {
                    return WorkflowJobs { is_truncated: true, ..members };
                }
                let Some(job) = self.member(id) else {
                    members.unavailable += 1;
                    continue;
                };

                let task = label(job.task());
                let state = self.standing(&job).state();
                workflow.add(&job, state);
                let started_ms = job.head.history.started_ms;
                let FoundJob { ended_ms, failed_input, .. } = job;
                members.by_id.insert(
                    id,
                    WorkflowJob { task, state, depth, started_ms, ended_ms, failed_input },
                );
            }
            for handler in workflow.take_handlers() {
                workflow.set_parts(handler, self.parts(handler));
            }
        }
        members
    }

    /// Reads a job. Most are not assigned, and are found without listing the workers.
    pub(super) fn member(&self, id: CompactId) -> Option<FoundJob> {
        let id = id.expand();
        for place in [Place::Waiting, Place::Done, Place::Dead] {
            let path = FoundJob::path_of(&self.layout, &id, place, "");
            if let Some(znode) = self.tree.get(&path).ok()? {
                return Some(FoundJob::new(id, place, String::new(), znode.data, znode.stat));
            }
        }
        self.locate(&id).ok()
    }

    /// Returns the roots of the largest workflows that contain `job`. These are the jobs that
    /// depend on it or have it as a part, and that belong to no other, or else the job itself.
    ///
    /// # Errors
    /// Returns `NO_NODE` if the job does not exist, and `NO_AUTH` if the user may not read it.
    pub fn workflows_of(&self, job: &JobId) -> Result<Vec<RelatedJob>, Error> {
        let found = self.locate(job)?;
        let edges = self.edges_around(job)?;
        let mut roots = BTreeSet::new();
        let mut seen = BTreeSet::new();
        let mut todo = Vec::from_iter(CompactId::of(job));
        while let Some(input) = todo.pop() {
            let mut dependents = edges.get(&input).cloned().unwrap_or_default();
            dependents.extend(self.member(input).and_then(|job| self.handler_of(&job)));
            if dependents.is_empty() {
                roots.insert(input);
            }
            todo.extend(dependents.into_iter().filter(|dependent| seen.insert(*dependent)));
        }
        let roots = roots.into_iter().rev().take(MAX_SHOWN).filter_map(|id| self.member(id));
        let mut roots: Vec<_> = roots.map(|root| self.describe_related(&root)).collect();
        if roots.is_empty() {
            roots.push(self.describe_related(&found));
        }
        Ok(roots)
    }

    /// Returns the dependents of each input, as far as the jobs near `job` name them. No index
    /// lists them. An older job depends on a newer one if it has returned that job's output.
    fn edges_around(&self, job: &JobId) -> Result<BTreeMap<CompactId, Vec<CompactId>>, Error> {
        let mut edges = BTreeMap::<_, Vec<_>>::new();
        for is_descending in [false, true] {
            let scan = RecordCursor::new(self, PLACES, Some(job.as_str()), is_descending);
            let mut scan = scan.with_budget(SEARCH_BUDGET);
            while let Some(record) = scan.next()? {
                let Some(other) = may_have_inputs(&record).then(|| record.decode()) else {
                    continue;
                };
                let Some(id) = CompactId::of(&other.id) else { continue };
                let inputs = other.dependencies().into_iter().chain(other.former_dependencies());
                let count = inputs.map(|input| edges.entry(input).or_default().push(id)).count();
                // An edge costs much less than a read, but the budget must also limit the memory.
                scan.charge(count / 16);
            }
        }
        Ok(edges)
    }
}

/// Returns `false` for most records without inputs, at less cost than decoding them.
fn may_have_inputs(record: &JobRecord) -> bool {
    match record.place {
        Place::Done => {
            split(&record.znode.data).is_ok_and(|(header, _)| header.contains("\"inputs\""))
        }
        _ => Links::may_be_in(&record.znode.data),
    }
}
