//! The optional features that a server announces to its peers.
//!
//! A server lists its capabilities by name when it accepts a link, and the peer ignores the names
//! that it does not know. To add a frame or a log entry that the last release would reject, add a
//! capability, and use the feature only with peers that have announced it. Names never change.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::environment::Environment;

/// A feature that some releases lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Capability {
    /// The server accepts [`Frame::ConfiguredMembers`](super::Frame::ConfiguredMembers).
    ConfiguredMembers,
    /// The server accepts [`Frame::ConnectedSessions`](super::Frame::ConnectedSessions).
    ConnectedSessions,
    /// The server accepts [`Frame::SessionClients`](super::Frame::SessionClients).
    SessionNames,
    /// The server can apply [`Body::WidenCounter`](pinfold_state::Body::WidenCounter).
    WideCounters,
    /// The server can apply a create that [inherits its ACL](pinfold_state::Body::inherits_acl).
    InheritedAcls,
    /// The server can apply [`Body::AdvanceZxid`](pinfold_state::Body::AdvanceZxid).
    AdvancedZxids,
}

const NAMES: [(Capability, &str); 6] = [
    (Capability::InheritedAcls, "inherited-acls"),
    (Capability::AdvancedZxids, "advanced-zxids"),
    // Read by 0.1.10: the other four names. This release uses these features with every peer.
    (Capability::ConfiguredMembers, "configured-members"),
    (Capability::ConnectedSessions, "connected-sessions"),
    (Capability::SessionNames, "session-names"),
    (Capability::WideCounters, "wide-counters"),
];

/// The capabilities of one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Capabilities(BTreeSet<Capability>);

impl Capabilities {
    /// Returns the capabilities of this release.
    pub(crate) fn all() -> Capabilities {
        Capabilities(NAMES.iter().map(|(capability, _)| *capability).collect())
    }

    /// Returns the capabilities of a server that runs in `environment`.
    pub(crate) fn of(environment: &Environment) -> Capabilities {
        let mut own = Capabilities::all();
        if environment.has_previous_formats() {
            own.0.remove(&Capability::InheritedAcls);
            own.0.remove(&Capability::AdvancedZxids);
        }
        own
    }

    pub(crate) fn has(&self, capability: Capability) -> bool {
        self.0.contains(&capability)
    }

    /// Returns the names, separated by commas.
    pub(crate) fn encode(&self) -> Bytes {
        let present = NAMES.iter().filter(|(capability, _)| self.has(*capability));
        present.map(|(_, name)| *name).collect::<Vec<_>>().join(",").into()
    }

    /// Decodes a list of names, and skips those of later releases.
    pub(crate) fn decode(list: &[u8]) -> Capabilities {
        let find = |name: &[u8]| NAMES.iter().find(|(_, known)| known.as_bytes() == name);
        let known = list.split(|byte| *byte == b',').filter_map(find);
        Capabilities(known.map(|(capability, _)| *capability).collect())
    }
}
