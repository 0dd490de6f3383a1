//! Reads, writes and deletes the receipts of the jobs that one job has submitted.
//!
//! A receipt is created in the same multi as its job, so it proves that the job was submitted.
//! A second write adds the job's ID. If that write is missing, the next attempt searches for the
//! job, whose submission ID starts with the name of the receipt.
//!
//! The znode above a job's receipts has version 0 until its workflow is cancelled, or the master
//! starts to delete the receipts. Every submission checks the version that it has read, and asks
//! for the [permission] of the job unless that is 0.

mod permission;

use std::collections::HashSet;

use bytes::Bytes;
use futures::stream::{self, StreamExt, TryStreamExt};
use pinfold_client::ErrorCode::{BadVersion, NoNode, NodeExists};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, MultiOp, Stat};

pub(crate) use self::permission::check_closed;
use crate::base::bulk::{read_each, split_into_batches, window};
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::jobs::layout::listing::FULL_PAGE;
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::read::locate::{Presence, locate_header, presence};
use crate::jobs::record::JobId;
use crate::jobs::record::call_receipt::{job_in_receipt, parent_of, receipt_of};
use crate::jobs::submit::discards::{Ending, ending};
use crate::jobs::submit::submission::find_by_receipt;

/// The maximum number of receipts that are written concurrently.
const MAX_IN_FLIGHT: usize = 256;
/// The maximum number of receipts that one multi deletes.
const MAX_DELETIONS: usize = 512;
/// Stands for a job that was deleted before its ID was recorded. No job has this ID.
const DELETED_JOB: &str = "t-0";

/// The receipts of one job.
pub(crate) struct CallReceiptStore<'a> {
    pub(crate) client: &'a Client,
    pub(crate) layout: &'a Layout,
    pub(crate) parent: &'a JobId,
}

/// The outcome of [`CallReceiptStore::look_up`].
pub(crate) struct KnownJobs {
    /// The job that was submitted with each receipt, or `None` if there is none yet.
    pub(crate) jobs: Vec<Option<JobId>>,
    /// The version of the znode above the receipts, which the submission must check.
    pub(crate) version: i32,
}

