//! Rebuilds the state from the blocks of a snapshot.
//!
//! A snapshot lists parents before their children, and lists siblings in sorted order. This order
//! lets us collect all children of a znode before we insert the znode. Each znode is inserted once,
//! and we never have to look up a parent in the tree.

use std::ops::Range;
use std::sync::Arc;

use arcstr::ArcStr;
use bytes::Bytes;
use pinfold_proto::Configuration;

use super::{FORMAT, FORMAT_WITHOUT_ATTACHMENTS, HEADER, NODES, PENDING, SESSIONS};
use crate::acl::AclList;
use crate::codec::{CodecError, Reader};
use crate::initial::ROOT;
use crate::machine::StateMachine;
use crate::node::Node;
use crate::restore::RestoreRecord;
use crate::session::Session;
use crate::tree::TreeBuilder;

/// A decoder for the blocks of a snapshot, which must be read in order.
///
/// The decoder does not access the state that is being rebuilt, so decoding and rebuilding can run
/// on different threads.
#[derive(Debug, Default)]
pub struct BlockReader {
    format: u8,
    has_header: bool,
    acls: Vec<Arc<AclList>>,
}

/// The decoded contents of a snapshot block.
#[derive(Debug)]
pub struct Part(Content);

#[derive(Debug)]
enum Content {
    Header {
        last_zxid: i64,
        sessions: i64,
        nodes: i64,
        lost_zxids: Range<i64>,
        restores: RestoreRecord,
    },
    Sessions(Vec<(i64, Session)>),
    Pending(Configuration),
    /// The znodes in the block, and the ACLs that first appear in it.
    Nodes(Vec<(ArcStr, Node)>, Vec<Arc<AclList>>),
}

impl BlockReader {
    /// Decodes the next block.
    ///
    /// # Errors
    /// Returns an error if the block is corrupt, out of order, or written in a newer format.
    pub fn read(&mut self, block: &Bytes) -> Result<Part, CodecError> {
        let mut input = Reader::new(block);
        let kind = input.u8()?;
        if (kind == HEADER) == self.has_header {
            return Err(input.invalid("snapshot block order"));
        }
        Ok(Part(match kind {
            HEADER => self.header(&mut input)?,
            SESSIONS => {
                let mut sessions = Vec::new();
                while !input.is_empty() {
                    sessions.push(self.session(&mut input)?);
                }
                Content::Sessions(sessions)
            }
            PENDING => {
                let next = Configuration::parse(input.str()?);
                Content::Pending(next.map_err(|_| input.invalid("pending configuration"))?)
            }
            NODES => {
                let known = self.acls.len();
                let mut nodes = Vec::new();
                while !input.is_empty() {
                    nodes.push(self.node(&mut input)?);
                }
                Content::Nodes(nodes, self.acls[known..].to_vec())
            }
            _ => return Err(input.invalid("snapshot block type")),
        }))
    }

    fn header(&mut self, input: &mut Reader<'_>) -> Result<Content, CodecError> {
        self.format = input.u8()?;
        if ![FORMAT, FORMAT_WITHOUT_ATTACHMENTS].contains(&self.format) {
            return Err(input.invalid("snapshot format version"));
        }
        self.has_header = true;
        let last_zxid = input.i64()?;
        let sessions = input.i64()?;
        let nodes = input.i64()?;
        let lost_zxids = if input.is_empty() { 0..0 } else { input.i64()?..input.i64()? };
        let restores =
            if input.is_empty() { RestoreRecord::default() } else { RestoreRecord::decode(input)? };
        Ok(Content::Header { last_zxid, sessions, nodes, lost_zxids, restores })
    }

    fn session(&self, input: &mut Reader<'_>) -> Result<(i64, Session), CodecError> {
        let id = input.i64()?;
        let password = input.password()?;
        let timeout_ms = input.i32()?;
        let attachment = match self.format {
            FORMAT_WITHOUT_ATTACHMENTS => 0,
            _ => input.u32()?,
        };
        Ok((id, Session { password, timeout_ms, attachment }))
    }

