//! Records for reading and writing znodes.

use serde::{Deserialize, Serialize};

use super::Buffer;
use crate::acl::Acl;
use crate::stat::Stat;

/// A request to create a znode. It is used by `create`, `create2` and `createContainer`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateRequest {
    /// The path of the new znode. For a sequential znode, the server appends the sequence number.
    pub path: String,
    /// The initial data of the znode.
    pub data: Buffer,
    /// The ACL of the new znode.
    pub acl: Vec<Acl>,
    /// The [`crate::CreateMode`], as its flag value.
    pub flags: i32,
}

/// A request to create a znode with a TTL.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateTtlRequest {
    /// The path of the new znode. For a sequential znode, the server appends the sequence number.
    pub path: String,
    /// The initial data of the znode.
    pub data: Buffer,
    /// The ACL of the new znode.
    pub acl: Vec<Acl>,
    /// The [`crate::CreateMode`], as its flag value.
    pub flags: i32,
    /// The TTL, in milliseconds.
    pub ttl: i64,
}

/// The response to a `create` or `sync` request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateResponse {
    /// The path of the znode, including any sequence number.
    pub path: String,
}

/// The response to a `create2` request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Create2Response {
    /// The path of the new znode, including any sequence number.
    pub path: String,
    /// The stat of the new znode.
    pub stat: Stat,
}

/// A request to delete a znode.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteRequest {
    /// The path of the znode.
    pub path: String,
    /// The expected data version, or -1 to match any version.
    pub version: i32,
}

/// A request to read a znode's stat.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExistsRequest {
    /// The path of the znode.
    pub path: String,
    /// Whether to set a one-shot watch on the znode.
    pub watch: bool,
}

/// The response to an `exists`, `setData` or `setACL` request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatResponse {
    /// The stat of the znode.
    pub stat: Stat,
}

/// A request to read a znode's data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetDataRequest {
    /// The path of the znode.
    pub path: String,
    /// Whether to set a one-shot watch on the znode's data.
    pub watch: bool,
}

/// The response to a [`GetDataRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetDataResponse {
    /// The data stored in the znode.
    pub data: Buffer,
    /// The stat of the znode.
    pub stat: Stat,
}

/// A request to replace a znode's data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetDataRequest {
    /// The path of the znode.
    pub path: String,
    /// The data to store in the znode.
    pub data: Buffer,
    /// The expected data version, or -1 to match any version.
    pub version: i32,
}

/// A request to list a znode's children. It is used by `getChildren` and `getChildren2`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetChildrenRequest {
    /// The path of the parent znode.
    pub path: String,
    /// Whether to set a one-shot watch on the znode's children.
    pub watch: bool,
}

/// Pinfold's extension of `getChildren2`, which asks for a part of the children. It follows the
/// [`GetChildrenRequest`]. A server that does not know it ignores it, and returns all children.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChildRange {
    /// Distinguishes this record from other bytes after a request.
    tag: i32,
    /// The name after which the range starts. If it is empty, the range starts at the first child.
    pub bound: String,
    /// The maximum number of names.
    pub limit: i32,
    /// Whether the children are taken in descending order of their names.
    pub is_descending: bool,
}

impl ChildRange {
    const TAG: i32 = i32::from_be_bytes(*b"page");

    /// Returns the range of up to `limit` children that follow `bound` in the given order.
    pub fn new(bound: &str, limit: u16, is_descending: bool) -> ChildRange {
        ChildRange {
            tag: ChildRange::TAG,
            bound: bound.to_owned(),
            limit: limit.into(),
            is_descending,
        }
    }

    /// Decodes the bytes after a [`GetChildrenRequest`]. Returns `None` if they are not a range.
    pub fn decode(rest: &[u8]) -> Option<ChildRange> {
        let rest = Some(rest).filter(|rest| rest.starts_with(&ChildRange::TAG.to_be_bytes()))?;
        crate::jute::from_bytes_prefix(rest).ok().map(|(range, _)| range)
    }
}

/// The response to a `getChildren` request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetChildrenResponse {
    /// The names of the children, without the parent's path.
    pub children: Vec<String>,
}

/// The response to a `getChildren2` request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetChildren2Response {
    /// The names of the children, without the parent's path.
    pub children: Vec<String>,
    /// The stat of the parent znode.
    pub stat: Stat,
}

/// A request to count a znode's descendants.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetAllChildrenNumberRequest {
    /// The path of the znode.
    pub path: String,
}

/// The response to a [`GetAllChildrenNumberRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetAllChildrenNumberResponse {
    /// The number of descendants, not counting the znode itself.
    pub total_number: i32,
}

/// A request to list the session's ephemeral znodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetEphemeralsRequest {
    /// The prefix that the returned paths must start with. The prefix is compared as a plain
    /// string. For example, `/a` also matches `/ab`.
    pub prefix_path: String,
}

/// The response to a [`GetEphemeralsRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetEphemeralsResponse {
    /// The paths of the session's matching ephemeral znodes.
    pub ephemerals: Vec<String>,
}

/// A request to wait until the server has caught up with the leader. The response has the same
/// fields as the request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncRequest {
    /// A path that the server echoes in the response. It has no other effect.
    pub path: String,
}

/// A request to check a znode's version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckVersionRequest {
    /// The path of the znode.
    pub path: String,
    /// The expected data version, or -1 to match any version.
    pub version: i32,
}
