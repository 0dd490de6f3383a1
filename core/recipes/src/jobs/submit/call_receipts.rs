//! Reads, writes and deletes the receipts of the jobs that one job has submitted.
//!
//! A receipt is created in the same multi as its job, so it proves that the job was submitted.
//! A second write adds the job's ID. If that write is missing, the next attempt searches for the
//! job, whose submission ID starts with the name of the receipt.
//!
//! The znode above a job's receipts has version 0 until the master starts to delete them. Every
//! submission checks that, so a handler that outlives its job cannot submit anything again.

use std::collections::HashSet;

use bytes::Bytes;
use futures::stream::{self, StreamExt, TryStreamExt};
use pinfold_client::ErrorCode::{BadVersion, NoNode, NodeExists};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, MultiOp, Stat};

use crate::base::bulk::{read_each, split_into_batches, window};
use crate::base::session::claim_lost;
use crate::base::znode::none_if_missing;
use crate::jobs::layout::listing::FULL_PAGE;
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::read::locate::{Location, Presence, locate, presence};
use crate::jobs::record::JobId;
use crate::jobs::record::call_receipt::{parent_of, receipt_of};
use crate::jobs::submit::discards::{Ending, ending};
use crate::jobs::submit::inputs::keep_ids;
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

impl CallReceiptStore<'_> {
    /// Returns the job that was submitted with each receipt, or `None` if there is none yet.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` if the parent can no longer submit jobs. Also fails if a request does.
    pub(crate) async fn look_up(&self, names: &[&str]) -> Result<Vec<Option<JobId>>, Error> {
        let &CallReceiptStore { client, layout, parent } = self;
        // An earlier attempt may have written its receipts through another server.
        let synced = client.sync(layout.root());
        let folder = client.exists(&layout.receipts_of(parent));
        none_if_missing(synced.await)?;
        match folder.await? {
            Some(stat) if stat.version == 0 => {}
            Some(_) => return Err(self.ended_error()),
            None => self.open().await?,
        }

        let paths = names.iter().map(|name| layout.receipt(name)).collect();
        let mut receipts = read_each(client, paths, Client::get).await?;
        let parse = |data: &Bytes| str::from_utf8(data).ok().and_then(JobId::parse);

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
        let found = find_by_receipt(client, layout, incomplete, since).await?;
        self.record(found.iter().map(|(name, job)| (name.clone(), job.clone())).collect()).await;

        let job_of = |(name, receipt): (&&str, &Option<(Bytes, _)>)| {
            let job = parse(&receipt.as_ref()?.0).or_else(|| found.get(*name).cloned());
            job.or_else(|| JobId::parse(DELETED_JOB))
        };
        Ok(names.iter().zip(&receipts).map(job_of).collect())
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
            match client.delete(&layout.receipt(name), 0).await {
                Err(error) if !error.is(NoNode) && !error.is(BadVersion) => return Err(error),
                _ => *receipt = None,
            }
        }
        Ok(())
    }

    /// Creates the znode above the receipts while the parent is assigned to a worker.
    async fn open(&self) -> Result<(), Error> {
        let &CallReceiptStore { client, layout, parent } = self;
        let Some(Location::Assigned { worker, .. }) = locate(client, layout, parent).await? else {
            return Err(self.ended_error());
        };
        // Receipts know their parent and their jobs by ID, so a replay must not change one.
        keep_ids(client, layout).await?;
        let creator = layout.creator(client).await?;
        creator.ensure_znodes(client, &[layout.receipts()]).await?;
        let ops = vec![
            MultiOp::Check { path: layout.assignment(&worker, parent), version: -1 },
            creator.persistent_op(layout.receipts_of(parent), Bytes::new()),
        ];
        match client.multi(ops).await {
            Err(error) if error.is(NoNode) && error.op_index() == Some(0) => {
                Err(self.ended_error())
            }
            Err(error) if !error.is(NodeExists) => Err(error),
            _ => Ok(()),
        }
    }

    fn ended_error(&self) -> Error {
        let CallReceiptStore { layout, parent, .. } = self;
        let message = format!("job {parent} has submit_once and is no longer running");
        claim_lost(&layout.receipts_of(parent), message)
    }

    /// Writes the ID of each job to its receipt. After a failure, the next attempt repairs it.
    pub(crate) async fn record(&self, jobs: Vec<(String, JobId)>) {
        let write = |(name, job): (String, JobId)| async move {
            if let Err(error) = self.write(&name, &job).await {
                tracing::debug!(%error, task = %job, "cannot write the job ID to its receipt");
            }
        };
        stream::iter(jobs).for_each_concurrent(window(self.client, MAX_IN_FLIGHT), write).await;
    }

    async fn write(&self, name: &str, job: &JobId) -> Result<(), Error> {
        let &CallReceiptStore { client, layout, .. } = self;
        let data = Bytes::from(job.to_string());
        match client.set(&layout.receipt(name), data.clone(), -1).await {
            // The submission has returned an existing job with the same key.
            Err(error) if error.is(NoNode) => {
                let creator = layout.creator(client).await?;
                client.multi(creation_ops(&creator, layout, name, data)).await.map(drop)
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
pub(crate) fn receipt_ops(creator: &Creator, layout: &Layout, id: &str) -> Vec<MultiOp> {
    receipt_of(id).map(|name| creation_ops(creator, layout, name, Bytes::new())).unwrap_or_default()
}

fn creation_ops(creator: &Creator, layout: &Layout, name: &str, job: Bytes) -> Vec<MultiOp> {
    let check = parent_of(name)
        .map(|parent| MultiOp::Check { path: layout.receipts_of(&parent), version: 0 });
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

/// Returns the operation that deletes the receipt of the submission `id`, if there is one.
///
/// It accompanies the deletion of a job that has no result, so that the parent's next attempt
/// submits that job again.
pub(crate) async fn receipt_deletion(
    client: &Client,
    layout: &Layout,
    id: &str,
) -> Result<Option<MultiOp>, Error> {
    let Some(path) = receipt_of(id).map(|name| layout.receipt(name)) else { return Ok(None) };
    Ok(client.exists(&path).await?.map(|_| MultiOp::delete(path, -1)))
}