impl CallReceiptStore<'_> {
    /// Finds the jobs of the receipts `names`. `is_detached` is whether all calls are detached.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` if the parent can no longer submit jobs. Also fails if a request does.
    pub(crate) async fn look_up(
        &self,
        names: &[&str],
        is_detached: bool,
    ) -> Result<KnownJobs, Error> {
        let &CallReceiptStore { client, layout, .. } = self;
        let version = self.permit(is_detached).await?;
        let paths = names.iter().map(|name| layout.receipt(name)).collect();
        let mut receipts = read_each(client, paths, Client::get).await?;
        let parse = |data: &Bytes| job_in_receipt(data);

        // A receipt that was created complete names a job that was found by its key. Deleting that
        // job does not delete the receipt.
        let adopted = names.iter().zip(&mut receipts).filter_map(|(name, receipt)| {
            let (data, _) = receipt.as_ref().filter(|(_, stat)| stat.version == 0)?;
            Some((*name, parse(data)?, receipt))
        });
        let checks: Vec<_> = adopted
            .map(|(name, job, receipt)| self.drop_if_discarded(name, job, receipt))
            .collect();
        let checks =
            stream::iter(checks).buffer_unordered(window(client, MAX_IN_FLIGHT).div_ceil(4));
        checks.try_collect::<()>().await?;

        // A receipt is created together with its job, whose ID is only added afterwards. If that
        // has not happened, the job has to be searched for.
        let mut incomplete = HashSet::new();
        let mut since = i64::MAX;
        for (name, receipt) in names.iter().zip(&receipts) {
            if let Some((_, stat)) = receipt.as_ref().filter(|(data, _)| parse(data).is_none()) {
                incomplete.insert(*name);
                since = since.min(stat.czxid);
            }
        }
        let found = find_by_receipt(client, layout, incomplete, since, version != 0).await?;

        let job_of = |(name, receipt): (&&str, &Option<(Bytes, _)>)| {
            let job = parse(&receipt.as_ref()?.0).or_else(|| found.get(*name).cloned());
            job.or_else(|| JobId::parse(DELETED_JOB))
        };
        let mut jobs: Vec<_> = names.iter().zip(&receipts).map(job_of).collect();

        // A retried handler must not receive the parts that were cancelled with it.
        if version != 0 {
            let mut checks = Vec::new();
            for ((name, receipt), job) in names.iter().zip(&receipts).zip(&mut jobs) {
                if let Some((_, stat)) = receipt {
                    checks.push(self.drop_if_repeatable(name, stat.version, job));
                }
            }
            let in_flight = window(client, MAX_IN_FLIGHT).div_ceil(4);
            stream::iter(checks).buffer_unordered(in_flight).try_collect::<()>().await?;
        }

        let kept = names.iter().zip(&jobs).filter(|(name, _)| found.contains_key(**name));
        let kept = kept.filter_map(|(name, job)| Some(((*name).to_owned(), job.clone()?)));
        self.record(kept.collect(), version).await;
        Ok(KnownJobs { jobs, version })
    }

    /// Deletes the receipt `name`, which has `version`, if `job` has given it up.
    async fn drop_if_repeatable(
        &self,
        name: &str,
        version: i32,
        job: &mut Option<JobId>,
    ) -> Result<(), Error> {
        let &CallReceiptStore { client, layout, .. } = self;
        let Some(id) = job.clone() else { return Ok(()) };
        let found = none_if_unreadable(locate_header(client, layout, &id).await)?.flatten();
        if found.is_some_and(|found| found.decode(id).is_repeatable()) {
            self.delete(name, version).await?;
            *job = None;
        }
        Ok(())
    }

    /// Deletes a receipt. If it has changed, the submission that follows finds that out.
    async fn delete(&self, name: &str, version: i32) -> Result<(), Error> {
        match self.client.delete(&self.layout.receipt(name), version).await {
            Err(error) if !error.is(NoNode) && !error.is(BadVersion) => Err(error),
            _ => Ok(()),
        }
    }

    /// Deletes the receipt `name` if `job` has been deleted without succeeding.
    async fn drop_if_discarded(
        &self,
        name: &str,
        job: JobId,
        receipt: &mut Option<(Bytes, Stat)>,
    ) -> Result<(), Error> {
        let &CallReceiptStore { client, layout, .. } = self;
        if presence(client, layout, &job).await? == Presence::Gone
            && ending(client, layout, &job).await? == Ending::Discarded
        {
            self.delete(name, 0).await?;
            *receipt = None;
        }
        Ok(())
    }

    /// Writes the ID of each job to its receipt. After a failure, the next attempt repairs it.
    pub(crate) async fn record(&self, jobs: Vec<(String, JobId)>, version: i32) {
        let write = |(name, job): (String, JobId)| async move {
            if let Err(error) = self.write(&name, &job, version).await {
                tracing::debug!(%error, task = %job, "cannot write the job ID to its receipt");
            }
        };
        stream::iter(jobs).for_each_concurrent(window(self.client, MAX_IN_FLIGHT), write).await;
    }

    async fn write(&self, name: &str, job: &JobId, version: i32) -> Result<(), Error> {
        let &CallReceiptStore { client, layout, .. } = self;
        let data = Bytes::from(job.to_string());
        match client.set(&layout.receipt(name), data.clone(), -1).await {
            // The submission has returned an existing job with the same key.
            Err(error) if error.is(NoNode) => {
                let creator = layout.creator(client).await?;
                client.multi(creation_ops(&creator, layout, name, data, version)).await.map(drop)
            }
            written => written.map(drop),
        }
    }

    /// Deletes all receipts of the parent. Each write is guarded by `check`.
    pub(crate) async fn delete_all(&self, check: Option<&MultiOp>) -> Result<(), Error> {
        let client = self.client;
        let folder = self.layout.receipts_of(self.parent);
        let commit =
            |ops: Vec<MultiOp>| client.multi(check.cloned().into_iter().chain(ops).collect());
        if client.exists(&folder).await?.is_none() {
            return Ok(());
        }
        commit(vec![MultiOp::set(folder.clone(), "", -1)]).await?;
        loop {
            let (names, _) = client.get_children_after(&folder, "", FULL_PAGE).await?;
            if names.is_empty() {
                return commit(vec![MultiOp::delete(folder, -1)]).await.map(drop);
            }
            let deletions =
                names.iter().map(|name| MultiOp::delete(format!("{folder}/{name}"), -1));
            for batch in split_into_batches(client, deletions, MAX_DELETIONS) {
                commit(batch).await?;
            }
        }
    }
}

/// Returns the operations that create the receipt of the submission `id`, if it needs one.
pub(crate) fn receipt_ops(
    creator: &Creator,
    layout: &Layout,
    id: &str,
    version: i32,
) -> Vec<MultiOp> {
    let ops = |name| creation_ops(creator, layout, name, Bytes::new(), version);
    receipt_of(id).map(ops).unwrap_or_default()
}

fn creation_ops(
    creator: &Creator,
    layout: &Layout,
    name: &str,
    job: Bytes,
    version: i32,
) -> Vec<MultiOp> {
    let check =
        parent_of(name).map(|parent| MultiOp::Check { path: layout.receipts_of(&parent), version });
    check.into_iter().chain([creator.persistent_op(layout.receipt(name), job)]).collect()
}

/// Returns `true` if a multi failed at the receipt of a job or of an outbox row, because of a
/// concurrent change.
pub(crate) fn is_receipt_conflict(layout: &Layout, error: &Error) -> bool {
    let is_receipt =
        |path: &str| path.starts_with(&layout.receipts()) || path.starts_with(&layout.outbox());
    matches!(error.kind(), Protocol(NoNode | NodeExists | BadVersion))
        && error.path().is_some_and(is_receipt)
}

/// Returns the operation that deletes the receipt of `job`, whose submission ID is `id`.
///
/// It accompanies the deletion of a job that has no result, so that the parent's next attempt
/// submits that job again.
pub(crate) async fn receipt_deletion(
    client: &Client,
    layout: &Layout,
    job: &JobId,
    id: &str,
) -> Result<Option<MultiOp>, Error> {
    let Some(path) = receipt_of(id).map(|name| layout.receipt(name)) else { return Ok(None) };
    let found = none_if_missing(client.get(&path).await)?;
    // If the job was cancelled with its workflow, the receipt may name its successor by now.
    let is_own = found.is_some_and(|(data, _)| job_in_receipt(&data).is_none_or(|it| it == *job));
    Ok(is_own.then(|| MultiOp::delete(path, -1)))
}
