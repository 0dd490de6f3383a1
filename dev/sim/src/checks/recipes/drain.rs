//! Checks the assignments that share a multi, in the `drain` scenario.
//!
//! - In a run without faults, jobs are assigned in the order of their IDs, although the server
//!   rejects some multis.
//! - In such a run, no job runs again once its handler has returned. Neither a slow link nor a stop
//!   may lose a result.
//! - A start record covers only jobs that the worker's application has received. Any other would
//!   lose an attempt in a crash without having run, unless it has been cancelled.

use std::collections::BTreeSet;

use pinfold_state::{StateMachine, TreeEvent, TreeEventKind};

use super::assignments::{AssignmentId, is_marked, read_head};
use super::caches::children;

/// The root of the task queue whose jobs arrive in bursts.
pub(crate) const DRAIN: &str = "/drain";

#[derive(Default)]
pub(crate) struct DrainChecks {
    pub(crate) is_calm: bool,
    submitted: BTreeSet<String>,
    /// The waiting jobs that have never been assigned.
    unassigned: BTreeSet<String>,
    /// The job that the previous event has removed from `unassigned`.
    just_removed: Option<String>,
    received: BTreeSet<AssignmentId>,
    /// The jobs whose handlers have returned a result.
    returned: BTreeSet<String>,
}

impl DrainChecks {
    pub(crate) fn on_received(&mut self, id: AssignmentId) {
        self.received.insert(id);
    }

    pub(crate) fn on_returned(&mut self, job: &str) -> Result<(), String> {
        let is_first = self.returned.insert(job.to_owned());
        verify!(is_first || !self.is_calm, "{job} has run twice, although nothing has failed")
    }

    pub(crate) fn on_change(
        &mut self,
        event: &TreeEvent,
        state: &StateMachine,
    ) -> Result<(), String> {
        use TreeEventKind::{Created, DataChanged, Deleted};
        let Some(rest) = event.path.strip_prefix(DRAIN) else { return Ok(()) };
        match (&rest.split('/').collect::<Vec<_>>()[1..], event.kind) {
            (&["tasks", job], Created) if self.submitted.insert(job.to_owned()) => {
                self.unassigned.insert(job.to_owned());
            }
            (&["tasks", job], Deleted) => self.just_removed = self.unassigned.take(job),
            (&["assign", _, job], Created) => return self.check_order(job),
            (&["assign", _], DataChanged) => return self.check_start_record(&event.path, state),
            _ => {}
        }
        Ok(())
    }

    fn check_order(&self, job: &str) -> Result<(), String> {
        let is_first = self.just_removed.as_deref() == Some(job);
        match self.unassigned.first() {
            Some(oldest) if self.is_calm && is_first && oldest.as_str() < job => {
                Err(format!("{job} was assigned before the older {oldest}"))
            }
            _ => Ok(()),
        }
    }

    fn check_start_record(&self, path: &str, state: &StateMachine) -> Result<(), String> {
        let Some(record) = read_head(state, path) else { return Ok(()) };
        let through = record["through"].as_i64().unwrap_or_default();
        let except = record["except"].as_array().map_or(&[][..], Vec::as_slice);
        for job in children(state, path) {
            let assignment = format!("{path}/{job}");
            if read_head(state, &assignment).is_some_and(|head| is_marked(&head)) {
                continue;
            }
            let token = state.exists(&assignment, &[]).map_or(0, |stat| stat.czxid);
            let is_after_last = record["last"].as_str().is_some_and(|last| last < job.as_str());
            let is_reached = token < through || (token == through && !is_after_last);
            let is_covered = is_reached && !except.iter().any(|other| *other == *job);
            verify!(
                !is_covered || self.received.contains(&(token, job.clone())),
                "the start record {record} covers {job}, which its worker has not received"
            )?;
        }
        Ok(())
    }
}
