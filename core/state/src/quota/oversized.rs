//! Measures the unusually long paths and ACLs under each quota.
//!
//! As in ZooKeeper, a quota counts only data. A server uses these totals to refuse a write before
//! it enters the log. They never affect the outcome of an entry, and are not part of the digest.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Bound;
use std::sync::Arc;

use arcstr::ArcStr;
use pinfold_proto::acl::{Acl, Id};

use super::{BYTES_HARD, LIMITS, Quotas};
use crate::acl::{self, AclList};
use crate::entry::Op;
use crate::machine::StateMachine;

/// The length of the longest path that is free, in bytes.
const ORDINARY_PATH_BYTES: usize = 512;
/// The memory of each ACL that is free, in bytes. This is enough for about 20 `digest` entries.
const ORDINARY_ACL_BYTES: usize = 4096;
/// The length of the longest sequence number, which a create reserves in its path.
const SEQUENCE_BYTES: usize = 19;
/// The allowance under a small quota, in bytes. It fits an ACL with 1,000 `digest` entries.
const MIN_ALLOWANCE: i64 = 256 << 10;

/// The memory of the long paths and ACLs in the tree.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The bytes by the [start](start_of) of the path that they are charged to.
    by_path: BTreeMap<Box<str>, i64>,
    /// The sums of `by_path` for each quota.
    by_quota: HashMap<ArcStr, i64>,
    /// The long ACLs, by the address of the shared list.
    acls: HashMap<usize, LongAcl>,
}

/// An ACL that is charged once, to the first znode that used it.
#[derive(Debug)]
struct LongAcl {
    users: usize,
    charged_to: Box<str>,
    bytes: i64,
}

/// The long paths and ACLs that a request would add under one hard byte quota.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OversizedGrowth {
    /// The path that the quota is set on.
    pub quota: ArcStr,
    /// The index of the first operation that adds any.
    pub first_op: usize,
    /// The bytes that the request adds.
    pub added: i64,
    /// The bytes that are left of the quota's allowance. This can be negative.
    pub room: i64,
    /// A hash of the ACLs that the request adds, or `None` if it also adds a long path. Requests
    /// with the same hash share their ACLs, so only the first one adds anything.
    pub acls: Option<u64>,
}

/// The sum of the operations of a request under one quota.
#[derive(Default)]
struct Tally {
    first_op: Option<usize>,
    added: i64,
    has_long_path: bool,
    acls: DefaultHasher,
}

/// Returns the part of `path` that the ledger keeps. An ACL can stay charged to a deleted znode,
/// whose whole path must not stay in memory.
fn start_of(path: &str) -> &str {
    &path[..path.floor_char_boundary(ORDINARY_PATH_BYTES)]
}

/// Returns `bytes` if it exceeds `ordinary`, and 0 otherwise.
fn if_above(bytes: usize, ordinary: usize) -> i64 {
    if bytes > ordinary { bytes as i64 } else { 0 }
}

/// Returns the bytes that are charged for an ACL that needs `memory` bytes.
fn acl_excess(memory: usize) -> i64 {
    memory.saturating_sub(ORDINARY_ACL_BYTES) as i64
}

impl Quotas {
    /// Counts the path of a znode that was created (`sign` is 1) or deleted (`sign` is -1).
    pub(crate) fn count_path(&mut self, path: &str, sign: i64) {
        if path.len() > ORDINARY_PATH_BYTES {
            self.charge_oversized(start_of(path), sign * path.len() as i64);
        }
    }

    /// Counts that the znode at `path` has started to use `list`.
    pub(crate) fn add_acl(&mut self, path: &str, list: &Arc<AclList>) {
        let bytes = acl_excess(acl::memory(list));
        if bytes == 0 {
            return;
        }
        let unused = || LongAcl { users: 0, charged_to: start_of(path).into(), bytes };
        let known = self.oversized.acls.entry(Arc::as_ptr(list) as usize).or_insert_with(unused);
        known.users += 1;
        if known.users == 1 {
            self.charge_oversized(start_of(path), bytes);
        }
    }

    /// Counts that a znode has stopped using the ACL at the address `list`.
    pub(crate) fn remove_acl(&mut self, list: *const AclList) {
        let Some(known) = self.oversized.acls.get_mut(&(list as usize)) else { return };
        known.users -= 1;
        if known.users == 0
            && let Some(unused) = self.oversized.acls.remove(&(list as usize))
        {
            self.charge_oversized(&unused.charged_to, -unused.bytes);
        }
    }

    /// Calls `change`, which adds or removes the quota on `owner`, and moves the charges below
    /// `owner` to the quotas that cover them afterwards.
    pub(super) fn recharge(&mut self, owner: &str, change: impl FnOnce(&mut Quotas)) {
        let later =
            self.oversized.by_path.range::<str, _>((Bound::Included(owner), Bound::Unbounded));
        let below = later.take_while(|(path, _)| path.starts_with(owner));
        let charges: Vec<_> = below.map(|(path, bytes)| (path.clone(), *bytes)).collect();
        for (path, bytes) in &charges {
            self.charge_oversized(path, -bytes);
        }
        change(self);
        for (path, bytes) in &charges {
            self.charge_oversized(path, *bytes);
        }
    }

    fn charge_oversized(&mut self, path: &str, bytes: i64) {
        let total = self.oversized.by_path.entry(path.into()).or_default();
        *total += bytes;
        if *total == 0 {
            self.oversized.by_path.remove(path);
        }
        let Some(owner) = self.closest_quota(path) else { return };
        let total = self.oversized.by_quota.entry(owner.clone()).or_default();
        *total += bytes;
        if *total == 0 {
            self.oversized.by_quota.remove(&owner);
        }
    }
}

