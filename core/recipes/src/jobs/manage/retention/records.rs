//! Reads what retention needs to know about finished jobs, and deletes their records in batches.

use std::mem::take;

use futures::future::join_all;
use pinfold_client::{Client, Error, MultiOp, Outcome, Stat};
use serde::Deserialize;

use super::{Deletion, RetentionSweep, is_conflict};
use crate::base::bulk::{batch_limit, window};
use crate::base::payload::decode;
use crate::base::retry::Backoff;
use crate::base::session::{ErrorClass, classify};
use crate::base::znode::none_if_unreadable;
use crate::jobs::layout::RecordKind;
use crate::jobs::manage::retention::release_key_ops;
use crate::jobs::read::headers::read_headers;
use crate::jobs::record::JobId;
use crate::jobs::record::call_receipt::parent_of;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::needs::Needs;
use crate::jobs::settle::settlement::is_conflict_at;
use crate::jobs::submit::call_receipts::receipt_deletion;
use crate::jobs::submit::submission::{GuardedKey, Key};

/// The number of records that are read or deleted together.
pub(crate) const BATCH_LEN: u16 = 512;
/// The size of the records that are read concurrently, in bytes. One record may exceed it.
const MAX_BYTES_IN_FLIGHT: usize = 1 << 20;
/// The number of concurrent deletions after a batch has failed.
const MAX_SINGLE_DELETIONS: usize = 64;

/// A stored result or dead letter.
#[derive(Clone, Debug)]
pub(crate) struct Record {
    pub(crate) job: CompactId,
    pub(crate) stat: Stat,
    /// The header, if it has been read. That of an invalid record has only default values.
    pub(crate) head: Option<RecordHead>,
}

/// The header fields of a result or dead letter that retention uses.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct RecordHead {
    id: String,
    key: String,
    #[serde(rename = "submitted")]
    submitted_ms: i64,
    follows: Option<CompactId>,
    /// The retention that the job has set for its result. See `StoredOptions::keep_result_ms`.
    #[serde(rename = "keep")]
    pub(crate) keep_result_ms: u64,
    /// The task of a result.
    name: String,
    /// The needs of the job in a dead letter, which include its task.
    needs: Needs,
    /// The job in a dead letter.
    #[serde(rename = "task")]
    job: Option<Box<RecordHead>>,
}

impl RecordHead {
    /// Returns the time of submission in milliseconds since the Unix epoch, or 0 if it is unknown.
    pub(crate) fn submitted(&self) -> i64 {
        self.job.as_ref().map_or(self.submitted_ms, |job| job.submitted_ms)
    }

    /// Returns the job that has submitted this one with a receipt.
    pub(crate) fn parent(&self) -> Option<JobId> {
        parent_of(&self.id)
    }

    /// Returns the name of the job's task, or an empty string if it has none.
    pub(crate) fn task(&self) -> &str {
        self.job.as_ref().map_or(&self.name, |job| job.needs.task())
    }

    fn key(&self) -> &str {
        self.job.as_ref().map_or(&self.key, |job| &job.key)
    }
}

/// The outcome of deleting several records.
#[derive(Debug, Default)]
pub(crate) struct Deleted {
    pub(crate) count: u64,
    /// The first deletion that the server rejected.
    pub(crate) rejection: Option<Error>,
}

impl RetentionSweep {
    /// Reads the stats of the records of `jobs`, and skips those that are missing or unreadable.
    pub(crate) async fn read_stats(
        &self,
        jobs: &[CompactId],
        kind: RecordKind,
    ) -> Result<Vec<Record>, Error> {
        let mut records = Vec::with_capacity(jobs.len());
        for jobs in jobs.chunks(batch_window(&self.client)) {
            let read =
                |job: &CompactId| self.client.exists(&kind.path(&self.layout, &job.expand()));
            let reads: Vec<_> = jobs.iter().map(read).collect();
            for (job, read) in jobs.iter().copied().zip(reads) {
                let stat = none_if_unreadable(read.await)?.flatten();
                records.extend(stat.map(|stat| Record { job, stat, head: None }));
            }
        }
        Ok(records)
    }

