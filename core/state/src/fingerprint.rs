//! An incrementally updated hash of the state, used to compare replicas.
//!
//! Each znode and each session has a 64-bit hash, and the hashes are combined by wrapping addition.
//! The sum does not depend on order, and an update only has to rehash the parts that changed. A
//! znode's hash is itself the sum of three hashes, which cover its data, its ACL and its metadata.
//! Each of the three also includes the path. As a result, creating a child does not rehash the
//! parent's data.
//!
//! The hash detects accidental divergence between replicas. Possible causes include memory
//! corruption, an edited file and a bug in applying entries. The hash does not resist deliberate
//! collisions.

use std::sync::Arc;

use pinfold_proto::Configuration;

use crate::acl::AclList;
use crate::node::Node;
use crate::session::Session;

const KEY: u64 = 0x9e37_79b9_7f4a_7c15;
const MULTIPLIER: u64 = 0xd6e8_feb8_6659_fd93;
/// The number of 64-bit words that are hashed in parallel.
const LANES: usize = 4;

/// The running state of a hash computation.
#[derive(Clone, Copy)]
struct Mixer(u64);

impl Mixer {
    fn number(self, number: u64) -> Mixer {
        let mixed = (self.0 ^ number).wrapping_mul(MULTIPLIER);
        Mixer(mixed ^ mixed >> 32)
    }

    fn bytes(self, bytes: &[u8]) -> Mixer {
        let mixer = self.number(bytes.len() as u64);
        let (words, rest) = bytes.as_chunks::<8>();
        let (blocks, words) = words.as_chunks::<LANES>();
        let mixer = match blocks {
            [] => mixer,
            _ => mixer.blocks(blocks),
        };
        let mixer = words.iter().fold(mixer, |mixer, word| mixer.number(u64::from_le_bytes(*word)));
        // The rest is a little-endian word. Copying it into a buffer would stall the next load.
        let last = rest.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte));
        mixer.number(last)
    }

    /// Hashes `LANES` words at a time in independent lanes, so that the CPU can overlap the
    /// multiplications.
    fn blocks(self, blocks: &[[[u8; 8]; LANES]]) -> Mixer {
        let mut lanes: [Mixer; LANES] =
            std::array::from_fn(|lane| Mixer(self.0.wrapping_add(KEY.wrapping_mul(lane as u64))));
        for block in blocks {
            // An indexed loop is several times faster here than iterators.
            for lane in 0..LANES {
                lanes[lane] = lanes[lane].number(u64::from_le_bytes(block[lane]));
            }
        }
        lanes.iter().fold(self, |mixer, lane| mixer.number(lane.0))
    }

    fn finish(self) -> u64 {
        self.number(KEY).number(MULTIPLIER).0
    }
}

/// The fields of a znode that contribute to its hash. Children are excluded because each child has
/// its own hash.
pub(crate) struct HashedFields {
    data: Option<Arc<[u8]>>,
    acl: Arc<AclList>,
    metadata: Metadata,
}

type Metadata = [i64; 9];

impl HashedFields {
    pub(crate) fn of(node: &Node) -> HashedFields {
        HashedFields { data: node.data.clone(), acl: node.acl.clone(), metadata: metadata(node) }
    }
}

/// Returns the hashed fields of a znode other than its data and ACL.
pub(crate) fn metadata(node: &Node) -> Metadata {
    [
        node.czxid,
        node.mzxid,
        node.pzxid,
        node.ctime_ms,
        node.mtime_ms,
        i64::from(node.version),
        i64::from(node.creations),
        i64::from(node.aversion),
        node.owner,
    ]
}

fn data_hash(path: Mixer, data: Option<&[u8]>) -> u64 {
    let mixer = path.number(1);
    data.map_or(mixer, |data| mixer.bytes(data)).finish()
}

fn acl_hash(path: Mixer, acl: &AclList) -> u64 {
    let mix_entry = |mixer: Mixer, acl: &pinfold_proto::acl::Acl| {
        let mixer = mixer.number(acl.perms as u32 as u64);
        mixer.bytes(acl.id.scheme.as_bytes()).bytes(acl.id.id.as_bytes())
    };
    acl.iter().fold(path.number(2), mix_entry).finish()
}

fn metadata_hash(path: Mixer, metadata: &Metadata) -> u64 {
    metadata.iter().fold(path.number(3), |mixer, n| mixer.number(*n as u64)).finish()
}

fn hash_path(path: &str) -> Mixer {
    Mixer(KEY).bytes(path.as_bytes())
}

/// Returns the hash of the znode at `path`.
pub(crate) fn node(path: &str, node: &Node) -> u64 {
    let path = hash_path(path);
    let sum = data_hash(path, node.data.as_deref()).wrapping_add(acl_hash(path, &node.acl));
    sum.wrapping_add(metadata_hash(path, &metadata(node)))
}

/// Returns the difference in the tree's hash when the znode at `path` changes from `old` to `new`.
/// The caller adds this difference to the hash.
pub(crate) fn node_delta(path: &str, old: &HashedFields, new: &Node) -> u64 {
    let path = hash_path(path);
    let mut sum = metadata_hash_delta(path, &old.metadata, &metadata(new));
    let mut replace = |old: u64, new: u64| sum = sum.wrapping_add(new).wrapping_sub(old);
    let is_same_data = match (&old.data, &new.data) {
        (Some(old), Some(new)) => Arc::ptr_eq(old, new),
        (old, new) => old.is_none() && new.is_none(),
    };
    if !is_same_data {
        replace(data_hash(path, old.data.as_deref()), data_hash(path, new.data.as_deref()));
    }
    if !Arc::ptr_eq(&old.acl, &new.acl) {
        replace(acl_hash(path, &old.acl), acl_hash(path, &new.acl));
    }
    sum
}

/// Returns the amount to add to the tree's hash when only a znode's metadata changes. The data and
/// ACL must be unchanged.
pub(crate) fn metadata_delta(path: &str, old: &Metadata, new: &Node) -> u64 {
    metadata_hash_delta(hash_path(path), old, &metadata(new))
}

fn metadata_hash_delta(path: Mixer, old: &Metadata, new: &Metadata) -> u64 {
    if old == new { 0 } else { metadata_hash(path, new).wrapping_sub(metadata_hash(path, old)) }
}

/// Returns the hash of an open session.
pub(crate) fn session(id: i64, session: &Session) -> u64 {
    let mixer = Mixer(KEY).number(4).number(id as u64).bytes(&session.password);
    mixer.number(session.timeout_ms as u32 as u64).number(u64::from(session.attachment)).finish()
}

/// Returns the hash of the pending membership change, or 0 if there is none.
pub(crate) fn pending(configuration: Option<&Configuration>) -> u64 {
    configuration.map_or(0, |next| Mixer(KEY).number(6).bytes(next.to_string().as_bytes()).finish())
}

/// Combines the component hashes and the last zxid into the digest of the whole state.
pub(crate) fn combine(tree: u64, sessions: u64, last_zxid: i64, pending: u64) -> u64 {
    let mixer = Mixer(KEY).number(5).number(tree).number(sessions);
    mixer.number(last_zxid as u64).number(pending).finish()
}
