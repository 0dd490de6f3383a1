//! Publishes the real voters for monitoring, and logs why the ensemble is down or incomplete.

use pinfold_replication::{Consensus, NodeId, internal};
use pinfold_system::internal::lock;
use tokio::time::Instant;

use crate::pipeline::Pipeline;
use crate::shared::{MemberLag, Quorum};

/// A condition that keeps the ensemble down or incomplete until an operator acts.
enum QuorumProblem {
    /// The data belongs to an ensemble, but the configuration lists no other server.
    UnlistedPeers,
    /// The server with this ID is waiting for a majority to receive its data.
    Forming(NodeId),
    NoLeader,
    /// These configured voters do not vote.
    MissingVoters(Vec<NodeId>),
    /// These members are connected, but do not keep up with this leader.
    Lagging(Vec<NodeId>),
}

impl Pipeline {
    /// Makes the consensus layer's view of the voters available to the admin endpoints.
    pub(super) fn publish_quorum(&self) {
        let voters = self.consensus.membership().voters;
        let recovering = voters.iter().copied().filter(|id| self.consensus.is_recovering(*id));
        let recovering = recovering.collect();
        let missing = self.missing_voters(&voters).len();
        let now = Instant::now();
        let lag =
            |(server, time)| Some(MemberLag { server, time, records: self.consensus.lag(server)? });
        let lags = self.followers.lags(now).filter_map(lag).collect();
        let lagging = self.followers.lagging(now);
        *lock(&self.shared.quorum) = Quorum { voters, recovering, lagging, missing, lags };
    }

    /// Records how far the other members have synced this leader's log.
    pub(super) fn review_followers(&mut self, now: Instant) {
        let members = self.consensus.membership();
        let status = self.consensus.status();
        let others = members.voters.iter().chain(&members.learners);
        let others = others.filter(|id| **id != self.consensus.id());
        let synced = |id: &NodeId| Some((*id, status.last_index - self.consensus.lag(*id)?));
        // If the disks of most followers hang, they keep responding and nothing is committed.
        let expected = status.commit.max(internal::synced_index(&self.consensus));
        self.followers.update(&others.filter_map(synced).collect(), expected, now);
    }

    /// Returns the voters in this server's configuration file that are not among `voters`.
    fn missing_voters(&self, voters: &[NodeId]) -> Vec<NodeId> {
        let config = &self.shared.config;
        if !config.ensemble.has_peers() || self.members.is_file_rewritten() {
            return Vec::new();
        }
        let mut listed = config.ensemble.founders().voters;
        listed.retain(|id| !voters.contains(id));
        listed
    }

    /// Logs a warning at regular intervals for as long as the ensemble needs an operator.
    pub(super) fn warn_on_quorum_problem(&mut self, now: Instant) {
        let problem = self.quorum_problem();
        if self.quorum_warning.is_due(problem.is_some(), now)
            && let Some(problem) = problem
        {
            tracing::warn!("{}", self.describe_problem(problem));
        }
    }

    /// Returns the most serious problem with the voters.
    fn quorum_problem(&self) -> Option<QuorumProblem> {
        let own = self.consensus.id();
        let config = &self.shared.config;
        let membership = self.consensus.membership();
        let is_leaderless = self.consensus.status().leader.is_none();
        if !config.ensemble.has_peers() && is_leaderless && !membership.is_single(own) {
            return Some(QuorumProblem::UnlistedPeers);
        }
        if !config.is_distributed() {
            return None;
        }

        let is_active = |id: &NodeId| {
            if *id == own {
                !self.consensus.is_abstaining()
            } else {
                lock(&self.shared.reachable).contains(id)
            }
        };
        if let Some(id) = self.formation.waiting_at().filter(is_active) {
            return Some(QuorumProblem::Forming(id));
        }
        if is_leaderless {
            return Some(QuorumProblem::NoLeader);
        }

        let missing = self.missing_voters(&membership.voters);
        if !missing.is_empty() {
            return Some(QuorumProblem::MissingVoters(missing));
        }
        let mut lagging = self.followers.lagging(Instant::now());
        lagging.retain(is_active);
        (!lagging.is_empty()).then_some(QuorumProblem::Lagging(lagging))
    }

