//! Sends the master's assignments and its writes of windows, in the order of their planning.
//!
//! Consecutive ordinary assignments share one multi, and so one fencing token. If the server
//! rejects one of them, it rolls back the others, and the multis that are already on their way
//! would overtake those. Each shared multi therefore advances the version of the znode `assign`,
//! and each assignment that is sent before its reply expects the new version. After a rejection,
//! they all fail, and the scheduler plans them again in order.

use std::collections::VecDeque;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::future::FutureExt;
use pinfold_client::ErrorCode::{BadVersion, NoNode, NodeExists};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, MultiOp};
use tokio::time::Instant;

use crate::base::bulk::{self, PendingWrite};
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::payload::encode;
use crate::base::session::{ErrorClass, classify};
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::master::backlog::Ready;
use crate::jobs::master::limiter::{WindowWrite, WriteKind};
use crate::jobs::master::requests::{Reply, is_deposed};
use crate::jobs::master::scheduler::AssignFailure;
use crate::jobs::read::clock::now;
use crate::jobs::record::assigned_head;

/// The maximum number of assignments in one multi.
const MAX_SHARED: usize = 64;

/// How long each assignment has a multi of its own after a rollback. A client that keeps claiming
/// or cancelling the oldest jobs could otherwise make every multi fail.
const UNSHARED_PERIOD: Duration = Duration::from_secs(1);

/// An assignment that the scheduler has planned.
pub(crate) struct Planned {
    pub(crate) worker: String,
    pub(crate) ready: Ready,
}

/// The reason why a multi of assignments has not been confirmed.
pub(crate) struct Unconfirmed {
    pub(crate) error: Error,
    pub(crate) fault: Fault,
}

/// What has made a multi of assignments fail.
pub(crate) enum Fault {
    /// The assignment at this position was rejected.
    Assignment(usize, AssignFailure),
    /// The operation on `assign` was rejected, and the assignments can be planned again.
    Chain,
    /// Another client has changed the version of `assign`, which only a new scan reads.
    UnknownVersion,
    /// The connection, the session or the master's leadership has ended.
    Master,
}

/// The positions of one assignment's operations, not counting those that begin every multi.
struct Span {
    /// The delete of the waiting job. The check of the worker precedes it, unless an earlier
    /// assignment has the same worker. The create of the assignment follows it.
    delete: usize,
    end: usize,
}

/// The assignments of one multi.
#[derive(Default)]
struct Batch {
    assignments: Vec<Planned>,
    spans: Vec<Span>,
}

/// The assignments that will share the next multi.
#[derive(Default)]
struct OpenMulti {
    batch: Batch,
    ops: Vec<MultiOp>,
    bytes: usize,
    /// Whether a record is so large that the multi must wait until the connection has room.
    is_paced: bool,
    /// The servers' time at the first assignment.
    now_ms: i64,
}

enum SentWrite {
    Assignments {
        batch: Batch,
        /// The version that `assign` has if the multi is applied, unless the multi ignores it.
        version: Option<i32>,
    },
    Windows(Vec<WindowWrite>),
}

/// Whether assignments may share a multi.
enum Sharing {
    Allowed,
    SuspendedUntil(Instant),
    /// The server does not let this master write `assign`.
    Refused,
}

/// The ordered writes of one connection.
pub(crate) struct OrderedWrites<'a> {
    client: &'a Client,
    layout: &'a Layout,
    /// The operation that checks that this master still leads.
    check: MultiOp,
    open: OpenMulti,
    /// The server answers these writes in order, so only the first one is polled.
    sent: VecDeque<(SentWrite, PendingWrite)>,
    /// The number of assignments and writes of windows that have no reply yet.
    len: usize,
    /// The version of `assign` after the multis that have been answered.
    confirmed_version: i32,
    /// The version of `assign` once the multis in flight are applied too.
    expected_version: i32,
    /// Whether a shared multi has failed, so that all assignments fail until the next restart.
    is_rolling_back: bool,
    sharing: Sharing,
}

