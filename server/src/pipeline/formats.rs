//! Keeps the entries that a member may be unable to apply out of the log.
//!
//! A server stops at a committed entry that it cannot decode. The server that receives a request
//! therefore uses a new kind of entry only once every member has announced its capability.

use std::collections::BTreeSet;

use pinfold_proto::ErrorCode;
use pinfold_replication::{Consensus, Membership, NodeId};
use pinfold_state::{Body, Draft, Entry};
use pinfold_system::internal::lock;

use crate::environment::Fault;
use crate::message::{Capabilities, Capability};
use crate::pipeline::Pipeline;

impl Pipeline {
    /// Returns a client's write in a form that every member can apply.
    pub(super) fn fit_to_members(&self, draft: Draft) -> Draft {
        if *draft.body() == Body::AdvanceZxid && !self.may_use(Capability::AdvancedZxids) {
            let body = Body::Void(ErrorCode::Unimplemented);
            return Entry { body, ..draft.into_entry() }.into();
        }
        // After the first such entry, a member that is down must not make new znodes open again.
        if draft.body().inherits_acl()
            && !self.shared.state().has_inherited_acls()
            && !self.may_use(Capability::InheritedAcls)
        {
            let mut entry = draft.into_entry();
            entry.body.forgo_inheritance();
            return entry.into();
        }
        draft
    }

    /// Returns `true` if every server that receives the log has announced `capability`. Otherwise,
    /// logs the servers that have not.
    fn may_use(&self, capability: Capability) -> bool {
        let environment = &self.shared.environment;
        let has_announced = |id: NodeId| {
            if id == self.consensus.id() {
                return Capabilities::of(environment).has(capability);
            }
            self.members.supports(id, capability)
                || environment.is_planted(Fault::UnannouncedFormat)
        };
        let mut servers = self.log_receivers();
        servers.retain(|id| !has_announced(*id));
        let log = &self.shared.statistics.rejection_log;
        if !servers.is_empty() && log.allows(&format!("{capability:?}")) {
            tracing::warn!(
                ?capability,
                ?servers,
                "a client has asked for a feature that these servers have not announced; start or \
                 upgrade them"
            );
        }
        servers.is_empty()
    }

    /// Returns the members, and the connected servers, which the leader adds as learners.
    fn log_receivers(&self) -> BTreeSet<NodeId> {
        let Membership { voters, voters_outgoing, learners, .. } = self.consensus.membership();
        let mut servers = lock(&self.shared.reachable).clone();
        servers.extend(voters.iter().chain(&voters_outgoing).chain(&learners));
        servers.insert(self.consensus.id());
        servers
    }
}
