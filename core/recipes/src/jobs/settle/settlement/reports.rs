//! Writes the progress reports of an assigned job.
//!
//! Reports are coalesced: while one is being written, only the newest of the later ones is kept. A
//! settlement discards that one, so it waits for one write at most.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::ErrorCode::{BadVersion, NoNode, NodeExists, QuotaExceeded};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, MultiOp};
use pinfold_system::internal::lock;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::{ClaimState, HeldJob, MAX_CONFLICT_RETRIES};
use crate::base::bulk;
use crate::base::payload::{decode, encode};
use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::session::{ErrorClass, classify, wait_for_connection};
use crate::base::watch_thread::watching_runtime;
use crate::base::znode::none_if_missing;
use crate::jobs::layout::Creator;
use crate::jobs::read::clock::now;
use crate::jobs::record::{JobHead, ProgressHead};

/// The number of calls in quick succession that wait for their write. Further calls return at once,
/// so a handler that reports in a tight loop does not pay a round trip for each report.
const WAITING_BURST: u32 = 16;
/// The time after which one more call may wait for its write. Time that a call spends waiting does
/// not count, or every call would wait if writes took this long.
const WAITING_INTERVAL: Duration = Duration::from_millis(100);
/// The pause after a write that no call waited for.
const BACKGROUND_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug)]
struct QueuedReport {
    data: Vec<u8>,
    /// Receives the outcome of the write. Dropping it lets the call succeed.
    reply: Option<oneshot::Sender<Result<(), Error>>>,
}

#[derive(Debug, Default)]
struct ReportQueue {
    newest: Option<QueuedReport>,
    has_writer: bool,
    /// The error of the last write, if no call waited for it.
    error: Option<Error>,
    /// The time at which a full burst of calls may wait again.
    rested_at: Option<Instant>,
}

impl ReportQueue {
    /// Counts a call that may wait for its write, and returns the time until a full burst of calls
    /// may wait again. Returns `None` if the call may not wait.
    fn admit_wait(&mut self, now: Instant) -> Option<Duration> {
        let rest = self.rested_at.unwrap_or(now).saturating_duration_since(now) + WAITING_INTERVAL;
        if rest > WAITING_INTERVAL * WAITING_BURST {
            return None;
        }
        self.rested_at = Some(now + rest);
        Some(rest)
    }

    /// Starts the `rest` that [`ReportQueue::admit_wait`] has returned, once the call has waited.
    fn end_wait(&mut self, now: Instant, rest: Duration) {
        self.rested_at = self.rested_at.max(Some(now + rest));
    }
}

/// The progress report of one assignment that is waiting to be written.
#[derive(Debug, Default)]
pub(super) struct Reports(Mutex<ReportQueue>);

impl Reports {
    fn lock(&self) -> MutexGuard<'_, ReportQueue> {
        lock(&self.0)
    }

    pub(super) fn discard(&self) {
        self.lock().newest = None;
    }

    /// Takes the waiting report. If there is none, the calling writer must end.
    fn take(&self) -> Option<QueuedReport> {
        let mut queue = self.lock();
        queue.has_writer = queue.newest.is_some();
        queue.newest.take()
    }
}

/// How a report is written. Each form needs less room than the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Whole,
    /// Creates the znode empty and then fills it. Full servers accept that as an update.
    InTwoSteps,
    /// Leaves the znode empty, which only counts as a heartbeat.
    Heartbeat,
}

impl HeldJob {
    /// Queues a progress report in place of the one that is waiting, if any.
    ///
    /// The call waits until the report has been written or superseded, unless the handler reports
    /// too often for that. If a write fails and no call waited for it, the next call fails.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` if the job has been reassigned. Also fails if the session ends or the
    /// server rejects the request.
    pub(crate) async fn progress(&self, client: &Client, data: &[u8]) -> Result<(), Error> {
        let (reply, written) = oneshot::channel();
        let rest = {
            let mut queue = self.shared.reports.lock();
            if let Some(error) = queue.error.take() {
                return Err(error);
            }
            let rest = queue.admit_wait(Instant::now());
            let reply = rest.is_some().then_some(reply);
            queue.newest = Some(QueuedReport { data: data.to_vec(), reply });
            if !std::mem::replace(&mut queue.has_writer, true) {
                watching_runtime(client).spawn(self.clone().write_reports(client.clone()));
            }
            rest
        };
        let Some(rest) = rest else { return Ok(()) };
        let outcome = written.await.unwrap_or(Ok(()));
        self.shared.reports.lock().end_wait(Instant::now(), rest);
        outcome
    }

