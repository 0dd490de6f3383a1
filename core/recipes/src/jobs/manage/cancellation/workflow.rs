//! Cancels a job together with the jobs that only it needs.
//!
//! A handler may still be submitting parts. After its job is cancelled, the call therefore *closes*
//! its receipts, by raising the version of their parent znode, which every submit checks. Each part
//! is thus created before that write, and found by the next read, or not at all.

use std::collections::{BTreeSet, HashSet};

use futures::future::BoxFuture;
use futures::stream::{self, StreamExt};
use pinfold_client::{Client, Error};

use super::{CancelCall, LOG_TARGET, Scope};
use crate::base::bulk::window;
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::retry::retry_on_disconnect;
use crate::base::session::after_partial_write;
use crate::jobs::layout::Layout;
use crate::jobs::model::workflow::Workflow;
use crate::jobs::model::workflow::unneeded::{Demand, Unneeded};
use crate::jobs::read::receipts::Receipt;
use crate::jobs::read::status::StateReader;
use crate::jobs::read::waiting::Waiters;
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;
use crate::jobs::settle::marked::MarkedJob;
use crate::jobs::submit::call_receipts::CallReceiptStore;
use crate::jobs::submit::submission::find_by_receipt;

/// The maximum number of jobs that are cancelled concurrently.
const MAX_IN_FLIGHT: usize = 32;

/// The arguments of one call to `TaskQueue::cancel_workflow`.
#[derive(Clone, Copy)]
pub(crate) struct CancelWorkflowCall<'a> {
    pub(crate) client: &'a Client,
    pub(crate) layout: &'a Layout,
    pub(crate) waiters: &'a Waiters,
    pub(crate) root: &'a JobId,
    pub(crate) reason: &'a str,
}

/// The work that a call has done so far.
#[derive(Default)]
struct Tally {
    cancelled: usize,
    /// The jobs whose handlers can submit no further parts.
    closed: BTreeSet<CompactId>,
}

/// The effect of a call on one job.
struct Stopped {
    is_cancelled: bool,
    /// Whether the handler had receipts, and so may have submitted parts that have not been read.
    has_receipts: bool,
}

