//! The znode metadata that is visible to clients.

use serde::{Deserialize, Serialize};

/// The metadata of a znode. The fields are declared in wire order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Stat {
    /// The zxid of the transaction that created the znode.
    pub czxid: i64,
    /// The zxid of the transaction that last modified the data.
    pub mzxid: i64,
    /// The creation time, in milliseconds since the Unix epoch.
    pub ctime: i64,
    /// The time when the data was last modified, in milliseconds since the Unix epoch.
    pub mtime: i64,
    /// The number of changes to the data.
    pub version: i32,
    /// The number of changes to the list of children.
    pub cversion: i32,
    /// The number of changes to the ACL.
    pub aversion: i32,
    /// The ID of the owning session if the znode is ephemeral, and 0 otherwise.
    pub ephemeral_owner: i64,
    /// The length of the data in bytes, or 0 if the data is null.
    pub data_length: i32,
    /// The number of children.
    pub num_children: i32,
    /// The zxid of the transaction that last created or deleted a child.
    pub pzxid: i64,
}

impl Stat {
    /// Returns `true` if the znode is ephemeral.
    ///
    /// Use this method instead of comparing `ephemeral_owner` with 0. Apache ZooKeeper also sets
    /// that field for container and TTL znodes.
    #[must_use]
    pub fn is_ephemeral(&self) -> bool {
        // A TTL is stored as 0xff0000 followed by 40 bits. The top byte alone does not identify
        // it, because the session IDs of server 255 also start with 0xff.
        let is_ttl = self.ephemeral_owner.cast_unsigned() >> 40 == 0xff_0000;
        !matches!(self.ephemeral_owner, 0 | i64::MIN) && !is_ttl
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_owning_session_makes_a_znode_ephemeral() {
        let is_ephemeral = |owner: u64| {
            Stat { ephemeral_owner: owner.cast_signed(), ..Stat::default() }.is_ephemeral()
        };
        let container = 1 << 63;
        let longest_ttl = 0xff00_00ff_ffff_ffff;
        assert_eq!([0, container, longest_ttl].map(is_ephemeral), [false; 3]);
        assert_eq!([0x019b_5d3c_41a2_0001, 0xff9b_5d3c_41a2_0001].map(is_ephemeral), [true; 2]);
    }
}
