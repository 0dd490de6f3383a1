//! Checks the cancellation of workflows.
//!
//! - Once the call has returned, no part is left or is created that it should have stopped.
//! - It cancels no job of another caller: neither one that a handler has only found by its key, nor
//!   one that is detached.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{Handling, Job, JobChecks, forward_of};

/// The start of the reason with which a workflow is cancelled. Its root follows.
const REASON: &str = "workflow of ";

#[derive(Default)]
pub(super) struct Workflows {
    /// The outputs that each job has ever returned, even if they were not stored.
    outputs: BTreeMap<String, BTreeSet<String>>,
    /// The jobs that may submit no more parts, each with the zxid at which that call began.
    stopped: BTreeMap<String, i64>,
}

/// A call that cancels a workflow.
pub(crate) struct CancelCall {
    root: String,
    zxid: i64,
}

impl CancelCall {
    pub(crate) fn reason(&self) -> String {
        format!("{REASON}{}", self.root)
    }
}

/// Returns the job whose handler has created the job with this header, unless that is detached.
fn owner_of(head: &Value) -> Option<&str> {
    let (parent, _) = head["id"].as_str()?.split_once('/')?;
    (head["detached"] != true).then_some(parent)
}

impl Job {
    /// Returns `true` if the handler may have parts, and has not been retried since `zxid`.
    fn has_parts_since(&self, zxid: i64) -> bool {
        self.result.is_none()
            && !self.is_deleted()
            && forward_of(&self.head).is_none()
            && self.retried_at <= zxid
    }
}

impl JobChecks {
    /// Returns the jobs that fan out and have started, but have not returned. The newest is first.
    pub(crate) fn fan_outs(&self) -> Vec<String> {
        let is_open = |job: &Job| job.token != 0 && job.has_parts_since(i64::MAX);
        let jobs = self.jobs.iter().rev();
        let jobs = jobs.filter(|(_, job)| job.call.handling == Handling::FanOut && is_open(job));
        jobs.take(3).map(|(name, _)| name.clone()).collect()
    }

    /// Notes that the job `name` is about to take the outcome of `output`.
    pub(crate) fn on_output(&mut self, name: &str, output: String) {
        self.workflows.outputs.entry(name.to_owned()).or_default().insert(output);
    }

    pub(crate) fn begin_cancellation(&self, root: String) -> CancelCall {
        CancelCall { root, zxid: self.zxid }
    }

    /// Checks the effect of a call that has returned.
    pub(crate) fn finish_cancellation(&mut self, call: CancelCall) -> Result<(), String> {
        let CancelCall { root, zxid } = call;
        let mut handlers = vec![root.clone()];
        while let Some(handler) = handlers.pop() {
            if !self.jobs.get(&handler).is_some_and(|job| job.has_parts_since(zxid)) {
                continue;
            }
            for (name, part) in &self.jobs {
                // A part that was cancelled and retried may have lost its receipt in between.
                let is_own = owner_of(&part.head) == Some(&handler) && part.retried_at == 0;
                if is_own && !self.is_named(name) {
                    verify!(
                        !part.is_live(),
                        "{name} continues after the workflow of {root} ended"
                    )?;
                    handlers.push(name.clone());
                }
            }
            self.workflows.stopped.insert(handler, zxid);
        }
        Ok(())
    }

    /// Returns `true` if any job has ever depended on `name`.
    fn is_named(&self, name: &str) -> bool {
        self.jobs.keys().any(|other| self.dependencies_ever(other).any(|input| input == name))
    }

    fn dependencies_ever(&self, name: &str) -> impl Iterator<Item = &String> {
        let inputs = self.jobs.get(name).map(|job| job.call.inputs.iter().chain(&job.call.after));
        inputs.into_iter().flatten().chain(self.workflows.outputs.get(name).into_iter().flatten())
    }

    /// Checks a new job with this header.
    pub(super) fn check_new_part(&self, name: &str, head: &Value) -> Result<(), String> {
        let Some(handler) = owner_of(head) else { return Ok(()) };
        let stopped_at = self.workflows.stopped.get(handler);
        verify!(
            stopped_at.is_none_or(|zxid| self.jobs[handler].retried_at > *zxid),
            "{name} continues after the workflow of {handler} ended, although it is new"
        )
    }

    /// Checks a mark or a dead letter with this `reason`. `head` is the job's header in it.
    pub(super) fn on_cancellation(
        &mut self,
        name: &str,
        reason: &Value,
        head: &Value,
    ) -> Result<(), String> {
        if let Some(job) = self.jobs.get_mut(name) {
            job.was_repeatable |= head["repeatable"] == true;
        }
        let Some(root) = reason.as_str().and_then(|reason| reason.strip_prefix(REASON)) else {
            return Ok(());
        };
        let is_attached = name == root || head["detached"] != true;
        verify!(
            is_attached && self.belongs_to(name, root),
            "{name} was cancelled with {root}, but is the job of another caller"
        )
    }

    /// Returns `true` if `root` leads to `name` through dependencies and its handlers' own parts.
    fn belongs_to(&self, name: &str, root: &str) -> bool {
        let mut seen = BTreeSet::new();
        let mut todo = vec![root];
        while let Some(job) = todo.pop() {
            if seen.insert(job) {
                todo.extend(self.dependencies_ever(job).map(String::as_str));
                let parts = self.jobs.iter().filter(|(_, it)| owner_of(&it.head) == Some(job));
                todo.extend(parts.map(|(part, _)| part.as_str()));
            }
        }
        seen.contains(name)
    }
}
