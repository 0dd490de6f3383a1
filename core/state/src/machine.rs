//! The state machine, which applies log entries and returns their outcomes and watch events.

use std::ops::Range;
use std::sync::Arc;

use arcstr::ArcStr;
use bytes::Bytes;
use pinfold_proto::Configuration;
use pinfold_proto::error::ErrorCode;
use pinfold_proto::stat::Stat;

use crate::acl::{AclList, AclPool};
use crate::entry::{Body, Entry, Op};
use crate::initial;
use crate::quota::Exceeded;
use crate::reconfiguration::new_history::zxid_at;
use crate::restore::{RestoreChanges, RestoreRecord};
use crate::session::{Session, SessionTable};
use crate::tree::Tree;

/// The result of applying a log entry.
#[derive(Clone, Debug)]
pub struct Applied {
    /// The zxid of the entry. Failed writes also have a zxid.
    pub zxid: i64,
    /// The outcome of the entry.
    pub outcome: Outcome,
    /// The events to deliver to watchers, in order.
    pub events: Vec<TreeEvent>,
    /// The quota limits that the entry exceeded. This includes any limit that caused the entry to
    /// be rejected.
    pub exceeded: Vec<Exceeded>,
}

/// The outcome of a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// A new epoch started.
    Epoch,
    /// The session was opened.
    SessionOpened,
    /// The session was resumed on a new connection.
    SessionAttached {
        /// The session's new attachment number, which identifies the new connection. Subsequent
        /// entries from the session must carry this number.
        attachment: u32,
    },
    /// The session was closed and its ephemeral znodes were deleted.
    SessionClosed,
    /// A single write succeeded.
    Done(OpOutcome),
    /// All writes in a multi succeeded.
    Multi(Vec<OpOutcome>),
    /// A multi was rolled back because one of its writes failed.
    MultiFailed {
        /// The zero-based index of the write that failed.
        index: usize,
        /// The reason why the write failed.
        error: ErrorCode,
    },
    /// The ensemble was bootstrapped with its initial configuration.
    Founded,
    /// A membership change was accepted and is pending. A later entry reports the final result.
    Pending,
    /// The data was replaced with the contents of a snapshot.
    Restored,
    /// The entry failed with the given error and had no effect.
    Failed(ErrorCode),
}

/// The result of a successful write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpOutcome {
    /// A znode was created.
    Created {
        /// The full path of the new znode, including any sequence number.
        path: ArcStr,
        /// The initial stat of the new znode.
        stat: Stat,
    },
    /// A znode was deleted.
    Deleted,
    /// A znode's data or ACL was set. Contains the updated stat.
    Stat(Stat),
    /// A version check passed.
    Checked,
    /// A membership change took effect.
    Configured {
        /// The new contents of `/zookeeper/config`.
        text: Bytes,
        /// The updated stat of `/zookeeper/config`.
        stat: Stat,
    },
}

/// A change to the tree that may trigger watches.
#[derive(Clone, Debug)]
pub struct TreeEvent {
    /// The type of change.
    pub kind: TreeEventKind,
    /// The path of the affected znode.
    pub path: ArcStr,
    /// The zxid of the entry that caused the change.
    pub zxid: i64,
    /// The znode's ACL. Clients without permission to read the znode do not receive the event.
    pub acl: Arc<AclList>,
}

/// The type of a [`TreeEvent`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TreeEventKind {
    /// The znode was created.
    Created,
    /// The znode was deleted.
    Deleted,
    /// The znode's data was set.
    DataChanged,
    /// A child of the znode was created or deleted.
    ChildrenChanged,
}

/// The replicated state, which consists of the znode tree, the sessions and the last zxid.
///
/// A single thread applies entries. Any number of threads may read the state between calls to
/// `apply`.
#[derive(Debug)]
pub struct StateMachine {
    pub(crate) tree: Tree,
    pub(crate) acls: AclPool,
    pub(crate) sessions: SessionTable,
    pub(crate) last_zxid: i64,
    /// The target configuration of the pending membership change, if there is one.
    pub(crate) pending: Option<Configuration>,
    /// The zxids of the history that the last restore or import left behind. A client that has
    /// seen one of them may know writes that this state lacks. Not part of the digest.
    pub(crate) lost_zxids: Range<i64>,
    /// The changes of the last `Restore` entry that this instance applied.
    pub(crate) last_restore: Option<RestoreChanges>,
    /// The zxids and sequence numbers that restores have skipped.
    pub(crate) restores: RestoreRecord,
}

impl Default for StateMachine {
    fn default() -> Self {
        StateMachine::new()
    }
}

impl StateMachine {
    /// Creates the initial state, which contains only the built-in znodes.
    pub fn new() -> StateMachine {
        let mut machine = StateMachine::empty();
        initial::create_builtin_nodes(&mut machine);
        machine
    }

    /// Creates a state with no znodes, to be populated from a snapshot.
    pub(crate) fn empty() -> StateMachine {
        StateMachine {
            tree: Tree::default(),
            acls: AclPool::default(),
            sessions: SessionTable::default(),
            last_zxid: 0,
            pending: None,
            lost_zxids: 0..0,
            last_restore: None,
            restores: RestoreRecord::default(),
        }
    }

    /// Returns the zxid of the last applied entry, or 0 if no entry has been applied.
    pub fn last_zxid(&self) -> i64 {
        self.last_zxid
    }

    /// Returns the table of open sessions.
    pub fn sessions(&self) -> &SessionTable {
        &self.sessions
    }