impl<'a> OrderedWrites<'a> {
    /// Starts without writes. `version` is that of the znode `assign`.
    pub(crate) fn new(
        client: &'a Client,
        layout: &'a Layout,
        check: MultiOp,
        version: i32,
    ) -> OrderedWrites<'a> {
        OrderedWrites {
            client,
            layout,
            check,
            open: OpenMulti::default(),
            sent: VecDeque::new(),
            len: 0,
            confirmed_version: version,
            expected_version: version,
            is_rolling_back: false,
            sharing: Sharing::Allowed,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns `true` if every further assignment would fail.
    pub(crate) fn is_rolling_back(&self) -> bool {
        self.is_rolling_back
    }

    /// Ends a rollback if all writes have been answered. The caller must hold no assignment that
    /// was planned before the rollback began.
    pub(crate) fn restart_if_idle(&mut self) {
        if self.len == 0 {
            self.expected_version = self.confirmed_version;
            self.is_rolling_back = false;
        }
    }

    /// Adds an assignment. If it may share its multi, it can wait for [`OrderedWrites::flush`].
    ///
    /// One multi moves the job and updates its rate limits, so a crash cannot separate them. It
    /// fails if this master is deposed, the worker has left or the job has changed.
    pub(crate) fn assign(
        &mut self,
        creator: &Creator,
        planned: Planned,
        windows: &[WindowWrite],
        shares_token: bool,
    ) {
        if self.open.batch.assignments.is_empty() {
            self.open.now_ms = now(self.client);
        }
        let Planned { worker, ready } = &planned;
        let delete = MultiOp::Delete { path: self.layout.job(&ready.job), version: ready.version };
        let mut ops = self.creation_ops(creator, &planned);
        ops.extend(windows.iter().map(|write| self.window_op(creator, write)));
        let sizes = ops.iter().chain([&delete]).map(|op| self.client.multi_op_size(op));
        let bytes: usize = sizes.sum();

        let is_shared = shares_token && self.may_share();
        // A worker starts the assignments of one multi in the order of their IDs.
        let last = self.open.batch.assignments.last();
        let is_in_order = last.is_none_or(|last| last.ready.job < ready.job);
        let is_paced = bulk::is_paced(&ops);
        let fits = self.open.bytes + bytes <= self.max_bytes(is_paced || self.open.is_paced);
        if !(is_shared && is_in_order && fits) {
            self.flush();
        }

        let open = &mut self.open;
        open.is_paced |= is_paced;
        if !open.batch.assignments.iter().rev().any(|other| other.worker == *worker) {
            let check = MultiOp::Check { path: self.layout.worker(worker), version: -1 };
            open.bytes += self.client.multi_op_size(&check);
            open.ops.push(check);
        }
        let delete_index = open.ops.len();
        open.ops.push(delete);
        open.ops.append(&mut ops);
        open.bytes += bytes;
        open.batch.spans.push(Span { delete: delete_index, end: open.ops.len() });
        open.batch.assignments.push(planned);
        self.len += 1;

        if !is_shared || open.batch.assignments.len() == MAX_SHARED {
            self.flush();
        }
    }

    /// Returns the size up to which assignments share a multi, in bytes.
    fn max_bytes(&self, is_paced: bool) -> usize {
        let limit = bulk::batch_limit(self.client);
        if is_paced { limit.min(bulk::paced_batch_limit(self.client)) } else { limit }
    }

    fn may_share(&mut self) -> bool {
        if matches!(self.sharing, Sharing::SuspendedUntil(until) if until <= Instant::now()) {
            self.sharing = Sharing::Allowed;
        }
        matches!(self.sharing, Sharing::Allowed)
    }

    /// Returns the operations that create the znode of an assignment.
    fn creation_ops(&self, creator: &Creator, Planned { worker, ready }: &Planned) -> Vec<MultiOp> {
        let mut head = assigned_head(&ready.head, self.open.now_ms);

        // `assigned_head` clears the kind of assignment, which the scheduler has just chosen.
        head.scheduling.offer = ready.head.scheduling.offer;
        head.scheduling.ordinary = ready.head.scheduling.ordinary;
        head.scheduling.awaited = ready.head.scheduling.awaited;
        if is_planted(self.client, Failpoint::OrdinaryOnlyAttempt)
            && head.options.max_attempts == Some(1)
        {
            head.scheduling.offer = head.scheduling.assignments > 1;
            head.scheduling.ordinary = true;
        }
        head.options.exclusive &= !is_planted(self.client, Failpoint::OutageIgnoresSuccessors);
        creator.assignment_ops(self.layout.assignment(worker, &ready.job), &head, &ready.payload)
    }

    /// Sends the assignments that are waiting for others to share their multi.
    pub(crate) fn flush(&mut self) {
        let count = self.open.batch.assignments.len();
        if count == 0 {
            return;
        }
        let batch = std::mem::take(&mut self.open.batch);
        self.open.bytes = 0;

        let link = self.link(count > 1);
        let version = link.is_some().then_some(self.expected_version);
        // `is_deposed` relies on the position of the first operation.
        let ops = [self.check.clone()].into_iter().chain(link).chain(self.open.ops.drain(..));
        let pending = if std::mem::take(&mut self.open.is_paced) {
            bulk::multi_in_order(self.client, ops.collect())
        } else {
            bulk::small_writes_in_order(self.client, ops.collect())
        };
        self.sent.push_back((SentWrite::Assignments { batch, version }, pending));
    }

    /// Returns the operation that makes a multi fail together with the shared ones before it.
    fn link(&mut self, is_shared: bool) -> Option<MultiOp> {
        let version = self.expected_version;
        if is_planted(self.client, Failpoint::OvertakeRollback) {
            None
        } else if is_shared {
            self.expected_version = version.wrapping_add(1);
            Some(MultiOp::set(self.layout.assign(), "", version))
        } else if version != self.confirmed_version {
            Some(MultiOp::Check { path: self.layout.assign(), version })
        } else {
            None
        }
    }

    /// Updates or deletes the znodes of windows in one multi. The caller must flush first.
    pub(crate) fn write_windows(&mut self, creator: &Creator, writes: Vec<WindowWrite>) {
        let ops = writes.iter().map(|write| self.window_op(creator, write));
        let ops = std::iter::once(self.check.clone()).chain(ops).collect();
        let pending = bulk::multi_in_order(self.client, ops);
        self.sent.push_back((SentWrite::Windows(writes), pending));
        self.len += 1;
    }

    fn window_op(&self, creator: &Creator, WindowWrite { kind, record }: &WindowWrite) -> MultiOp {
        let path = self.layout.window(&record.key, record.period_ms);
        match kind {
            WriteKind::Create => creator.persistent_op(path, encode(record, b"")),
            WriteKind::Set => MultiOp::set(path, encode(record, b""), -1),
            WriteKind::Delete => MultiOp::Delete { path, version: -1 },
        }
    }

    /// Polls for the reply to the oldest write. Returns `None` if no write has been sent.
    pub(crate) fn poll_reply(&mut self, context: &mut Context<'_>) -> Poll<Option<Reply>> {
        let Some((_, first)) = self.sent.front_mut() else { return Poll::Ready(None) };
        let outcome = ready!(first.poll_unpin(context)).map(drop);
        Poll::Ready(self.sent.pop_front().map(|(write, _)| match write {
            SentWrite::Assignments { batch, version } => self.finish(batch, version, outcome),
            SentWrite::Windows(writes) => {
                self.len -= 1;
                Reply::WindowsWritten { writes, outcome }
            }
        }))
    }

    fn finish(&mut self, batch: Batch, version: Option<i32>, outcome: Result<(), Error>) -> Reply {
        self.len -= batch.assignments.len();
        let outcome = outcome.map_err(|error| {
            let fault = self.find_fault(&batch, version.is_some(), &error);
            Unconfirmed { error, fault }
        });
        match &outcome {
            Ok(()) => self.confirmed_version = version.unwrap_or(self.confirmed_version),
            Err(_) if batch.assignments.len() > 1 => {
                self.is_rolling_back = true;
                if !matches!(self.sharing, Sharing::Refused) {
                    self.sharing = Sharing::SuspendedUntil(Instant::now() + UNSHARED_PERIOD);
                }
            }
            Err(_) => {}
        }
        Reply::Assigned { assignments: batch.assignments, outcome }
    }

    fn find_fault(&mut self, batch: &Batch, is_linked: bool, error: &Error) -> Fault {
        if classify(error) != ErrorClass::Rejected || is_deposed(error) {
            return Fault::Master;
        }
        if is_linked && error.op_index() == Some(1) {
            return self.find_fault_of_link(error);
        }
        let index =
            error.op_index().and_then(|index| index.checked_sub(1 + usize::from(is_linked)));
        let position = batch.spans.partition_point(|span| Some(span.end) <= index);
        let Some((index, span)) = index.zip(batch.spans.get(position)) else {
            return Fault::Assignment(0, rejected(error));
        };

        let window = error.path().and_then(|path| self.layout.parse_window_path(path));
        let failure = match (error.kind(), window) {
            (Protocol(NodeExists), Some(key)) => AssignFailure::WindowExists(key),
            (Protocol(NoNode), Some(key)) => AssignFailure::WindowMissing(key),
            (Protocol(NoNode), _) if index < span.delete => AssignFailure::WorkerGone,
            (Protocol(NoNode), _) if index == span.delete => AssignFailure::JobGone,
            (Protocol(BadVersion), _) if index == span.delete => AssignFailure::JobChanged,
            (Protocol(NoNode), _) if index == span.delete + 1 => AssignFailure::ParentMissing,
            _ => rejected(error),
        };
        Fault::Assignment(position, failure)
    }

    fn find_fault_of_link(&mut self, error: &Error) -> Fault {
        if self.is_rolling_back {
            Fault::Chain
        } else if error.is(BadVersion) {
            Fault::UnknownVersion
        } else {
            tracing::warn!(%error, "cannot combine assignments; sending each by itself");
            self.sharing = Sharing::Refused;
            Fault::Chain
        }
    }
}

fn rejected(error: &Error) -> AssignFailure {
    tracing::warn!(%error, "cannot assign a job; retrying later");
    AssignFailure::Rejected
}
