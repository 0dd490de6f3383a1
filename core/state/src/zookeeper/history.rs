//! Rebuilds a tree from a ZooKeeper snapshot and the transactions that follow it.
//!
//! ZooKeeper takes snapshots while writes continue, so a snapshot may already include some of the
//! later transactions. Those transactions are replayed anyway, as ZooKeeper does at startup.
//! Creating a znode that already exists or deleting a missing znode is therefore not an error.
//! For the same reason, a snapshot's digest may describe a later tree, and a znode may refer to an
//! ACL that was first used after ZooKeeper had written the snapshot's table of ACLs.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use pinfold_proto::OpCode;
use pinfold_proto::acl::Acl;
use pinfold_proto::jute::{self, DecodeError};
use serde::Deserialize;

use super::password;
use super::snapshot::DIGEST_VERSION;
use crate::acl::AclList;
use crate::initial::{self, CONFIG, QUOTA, ROOT, SYSTEM};
use crate::machine::StateMachine;
use crate::node::{CONTAINER_OWNER, Node, Owner};
use crate::session::Session;

/// The timeout for an orphaned session, in milliseconds. An orphaned session owns ephemeral znodes
/// but is missing from the session table. ZooKeeper closes such sessions at startup.
const ORPHANED_SESSION_TIMEOUT_MS: i32 = 4000;

/// The metadata of a znode, in the order that ZooKeeper stores it.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
pub(super) struct StoredStat {
    czxid: i64,
    mzxid: i64,
    ctime: i64,
    mtime: i64,
    version: i32,
    cversion: i32,
    aversion: i32,
    ephemeral_owner: i64,
    pzxid: i64,
}

/// A znode read from ZooKeeper's files, without its list of children.
#[derive(Clone, Debug)]
pub(super) struct Stored {
    pub(super) data: Option<Arc<[u8]>>,
    /// The ACL, or `None` until the log supplies an ACL that the snapshot lacks.
    pub(super) acl: Option<Arc<AclList>>,
    pub(super) stat: StoredStat,
}

/// A digest that ZooKeeper recorded for its tree after the transaction `zxid`.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordedDigest {
    pub(super) zxid: i64,
    value: i64,
    /// `true` if the digest comes from a snapshot, which it does not have to match.
    is_fuzzy: bool,
}

impl RecordedDigest {
    /// Returns `None` if the digest cannot be used. A ZooKeeper server has no digest right after it
    /// starts, and then records zxid 0.
    pub(super) fn new(zxid: i64, version: i32, value: i64, is_fuzzy: bool) -> Option<Self> {
        (version == DIGEST_VERSION && zxid > 0).then_some(RecordedDigest { zxid, value, is_fuzzy })
    }
}

/// The state reconstructed from the ZooKeeper snapshot and transactions read so far.
#[derive(Clone, Debug)]
pub struct History {
    nodes: HashMap<Box<str>, Stored>,
    /// The paths of the znodes that have an owner, keyed by that field. For an ephemeral znode, it
    /// is the ID of the session.
    ephemerals: HashMap<i64, BTreeSet<Box<str>>>,
    /// The session timeouts in milliseconds, keyed by session ID.
    pub(super) sessions: BTreeMap<i64, i32>,
    pub(super) last_zxid: i64,
    /// The latest tree digest recorded by ZooKeeper.
    pub(super) digest: Option<RecordedDigest>,
    /// The newest transaction that is known to exist.
    known_zxid: i64,
    /// The newest transaction in the logs so far, including those that the snapshot covers.
    logged_zxid: Option<i64>,
    /// The transactions on both sides of the latest change of epoch in the logs.
    epoch_change: Option<(i64, i64)>,
    /// `true` if a transaction has skipped a version of a znode.
    has_skipped_version: bool,
    pub(super) is_from_pinfold: bool,
}

/// The result of importing ZooKeeper's files.
#[derive(Debug)]
pub struct Adopted {
    /// The imported state, including the sessions and their passwords.
    pub state: StateMachine,
    /// The verified tree digest, which equals the digest that ZooKeeper recorded. This is `None` if
    /// ZooKeeper recorded no usable digest for the last transaction.
    pub digest: Option<i64>,
}

#[derive(Deserialize)]
struct Header {
    session: i64,
    _cxid: i32,
    zxid: i64,
    time_ms: i64,
    kind: i32,
}

#[derive(Deserialize)]
struct Create<'a> {
    path: &'a str,
    #[serde(borrow)]
    data: Option<&'a [u8]>,
    acl: Vec<Acl>,
}

