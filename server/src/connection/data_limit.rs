//! The limit on the server's data (`pinfold.dataBytes`), which keeps the tree within its memory.
//!
//! The server that receives a write decides whether to admit it, so the state machine does not
//! depend on any server's memory. New data stops at the limit. Writes that finish accepted work or
//! coordinate clients draw on reserves above it.
//!
//! A quota counts only data, so the long paths and ACLs under a hard quota are limited here too.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Deref;
use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use pinfold_proto::Id;
use pinfold_state::{Body, Footprint, Growth, Op, OversizedGrowth, StateMachine};
use pinfold_system::internal::lock;

use crate::connection::reply::ReplyForm;
use crate::statistics::{Counter, LogRateLimit};

/// The most that a write may add to existing znodes and still draw on the reserve, in bytes.
const SMALL_UPDATE_BYTES: i64 = 4 << 10;
/// The most that a write may add for each znode that it changes, and still draw on the last
/// reserve. This covers assigning, starting and cancelling a task.
const SLIGHT_GROWTH_BYTES: i64 = 256;
/// The number of different ACLs under one quota that pending writes can share.
const MAX_PENDING_ACLS: usize = 64;
const WARNING_INTERVAL_MS: i64 = 60_000;
/// The path of the check that makes a refused write fail. The trailing slash makes it invalid.
const REFUSAL_PATH: &str = "/refused by pinfold.dataBytes/";

/// Admits or refuses writes, according to the memory that they would add.
#[derive(Debug, Default)]
pub(crate) struct DataLimit {
    /// The limit in bytes, or 0 if there is none.
    limit: i64,
    /// The footprint of the tree when the pipeline last applied entries.
    used: AtomicI64,
    /// The footprint of the last tree that was loaded as a whole, which no limit applies to.
    loaded: AtomicI64,
    /// The growth of the writes that have been admitted but not applied yet.
    reserved: AtomicI64,
    /// Whether hard quotas are enforced (`enforceQuota`).
    enforces_quotas: bool,
    /// The long paths and ACLs that are part of `reserved`, by quota.
    reserved_by_quota: Mutex<BTreeMap<String, Pending>>,
    refusals: Counter,
    warning_log: LogRateLimit,
    refusal_log: LogRateLimit,
    quota_log: LogRateLimit,
}

/// The long paths and ACLs under one quota that have been admitted but not applied yet.
#[derive(Debug, Default)]
struct Pending {
    /// An upper bound of their memory.
    bytes: i64,
    /// The hashes of the latest ACLs.
    acls: VecDeque<u64>,
}

/// The decision that a write does not fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    /// The index of the operation to report as failed.
    op: usize,
}

impl DataLimit {
    /// Creates a limit of `limit` bytes. A limit of 0 means unlimited.
    pub(crate) fn new(limit: usize, enforces_quotas: bool) -> DataLimit {
        // The bound leaves room to add the reserves without an overflow.
        let limit = (limit as u64).min(1 << 60) as i64;
        DataLimit { limit, enforces_quotas, ..DataLimit::default() }
    }

    /// Returns the limit in bytes, or 0 if there is none.
    pub(crate) fn limit(&self) -> i64 {
        self.limit
    }

    /// Returns the bytes that count against the limit.
    pub(crate) fn used(&self) -> i64 {
        self.used.load(Relaxed)
    }

    /// Returns the number of writes that this server has refused since it started.
    pub(crate) fn refusals(&self) -> u64 {
        self.refusals.get()
    }

    /// Records the size of the state. Call this before releasing the writes that it contains.
    pub(crate) fn record(&self, state: &StateMachine) {
        self.used.store(state.footprint().total(), Relaxed);
    }

    /// Records the size of a state that was recovered, restored or received from the leader. Such a
    /// state may exceed the reserves, and its queues must still be able to drain.
    pub(crate) fn record_loaded(&self, state: &StateMachine) {
        self.record(state);
        self.loaded.store(self.used(), Relaxed);
    }

