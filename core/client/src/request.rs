//! Request and response types, and the validation of requests before they are sent.

use bytes::{Bytes, BytesMut};
use pinfold_proto::records::{ClientInfo, ReconfigRequest};
use pinfold_proto::{Acl, AddWatchMode, CreateMode, ErrorCode, Stat, WatcherType, jute, path};

use crate::Error;
use crate::shared::default_acl::on_the_wire;
use crate::watches::WatchKind;

/// The maximum TTL in milliseconds. ZooKeeper stores the TTL in 40 bits.
const MAX_TTL_MS: i64 = (1 << 40) - 1;
/// The size of the header of each operation in a multi, in bytes.
const OP_HEADER: usize = 9;

/// A request that can be passed to [`crate::Client::submit`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)] // The fields mirror ZooKeeper's request records.
pub enum Request {
    Create {
        path: String,
        data: Option<Bytes>,
        mode: CreateMode,
        acl: Vec<Acl>,
        /// The TTL in milliseconds. Must be 0 unless `mode` is a TTL mode.
        ttl_ms: i64,
    },
    Delete {
        path: String,
        version: i32,
    },
    Exists {
        path: String,
        watch: bool,
    },
    GetData {
        path: String,
        watch: bool,
    },
    SetData {
        path: String,
        data: Option<Bytes>,
        version: i32,
    },
    GetChildren {
        path: String,
        watch: bool,
    },
    GetAcl {
        path: String,
    },
    SetAcl {
        path: String,
        acl: Vec<Acl>,
        version: i32,
    },
    Sync {
        path: String,
    },
    Multi {
        ops: Vec<MultiOp>,
    },
    MultiRead {
        ops: Vec<ReadOp>,
    },
    /// Lists the session's ephemeral nodes whose paths start with `prefix`.
    GetEphemerals {
        prefix: String,
    },
    GetAllChildrenNumber {
        path: String,
    },
    WhoAmI,
    /// Changes the membership of the ensemble.
    Reconfig(ReconfigRequest),
    AddAuth {
        scheme: String,
        auth: Bytes,
    },
    AddWatch {
        path: String,
        mode: AddWatchMode,
    },
    /// Removes the watch that was set by the request with the given ticket.
    RemoveWatches {
        ticket: u64,
    },
    /// Removes all watches of type `kind` from a node.
    RemoveAllWatches {
        path: String,
        kind: WatcherType,
    },
    /// Checks whether the server has a watch of type `kind` on a node.
    CheckWatches {
        path: String,
        kind: WatcherType,
    },
    Close,
}

/// An operation in a [`crate::Client::multi`] transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)] // The fields mirror ZooKeeper's request records.
pub enum MultiOp {
    Create { path: String, data: Option<Bytes>, mode: CreateMode, acl: Vec<Acl>, ttl_ms: i64 },
    Delete { path: String, version: i32 },
    SetData { path: String, data: Option<Bytes>, version: i32 },
    Check { path: String, version: i32 },
}

impl MultiOp {
    /// Returns an operation that creates a node, like [`crate::Client::create`].
    pub fn create(
        path: impl Into<String>,
        data: impl Into<Bytes>,
        mode: CreateMode,
        acl: &[Acl],
    ) -> MultiOp {
        MultiOp::Create {
            path: path.into(),
            data: Some(data.into()),
            mode,
            acl: acl.to_vec(),
            ttl_ms: 0,
        }
    }

    /// Returns an operation that deletes a node. Pass -1 as `version` to match any version.
    pub fn delete(path: impl Into<String>, version: i32) -> MultiOp {
        MultiOp::Delete { path: path.into(), version }
    }

    /// Returns an operation that sets a node's data. Pass -1 as `version` to match any version.
    pub fn set(path: impl Into<String>, data: impl Into<Bytes>, version: i32) -> MultiOp {
        MultiOp::SetData { path: path.into(), data: Some(data.into()), version }
    }

    /// Returns an operation that fails the transaction unless the node exists and has the given
    /// version. Pass -1 to match any version.
    pub fn check(path: impl Into<String>, version: i32) -> MultiOp {
        MultiOp::Check { path: path.into(), version }
    }

