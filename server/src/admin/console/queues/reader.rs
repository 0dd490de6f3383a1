//! Gives the recipes' inspector access to the server's tree, with the permissions of the caller.
//!
//! Each call locks the state for at most a few hundred znodes and copies no data, so a long scan
//! does not delay writes.

use bytes::Bytes;
use pinfold_client::Error;
use pinfold_proto::{ErrorCode, Id, Perms, Stat};
use pinfold_recipes::internal::inspect::{Inspector, ListedChild, StoredZnode, TreeReader};
use pinfold_state::{Node, StateMachine, acl};

use crate::shared::Shared;

/// The maximum number of possible queues that one search examines.
const MAX_CANDIDATES: usize = 10_000;

/// The part of the tree that a caller with the identities `ids` may read.
pub(in crate::admin) struct CallerTree<'a> {
    pub(in crate::admin) shared: &'a Shared,
    pub(in crate::admin) ids: &'a [Id],
}

impl CallerTree<'_> {
    /// Calls `visit` for the queues after the path `after` that the caller could find by browsing,
    /// or whose ACL names the caller, until it has succeeded `limit` times.
    ///
    /// Returns the last path for which `visit` succeeded, if the limit ended the search. The
    /// position of a search must never be a path that the caller may not see.
    pub(in crate::admin) fn discover(
        &self,
        after: Option<&str>,
        limit: usize,
        mut visit: impl FnMut(&str, &Inspector<'_>) -> Result<(), Error>,
    ) -> Option<String> {
        let mut position = after.unwrap_or_default().to_owned();
        let mut visited = 0;
        for _ in 0..MAX_CANDIDATES {
            let root = self.shared.state().queue_candidates_after(&position).next()?.to_string();
            if visited == limit {
                return Some(position);
            }
            if self.is_discoverable(&root)
                && Inspector::open(self, &root).and_then(|queue| visit(&root, &queue)).is_ok()
            {
                visited += 1;
            }
            position = root;
        }
        None
    }

    /// Returns `true` if the caller could find `path` by browsing, or if its ACL names the caller.
    pub(in crate::admin) fn is_discoverable(&self, path: &str) -> bool {
        self.may_list_ancestors(path) || self.is_named_at(path)
    }

    fn may_list_ancestors(&self, path: &str) -> bool {
        let state = self.shared.state();
        // The first prefix is empty, which is an alias for the root.
        path.match_indices('/').all(|(end, _)| self.readable(&state, &path[..end]).is_ok())
    }

    fn is_named_at(&self, path: &str) -> bool {
        let names_caller = |node: &Node| node.acl.iter().any(|entry| self.ids.contains(&entry.id));
        self.shared.state().node_at(path).is_some_and(names_caller)
    }

    pub(in crate::admin) fn readable<'a>(
        &self,
        state: &'a StateMachine,
        path: &str,
    ) -> Result<Option<&'a Node>, Error> {
        match state.node_at(path) {
            Some(node) if !self.may_read(node) => {
                let message = format!("the ACL of {path} does not allow this user to read it");
                Err(Error::new(ErrorCode::NoAuth, message))
            }
            found => Ok(found),
        }
    }

    fn may_read(&self, node: &Node) -> bool {
        acl::allows(&node.acl, Perms::READ, self.ids)
    }
}

impl TreeReader for CallerTree<'_> {
    fn now_ms(&self) -> i64 {
        self.shared.environment.wall_ms()
    }

    fn restore_zxid(&self) -> i64 {
        self.shared.state().restore_zxid()
    }

    fn get(&self, path: &str) -> Result<Option<StoredZnode>, Error> {
        Ok(self.readable(&self.shared.state(), path)?.map(stored))
    }

    fn children(
        &self,
        path: &str,
        after: Option<&str>,
        is_descending: bool,
        limit: usize,
    ) -> Result<Vec<ListedChild>, Error> {
        self.list(path, after, is_descending, limit, |_, child| self.may_read(child))
    }
}

impl CallerTree<'_> {
    /// Lists children, with the contents of those for which `is_shown(parent, child)` holds.
    fn list(
        &self,
        path: &str,
        after: Option<&str>,
        is_descending: bool,
        limit: usize,
        is_shown: impl Fn(&Node, &Node) -> bool,
    ) -> Result<Vec<ListedChild>, Error> {
        let bound = after.map(|name| format!("{path}/{name}"));
        let state = self.shared.state();
        let Some(parent) = self.readable(&state, path)? else { return Ok(Vec::new()) };
        let paths: Vec<_> = if is_descending {
            parent.children_before(bound.as_deref()).take(limit).collect()
        } else {
            parent.children_after(bound.as_deref().unwrap_or("")).take(limit).collect()
        };
        let listed = paths.into_iter().map(|child| {
            let node = state.node_at(child).filter(|node| is_shown(parent, node));
            (child[path.len() + 1..].to_owned(), node.map(stored))
        });
        Ok(listed.collect())
    }
}

/// A tree that lists a child's contents only if every reader of its parent may read the child.
/// Counts from this tree can therefore be shown to any caller that may read the parent.
pub(super) struct CommonTree<'a>(pub(super) CallerTree<'a>);

impl TreeReader for CommonTree<'_> {
    fn now_ms(&self) -> i64 {
        self.0.now_ms()
    }

    fn get(&self, path: &str) -> Result<Option<StoredZnode>, Error> {
        self.0.get(path)
    }

    fn children(
        &self,
        path: &str,
        after: Option<&str>,
        is_descending: bool,
        limit: usize,
    ) -> Result<Vec<ListedChild>, Error> {
        self.0.list(path, after, is_descending, limit, |parent, child| {
            let mut readers = parent.acl.iter().filter(|entry| entry.perms & Perms::READ != 0);
            let may_read = |id| acl::allows(&child.acl, Perms::READ, std::slice::from_ref(id));
            parent.acl == child.acl || readers.all(|entry| may_read(&entry.id))
        })
    }
}

fn stored(node: &Node) -> StoredZnode {
    let data = node.data.clone().map(Bytes::from_owner).unwrap_or_default();
    // Clients see the numbers that a restore has skipped only at the next change of the children,
    // where the inspector would take them for finished jobs.
    let cversion = node.creations.wrapping_mul(2).wrapping_sub(node.child_count() as i32);
    StoredZnode { data, stat: Stat { cversion, ..node.stat() } }
}
