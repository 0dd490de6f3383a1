//! Frees the key of a failed job once a result would have expired, and at once if the job was
//! cancelled with another job's workflow.
//!
//! Dead letters are kept for ever by default, so one failure would otherwise block its key for
//! good. The submitter notes the takeover in the dead letter, which a retry then refuses. That is a
//! write of its own, because a dead letter and a new payload can exceed one request. It has no
//! effect until the key has moved, so a submit that fails afterwards leaves the job retryable.

use futures::future::join;
use pinfold_client::ErrorCode::{BadVersion, NoAuth, NoNode};
use pinfold_client::{Client, Error, MultiOp, Stat};

use crate::base::bulk;
use crate::base::payload::encode;
use crate::jobs::declared::task_periods::result_period;
use crate::jobs::layout::{Layout, RecordKind};
use crate::jobs::read::clock::{millis, now, read_server_time};
use crate::jobs::read::dead_letter::{DeadJob, read_dead};
use crate::jobs::read::headers::read_headers;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::{DeadHead, JobId};

/// The state of a failed job that has a key.
pub(super) enum FailedHolder {
    KeepsKey,
    /// The key may be taken over. The new job must follow this job, if any.
    Superseded(Option<CompactId>),
    /// The dead letter has changed or has been deleted in the meantime.
    Changed,
}

/// Supersedes the failed `job` if its key has expired. `stat` is that of its dead letter.
pub(super) async fn supersede(
    client: &Client,
    layout: &Layout,
    job: &JobId,
    stat: Stat,
) -> Result<FailedHolder, Error> {
    match try_supersede(client, layout, job, stat).await {
        Err(error) if error.is(BadVersion) || error.is(NoNode) => Ok(FailedHolder::Changed),
        // A client may have permission to submit jobs, and none for their records.
        Err(error) if error.is(NoAuth) => Ok(FailedHolder::KeepsKey),
        outcome => outcome,
    }
}

async fn try_supersede(
    client: &Client,
    layout: &Layout,
    job: &JobId,
    stat: Stat,
) -> Result<FailedHolder, Error> {
    let mut read = read_headers(client, layout, RecordKind::Dead, &[(job.clone(), stat)]).await;
    let (header, stat) = read.remove(0)?;
    let head = DeadJob::decode(job.clone(), header, stat).head;
    let is_repeatable = head.is_repeatable();
    let Some(failed) = head.job else { return Ok(FailedHolder::KeepsKey) };

    if !head.superseded && !is_repeatable {
        let period = result_period(client, layout, &failed.options);
        let (period, ()) = join(period, read_server_time(client, layout)).await;
        if period?.is_none_or(|period| stat.ctime.saturating_add(millis(period)) > now(client)) {
            return Ok(FailedHolder::KeepsKey);
        }
    }

    if !head.superseded {
        let letter = read_dead(client, layout, job.clone()).await?;
        let Some(letter) = letter.filter(|letter| letter.stat.mzxid == stat.mzxid) else {
            return Ok(FailedHolder::Changed);
        };
        let record = encode(&DeadHead { superseded: true, ..letter.head }, &letter.payload);
        let mark = MultiOp::set(layout.dead_letter(job), record, stat.version);
        bulk::multi(client, vec![mark]).await?;
    }
    // The handler of a cancelled job may still be running if its worker handles no marks.
    let cancelled = CompactId::of(job).filter(|_| is_repeatable);
    Ok(FailedHolder::Superseded(failed.scheduling.follows.or(cancelled)))
}
