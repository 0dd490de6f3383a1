//! Describes the inputs of a job and the jobs that depend on it.

use bytes::Bytes;
use serde::Serialize;

use crate::jobs::inspect::excerpt::label;
use crate::jobs::inspect::{BATCH, Inspector};
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::model::state::JobState;
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::links::Links;

/// The maximum number of inputs, and of dependents, that are shown.
const MAX_SHOWN: usize = 50;
/// The maximum number of jobs under one parent znode that a search for dependents examines.
const MAX_EXAMINED: usize = 20_000;

/// The place of a job in a workflow. A result stores no links, so a job that is done lists no
/// inputs, and its inputs do not list it as a dependent.
#[derive(Debug, Serialize)]
pub(in crate::jobs::inspect) struct Relations {
    input_count: usize,
    inputs_done: usize,
    /// The first inputs, starting with those that are not done.
    inputs: Vec<RelatedJob>,
    /// The job whose output the handler has returned.
    forward: Option<RelatedJob>,
    /// The newest dependents in each state.
    dependents: Vec<RelatedJob>,
    /// Whether there may be further dependents.
    has_more_dependents: bool,
    on_failure: String,
    /// Whether the job has inputs, or had some before it was done.
    has_inputs: bool,
    /// Whether the job has parts, or is one.
    is_in_fan_out: bool,
}

/// A job that another one is linked to.
#[derive(Debug, Default, Serialize)]
pub struct RelatedJob {
    id: String,
    #[serde(rename = "function")]
    task: String,
    /// The kind of record, or `None` if the job does not exist or the user may not read it.
    state: Option<&'static str>,
    job_state: Option<JobState>,
}

struct DependentSearch {
    found: Vec<RelatedJob>,
    /// Whether the search has stopped early.
    has_more: bool,
}

impl Inspector<'_> {
    pub(in crate::jobs::inspect) fn relations(&self, job: &FoundJob) -> Relations {
        let links = &job.head.options.links;
        let (done, pending) = links
            .inputs()
            .into_iter()
            .partition::<Vec<_>, _>(|input| self.has_marker(&self.layout.result(&input.expand())));
        let dependents = self.dependents(&job.id);
        Relations {
            input_count: done.len() + pending.len(),
            inputs_done: done.len(),
            inputs: pending
                .iter()
                .chain(&done)
                .take(MAX_SHOWN)
                .map(|input| self.related(*input))
                .collect(),
            forward: links.forward().map(|target| self.related(target)),
            dependents: dependents.found,
            has_more_dependents: dependents.has_more,
            on_failure: label(links.on_failure()),
            has_inputs: links.has_dependencies() || job.former_dependencies().next().is_some(),
            is_in_fan_out: self.is_in_fan_out(job),
        }
    }

    pub(in crate::jobs::inspect) fn describe_related(&self, job: &FoundJob) -> RelatedJob {
        RelatedJob {
            id: job.id.to_string(),
            task: label(job.task()),
            state: Some(job.place.as_str()),
            job_state: Some(self.standing(job).state()),
        }
    }

    fn related(&self, job: CompactId) -> RelatedJob {
        let id = job.expand();
        match self.locate(&id) {
            Ok(found) => self.describe_related(&found),
            Err(_) => RelatedJob { id: id.to_string(), ..RelatedJob::default() },
        }
    }

    /// Searches for the jobs that name `job`, because no index lists them.
    fn dependents(&self, job: &JobId) -> DependentSearch {
        let layout = &self.layout;
        let workers = self.all_children(&layout.assign()).unwrap_or_default().into_iter();
        let parents = [(Place::Waiting, layout.jobs(), String::new())]
            .into_iter()
            .chain(
                workers.map(|(worker, _)| (Place::Assigned, layout.assignments(&worker), worker)),
            )
            .chain([(Place::Dead, layout.dead(), String::new())]);

        let mut found = Vec::new();
        let mut has_more = false;
        let wanted = CompactId::of(job);
        for (state, parent, worker) in parents {
            let mut after = None::<String>;
            let mut examined = 0;
            while examined < MAX_EXAMINED {
                let batch = self.tree.children(&parent, after.as_deref(), true, BATCH);
                let batch = batch.unwrap_or_default();
                let Some((last, _)) = batch.last() else { break };
                after = Some(last.clone());
                examined += batch.len();
                for (name, znode) in batch {
                    let znode = znode.filter(|znode| Links::may_be_in(&znode.data));
                    let (Some(znode), Some(id)) = (znode, JobId::parse(&name)) else { continue };
                    let other = FoundJob::new(id, state, worker.clone(), znode.data, znode.stat);
                    if wanted.is_some_and(|wanted| other.dependencies().contains(&wanted)) {
                        if found.len() == MAX_SHOWN {
                            return DependentSearch { found, has_more: true };
                        }
                        found.push(self.describe_related(&other));
                    }
                }
            }
            has_more |= examined >= MAX_EXAMINED;
        }
        DependentSearch { found, has_more }
    }
}

impl FoundJob {
    /// Returns the payload with a description in place of each `null` that stands for an input,
    /// and its size.
    pub(in crate::jobs::inspect) fn shown_payload(&self) -> Option<(Bytes, usize)> {
        let payload = &self.payload.as_ref()?.0;
        let placeholders = self.head.options.links.placeholders();
        if placeholders.is_empty() {
            return self.payload.clone();
        }
        let mut shown = Vec::new();
        let mut copied = 0;
        for (at, input) in placeholders {
            let Some(before) = payload.get(copied..*at) else { break };
            shown.extend_from_slice(before);
            shown.extend_from_slice(format!("\"<output of {}>\"", input.expand()).as_bytes());
            copied = at + "null".len();
        }
        shown.extend_from_slice(payload.get(copied..).unwrap_or_default());
        let bytes = shown.len();
        Some((shown.into(), bytes))
    }
}
