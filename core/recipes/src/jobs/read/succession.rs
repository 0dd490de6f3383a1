//! The order between a job and the one that takes its key while it is unfinished.
//!
//! The new job *follows* the old one, so it is neither assigned nor claimed while the old one is
//! assigned. If the old job was submitted with `replace`, each worker that receives it again reads
//! the key before it calls the handler. A takeover either precedes that assignment, and the worker
//! sees it, or the new job waits for the assignment to end. The newer payload therefore runs last.

use pinfold_client::{Client, Error};

use crate::base::payload::decode;
use crate::base::znode::none_if_unreadable;
use crate::jobs::layout::Layout;
use crate::jobs::read::locate::{Location, locate};
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::{JobHead, JobId};

/// An assigned job for which the next job with its key waits.
pub(crate) struct Predecessor {
    pub(crate) job: JobId,
    pub(crate) worker: String,
    /// The submission ID.
    pub(crate) id: String,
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