    /// Replaces the password of every session with the result of `generate`.
    ///
    /// # Errors
    /// Returns the first error from `generate`, and leaves the sessions unchanged.
    pub fn replace_passwords<E>(
        &mut self,
        mut generate: impl FnMut() -> Result<[u8; 16], E>,
    ) -> Result<(), E> {
        let mut sessions = SessionTable::default();
        for (id, session) in self.sessions.iter() {
            sessions.open(id, Session { password: generate()?, ..session.clone() });
        }
        self.sessions = sessions;
        Ok(())
    }

    /// Applies the next log entry. The result depends only on the current state and the entry.
    pub fn apply(&mut self, entry: &Entry) -> Applied {
        self.last_zxid = self.next_zxid(entry);
        let mut write = Write {
            time_ms: entry.time_ms,
            zxid: self.last_zxid,
            session_id: entry.session_id,
            auth: &entry.auth,
            enforce_quota: entry.enforce_quota,
            events: Vec::new(),
            exceeded: Vec::new(),
        };
        let outcome = match &entry.body {
            // An entry from a connection that the session has left must have no effect.
            _ if self.has_moved(entry) => Outcome::Failed(ErrorCode::SessionMoved),
            Body::Epoch => Outcome::Epoch,
            Body::Attach { password, timeout_ms } => {
                match self.sessions.attach(entry.session_id, password, *timeout_ms) {
                    Some(attachment) => Outcome::SessionAttached { attachment },
                    None => Outcome::Failed(ErrorCode::SessionExpired),
                }
            }
            Body::CreateSession { password, timeout_ms } => {
                let session =
                    Session { password: *password, timeout_ms: *timeout_ms, attachment: 0 };
                if self.sessions.open(entry.session_id, session) {
                    Outcome::SessionOpened
                } else {
                    Outcome::Failed(ErrorCode::RuntimeInconsistency)
                }
            }
            Body::CloseSession => self.close_session(&mut write),
            Body::Request(op) => match self.write(&mut write, op) {
                Ok(done) => Outcome::Done(done),
                Err(error) => Outcome::Failed(error),
            },
            Body::Multi(ops) => self.multi(&mut write, ops),
            Body::Void(error) => Outcome::Failed(*error),
            Body::Found(initial_config) => self.bootstrap(initial_config),
            Body::Reconfigure(request) => {
                self.reconfigure(&write, request).unwrap_or_else(Outcome::Failed)
            }
            Body::Activate { asked } => self.activate(&mut write, *asked),
            Body::Abandon { asked, error } => self.abandon(*asked, *error),
            Body::Restore(snapshot) => self.restore_snapshot(&mut write, snapshot),
            Body::WidenCounter(path) => self.widen_counter(path),
            Body::AdvanceZxid => Outcome::Done(OpOutcome::Checked),
        };
        Applied { zxid: write.zxid, outcome, events: write.events, exceeded: write.exceeded }
    }

    fn next_zxid(&self, entry: &Entry) -> i64 {
        match entry.body {
            Body::Epoch => ((self.last_zxid >> 32) + 1) << 32,
            Body::Attach { .. } | Body::Found(_) => self.last_zxid,
            Body::AdvanceZxid => zxid_at(entry.time_ms).unwrap_or(0).max(self.last_zxid + 1),
            // If the counter in the low 32 bits of the zxid overflows, the carry increments the
            // epoch. No election is needed.
            _ => self.last_zxid + 1,
        }
    }

    /// Returns `true` if the session has moved to a new connection since the entry was sent.
    fn has_moved(&self, entry: &Entry) -> bool {
        let session = self.sessions.get(entry.session_id);
        entry.attachment.is_some_and(|number| session.is_some_and(|s| s.attachment != number))
    }

    fn multi(&mut self, write: &mut Write<'_>, ops: &[Op]) -> Outcome {
        // A create or a delete changes the znode and its parent.
        let changes = 2 * ops.iter().filter(|op| !matches!(op, Op::Check { .. })).count();
        self.tree.begin(changes);
        write.events.reserve(changes);
        let mut done = Vec::with_capacity(ops.len());
        for (index, op) in ops.iter().enumerate() {
            match self.write(write, op) {
                Ok(outcome) => done.push(outcome),
                Err(error) => {
                    self.tree.roll_back();
                    write.events.clear();
                    return Outcome::MultiFailed { index, error };
                }
            }
        }
        self.tree.commit();
        Outcome::Multi(done)
    }

    fn close_session(&mut self, write: &mut Write<'_>) -> Outcome {
        if !self.sessions.close(write.session_id) {
            return Outcome::Failed(ErrorCode::SessionExpired);
        }
        let paths = self.tree.take_ephemerals(write.session_id);
        write.events.reserve(2 * paths.len());
        for path in paths {
            self.remove(write, &path);
        }
        Outcome::SessionClosed
    }
}

/// The context shared by all writes in a log entry.
pub(crate) struct Write<'a> {
    pub(crate) time_ms: i64,
    pub(crate) zxid: i64,
    pub(crate) session_id: i64,
    pub(crate) auth: &'a [pinfold_proto::acl::Id],
    pub(crate) enforce_quota: bool,
    pub(crate) events: Vec<TreeEvent>,
    pub(crate) exceeded: Vec<Exceeded>,
}

impl Write<'_> {
    pub(crate) fn event(&mut self, kind: TreeEventKind, path: &ArcStr, acl: &Arc<AclList>) {
        self.events.push(TreeEvent { kind, path: path.clone(), zxid: self.zxid, acl: acl.clone() });
    }
}
