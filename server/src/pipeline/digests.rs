//! Detects when this server's state diverges from the rest of the ensemble.
//!
//! At regular log indexes, each server sends the digest of its state to its peers. If a majority of
//! the voters agree on a different digest, this server's state is wrong and the server shuts down.
//!
//! A server only shuts down if a majority disagrees with it. A disagreement between just two
//! servers stops neither of them, and a faulty leader cannot stop its followers.

use std::collections::{BTreeMap, VecDeque};

use pinfold_replication::{Consensus, Membership, NodeId};

use crate::error::ServerError;
use crate::message::{Checkpoint, Frame};
use crate::pipeline::Pipeline;

/// The number of recent checkpoints to keep per server. A lagging server needs the older
/// checkpoints to compare its own digests.
const MAX_CHECKPOINTS: usize = 64;

/// A checkpoint at which a majority disagrees with this server.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Divergence {
    own: Checkpoint,
    others: u64,
    servers: Vec<NodeId>,
}

/// The recent checkpoints of this server and its peers.
#[derive(Debug)]
pub(super) struct Digests {
    every: u64,
    own: VecDeque<Checkpoint>,
    peers: BTreeMap<NodeId, VecDeque<Checkpoint>>,
}

impl Digests {
    /// Creates a tracker with a checkpoint after every `every` log records. 0 disables checkpoints.
    pub(super) fn new(every: u64) -> Digests {
        Digests { every, own: VecDeque::new(), peers: BTreeMap::new() }
    }

    /// Returns `true` if a checkpoint is due after the record at `index`.
    pub(super) fn is_due(&self, index: u64) -> bool {
        self.every > 0 && index.is_multiple_of(self.every)
    }

    /// Returns this server's recent checkpoints, to resend to a peer that may have missed them.
    pub(super) fn known(&self) -> impl Iterator<Item = Checkpoint> {
        self.own.iter().copied()
    }

    /// Records a checkpoint of this server and compares it with the peers' checkpoints.
    fn record_own(&mut self, checkpoint: Checkpoint, members: &Membership) -> Verdict {
        remember(&mut self.own, checkpoint);
        self.compare(checkpoint.index, members)
    }

    /// Records a checkpoint from a peer and compares it with this server's checkpoint.
    fn record_peer(
        &mut self,
        from: NodeId,
        checkpoint: Checkpoint,
        members: &Membership,
    ) -> Verdict {
        remember(self.peers.entry(from).or_default(), checkpoint);
        self.compare(checkpoint.index, members)
    }

    /// Discards this server's checkpoints after a snapshot from the leader has replaced the state.
    pub(super) fn reset(&mut self) {
        self.own.clear();
    }

    fn compare(&self, index: u64, members: &Membership) -> Result<(), Divergence> {
        let Some(own) = find(&self.own, index) else { return Ok(()) };
        let mut disagreeing: BTreeMap<u64, Vec<NodeId>> = BTreeMap::new();
        for (id, checkpoints) in &self.peers {
            if let Some(other) = find(checkpoints, index).filter(|other| other.digest != own.digest)
            {
                disagreeing.entry(other.digest).or_default().push(*id);
            }
        }

        for (others, servers) in disagreeing {
            let outvoted = |voters: &[NodeId]| {
                servers.iter().filter(|id| voters.contains(id)).count() > voters.len() / 2
            };
            // During a membership change, it takes a majority of both the old and the new voters.
            let is_joint = !members.voters_outgoing.is_empty();
            if outvoted(&members.voters) && (!is_joint || outvoted(&members.voters_outgoing)) {
                return Err(Divergence { own, others, servers });
            }
            tracing::error!(
                index,
                ?servers,
                "state digests differ ({:016x} here, {others:016x} on these servers) and there is \
                 no majority; compare the data directories with pinfold snapshot diff --at {index}",
                own.digest
            );
        }
        Ok(())
    }
}

impl Pipeline {
    /// Sends this server's checkpoint to its peers. Returns an error if a majority of the voters
    /// have already reported a different digest.
    pub(super) fn compare_own(&mut self, checkpoint: Checkpoint) -> Result<(), ServerError> {
        let own = self.consensus.id();
        let Membership { voters, learners, .. } = self.log.membership();
        for id in voters.iter().chain(learners).filter(|id| **id != own) {
            self.transport.send(*id, Frame::Digest(checkpoint));
        }
        let verdict = self.digests.record_own(checkpoint, self.log.membership());
        self.check(verdict)
    }

    /// Records a checkpoint from a peer. Returns an error if a majority of the voters, including
    /// that peer, agree on a digest that differs from ours.
    pub(super) fn compare_other(
        &mut self,
        from: NodeId,
        checkpoint: Checkpoint,
    ) -> Result<(), ServerError> {
        let verdict = self.digests.record_peer(from, checkpoint, self.log.membership());
        self.check(verdict)
    }

