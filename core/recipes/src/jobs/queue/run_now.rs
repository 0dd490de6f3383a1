//! Ends the delay or the backoff of a waiting job.

use pinfold_client::ErrorCode::{BadVersion, NoNode};
use pinfold_client::{Client, Error, MultiOp};

use super::{QueueInner, TaskQueue};
use crate::base::bulk;
use crate::base::payload::{decode, encode};
use crate::base::retry::Backoff;
use crate::base::znode::none_if_missing;
use crate::jobs::layout::Layout;
use crate::jobs::model::delays::end_delay;
use crate::jobs::read::clock::{ensure_server_time, now};
use crate::jobs::record::{JobHead, JobId};

impl TaskQueue {
    /// Makes a delayed job due, whether it was submitted with a delay or waits for its next
    /// attempt. Returns `false` if the job is not delayed, does not exist, or waits for its
    /// cancelled handler to return.
    ///
    /// The job keeps its attempts and its priority. It still waits for its inputs, its limits and
    /// the end of a pause. The call retries after a disconnect, and returns `true` if a write whose
    /// reply was lost may have ended the delay.
    ///
    /// # Errors
    /// Returns an error if the session ends or the server rejects a request.
    pub async fn run_now(&self, job: &JobId) -> Result<bool, Error> {
        let QueueInner { client, layout, .. } = &*self.inner();
        ensure_server_time(client, layout).await;
        let mut backoff = Backoff::new();
        let mut may_have_written = false;
        loop {
            let write = match delay_ending_op(client, layout, job).await {
                Ok(Some(write)) => write,
                Ok(None) => return Ok(may_have_written),
                Err(error) => {
                    backoff.retry_on_disconnect(client, error).await?;
                    continue;
                }
            };
            match bulk::multi(client, vec![write]).await {
                Ok(_) => return Ok(true),
                Err(error) if error.is(NoNode) || error.is(BadVersion) => {}
                Err(error) => {
                    backoff.retry_on_disconnect(client, error).await?;
                    may_have_written = true;
                }
            }
        }
    }
}

/// Returns the write that makes `job` due, or `None` unless it is waiting and delayed.
async fn delay_ending_op(
    client: &Client,
    layout: &Layout,
    job: &JobId,
) -> Result<Option<MultiOp>, Error> {
    let path = layout.job(job);
    // The job may have been submitted, or may have failed, through another server.
    let synced = client.sync(layout.root());
    let read = bulk::get(client, &path);
    none_if_missing(synced.await)?;
    let Some((data, stat)) = none_if_missing(read.await)? else { return Ok(None) };
    let Ok((mut head, payload)) = decode::<JobHead>(&data) else { return Ok(None) };
    let is_changed = end_delay(&mut head, &stat, now(client));
    Ok(is_changed.then(|| MultiOp::set(path, encode(&head, &payload), stat.version)))
}