#[derive(Deserialize)]
struct Set<'a> {
    path: &'a str,
    #[serde(borrow)]
    data: Option<&'a [u8]>,
    version: i32,
}

/// An operation in a multi transaction, consisting of its type and its encoded body.
#[derive(Deserialize)]
struct MultiPart<'a>(i32, #[serde(borrow)] &'a [u8]);

/// The context shared by all writes in a transaction.
#[derive(Clone, Copy)]
struct TxnContext {
    session: i64,
    zxid: i64,
    time_ms: i64,
}

impl Default for History {
    /// Returns the state of a ZooKeeper server before its first transaction.
    fn default() -> History {
        let mut history = History::empty();
        for path in [ROOT, SYSTEM, QUOTA] {
            let acl = Some(Arc::new(Acl::open_unsafe()));
            let data = Some(Arc::from([]));
            history.insert(path, Stored { data, acl, stat: StoredStat::default() });
        }
        history
    }
}

impl History {
    /// Creates a history with no znodes.
    pub(super) fn empty() -> History {
        History {
            nodes: HashMap::new(),
            ephemerals: HashMap::new(),
            sessions: BTreeMap::new(),
            last_zxid: 0,
            digest: None,
            known_zxid: 0,
            logged_zxid: None,
            epoch_change: None,
            has_skipped_version: false,
            is_from_pinfold: false,
        }
    }

    /// Returns the zxid of the last transaction included in the history.
    pub fn last_zxid(&self) -> i64 {
        self.last_zxid
    }

    /// Returns `true` if Pinfold wrote the snapshot. Such a snapshot is complete without a log, and
    /// its sessions do not use ZooKeeper's passwords.
    pub fn is_from_pinfold(&self) -> bool {
        self.is_from_pinfold
    }

    /// Records that the transaction `zxid` exists, so that the history must reach it.
    pub fn expect_zxid(&mut self, zxid: i64) {
        // The first zxid of an epoch belongs to no transaction.
        if counter_of(zxid) != 0 {
            self.known_zxid = self.known_zxid.max(zxid);
        }
    }

    /// Returns the zxid of the newest transaction that is known to exist, if the logs end before
    /// it. A snapshot that was taken during writes contains traces of later transactions.
    pub fn missing_zxid(&self) -> Option<i64> {
        (self.known_zxid > self.logged_zxid()).then_some(self.known_zxid)
    }

    /// Returns the zxid at which the logs end, or that of the snapshot if there are no logs.
    pub fn logged_zxid(&self) -> i64 {
        self.logged_zxid.unwrap_or(self.last_zxid)
    }

    /// Returns the transactions on both sides of the latest change of epoch in the logs. An epoch
    /// can end at any zxid, so only a digest proves that no transaction is missing between them.
    pub fn epoch_change(&self) -> Option<(i64, i64)> {
        self.epoch_change
    }

    /// Returns the open sessions whose IDs look like the owner field of a TTL znode, which only
    /// ZooKeeper server 255 can issue. They get new IDs, so their clients cannot resume them.
    pub fn renumbered_sessions(&self) -> Vec<i64> {
        self.sessions.keys().copied().filter(|id| !is_session_owner(*id)).collect()
    }

    pub(super) fn insert(&mut self, path: &str, node: Stored) {
        let path: Box<str> = if path.is_empty() { ROOT.into() } else { path.into() };
        // ZooKeeper also changes its membership znode outside of transactions.
        if *path != *CONFIG {
            self.expect_zxid(node.stat.mzxid.max(node.stat.pzxid));
        }
        if node.stat.ephemeral_owner != 0 {
            self.ephemerals.entry(node.stat.ephemeral_owner).or_default().insert(path.clone());
        }
        self.nodes.insert(path, node);
    }

    /// Applies a transaction from the log. Transactions at or before [`History::last_zxid`] are
    /// skipped.
    ///
    /// # Errors
    /// Returns a description of the problem if the transaction cannot be decoded or if earlier
    /// transactions are missing.
    pub fn apply(&mut self, transaction: &[u8]) -> Result<(), String> {
        let (header, body): (Header, _) =
            jute::from_bytes_prefix(transaction).map_err(|error| error.to_string())?;
        let Header { session, zxid, time_ms, kind, .. } = header;
        self.logged_zxid = self.logged_zxid.max(Some(zxid));
        if zxid <= self.last_zxid {
            return Ok(());
        }
        let starts_epoch = zxid >> 32 > self.last_zxid >> 32 && counter_of(zxid) <= 1;
        let gap =
            |(from, to)| format!("the transactions between {from:#x} and {to:#x} are missing");
        if zxid != self.last_zxid + 1 && !starts_epoch {
            return Err(gap((self.last_zxid, zxid)));
        }
        if starts_epoch && self.last_zxid > 0 {
            self.epoch_change = Some((self.last_zxid, zxid));
        }
        let txn = TxnContext { session, zxid, time_ms };
        let rest = self
            .apply_body(txn, kind, body)
            .map_err(|error| format!("transaction {zxid:#x} of type {kind}: {error}"))?;
        if let Some(change) = self.epoch_change.filter(|_| self.has_skipped_version) {
            return Err(gap(change));
        }
        self.last_zxid = zxid;
        if let Ok((version, digest)) = jute::from_bytes::<(i32, i64)>(rest) {
            self.digest = RecordedDigest::new(zxid, version, digest, false);
        }
        Ok(())
    }

