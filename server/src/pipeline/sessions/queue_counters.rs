//! Widens the sequence counters of task queues before they run out.

use pinfold_state::{Body, Entry};

use crate::pipeline::Pipeline;

/// The maximum number of queues that one check visits.
const QUEUES_PER_CHECK: usize = 256;

/// The leader's progress through the queues.
#[derive(Debug, Default)]
pub(super) struct QueueCounters {
    /// The root of the last queue that was visited, or empty to start with the first one.
    position: String,
}

impl Pipeline {
    /// Visits the next queues, and proposes to widen the counters that are near their end. Only the
    /// leader may call this.
    pub(in crate::pipeline) fn widen_queue_counters(&mut self) {
        let time_ms = self.time_ms();
        let state = self.shared.state();
        let counters = &mut self.sessions.counters;
        let after = std::mem::take(&mut counters.position);
        let roots: Vec<_> = state.queue_candidates_after(&after).take(QUEUES_PER_CHECK).collect();
        if let Some(last) = roots.get(QUEUES_PER_CHECK - 1) {
            counters.position = last.to_string();
        }
        for path in roots.iter().flat_map(|root| state.counters_to_widen(root)) {
            tracing::info!(path, "widening the sequence counter of a task queue");
            self.proposals.push(&Entry::internal(time_ms, 0, Body::WidenCounter(path)));
        }
    }
}
