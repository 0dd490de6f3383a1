//! A stream of the progress reports for one job.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::Stream;
use pinfold_client::ErrorCode::NoNode;
use pinfold_client::{Client, Error, Stat, Watch};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::base::payload::decode;
use crate::base::retry::Backoff;
use crate::base::session::wait_for_watch;
use crate::base::znode::none_if_missing;
use crate::jobs::layout::Layout;
use crate::jobs::read::waiting::Waiters;
use crate::jobs::record::{JobId, ProgressHead};

/// A progress report from the worker that runs a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobProgress {
    /// The ID of the job.
    pub job: JobId,
    /// The attempt that the report belongs to, starting at 1.
    pub attempt: u32,
    /// The ID of the worker that wrote the report.
    pub worker: String,
    /// The time of the report, in milliseconds since the Unix epoch.
    pub at_ms: i64,
    /// The data that the worker reported.
    pub data: Bytes,
}

impl JobProgress {
    /// Decodes a progress znode. Returns `None` if it does not contain a valid record.
    fn decode(job: &JobId, record: &Bytes) -> Option<JobProgress> {
        let (ProgressHead { attempt, worker, at_ms }, data) = decode(record).ok()?;
        Some(JobProgress { job: job.clone(), attempt, worker, at_ms, data })
    }
}

/// Syncs, then returns the latest report of a job.
pub(crate) async fn read_progress(
    client: &Client,
    layout: &Layout,
    job: &JobId,
) -> Result<Option<JobProgress>, Error> {
    let path = layout.progress_of(job);
    let synced = client.sync(&path);
    let found = client.get(&path);
    synced.await?;
    Ok(none_if_missing(found.await)?.and_then(|(data, _)| JobProgress::decode(job, &data)))
}

/// A stream of a job's progress reports, returned by [`crate::TaskQueue::progress`].
///
/// Only the latest report is stored. The stream may skip a report that is overwritten before it is
/// read, or that is written just before the job finishes.
#[derive(Debug)]
pub struct Progress {
    items: mpsc::Receiver<Result<JobProgress, Error>>,
    task: JoinHandle<()>,
}

impl Progress {
    pub(crate) fn open(
        client: Client,
        layout: Layout,
        job: JobId,
        waiters: Arc<Waiters>,
    ) -> Progress {
        // The channel has room for one report. We only read the next report once the channel is
        // empty, which keeps stale reports from queueing up.
        let (sender, items) = mpsc::channel(1);
        let task = tokio::spawn(async move {
            let mut follower = ProgressFollower { client, layout, job, waiters };
            if let Err(error) = follower.run(&sender).await {
                // Sending only fails if the stream has been dropped.
                drop(sender.send(Err(error)).await);
            }
        });
        Progress { items, task }
    }

    /// Returns the next report, or `None` once the job has finished. The stream ends after an
    /// error.
    ///
    /// This method is cancel safe.
    pub async fn next(&mut self) -> Option<Result<JobProgress, Error>> {
        self.items.recv().await
    }
}

impl Stream for Progress {
    type Item = Result<JobProgress, Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.items.poll_recv(cx)
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.task.abort();
    }
}

type ReportSender = mpsc::Sender<Result<JobProgress, Error>>;

/// Identifies one report of a job.
#[derive(Clone, Copy, PartialEq)]
struct ReportZxids {
    czxid: i64,
    mzxid: i64,
}

struct ProgressFollower {
    client: Client,
    layout: Layout,
    job: JobId,
    waiters: Arc<Waiters>,
}

impl ProgressFollower {
    /// Forwards reports until the job finishes or the receiver is dropped. Continues in a new
    /// session if the session expires.
    async fn run(&mut self, sender: &ReportSender) -> Result<(), Error> {
        let mut last_sent = None;
        let mut backoff = Backoff::new();
        while let Err(error) = self.forward(sender, &mut last_sent).await {
            backoff.retry_in_any_session(&mut self.client, error).await?;
        }
        Ok(())
    }

    async fn forward(
        &self,
        sender: &ReportSender,
        last_sent: &mut Option<ReportZxids>,
    ) -> Result<(), Error> {
        let ProgressFollower { client, layout, job, waiters } = self;
        let mut ended = pin!(waiters.wait_until_finished(client, layout, job));
        loop {
            // Keep polling `ended` while the reader is slow. It may hold the permit for searches.
            let permit = tokio::select! {
                ended = &mut ended => return ended.map(drop),
                permit = sender.reserve() => permit,
            };
            let Ok(permit) = permit else { return Ok(()) };
            let next = tokio::select! {
                ended = &mut ended => return ended.map(drop),
                next = self.next_report(last_sent) => next?,
                () = sender.closed() => return Ok(()),
            };
            permit.send(Ok(next));
        }
    }

    /// Waits for a report that has not been delivered yet.
    async fn next_report(&self, last_sent: &mut Option<ReportZxids>) -> Result<JobProgress, Error> {
        loop {
            let (found, watch) = self.read_and_watch().await?;
            if let Some((data, stat)) = found {
                let zxids = ReportZxids { czxid: stat.czxid, mzxid: stat.mzxid };
                if last_sent.replace(zxids) != Some(zxids)
                    && let Some(report) = JobProgress::decode(&self.job, &data)
                {
                    return Ok(report);
                }
            }
            wait_for_watch(&self.client, watch).await?;
        }
    }

    /// Reads the current report, if any, and sets a watch for the next one.
    async fn read_and_watch(&self) -> Result<(Option<(Bytes, Stat)>, Watch), Error> {
        let path = self.layout.progress_of(&self.job);
        loop {
            match self.client.get_watch(&path).await {
                Ok((data, stat, watch)) => return Ok((Some((data, stat)), watch)),
                Err(error) if !error.is(NoNode) => return Err(error),
                Err(_) => {}
            }
            if let (None, watch) = self.client.exists_watch(&path).await? {
                return Ok((None, watch));
            }
        }
    }
}
