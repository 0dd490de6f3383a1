//! Submits the rows of an outbox, and decides what becomes of each.
//!
//! A row needs no job ID. After any failure, including a lost reply, the receipts show which rows
//! are stored, and the others are simply submitted again.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, StreamExt};
use pinfold_client::ErrorCode::{BadArguments, NoAuth};
use pinfold_client::{Client, Error, ErrorKind};

use crate::base::driven::driven;
use crate::base::payload::max_payload;
use crate::base::retry::retry_on_disconnect;
use crate::jobs::model::job_key::TaskKeys;
use crate::jobs::outbox::receipt_removal::{Trimmer, expire, reach};
use crate::jobs::outbox::row::{Row, RowJob};
use crate::jobs::queue::{QueueInner, TaskQueue};
use crate::jobs::read::clock::{now, refresh_server_time};
use crate::jobs::record::row_id::RowId;
use crate::jobs::submit::call_receipts::is_receipt_conflict;
use crate::jobs::submit::inputs::check_inputs;
use crate::jobs::submit::row_receipts::{Epoch, RowReceipts, release};
use crate::jobs::submit::submission::{Submission, count_waiting};

/// The maximum number of rows with one key that are submitted as one job.
const MAX_MERGED_ROWS: usize = 32;
/// The maximum number of rows whose inputs are checked concurrently.
const MAX_CHECKS_IN_FLIGHT: usize = 16;
/// How often a batch continues after it has lost a race for a receipt or a folder.
const MAX_CONFLICTS: u32 = 8;

/// The action that a relay must take on a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowFate {
    /// Delete it, because this call has written its receipt.
    Submitted,
    /// Delete it, because it was found to have a receipt.
    Found,
    /// Keep it for a later attempt.
    Waits,
    /// Keep it with this error, because it can never be submitted.
    Failed(String),
}

/// The outcome of [`TaskQueue::submit_rows`].
#[derive(Debug)]
pub struct RowOutcomes {
    /// The fate of each row.
    pub fates: Vec<RowFate>,
    /// The reason why rows wait, unless that is their `max_waiting` or the end of the epoch.
    pub error: Option<Error>,
}

/// A valid row that has no fate yet.
struct PendingRow {
    /// The position of the row.
    index: usize,
    id: RowId,
    max_waiting: u64,
    job: RowJob,
}

struct RowBatch<'a> {
    queue: &'a Arc<QueueInner>,
    epoch: Option<Epoch>,
    /// The candidates, in the order of the rows.
    pending: VecDeque<PendingRow>,
    outcomes: RowOutcomes,
}

/// The steps by which a relay moves rows into a queue, and maintains their receipts.
#[derive(Clone, Copy)]
pub struct RelayedQueue<'a>(pub &'a TaskQueue);

impl RelayedQueue<'_> {
    /// Returns the current epoch, which a relay must read before it reads rows.
    ///
    /// # Errors
    /// Returns an error if the request fails.
    pub async fn epoch(self) -> Result<Epoch, Error> {
        let (client, layout) = self.0.session();
        Epoch::read(&client, &layout).await
    }

    /// Submits each row that has no receipt, and holds the new receipts. Rows with the same key
    /// take effect in their order. If `epoch` has ended, the rows wait.
    pub async fn submit(self, rows: &[Row], epoch: Epoch) -> RowOutcomes {
        self.0.submit_rows_in(rows, Some(epoch)).await
    }

    /// Releases the receipts of rows that have been deleted.
    ///
    /// # Errors
    /// Returns an error if a request fails for another reason than a disconnect.
    pub async fn release(self, rows: &[RowId]) -> Result<(), Error> {
        let (client, layout) = self.0.session();
        retry_on_disconnect(&client, || release(&client, &layout, rows)).await
    }

    /// Removes the released receipts among the oldest `excess` znodes.
    ///
    /// # Errors
    /// Returns an error if a request fails.
    pub async fn trim(self, trimmer: &mut Trimmer, excess: u64) -> Result<(), Error> {
        let (client, layout) = self.0.session();
        trimmer.trim(&client, &layout, excess).await
    }

    /// Returns the time for which every relayed row still has its receipt, if any row was relayed.
    ///
    /// # Errors
    /// Returns an error if the request fails.
    pub async fn reach(self) -> Result<Option<Duration>, Error> {
        let (client, layout) = self.0.session();
        reach(&client, &layout).await
    }
}

