//! Estimates the memory that the tree occupies, and how much a write would add to it.

use std::borrow::Cow;
use std::collections::HashMap;
use std::ops::{AddAssign, SubAssign};
use std::sync::Arc;

use pinfold_proto::acl::{Acl, Id};
use pinfold_proto::create_mode::CreateMode;

use crate::acl::{self, Inherited};
use crate::entry::Op;
use crate::machine::StateMachine;
use crate::node::{Node, Owner};
use crate::queues;
use crate::write::parent_of;

/// The number of digits that a sequential create appends to the path.
const SEQUENCE_DIGITS: usize = 10;

/// An estimate of memory in bytes, or a change to it. The estimate consists of the paths, the data,
/// each distinct ACL, and the [overhead](Footprint::overhead) of each znode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Footprint {
    /// The bytes of the ephemeral znodes.
    pub ephemeral: i64,
    /// The bytes of the other znodes that have no data.
    pub empty: i64,
    /// The bytes of the remaining znodes and of the ACLs.
    pub stored: i64,
}

impl Footprint {
    /// The memory for a znode's stat, its index entries and its allocations, in bytes.
    pub const ZNODE_BYTES: usize = 256;

    /// Returns the bytes that a znode at `path` counts in addition to its path and its data. The
    /// path may lack its sequence number.
    pub fn overhead(path: &str) -> usize {
        Footprint::ZNODE_BYTES + queues::outcome_bytes(path)
    }

    /// Returns the sum of all parts.
    pub fn total(&self) -> i64 {
        self.ephemeral + self.empty + self.stored
    }
}

impl AddAssign for Footprint {
    fn add_assign(&mut self, other: Footprint) {
        self.ephemeral += other.ephemeral;
        self.empty += other.empty;
        self.stored += other.stored;
    }
}

impl SubAssign for Footprint {
    fn sub_assign(&mut self, other: Footprint) {
        self.ephemeral -= other.ephemeral;
        self.empty -= other.empty;
        self.stored -= other.stored;
    }
}

/// The properties of a znode that determine its footprint.
#[derive(Clone, Copy, Debug)]
struct Shape {
    is_ephemeral: bool,
    data_bytes: usize,
}

impl Shape {
    fn of(node: &Node) -> Shape {
        let is_ephemeral = matches!(node.owner(), Owner::Session(_));
        Shape { is_ephemeral, data_bytes: node.data_length() }
    }

    fn footprint(self, path: &str) -> Footprint {
        let bytes = (Footprint::overhead(path) + path.len() + self.data_bytes) as i64;
        match self {
            Shape { is_ephemeral: true, .. } => Footprint { ephemeral: bytes, empty: 0, stored: 0 },
            Shape { data_bytes: 0, .. } => Footprint { ephemeral: 0, empty: bytes, stored: 0 },
            Shape { .. } => Footprint { ephemeral: 0, empty: 0, stored: bytes },
        }
    }
}

/// The running total of a tree's footprint.
#[derive(Debug, Default)]
pub(super) struct Meter {
    footprint: Footprint,
    /// The number of znodes that use each ACL, by the address of the shared list.
    acl_users: HashMap<usize, usize>,
}

impl Meter {
    pub(super) fn add(&mut self, path: &str, node: &Node) {
        self.footprint += Shape::of(node).footprint(path);
        if !acl::is_for_everyone(&node.acl) {
            let users = self.acl_users.entry(Arc::as_ptr(&node.acl) as usize).or_default();
            if *users == 0 {
                self.footprint.stored += acl::memory(&node.acl) as i64;
            }
            *users += 1;
        }
    }

    pub(super) fn remove(&mut self, path: &str, node: &Node) {
        self.footprint -= Shape::of(node).footprint(path);
        let address = Arc::as_ptr(&node.acl) as usize;
        if let Some(users) = self.acl_users.get_mut(&address) {
            *users -= 1;
            if *users == 0 {
                self.acl_users.remove(&address);
                self.footprint.stored -= acl::memory(&node.acl) as i64;
            }
        }
    }
}

/// The effect that a request would have on the footprint if it succeeded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Growth {
    /// The net change.
    pub change: Footprint,
    /// The index of the first operation that makes the footprint larger, or 0 if none does.
    pub first_op: usize,
    /// Whether the request creates a znode that is not ephemeral, and has data or a sequence
    /// number.
    pub creates_item: bool,
    /// Whether the request deletes a znode that it has not created itself.
    pub deletes: bool,
    /// The number of operations that delete a znode or set its data.
    pub changed: usize,
}

impl StateMachine {
    /// Returns the estimated memory of the tree.
    pub fn footprint(&self) -> Footprint {
        self.tree.meter.footprint
    }

