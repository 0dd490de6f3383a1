//! Point-in-time snapshots of the state, serialized as a sequence of blocks.

mod restoration;

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::vec::IntoIter;

use arcstr::ArcStr;
use bytes::{BufMut, Bytes, BytesMut};
use pinfold_proto::{Acl, Configuration};
use restoration::Restoration;
pub use restoration::{BlockReader, Part};

use crate::children::Children;
use crate::codec::{self, CodecError};
use crate::fingerprint;
use crate::initial::ROOT;
use crate::machine::StateMachine;
use crate::node::Node;
use crate::restore::RestoreRecord;
use crate::session::SessionTable;
use crate::shards::Shards;

/// The current format version, which is the second byte of a snapshot.
const FORMAT: u8 = 2;
/// The older format version, in which sessions have no attachment number. Snapshots in this format
/// can still be read.
const FORMAT_WITHOUT_ATTACHMENTS: u8 = 1;
/// The target block size, in bytes. A block ends once it grows past this size.
const BLOCK_BYTES: usize = 128 * 1024;

const HEADER: u8 = 1;
const SESSIONS: u8 = 2;
const NODES: u8 = 3;
/// The tag of the block that holds a pending membership change. The block is omitted if no change
/// is pending.
const PENDING: u8 = 4;
/// The flag at the end of the header that lets creates inherit their ACLs.
// Read by 0.2.0, which otherwise waits until it has heard from every member.
const INHERITED_ACLS: u8 = 1;

/// An immutable view of the state at a point in time.
///
/// A snapshot is cheap to take and can be sent to another thread. Entries applied afterwards do not
/// affect it.
#[derive(Clone, Debug)]
pub struct Snapshot {
    tree: Shards,
    sessions: SessionTable,
    last_zxid: i64,
    pending: Option<Configuration>,
    lost_zxids: Range<i64>,
    restores: RestoreRecord,
}

impl StateMachine {
    /// Takes a snapshot of the current state. This takes microseconds, and writes can continue
    /// immediately afterwards.
    pub fn snapshot(&self) -> Snapshot {
        Snapshot {
            tree: self.tree.freeze(),
            sessions: self.sessions.clone(),
            last_zxid: self.last_zxid,
            pending: self.pending.clone(),
            lost_zxids: self.lost_zxids.clone(),
            restores: self.restores.clone(),
        }
    }

    /// Returns a 64-bit digest of the state.
    ///
    /// Equal states have equal digests, and different states have different digests unless the
    /// hashes collide. The digest is updated incrementally, so this call is cheap.
    pub fn digest(&self) -> u64 {
        let tree = self.tree.fingerprint();
        let sessions = self.sessions.fingerprint();
        let pending = fingerprint::pending(self.pending.as_ref());
        fingerprint::combine(tree, sessions, self.last_zxid, pending)
    }

    /// Recomputes [`digest`](Self::digest) from scratch by hashing every znode and session.
    pub fn computed_digest(&self) -> u64 {
        let snapshot = self.snapshot();
        let nodes = snapshot.nodes().map(|(path, node)| fingerprint::node(path, node));
        let tree = nodes.fold(0, u64::wrapping_add);
        let sessions = self.sessions.iter().map(|(id, session)| fingerprint::session(id, session));
        let sessions = sessions.fold(0, u64::wrapping_add);
        let pending = fingerprint::pending(self.pending.as_ref());
        fingerprint::combine(tree, sessions, self.last_zxid, pending)
    }

    /// Rebuilds a state from the blocks of a snapshot.
    ///
    /// # Errors
    /// Returns an error if a block is corrupt, missing, or written in a newer format.
    pub fn restore(blocks: impl IntoIterator<Item = Bytes>) -> Result<StateMachine, CodecError> {
        let mut reader = BlockReader::default();
        StateMachine::assemble(blocks.into_iter().map(|block| reader.read(&block)))
    }

    /// Rebuilds a state from blocks that a [`BlockReader`] has already decoded.
    ///
    /// # Errors
    /// Returns the first error in `parts`, or an error if the parts are inconsistent with each
    /// other.
    pub fn assemble(
        parts: impl IntoIterator<Item = Result<Part, CodecError>>,
    ) -> Result<StateMachine, CodecError> {
        let mut restoration = Restoration::default();
        for part in parts {
            restoration.add_part(part?)?;
        }
        restoration.finish()
    }
}

impl Snapshot {
    /// Returns the zxid of the last entry included in the snapshot.
    pub fn last_zxid(&self) -> i64 {
        self.last_zxid
    }

    /// Returns the path and the ACL of each znode, in arbitrary order.
    pub fn acls(&self) -> impl Iterator<Item = (&str, &[Acl])> {
        self.nodes().map(|(path, node)| (path.as_str(), node.acl.as_slice()))
    }

    /// Returns the sessions that were open when the snapshot was taken.
    pub(crate) fn sessions(&self) -> &SessionTable {
        &self.sessions
    }

    /// Returns all znodes and their paths in depth-first order. Parents come before their children,
    /// and siblings are sorted.
    pub(crate) fn walk(&self) -> Walk {
        Walk::new(self.tree.clone())
    }