    fn node(&mut self, input: &mut Reader<'_>) -> Result<(ArcStr, Node), CodecError> {
        let path: ArcStr = input.str()?.into();
        let data = input.buffer()?.map(|data| Arc::from(&data[..]));
        let list = input.u32()? as usize;
        if list == self.acls.len() {
            self.acls.push(Arc::new(input.acl()?));
        }
        let Some(acl) = self.acls.get(list).cloned() else {
            return Err(input.invalid("ACL index"));
        };
        let node = Node {
            data,
            acl,
            czxid: input.i64()?,
            mzxid: input.i64()?,
            pzxid: input.i64()?,
            ctime_ms: input.i64()?,
            mtime_ms: input.i64()?,
            version: input.i32()?,
            creations: input.i32()?,
            skipped: 0,
            aversion: input.i32()?,
            owner: input.i64()?,
            children: None,
        };
        Ok((path, node))
    }
}

/// A builder that assembles the state from decoded blocks.
pub(super) struct Restoration {
    machine: StateMachine,
    tree: TreeBuilder,
    /// The number of sessions declared in the snapshot header.
    expected_sessions: i64,
    /// The number of znodes declared in the snapshot header.
    expected_nodes: i64,
    /// The stack of unfinished znodes, from the root down to the znode that was read last. The next
    /// znode in the snapshot must be a child of a znode on this stack. A znode moves into the tree
    /// once all of its children have been read.
    stack: Vec<(ArcStr, Node)>,
}

impl Default for Restoration {
    fn default() -> Restoration {
        // The expected counts start at -1 until the snapshot header supplies the real counts. If
        // the snapshot has no header, the -1 makes `finish` fail.
        Restoration {
            machine: StateMachine::empty(),
            tree: TreeBuilder::default(),
            expected_sessions: -1,
            expected_nodes: -1,
            stack: Vec::new(),
        }
    }
}

impl Restoration {
    pub(super) fn add_part(&mut self, Part(content): Part) -> Result<(), CodecError> {
        let machine = &mut self.machine;
        match content {
            Content::Header { last_zxid, sessions, nodes, lost_zxids, restores } => {
                machine.restores = restores;
                machine.lost_zxids = lost_zxids;
                machine.last_zxid = last_zxid;
                self.expected_sessions = sessions;
                self.expected_nodes = nodes;
            }
            Content::Sessions(sessions) => {
                for (id, session) in sessions {
                    machine.sessions.open(id, session);
                }
            }
            Content::Pending(next) => machine.pending = Some(next),
            Content::Nodes(nodes, acls) => {
                for list in acls {
                    machine.acls.register(list);
                }
                for (path, mut node) in nodes {
                    node.skipped = self.machine.restores.skipped(&node);
                    if !self.link(&path) {
                        return Err(CodecError::Invalid { what: "znode order", offset: 0 });
                    }
                    self.stack.push((path, node));
                }
            }
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<StateMachine, CodecError> {
        while self.finish_node() {}
        let mut machine = self.machine;
        machine.tree = self.tree.build();
        if self.expected_sessions != machine.sessions.len() as i64
            || self.expected_nodes != machine.tree.len() as i64
        {
            return Err(CodecError::Invalid {
                what: "session or znode count in the snapshot",
                offset: 0,
            });
        }
        Ok(machine)
    }

    /// Adds `path` to its parent's children. Returns `false` if the znode is out of order or has no
    /// parent.
    fn link(&mut self, path: &ArcStr) -> bool {
        let parent = match path.rfind('/') {
            Some(0) if **path == *ROOT => {
                return self.stack.is_empty() && self.tree.is_empty();
            }
            Some(0) => ROOT,
            Some(at) => &path[..at],
            None => return false,
        };
        while self.stack.last().is_some_and(|(path, _)| *path != *parent) {
            self.finish_node();
        }
        let Some((_, parent)) = self.stack.last_mut() else { return false };
        let children = Arc::make_mut(parent.children.get_or_insert_default());
        children.append(path.clone()).is_ok()
    }

    /// Moves the znode at the top of the stack into the tree. Returns `false` if the stack is
    /// empty.
    fn finish_node(&mut self) -> bool {
        let last = self.stack.pop();
        last.map(|(path, node)| self.tree.push(path, node)).is_some()
    }
}