    /// Reads the missing headers of the records that are `wanted`.
    pub(crate) async fn read_heads(
        &self,
        records: &mut [Record],
        kind: RecordKind,
        wanted: impl Fn(&Record) -> bool,
    ) -> Result<(), Error> {
        let mut unread =
            records.iter_mut().filter(|record| record.head.is_none() && wanted(record));
        loop {
            let mut batch = Vec::new();
            let mut bytes = 0;
            while batch.len() < batch_window(&self.client)
                && bytes < MAX_BYTES_IN_FLIGHT
                && let Some(record) = unread.next()
            {
                bytes += usize::try_from(record.stat.data_length).unwrap_or(0);
                batch.push(record);
            }
            if batch.is_empty() {
                return Ok(());
            }

            let stats: Vec<_> = batch.iter().map(|it| (it.job.expand(), it.stat)).collect();
            let reads = read_headers(&self.client, &self.layout, kind, &stats).await;
            for (record, read) in batch.into_iter().zip(reads) {
                let found = none_if_unreadable(read)?;
                record.head = found.map(|(data, _)| decode(&data).unwrap_or_default().0);
            }
        }
    }

    /// Returns the operations that free the job's idempotence key, if it still refers to the job.
    pub(super) async fn key_release(
        &self,
        job: &JobId,
        record: &RecordHead,
    ) -> Result<Deletion, Error> {
        let key = Key::guard_own(&self.client, &self.layout, record.key(), job, &record.id).await?;
        let follows = record.job.as_ref().and_then(|job| job.follows);
        Ok((release_key_ops(&self.client, &self.layout, &key, follows).await?, key))
    }

    /// Returns the operation that deletes the receipt of a dead letter. A result keeps its receipt.
    pub(super) async fn receipt_deletion(
        &self,
        job: &JobId,
        record: &RecordHead,
    ) -> Result<Option<MultiOp>, Error> {
        let id = record.job.as_ref().map_or("", |job| &job.id);
        receipt_deletion(&self.client, &self.layout, job, id).await
    }

    /// Returns `false` if the znode at `path` is known to have no children.
    pub(crate) async fn has_children(&self, path: &str) -> Result<bool, Error> {
        let found = none_if_unreadable(self.client.exists(path).await)?;
        Ok(found.is_none_or(|stat| stat.is_some_and(|stat| stat.num_children > 0)))
    }

    /// Deletes records with their idempotence keys, and adds the outcome to `deleted`.
    ///
    /// # Errors
    /// Returns an error if the connection is lost during a read, or if the session ends.
    pub(crate) async fn delete(
        &self,
        mut records: Vec<Record>,
        kind: RecordKind,
        deleted: &mut Deleted,
    ) -> Result<(), Error> {
        if records.is_empty() {
            return Ok(());
        }

        let jobs: Vec<_> = records.iter().map(|record| record.job.expand()).collect();
        self.record_discards(kind, &jobs).await?;

        // A key or receipt exists before its job's record. Without them, no header is needed.
        let needs_heads = self.has_children(&self.layout.keys()).await?
            || (kind == RecordKind::Dead && self.has_children(&self.layout.receipts()).await?);
        self.read_heads(&mut records, kind, |_| needs_heads).await?;

        for records in records.chunks(batch_window(&self.client)) {
            let deletions =
                join_all(records.iter().map(|record| self.deletion(record, kind))).await;

            let mut ops = Vec::new();
            let mut bytes = 0;
            let mut jobs = Vec::new();
            for (record, deletion) in records.iter().zip(deletions) {
                let Ok((deletion, key)) = deletion else {
                    self.delete_each(&[record.job], kind, false, deleted).await?;
                    continue;
                };
                bytes += deletion.iter().map(|op| self.client.multi_op_size(op)).sum::<usize>();
                ops.extend(deletion);
                jobs.push((record.job, key));
                if bytes >= batch_limit(&self.client) {
                    self.commit(take(&mut ops), take(&mut jobs), kind, deleted).await?;
                    bytes = 0;
                }
            }
            if !jobs.is_empty() {
                self.commit(ops, jobs, kind, deleted).await?;
            }
        }
        Ok(())
    }

    /// Deletes only the idempotence keys of records that have expired, but that other jobs still
    /// need. Adds the first rejection to `deleted`.
    ///
    /// # Errors
    /// Returns an error if the connection is lost or the session ends.
    pub(crate) async fn delete_keys(
        &self,
        mut records: Vec<Record>,
        kind: RecordKind,
        deleted: &mut Deleted,
    ) -> Result<(), Error> {
        if records.is_empty() || !self.has_children(&self.layout.keys()).await? {
            return Ok(());
        }
        self.read_heads(&mut records, kind, |_| true).await?;
        for records in records.chunks(batch_window(&self.client)) {
            for outcome in
                join_all(records.iter().map(|record| self.delete_key(record, kind))).await
            {
                match outcome {
                    Err(error) if classify(&error) == ErrorClass::Rejected => {
                        deleted.rejection.get_or_insert(error);
                    }
                    outcome => outcome?,
                }
            }
        }
        Ok(())
    }

