//! Frees the key of a failed task once a result would have expired.
//!
//! Dead letters are kept for ever by default, so one failure would otherwise block its key for
//! good. The submitter notes the takeover in the dead letter, which a retry then refuses. That is a
//! write of its own, because a dead letter and a new payload can exceed one request. It has no
//! effect until the key has moved, so a submit that fails afterwards leaves the task retryable.

use futures::future::join;
use pinfold_client::ErrorCode::{BadVersion, NoAuth, NoNode};
use pinfold_client::{Client, Error, MultiOp, Stat};

use crate::base::bulk;
use crate::base::payload::encode;
use crate::tasks::layout::{Layout, RecordKind};
use crate::tasks::operations::clock::{now, read_server_time};
use crate::tasks::operations::dead_letter::{DeadTask, read_dead};
use crate::tasks::operations::headers::read_headers;
use crate::tasks::operations::retention::millis;
use crate::tasks::operations::retention::task_periods::result_period;
use crate::tasks::record::compact::CompactId;
use crate::tasks::record::{DeadHead, TaskId};

/// The state of a failed task that has a key.
pub(super) enum FailedHolder {
    KeepsKey,
    /// The key may be taken over. The new task must follow this task, if any.
    Superseded(Option<CompactId>),
    /// The dead letter has changed or has been deleted in the meantime.
    Changed,
}

/// Supersedes the failed `task` if its key has expired. `stat` is that of its dead letter.
pub(super) async fn supersede(
    client: &Client,
    layout: &Layout,
    task: &TaskId,
    stat: Stat,
) -> Result<FailedHolder, Error> {
    match try_supersede(client, layout, task, stat).await {
        Err(error) if error.is(BadVersion) || error.is(NoNode) => Ok(FailedHolder::Changed),
        // A client may have permission to submit tasks, and none for their records.
        Err(error) if error.is(NoAuth) => Ok(FailedHolder::KeepsKey),
        outcome => outcome,
    }
}

async fn try_supersede(
    client: &Client,
    layout: &Layout,
    task: &TaskId,
    stat: Stat,
) -> Result<FailedHolder, Error> {
    let mut read = read_headers(client, layout, RecordKind::Dead, &[(task.clone(), stat)]).await;
    let (header, stat) = read.remove(0)?;
    let head = DeadTask::decode(task.clone(), header, stat).head;
    let Some(failed) = head.task else { return Ok(FailedHolder::KeepsKey) };

    if !head.superseded {
        let period = result_period(client, layout, &failed.options);
        let (period, ()) = join(period, read_server_time(client, layout)).await;
        if period?.is_none_or(|period| stat.ctime.saturating_add(millis(period)) > now(client)) {
            return Ok(FailedHolder::KeepsKey);
        }

        let letter = read_dead(client, layout, task.clone()).await?;
        let Some(letter) = letter.filter(|letter| letter.stat.mzxid == stat.mzxid) else {
            return Ok(FailedHolder::Changed);
        };
        let record = encode(&DeadHead { superseded: true, ..letter.head }, &letter.payload);
        let mark = MultiOp::set(layout.dead_letter(task), record, stat.version);
        bulk::multi(client, vec![mark]).await?;
    }
    Ok(FailedHolder::Superseded(failed.scheduling.follows))
}
