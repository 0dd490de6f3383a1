//! Tracks the calls with which operators delete jobs, and the queue's list of discarded jobs.

use std::collections::BTreeMap;

use pinfold_recipes::Place;
use serde::Deserialize;
use serde_json::Value;

use super::{Job, JobChecks, SCRAP, Stage, needs_of};

/// A call that deletes jobs.
#[derive(Debug)]
pub(crate) enum Removal {
    Forget(String),
    /// A purge of the jobs of [`SCRAP`] that are in this state.
    Purge(Place),
}

#[derive(Default)]
pub(super) struct Removals {
    /// The calls in progress. A call that has failed stays, because it may still apply.
    open_calls: BTreeMap<u64, Removal>,
    calls: u64,
    /// The first and the last job number of each range in the list of discarded jobs.
    discarded: Vec<[u64; 2]>,
}

impl Removals {
    /// Notes a new header of the znode that has the list of discarded jobs.
    pub(super) fn on_discards(&mut self, head: &Value) {
        self.discarded = Vec::deserialize(&head["discarded"]).unwrap_or_default();
    }

    /// Returns `true` if a call in progress may delete `job` in its current state.
    pub(super) fn selects(&self, name: &str, job: &Job) -> bool {
        self.open_calls.values().any(|removal| match removal {
            Removal::Forget(named) => named == name && (job.is_failed() || job.result.is_some()),
            Removal::Purge(state) => {
                let stage = match state {
                    Place::Waiting => Stage::Waiting,
                    Place::Assigned => Stage::Assigned,
                    Place::Done => Stage::Done,
                    Place::Dead => Stage::Dead,
                };
                job.is_scrap()
                    && if job.is_failed() { stage == Stage::Dead } else { stage == job.stage }
            }
        })
    }

    /// Returns `true` if a client was about to delete `job` without a result, but a retry or the
    /// job's handler came first. The job then stays in the list of discarded jobs.
    pub(super) fn was_nearly_discarded(&self, name: &str, job: &Job) -> bool {
        let number = name.trim_start_matches("t-").parse().unwrap_or(0);
        (job.retried_at > 0 || job.is_scrap())
            && self.discarded.iter().any(|[first, last]| (*first..=*last).contains(&number))
    }
}

impl Job {
    fn is_scrap(&self) -> bool {
        needs_of(&self.head).any(|need| need.strip_suffix("()") == Some(SCRAP))
    }
}

impl JobChecks {
    /// Notes that an operator is about to make a call, and returns its number.
    pub(crate) fn begin_removal(&mut self, removal: Removal) -> u64 {
        self.removals.calls += 1;
        self.removals.open_calls.insert(self.removals.calls, removal);
        self.removals.calls
    }

    /// Notes that the call with this number has succeeded.
    pub(crate) fn finish_removal(&mut self, number: u64) {
        self.removals.open_calls.remove(&number);
    }
}
