//! The in-memory representation of a znode: its data, its ACL and the counters behind its `Stat`.

mod counter;

use std::sync::Arc;

use arcstr::ArcStr;
use pinfold_proto::stat::Stat;

use crate::acl::AclList;
use crate::children::Children;

/// The value of the owner field that marks a container znode.
pub const CONTAINER_OWNER: i64 = i64::MIN;
/// The marker that identifies a TTL znode. It occupies the upper 24 bits of the owner field, and
/// the lower 40 bits hold the TTL in milliseconds.
///
/// Callers must compare all 24 bits, because the first byte (`0xff`) is ambiguous. A session ID
/// from server 255 starts with the same byte. The next 16 bits of a session ID hold part of a
/// timestamp, and only those bits distinguish the ID from the marker.
const TTL_TAG: u64 = 0xff00_0000_0000_0000;
/// The maximum TTL, in milliseconds.
pub const TTL_MAX_MS: i64 = (1 << 40) - 1;

/// The decoded owner field of a znode, which determines its lifetime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// A persistent znode, which has no owner.
    None,
    /// An ephemeral znode owned by the session with the given ID.
    Session(i64),
    /// A container znode, which is collected once it has no children.
    Container,
    /// A TTL znode, with its TTL in milliseconds. The znode is collected if it has no children and
    /// has not been modified within the TTL.
    Ttl(i64),
}

impl Owner {
    /// Encodes the owner as the 64-bit value that ZooKeeper stores.
    pub fn encode(self) -> i64 {
        match self {
            Owner::None => 0,
            Owner::Session(id) => id,
            Owner::Container => CONTAINER_OWNER,
            Owner::Ttl(ms) => TTL_TAG as i64 | ms,
        }
    }

    /// Decodes an owner from the 64-bit value that ZooKeeper stores.
    pub fn decode(stored: i64) -> Owner {
        if stored == 0 {
            Owner::None
        } else if stored == CONTAINER_OWNER {
            Owner::Container
        } else if stored & !TTL_MAX_MS == TTL_TAG as i64 {
            Owner::Ttl(stored & TTL_MAX_MS)
        } else {
            Owner::Session(stored)
        }
    }
}

/// A znode. Cloning is cheap because the data, ACL and children are reference-counted.
#[derive(Clone, Debug)]
pub struct Node {
    /// The znode's data. `None` represents null data, which is distinct from empty data.
    pub data: Option<Arc<[u8]>>,
    /// The znode's ACL. Znodes with equal ACLs share one allocation.
    pub acl: Arc<AclList>,
    /// The zxid of the transaction that created the znode.
    pub czxid: i64,
    /// The zxid of the transaction that last modified the data.
    pub mzxid: i64,
    /// The zxid of the transaction that last created or deleted a child.
    pub pzxid: i64,
    /// The creation time, in milliseconds since the Unix epoch.
    pub ctime_ms: i64,
    /// The time when the data was last modified, in milliseconds since the Unix epoch.
    pub mtime_ms: i64,
    /// The number of changes to the data.
    pub version: i32,
    /// The total number of children ever created under this znode. Note that this is not the
    /// `cversion` that clients see. [`Node::stat`] computes `cversion` from this counter.
    pub creations: i32,
    /// The part of `creations` that restores have added since the children last changed. It is
    /// derived from the record of restores, and is not part of the digest.
    pub(crate) skipped: i32,
    /// The number of changes to the ACL.
    pub aversion: i32,
    /// The encoded [`Owner`] of the znode.
    pub owner: i64,
    pub(crate) children: Option<Arc<Children>>,
}

impl Node {
    /// Returns the decoded owner.
    pub fn owner(&self) -> Owner {
        Owner::decode(self.owner)
    }

    /// Returns the number of children.
    pub fn child_count(&self) -> usize {
        self.children.as_ref().map_or(0, |c| c.len())
    }

    /// Returns the full paths of the children, in sorted order.
    pub fn children(&self) -> impl Iterator<Item = &ArcStr> {
        self.children.iter().flat_map(|c| c.paths())
    }

    /// Returns the full paths of the children that sort after the full path `bound`, in ascending
    /// order. The cost does not depend on the number of children that are skipped.
    pub fn children_after<'a>(&'a self, bound: &'a str) -> impl Iterator<Item = &'a ArcStr> {
        self.children.iter().flat_map(move |c| c.after(bound))
    }

    /// Returns the full paths of the children that sort before the full path `bound`, in descending
    /// order. If `bound` is `None`, the iterator starts at the last child.
    pub fn children_before<'a>(
        &'a self,
        bound: Option<&'a str>,
    ) -> impl Iterator<Item = &'a ArcStr> {
        self.children.iter().flat_map(move |c| c.before(bound))
    }

    /// Returns the length of the data in bytes, or 0 if the data is null.
    pub fn data_length(&self) -> usize {
        self.data.as_ref().map_or(0, |d| d.len())
    }

    /// Returns the creation counter as clients see it. The sequence numbers that a restore has
    /// skipped count only once a child has been created or deleted.
    pub fn creations_shown(&self) -> i32 {
        self.creations.wrapping_sub(self.skipped)
    }

    /// Returns the `Stat` that clients see.
    ///
    /// Both creating and deleting a child increment `cversion`. The `ephemeral_owner` field is only
    /// set for ephemeral znodes, and is 0 for container and TTL znodes.
    pub fn stat(&self) -> Stat {
        let children = self.child_count() as i32;
        Stat {
            czxid: self.czxid,
            mzxid: self.mzxid,
            ctime: self.ctime_ms,
            mtime: self.mtime_ms,
            version: self.version,
            cversion: self.creations_shown().wrapping_mul(2).wrapping_sub(children),
            aversion: self.aversion,
            ephemeral_owner: match self.owner() {
                Owner::Session(id) => id,
                _ => 0,
            },
            data_length: self.data_length() as i32,
            num_children: children,
            pzxid: self.pzxid,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owners_round_trip() {
        for owner in [
            Owner::None,
            Owner::Session(0x0100_0000_0000_0001),
            Owner::Session(0xff9b_34c1_0000_0001_u64 as i64),
            Owner::Container,
            Owner::Ttl(1),
            Owner::Ttl(TTL_MAX_MS),
        ] {
            assert_eq!(Owner::decode(owner.encode()), owner);
        }
    }
}
