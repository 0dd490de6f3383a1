//! Write operations on the tree.
//!
//! Each operation runs all of its checks before it changes anything. The checks run in the same
//! order as in ZooKeeper, so that clients see the same errors.

use std::sync::Arc;

use arcstr::ArcStr;
use pinfold_proto::acl::{Acl, Perms};
use pinfold_proto::create_mode::CreateMode;
use pinfold_proto::error::ErrorCode;
use pinfold_proto::path as paths;

use crate::acl::{self, Inherited};
use crate::entry::{CreateKind, Op};
use crate::initial::{self, CONFIG, ROOT};
use crate::machine::{OpOutcome, StateMachine, TreeEventKind, Write};
use crate::node::{Node, Owner, TTL_MAX_MS};
use crate::quota::UsageChange;

/// The parameters of a create operation.
struct CreateParams<'a> {
    path: &'a str,
    data: Option<&'a [u8]>,
    acl: &'a [Acl],
    flags: i32,
    kind: CreateKind,
    inherits_acl: bool,
}

impl StateMachine {
    pub(crate) fn write(&mut self, write: &mut Write<'_>, op: &Op) -> Result<OpOutcome, ErrorCode> {
        match op {
            Op::Create { path, data, acl, flags, kind, inherits_acl } => self.create(
                write,
                &CreateParams {
                    path,
                    data: data.as_deref(),
                    acl,
                    flags: *flags,
                    kind: *kind,
                    inherits_acl: *inherits_acl,
                },
            ),
            Op::Delete { path, version } => self.delete(write, path, *version),
            Op::SetData { path, data, version } => {
                self.set_data(write, path, data.as_deref(), *version)
            }
            Op::SetAcl { path, acl, version } => self.set_acl(write, path, acl, *version),
            Op::Check { path, version } => self.check(write, path, *version),
            Op::Collect { path, unused_after_ms } => self.collect(write, path, *unused_after_ms),
        }
    }

    fn check_session(&self, write: &Write<'_>) -> Result<(), ErrorCode> {
        match self.sessions.get(write.session_id) {
            Some(_) => Ok(()),
            None => Err(ErrorCode::SessionExpired),
        }
    }

    fn node(&self, path: &str) -> Result<&Node, ErrorCode> {
        self.tree.get(path).ok_or(ErrorCode::NoNode)
    }

