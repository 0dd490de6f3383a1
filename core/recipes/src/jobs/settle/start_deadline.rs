//! Fails a job that has missed its start deadline, or restarts that deadline.
//!
//! For a job that follows another with its key, the deadline counts from that job's end. Nothing
//! watches for the end on its behalf. Instead, the other job is looked up when the deadline passes.

use pinfold_client::{Client, Error, MultiOp};

use crate::base::bulk;
use crate::base::payload::{decode, encode};
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::jobs::layout::Layout;
use crate::jobs::model::job::Place;
use crate::jobs::read::clock::now;
use crate::jobs::read::locate::locate_header;
use crate::jobs::record::{Cause, JobHead, JobId};
use crate::jobs::settle::new_dead_letter::{NewDeadLetter, last_trace};
use crate::jobs::settle::settlement::{commit_settlement, is_conflict_at};

/// The shortest time between two restarts of one deadline, in milliseconds. Each rewrites the job.
const MIN_RESTART_INTERVAL_MS: u64 = 1_000;

/// The state of a job after [`expire_waiting_job`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expiry {
    /// The job has a dead letter, or has changed since it was read.
    Ended,
    /// The job has been rewritten with a later deadline.
    Restarted,
}

/// Creates the dead letter for a job that has missed its start deadline. Does nothing if the job
/// has been assigned or modified since it was read at `version`.
pub(crate) async fn expire_waiting_job(
    client: &Client,
    layout: &Layout,
    check: Option<MultiOp>,
    job: &JobId,
    version: i32,
) -> Result<Expiry, Error> {
    let path = layout.job(job);
    let found = none_if_missing(bulk::get(client, &path).await)?;
    let Some((data, _)) = found.filter(|(_, stat)| stat.version == version) else {
        return Ok(Expiry::Ended);
    };
    let Ok((head, payload)) = decode::<JobHead>(&data) else { return Ok(Expiry::Ended) };

    let mut ops: Vec<MultiOp> = check.into_iter().collect();
    let at = ops.len();
    let expiry = if let Some(next) = restarted(client, layout, &head).await? {
        ops.push(MultiOp::set(path, encode(&next, &payload), version));
        Expiry::Restarted
    } else {
        let limit_ms = head.options.timeouts.schedule_to_start_ms;
        let letter = NewDeadLetter {
            job,
            head: &head,
            payload: &payload,
            worker: "",
            cause: Cause::Deadline,
            reason: &format!("no worker took it within {limit_ms} ms"),
            trace: last_trace(&head),
            error_type: None,
            by: String::new(),
            now_ms: now(client),
        };
        ops.push(MultiOp::Delete { path, version });
        ops.extend(letter.ops(&layout.creator(client).await?, layout));
        Expiry::Ended
    };
    match commit_settlement(client, layout, job, ops).await {
        Err(error) if !is_conflict_at(&error, at) => Err(error),
        _ => Ok(expiry),
    }
}

/// Returns the header with a new deadline, if the job has waited for the job that it follows.
async fn restarted(
    client: &Client,
    layout: &Layout,
    head: &JobHead,
) -> Result<Option<JobHead>, Error> {
    let Some(earlier) = head.scheduling.follows.map(|job| job.expand()) else { return Ok(None) };
    let found = none_if_unreadable(locate_header(client, layout, &earlier).await)?.flatten();
    let now_ms = now(client);
    let limit_ms = head.options.timeouts.schedule_to_start_ms;

    let (not_before_ms, waited_ms) = match found.map(|found| found.decode(earlier)) {
        Some(earlier) if earlier.place == Place::Assigned => {
            let pause_ms = MIN_RESTART_INTERVAL_MS.saturating_sub(limit_ms);
            (now_ms.saturating_add_unsigned(pause_ms), 0)
        }
        // The earlier job's znode was created when its assignment ended.
        Some(earlier) => {
            let waited_ms = u64::try_from(now_ms.saturating_sub(earlier.stat.ctime)).unwrap_or(0);
            (now_ms, waited_ms.max(1))
        }
        // The time of the end has been deleted with the job, so the deadline restarts once.
        None if head.scheduling.outbox_wait_ms == 0 => (now_ms, 1),
        None => return Ok(None),
    };
    if waited_ms >= limit_ms {
        return Ok(None);
    }

    let mut next = head.clone();
    next.scheduling.not_before_ms = not_before_ms;
    next.scheduling.delay_ms = 0;
    next.scheduling.outbox_wait_ms = waited_ms;
    Ok(Some(next))
}