    /// Logs a warning, at most once a minute, if the data is near the limit.
    pub(crate) fn warn_if_near(&self, now_ms: i64) {
        let used = self.used();
        let limit = self.limit;
        let is_near = limit > 0 && used > self.warning_level();
        if is_near && self.warning_log.allows_every(WARNING_INTERVAL_MS, now_ms) {
            tracing::warn!(
                used,
                limit,
                "the data uses more than 75% of pinfold.dataBytes; at the limit, the server \
                 refuses writes that add data"
            );
        }
    }

    fn warning_level(&self) -> i64 {
        self.limit / 4 * 3
    }

    /// Decides on a request of `request_bytes` bytes from a client with the identities `ids`.
    ///
    /// Returns the number of bytes that are reserved for the write, which the caller must
    /// [`release`](Self::release) once the write has completed. `state` is only called near the
    /// limit and for a long path or ACL, because it has to wait for the pipeline.
    pub(crate) fn admit<S: Deref<Target = StateMachine>>(
        &self,
        ops: &[Op],
        ids: &[Id],
        request_bytes: usize,
        now_ms: i64,
        state: impl Fn() -> S,
    ) -> Result<i64, Refusal> {
        let mut oversized = 0;
        if self.enforces_quotas && ops.iter().any(|op| OversizedGrowth::is_possible(op, ids)) {
            oversized = self.admit_oversized(&state(), ops, ids, now_ms)?;
        }
        let admitted = self.admit_data(ops, ids, request_bytes, now_ms, state);
        admitted.map(|bytes| bytes + oversized).inspect_err(|_| self.release(oversized))
    }

    /// Checks the long paths and ACLs of a write against its quotas, and reserves their bytes.
    fn admit_oversized(
        &self,
        state: &StateMachine,
        ops: &[Op],
        ids: &[Id],
        now_ms: i64,
    ) -> Result<i64, Refusal> {
        let growths = state.oversized_growth(ops, ids);
        let mut by_quota = lock(&self.reserved_by_quota);
        // A release does not name its quota, but no quota can have more pending than the total.
        let reserved = self.reserved.load(Relaxed);
        by_quota.retain(|_, pending| {
            pending.bytes = reserved.min(pending.bytes);
            pending.bytes > 0
        });
        let mut added = 0;
        for growth in growths {
            let pending = by_quota.entry(growth.quota.to_string()).or_default();
            let is_repeated = growth.acls.is_some_and(|acls| pending.acls.contains(&acls));
            let earlier = if is_repeated { 0 } else { pending.bytes };
            if earlier + growth.added > growth.room {
                if self.quota_log.allows(now_ms) {
                    tracing::warn!(
                        quota = ?growth.quota,
                        "refusing a write because long paths and ACLs would exceed a hard quota"
                    );
                }
                return Err(Refusal { op: growth.first_op });
            }
            if !is_repeated {
                pending.bytes += growth.added;
                if let Some(acls) = growth.acls {
                    pending.acls.push_front(acls);
                }
                pending.acls.truncate(MAX_PENDING_ACLS);
                added += growth.added;
            }
        }
        self.reserved.fetch_add(added, Relaxed);
        Ok(added)
    }