    /// Describes a problem and its remedy.
    fn describe_problem(&self, problem: QuorumProblem) -> String {
        let config = &self.shared.config;
        let voters = self.consensus.membership().voters;
        let directory = config.data_dir.display();
        match problem {
            QuorumProblem::UnlistedPeers => format!(
                "the configuration lists no other server, but the data in {directory} belongs to \
                 an ensemble with the voters {voters:?}; to rejoin it, put its server.N lines back \
                 (zoo.cfg.bak may have them); to run this server alone, stop all servers, run \
                 `pinfold restore {directory} NEW_DIR` and use NEW_DIR as the dataDir, which loses \
                 the writes that this server has not received"
            ),
            QuorumProblem::Forming(id) if id == self.consensus.id() => self.describe_wait(),
            QuorumProblem::Forming(id) => format!(
                "not serving clients until a majority of the configured voters has the data of \
                 server {id}; the log of that server names the missing ones"
            ),
            QuorumProblem::NoLeader => self.describe_lost_majority(&voters),
            QuorumProblem::Lagging(ids) => format!(
                "the servers {ids:?} are connected, but do not keep up with the leader; unless \
                 they are catching up after a restart, check their disks"
            ),
            QuorumProblem::MissingVoters(missing) => {
                let remedy = if config.reconfig_enabled {
                    "add them with `pinfold reconfig --add`, or remove their server.N lines"
                } else {
                    "run every server with the same server.N lines"
                };
                format!(
                    "the ensemble has fewer voters than the configuration lists: its voters are \
                     {voters:?}, and the servers {missing:?} do not vote; {remedy}"
                )
            }
        }
    }

    /// Describes what keeps each configured voter from joining this server.
    fn describe_wait(&self) -> String {
        let own = self.consensus.id();
        let listed = self.shared.config.ensemble.configuration();
        let reachable = lock(&self.shared.reachable).clone();
        let has_same_list = |id| {
            self.members.list_of(id).is_none_or(|list| {
                list.voters().eq(listed.voters()) && list.observers().eq(listed.observers())
            })
        };

        let mut text = "not serving clients until a majority of the configured voters has this \
                        server's data"
            .to_owned();
        for id in listed.voters().filter(|id| *id != own) {
            let state = if self.members.is_foreign(id) {
                "belongs to another ensemble; unless its data is the data to keep, restart it with \
                 a dataDir that contains only myid"
            } else if !reachable.contains(&id) {
                "is unreachable; start it with a dataDir that contains only myid"
            } else if !has_same_list(id) {
                "lists other servers; restart it with the same server.N lines"
            } else {
                "is connected"
            };
            text.push_str(&format!("; server {id} {state}"));
        }
        text
    }

    fn describe_lost_majority(&self, voters: &[NodeId]) -> String {
        let own = self.consensus.id();
        let reachable = lock(&self.shared.reachable).clone();
        let (connected, absent): (Vec<NodeId>, Vec<NodeId>) =
            voters.iter().partition(|id| **id == own || reachable.contains(id));
        let foreign: Vec<_> = absent.iter().filter(|id| self.members.is_foreign(**id)).collect();

        let reason = if !foreign.is_empty() {
            format!(
                "the servers {foreign:?} belong to another ensemble; if they have the data to \
                 keep, restart this server with a dataDir that contains only myid"
            )
        } else if connected.len() * 2 <= voters.len() {
            format!("the voters {absent:?} are unreachable; start them or repair the network")
        } else if self.consensus.is_abstaining() {
            "this server's data was lost or never received, so it cannot vote until a leader has \
             resent the data"
                .to_owned()
        } else {
            format!(
                "the voters {connected:?} are connected, but a server that has lost its data does \
                 not vote"
            )
        };

        format!(
            "the ensemble has no leader: {reason}; if another server is ready, wait until it \
             reaches this one; if a majority of the voters {voters:?} has lost its data for good, \
             stop all servers, run `pinfold restore DATA_DIR NEW_DIR` on the server with the \
             newest data, start it on NEW_DIR, and then start the others with a dataDir that \
             contains only myid; this loses the writes that it had not received"
        )
    }

    /// Warns if a server without peers has data that names other servers.
    pub(super) fn warn_on_former_members(&self) {
        let config = &self.shared.config;
        let directory = config.data_dir.display();
        let membership = self.log.membership();
        if config.is_distributed() || !membership.is_single(self.consensus.id()) {
            return;
        }
        if self.recorded_members().is_stale {
            tracing::warn!(
                "/zookeeper/config lists the servers that this data was copied from, and this \
                 standalone server ignores them; to clear the list, stop the server, run `pinfold \
                 restore {directory} NEW_DIR` and use NEW_DIR as the dataDir"
            );
        } else if !membership.learners.is_empty() {
            tracing::warn!(
                "running standalone, although the servers {:?} have followed this one; to form an \
                 ensemble with them, put the server.N lines back on every server (zoo.cfg.bak may \
                 have them) and restart the servers",
                membership.learners
            );
        }
    }
}
