//! Applies the workers' definitions to the jobs that inherit from them.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::jobs::master::backlog::{LaneId, Ready};
use crate::jobs::master::limiter::Limiter;
use crate::jobs::master::workers::{WorkerState, Workers};
use crate::jobs::record::key_limit::KeyLimit;

/// The limit that the jobs of each task inherit. It closes whole lanes, so a change of the workers
/// makes the master read no waiting job again.
#[derive(Debug, Default)]
pub(super) struct DefinedLimits(BTreeMap<String, Arc<KeyLimit>>);

impl DefinedLimits {
    pub(super) fn new(workers: &Workers) -> DefinedLimits {
        let limits = workers.defined_limits().into_iter();
        DefinedLimits(limits.map(|(task, limit)| (task, Arc::new(limit))).collect())
    }

    /// Returns the limit that the jobs of `lane` inherit, if any.
    pub(super) fn of(&self, lane: &LaneId) -> Option<&Arc<KeyLimit>> {
        if lane.inherits_limit { self.0.get(lane.needs.task()) } else { None }
    }

    /// Returns `true` unless the jobs of `lane` inherit a limit that has been reached.
    pub(super) fn has_room(&self, lane: &LaneId, limiter: &Limiter) -> bool {
        self.of(lane).is_none_or(|limit| limiter.room(limit) > 0)
    }
}

impl Ready {
    /// Gives the job the `limit` of its lane, and the other options of its task on `worker`.
    pub(super) fn inherit(
        &mut self,
        limit: Option<&Arc<KeyLimit>>,
        worker: &WorkerState,
        max_payload: usize,
    ) {
        if let Some(limit) = limit {
            self.head.options.key_limit = Some(Arc::clone(limit));
            self.limit = Some(Arc::clone(limit));
            self.has_inherited = true;
        }
        let Some(definition) = worker.definition_for(&self.head) else { return };
        self.has_inherited = true;
        let max_links = max_payload.saturating_sub(self.payload.len());
        if !definition.apply(&mut self.head.options, max_links) {
            tracing::warn!(
                task = %self.job,
                "the job's payload and inputs leave no room for the on_failure of its task; \
                 skipping it"
            );
        }
    }
}