impl TaskQueue {
    /// Submits each row that has no receipt. The new receipts can only expire.
    #[doc(hidden)]
    pub async fn submit_rows(&self, rows: &[Row]) -> RowOutcomes {
        self.submit_rows_in(rows, None).await
    }

    async fn submit_rows_in(&self, rows: &[Row], epoch: Option<Epoch>) -> RowOutcomes {
        let queue = &self.inner();
        let outcomes = RowOutcomes { fates: vec![RowFate::Waits; rows.len()], error: None };
        let mut batch = RowBatch { queue, epoch, pending: VecDeque::new(), outcomes };
        if let Err(error) = Box::pin(batch.run(rows)).await {
            batch.outcomes.error = Some(error);
        }
        batch.outcomes
    }

    /// Deletes the receipts of rows that were written more than `lifetime` ago.
    ///
    /// # Errors
    /// Returns an error if a request fails.
    #[doc(hidden)]
    pub async fn expire_row_receipts(&self, lifetime: Duration) -> Result<(), Error> {
        let QueueInner { client, layout, .. } = &*self.inner();
        expire(client, layout, lifetime).await
    }
}

impl RowBatch<'_> {
    async fn run(&mut self, rows: &[Row]) -> Result<(), Error> {
        let QueueInner { client, layout, .. } = &**self.queue;
        if client.server_ms().is_none() {
            refresh_server_time(client, layout).await;
        }
        self.decode(client, rows);
        let mut receipts = self.drop_stored().await?;
        self.drop_without_inputs().await?;

        let mut max_jobs = usize::MAX;
        let mut conflicts = 0;
        loop {
            let jobs = self.next_jobs(count_waiting(client, layout).await?, max_jobs);
            if jobs.is_empty() {
                return Ok(());
            }

            match self.submit(&jobs, receipts).await {
                Ok(()) => {
                    for at in jobs.iter().flatten() {
                        self.set_fate(*at, RowFate::Submitted);
                    }
                    self.drop_decided();
                }
                Err(error) if Epoch::has_ended(layout, &error) => {
                    return self.drop_stored().await.map(drop);
                }
                Err(error) if is_receipt_conflict(layout, &error) && conflicts < MAX_CONFLICTS => {
                    conflicts += 1;
                }
                Err(error) if !may_concern_one_job(&error) => {
                    drop(self.drop_stored().await);
                    return Err(error);
                }
                // The error does not name its row, so the rest is submitted one job at a time.
                Err(_) if jobs.len() > 1 => max_jobs = 1,
                Err(error) => self.reject(jobs[0][0], error)?,
            }

            // A submission that has failed may still have stored some of its rows.
            receipts = self.drop_stored().await?;
        }
    }

    fn decode(&mut self, client: &Client, rows: &[Row]) {
        let now_ms = now(client);
        let max_bytes = max_payload(client);
        for (index, row) in rows.iter().enumerate() {
            match RowId::parse(&row.id).and_then(|id| Ok((id, row.decode(now_ms, max_bytes)?))) {
                Ok((id, job)) => {
                    let max_waiting = row.max_waiting.into();
                    self.pending.push_back(PendingRow { index, id, max_waiting, job });
                }
                Err(error) => self.outcomes.fates[index] = failure(&error),
            }
        }
    }

    fn set_fate(&mut self, position: usize, fate: RowFate) {
        self.outcomes.fates[self.pending[position].index] = fate;
    }

    fn drop_decided(&mut self) {
        self.pending.retain(|row| self.outcomes.fates[row.index] == RowFate::Waits);
    }

    /// Drops the candidates that have a receipt.
    async fn drop_stored(&mut self) -> Result<RowReceipts, Error> {
        let QueueInner { client, layout, .. } = &**self.queue;
        let ids: Vec<_> = self.pending.iter().map(|row| &row.id).collect();
        let (found, receipts) = RowReceipts::look_up(client, layout, ids.into_iter()).await?;
        for (position, _) in found.into_iter().enumerate().filter(|(_, is_found)| *is_found) {
            self.set_fate(position, RowFate::Found);
        }
        self.drop_decided();
        Ok(receipts.in_epoch(layout, self.epoch))
    }

    /// Fails the candidates that depend on a job that does not exist.
    async fn drop_without_inputs(&mut self) -> Result<(), Error> {
        let QueueInner { client, layout, .. } = &**self.queue;
        let mut checks = Vec::new();
        for (position, PendingRow { job, .. }) in self.pending.iter_mut().enumerate() {
            if job.head.options.links.has_dependencies() {
                checks.push(async move {
                    let mut checked_job = [(job.head.clone(), job.payload.clone())];
                    let checked = check_inputs(client, layout, &mut checked_job).await;
                    [(job.head, _)] = checked_job;
                    (position, checked)
                });
            }
        }
        let checks: Vec<_> = stream::iter(checks).buffered(MAX_CHECKS_IN_FLIGHT).collect().await;
        for (position, checked) in checks {
            match checked {
                Err(error) if is_invalid(&error) => self.set_fate(position, failure(&error)),
                checked => checked?,
            }
        }
        self.drop_decided();
        Ok(())
    }

    /// Chooses up to `limit` jobs with distinct keys, given the number of `waiting` jobs. Returns
    /// the positions of each job's candidates, starting with the one that is submitted.
    ///
    /// Successive rows with the same key and policy need only one submission: that of the last if
    /// they replace, and otherwise that of the first.
    fn next_jobs(&self, waiting: u64, limit: usize) -> Vec<Vec<usize>> {
        let mut jobs: Vec<Vec<usize>> = Vec::new();
        // For each key, the job that its next row may join, or `None` if that row must wait.
        let mut open: HashMap<&str, Option<usize>> = HashMap::new();
        for (position, PendingRow { job, max_waiting, .. }) in self.pending.iter().enumerate() {
            // The rows of a renamed task share a key under all of its names.
            let key = job.keys.as_ref().map_or(job.head.options.key.as_str(), TaskKeys::least);
            if let Some(slot) = open.get_mut(key) {
                *slot = slot.filter(|index| {
                    let rows = &jobs[*index];
                    let first = &self.pending[rows[0]].job;
                    rows.len() < MAX_MERGED_ROWS
                        && first.policy == job.policy
                        && first.head.options.needs.task() == job.head.options.needs.task()
                });
                if let Some(rows) = slot.map(|index| &mut jobs[index]) {
                    rows.insert(if job.policy.replaces { 0 } else { rows.len() }, position);
                }
                continue;
            }
            let has_room = *max_waiting == 0 || waiting + (jobs.len() as u64) < *max_waiting;
            let index = (has_room && jobs.len() < limit).then_some(jobs.len());
            jobs.extend(index.map(|_| vec![position]));
            if !key.is_empty() {
                open.insert(key, index);
            }
        }
        jobs
    }

    async fn submit(&self, jobs: &[Vec<usize>], mut receipts: RowReceipts) -> Result<(), Error> {
        let QueueInner { client, layout, .. } = &**self.queue;
        let mut records = Vec::new();
        let mut policies = Vec::new();
        let mut renamed = BTreeMap::new();
        for (index, rows) in jobs.iter().enumerate() {
            let RowJob { head, payload, policy, keys } = &self.pending[rows[0]].job;
            renamed.extend(keys.clone().map(|keys| (index, keys)));
            records.push((head.clone(), payload.clone()));
            policies.push(*policy);
            receipts.push(layout, rows.iter().map(|at| &self.pending[*at].id));
        }

        let queue = self.queue.clone();
        let submit = async move {
            let QueueInner { client, layout, sequencer, .. } = &*queue;
            let submission = Submission::new(client, layout, sequencer, records)?;
            let submission = submission.with_key_policies(policies).with_former_keys(renamed);
            submission.with_row_receipts(receipts).run().await.map(drop)
        };
        driven(client, submit).await
    }

    /// Handles the rejection of a single candidate. Returns `error` if it applies to all.
    fn reject(&mut self, position: usize, error: Error) -> Result<(), Error> {
        let key = self.pending[position].job.head.options.key.clone();
        if is_invalid(&error) {
            self.set_fate(position, failure(&error));
            self.drop_decided();
        } else if key.is_empty() {
            return Err(error);
        } else {
            // The ACL of one key or its job may be the cause, and an operator can change it.
            self.pending.retain(|row| row.job.head.options.key != key);
            self.outcomes.error = Some(error);
        }
        Ok(())
    }
}

fn failure(error: &Error) -> RowFate {
    RowFate::Failed(error.message().to_owned())
}

fn is_invalid(error: &Error) -> bool {
    error.kind() == ErrorKind::InvalidArgument || error.is(BadArguments)
}

/// Returns `true` if the other jobs of a batch that has failed with `error` may be accepted.
fn may_concern_one_job(error: &Error) -> bool {
    is_invalid(error) || error.is(NoAuth)
}
