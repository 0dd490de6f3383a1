//! The order between a job and the one that takes its key while it is unfinished.
//!
//! The new job *follows* the old one, so it is neither assigned nor claimed while the old one is
//! assigned. If the old job was submitted with `replace`, each worker that receives it again reads
//! the key before it calls the handler. A takeover either precedes that assignment, and the worker
//! sees it, or the new job waits for the assignment to end. The newer payload therefore runs last.

use pinfold_client::{Client, Error, MultiOp};

use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::payload::decode;
use crate::base::retry::retry_on_disconnect;
use crate::base::session::{ErrorClass, classify};
use crate::base::znode::none_if_unreadable;
use crate::tasks::layout::Layout;
use crate::tasks::operations::inputs::Unresolved;
use crate::tasks::operations::locate::{Location, locate};
use crate::tasks::operations::settlement::{AttemptFailure, Failure, HeldJob, Settlement};
use crate::tasks::operations::submission::{GuardedKey, Key};
use crate::tasks::record::compact::CompactId;
use crate::tasks::record::{Cause, JobHead, JobId};

/// An assigned job for which the next job with its key waits.
pub(crate) struct Predecessor {
    pub(crate) job: JobId,
    pub(crate) worker: String,
    /// The submission ID.
    id: String,
}

/// Returns the job that another one `follows`, unless its handler has ended.
pub(crate) async fn followed(
    client: &Client,
    layout: &Layout,
    follows: Option<CompactId>,
) -> Result<Option<Predecessor>, Error> {
    let Some(job) = follows.map(CompactId::expand) else { return Ok(None) };
    let found = none_if_unreadable(locate(client, layout, &job).await)?.flatten();
    let Some(Location::Assigned { worker, data, .. }) = found else { return Ok(None) };
    let Ok((head, _)) = decode::<JobHead>(&data) else { return Ok(None) };
    let is_awaited = head.mark().is_some() || head.options.replaces;
    Ok(is_awaited.then_some(Predecessor { job, worker, id: head.id }))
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

/// Returns how a replaced job ends, given the job that has its key now, if any.
pub(crate) fn end_of_replaced(successor: Option<&JobId>) -> Settlement {
    match successor.and_then(CompactId::of) {
        Some(successor) => Settlement::Forwarded(successor),
        None => Settlement::Failed(AttemptFailure {
            cause: Cause::Cancelled,
            error_type: Some(String::new()),
            ..Failure::fatal("a later task with its key has replaced it").into()
        }),
    }
}

impl HeldJob {
    /// Fails if a later job has replaced this one. Retries after a disconnect.
    pub(crate) async fn check_not_replaced(&self, client: &Client) -> Result<(), Unresolved> {
        if !self.head.may_be_replaced() || is_planted(client, Failpoint::RestartReplaced) {
            return Ok(());
        }
        let read = || Key::read_with_job(client, &self.layout, &self.head.options.key);
        let settlement = match retry_on_disconnect(client, read).await {
            Ok(Some((_, Some(holder)))) if holder == self.job => return Ok(()),
            Ok(found) => end_of_replaced(found.and_then(|(_, holder)| holder).as_ref()),
            Err(error) if classify(&error) == ErrorClass::Rejected => {
                Failure::from(format!("cannot read the task's key: {error}")).without_exception()
            }
            Err(error) => return Err(Unresolved::Interrupted(error)),
        };
        Err(Unresolved::Ended(Box::new(settlement)))
    }
}