    /// Applies a transaction body and returns the bytes that follow it.
    fn apply_body<'a>(
        &mut self,
        txn: TxnContext,
        kind: i32,
        body: &'a [u8],
    ) -> Result<&'a [u8], DecodeError> {
        let Some(operation) = OpCode::from_i32(kind) else {
            return Err(DecodeError::Invalid("unknown transaction type".to_owned()));
        };
        Ok(match operation {
            OpCode::Create | OpCode::Create2 => {
                let ((create, is_ephemeral, cversion), rest): ((Create<'_>, bool, i32), _) =
                    jute::from_bytes_prefix(body)?;
                let owner = if is_ephemeral { txn.session } else { 0 };
                self.create(txn, create, owner, cversion);
                rest
            }
            OpCode::CreateContainer => {
                let ((create, cversion), rest): ((Create<'_>, i32), _) =
                    jute::from_bytes_prefix(body)?;
                self.create(txn, create, CONTAINER_OWNER, cversion);
                rest
            }
            OpCode::CreateTtl => {
                let ((create, cversion, ttl_ms), rest): ((Create<'_>, i32, i64), _) =
                    jute::from_bytes_prefix(body)?;
                self.create(txn, create, Owner::Ttl(ttl_ms).encode(), cversion);
                rest
            }
            OpCode::Delete | OpCode::DeleteContainer => {
                let (path, rest): (&str, _) = jute::from_bytes_prefix(body)?;
                self.delete(txn, path);
                rest
            }
            OpCode::SetData | OpCode::Reconfig => {
                let (set, rest): (Set<'_>, _) = jute::from_bytes_prefix(body)?;
                if let Some(node) = self.nodes.get_mut(set.path) {
                    node.data = set.data.map(Arc::from);
                    let stat = &mut node.stat;
                    // The snapshot may have a later znode with the same path.
                    self.has_skipped_version |= self.epoch_change.is_some()
                        && set.path != CONFIG
                        && stat.czxid < txn.zxid
                        && set.version > stat.version.max(0).saturating_add(1);
                    stat.version = set.version;
                    stat.mzxid = txn.zxid;
                    stat.mtime = txn.time_ms;
                }
                rest
            }
            OpCode::SetAcl => {
                let ((path, acl, version), rest): ((&str, Vec<Acl>, i32), _) =
                    jute::from_bytes_prefix(body)?;
                if let Some(node) = self.nodes.get_mut(path) {
                    node.acl = Some(Arc::new(acl));
                    node.stat.aversion = version;
                }
                rest
            }
            OpCode::CreateSession => {
                let (timeout_ms, rest) = jute::from_bytes_prefix(body)?;
                self.sessions.insert(txn.session, timeout_ms);
                rest
            }
            OpCode::CloseSession => self.close_session(txn, body)?,
            OpCode::Multi => self.multi(txn, body)?,
            OpCode::Error => {
                self.skip_failed(txn);
                jute::from_bytes_prefix::<i32>(body)?.1
            }
            // ZooKeeper only logs a version check in a multi if the check passed. There is nothing
            // to replay.
            OpCode::Check => &[],
            _ => return Err(DecodeError::Invalid("the operation is not a write".to_owned())),
        })
    }

    fn multi<'a>(&mut self, txn: TxnContext, body: &'a [u8]) -> Result<&'a [u8], DecodeError> {
        let (parts, rest): (Vec<MultiPart<'_>>, _) = jute::from_bytes_prefix(body)?;
        // A failed multi is logged with error records in place of its writes.
        if parts.iter().any(|MultiPart(kind, _)| *kind == OpCode::Error.code()) {
            self.skip_failed(txn);
            return Ok(rest);
        }
        for MultiPart(kind, body) in parts {
            self.apply_body(txn, kind, body)?;
        }
        Ok(rest)
    }

    /// Handles a failed transaction, which changes nothing and records no digest. The digest of the
    /// previous transaction is carried forward.
    fn skip_failed(&mut self, txn: TxnContext) {
        if let Some(digest) = self.digest.as_mut().filter(|digest| digest.zxid == self.last_zxid) {
            digest.zxid = txn.zxid;
        }
    }

    fn create(&mut self, txn: TxnContext, create: Create<'_>, owner: i64, cversion: i32) {
        let TxnContext { zxid, time_ms, .. } = txn;
        let Some(parent) = self.nodes.get_mut(parent_of(create.path)) else { return };
        let next = if cversion == -1 { parent.stat.cversion.saturating_add(1) } else { cversion };
        if next > parent.stat.cversion {
            parent.stat.cversion = next;
            parent.stat.pzxid = zxid;
        }
        if let Some(node) = self.nodes.get_mut(create.path) {
            if node.stat.czxid == zxid && node.stat.aversion == 0 {
                node.acl.get_or_insert_with(|| Arc::new(create.acl));
            }
            return;
        }
        let stat = StoredStat {
            czxid: zxid,
            mzxid: zxid,
            ctime: time_ms,
            mtime: time_ms,
            version: 0,
            cversion: 0,
            aversion: 0,
            ephemeral_owner: owner,
            pzxid: zxid,
        };
        let data = create.data.map(Arc::from);
        let acl = Some(Arc::new(create.acl));
        self.insert(create.path, Stored { data, acl, stat });
    }

    fn delete(&mut self, txn: TxnContext, path: &str) {
        if let Some(parent) = self.nodes.get_mut(parent_of(path)) {
            parent.stat.pzxid = parent.stat.pzxid.max(txn.zxid);
        }
        let Some(node) = self.nodes.remove(path) else { return };
        if let Some(paths) = self.ephemerals.get_mut(&node.stat.ephemeral_owner) {
            paths.remove(path);
        }
    }

    /// Closes a session and deletes its ephemeral znodes. Since ZooKeeper 3.6, the transaction
    /// includes a list of those znodes, but a server can be configured to omit the list.
    fn close_session<'a>(
        &mut self,
        txn: TxnContext,
        body: &'a [u8],
    ) -> Result<&'a [u8], DecodeError> {
        /// The size of a digest record, in bytes. The record starts with its version.
        const DIGEST_LEN: usize = 12;
        let is_digest = body.len() == DIGEST_LEN && body.starts_with(&DIGEST_VERSION.to_be_bytes());
        let (listed, rest): (Vec<&str>, _) = if body.is_empty() || is_digest {
            (Vec::new(), body)
        } else {
            jute::from_bytes_prefix(body)?
        };
        self.sessions.remove(&txn.session);
        let known = self.ephemerals.remove(&txn.session).unwrap_or_default();
        let unknown = listed.into_iter().filter(|path| !known.contains(*path));
        for path in unknown.chain(known.iter().map(|path| &**path)) {
            self.delete(txn, path);
        }
        Ok(rest)
    }

    /// Converts the history into a state machine.
    ///
    /// # Errors
    /// Returns an error if a znode has no parent or no ACL, or if the digest of the tree does not
    /// match the one that ZooKeeper recorded.
    pub fn adopt(self) -> Result<Adopted, String> {
        self.adopt_with(false)
    }

    /// Converts the history like [`History::adopt`], but allows for a snapshot that was taken
    /// during writes. The snapshot's own digest may differ, and the last zxid covers every
    /// transaction that is known to exist.
    ///
    /// # Errors
    /// Returns an error if a znode has no parent or no ACL, or if the digest of the tree does not
    /// match the one in ZooKeeper's log.
    pub fn adopt_fuzzy(self) -> Result<Adopted, String> {
        let known_zxid = self.known_zxid;
        let mut adopted = self.adopt_with(true)?;
        adopted.state.last_zxid = adopted.state.last_zxid.max(known_zxid);
        Ok(adopted)
    }

    fn adopt_with(self, allows_fuzzy: bool) -> Result<Adopted, String> {
        let owned = |id| (id, self.ephemerals.get(&id).cloned().unwrap_or_default());
        let renumbered: Vec<_> = self.renumbered_sessions().into_iter().map(owned).collect();
        // ZooKeeper's digest covers the original IDs, so it is verified first.
        let mut adopted = self.into_verified_state(allows_fuzzy)?;
        for (id, paths) in &renumbered {
            renumber_session(&mut adopted.state, *id, paths);
        }
        Ok(adopted)
    }

    fn into_verified_state(self, allows_fuzzy: bool) -> Result<Adopted, String> {
        let History { mut nodes, ephemerals, sessions, last_zxid, digest, .. } = self;
        let mut machine = StateMachine::empty();
        // Drop ZooKeeper's membership, because Pinfold servers maintain their own.
        nodes.remove(CONFIG);
        let mut nodes: Vec<(Box<str>, Stored)> = nodes.into_iter().collect();
        // Sorting by path puts parents before their children.
        nodes.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        for (path, Stored { data, acl, stat }) in nodes {
            let acl = acl.ok_or_else(|| {
                format!(
                    "the snapshot lacks the ACL of {path:?}, which was set while the snapshot was \
                     being written; import it with its transaction logs, or take another snapshot"
                )
            })?;
            let node = Node {
                data,
                acl: machine.acls.intern(Arc::unwrap_or_clone(acl)),
                czxid: stat.czxid,
                mzxid: stat.mzxid,
                pzxid: stat.pzxid,
                ctime_ms: stat.ctime,
                mtime_ms: stat.mtime,
                version: stat.version,
                creations: stat.cversion,
                skipped: 0,
                aversion: stat.aversion,
                owner: stat.ephemeral_owner,
                children: None,
            };
            let parent = parent_of(&path);
            match &*path {
                ROOT => machine.tree.insert_unlinked(ROOT.into(), node),
                path if machine.tree.get(parent).is_some() => {
                    machine.tree.insert(&path.into(), parent, node, |_| {});
                }
                path => return Err(format!("the parent of {path:?} is missing")),
            }
        }
        initial::create_builtin_nodes(&mut machine);
        for (id, timeout_ms) in &sessions {
            open_session(&mut machine, *id, *timeout_ms);
        }
        let owners = ephemerals.iter().filter(|(_, paths)| !paths.is_empty()).map(|(id, _)| *id);
        for id in owners.filter(|id| is_session_owner(*id) && !sessions.contains_key(id)) {
            open_session(&mut machine, id, ORPHANED_SESSION_TIMEOUT_MS);
        }
        // Recompute quota usage, because ZooKeeper servers track it locally and never log it.
        let quotas: Vec<_> = machine.quotas().map(|quota| quota.path).collect();
        for path in quotas {
            machine.init_stats(&format!("{QUOTA}{path}/zookeeper_stats"));
        }
        machine.last_zxid = last_zxid;
        let Some(expected) = digest.filter(|digest| digest.zxid == last_zxid) else {
            return Ok(Adopted { state: machine, digest: None });
        };
        match machine.snapshot().zookeeper_digest() {
            found if found == expected.value => Ok(Adopted { state: machine, digest: Some(found) }),
            _ if expected.is_fuzzy && allows_fuzzy => Ok(Adopted { state: machine, digest: None }),
            found => Err(format!(
                "digest mismatch: the tree has digest {found:x}, but ZooKeeper recorded {:x}",
                expected.value
            )),
        }
    }
}

/// Returns the position of a zxid within its epoch.
fn counter_of(zxid: i64) -> u32 {
    zxid as u32
}

fn open_session(machine: &mut StateMachine, id: i64, timeout_ms: i32) {
    let session = Session { password: password(id), timeout_ms, attachment: 0 };
    machine.sessions.open(id, session);
}

/// Returns `true` if a znode with this owner field is ephemeral.
fn is_session_owner(owner: i64) -> bool {
    matches!(Owner::decode(owner), Owner::Session(_))
}

/// Moves the session `id` and its znodes at `paths` to an ID that marks those znodes as ephemeral.
fn renumber_session(machine: &mut StateMachine, id: i64, paths: &BTreeSet<Box<str>>) {
    let Some(timeout_ms) = machine.sessions.get(id).map(|session| session.timeout_ms) else {
        return;
    };
    let mut new_id = id | 1 << 55;
    while machine.sessions.get(new_id).is_some() {
        new_id += 1;
    }
    machine.sessions.close(id);
    open_session(machine, new_id, timeout_ms);
    for path in paths {
        if let Some(node) = machine.tree.get(path).cloned()
            && machine.tree.remove(path, parent_of(path), |_| {}).is_some()
        {
            let node = Node { owner: new_id, ..node };
            machine.tree.insert(&(&**path).into(), parent_of(path), node, |_| {});
        }
    }
}

fn parent_of(path: &str) -> &str {
    match path.rfind('/') {
        None | Some(0) => ROOT,
        Some(at) => &path[..at],
    }
}
