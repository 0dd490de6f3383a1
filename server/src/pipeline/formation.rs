//! Turns a single voter with data into the ensemble that its configuration file lists.
//!
//! A restore or an import creates a directory whose server is the only voter, and so does running
//! standalone. If that server's file lists other voters, the server must not acknowledge writes:
//! the others are a majority, and they may form an ensemble without it. It proceeds in three steps.
//!
//! 1. It waits until a majority of the listed voters is connected, and only then elects itself.
//!    Until then its log stays unchanged, so it can still follow a leader if its directory turns
//!    out to be an old copy from before the ensemble grew.
//! 2. It changes the membership to the list in its file, as described in `static_members`. The
//!    other servers first receive the data as learners.
//! 3. Once they are voters, all servers start serving clients and the session timeouts restart.
//!
//! The step is derived from the log and the files, so the procedure resumes after a crash.

use std::time::Duration;

use pinfold_proto::Configuration;
use pinfold_replication::{Consensus, NodeId};
use pinfold_system::internal::lock;
use tokio::time::Instant;

use crate::environment::Fault;
use crate::error::ServerError;
use crate::message::Forward;
use crate::pipeline::Pipeline;

/// How much longer than the leader timeout a single voter listens to its connected peers before it
/// elects itself. If the peers are voters, they send a heartbeat or start an election by then.
const LISTEN_MARGIN: Duration = Duration::from_millis(200);

/// The progress of a single voter towards its configured ensemble.
#[derive(Debug, Default)]
pub(super) struct Formation {
    /// The single voter, for as long as the ensemble must not serve clients.
    waiting_at: Option<NodeId>,
    /// The time since which a majority of the configured voters has been connected.
    majority_since: Option<Instant>,
    /// `true` once this server has completed step 1.
    has_listened: bool,
    /// Entries that learners forwarded too early. A learner only waits once it has received the
    /// single voter's member list.
    deferred: Vec<(NodeId, Forward)>,
}

impl Formation {
    /// Returns the single voter if the ensemble is waiting for more voters.
    pub(super) fn waiting_at(&self) -> Option<NodeId> {
        self.waiting_at
    }

    /// Returns `true` if the ensemble must not serve clients or expire sessions yet.
    pub(super) fn is_waiting(&self) -> bool {
        self.waiting_at.is_some()
    }

    /// Keeps forwarded entries until the ensemble has formed.
    pub(super) fn defer(&mut self, from: NodeId, forward: Forward) {
        self.deferred.push((from, forward));
    }
}

/// The members in the replicated state, and how they relate to the consensus layer's voters.
pub(super) struct RecordedMembers {
    /// The contents of `/zookeeper/config`.
    pub(super) current: Configuration,
    pub(super) pending: Option<Configuration>,
    /// `true` if a membership change wrote `current`, and `false` if it is the initial list.
    pub(super) is_reconfigured: bool,
    /// `true` if `current` names other voters than the only real one. Its addresses must not be
    /// contacted.
    pub(super) is_outdated: bool,
    /// `true` if `current` is outdated and no pending change explains that. An early build of
    /// 0.1.0 left the members of the source in the directories that it restored.
    pub(super) is_stale: bool,
    /// The only voter, unless an operator removed the other voters with `reconfig`.
    pub(super) founder: Option<NodeId>,
}

impl Pipeline {
    /// Returns the members as of the last applied entry.
    pub(super) fn recorded_members(&self) -> RecordedMembers {
        let (current, pending, is_reconfigured) = {
            let state = self.shared.state();
            (state.configuration(), state.pending_configuration().cloned(), state.is_reconfigured())
        };
        let membership = self.log.membership();
        let single = membership.voters.first().copied().filter(|id| membership.is_single(*id));
        let named = only_voter(&current);
        let next = pending.as_ref().and_then(only_voter);
        let is_outdated = single.is_some() && !current.members.is_empty() && named != single;
        let is_stale = is_outdated && next != single;
        let is_deliberate =
            self.shared.config.reconfig_enabled && !is_stale && (next.is_some() || is_reconfigured);
        // The change is only complete once `/zookeeper/config` names the new voters.
        let founder = single.or(named).filter(|_| !is_deliberate);
        RecordedMembers { current, pending, is_reconfigured, is_outdated, is_stale, founder }
    }

    /// Determines whether the ensemble is still waiting for voters, and ends the wait if it is not.
    pub(super) fn review_formation(
        &mut self,
        recorded: &RecordedMembers,
    ) -> Result<(), ServerError> {
        let config = &self.shared.config;
        let lists_other_voters = |id: &NodeId| {
            if *id == self.consensus.id() {
                config.ensemble.founders().voters != [*id]
            } else {
                self.members.list_of(*id).is_some_and(|list| only_voter(list) != Some(*id))
            }
        };
        let is_incomplete = |id: &NodeId| recorded.is_stale || lists_other_voters(id);
        let waits =
            config.is_distributed() && !self.shared.environment.is_planted(Fault::LoneFounder);
        let waiting_at = recorded.founder.filter(|id| waits && is_incomplete(id));
        let before = std::mem::replace(&mut self.formation.waiting_at, waiting_at);
        if before.is_some() && waiting_at.is_none() {
            // Clients could not connect during the wait, so it must not count against them.
            self.review_sessions();
            for (from, forward) in std::mem::take(&mut self.formation.deferred) {
                self.handle_forward(from, forward)?;
            }
        }
        Ok(())
    }

    /// Returns `true` if this server is in step 1 and must not start an election.
    pub(super) fn postpones_election(&self) -> bool {
        let own = self.consensus.id();
        self.formation.waiting_at == Some(own)
            && !self.formation.has_listened
            && self.log.membership().is_single(own)
    }

    /// Completes step 1 once a majority of the configured voters has been connected for long
    /// enough.
    pub(super) fn campaign_after_listening(&mut self, now: Instant) -> Result<(), ServerError> {
        let own = self.consensus.id();
        let voters = self.shared.config.ensemble.founders().voters;
        let reachable = lock(&self.shared.reachable).clone();
        let connected = voters.iter().filter(|id| **id == own || reachable.contains(id));
        let listen_time = self.shared.config.leader_timeout() + LISTEN_MARGIN;
        if connected.count() * 2 <= voters.len() {
            self.formation.majority_since = None;
        } else if now - *self.formation.majority_since.get_or_insert(now) >= listen_time {
            self.formation.has_listened = true;
            self.consensus.campaign()?;
        }
        Ok(())
    }
}

/// Returns the voter of a configuration that has exactly one.
fn only_voter(configuration: &Configuration) -> Option<NodeId> {
    let mut voters = configuration.voters();
    voters.next().filter(|_| voters.next().is_none())
}
