//! Finds out whether the receipts of an outbox take room that a job needs.
//!
//! Three limits cause `QUOTA_EXCEEDED`. Receipts count against the servers' limit on data and
//! against a quota on znodes. They have no data, so a quota on bytes does not count them.

use std::iter::once;

use bytes::Bytes;
use pinfold_client::ErrorCode::QuotaExceeded;
use pinfold_client::{Client, Error, MultiOp};
use tokio::time::Instant;

use crate::base::payload::max_payload;
use crate::base::znode::none_if_missing;
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::outbox::row::Row;
use crate::jobs::read::clock::now;
use crate::jobs::record::JobHead;
use crate::jobs::submit::submission::Admission;

/// The room that a job needs besides its payload and options, in bytes.
const JOB_OVERHEAD_BYTES: u64 = 4_096;
/// The most znodes that one row adds: its job, key and receipt, two markers and two folders.
const JOB_ZNODES: usize = 7;
/// The approximate amount that a receipt counts against the servers' limit on data, in bytes.
const RECEIPT_BYTES: u64 = 300;

/// Tests the limits of one queue. It leaves no znode behind.
pub(crate) struct Probe<'a> {
    pub(crate) client: &'a Client,
    pub(crate) layout: &'a Layout,
    pub(crate) creator: Creator,
    pub(crate) admission: &'a mut Admission,
}

/// The verdict of a submitter, which leaves the reserve of a quota free.
#[derive(PartialEq, Eq)]
enum QuotaVerdict {
    Fits,
    LacksZnodes,
    LacksBytes,
}

impl Probe<'_> {
    /// Returns `true` if a limit that receipts count against has no room for a small job.
    pub(crate) async fn is_full(&mut self) -> Result<bool, Error> {
        let mut head = JobHead::default();
        head.options.key = "probe".to_owned();
        if self.admit(head, Bytes::new()).await? == QuotaVerdict::LacksZnodes
            || self.exceeds_quota(JOB_ZNODES, 0).await?
        {
            return Ok(true);
        }
        Ok(is_refused(&self.store(JOB_OVERHEAD_BYTES).await)
            && !self.exceeds_quota(1, JOB_OVERHEAD_BYTES).await?)
    }

    /// Returns `true` if `row` does not fit now, but would without `receipts` of the receipts.
    pub(crate) async fn is_blocked(&mut self, row: &Row, receipts: u64) -> Result<bool, Error> {
        let job = row.decode(now(self.client), max_payload(self.client))?;
        match self.admit(job.head, job.payload).await? {
            QuotaVerdict::LacksZnodes => return Ok(true),
            QuotaVerdict::LacksBytes => return Ok(false),
            QuotaVerdict::Fits => {}
        }
        let needed = row.size() + JOB_OVERHEAD_BYTES;
        let remainder = needed.saturating_sub(receipts * RECEIPT_BYTES);
        if remainder > 0 && self.store(remainder).await.is_err() {
            return Ok(false);
        }
        Ok(is_refused(&self.store(needed).await) && !self.exceeds_quota(1, needed).await?)
    }

    async fn admit(&mut self, head: JobHead, payload: Bytes) -> Result<QuotaVerdict, Error> {
        let job = (head, payload);
        match self
            .admission
            .admit_to_quota(self.client, self.layout, once(&job), Instant::now())
            .await
        {
            Ok(_) => Ok(QuotaVerdict::Fits),
            Err(error) if !error.is(QuotaExceeded) => Err(error),
            Err(_) if self.admission.lacks_znodes() => Ok(QuotaVerdict::LacksZnodes),
            Err(_) => Ok(QuotaVerdict::LacksBytes),
        }
    }

    /// Creates and deletes a znode with `bytes` of data in two requests, to which all limits apply.
    async fn store(&self, bytes: u64) -> Result<(), Error> {
        let path = format!("{}/probe", self.layout.outbox());
        let created = self.client.multi(vec![self.creation(&path, bytes)]);
        let deleted = self.client.delete(&path, -1);
        none_if_missing(deleted.await)?;
        created.await.map(drop)
    }

    /// Returns `true` if a quota has no room for `znodes` znodes with `bytes` of data each. This
    /// also covers a quota that the client cannot read.
    ///
    /// The multi adds nothing in total, so the servers' limit on data does not apply to it.
    async fn exceeds_quota(&self, znodes: usize, bytes: u64) -> Result<bool, Error> {
        let outbox = self.layout.outbox();
        let paths: Vec<_> = (0..znodes).map(|number| format!("{outbox}/probe-{number}")).collect();
        let creations = paths.iter().map(|path| self.creation(path, bytes));
        let deletions = paths.iter().map(|path| MultiOp::delete(path, -1));
        let ops = creations.chain(deletions).collect();
        match self.client.multi(ops).await {
            Ok(_) => Ok(false),
            Err(error) if error.is(QuotaExceeded) => Ok(true),
            Err(error) => Err(error),
        }
    }

    fn creation(&self, path: &str, bytes: u64) -> MultiOp {
        let length = max_payload(self.client).min(bytes as usize);
        self.creator.persistent_op(path.to_owned(), vec![0; length].into())
    }
}

fn is_refused(outcome: &Result<(), Error>) -> bool {
    outcome.as_ref().is_err_and(|error| error.is(QuotaExceeded))
}
