//! Deletion of results and dead letters, either individually or by age.
//!
//! A result or dead letter is deleted in the same multi as its idempotence key. If another job
//! still needs an expired record, only the key is deleted. A record's age is measured from the
//! creation time of its znode.

pub(crate) mod records;

use std::sync::Arc;
use std::time::Duration;

use pinfold_client::ErrorCode::{BadVersion, NoNode, NotEmpty};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, MultiOp};
use tokio::time::sleep;

use self::records::{BATCH_LEN, Deleted, RecordHead};
use crate::base::SyncBoxFuture;
use crate::base::bulk;
use crate::base::payload::decode;
use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::session::after_partial_write;
use crate::base::znode::none_if_missing;
use crate::jobs::layout::listing::Listing;
use crate::jobs::layout::{Layout, RecordKind};
use crate::jobs::read::clock::{millis, now};
use crate::jobs::read::succession::followed;
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;
use crate::jobs::submit::discards::DiscardLog;
use crate::jobs::submit::submission::GuardedKey;

/// The interval at which a master without retention counts the results.
const COUNT_INTERVAL: Duration = Duration::from_secs(60);
/// The master logs a warning when this many results are stored. Servers keep every result in
/// memory, and a much larger number of results can become a problem.
const WARN_THRESHOLD: i32 = 10_000;
/// The interval at which the warning about too many results is repeated.
const WARN_INTERVAL: Duration = Duration::from_secs(3_600);

/// The operations that delete a record and then its idempotence key, and that key if there is one.
pub(crate) type Deletion = (Vec<MultiOp>, Option<GuardedKey>);

/// Deletes results and dead letters, guarding each write with `check`.
#[derive(Clone, Debug)]
pub(crate) struct RetentionSweep {
    pub(crate) client: Client,
    pub(crate) layout: Layout,
    /// The leadership check if the sweep runs in a master, and `None` otherwise.
    pub(crate) check: Option<MultiOp>,
    pub(crate) discards: Arc<DiscardLog>,
}