    /// Returns the path that this operation applies to.
    pub fn path(&self) -> &str {
        match self {
            MultiOp::Create { path, .. }
            | MultiOp::Delete { path, .. }
            | MultiOp::SetData { path, .. }
            | MultiOp::Check { path, .. } => path,
        }
    }

    pub(crate) fn into_path(self) -> String {
        match self {
            MultiOp::Create { path, .. }
            | MultiOp::Delete { path, .. }
            | MultiOp::SetData { path, .. }
            | MultiOp::Check { path, .. } => path,
        }
    }
}

/// An operation in a [`crate::Client::multi_read`] request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)] // The fields mirror ZooKeeper's request records.
pub enum ReadOp {
    GetData { path: String },
    GetChildren { path: String },
}

impl ReadOp {
    /// Returns an operation that reads a node's data.
    pub fn get(path: impl Into<String>) -> ReadOp {
        ReadOp::GetData { path: path.into() }
    }

    /// Returns an operation that lists a node's children.
    pub fn get_children(path: impl Into<String>) -> ReadOp {
        ReadOp::GetChildren { path: path.into() }
    }

    /// Returns the path that this operation reads.
    pub fn path(&self) -> &str {
        match self {
            ReadOp::GetData { path } | ReadOp::GetChildren { path } => path,
        }
    }
}

/// A successful response to a [`Request`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)] // The fields mirror ZooKeeper's response records.
pub enum Response {
    Created {
        path: String,
        stat: Stat,
    },
    Deleted,
    /// The node's metadata, or `None` if the node does not exist.
    Exists(Option<Stat>),
    Data {
        data: Option<Bytes>,
        stat: Stat,
    },
    Stat(Stat),
    Children {
        names: Vec<String>,
        stat: Stat,
    },
    Acl {
        acl: Vec<Acl>,
        stat: Stat,
    },
    Synced,
    Multi(Vec<MultiResult>),
    /// The result of each read. The reads succeed or fail independently.
    MultiRead(Vec<Result<ReadResult, Error>>),
    /// The paths of the matching ephemeral nodes, in sorted order.
    Ephemerals(Vec<String>),
    /// The number of descendants of a node.
    Count(i32),
    /// The identities that the server has authenticated for the connection.
    Identities(Vec<ClientInfo>),
    /// The response to a request that returns no value.
    Done,
}

/// The result of a [`MultiOp`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)] // The fields mirror ZooKeeper's response records.
pub enum MultiResult {
    Created { path: String, stat: Stat },
    Deleted,
    Stat(Stat),
    Checked,
}

/// The result of a [`ReadOp`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)] // The fields mirror ZooKeeper's response records.
pub enum ReadResult {
    Data { data: Option<Bytes>, stat: Stat },
    Children { names: Vec<String> },
}

impl Request {
    /// Returns the path that this request applies to, or `None` if it does not have a single path.
    pub fn path(&self) -> Option<&str> {
        match self {
            Request::Create { path, .. }
            | Request::Delete { path, .. }
            | Request::Exists { path, .. }
            | Request::GetData { path, .. }
            | Request::SetData { path, .. }
            | Request::GetChildren { path, .. }
            | Request::GetAcl { path }
            | Request::SetAcl { path, .. }
            | Request::Sync { path }
            | Request::GetEphemerals { prefix: path }
            | Request::GetAllChildrenNumber { path }
            | Request::RemoveAllWatches { path, .. }
            | Request::CheckWatches { path, .. }
            | Request::AddWatch { path, .. } => Some(path),
            Request::Multi { .. }
            | Request::MultiRead { .. }
            | Request::WhoAmI
            | Request::Reconfig(_)
            | Request::AddAuth { .. }
            | Request::RemoveWatches { .. }
            | Request::Close => None,
        }
    }

    /// Consumes the request and returns its path, if any.
    pub(crate) fn into_path(self) -> Option<String> {
        match self {
            Request::Create { path, .. }
            | Request::Delete { path, .. }
            | Request::Exists { path, .. }
            | Request::GetData { path, .. }
            | Request::SetData { path, .. }
            | Request::GetChildren { path, .. }
            | Request::GetAcl { path }
            | Request::SetAcl { path, .. }
            | Request::Sync { path }
            | Request::GetEphemerals { prefix: path }
            | Request::GetAllChildrenNumber { path }
            | Request::RemoveAllWatches { path, .. }
            | Request::CheckWatches { path, .. }
            | Request::AddWatch { path, .. } => Some(path),
            _ => None,
        }
    }

