//! Read operations. Checks run in the same order as in ZooKeeper, so that clients see the same
//! errors.

use std::ops::Bound;
use std::sync::Arc;

use arcstr::ArcStr;
use pinfold_proto::acl::{Acl, Id, Perms};
use pinfold_proto::error::ErrorCode;
use pinfold_proto::internal::{HEAD_PAGE_BYTES, Head, HeadData, HeadRange};
use pinfold_proto::records::ChildRange;
use pinfold_proto::stat::Stat;

use crate::acl;
use crate::initial::ROOT;
use crate::machine::StateMachine;
use crate::node::Node;
use crate::write::is_collectable;

/// A znode's data, which may be null, and its stat.
pub type DataAndStat = (Option<Arc<[u8]>>, Stat);

impl StateMachine {
    /// Returns the znode at `path` without checking its ACL. The empty path refers to the root.
    pub fn node_at(&self, path: &str) -> Option<&Node> {
        self.tree.get(if path.is_empty() { ROOT } else { path })
    }

    fn readable(&self, path: &str, perms: i32, ids: &[Id]) -> Result<&Node, ErrorCode> {
        let node = self.node_at(path).ok_or(ErrorCode::NoNode)?;
        if acl::allows(&node.acl, perms, ids) { Ok(node) } else { Err(ErrorCode::NoAuth) }
    }

    /// Returns a znode's data and stat.
    ///
    /// # Errors
    /// Returns `NoNode` if the znode does not exist, or `NoAuth` if the caller lacks `READ`
    /// permission.
    pub fn get_data(&self, path: &str, ids: &[Id]) -> Result<DataAndStat, ErrorCode> {
        let node = self.readable(path, Perms::READ, ids)?;
        Ok((node.data.clone(), node.stat()))
    }

    /// Returns a znode's stat.
    ///
    /// # Errors
    /// Returns `NoNode` if the znode does not exist, or `NoAuth` if the caller lacks `READ`
    /// permission.
    pub fn exists(&self, path: &str, ids: &[Id]) -> Result<Stat, ErrorCode> {
        Ok(self.readable(path, Perms::READ, ids)?.stat())
    }

    /// Returns the sorted names of a znode's children, along with the znode's stat.
    ///
    /// # Errors
    /// Returns `NoNode` if the znode does not exist, or `NoAuth` if the caller lacks `READ`
    /// permission.
    pub fn get_children(&self, path: &str, ids: &[Id]) -> Result<(Vec<&str>, Stat), ErrorCode> {
        let node = self.readable(path, Perms::READ, ids)?;
        let prefix = if path.len() <= 1 { 1 } else { path.len() + 1 };
        Ok((node.children().map(|child| &child[prefix..]).collect(), node.stat()))
    }

    /// Returns the names of the znode's children that are in `range`, along with the znode's stat.
    ///
    /// Unlike any other, this stat includes the sequence numbers that a restore has skipped, which
    /// a copy of the znode must skip too.
    ///
    /// # Errors
    /// Returns the same errors as [`StateMachine::get_children`].
    pub fn get_child_range(
        &self,
        path: &str,
        range: &ChildRange,
        ids: &[Id],
    ) -> Result<(Vec<String>, Stat), ErrorCode> {
        let node = self.readable(path, Perms::READ, ids)?;
        let prefix = if path.len() <= 1 { "/".to_owned() } else { format!("{path}/") };
        let bound = format!("{prefix}{}", range.bound);
        let limit = usize::try_from(range.limit).unwrap_or(0);
        let name = |child: &ArcStr| child[prefix.len()..].to_owned();
        let names = if range.is_descending {
            let bound = (!range.bound.is_empty()).then_some(bound.as_str());
            node.children_before(bound).take(limit).map(name).collect()
        } else {
            node.children_after(&bound).take(limit).map(name).collect()
        };
        let mut stat = node.stat();
        stat.cversion = stat.cversion.wrapping_add(node.skipped.wrapping_mul(2));
        Ok((names, stat))
    }

    /// Returns one page of the children in `range`, and whether the range has further ones.
    ///
    /// # Errors
    /// Returns the same errors as [`StateMachine::get_children`].
    pub fn get_child_heads(
        &self,
        path: &str,
        range: &HeadRange,
        ids: &[Id],
    ) -> Result<(Vec<Head<'_, String>>, bool), ErrorCode> {
        /// The size of a stat and of two lengths.
        const OVERHEAD: usize = 76;
        let node = self.readable(path, Perms::READ, ids)?;
        let prefix = if path.len() <= 1 { "/".to_owned() } else { format!("{path}/") };
        let mut page = Vec::new();
        let mut bytes = 0;
        let first = format!("{prefix}{}", range.first);
        let previous = node.children_before(Some(&first)).next().cloned().unwrap_or_default();
        for child in node.children_after(&previous) {
            let name = &child[prefix.len()..];
            if name > range.last.as_str() {
                break;
            }
            let child = self.readable(child, Perms::READ, ids).ok();
            let head = child.map(|node| range.head_of(node.data.as_deref().unwrap_or_default()));
            bytes += OVERHEAD + name.len() + head.map_or(0, <[u8]>::len);
            if bytes > HEAD_PAGE_BYTES && !page.is_empty() {
                return Ok((page, true));
            }
            page.push((
                name.to_owned(),
                head.map(HeadData),
                child.map(Node::stat).unwrap_or_default(),
            ));
        }
        Ok((page, false))
    }