impl RetentionSweep {
    /// Deletes a job's result or dead letter. Returns `false` if it does not exist.
    pub(crate) fn forget<'a>(
        &'a self,
        job: &'a JobId,
        kind: RecordKind,
    ) -> SyncBoxFuture<'a, Result<bool, Error>> {
        Box::pin(async move {
            let path = kind.path(&self.layout, job);
            let guard_count = usize::from(self.check.is_some());
            let mut reply_lost = false;
            let mut backoff = Backoff::new();
            loop {
                // If the record is missing after a lost reply, report success. The record was
                // deleted either by this call or by another client.
                let ops = retry_on_disconnect(&self.client, || self.ops(&path, job)).await?;
                let Some((ops, key)) = ops else { return Ok(reply_lost) };
                self.record_discards(kind, std::slice::from_ref(job)).await?;
                let len = ops.len();
                match self.client.multi(ops).await {
                    Ok(_) => {
                        if let Some(key) = key {
                            key.applied();
                        }
                        return Ok(true);
                    }
                    Err(error)
                        if error.op_index() >= Some(guard_count)
                            && is_conflict(&error, len, &key) =>
                    {
                        backoff.wait().await;
                    }
                    Err(error) => {
                        backoff.retry_on_disconnect(&self.client, error).await?;
                        reply_lost = true;
                    }
                }
            }
        })
    }

    /// Returns the operations that delete the record and its idempotence key, or `None` if the
    /// record does not exist.
    async fn ops(&self, path: &str, job: &JobId) -> Result<Option<Deletion>, Error> {
        let Some((data, stat)) = none_if_missing(bulk::get(&self.client, path).await)? else {
            return Ok(None);
        };
        let mut ops: Vec<MultiOp> = self.check.iter().cloned().collect();
        ops.push(MultiOp::Delete { path: path.to_owned(), version: stat.version });
        let (head, _) = decode::<RecordHead>(&data).unwrap_or_default();
        ops.extend(self.receipt_deletion(job, &head).await?);
        let (key_ops, key) = self.key_release(job, &head).await?;
        ops.extend(key_ops);
        Ok(Some((ops, key)))
    }

    /// Records that `jobs` did not succeed, if their records are dead letters.
    async fn record_discards(&self, kind: RecordKind, jobs: &[JobId]) -> Result<(), Error> {
        match kind {
            RecordKind::Done => Ok(()),
            RecordKind::Dead => self.discards.record(&self.client, &self.layout, jobs).await,
        }
    }

    /// Periodically logs a warning if many results have accumulated. Runs until a read fails, for
    /// example because the session has ended.
    pub(crate) async fn warn_on_many_results(&self) {
        let parent = self.layout.results();
        while let Ok(found) =
            retry_on_disconnect(&self.client, || self.client.exists(&parent)).await
        {
            let kept = found.map_or(0, |stat| stat.num_children);
            if kept >= WARN_THRESHOLD {
                let root = self.layout.root();
                let advice = "keep_results_ms (in Rust, retention)";
                tracing::warn!(
                    root,
                    kept,
                    "results are never deleted; set {advice} on the masters"
                );
            }
            sleep(if kept >= WARN_THRESHOLD { WARN_INTERVAL } else { COUNT_INTERVAL }).await;
        }
    }

    /// Deletes all records of one kind that are at least `age` old, and returns how many were
    /// deleted.
    ///
    /// # Errors
    /// Returns an error if the session ends. If the server rejects a deletion, the remaining
    /// records are still tried, and the first rejection is returned.
    pub(crate) async fn sweep(&self, kind: RecordKind, age: Duration) -> Result<u64, Error> {
        let client = &self.client;
        let before_ms = now(&self.client).saturating_sub(millis(age));
        let mut listing = Listing::ascending(kind.parent_path(&self.layout), BATCH_LEN);
        let mut jobs = Vec::new();
        let mut deleted = Deleted::default();
        let mut backoff = Backoff::new();

        while !(jobs.is_empty() && listing.is_finished()) {
            let step = async {
                // After a disconnect, the previous page is tried again.
                if jobs.is_empty() {
                    jobs = listing.next(client).await?.unwrap_or_default();
                }
                let mut records = self.read_stats(&jobs, kind).await?;
                records.retain(|record| record.stat.ctime <= before_ms);
                self.delete(records, kind, &mut deleted).await
            };
            match step.await {
                Ok(()) => jobs.clear(),
                Err(error) => {
                    let retried = backoff.retry_on_disconnect(client, error).await;
                    retried.map_err(|error| after_partial_write(error, deleted.count > 0))?;
                }
            }
        }

        let Deleted { count, rejection } = deleted;
        rejection.map_or(Ok(count), |error| Err(after_partial_write(error, count > 0)))
    }
}

/// Returns the operations that free the `key` of a job that is being deleted. If that job
/// `follows` one whose handler is still running, the key returns to that one.
pub(crate) async fn release_key_ops(
    client: &Client,
    layout: &Layout,
    key: &Option<GuardedKey>,
    follows: Option<CompactId>,
) -> Result<Vec<MultiOp>, Error> {
    let Some(key) = key else { return Ok(Vec::new()) };
    Ok(match Box::pin(followed(client, layout, follows)).await? {
        Some(running) => key.transfer_ops(&running.id, &running.job),
        None => key.deletion_ops(),
    })
}

/// Returns `true` if a [`Deletion`] of `len` operations has failed because of a concurrent write.
pub(crate) fn is_conflict(error: &Error, len: usize, key: &Option<GuardedKey>) -> bool {
    let has_new_guard = error.is(NotEmpty) && key.is_some() && error.op_index() == Some(len - 1);
    has_new_guard || matches!(error.kind(), Protocol(NoNode | BadVersion))
}
