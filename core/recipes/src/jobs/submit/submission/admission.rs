//! Decides whether a queue accepts new jobs.
//!
//! A submitter refuses a job if the backlog has reached `max_waiting`, or if the job would use
//! the part of a hard quota that accepted jobs need in order to finish. Submitters do not
//! coordinate. Each one reads how much room is left, uses a small share of it, and reads again.
//!
//! A reading also refuses the submissions that were already waiting when it was requested. If each
//! of them read again in its turn, refusals would queue up and delay all other submissions.

mod quota;

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::ErrorCode::QuotaExceeded;
use pinfold_client::{Client, Error, ErrorKind};
use tokio::time::Instant;

use self::quota::QuotaWatch;
use crate::base::failpoint::{Failpoint, is_planted};
use crate::jobs::layout::Layout;
use crate::jobs::record::JobHead;

/// How long a submitter relies on a reading of the room that is left.
const READING_LIFETIME: Duration = Duration::from_secs(1);
/// A submitter fills one part in this many of the free places before it counts the backlog again.
const BACKLOG_SHARES: u64 = 8;

/// One submitter's readings of the room in a queue.
///
/// A session's reads follow its earlier writes, so each reading includes the jobs that the
/// submitter has sent.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    backlog: Option<BacklogReading>,
    quota: Option<QuotaWatch>,
}

#[derive(Debug)]
struct BacklogReading {
    waiting: u64,
    /// The number of jobs that have been admitted since the reading.
    admitted: u64,
    requested_at: Instant,
    expires: Instant,
}

impl BacklogReading {
    /// Returns `QUEUE_FULL` if `count` more jobs would have exceeded `max_waiting`.
    fn check_room(&self, layout: &Layout, count: u64, max_waiting: u64) -> Result<(), Error> {
        let waiting = self.waiting;
        if waiting + count <= max_waiting {
            return Ok(());
        }
        let message = format!(
            "cannot add {count} to the {waiting} waiting jobs, because max_waiting is \
             {max_waiting}"
        );
        Err(Error::new(ErrorKind::QueueFull, message).with_path(layout.root()))
    }
}

impl Admission {
    /// Admits `count` jobs to the backlog, either all or none. A `max_waiting` of 0 is no limit.
    /// The submission has been waiting for its turn since `queued_at`.
    ///
    /// # Errors
    /// Returns `QUEUE_FULL` if more than `max_waiting` jobs would be waiting.
    pub(super) async fn admit_to_backlog(
        &mut self,
        client: &Client,
        layout: &Layout,
        count: u64,
        max_waiting: u64,
        queued_at: Instant,
    ) -> Result<(), Error> {
        if let Some(reading) = &mut self.backlog {
            if max_waiting > 0 && reading.requested_at > queued_at {
                reading.check_room(layout, count, max_waiting)?;
            }
            reading.admitted += count;
            let share = max_waiting.saturating_sub(reading.waiting) / BACKLOG_SHARES;
            if reading.admitted <= share && Instant::now() < reading.expires {
                return Ok(());
            }
        }
        if max_waiting == 0 {
            return Ok(());
        }

        let requested_at = Instant::now();
        let waiting = count_waiting(client, layout).await?;
        let expires = Instant::now() + READING_LIFETIME;
        let reading =
            self.backlog.insert(BacklogReading { waiting, admitted: 0, requested_at, expires });
        reading.check_room(layout, count, max_waiting)?;
        reading.admitted = count;
        Ok(())
    }

    /// Looks up the queue's hard quota if it is unknown or may have changed.
    pub(super) async fn find_quota(
        &mut self,
        client: &Client,
        layout: &Layout,
    ) -> Result<(), Error> {
        self.quota.take_if(|watch| watch.is_outdated(client));
        if self.quota.is_none() {
            self.quota = Some(Box::pin(QuotaWatch::start(client, layout)).await?);
        }
        Ok(())
    }

    /// Returns how many of `jobs` may be sent now, in order. This is at least one.
    ///
    /// # Errors
    /// Returns `QUOTA_EXCEEDED` if the first job would use the reserve of a hard quota.
    pub(crate) async fn admit_to_quota(
        &mut self,
        client: &Client,
        layout: &Layout,
        jobs: impl Iterator<Item = &(JobHead, Bytes)>,
        queued_at: Instant,
    ) -> Result<usize, Error> {
        self.find_quota(client, layout).await?;
        match self.quota.as_mut().and_then(|watch| watch.quota.as_mut()) {
            Some(quota) if !is_planted(client, Failpoint::FillQuota) => {
                Box::pin(quota.admit(client, layout, jobs, queued_at)).await
            }
            _ => Ok(usize::MAX),
        }
    }

    /// Returns `true` if [`Admission::admit_to_quota`] has just refused a job for lack of znodes.
    pub(crate) fn lacks_znodes(&self) -> bool {
        let quota = self.quota.as_ref().and_then(|watch| watch.quota.as_ref());
        quota.is_some_and(|quota| quota.lacks_znodes)
    }
}

/// Names the possible limits if the server has had no room for a job. It sends only an error code.
pub(super) fn explain_refusal(error: Error, layout: &Layout) -> Error {
    if !error.is(QuotaExceeded) {
        return error;
    }
    let message = "quota exceeded: the servers' data has reached pinfold.dataBytes, or a hard \
                   quota is full";
    Error::new(QuotaExceeded, message)
        .with_path(error.path().unwrap_or(layout.root()))
        .with_op_index(error.op_index())
}

/// Returns the number of waiting jobs, including delayed and blocked ones. The request is sent at
/// once.
pub(crate) fn count_waiting(
    client: &Client,
    layout: &Layout,
) -> impl Future<Output = Result<u64, Error>> + use<> {
    let parent = client.exists(&layout.jobs());
    async { Ok(parent.await?.map_or(0, |stat| stat.num_children.unsigned_abs().into())) }
}
