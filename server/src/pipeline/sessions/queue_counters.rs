//! Widens the sequence counters of task queues before they run out.
//!
//! A server of an earlier release cannot apply the entry that does this. The leader therefore waits
//! until every member has announced [`Capability::WideCounters`].

use pinfold_replication::{Consensus, NodeId};
use pinfold_state::{Body, Entry};

use crate::message::Capability;
use crate::pipeline::Pipeline;

/// The maximum number of queues that one check visits.
const QUEUES_PER_CHECK: usize = 256;
/// The number of blocked checks between two warnings.
const CHECKS_PER_WARNING: u64 = 60;

/// The leader's progress through the queues.
#[derive(Debug, Default)]
pub(super) struct QueueCounters {
    /// The root of the last queue that was visited, or empty to start with the first one.
    position: String,
    blocked_checks: u64,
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
        let due: Vec<_> = roots.iter().flat_map(|root| state.counters_to_widen(root)).collect();
        let Some(first) = due.first() else { return };
        let members = self.consensus.membership();
        let ids = members.voters.iter().chain(&members.voters_outgoing).chain(&members.learners);
        let is_unknown = |id: &&NodeId| {
            **id != self.shared.id && !self.members.supports(**id, Capability::WideCounters)
        };
        let servers: Vec<_> = ids.filter(is_unknown).collect();
        if !servers.is_empty() {
            counters.blocked_checks += 1;
            if counters.blocked_checks.is_multiple_of(CHECKS_PER_WARNING) {
                tracing::warn!(
                    path = first,
                    ?servers,
                    "a task queue is running out of numbers; start or upgrade these servers"
                );
            }
            return;
        }
        for path in due {
            tracing::info!(path, "widening the sequence counter of a task queue");
            self.proposals.push(&Entry::internal(time_ms, 0, Body::WidenCounter(path)));
        }
    }
}
