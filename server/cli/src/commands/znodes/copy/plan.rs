//! Computes the writes that make a target match a source, and rejects a copy that cannot succeed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use pinfold_client::{Acl, Client, MultiOp, Perms};

use super::{
    Access, Found, FoundTree, MAX_SEQUENCE, SYSTEM, Tree, Znode, failure_at, is_same_acl,
    is_system, parent, reject_unreachable, too_large_counter,
};
use crate::commands::Failure;
use crate::commands::session::RAISE_LIMIT;
use crate::commands::znodes::reject_masked_acl;

/// The permissions that advancing a counter needs.
const ADVANCE: i32 = Perms::CREATE | Perms::DELETE;
/// An upper bound for the bytes that a create needs beyond a set and the znode's own ACL entries.
const CREATE_OVERHEAD: usize = 128;

/// One write to a znode. Each number is the version that the znode must have, or -1 for any.
#[derive(Debug)]
pub(in crate::commands) enum ZnodeWrite {
    Create(Option<Bytes>, Vec<Acl>),
    SetData(Option<Bytes>, i32),
    SetAcl(Vec<Acl>, i32),
    Delete(i32),
}

pub(super) type Writes = Vec<(String, ZnodeWrite)>;

/// The changes to a target. Each field is a step, which starts when the one above has succeeded.
#[derive(Debug, Default)]
pub(in crate::commands) struct Plan {
    /// The ACLs that existing znodes need before their data or children change.
    pub(super) acls: Writes,
    pub(super) deletes: Writes,
    pub(super) contents: Writes,
    pub(super) counters: Vec<(String, u32)>,
    /// The final ACLs of the znodes that have had a grant.
    pub(super) seals: Writes,
}

impl Plan {
    /// Plans the writes that create or update the znodes of `source` and delete those in `deleted`.
    /// `target` holds the znodes that exist among these and their parents.
    pub(in crate::commands) fn new(
        client: &Client,
        access: &Access,
        source: &Tree,
        target: &FoundTree,
        deleted: &BTreeSet<String>,
    ) -> Result<Plan, Failure> {
        let mut planner =
            Planner { client, access, plan: Plan::default(), changes: BTreeMap::new() };
        // The permissions that a znode needs depend on its children, so they come first.
        for path in BTreeSet::from_iter(source.keys().chain(deleted)).into_iter().rev() {
            let children = planner.changes.remove(path.as_str()).unwrap_or_default();
            match (source.get(path), target.get(path)) {
                (Some(znode), old) => planner.put(path, znode, old, children)?,
                (None, Some(old)) => planner.delete(path, old, children)?,
                (None, None) => {}
            }
        }
        for (path, children) in &planner.changes {
            let Some(outside) = target.get(*path) else { continue };
            reject_ephemeral(path, outside)?;
            if !access.permits(&outside.znode.acl, children.permissions()) {
                return Err(denied(path));
            }
        }
        planner.plan.contents.reverse();
        Ok(planner.plan)
    }

    /// Returns every write except those that advance counters.
    pub(in crate::commands) fn writes(&self) -> impl Iterator<Item = &(String, ZnodeWrite)> {
        [&self.acls, &self.deletes, &self.contents, &self.seals].into_iter().flatten()
    }
}

/// The numbers of a znode's children that a plan creates and deletes.
#[derive(Clone, Copy, Default)]
struct ChildChanges {
    created: u64,
    deleted: i32,
}

impl ChildChanges {
    fn permissions(self) -> i32 {
        only_if(self.created > 0, Perms::CREATE) | only_if(self.deleted > 0, Perms::DELETE)
    }
}

struct Planner<'a> {
    client: &'a Client,
    access: &'a Access,
    /// The plan so far. Its `contents` are in reverse order.
    plan: Plan,
    /// The changes below the parents that have not been planned yet.
    changes: BTreeMap<&'a str, ChildChanges>,
}

impl<'a> Planner<'a> {
    fn put(
        &mut self,
        path: &'a str,
        znode: &Znode,
        old: Option<&Found>,
        children: ChildChanges,
    ) -> Result<(), Failure> {
        self.reject_unrepresentable(path, znode)?;
        let Some(old) = old else { return self.create(path, znode, children) };
        reject_ephemeral(path, old)?;
        reject_masked_acl(path, &old.znode.acl)?;
        let is_behind = znode.sequence > old.znode.sequence + children.created;
        let needs = children.permissions()
            | only_if(old.znode.data != znode.data, Perms::WRITE)
            | only_if(is_behind && is_counter_usable(znode), ADVANCE);
        let permits = |wanted| self.access.permits(&old.znode.acl, wanted);
        let acl = if permits(Perms::ADMIN) {
            let acl = self.working_acl(znode, needs, is_behind);
            acl.or_else(|| permits(needs).then(|| old.znode.acl.clone()))
        } else {
            (permits(needs) && is_same_acl(&old.znode.acl, &znode.acl)).then(|| znode.acl.clone())
        };
        let Some(acl) = acl else {
            if old.stat.num_children > 0 || path == "/" {
                return Err(denied(path));
            }
            // A znode that no client can change can still be replaced.
            self.delete(path, old, ChildChanges::default())?;
            let sequence = znode.sequence.max(old.znode.sequence.min(MAX_SEQUENCE));
            return self.create(path, &Znode { sequence, ..znode.clone() }, children);
        };
        let mut aversion = old.stat.aversion;
        if !is_same_acl(&old.znode.acl, &acl) {
            self.plan.acls.push((path.to_owned(), ZnodeWrite::SetAcl(acl.clone(), aversion)));
            aversion = if aversion == -1 { -1 } else { aversion.wrapping_add(1) };
        }
        if old.znode.data != znode.data {
            self.set_data(path, znode, old.stat.version)?;
        }
        self.complete(path, znode, &acl, aversion, is_behind);
        Ok(())
    }