    /// Returns `true` if the request modifies the tree. The outcome of such a request is unknown if
    /// its response is lost.
    pub(crate) fn is_write(&self) -> bool {
        matches!(
            self,
            Request::Create { .. }
                | Request::Delete { .. }
                | Request::SetData { .. }
                | Request::SetAcl { .. }
                | Request::Multi { .. }
                | Request::Reconfig(_)
        )
    }

    /// Returns `true` if the request is safe to send again after a connection loss.
    pub(crate) fn is_read(&self) -> bool {
        match self {
            Request::Exists { .. }
            | Request::GetData { .. }
            | Request::GetChildren { .. }
            | Request::GetAcl { .. }
            | Request::Sync { .. }
            | Request::MultiRead { .. }
            | Request::GetEphemerals { .. }
            | Request::GetAllChildrenNumber { .. }
            | Request::WhoAmI
            | Request::AddWatch { .. }
            | Request::CheckWatches { .. } => true,
            Request::Create { .. }
            | Request::Delete { .. }
            | Request::SetData { .. }
            | Request::SetAcl { .. }
            | Request::Multi { .. }
            | Request::Reconfig(_)
            | Request::AddAuth { .. }
            | Request::RemoveWatches { .. }
            | Request::RemoveAllWatches { .. }
            | Request::Close => false,
        }
    }

    /// Returns a copy of this request that sets no watch, or `None` if it has no `watch` flag.
    pub(crate) fn without_watch(&self) -> Option<Request> {
        let watch = false;
        match self {
            Request::Exists { path, .. } => Some(Request::Exists { path: path.clone(), watch }),
            Request::GetData { path, .. } => Some(Request::GetData { path: path.clone(), watch }),
            Request::GetChildren { path, .. } => {
                Some(Request::GetChildren { path: path.clone(), watch })
            }
            _ => None,
        }
    }

    /// Returns the kind of watch that this request sets, if any.
    pub(crate) fn watch_kind(&self) -> Option<WatchKind> {
        match self {
            Request::Exists { watch: true, .. } | Request::GetData { watch: true, .. } => {
                Some(WatchKind::Data)
            }
            Request::GetChildren { watch: true, .. } => Some(WatchKind::Child),
            Request::AddWatch { mode, .. } => Some(WatchKind::of(*mode)),
            _ => None,
        }
    }

    /// Rejects a request that has an invalid path or TTL, or that is larger than `max` bytes.
    pub(crate) fn check(&self, max: usize, chroot: usize) -> Result<(), Error> {
        match self {
            Request::Create { path, mode, ttl_ms, .. } => check_create(path, *mode, *ttl_ms)?,
            Request::Multi { ops } => {
                let check = |op: &MultiOp| match op {
                    MultiOp::Create { path, mode, ttl_ms, .. } => {
                        check_create(path, *mode, *ttl_ms)
                    }
                    _ => check_path(op.path()),
                };
                check_each(ops.iter().map(check))?;
            }
            Request::MultiRead { ops } => check_each(ops.iter().map(|op| check_path(op.path())))?,
            // A prefix is matched as a string, so it may end with a slash or a partial name.
            Request::GetEphemerals { prefix } => check_prefix(prefix)?,
            _ => {
                if let Some(path) = self.path() {
                    check_path(path)?;
                }
            }
        }
        let size = self.size(chroot);
        if size > max {
            let message = format!(
                "the request is {size} bytes, but the limit is {max}; send less, or raise both \
                 the servers' jute.maxbuffer and the client's max_request"
            );
            let error = Error::new(ErrorCode::BadArguments, message);
            return Err(match self.path() {
                Some(path) => error.with_path(path),
                None => error,
            });
        }
        Ok(())
    }

