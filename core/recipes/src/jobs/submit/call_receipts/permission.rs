//! Decides whether a handler may still submit parts, by the znode above its receipts.

use std::collections::BTreeSet;
use std::sync::Mutex;

use bytes::Bytes;
use pinfold_client::ErrorCode::{BadVersion, NoNode, NodeExists};
use pinfold_client::{Error, MultiOp};
use pinfold_system::internal::lock;

use super::CallReceiptStore;
use crate::base::session::claim_lost;
use crate::base::znode::none_if_missing;
use crate::jobs::layout::Layout;
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::read::locate::{locate, locate_header};
use crate::jobs::record::JobId;
use crate::jobs::submit::inputs::keep_ids;

/// The number of attempts that a session remembers having warned of.
const MAX_WARNED: usize = 1_024;

/// The jobs whose refused submits have been logged, each with the number of its assignment.
#[derive(Default)]
struct Warned(Mutex<BTreeSet<(JobId, u32)>>);

impl CallReceiptStore<'_> {
    /// Returns the version that the znode above the receipts must have during a submission.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` if the parent can no longer submit jobs. Also fails if a request does.
    pub(super) async fn permit(&self, is_detached: bool) -> Result<i32, Error> {
        let &CallReceiptStore { client, layout, parent } = self;
        // An earlier attempt may have written its receipts through another server.
        let synced = client.sync(layout.root());
        let folder = client.exists(&layout.receipts_of(parent));
        none_if_missing(synced.await)?;
        let version = match folder.await? {
            Some(stat) => stat.version,
            None => self.open().await?,
        };
        if version == 0 {
            return Ok(0);
        }

        // The parent is read after the version. A cancellation that this read misses therefore
        // raises the version again.
        let found = locate_header(client, layout, parent).await?;
        let found = found.map(|found| found.decode(parent.clone()));
        let checked = check_closed(layout, parent, found.as_ref(), is_detached);
        if let Some(job) = found.filter(|job| checked.is_err() && job.is_cancelled()) {
            self.warn_once(&job);
        }
        checked.map(|()| version)
    }

    /// Creates the znode above the receipts while the parent is assigned, and returns its version.
    async fn open(&self) -> Result<i32, Error> {
        let &CallReceiptStore { client, layout, parent } = self;
        loop {
            let found = locate(client, layout, parent).await?;
            let found = found.map(|found| found.decode(parent.clone()));
            let Some(job) = found.filter(|job| job.place == Place::Assigned) else {
                return Err(ended_error(layout, parent));
            };
            // Receipts know their parent and their jobs by ID, so a replay must not change one.
            keep_ids(client, layout).await?;
            let creator = layout.creator(client).await?;
            creator.ensure_znodes(client, &[layout.receipts()]).await?;

            // A cancellation that has found no receipts relies on its mark to close them.
            let is_closed = job.is_cancelled_with_workflow();
            let check = MultiOp::Check { path: job.path(layout), version: job.stat.version };
            let path = layout.receipts_of(parent);
            let mut ops = vec![check, creator.persistent_op(path.clone(), Bytes::new())];
            ops.extend(is_closed.then(|| MultiOp::set(path, "", 0)));
            match client.multi(ops).await {
                Err(error) if error.op_index() == Some(0) && error.is(BadVersion) => {}
                Err(error) if error.op_index() == Some(0) && error.is(NoNode) => {
                    return Err(ended_error(layout, parent));
                }
                Err(error) if !error.is(NodeExists) => return Err(error),
                _ => return Ok(is_closed.into()),
            }
        }
    }

    /// Makes every submission of the parent ask for permission again. Returns `false` if the parent
    /// has no receipts.
    pub(crate) async fn close(&self) -> Result<bool, Error> {
        let path = self.layout.receipts_of(self.parent);
        // Most jobs have none, and a read costs less than a write that fails.
        if self.client.exists(&path).await?.is_none() {
            return Ok(false);
        }
        Ok(none_if_missing(self.client.set(&path, "", -1).await)?.is_some())
    }

    /// Logs the first refusal of an attempt, because a cancelled handler's error is not logged.
    fn warn_once(&self, job: &FoundJob) {
        let warned = self.client.session_local::<Warned>();
        let mut warned = lock(&warned.0);
        if warned.len() == MAX_WARNED {
            warned.pop_first();
        }
        if warned.insert((job.id.clone(), job.head.scheduling.assignments)) {
            tracing::warn!(
                task = %job.id,
                root = self.layout.root(),
                "refusing the submits of a job whose workflow is cancelled; give the option \
                 detached to a job that must still run"
            );
        }
    }
}

/// Decides whether the handler of `parent`, whose receipts have been closed, may submit jobs. `job`
/// is its record, and `is_detached` whether all those jobs are detached.
///
/// # Errors
/// Returns `CLAIM_LOST` if it may not.
pub(crate) fn check_closed(
    layout: &Layout,
    parent: &JobId,
    job: Option<&FoundJob>,
    is_detached: bool,
) -> Result<(), Error> {
    match job.filter(|job| job.place != Place::Done && !job.is_deleted()) {
        Some(_) if is_detached => Ok(()),
        Some(job) if job.is_cancelled_with_workflow() => {
            let message = format!(
                "job {parent} is cancelled with its workflow, and can only submit detached jobs"
            );
            Err(claim_lost(&layout.receipts_of(parent), message))
        }
        // The job has been retried since.
        Some(job) if job.place == Place::Assigned => Ok(()),
        _ => Err(ended_error(layout, parent)),
    }
}

fn ended_error(layout: &Layout, parent: &JobId) -> Error {
    let message = format!("job {parent} has submit_once and is no longer running");
    claim_lost(&layout.receipts_of(parent), message)
}
