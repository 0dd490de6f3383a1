//! Changes to the ensemble's membership.
//!
//! A change takes two log entries. The first entry computes the new configuration and validates it
//! with the same checks as ZooKeeper. The change is then pending while the leader brings new
//! servers up to date and updates the membership. The second entry either writes the new
//! configuration to `/zookeeper/config` or cancels the change.

pub(crate) mod new_history;

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use pinfold_proto::error::ErrorCode;
use pinfold_proto::{Configuration, Member, Perms};

use crate::acl;
use crate::codec::{self, CodecError, Reader};
use crate::initial::CONFIG;
use crate::machine::{OpOutcome, Outcome, StateMachine, TreeEventKind, Write};

/// A membership change requested by a client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reconfiguration {
    /// The servers to add, as comma-separated `server.N=...` entries.
    pub joining: Option<String>,
    /// The comma-separated IDs of the servers to remove.
    pub leaving: Option<String>,
    /// The complete new membership, as `server.N=...` entries separated by commas or newlines. If
    /// this is set, `joining` and `leaving` are ignored.
    pub members: Option<String>,
    /// The expected version of the current configuration, or -1 to match any version.
    pub version: i64,
}

impl Reconfiguration {
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        for text in [&self.joining, &self.leaving, &self.members] {
            codec::put_buffer(out, text.as_deref().map(str::as_bytes));
        }
        out.put_i64_le(self.version);
    }

    pub(crate) fn decode(input: &mut Reader<'_>) -> Result<Reconfiguration, CodecError> {
        let joining = text(input)?;
        let leaving = text(input)?;
        let members = text(input)?;
        Ok(Reconfiguration { joining, leaving, members, version: input.i64()? })
    }

    /// Returns the configuration that results from applying this change to `current`, or `None` if
    /// the change is invalid.
    fn apply_to(&self, current: &Configuration) -> Option<Configuration> {
        if let Some(members) = &self.members {
            return Configuration::parse(&members.replace(',', "\n")).ok();
        }
        let mut next = Configuration { members: current.members.clone(), version: 0 };
        let parts = |text: &Option<String>| -> Vec<String> {
            let parts = text.as_deref().unwrap_or_default().split(',').map(str::trim);
            parts.filter(|part| !part.is_empty()).map(str::to_owned).collect()
        };
        for id in parts(&self.leaving) {
            next.members.remove(&id.parse().ok()?);
        }
        for line in parts(&self.joining) {
            let member = Member::line(&line).ok()?;
            member.client.as_ref()?;
            let others = next.members.values().filter(|other| other.id != member.id);
            if others.into_iter().any(|other| other.collides(&member)) {
                return None;
            }
            next.members.insert(member.id, member);
        }
        Some(next)
    }
}

fn text(input: &mut Reader<'_>) -> Result<Option<String>, CodecError> {
    let bytes = input.buffer()?.map(|bytes| String::from_utf8(bytes.to_vec()));
    bytes.transpose().map_err(|_| input.invalid("UTF-8 string"))
}

impl StateMachine {
    /// Returns the configuration stored in `/zookeeper/config`. On a standalone server, it has no
    /// members.
    pub fn configuration(&self) -> Configuration {
        let data = self.tree.get(CONFIG).and_then(|node| node.data.clone());
        let text = data.as_deref().map(String::from_utf8_lossy).unwrap_or_default();
        // Clients cannot write to this znode, so it always holds a valid configuration.
        Configuration::parse(&text).unwrap_or_default()
    }

    /// Returns the target configuration of the pending membership change, if there is one. Its
    /// version is the zxid of the entry that requested the change.
    pub fn pending_configuration(&self) -> Option<&Configuration> {
        self.pending.as_ref()
    }

    /// Returns `true` if a membership change wrote `/zookeeper/config`, and `false` if the znode is
    /// empty or holds the initial configuration.
    pub fn is_reconfigured(&self) -> bool {
        let version = self.configuration().version;
        version > 0 && self.tree.get(CONFIG).is_some_and(|node| node.mzxid == version)
    }

    /// Stores the initial configuration of a new ensemble. Has no effect if a configuration already
    /// exists.
    pub(crate) fn bootstrap(&mut self, initial_config: &str) -> Outcome {
        let is_new = self
            .tree
            .get(CONFIG)
            .is_some_and(|node| node.data.as_ref().is_none_or(|data| data.is_empty()));
        if is_new {
            self.tree.update(CONFIG, |node| node.data = Some(Arc::from(initial_config.as_bytes())));
        }
        Outcome::Founded
    }

    /// Validates a membership change and marks it as pending.
    ///
    /// The checks run in the same order as in ZooKeeper, except that an unauthorized caller is
    /// rejected before any part of the change is attempted.
    pub(crate) fn reconfigure(
        &mut self,
        write: &Write<'_>,
        request: &Reconfiguration,
    ) -> Result<Outcome, ErrorCode> {
        if self.sessions.get(write.session_id).is_none() {
            return Err(ErrorCode::SessionExpired);
        }
        let current = self.configuration();
        if current.members.is_empty() {
            return Err(ErrorCode::Unimplemented);
        }
        if self.pending.is_some() {
            return Err(ErrorCode::ReconfigInProgress);
        }
        if request.version != -1 && request.version != current.version {
            return Err(ErrorCode::BadVersion);
        }
        let mut next = request.apply_to(&current).ok_or(ErrorCode::BadArguments)?;
        next.version = write.zxid;
        if next.voters().next().is_none() {
            return Err(ErrorCode::BadArguments);
        }
        let node = self.tree.get(CONFIG).ok_or(ErrorCode::NoNode)?;
        if !acl::allows(&node.acl, Perms::WRITE, write.auth) {
            return Err(ErrorCode::NoAuth);
        }
        self.pending = Some(next);
        Ok(Outcome::Pending)
    }

    /// Puts the pending membership change into effect.
    pub(crate) fn activate(&mut self, write: &mut Write<'_>, request_zxid: i64) -> Outcome {
        let Some(mut next) = self.pending.take_if(|next| next.version == request_zxid) else {
            return Outcome::Failed(ErrorCode::RuntimeInconsistency);
        };
        next.version = write.zxid;
        let text = next.to_string();
        let zxid = write.zxid;
        let time_ms = write.time_ms;
        self.tree.update(CONFIG, |node| {
            node.data = Some(Arc::from(text.as_bytes()));
            node.mzxid = zxid;
            node.mtime_ms = time_ms;
            // ZooKeeper reports version -1 for this znode after a reconfiguration.
            node.version = -1;
        });
        let Some(node) = self.tree.get(CONFIG) else {
            return Outcome::Failed(ErrorCode::NoNode);
        };
        let stat = node.stat();
        let list = node.acl.clone();
        write.event(TreeEventKind::DataChanged, &CONFIG.into(), &list);
        Outcome::Done(OpOutcome::Configured { text: Bytes::from(text), stat })
    }

    /// Cancels the pending membership change.
    pub(crate) fn abandon(&mut self, request_zxid: i64, error: ErrorCode) -> Outcome {
        match self.pending.take_if(|next| next.version == request_zxid) {
            Some(_) => Outcome::Failed(error),
            None => Outcome::Failed(ErrorCode::RuntimeInconsistency),
        }
    }
}