    /// Returns the size of the encoded request in bytes. `chroot` is the number of bytes that the
    /// chroot adds to each path.
    fn size(&self, chroot: usize) -> usize {
        /// The size of the xid and the opcode.
        const HEADER: usize = 8;
        let body = match self {
            Request::Create { path, data, acl, mode, .. } => {
                let mark = if Acl::is_client_default(acl) { 4 } else { 0 };
                create_size(chroot + path.len(), data, acl, *mode) + mark
            }
            Request::SetData { path, data, .. } => 4 + chroot + path.len() + data_size(data) + 4,
            Request::SetAcl { path, acl, .. } => 4 + chroot + path.len() + acl_size(acl) + 4,
            Request::Multi { ops } => {
                // A header without an operation terminates the list.
                OP_HEADER + ops.iter().map(|op| op.size(chroot)).sum::<usize>()
            }
            Request::MultiRead { ops } => {
                let size = |op: &ReadOp| OP_HEADER + 4 + chroot + op.path().len() + 1;
                OP_HEADER + ops.iter().map(size).sum::<usize>()
            }
            Request::AddAuth { scheme, auth } => 4 + 4 + scheme.len() + 4 + auth.len(),
            Request::Reconfig(change) => {
                let mut record = BytesMut::new();
                jute::write(&mut record, change);
                record.len()
            }
            // The remaining requests contain a path and at most one integer.
            _ => 4 + self.path().map_or(0, |path| chroot + path.len()) + 4,
        };
        HEADER + body
    }
}

impl MultiOp {
    /// Returns the size of the encoded operation and its header, in bytes.
    pub(crate) fn size(&self, chroot: usize) -> usize {
        let path = chroot + self.path().len();
        let body = match self {
            MultiOp::Create { data, acl, mode, .. } => create_size(path, data, acl, *mode),
            MultiOp::SetData { data, .. } => 4 + path + data_size(data) + 4,
            MultiOp::Delete { .. } | MultiOp::Check { .. } => 4 + path + 4,
        };
        OP_HEADER + body
    }
}

fn create_size(path: usize, data: &Option<Bytes>, acl: &[Acl], mode: CreateMode) -> usize {
    let (acl, _) = on_the_wire(acl);
    4 + path + data_size(data) + acl_size(acl) + 4 + if mode.is_ttl() { 8 } else { 0 }
}

fn data_size(data: &Option<Bytes>) -> usize {
    4 + data.as_ref().map_or(0, Bytes::len)
}

pub(crate) fn acl_size(acl: &[Acl]) -> usize {
    let entries = acl.iter().map(|entry| 12 + entry.id.scheme.len() + entry.id.id.len());
    4 + entries.sum::<usize>()
}

fn check_path(text: &str) -> Result<(), Error> {
    path::validate(text).map_err(|error| bad_path(text, &error))
}

/// Returns the first error in `checks`, annotated with the index of the failed operation.
fn check_each(mut checks: impl Iterator<Item = Result<(), Error>>) -> Result<(), Error> {
    let failed = checks.by_ref().enumerate().find_map(|(index, checked)| {
        let failed = checked.err()?;
        Some(failed.with_op_index(index))
    });
    failed.map_or(Ok(()), Err)
}

fn check_create(text: &str, mode: CreateMode, ttl_ms: i64) -> Result<(), Error> {
    let ttl_error = match (mode.is_ttl(), ttl_ms) {
        (false, 0) | (true, 1..=MAX_TTL_MS) => None,
        (false, _) => Some(format!("ttl_ms is {ttl_ms}, but mode {mode:?} does not support a TTL")),
        (true, _) => Some(format!("ttl_ms is {ttl_ms}, but must be between 1 and {MAX_TTL_MS} ms")),
    };
    if let Some(message) = ttl_error {
        return Err(Error::new(ErrorCode::BadArguments, message).with_path(text));
    }
    if mode.is_sequential() { check_prefix(text) } else { check_path(text) }
}

fn check_prefix(text: &str) -> Result<(), Error> {
    path::validate_for_sequence(text).map_err(|error| bad_path(text, &error))
}

fn bad_path(text: &str, error: &path::PathError) -> Error {
    Error::new(ErrorCode::BadArguments, error.to_string()).with_path(text)
}