    fn create(
        &mut self,
        path: &'a str,
        znode: &Znode,
        children: ChildChanges,
    ) -> Result<(), Failure> {
        // A create is larger than a set, so the largest values take one of each.
        let acl_size = |entry: &Acl| 12 + entry.id.scheme.len() + entry.id.id.len();
        let extra = znode.acl.iter().map(acl_size).sum::<usize>() + CREATE_OVERHEAD;
        let is_large = znode.size() > 0
            && self.set_size(path, znode) + extra > self.client.options().max_request;
        let is_behind = znode.sequence > children.created;
        let needs = children.permissions() | only_if(is_large, Perms::WRITE);
        let acl = self.working_acl(znode, needs, is_behind).ok_or_else(|| denied(path))?;
        self.complete(path, znode, &acl, 0, is_behind);
        if is_large {
            self.set_data(path, znode, 0)?;
        }
        let data = if is_large { Some(Bytes::new()) } else { znode.data.clone() };
        self.plan.contents.push((path.to_owned(), ZnodeWrite::Create(data, acl)));
        self.changes.entry(parent(path)).or_default().created += 1;
        Ok(())
    }

    fn delete(
        &mut self,
        path: &'a str,
        old: &Found,
        children: ChildChanges,
    ) -> Result<(), Failure> {
        if old.stat.num_children > children.deleted {
            let reason = "cannot delete this znode, because another client has created a child \
                          of it on the target; stop that client";
            return Err(failure_at(path, reason));
        }
        let acl = &old.znode.acl;
        if !self.access.permits(acl, children.permissions()) {
            let opened = self.access.with_grant(acl);
            let opened = opened.filter(|_| self.access.permits(acl, Perms::ADMIN));
            let write = ZnodeWrite::SetAcl(opened.ok_or_else(|| denied(path))?, old.stat.aversion);
            self.plan.acls.push((path.to_owned(), write));
        }
        self.plan.deletes.push((path.to_owned(), ZnodeWrite::Delete(old.stat.version)));
        self.changes.entry(parent(path)).or_default().deleted += 1;
        Ok(())
    }

    fn set_data(&mut self, path: &str, znode: &Znode, version: i32) -> Result<(), Failure> {
        let size = self.set_size(path, znode);
        let limit = self.client.options().max_request;
        if size > limit {
            let reason = format!(
                "writing the data takes a request of {size} bytes, but the limit is {limit}; \
                 choose a shorter path or, {RAISE_LIMIT}"
            );
            return Err(failure_at(path, &reason));
        }
        self.plan
            .contents
            .push((path.to_owned(), ZnodeWrite::SetData(znode.data.clone(), version)));
        Ok(())
    }

    /// Returns the size of the request that sets the data of `znode`, in bytes.
    fn set_size(&self, path: &str, znode: &Znode) -> usize {
        // The header of a request is one byte shorter than that of an operation in a multi.
        self.client.multi_op_size(&MultiOp::set(path, "", -1)) - 1 + znode.size()
    }

    /// Returns the ACL that gives the session the permissions in `needs` while `znode` is written,
    /// and that allows advancing a counter that `is_behind`.
    fn working_acl(&self, znode: &Znode, needs: i32, is_behind: bool) -> Option<Vec<Acl>> {
        if self.access.permits(&znode.acl, needs | only_if(is_behind, ADVANCE)) {
            return Some(znode.acl.clone());
        }
        self.access.with_grant(&znode.acl)
    }

    /// Plans the last steps for a znode that has the working ACL `acl`.
    fn complete(&mut self, path: &str, znode: &Znode, acl: &[Acl], aversion: i32, is_behind: bool) {
        if is_behind && self.access.permits(acl, ADVANCE) {
            self.plan.counters.push((path.to_owned(), znode.sequence as u32));
        }
        if !is_same_acl(acl, &znode.acl) {
            let seal = ZnodeWrite::SetAcl(znode.acl.clone(), aversion);
            self.plan.seals.push((path.to_owned(), seal));
        }
    }

    fn reject_unrepresentable(&self, path: &str, znode: &Znode) -> Result<(), Failure> {
        if znode.sequence > MAX_SEQUENCE {
            return Err(failure_at(path, &too_large_counter(znode.sequence)));
        }
        if path == SYSTEM && is_system(self.client, path) {
            let reason = "the target's servers reserve this path; copy to another path or chroot";
            return Err(failure_at(path, reason));
        }
        reject_unreachable(self.client, path)
    }
}

/// Returns `false` if the counter has no effect, because no client may create children.
fn is_counter_usable(znode: &Znode) -> bool {
    znode.acl.iter().any(|entry| entry.perms & Perms::CREATE != 0)
}

fn only_if(condition: bool, permissions: i32) -> i32 {
    if condition { permissions } else { 0 }
}

fn reject_ephemeral(path: &str, old: &Found) -> Result<(), Failure> {
    if !old.stat.is_ephemeral() {
        return Ok(());
    }
    let reason = format!(
        "the target has an ephemeral znode here, which is deleted when the session {:#x} ends; \
         stop that client first",
        old.stat.ephemeral_owner
    );
    Err(failure_at(path, &reason))
}

fn denied(path: &str) -> Failure {
    let reason = "NO_AUTH: the ACL does not allow this session to write the znode's data, ACL, \
                  children or sequence counter on the target; pass --auth, with any user and \
                  password of your own if the copy creates the znode";
    failure_at(path, reason)
}
