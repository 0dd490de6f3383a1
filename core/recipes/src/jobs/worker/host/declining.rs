//! Declines a job that the worker's task cannot decode, as happens during a deployment.
//!
//! The job's header lists the workers that have declined it, and the master chooses one of them
//! only if no other worker can run the job. The declining worker decides whether the job fails,
//! so declining also works under a master that does not know the list.
//!
//! Only the owner of a shard can run its jobs. Such a job waits for the shard to move if a live
//! worker has another version of the task, which its *shape* shows.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::future::join_all;
use pinfold_client::ErrorCode::NoAuth;
use pinfold_client::{Client, Error};

use super::HostHandle;
use crate::base::bulk::window;
use crate::base::payload::max_payload;
use crate::base::retry::retry_on_disconnect;
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::jobs::model::definition::Definitions;
use crate::jobs::record::{WorkerHead, worker_head};
use crate::jobs::settle::settlement::{HeldJob, Misfit, Settlement};
use crate::jobs::worker::assignment::JobRef;
use crate::jobs::worker::outcome::HandlerOutcome;

/// The maximum size of the list in a job's header, in bytes of JSON. The header must fit into a
/// znode beside the largest payload, so no further worker is tried beyond this limit.
const MAX_LIST_BYTES: usize = 12 << 10;

/// The maximum number of registrations that are read concurrently.
const MAX_IN_FLIGHT: usize = 16;

/// The delay of a job that returns to a worker that has declined it before, in milliseconds. That
/// happens while the other workers are paused.
const REPEAT_DELAY_MS: u64 = 1_000;

/// The longest delay of a job that waits for its shard to move, in milliseconds.
const MAX_MOVE_DELAY_MS: u64 = 30_000;

/// The number of returns after which a job stops waiting for its shard to move, which is after
/// about an hour.
const MAX_RETURNS: u32 = 128;

/// The best hope for a job that a worker has declined.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Prospect {
    None,
    /// A worker with another version of the task lacks only abilities that depend on holds.
    Move,
    /// A worker can run the job, and has not declined it.
    Untried,
}

impl HostHandle {
    /// Leaves a job to the other workers that have its task, without using an attempt.
    ///
    /// If all of them have declined the job, it continues with the payload `fallback`. Without a
    /// fallback, it becomes a dead letter with `reason`, and this method returns `false`.
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Worker::fail`].
    pub async fn decline(
        &self,
        held: &impl JobRef,
        reason: String,
        fallback: Option<Bytes>,
    ) -> Result<bool, Error> {
        let found = self.inspect(held, |job, client| (job.clone(), client.clone()));
        let Some((job, client)) = found else {
            self.free_slot(held);
            return Err(self.not_held_error(held.job()));
        };

        // The box keeps this rare search out of the future that finishes every job.
        let search = || self.find_prospect(&client, &job);
        let search = Box::pin(retry_on_disconnect(&client, search)).await;

        // A fallback contains the results of the job's inputs, so it may be too large to store.
        let room = max_payload(&client).saturating_sub(job.head.options.links.stored_len());
        let fallback = fallback.filter(|payload| !job.has_placeholders() || payload.len() <= room);
        let declined_before = &job.head.history.declined_by;
        let returns = job.head.scheduling.assignments.saturating_sub(job.head.attempt);
        let (declined_by, delay_ms) = match search {
            Ok((Prospect::Untried, all)) if declined_before.contains_key(&self.id) => {
                (all, REPEAT_DELAY_MS)
            }
            Ok((Prospect::Untried, all)) => (all, 0),
            Ok((Prospect::Move, all)) if returns < MAX_RETURNS => {
                (all, MAX_MOVE_DELAY_MS.min(REPEAT_DELAY_MS * u64::from(returns)))
            }
            Err(error) if !error.is(NoAuth) => (declined_before.clone(), REPEAT_DELAY_MS),
            search => {
                // The fallback would drop a field that another version may know.
                let fallback = fallback.filter(|_| !matches!(search, Ok((Prospect::Move, _))));
                let continues = fallback.is_some();
                let settlement = HandlerOutcome::Declined { reason, fallback }.into_settlement();
                return self.settle(held, settlement).await.map(|()| continues);
            }
        };

        let misfit = Misfit { declined_by, payload: None, delay_ms };
        self.settle(held, Settlement::Unfit(Box::new(misfit))).await.map(|()| true)
    }

    /// Looks among the live workers that have not declined `job`. Also returns the new value of the
    /// header's `declined_by`.
    async fn find_prospect(
        &self,
        client: &Client,
        job: &HeldJob,
    ) -> Result<(Prospect, BTreeMap<String, i64>), Error> {
        let parent = job.layout.workers();
        let synced = client.sync(&parent);
        let listed = client.get_children(&parent);
        synced.await?;
        let mut workers = none_if_missing(listed.await)?.unwrap_or_default().0;
        workers.sort_unstable();

        let mut declined_by = job.head.history.declined_by.clone();
        declined_by.retain(|worker, _| workers.binary_search(worker).is_ok());
        declined_by.insert(job.worker.clone(), job.czxid);
        let mut prospect = Prospect::None;
        if serde_json::to_vec(&declined_by).is_ok_and(|json| json.len() > MAX_LIST_BYTES) {
            return Ok((prospect, declined_by));
        }

        // Workers that have not declined come first, so the first batch usually ends the search.
        workers.sort_by_key(|worker| declined_by.contains_key(worker));
        for batch in workers.chunks(window(client, MAX_IN_FLIGHT)) {
            let reads: Vec<_> = batch.iter().map(|id| client.get(&job.layout.worker(id))).collect();
            for (id, read) in batch.iter().zip(join_all(reads).await) {
                let Some((data, stat)) = none_if_unreadable(read)? else { continue };
                // A worker that has registered again under the same ID may run other code.
                let is_untried = declined_by.get(id).is_none_or(|token| *token < stat.czxid);
                let Some(worker) = worker_head(&data).filter(|_| is_untried) else { continue };
                if job.head.options.needs.are_met_by(&worker.abilities) {
                    declined_by.remove(id);
                    return Ok((Prospect::Untried, declined_by));
                }
                if prospect == Prospect::None && self.is_successor(&worker, job) {
                    prospect = Prospect::Move;
                }
            }
        }
        Ok((prospect, declined_by))
    }

    /// Returns `true` if `worker` has another version of the job's task, and could run the job once
    /// it has taken over this worker's holds.
    fn is_successor(&self, worker: &WorkerHead, job: &HeldJob) -> bool {
        let needs = &job.head.options.needs;
        let shape = self.definitions.shape(needs.task());
        if shape.is_empty() || !needs.task_is_in(&worker.abilities) {
            return false;
        }
        let mut lacking =
            needs.abilities().filter(|it| !worker.abilities.iter().any(|has| has == it));
        let can_move =
            self.held_jobs.read(|table| lacking.all(|it| !table.provisions().is_permanent(it)));
        let definitions = Definitions::parse(&worker.definitions);
        can_move && definitions.of(needs.task()).is_some_and(|it| it.has_other_shape(shape))
    }
}