    /// Returns a znode's ACL and stat. Password hashes are masked unless the caller has `ADMIN`
    /// permission.
    ///
    /// # Errors
    /// Returns `NoNode` if the znode does not exist, or `NoAuth` if the caller has neither `READ`
    /// nor `ADMIN` permission.
    pub fn get_acl(&self, path: &str, ids: &[Id]) -> Result<(Vec<Acl>, Stat), ErrorCode> {
        let node = self.readable(path, Perms::READ | Perms::ADMIN, ids)?;
        Ok((acl::visible(&node.acl, ids), node.stat()))
    }

    /// Returns the number of descendants of a znode.
    ///
    /// # Errors
    /// Returns `NoNode` if the znode does not exist, or `NoAuth` if the caller lacks `READ`
    /// permission.
    pub fn count_descendants(&self, path: &str, ids: &[Id]) -> Result<usize, ErrorCode> {
        let mut stack = vec![self.readable(path, Perms::READ, ids)?];
        match path {
            ROOT => return Ok(self.node_count() - 1),
            // The empty path is an alias for the root. Unlike the count for `/`, the count for the
            // empty path includes the root itself.
            "" => return Ok(self.node_count()),
            _ => {}
        }
        let mut count = 0;
        while let Some(node) = stack.pop() {
            count += node.child_count();
            stack.extend(node.children().filter_map(|child| self.tree.get(child)));
        }
        Ok(count)
    }

    /// Returns the sorted paths of the session's ephemeral znodes. Only paths that start with
    /// `prefix` are included. A blank prefix matches all paths.
    pub fn ephemerals(&self, session_id: i64, prefix: &str) -> Vec<ArcStr> {
        let prefix = if matches!(prefix.trim(), "" | "/") { "/" } else { prefix };
        let owned = self.tree.ephemerals().get(&session_id).into_iter().flatten();
        owned.filter(|path| path.starts_with(prefix)).cloned().collect()
    }

    /// Returns the ID of each session that owns ephemeral znodes, along with the number of znodes
    /// it owns.
    pub fn ephemeral_owners(&self) -> impl Iterator<Item = (i64, usize)> {
        self.tree.ephemerals().iter().map(|(id, paths)| (*id, paths.len()))
    }

    /// Returns the owner and the path of each ephemeral znode after `path` of `session_id`, ordered
    /// by owner and then by path.
    pub fn ephemerals_after<'a>(
        &'a self,
        session_id: i64,
        path: &str,
    ) -> impl Iterator<Item = (i64, &'a ArcStr)> {
        self.tree.ephemerals().range(session_id..).flat_map(move |(id, paths)| {
            let start = if *id == session_id { Bound::Excluded(path) } else { Bound::Unbounded };
            paths.range::<str, _>((start, Bound::Unbounded)).map(|path| (*id, path))
        })
    }

    /// Returns the container and TTL znodes that are eligible for collection at `now_ms`.
    ///
    /// Eligibility is checked again when the `Collect` entry is applied. A container that never had
    /// a child becomes eligible after `unused_after_ms` milliseconds. If `unused_after_ms` is 0,
    /// such a container is never eligible.
    pub fn collectable(&self, now_ms: i64, unused_after_ms: i64) -> Vec<ArcStr> {
        let candidates = self.tree.collectable().iter();
        candidates
            .filter(|path| {
                let node = self.tree.get(path);
                node.is_some_and(|node| is_collectable(node, now_ms, unused_after_ms))
            })
            .cloned()
            .collect()
    }

    /// Returns `true` if the ACL of any znode has an entry for exactly this identity.
    pub fn is_named_in_an_acl(&self, id: &Id) -> bool {
        self.acls.lists_in_use().any(|list| list.iter().any(|entry| entry.id == *id))
    }

    /// Returns all permissions that the ACLs of any znodes grant to exactly this identity, or
    /// `None` if no ACL has an entry for it.
    pub fn permissions_by_name(&self, id: &Id) -> Option<i32> {
        let entries = self.acls.lists_in_use().flat_map(|list| list.iter());
        entries
            .filter(|entry| entry.id == *id)
            .map(|entry| entry.perms)
            .reduce(|all, perms| all | perms)
    }

    /// Returns the number of znodes, including the root.
    pub fn node_count(&self) -> usize {
        self.tree.len()
    }

    /// Returns the total size of all paths and data, in bytes.
    pub fn data_size(&self) -> u64 {
        self.tree.bytes()
    }
}