impl<'a> CancelWorkflowCall<'a> {
    /// Returns `false` if there was nothing to cancel.
    pub(crate) fn run(self) -> BoxFuture<'a, Result<bool, Error>> {
        self.run_with(None)
    }

    /// With `late_output`, the root has been cancelled before, and is left as it is.
    fn run_with(self, late_output: Option<CompactId>) -> BoxFuture<'a, Result<bool, Error>> {
        Box::pin(async move {
            let mut tally = Tally::default();
            let outcome = self.cancel_all(late_output, &mut tally).await;
            let jobs = tally.cancelled;
            if jobs > 0 {
                let CancelWorkflowCall { root: job, reason, layout, .. } = self;
                let root = layout.root();
                let message = "the cancelled jobs of a workflow became dead letters";
                tracing::warn!(target: LOG_TARGET, task = %job, root, reason, jobs, "{message}");
            }
            outcome.map(|()| jobs > 0).map_err(|error| after_partial_write(error, jobs > 0))
        })
    }

    async fn cancel_all(
        self,
        late_output: Option<CompactId>,
        tally: &mut Tally,
    ) -> Result<(), Error> {
        if late_output.is_none() {
            tally.cancelled += usize::from(self.stop(self.root, false).await?.is_cancelled);
        }
        let Some(root) = CompactId::of(self.root) else { return Ok(()) };
        tally.closed.insert(root);

        // A job may have returned an output or submitted parts after it was read, so look again.
        loop {
            let workflow = self.read(Workflow::with_late_output(root, late_output)).await?;
            let is_open = |it: &Unneeded| {
                if it.is_unfinished {
                    it.job != root || late_output.is_none()
                } else {
                    !tally.closed.contains(&it.job)
                }
            };
            let stages = self.plan(&workflow, &is_open).await?;
            if !self.stop_stages(stages, tally).await? {
                return Ok(());
            }
        }
    }

    /// Reads the workflow, including the parts whose receipts do not name them yet.
    async fn read(self, mut workflow: Workflow) -> Result<Workflow, Error> {
        let reader = StateReader::new(self.client, self.layout);
        loop {
            let incomplete = reader.read_workflow(&mut workflow).await?;
            if is_planted(self.client, Failpoint::CancelFoundParts) {
                workflow.claim_found_parts();
            }
            if incomplete.is_empty() {
                return Ok(workflow);
            }
            let all = || incomplete.iter().flat_map(|(_, receipts)| receipts);
            let unnamed = || all().filter(|receipt| receipt.job.is_none());
            let names: HashSet<_> = unnamed().map(|receipt| receipt.name.as_str()).collect();
            let since = unnamed().map(|receipt| receipt.czxid).min().unwrap_or(0);
            let find = || find_by_receipt(self.client, self.layout, names.clone(), since, true);
            let found = retry_on_disconnect(self.client, find).await?;

            let job_of = |it: &Receipt| it.job.or_else(|| CompactId::of(found.get(&it.name)?));
            for (handler, receipts) in &incomplete {
                workflow.set_parts(*handler, receipts.iter().filter_map(job_of).collect());
            }
        }
    }

    /// Returns the jobs to stop, in stages. Reads other jobs only if they can make a difference.
    async fn plan(
        self,
        workflow: &Workflow,
        is_open: &(dyn Fn(&Unneeded) -> bool + Sync),
    ) -> Result<Vec<Vec<Unneeded>>, Error> {
        let stages_for = |demand: &Demand| {
            let mut stages = workflow.unneeded(demand);
            for stage in &mut stages {
                stage.retain(is_open);
            }
            stages
        };
        let stages = stages_for(&Demand::default());
        let mut unfinished = stages.concat();
        unfinished.retain(|it| it.is_unfinished);
        if unfinished.is_empty() {
            return Ok(stages);
        }

        let reader = StateReader::new(self.client, self.layout);
        let mut demand = reader.demand().await?;
        // Another handler can only have found a job that has a key.
        if unfinished.iter().any(|it| it.has_key) {
            reader.add_parts_of_others(workflow, &mut demand).await?;
        }
        Ok(stages_for(&demand))
    }

    /// Stops the stages in order. Returns `true` if the workflow must be read again.
    async fn stop_stages(
        self,
        stages: Vec<Vec<Unneeded>>,
        tally: &mut Tally,
    ) -> Result<bool, Error> {
        let mut has_changed = false;
        for stage in stages {
            let mut stops = stream::iter(stage)
                .map(|job| async move { (job, self.stop_unneeded(job).await) })
                .buffer_unordered(window(self.client, MAX_IN_FLIGHT));
            let mut may_have_new_parts = false;
            while let Some((unneeded, stopped)) = stops.next().await {
                let Stopped { is_cancelled, has_receipts } = stopped?;
                tally.cancelled += usize::from(is_cancelled);
                tally.closed.insert(unneeded.job);
                has_changed |= unneeded.is_unfinished;
                may_have_new_parts |= has_receipts;
            }
            // A new part can depend on a job of a later stage, and must be cancelled before it.
            if may_have_new_parts {
                return Ok(true);
            }
        }
        Ok(has_changed)
    }

    async fn stop_unneeded(self, unneeded: Unneeded) -> Result<Stopped, Error> {
        let job = unneeded.job.expand();
        if unneeded.has_dead_letter {
            return Ok(Stopped { is_cancelled: false, has_receipts: self.close(&job).await? });
        }
        let mut receipts = 0;
        if unneeded.needs_receipt_count() {
            let CancelWorkflowCall { client, layout, .. } = self;
            let path = layout.receipts_of(&job);
            let stat = retry_on_disconnect(client, || client.exists(&path)).await?;
            receipts = stat.map_or(0, |stat| stat.num_children.unsigned_abs() as usize);
        }
        self.stop(&job, unneeded.may_repeat(receipts)).await
    }

    /// Cancels a job if it is unfinished, and then closes its receipts.
    async fn stop(self, job: &JobId, may_repeat: bool) -> Result<Stopped, Error> {
        let CancelWorkflowCall { client, layout, waiters, reason, .. } = self;
        let scope = Scope::Workflow { may_repeat };
        let cancelled = CancelCall { client, layout, waiters, job, reason, scope }.cancel().await?;
        let is_cancelled = cancelled.is_by_this_call;
        let closed = if cancelled.may_have_parts { self.close(job).await } else { Ok(false) };
        let has_receipts = closed.map_err(|error| after_partial_write(error, is_cancelled))?;
        Ok(Stopped { is_cancelled, has_receipts })
    }

    async fn close(self, parent: &JobId) -> Result<bool, Error> {
        let CancelWorkflowCall { client, layout, .. } = self;
        if is_planted(client, Failpoint::LeaveReceiptsOpen) {
            return Ok(false);
        }
        let store = CallReceiptStore { client, layout, parent };
        retry_on_disconnect(client, || store.close()).await
    }
}

/// Cancels `output` and the jobs that only it needs, after the handler of a job that was cancelled
/// with its workflow has returned it.
///
/// The output is not stored, because a retry of the job must call the handler again.
pub(crate) fn cancel_late_output<'a>(
    client: &'a Client,
    layout: &'a Layout,
    marked: &'a MarkedJob,
    output: CompactId,
) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let (root, reason) = (&marked.job, &marked.mark.reason);
        let waiters = &Waiters::default();
        let call = CancelWorkflowCall { client, layout, waiters, root, reason };
        if let Err(error) = call.run_with(Some(output)).await {
            tracing::warn!(
                %error,
                task = %root,
                output = %output.expand(),
                "cannot cancel the output that a cancelled handler has returned; it may still run"
            );
        }
    })
}