    fn create(
        &mut self,
        write: &mut Write<'_>,
        params: &CreateParams<'_>,
    ) -> Result<OpOutcome, ErrorCode> {
        let mode = CreateMode::from_flags(params.flags).ok_or(ErrorCode::BadArguments)?;
        let owner = owner_of(write.session_id, params.kind, mode)?;
        self.check_session(write)?;
        let parent_path = parent_of(params.path)?;
        let mut acl = self.acls.resolve(params.acl, write.auth)?;
        let parent = self.tree.get(parent_path).ok_or(ErrorCode::NoNode)?;
        check_permission(parent, Perms::CREATE, write)?;
        if params.inherits_acl {
            match acl::inherit(&parent.acl, write.auth)? {
                Inherited::Nothing => {}
                Inherited::Same => acl = parent.acl.clone(),
                Inherited::Extended(list) => acl = self.acls.intern(list),
            }
        }
        let path: ArcStr = if mode.is_sequential() {
            parent.sequential_path(params.path).into()
        } else {
            params.path.into()
        };
        paths::validate(&path).map_err(|_| ErrorCode::BadArguments)?;
        if self.tree.get(&path).is_some() {
            return Err(ErrorCode::NodeExists);
        }
        if matches!(parent.owner(), Owner::Session(_)) {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        let added = UsageChange { nodes: 1, bytes: params.data.map_or(0, <[u8]>::len) as i64 };
        self.check_quota(write, &path, added)?;

        // Every check has passed. Nothing below may fail, because only a multi is rolled back.
        let node = Node {
            data: params.data.map(Arc::from),
            acl,
            czxid: write.zxid,
            mzxid: write.zxid,
            pzxid: write.zxid,
            ctime_ms: write.time_ms,
            mtime_ms: write.time_ms,
            version: 0,
            creations: 0,
            skipped: 0,
            aversion: 0,
            owner: owner.encode(),
            children: None,
        };
        let stat = node.stat();
        let own_acl = node.acl.clone();
        let zxid = write.zxid;
        let parent = self.tree.insert(&path, parent_path, node, |parent| {
            // Once a counter that is not wide reaches `i32::MAX`, we stop updating both the
            // counter and `pzxid`. ZooKeeper behaves the same way, because it ignores an update
            // that would wrap the counter to a smaller value.
            if parent.advance_counter(1) {
                parent.pzxid = zxid;
                parent.skipped = 0;
            }
        });
        write.event(TreeEventKind::Created, &path, &own_acl);
        if let Some((parent_path, parent)) = parent {
            write.event(TreeEventKind::ChildrenChanged, parent_path, &parent.acl);
        }
        self.init_stats(&path);
        self.charge(&path, added);
        Ok(OpOutcome::Created { path, stat })
    }

    fn delete(
        &mut self,
        write: &mut Write<'_>,
        path: &str,
        version: i32,
    ) -> Result<OpOutcome, ErrorCode> {
        self.check_session(write)?;
        if initial::is_permanent(path) {
            return Err(ErrorCode::BadArguments);
        }
        let parent = self.node(parent_of(path)?)?;
        check_permission(parent, Perms::DELETE, write)?;
        let node = self.node(path)?;
        expect_version(node.version, version)?;
        if node.child_count() > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        self.remove(write, path);
        Ok(OpOutcome::Deleted)
    }

    /// Deletes a znode and records the resulting watch events. The caller must have checked that
    /// the deletion is allowed.
    pub(crate) fn remove(&mut self, write: &mut Write<'_>, path: &str) {
        let Ok(parent_path) = parent_of(path) else { return };
        let zxid = write.zxid;
        let change = |parent: &mut Node| {
            parent.pzxid = parent.pzxid.max(zxid);
            parent.skipped = 0;
        };
        let Some(removed) = self.tree.remove(path, parent_path, change) else { return };
        write.event(TreeEventKind::Deleted, &removed.path, &removed.node.acl);
        if let Some((parent_path, parent)) = removed.parent {
            write.event(TreeEventKind::ChildrenChanged, parent_path, &parent.acl);
        }
        let length = removed.node.data_length() as i64;
        self.charge(path, UsageChange { nodes: -1, bytes: -length });
    }

    fn set_data(
        &mut self,
        write: &mut Write<'_>,
        path: &str,
        data: Option<&[u8]>,
        version: i32,
    ) -> Result<OpOutcome, ErrorCode> {
        self.check_session(write)?;
        paths::validate(path).map_err(|_| ErrorCode::BadArguments)?;
        let node = self.node(path)?;
        check_permission(node, Perms::WRITE, write)?;
        // This znode defines the ensemble's membership, so only a reconfiguration may change it.
        if path == CONFIG {
            return Err(ErrorCode::NoAuth);
        }
        // The version of this znode is part of its counter.
        if node.has_wide_counter() {
            return Err(ErrorCode::BadArguments);
        }
        let added = UsageChange {
            nodes: 0,
            bytes: data.map_or(0, <[u8]>::len) as i64 - node.data_length() as i64,
        };
        self.check_quota(write, path, added)?;
        let next = expect_version(node.version, version)?;
        let changed = self.tree.update(path, |node| {
            node.data = data.map(Arc::from);
            node.version = next;
            node.mzxid = write.zxid;
            node.mtime_ms = write.time_ms;
        });
        let (stored_path, node) = changed.ok_or(ErrorCode::NoNode)?;
        write.event(TreeEventKind::DataChanged, stored_path, &node.acl);
        let mut stat = node.stat();
        // `charge` updates the quota's stats znode. The client may have written to that same znode,
        // so we read the `Stat` again.
        if self.charge(path, added) {
            stat = self.node(path)?.stat();
        }
        Ok(OpOutcome::Stat(stat))
    }

    fn set_acl(
        &mut self,
        write: &mut Write<'_>,
        path: &str,
        acl: &[Acl],
        version: i32,
    ) -> Result<OpOutcome, ErrorCode> {
        self.check_session(write)?;
        paths::validate(path).map_err(|_| ErrorCode::BadArguments)?;
        let acl = self.acls.resolve(acl, write.auth)?;
        let node = self.node(path)?;
        check_permission(node, Perms::ADMIN, write)?;
        let next = expect_version(node.aversion, version)?;
        self.tree.update(path, |node| {
            node.acl = acl;
            node.aversion = next;
        });
        Ok(OpOutcome::Stat(self.node(path)?.stat()))
    }

    fn check(
        &mut self,
        write: &mut Write<'_>,
        path: &str,
        version: i32,
    ) -> Result<OpOutcome, ErrorCode> {
        self.check_session(write)?;
        paths::validate(path).map_err(|_| ErrorCode::BadArguments)?;
        let node = self.node(path)?;
        check_permission(node, Perms::READ, write)?;
        expect_version(node.version, version)?;
        Ok(OpOutcome::Checked)
    }

    fn collect(
        &mut self,
        write: &mut Write<'_>,
        path: &str,
        unused_after_ms: i64,
    ) -> Result<OpOutcome, ErrorCode> {
        let node = self.node(path)?;
        if !is_collectable(node, write.time_ms, unused_after_ms) {
            return Err(ErrorCode::BadArguments);
        }
        self.remove(write, path);
        Ok(OpOutcome::Deleted)
    }
}

/// Returns `true` if `node` has no children and is eligible for collection.
///
/// A container is eligible once it has had a child. If `unused_after_ms` is not 0, a container is
/// also eligible after it has been unused for longer than that time. A TTL znode is eligible once
/// its TTL has elapsed.
pub(crate) fn is_collectable(node: &Node, now_ms: i64, unused_after_ms: i64) -> bool {
    node.child_count() == 0
        && match node.owner() {
            Owner::Container if node.counter() > 0 => true,
            Owner::Container => {
                unused_after_ms > 0 && now_ms.saturating_sub(node.mtime_ms) > unused_after_ms
            }
            Owner::Ttl(ttl_ms) => now_ms.saturating_sub(node.mtime_ms) > ttl_ms,
            Owner::None | Owner::Session(_) => false,
        }
}

/// Returns the owner of a new znode.
fn owner_of(session_id: i64, kind: CreateKind, mode: CreateMode) -> Result<Owner, ErrorCode> {
    match (kind, mode) {
        (CreateKind::Plain, CreateMode::Persistent | CreateMode::PersistentSequential) => {
            Ok(Owner::None)
        }
        (CreateKind::Plain, CreateMode::Ephemeral | CreateMode::EphemeralSequential) => {
            Ok(Owner::Session(session_id))
        }
        (CreateKind::Container, CreateMode::Container) => Ok(Owner::Container),
        // As in ZooKeeper, a plain create with the container flag creates a persistent znode. Some
        // clients rely on this behavior. For example, aiozk creates its chroot this way.
        (CreateKind::Plain, CreateMode::Container) => Ok(Owner::None),
        (
            CreateKind::Ttl { ttl_ms, enabled },
            CreateMode::PersistentTtl | CreateMode::PersistentSequentialTtl,
        ) => {
            if !enabled {
                return Err(ErrorCode::Unimplemented);
            }
            if !(1..=TTL_MAX_MS).contains(&ttl_ms) {
                return Err(ErrorCode::BadArguments);
            }
            Ok(Owner::Ttl(ttl_ms))
        }
        // The opcode contradicts the create flags. ZooKeeper silently uses the opcode and ignores
        // the flags, but Pinfold rejects the request.
        _ => Err(ErrorCode::BadArguments),
    }
}

pub(crate) fn parent_of(path: &str) -> Result<&str, ErrorCode> {
    match path.rfind('/') {
        _ if path.contains('\0') => Err(ErrorCode::BadArguments),
        None => Err(ErrorCode::BadArguments),
        Some(0) => Ok(ROOT),
        Some(at) => Ok(&path[..at]),
    }
}

fn check_permission(node: &Node, perms: i32, write: &Write<'_>) -> Result<(), ErrorCode> {
    if acl::allows(&node.acl, perms, write.auth) { Ok(()) } else { Err(ErrorCode::NoAuth) }
}

/// Checks the expected version and returns the next version. The value -1 is skipped because it
/// means "any version" in requests.
fn expect_version(current: i32, expected: i32) -> Result<i32, ErrorCode> {
    if expected != -1 && expected != current {
        return Err(ErrorCode::BadVersion);
    }
    match current.wrapping_add(1) {
        -1 => Ok(0),
        next => Ok(next),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_wraps_around_and_skips_minus_one() {
        assert_eq!(expect_version(i32::MAX, i32::MAX), Ok(i32::MIN));
        assert_eq!(expect_version(i32::MIN, -1), Ok(i32::MIN + 1));
        assert_eq!(expect_version(-2, -2), Ok(0));
        assert_eq!(expect_version(5, 4), Err(ErrorCode::BadVersion));
    }
}