    async fn delete_key(&self, record: &Record, kind: RecordKind) -> Result<(), Error> {
        let job = record.job.expand();
        let mut backoff = Backoff::new();
        while let Some(head) = &record.head
            && let (key_ops, key @ Some(_)) = self.key_release(&job, head).await?
        {
            // A job that has been retried in the meantime keeps its key.
            let path = kind.path(&self.layout, &job);
            let mut ops = Vec::from_iter(self.check.clone());
            let record_at = ops.len();
            ops.push(MultiOp::Check { path, version: record.stat.version });
            ops.extend(key_ops);

            let len = ops.len();
            match self.client.multi(ops).await {
                Ok(_) => {
                    if let Some(key) = key {
                        key.applied();
                    }
                }
                Err(error) if is_conflict_at(&error, record_at) => {}
                Err(error)
                    if error.op_index() > Some(record_at) && is_conflict(&error, len, &key) =>
                {
                    backoff.wait().await;
                    continue;
                }
                Err(error) => return Err(error),
            }
            break;
        }
        Ok(())
    }

    /// Returns the operations that delete a record and its idempotence key.
    async fn deletion(&self, record: &Record, kind: RecordKind) -> Result<Deletion, Error> {
        let job = record.job.expand();
        let mut ops = vec![MultiOp::delete(kind.path(&self.layout, &job), record.stat.version)];
        let Some(head) = &record.head else { return Ok((ops, None)) };
        ops.extend(self.receipt_deletion(&job, head).await?);
        let (key_ops, key) = self.key_release(&job, head).await?;
        ops.extend(key_ops);
        Ok((ops, key))
    }

    /// Sends the deletions of `jobs` as one multi. If it fails, they are deleted one by one, so
    /// that a record that has changed or cannot be deleted does not keep the others.
    async fn commit(
        &self,
        ops: Vec<MultiOp>,
        jobs: Vec<(CompactId, Option<GuardedKey>)>,
        kind: RecordKind,
        deleted: &mut Deleted,
    ) -> Result<(), Error> {
        let (jobs, keys): (Vec<_>, Vec<_>) = jobs.into_iter().unzip();
        match self.client.multi(self.check.iter().cloned().chain(ops).collect()).await {
            Ok(_) => {
                deleted.count += jobs.len() as u64;
                for key in keys.into_iter().flatten() {
                    key.applied();
                }
            }
            Err(error) => {
                drop(keys);
                let is_reply_lost = error.outcome() == Outcome::MaybeApplied;
                self.delete_each(&jobs, kind, is_reply_lost, deleted).await?;
            }
        }
        Ok(())
    }

    async fn delete_each(
        &self,
        jobs: &[CompactId],
        kind: RecordKind,
        is_reply_lost: bool,
        deleted: &mut Deleted,
    ) -> Result<(), Error> {
        // Each deletion reads its whole record.
        for jobs in jobs.chunks(MAX_SINGLE_DELETIONS) {
            let jobs: Vec<_> = jobs.iter().map(|job| job.expand()).collect();
            for outcome in join_all(jobs.iter().map(|job| self.forget(job, kind))).await {
                match outcome {
                    Ok(existed) => deleted.count += u64::from(existed || is_reply_lost),
                    Err(error) if classify(&error) == ErrorClass::Rejected => {
                        deleted.rejection.get_or_insert(error);
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }
}

/// Returns the number of concurrent reads. A master shares its session's limit with assignments.
fn batch_window(client: &Client) -> usize {
    (window(client, 4 * usize::from(BATCH_LEN)) / 4).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::stored_form::read;

    #[test]
    fn partial_header_reads_the_stored_form() {
        let json = r#"{
            "task":{"id":"submission","key":"order-17","keep":1,"follows":"t-01","submitted":2}
        }"#;
        let head = read::<RecordHead>(json).job.expect("the job of a dead letter");
        assert_eq!((&*head.id, &*head.key), ("submission", "order-17"));
        assert_eq!((head.keep_result_ms, head.submitted_ms), (1, 2));
        assert_eq!(head.follows, CompactId::parse("t-01"));
    }
}