    /// Converts a divergence into the fatal error that stops the server.
    fn check(&self, verdict: Verdict) -> Result<(), ServerError> {
        verdict.map_err(|divergence| ServerError::Diverged {
            index: divergence.own.index,
            own: divergence.own.digest,
            others: divergence.others,
            servers: divergence.servers,
            data_dir: self.shared.config.data_dir.clone(),
        })
    }
}

/// The result of a comparison, which is an error if this server has diverged.
type Verdict = Result<(), Divergence>;

fn find(checkpoints: &VecDeque<Checkpoint>, index: u64) -> Option<Checkpoint> {
    checkpoints.iter().find(|checkpoint| checkpoint.index == index).copied()
}

fn remember(checkpoints: &mut VecDeque<Checkpoint>, new: Checkpoint) {
    // A server that replays its log reports the same checkpoints again.
    checkpoints.retain(|known| known.index != new.index);
    if checkpoints.len() >= MAX_CHECKPOINTS {
        checkpoints.pop_front();
    }
    checkpoints.push_back(new);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(voters: &[NodeId], learners: &[NodeId]) -> Membership {
        Membership { voters: voters.to_vec(), learners: learners.to_vec(), ..Membership::default() }
    }

    fn at(index: u64, digest: u64) -> Checkpoint {
        Checkpoint { index, digest }
    }

    #[test]
    fn only_a_server_contradicted_by_a_majority_stops() {
        let members = members(&[1, 2, 3], &[]);
        // Server 1 has the wrong digest. Check this from both sides and in different orders.
        let mut first = Digests::new(10);
        assert!(first.is_due(20) && !first.is_due(21));
        assert_eq!(first.record_peer(2, at(10, 7), &members), Ok(()));
        assert_eq!(first.record_peer(3, at(10, 7), &members), Ok(()));
        let divergence = first.record_own(at(10, 8), &members).unwrap_err();
        assert_eq!((divergence.others, divergence.servers), (7, vec![2, 3]));
        let mut second = Digests::new(10);
        assert_eq!(second.record_peer(1, at(10, 8), &members), Ok(()));
        assert_eq!(second.record_own(at(10, 7), &members), Ok(()));
        assert_eq!(second.record_peer(3, at(10, 7), &members), Ok(()));
        let mut late = Digests::new(10);
        assert_eq!(late.record_own(at(10, 8), &members), Ok(()));
        assert_eq!(late.record_peer(2, at(10, 7), &members), Ok(()));
        assert!(late.record_peer(3, at(10, 7), &members).is_err());
    }

    #[test]
    fn disagreement_without_a_majority_is_not_fatal() {
        let pair = members(&[1, 2], &[]);
        let mut digests = Digests::new(10);
        assert_eq!(digests.record_own(at(10, 8), &pair), Ok(()));
        assert_eq!(digests.record_peer(2, at(10, 7), &pair), Ok(()));
        // All three servers have different digests.
        let three = members(&[1, 2, 3], &[]);
        assert_eq!(digests.record_peer(3, at(10, 6), &three), Ok(()));
        // Checkpoints at different indexes are not compared.
        assert_eq!(digests.record_peer(3, at(20, 7), &three), Ok(()));
        // A learner's digest does not count toward a majority. However, a learner must stop if a
        // majority of the voters disagree with it.
        let observed = members(&[2, 3], &[1, 4]);
        let mut digests = Digests::new(10);
        assert_eq!(digests.record_peer(4, at(10, 7), &observed), Ok(()));
        assert_eq!(digests.record_peer(2, at(10, 7), &observed), Ok(()));
        assert_eq!(digests.record_own(at(10, 8), &observed), Ok(()));
        assert!(digests.record_peer(3, at(10, 7), &observed).is_err());
    }

    #[test]
    fn joint_membership_requires_both_majorities() {
        let voters_outgoing = vec![1, 4, 5];
        let joint = Membership { voters_outgoing, ..members(&[1, 2, 3], &[]) };
        let mut digests = Digests::new(10);
        assert_eq!(digests.record_own(at(10, 8), &joint), Ok(()));
        assert_eq!(digests.record_peer(2, at(10, 7), &joint), Ok(()));
        assert_eq!(digests.record_peer(3, at(10, 7), &joint), Ok(()));
        assert_eq!(digests.record_peer(4, at(10, 7), &joint), Ok(()));
        assert!(digests.record_peer(5, at(10, 7), &joint).is_err());
    }

    #[test]
    fn installing_a_snapshot_discards_own_checkpoints() {
        let members = members(&[1, 2, 3], &[]);
        let mut digests = Digests::new(10);
        assert_eq!(digests.record_own(at(10, 8), &members), Ok(()));
        digests.reset();
        assert_eq!(digests.record_peer(2, at(10, 7), &members), Ok(()));
        assert_eq!(digests.record_peer(3, at(10, 7), &members), Ok(()));
        for index in 11..200 {
            assert_eq!(digests.record_own(at(index, 1), &members), Ok(()));
        }
        assert_eq!(digests.own.len(), MAX_CHECKPOINTS);
    }
}