    /// Returns the znode at `path`.
    pub(crate) fn node(&self, path: &str) -> Option<&Node> {
        self.tree.get(path).map(|(_, node)| &**node)
    }

    /// Returns all znodes and their paths in arbitrary order.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = (&ArcStr, &Arc<Node>)> {
        self.tree.iter()
    }

    /// Serializes the snapshot into blocks of about 128 KiB. Equal states produce identical blocks.
    pub fn blocks(self) -> impl Iterator<Item = Bytes> + Send {
        let mut header = BytesMut::new();
        header.put_u8(HEADER);
        header.put_u8(FORMAT);
        header.put_i64_le(self.last_zxid);
        header.put_i64_le(self.sessions.len() as i64);
        header.put_i64_le(self.tree.len() as i64);
        // The snapshots of earlier releases can end before any of these fields.
        header.put_i64_le(self.lost_zxids.start);
        header.put_i64_le(self.lost_zxids.end);
        self.restores.encode(&mut header);
        header.put_u8(INHERITED_ACLS);
        let nodes = NodeBlocks { walk: Walk::new(self.tree), acl_indexes: HashMap::new() };
        let pending = self.pending.map(|next| {
            let mut block = BytesMut::new();
            block.put_u8(PENDING);
            codec::put_text(&mut block, &next.to_string());
            block.freeze()
        });
        let leading = std::iter::once(header.freeze()).chain(pending);
        leading.chain(session_blocks(&self.sessions)).chain(nodes)
    }
}

fn session_blocks(table: &SessionTable) -> Vec<Bytes> {
    let mut blocks = Vec::new();
    let mut block = BytesMut::new();
    for (id, session) in table.iter() {
        if block.is_empty() {
            block.put_u8(SESSIONS);
        }
        block.put_i64_le(id);
        block.put_slice(&session.password);
        block.put_i32_le(session.timeout_ms);
        block.put_u32_le(session.attachment);
        if block.len() > BLOCK_BYTES {
            blocks.push(block.split().freeze());
        }
    }
    if !block.is_empty() {
        blocks.push(block.freeze());
    }
    blocks
}

/// A depth-first iterator over a frozen tree. Parents come before their children, and siblings are
/// sorted.
pub(crate) struct Walk {
    tree: Shards,
    /// The ancestors of the next znode, below a level that holds only the root.
    stack: Vec<Level>,
}

/// The unvisited children of one znode.
struct Level {
    children: Option<Arc<Children>>,
    next_chunk: usize,
    /// The rest of the previous chunk.
    loaded: IntoIter<(ArcStr, Arc<Node>)>,
}

impl Walk {
    fn new(tree: Shards) -> Walk {
        let loaded = tree.get_all(&[ROOT.into()]).into_iter();
        Walk { tree, stack: vec![Level { children: None, next_chunk: 0, loaded }] }
    }
}

impl Iterator for Walk {
    type Item = (ArcStr, Arc<Node>);

    fn next(&mut self) -> Option<(ArcStr, Arc<Node>)> {
        loop {
            let level = self.stack.last_mut()?;
            if let Some((path, node)) = level.loaded.next() {
                if node.children.is_some() {
                    self.stack.push(Level {
                        children: node.children.clone(),
                        next_chunk: 0,
                        loaded: IntoIter::default(),
                    });
                }
                return Some((path, node));
            }
            match level.children.as_ref().and_then(|children| children.chunk(level.next_chunk)) {
                Some(paths) => {
                    level.loaded = self.tree.get_all(paths).into_iter();
                    level.next_chunk += 1;
                }
                None => {
                    self.stack.pop();
                }
            }
        }
    }
}

/// An iterator that serializes znodes into blocks.
struct NodeBlocks {
    walk: Walk,
    acl_indexes: HashMap<usize, u32>,
}

impl NodeBlocks {
    fn put(&mut self, block: &mut BytesMut, path: &str, node: &Node) {
        codec::put_text(block, path);
        codec::put_buffer(block, node.data.as_deref());
        let next = self.acl_indexes.len() as u32;
        // We identify an ACL by its address. This works because equal ACLs share one allocation,
        // and the snapshot keeps that allocation alive.
        let acl_index = *self.acl_indexes.entry(Arc::as_ptr(&node.acl) as usize).or_insert(next);
        block.put_u32_le(acl_index);
        if acl_index == next {
            codec::put_acl(block, &node.acl);
        }
        for number in [node.czxid, node.mzxid, node.pzxid, node.ctime_ms, node.mtime_ms] {
            block.put_i64_le(number);
        }
        for number in [node.version, node.creations, node.aversion] {
            block.put_i32_le(number);
        }
        block.put_i64_le(node.owner);
    }
}

impl Iterator for NodeBlocks {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let mut block = BytesMut::with_capacity(BLOCK_BYTES + 1024);
        while block.len() <= BLOCK_BYTES {
            let Some((path, node)) = self.walk.next() else { break };
            if block.is_empty() {
                block.put_u8(NODES);
            }
            self.put(&mut block, &path, &node);
        }
        (!block.is_empty()).then(|| block.freeze())
    }
}
