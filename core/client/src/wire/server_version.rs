//! Describes the protocol features that each version of Apache ZooKeeper supports.
//!
//! The client must check these before sending a request, because a server closes the connection
//! when it receives an unsupported request.

use pinfold_proto::{CreateMode, OpCode, WatcherType};

use super::create_op;
use crate::{Error, ErrorCode, MultiOp, Request};

/// The protocol features of the connected server. Each variant is named after the first Apache
/// ZooKeeper release that had those features.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ServerVersion {
    /// Supports only one-shot watches, and cannot remove them.
    V3_4,
    /// Adds `create2`, container nodes and the removal of one-shot watches.
    V3_5,
    /// Adds persistent watches, but keeps only one watch per path. Setting a one-shot watch
    /// replaces a persistent watch on the same path.
    V3_6,
    V3_7,
    /// Allows watches of every type on the same path. Pinfold servers are detected as this version.
    V3_9,
}

impl ServerVersion {
    fn release(self) -> &'static str {
        match self {
            ServerVersion::V3_4 => "3.4",
            ServerVersion::V3_5 => "3.5",
            ServerVersion::V3_6 => "3.6",
            ServerVersion::V3_7 => "3.7",
            ServerVersion::V3_9 => "3.9",
        }
    }

    /// Returns the first version that supports `op`.
    fn introduced_in(op: OpCode) -> ServerVersion {
        match op {
            OpCode::Create2
            | OpCode::Reconfig
            | OpCode::CheckWatches
            | OpCode::RemoveWatches
            | OpCode::CreateContainer
            | OpCode::CreateTtl => ServerVersion::V3_5,
            OpCode::MultiRead
            | OpCode::GetEphemerals
            | OpCode::GetAllChildrenNumber
            | OpCode::SetWatches2
            | OpCode::AddWatch => ServerVersion::V3_6,
            OpCode::WhoAmI => ServerVersion::V3_7,
            _ => ServerVersion::V3_4,
        }
    }

    pub(crate) fn supports(self, op: OpCode) -> bool {
        self >= ServerVersion::introduced_in(op)
    }

    /// Returns `true` if the server can keep several types of watch on one path and remove each
    /// type independently.
    pub(crate) fn has_independent_watches(self) -> bool {
        self >= ServerVersion::V3_9
    }

    /// Returns `true` if the server can remove a watch of type `kind`, assuming that the path has
    /// no other watches.
    pub(crate) fn can_remove(self, kind: WatcherType) -> bool {
        match kind {
            WatcherType::Persistent | WatcherType::PersistentRecursive => {
                self.has_independent_watches()
            }
            _ => self.supports(OpCode::RemoveWatches),
        }
    }

    /// Returns the opcode to use for creating a node with the given mode.
    pub(crate) fn create_op(self, mode: CreateMode) -> OpCode {
        match create_op(mode) {
            OpCode::Create2 if !self.supports(OpCode::Create2) => OpCode::Create,
            op => op,
        }
    }

    /// Returns an `UNIMPLEMENTED` error if the server does not support `request` and the client
    /// cannot emulate it.
    pub(crate) fn unsupported_error(self, request: &Request) -> Option<Error> {
        let unsupported = |op: OpCode| {
            (!self.supports(op)).then(|| {
                let release = ServerVersion::introduced_in(op).release();
                let message = format!(
                    "the server is too old for this request, which needs Apache ZooKeeper \
                     {release} or later"
                );
                Error::new(ErrorCode::Unimplemented, message)
            })
        };
        match request {
            Request::Create { mode, .. } => unsupported(self.create_op(*mode)),
            Request::Multi { ops } => ops.iter().enumerate().find_map(|(index, op)| match op {
                MultiOp::Create { mode, .. } => {
                    unsupported(self.create_op(*mode)).map(|error| error.with_op_index(index))
                }
                _ => None,
            }),
            Request::MultiRead { .. } => unsupported(OpCode::MultiRead),
            Request::GetEphemerals { .. } => unsupported(OpCode::GetEphemerals),
            Request::GetAllChildrenNumber { .. } => unsupported(OpCode::GetAllChildrenNumber),
            Request::WhoAmI => unsupported(OpCode::WhoAmI),
            Request::Reconfig(_) => unsupported(OpCode::Reconfig),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Acl;

    fn create(mode: CreateMode) -> MultiOp {
        MultiOp::Create {
            path: "/x".to_owned(),
            data: None,
            mode,
            acl: Acl::open_unsafe(),
            ttl_ms: 0,
        }
    }

    #[test]
    fn operations_map_to_the_version_that_introduced_them() {
        let first = |op| {
            let all = [
                ServerVersion::V3_4,
                ServerVersion::V3_5,
                ServerVersion::V3_6,
                ServerVersion::V3_7,
                ServerVersion::V3_9,
            ];
            all.into_iter().find(|server_version| server_version.supports(op))
        };
        assert_eq!(first(OpCode::Multi), Some(ServerVersion::V3_4));
        assert_eq!(first(OpCode::Create2), Some(ServerVersion::V3_5));
        assert_eq!(first(OpCode::AddWatch), Some(ServerVersion::V3_6));
        assert_eq!(first(OpCode::WhoAmI), Some(ServerVersion::V3_7));
    }

    #[test]
    fn only_requests_without_a_fallback_are_rejected() {
        let ops = vec![create(CreateMode::Ephemeral), create(CreateMode::Container)];
        let error =
            ServerVersion::V3_4.unsupported_error(&Request::Multi { ops: ops.clone() }).unwrap();
        assert!(error.is(ErrorCode::Unimplemented));
        assert_eq!(error.op_index(), Some(1));
        assert!(
            ServerVersion::V3_4
                .unsupported_error(&Request::Multi { ops: ops[..1].to_vec() })
                .is_none()
        );
        assert!(ServerVersion::V3_5.unsupported_error(&Request::Multi { ops }).is_none());
        let error = ServerVersion::V3_6.unsupported_error(&Request::WhoAmI).unwrap();
        assert!(error.message().ends_with("3.7 or later"));
        assert!(ServerVersion::V3_9.unsupported_error(&Request::WhoAmI).is_none());
    }
}
