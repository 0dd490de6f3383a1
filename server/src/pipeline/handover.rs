//! Leadership transfer and graceful shutdown.
//!
//! A leader transfers leadership when asked to, and before it shuts down. A server that is shutting
//! down also finishes the requests that it has already accepted. Both steps have a deadline, so the
//! server stops even if no other server takes over.

use std::collections::BTreeSet;
use std::time::Duration;

use pinfold_replication::{Consensus, NodeId, Role};
use pinfold_system::internal::lock;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::message::HandoverOutcome;
use crate::pipeline::Pipeline;
use crate::pipeline::propose::Route;

/// The time limit for a leadership transfer or a graceful shutdown.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(3);

/// The progress of a leadership transfer and of a shutdown.
#[derive(Debug, Default)]
pub(super) struct Handover {
    transfer: Option<Transfer>,
    /// The channels on which to report the outcome of the transfer.
    reply_txs: Vec<oneshot::Sender<HandoverOutcome>>,
    shutdown: Option<Shutdown>,
}

/// A leadership transfer in progress.
#[derive(Debug)]
struct Transfer {
    deadline: Instant,
    /// `true` once this server has asked a successor to take over.
    has_started: bool,
    /// The successors that have been tried in the current round.
    tried: BTreeSet<NodeId>,
}

impl Transfer {
    /// Chooses the first of `candidates` that has not been tried in this round, so that one
    /// unresponsive server cannot use up the time limit. Starts a new round once all were tried.
    fn next_successor(&mut self, candidates: &[NodeId]) -> Option<NodeId> {
        if candidates.iter().all(|id| self.tried.contains(id)) {
            self.tried.clear();
        }
        let id = *candidates.iter().find(|id| !self.tried.contains(id))?;
        self.tried.insert(id);
        Some(id)
    }
}

/// A graceful shutdown in progress.
#[derive(Debug)]
struct Shutdown {
    deadline: Instant,
    /// The sequence number of the last local entry that the server must complete before it stops.
    /// This field stays `None` while a leadership transfer is in progress.
    last: Option<u64>,
}

impl Pipeline {
    /// Starts a leadership transfer. The outcome is sent to `reply_tx`, if there is one.
    pub(super) fn begin_handover(&mut self, reply_tx: Option<oneshot::Sender<HandoverOutcome>>) {
        self.handover.reply_txs.extend(reply_tx);
        let deadline = Instant::now() + HANDOVER_TIMEOUT;
        let transfer = Transfer { deadline, has_started: false, tried: BTreeSet::new() };
        self.handover.transfer.get_or_insert(transfer);
    }

    /// Starts a graceful shutdown.
    pub(super) fn begin_shutdown(&mut self) {
        let deadline = Instant::now() + HANDOVER_TIMEOUT;
        if self.consensus.status().role == Role::Leader {
            self.begin_handover(None);
        }
        self.handover.shutdown.get_or_insert(Shutdown { deadline, last: None });
    }

    /// Advances the leadership transfer, if one is in progress.
    pub(super) fn advance_handover(&mut self) {
        let route = self.proposals.route();
        let follows = |leader| matches!(route, Route::Leader { id, .. } if id == leader);
        let Some(transfer) = &mut self.handover.transfer else { return };
        let now = Instant::now();
        let status = self.consensus.status();

        let outcome = match (status.role, status.leader) {
            (Role::Leader, _) if now >= transfer.deadline => HandoverOutcome::NoSuccessor,
            // A transfer is in flight. The consensus layer aborts it if it takes too long.
            (Role::Leader, _) if self.consensus.is_busy() => return,
            (Role::Leader, _) => {
                let mut candidates = self.consensus.successors();
                candidates.retain(|id| lock(&self.shared.reachable).contains(id));
                match transfer.next_successor(&candidates) {
                    Some(id) => {
                        tracing::info!(to = id, "transferring leadership");
                        transfer.has_started = true;
                        self.consensus.transfer_leader(id);
                        return;
                    }
                    None => HandoverOutcome::NoSuccessor,
                }
            }
            (_, leader) if !transfer.has_started => HandoverOutcome::NotLeader(leader),
            // The transfer is only complete once this server can forward writes to the new leader.
            (_, Some(leader)) if follows(leader) => HandoverOutcome::Transferred(leader),
            (_, leader) if now >= transfer.deadline => HandoverOutcome::NotLeader(leader),
            _ => return,
        };

        tracing::info!("leadership transfer finished: {outcome}");
        self.handover.transfer = None;
        for reply_tx in self.handover.reply_txs.drain(..) {
            let _ = reply_tx.send(outcome);
        }
    }

    /// Returns `true` if a shutdown was requested.
    pub(super) fn is_stopping(&self) -> bool {
        self.handover.shutdown.is_some()
    }

    /// Returns `true` if a shutdown was requested and has either completed or timed out.
    pub(super) fn may_stop(&mut self) -> bool {
        if !self.is_stopping() {
            return false;
        }
        let oldest = self.queue.oldest();
        let Some(shutdown) = &mut self.handover.shutdown else { return false };
        if Instant::now() >= shutdown.deadline {
            return true;
        }
        if self.handover.transfer.is_some() || self.log.is_behind() || self.queue.has_arrived() {
            return false;
        }
        // Without a leader the pending requests cannot complete, so do not wait for them.
        if self.consensus.status().leader.is_none() && self.proposals.route() == Route::Closed {
            return true;
        }

        // Entries that arrive from now on are not awaited. Otherwise, clients that keep writing
        // would delay the shutdown until its deadline.
        oldest > *shutdown.last.get_or_insert(self.queue.newest())
    }
}