    fn admit_data<S: Deref<Target = StateMachine>>(
        &self,
        ops: &[Op],
        ids: &[Id],
        request_bytes: usize,
        now_ms: i64,
        state: impl FnOnce() -> S,
    ) -> Result<i64, Refusal> {
        if self.limit == 0 || matches!(ops, [] | [Op::Delete { .. }]) {
            return Ok(0);
        }
        let overhead: usize = ops.iter().map(|op| Footprint::overhead(op.path())).sum();
        let at_most = (request_bytes + overhead) as i64;
        if self.used() + self.reserved.load(Relaxed) + at_most <= self.warning_level() {
            self.reserved.fetch_add(at_most, Relaxed);
            return Ok(at_most);
        }
        let state = state();
        let footprint = state.footprint();
        let growth = state.growth(ops, ids);
        // Reading this under the state lock ensures that no write is missing from both numbers.
        let reserved = self.reserved.load(Relaxed);
        drop(state);
        let used = footprint.total();
        let limit = self.limit;
        let added = growth.change.total().max(0);
        if !self.fits(footprint, reserved, &growth) {
            self.refusals.add(1);
            if self.refusal_log.allows(now_ms) {
                tracing::warn!(
                    path = ?ops[growth.first_op].path(),
                    used,
                    limit,
                    "refusing a write because the data has reached pinfold.dataBytes; delete \
                     znodes, or see \"Out of memory\" in the runbook"
                );
            }
            return Err(Refusal { op: growth.first_op });
        }
        self.reserved.fetch_add(added, Relaxed);
        Ok(added)
    }

    /// Releases the bytes that [`admit`](Self::admit) has reserved.
    pub(crate) fn release(&self, bytes: i64) {
        self.reserved.fetch_sub(bytes, Relaxed);
    }

    /// Returns `true` if a write fits below the limit, or into one of the reserves above it:
    ///
    /// - Half of the limit takes the updates that finish accepted work. These are writes that
    ///   enlarge znodes by at most [`SMALL_UPDATE_BYTES`], and multis that delete a znode.
    /// - A further 1/16 takes only the updates within [`SLIGHT_GROWTH_BYTES`], so that jobs can
    ///   still be assigned and cancelled. If a restore or an import has loaded more than the first
    ///   reserve allows, this one starts at the loaded size, so that queues still drain.
    /// - Ephemeral znodes have a share of 1/16, and so do empty znodes without a sequence number.
    ///   Each kind may exceed its share while all data stays within 17/16 of the limit.
    fn fits(&self, footprint: Footprint, reserved: i64, growth: &Growth) -> bool {
        let limit = self.limit;
        let change = growth.change;
        let after = footprint.total() + reserved + change.total();
        if change.total() <= 0 || after <= limit {
            return true;
        }
        if growth.creates_item && !growth.deletes {
            return false;
        }
        let is_update = growth.deletes || (1..=SMALL_UPDATE_BYTES).contains(&change.stored);
        let reserve_end = limit + limit / 2;
        let share = limit / 16;
        let ceiling = if change.total() <= growth.changed as i64 * SLIGHT_GROWTH_BYTES {
            reserve_end.max(self.loaded.load(Relaxed)) + share
        } else {
            reserve_end
        };
        if is_update && after <= ceiling {
            return true;
        }
        // Ephemeral and empty znodes each have a share that no other kind can use up, so locks and
        // elections work however far the other data has grown.
        let has_room = |used, added| added <= 0 || after <= limit + share || used + added <= share;
        change.stored <= 0
            && has_room(footprint.ephemeral, change.ephemeral)
            && has_room(footprint.empty, change.empty)
    }
}

impl Refusal {
    /// Converts a write into one that is certain to fail, by appending a check that cannot pass.
    ///
    /// The write still goes through the log, without its data. If it would have failed anyway, the
    /// client therefore receives the usual error. Clients rely on `NODE_EXISTS` and `BAD_VERSION`
    /// to recognize a write whose response they have lost.
    pub(crate) fn rewrite(self, body: Body, form: ReplyForm) -> (Body, ReplyForm) {
        let mut ops = match body {
            Body::Request(op) => vec![op],
            Body::Multi(ops) => ops,
            other => return (other, form),
        };
        for op in &mut ops {
            if let Op::Create { data, .. } | Op::SetData { data, .. } = op {
                *data = None;
            }
        }
        let multi_ops = matches!(form, ReplyForm::Multi(_)).then_some(ops.len());
        ops.push(Op::Check { path: REFUSAL_PATH.to_owned(), version: -1 });
        (Body::Multi(ops), ReplyForm::Refused { multi_ops, op: self.op })
    }
}