    /// Writes the newest report until none is waiting.
    async fn write_reports(self, client: Client) {
        loop {
            // Take the report only after the lock, so that a settlement can still discard it.
            let mut state = self.shared.state.lock().await;
            let Some(QueuedReport { data, reply }) = self.shared.reports.take() else { return };
            let outcome = self.write_report(&client, &mut state, &data).await;
            drop(state);
            match reply {
                Some(reply) => {
                    let _ = reply.send(outcome);
                }
                None => {
                    self.shared.reports.lock().error = outcome.err();
                    sleep(BACKGROUND_INTERVAL).await;
                }
            }
        }
    }

    /// Writes one report, or as much of it as there is room for.
    ///
    /// The first report also sets a flag in the assignment's record, so that any client that
    /// finishes the job deletes the progress znode in the same multi.
    async fn write_report(
        &self,
        client: &Client,
        state: &mut ClaimState,
        data: &[u8],
    ) -> Result<(), Error> {
        let mut progress_exists = state.progress;
        let mut backoff = Backoff::new();
        let mut form = Form::Whole;
        loop {
            let creator = retry_on_disconnect(client, || self.layout.creator(client)).await?;
            let ops = self.progress_ops(&creator, state, progress_exists, client, data, form);
            let Err(error) = bulk::multi(client, ops).await else {
                state.version += i32::from(!state.progress);
                state.progress = true;
                return Ok(());
            };

            match classify(&error) {
                ErrorClass::Session => return Err(error),
                ErrorClass::Connection => wait_for_connection(client).await?,
                ErrorClass::Rejected => match error.kind() {
                    Protocol(NoNode | BadVersion | NodeExists)
                        if backoff.attempts() < MAX_CONFLICT_RETRIES => {}
                    // An error would fail the attempt, although the job can still finish.
                    Protocol(QuotaExceeded) => {
                        tracing::debug!(%error, task = %self.job, "no room for a progress report");
                        form = match form {
                            Form::Whole if !progress_exists => Form::InTwoSteps,
                            Form::Whole | Form::InTwoSteps => Form::Heartbeat,
                            Form::Heartbeat => return Ok(()),
                        };
                        continue;
                    }
                    _ => return Err(error),
                },
            }

            progress_exists = self.reread(client, state).await?;
            backoff.wait().await;
        }
    }

    fn progress_ops(
        &self,
        creator: &Creator,
        state: &ClaimState,
        progress_exists: bool,
        client: &Client,
        data: &[u8],
        form: Form,
    ) -> Vec<MultiOp> {
        let path = self.path();
        let version = state.version;
        let claim = if state.progress {
            MultiOp::Check { path, version }
        } else {
            let mut head = self.head.clone();
            head.scheduling.has_progress = true;
            MultiOp::SetData { path, data: Some(encode(&head, &self.payload)), version }
        };

        let attempt = self.head.attempt;
        let worker = self.worker.clone();
        let record = match form {
            Form::Heartbeat => Bytes::new(),
            _ => encode(&ProgressHead { attempt, worker, at_ms: now(client) }, data),
        };

        let path = self.layout.progress_of(&self.job);
        match (progress_exists, form) {
            (true, _) => vec![claim, MultiOp::set(path, record, -1)],
            (false, Form::InTwoSteps) => {
                let create = creator.persistent_op(path.clone(), Bytes::new());
                vec![claim, create, MultiOp::set(path, record, -1)]
            }
            (false, _) => vec![claim, creator.persistent_op(path, record)],
        }
    }

    /// Refreshes `state` from the assignment's znode. Returns `true` if the progress znode exists.
    async fn reread(&self, client: &Client, state: &mut ClaimState) -> Result<bool, Error> {
        let path = self.path();
        let read = retry_on_disconnect(client, || async {
            let synced = client.sync(&path);
            let report = client.exists(&self.layout.progress_of(&self.job));
            let claim = bulk::get(client, &path);
            synced.await?;
            self.layout.prepare(client).await?;
            Ok((none_if_missing(claim.await)?, report.await?))
        });
        let (claim, report) = read.await?;
        let Some((data, stat)) = claim.filter(|(_, stat)| stat.czxid == self.czxid) else {
            return Err(self.claim_lost_error());
        };
        let head = decode::<JobHead>(&data).map(|(head, _)| head).unwrap_or_default();
        if head.mark().is_some() {
            return Err(self.claim_lost_error());
        }
        state.version = stat.version;
        state.progress = head.scheduling.has_progress;
        Ok(report.is_some())
    }
}
