//! Checks the guarantees of the recipes by comparing the log with the results that callers
//! received.
//!
//! Most guarantees have their own submodule. This module checks that a guarded write is only
//! accepted while its claim exists, and that nothing is leaked once all recipes are closed.

pub(crate) mod assignments;
pub(crate) mod barriers;
pub(crate) mod caches;
pub(crate) mod counter;
pub(crate) mod deployments;
pub(crate) mod drain;
mod exactly_once;
pub(crate) mod exclusion;
pub(crate) mod functions;
pub(crate) mod handlers;
pub(crate) mod jobs;
pub(crate) mod limits;
pub(crate) mod partitions;
mod queue_items;
pub(crate) mod schedules;
pub(crate) mod shards;
pub(crate) mod submits;
pub(crate) mod task_queue;
pub(crate) mod workers;

use std::collections::BTreeMap;

use assignments::{AssignmentId, Assignments};
use barriers::Barriers;
use counter::{Additions, COUNTER};
use deployments::DeploymentChecks;
use drain::DrainChecks;
use exclusion::Exclusion;
use functions::FunctionChecks;
use handlers::{Handler, HandlerChecks};
use jobs::JobChecks;
use limits::LimitChecks;
use partitions::Partitions;
use pinfold_state::{Applied, Body, Entry, StateMachine, TreeEventKind};
use queue_items::QueueItems;
use schedules::{SCHEDULED, Schedules};
use shards::ShardChecks;
use submits::SubmitChecks;
use task_queue::TaskQueueChecks;
use workers::WorkerChecks;

use crate::checks::payload::last_u64;

/// The path prefix of the guarded znodes. Only the holder of a resource is allowed to write the
/// resource's guarded znode.
pub(crate) const GUARDED: &str = "/guarded";

/// The names of the partitions that the partitioner distributes among its members.
pub(crate) const PARTITIONS: [&str; 5] = ["a", "b", "c", "d", "e"];
/// The root znode of the partitioner.
pub(crate) const PARTITIONED: &str = "/shards";
/// How long before the recipes are closed every partition must have its final owner. That leaves
/// each owner the time to begin another step.
const SETTLED_MS: u64 = 2000;

/// The election whose candidates campaign for one term after another.
pub(crate) const TERMS: &str = "/terms";

/// Returns the path of the znode that claims the partition `name`.
pub(crate) fn claim_path(name: &str) -> String {
    format!("{PARTITIONED}/claims/{name}")
}

/// A live ephemeral znode, described by its fencing token and owning session.
#[derive(Clone, Copy, Debug)]
struct Claim {
    token: i64,
    owner: i64,
}

/// The state of all recipe checks.
#[derive(Default)]
pub(crate) struct RecipeChecks {
    /// All live ephemeral znodes, keyed by path.
    claims: BTreeMap<String, Claim>,
    /// The session and the path of each delete with which the workload is revoking a claim. The
    /// session may own the claim by the time that the delete is applied.
    revocations: Vec<(i64, String)>,
    pub(crate) exclusion: Exclusion,
    pub(crate) partitions: Partitions,
    pub(crate) shards: ShardChecks,
    pub(crate) task_queue: TaskQueueChecks,
    pub(crate) submits: SubmitChecks,
    pub(crate) items: QueueItems,
    pub(crate) additions: Additions,
    pub(crate) barriers: Barriers,
    pub(crate) schedules: Schedules,
    pub(crate) workers: WorkerChecks,
    pub(crate) drain: DrainChecks,
    pub(crate) limits: LimitChecks,
    functions: FunctionChecks,
    deployments: DeploymentChecks,
    pub(crate) jobs: JobChecks,
    pub(crate) assignments: Assignments,
    pub(crate) handlers: HandlerChecks,
    /// The number of blocked callers for each awaited event. The key is a description of the event.
    pub(crate) waiting: BTreeMap<&'static str, u64>,
}

