//! Submits jobs on behalf of a running job, unless an earlier attempt has submitted them.

use bytes::Bytes;
use pinfold_client::ErrorCode::ConnectionLoss;
use pinfold_client::{Error, Outcome};

use super::{QueueInner, TaskQueue};
use crate::base::retry::Backoff;
use crate::base::session::after_partial_write;
use crate::jobs::model::options::TaskOptions;
use crate::jobs::record::JobId;
use crate::jobs::submit::call_receipts::{CallReceiptStore, KnownJobs, is_receipt_conflict};
use crate::jobs::submit::submission::SubmittedJob;

impl TaskQueue {
    /// Submits those of `jobs` whose receipts do not exist yet, and returns all of them.
    /// `foreign` is empty, or has a second name for each receipt.
    pub(crate) async fn submit_once(
        &self,
        parent: &JobId,
        jobs: &[(Bytes, TaskOptions)],
        foreign: &[String],
    ) -> Result<Vec<SubmittedJob>, Error> {
        let QueueInner { client, layout, sequencer, .. } = &*self.inner();
        // Reading the receipts must not reorder the parent's calls that share a key.
        let keys = jobs
            .iter()
            .filter_map(|(_, options)| Some(format!("{parent}/{}", options.key.as_ref()?)));
        let place = sequencer.join(keys.collect(), &[]);
        place.wait().await;

        let own = jobs.iter().map(|(_, options)| &options.receipt);
        let names: Vec<_> = own.chain(foreign).map(String::as_str).collect();
        let is_detached = jobs.iter().all(|(_, options)| options.detached);
        let mut client = client.clone();
        let mut backoff = Backoff::new();
        let mut has_written = false;
        // A receipt that appears later may be the result of this call's own lost request.
        let mut existed: Option<Vec<bool>> = None;
        loop {
            let store = CallReceiptStore { client: &client, layout, parent };
            let (mut known, version) = match store.look_up(&names, is_detached).await {
                Ok(KnownJobs { jobs, version }) => (jobs, version),
                Err(error) => {
                    let retried = backoff.retry_in_any_session(&mut client, error).await;
                    retried.map_err(|error| after_partial_write(error, has_written))?;
                    continue;
                }
            };
            for (index, job) in known.split_off(jobs.len()).into_iter().enumerate() {
                known[index] = known[index].take().or(job);
            }
            let existed =
                existed.get_or_insert_with(|| known.iter().map(Option::is_some).collect());

            let new: Vec<_> = (0..jobs.len()).filter(|index| known[*index].is_none()).collect();
            let batch = new.iter().map(|index| jobs[*index].clone()).collect();
            let submit = self.clone().submit_in_order(self.inner(), batch, version);
            let created = match Box::pin(submit).await {
                Ok(created) => created,
                // The receipts show what a lost request or a rival attempt has created.
                Err(error) if error.is(ConnectionLoss) || is_receipt_conflict(layout, &error) => {
                    has_written |= error.outcome() == Outcome::MaybeApplied;
                    backoff.wait().await;
                    continue;
                }
                Err(error) => return Err(after_partial_write(error, has_written)),
            };

            let names = new.iter().map(|index| names[*index].to_owned());
            let store = CallReceiptStore { client: &client.living(), ..store };
            store.record(names.zip(SubmittedJob::ids(created.clone())).collect(), version).await;

            let mut created = created.into_iter();
            let known = known.into_iter().zip(existed).map(|(id, existed)| {
                id.map(|id| SubmittedJob { id, existed: *existed || !has_written })
            });
            return Ok(known.filter_map(|job| job.or_else(|| created.next())).collect());
        }
    }
}