    /// Estimates the effect if a caller with the identities `ids` applied `ops` atomically to the
    /// current state. The operations are not validated.
    pub fn growth(&self, ops: &[Op], ids: &[Id]) -> Growth {
        let mut growth = Growth::default();
        let mut first_op = None;
        // The znodes that earlier operations have changed. `None` stands for a deleted one.
        let mut changed: HashMap<&str, Option<Shape>> = HashMap::new();
        for (index, op) in ops.iter().enumerate() {
            let path = op.path();
            let total = growth.change.total();
            let stored = self.tree.get(path).map(Shape::of);
            let before = changed.get(path).copied().unwrap_or(stored);
            if let Some(acl) = self.requested_acl(op, ids) {
                growth.change.stored += self.acl_growth(&acl, ids);
            }
            growth.changed += usize::from(matches!(op, Op::Delete { .. } | Op::SetData { .. }));
            let length = |data: &Option<bytes::Bytes>| data.as_ref().map_or(0, |data| data.len());
            let (before, after) = match op {
                Op::Create { data, flags, .. } => {
                    let mode = CreateMode::from_flags(*flags).unwrap_or(CreateMode::Persistent);
                    let new = Shape { is_ephemeral: mode.is_ephemeral(), data_bytes: length(data) };
                    growth.creates_item |=
                        !new.is_ephemeral && (mode.is_sequential() || new.data_bytes > 0);
                    if mode.is_sequential() {
                        growth.change += new.footprint(&format!("{path}{:0SEQUENCE_DIGITS$}", 0));
                        (None, None)
                    } else {
                        changed.insert(path, Some(new));
                        (None, Some(new))
                    }
                }
                Op::SetData { data, .. } => {
                    // An earlier request that is still pending may create the znode.
                    let old = before.unwrap_or(Shape { is_ephemeral: false, data_bytes: 0 });
                    let new = Shape { data_bytes: length(data), ..old };
                    changed.insert(path, Some(new));
                    (Some(old), Some(new))
                }
                Op::Delete { .. } | Op::Collect { .. } => {
                    let is_untouched = changed.insert(path, None).is_none();
                    growth.deletes |= stored.is_some() || is_untouched;
                    (before, None)
                }
                Op::SetAcl { .. } | Op::Check { .. } => (None, None),
            };
            growth.change -= before.map(|old| old.footprint(path)).unwrap_or_default();
            growth.change += after.map(|new| new.footprint(path)).unwrap_or_default();
            first_op = first_op.or((growth.change.total() > total).then_some(index));
        }
        Growth { first_op: first_op.unwrap_or(0), ..growth }
    }

    /// Returns the ACL that `op` sets, or the new one that it would inherit in the current state.
    pub(crate) fn requested_acl<'a>(&self, op: &'a Op, ids: &[Id]) -> Option<Cow<'a, [Acl]>> {
        if let Op::Create { path, inherits_acl: true, .. } = op
            && let Some(parent) = parent_of(path).ok().and_then(|parent| self.tree.get(parent))
            && let Ok(Inherited::Extended(list)) = acl::inherit(&parent.acl, ids)
        {
            return Some(Cow::Owned(list));
        }
        match op {
            Op::Create { acl, .. } | Op::SetAcl { acl, .. } => Some(Cow::Borrowed(acl)),
            _ => None,
        }
    }

    /// Returns the memory of an ACL, or 0 if it is invalid or a znode already uses it.
    pub(crate) fn acl_growth(&self, list: &[Acl], ids: &[Id]) -> i64 {
        if acl::is_for_everyone(list) {
            return 0;
        }
        let Ok(list) = acl::resolve(list, ids) else { return 0 };
        let address = self.acls.get(&list).map(|shared| Arc::as_ptr(shared) as usize);
        let is_used =
            address.is_some_and(|address| self.tree.meter.acl_users.contains_key(&address));
        if is_used { 0 } else { acl::memory(&list) as i64 }
    }
}

#[cfg(test)]
mod tests {
    use pinfold_proto::acl::Perms;
    use proptest::prelude::*;

    use super::*;
    use crate::{Body, CreateKind, Entry, Outcome};

    const SESSION: i64 = 5;

    fn machine() -> StateMachine {
        let mut machine = StateMachine::new();
        apply(&mut machine, Body::CreateSession { password: [0; 16], timeout_ms: 1 });
        machine
    }

    fn apply(machine: &mut StateMachine, body: Body) -> Outcome {
        machine.apply(&Entry::internal(0, SESSION, body)).outcome
    }

    fn create(path: &str, bytes: usize, acl: Vec<Acl>, flags: i32) -> Op {
        let data = Some(vec![0; bytes].into());
        Op::Create {
            path: path.to_owned(),
            data,
            acl,
            flags,
            kind: CreateKind::Plain,
            inherits_acl: false,
        }
    }

    fn op() -> impl Strategy<Value = Op> {
        ("/[ab]", 0..3_usize, 0..4, 0..3).prop_map(|(path, bytes, flags, kind)| match kind {
            0 => create(&path, bytes, Acl::open_unsafe(), flags),
            1 => Op::SetData { path, data: Some(vec![0; bytes].into()), version: -1 },
            _ => Op::Delete { path, version: -1 },
        })
    }

    proptest! {
        #[test]
        fn growth_predicts_the_footprint(
            requests in proptest::collection::vec(proptest::collection::vec(op(), 1..4), 1..20),
        ) {
            let mut machine = machine();
            for ops in requests {
                let mut expected = machine.footprint();
                let growth = machine.growth(&ops, &[]);
                if matches!(apply(&mut machine, Body::Multi(ops)), Outcome::Multi(_)) {
                    expected += growth.change;
                }
                prop_assert_eq!(machine.footprint(), expected);
            }
            let restored = StateMachine::restore(machine.snapshot().blocks()).unwrap();
            prop_assert_eq!(restored.footprint(), machine.footprint());
        }
    }

    #[test]
    fn shared_acl_counts_once_until_its_last_znode_is_deleted() {
        let id = Id { scheme: "digest".into(), id: format!("{}:hash", "u".repeat(9000)) };
        let acl = vec![Acl { perms: Perms::READ, id }];
        let mut machine = machine();
        let initial = machine.footprint();
        for (path, is_new) in [("/a", true), ("/b", false)] {
            let op = create(path, 0, acl.clone(), 0);
            assert_eq!(machine.growth(std::slice::from_ref(&op), &[]).change.stored > 9000, is_new);
            apply(&mut machine, Body::Request(op));
        }
        for path in ["/a", "/b"] {
            assert!((9000..10_000).contains(&(machine.footprint().stored - initial.stored)));
            apply(&mut machine, Body::Request(Op::Delete { path: path.into(), version: -1 }));
        }
        assert_eq!(machine.footprint(), initial);
    }
}