impl RecipeChecks {
    /// Runs the recipe checks on an entry that has just been applied to `state`.
    pub(crate) fn on_applied(
        &mut self,
        entry: &Entry,
        applied: &Applied,
        (state, now_ms): (&StateMachine, u64),
    ) -> Result<(), String> {
        self.assignments.on_applied(entry, applied, state);
        self.handlers.check_requeued(&self.assignments, now_ms)?;
        for event in &applied.events {
            let path = &*event.path;
            self.barriers.on_change(event, state)?;
            self.workers.on_change(event, &self.assignments, state)?;
            self.drain.on_change(event, state)?;
            self.limits.on_change(event, entry.time_ms, state)?;
            self.functions.on_change(event, (entry, applied.zxid), state)?;
            match event.kind {
                TreeEventKind::Deleted => {
                    let is_declared = self.end_revocation(entry.session_id, path);
                    let Some(claim) = self.claims.remove(path) else { continue };
                    if is_declared || claim.owner != entry.session_id {
                        self.exclusion.on_revoked(claim.token);
                    } else if !matches!(entry.body, Body::CloseSession) {
                        self.partitions.on_released(claim.token);
                    }
                }
                TreeEventKind::Created | TreeEventKind::DataChanged => {
                    let Ok((data, stat)) = state.get_data(path, &[]) else { continue };
                    if stat.ephemeral_owner != 0 {
                        let claim = Claim { token: stat.czxid, owner: stat.ephemeral_owner };
                        self.claims.insert(path.to_owned(), claim);
                    }
                    let data = data.as_deref().unwrap_or_default();
                    if path == COUNTER {
                        self.additions.on_change(data)?;
                    }
                    self.check_guarded(path, data)?;
                    self.partitions.on_write(path, data)?;
                }
                TreeEventKind::ChildrenChanged => {}
            }
        }
        self.items.on_change(entry, &applied.events, applied.zxid, state)?;
        self.schedules.on_change(entry, &applied.events, self.leader(SCHEDULED), state)?;
        self.deployments.on_change(&applied.events, entry.time_ms, state)?;
        self.jobs.on_change(&applied.events, (applied.zxid, entry.time_ms), state)?;
        self.task_queue.on_change(&applied.events, applied.zxid, state)
    }

    /// Records that `session` is about to delete the claim at `path`, as an operator would.
    pub(crate) fn begin_revocation(&mut self, session: i64, path: &str) {
        self.revocations.push((session, path.to_owned()));
    }

    /// Forgets a revocation that was applied or rejected. Returns `false` if there is none.
    pub(crate) fn end_revocation(&mut self, session: i64, path: &str) -> bool {
        let found = self.revocations.iter().position(|it| it.0 == session && it.1 == path);
        found.map(|index| self.revocations.swap_remove(index)).is_some()
    }

    /// Checks a handler that starts against those that are running.
    pub(crate) fn on_handler_start(
        &mut self,
        id: &AssignmentId,
        handler: Handler,
        now_ms: u64,
    ) -> Result<(), String> {
        self.jobs.check_not_replaced(&id.1, id.0)?;
        let started = (handler, self.jobs.lineage(&id.1), self.functions.max_running_of(id));
        self.handlers.on_start(id, started, (&self.assignments, now_ms))
    }

    /// Returns the session ID of the leading master of the task queue at `root`.
    fn leader(&self, root: &str) -> Option<i64> {
        let prefix = format!("{root}/master/");
        let candidates = self.claims.iter().filter(|(path, _)| path.starts_with(&prefix));
        candidates.map(|(_, claim)| claim).min_by_key(|claim| claim.token).map(|claim| claim.owner)
    }

    /// Checks that a write to a [`GUARDED`] znode was made under a claim that still exists. The
    /// data of such a write ends with the claim's fencing token.
    fn check_guarded(&self, path: &str, data: &[u8]) -> Result<(), String> {
        let guarded = path.strip_prefix(GUARDED).filter(|rest| !rest.is_empty());
        let token = last_u64(data, 0).map(|token| token as i64).filter(|token| *token != 0);
        let (Some(resource), Some(token)) = (guarded, token) else { return Ok(()) };
        verify!(
            self.claims.values().any(|claim| claim.token == token),
            "guarded write to {resource} was accepted after claim {token:#x} was deleted"
        )
    }

    /// Checks the final state after all recipes have been closed. `closing_ms` is the time at which
    /// the clients started closing them.
    pub(crate) fn check_end(&self, closing_ms: u64) -> Result<(), String> {
        self.task_queue.check_end()?;
        self.items.check_end()?;
        if let Some((awaited, count)) = self.waiting.iter().find(|(_, count)| **count > 0) {
            return Err(format!("{count} callers are still waiting for {awaited}"));
        }
        self.partitions.check_shares(&self.exclusion, closing_ms - SETTLED_MS)?;
        if !self.exclusion.is_held(TERMS, closing_ms) {
            return Err(format!(
                "{TERMS} had no holder at {closing_ms} ms, after faults had ended"
            ));
        }
        match self.claims.first_key_value() {
            Some((path, claim)) => Err(format!(
                "{} ephemerals remain after all recipes were closed, including {path} of session \
                 {:#x}",
                self.claims.len(),
                claim.owner
            )),
            None => Ok(()),
        }
    }
}