impl OversizedGrowth {
    /// Returns `false` if `op` cannot add a long path or ACL for a caller with the identities
    /// `ids`. This needs no access to the state.
    pub fn is_possible(op: &Op, ids: &[Id]) -> bool {
        let (Op::Create { acl: list, path, .. } | Op::SetAcl { acl: list, path, .. }) = op else {
            return false;
        };
        let is_long = |list: &[Acl]| acl::memory(list) > ORDINARY_ACL_BYTES;
        let expands = list.iter().any(|entry| entry.id.scheme == "auth");
        path.len() + SEQUENCE_BYTES > ORDINARY_PATH_BYTES
            || matches!(op, Op::Create { inherits_acl: true, .. })
            || is_long(list)
            || expands && acl::resolve(list, ids).is_ok_and(|list| is_long(&list))
    }
}

impl StateMachine {
    /// Estimates what `ops` would add under each hard byte quota, for a caller with the identities
    /// `ids`. A quota allows as many bytes of long paths and ACLs as it allows of data.
    pub fn oversized_growth(&self, ops: &[Op], ids: &[Id]) -> Vec<OversizedGrowth> {
        let quotas = self.tree.quotas();
        let mut by_quota = BTreeMap::<ArcStr, Tally>::new();
        let mut seen = HashSet::new();
        for (index, op) in ops.iter().enumerate() {
            let Some(owner) = quotas.closest_quota(start_of(op.path())) else { continue };
            let tally = by_quota.entry(owner).or_default();
            let path_bytes = if_above(op.path().len() + SEQUENCE_BYTES, ORDINARY_PATH_BYTES);
            let mut bytes = match op {
                Op::Create { .. } => path_bytes,
                Op::Delete { .. } => -path_bytes,
                _ => 0,
            };
            tally.has_long_path |= bytes > 0;
            if let Some(list) = self.requested_acl(op, ids)
                && seen.insert(list.clone())
            {
                bytes += acl_excess(self.acl_growth(&list, ids) as usize);
                acl::resolve(&list, ids).ok().hash(&mut tally.acls);
            }
            tally.first_op = tally.first_op.or((bytes > 0).then_some(index));
            tally.added += bytes;
        }
        let growth = |(quota, tally): (ArcStr, Tally)| {
            let limit = self.read_values(&quota, LIMITS)?.get(BYTES_HARD);
            let used = quotas.oversized.by_quota.get(&quota).copied().unwrap_or(0);
            (limit >= 0 && tally.added > 0).then_some(OversizedGrowth {
                quota,
                first_op: tally.first_op?,
                added: tally.added,
                room: limit.max(MIN_ALLOWANCE) - used,
                acls: (!tally.has_long_path).then(|| tally.acls.finish()),
            })
        };
        by_quota.into_iter().filter_map(growth).collect()
    }
}

#[cfg(test)]
mod tests {
    use pinfold_proto::acl::Perms;

    use super::*;
    use crate::{Body, CreateKind, Entry};

    fn create(path: &str, acl: Vec<Acl>) -> Op {
        Op::Create {
            path: path.to_owned(),
            data: None,
            acl,
            flags: 0,
            kind: CreateKind::Plain,
            inherits_acl: false,
        }
    }

    #[test]
    fn charges_follow_the_quotas_the_znodes_and_a_snapshot() {
        let totals = |state: &StateMachine| {
            let by_quota = &state.tree.quotas().oversized.by_quota;
            ["/a", "/a/b"].map(|quota| by_quota.get(quota).copied().unwrap_or(0))
        };
        let mut state = StateMachine::new();
        let session = Body::CreateSession { password: [0; 16], timeout_ms: 1 };
        state.apply(&Entry::internal(0, 5, session));
        let mut apply = |ops: Vec<Op>| {
            state.apply(&Entry::internal(0, 5, Body::Multi(ops)));
            assert_eq!(
                totals(&StateMachine::restore(state.snapshot().blocks()).unwrap()),
                totals(&state)
            );
            totals(&state)
        };
        let open = |path: &str| create(path, Acl::open_unsafe());
        let delete = |path: &str| Op::Delete { path: path.to_owned(), version: -1 };
        let reader = Acl { perms: Perms::READ, id: Id::new("digest", format!("{:6000}:h", "")) };
        let list = [Acl::open_unsafe(), vec![reader]].concat();
        let long = format!("/a/b/{:n<995}", "");
        let acl_bytes = acl::memory(&list) as i64 - 4096;
        let [outer, inner] = ["/a", "/a/b"].map(|path| format!("/zookeeper/quota{path}{LIMITS}"));

        apply(["/a", "/a/b", &long, "/zookeeper/quota/a", "/zookeeper/quota/a/b"].map(open).into());
        assert_eq!(apply(vec![open(&outer)]), [1000, 0]);
        let shared = vec![create("/a/x", list.clone()), create("/a/y", list)];
        assert_eq!(apply(shared), [1000 + acl_bytes, 0]);
        assert_eq!(apply(vec![open(&inner), delete("/a/x")]), [acl_bytes, 1000]);
        let reset = Op::SetAcl { path: "/a/y".into(), acl: Acl::open_unsafe(), version: -1 };
        assert_eq!(apply(vec![reset.clone(), delete(&inner), delete("/none")]), [acl_bytes, 1000]);
        assert_eq!(apply(vec![reset, delete(&inner)]), [1000, 0]);
        assert_eq!(apply(vec![delete(&long)]), [0, 0]);
        assert!(state.tree.quotas().oversized.by_path.is_empty());
    }
}
