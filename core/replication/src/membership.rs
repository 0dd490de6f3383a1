//! The members of a Raft group and changes to them.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::NodeId;

/// The members of a Raft group at a given log index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// The servers that vote in elections and count towards a majority.
    pub voters: Vec<NodeId>,
    /// The servers that replicate the log but do not vote.
    pub learners: Vec<NodeId>,
    /// The voters of the old configuration during a joint consensus change. Until the change ends,
    /// every decision also needs a majority of these servers.
    pub voters_outgoing: Vec<NodeId>,
    /// The voters that become learners when the current joint change ends.
    pub learners_next: Vec<NodeId>,
    /// Whether the leader ends the current joint change automatically.
    pub auto_leave: bool,
}

impl Membership {
    /// Returns a membership in which `id` is the only voter.
    pub fn single(id: NodeId) -> Self {
        Self { voters: vec![id], ..Self::default() }
    }

    /// Returns `true` if server `id` forms a majority on its own.
    pub fn is_single(&self, id: NodeId) -> bool {
        self.voters == [id] && self.voters_outgoing.is_empty()
    }

    /// Returns `true` if server `id` is a voter or a learner.
    pub fn contains(&self, id: NodeId) -> bool {
        let mut all = self.voters.iter().chain(&self.learners).chain(&self.voters_outgoing);
        all.any(|member| *member == id)
    }

    /// Encodes the membership in the versioned format that Pinfold uses in files and peer messages.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(64);
        out.put_u8(1);
        for list in [&self.voters, &self.learners, &self.voters_outgoing, &self.learners_next] {
            out.put_u32_le(list.len() as u32);
            for id in list {
                out.put_u64_le(*id);
            }
        }
        out.put_u8(u8::from(self.auto_leave));
        out.freeze()
    }

    /// Decodes the output of [`encode`](Self::encode). Returns `None` if `bytes` is not a valid
    /// encoding.
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        if bytes.try_get_u8().ok()? != 1 {
            return None;
        }
        let mut lists: [Vec<NodeId>; 4] = Default::default();
        for list in &mut lists {
            let count = bytes.try_get_u32_le().ok()? as usize;
            if bytes.remaining() < count.checked_mul(8)? {
                return None;
            }
            list.extend((0..count).map(|_| bytes.get_u64_le()));
        }
        let auto_leave = match bytes.try_get_u8().ok()? {
            0 => false,
            1 => true,
            _ => return None,
        };
        if bytes.has_remaining() {
            return None;
        }
        let [voters, learners, voters_outgoing, learners_next] = lists;
        Some(Self { voters, learners, voters_outgoing, learners_next, auto_leave })
    }
}

/// A membership change that is committed as a single log entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembershipChange {
    /// The individual steps of the change.
    ///
    /// A change with more than one step uses joint consensus, and the leader ends the joint phase
    /// automatically.
    pub steps: Vec<MembershipStep>,
    /// Data for the state machine, which applies it at the log index of the membership change.
    ///
    /// The data may be empty. The first build of 0.1.0 wrote membership changes with data, so
    /// existing logs can contain such changes.
    pub data: Bytes,
}

/// A single step of a [`MembershipChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MembershipStep {
    /// Adds a new server as a voter, or promotes a learner.
    AddVoter(NodeId),
    /// Adds a new server as a learner, or demotes a voter.
    AddLearner(NodeId),
    /// Removes a server from the group.
    Remove(NodeId),
}

#[cfg(test)]
mod tests {
    use super::Membership;

    #[test]
    fn membership_round_trips_and_rejects_truncated_input() {
        let full = Membership {
            voters: vec![1, 2, 3],
            learners: vec![9],
            voters_outgoing: vec![1],
            learners_next: vec![2],
            auto_leave: true,
        };
        for membership in [Membership::default(), Membership::single(1), full] {
            let bytes = membership.encode();
            assert_eq!(Membership::decode(&bytes), Some(membership));
            for length in 0..bytes.len() {
                assert_eq!(Membership::decode(&bytes[..length]), None);
            }
        }
        assert_eq!(Membership::decode(&[1, 255, 255, 255, 255]), None);
    }
}
