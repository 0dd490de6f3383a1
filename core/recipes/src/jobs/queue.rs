//! The public interface for submitting, inspecting, managing and claiming jobs.

pub(crate) mod batch;
mod bulk;
mod controls;
mod finished;
pub(crate) mod follow;
mod once;
mod pause;
pub(crate) mod progress;
pub(crate) mod results;
mod run_now;
pub(crate) mod schedules;
mod workflow;

use std::mem::take;
use std::pin::pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::poll_immediate;
use pinfold_client::{Client, Error};
use pinfold_system::internal::lock;
use tokio::time::{Instant, sleep};

use crate::base::driven::driven;
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::payload::max_payload;
use crate::base::registration::validate_id;
use crate::base::retry::{Backoff, retry_on_disconnect, retry_until_room};
use crate::base::session::invalid_argument;
use crate::jobs::claim::claim::Claim;
use crate::jobs::claim::claimants::Claimants;
use crate::jobs::layout::identity::generate_id;
use crate::jobs::layout::{Layout, RecordKind};
use crate::jobs::manage::cancellation::{CancelCall, Scope};
use crate::jobs::model::options::TaskOptions;
use crate::jobs::model::options::key_policy::KeyPolicy;
use crate::jobs::model::state::JobState;
use crate::jobs::model::view::JobStatus;
use crate::jobs::model::waiting::WaitReason;
use crate::jobs::queue::progress::{JobProgress, Progress, read_progress};
use crate::jobs::queue::results::{JobResult, Results, parse_result, read_record};
use crate::jobs::read::clock::{now, read_server_time, refresh_server_time};
use crate::jobs::read::locate::{Location, locate, locate_header};
use crate::jobs::read::metrics::{
    QueueCounts, QueueMetrics, ResultSample, counts, dead_bytes, sample_results,
};
use crate::jobs::read::status::{StateCounts, StateReader};
use crate::jobs::read::waiting::Waiters;
use crate::jobs::record::{Cause, JobHead, JobId};
use crate::jobs::submit::discards::DiscardLog;
use crate::jobs::submit::inputs::{LatestStep, check_inputs};
use crate::jobs::submit::submission::{
    Key, Sequencer, Submission, SubmittedJob, check_distinct_keys,
};

/// The size of the waiting jobs after which `metrics` stops reading them, in bytes.
const METRICS_SAMPLE_BYTES: usize = 16 << 20;

/// How long to wait after submitting a job before checking that some worker can run it.
const UNSERVED_CHECK_DELAY: Duration = Duration::from_secs(5);
/// The minimum interval between checks for submitted jobs that no worker can run.
const UNSERVED_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// A handle to the task queue under one root znode.
///
/// Clones share their state. If the session expires, submissions and waits for results or progress
/// continue in a new session. Any other call fails, and uses a new session when you repeat it.
///
/// To limit the duration of a call, wrap it in [`tokio::time::timeout`]. A call that writes may
/// still take effect after its future is dropped.
#[derive(Clone, Debug)]
pub struct TaskQueue {
    inner: Arc<Mutex<Arc<QueueInner>>>,
}

#[derive(Debug)]
pub(crate) struct QueueInner {
    pub(crate) client: Client,
    pub(crate) layout: Layout,
    /// The state of submissions, which outlives the session.
    pub(crate) sequencer: Arc<Sequencer>,
    claimants: OnceLock<Claimants>,
    waiters: Arc<Waiters>,
    /// The time at which `warn_if_unserved` last scheduled a check. This is used to limit the rate
    /// of checks.
    last_check: Mutex<Option<Instant>>,
    /// The generated worker ID for claims that do not specify one.
    generated_id: OnceLock<String>,
    discards: Arc<DiscardLog>,
    latest_step: Mutex<Option<LatestStep>>,
}

impl QueueInner {
    fn new(client: Client, layout: Layout, sequencer: Arc<Sequencer>) -> QueueInner {
        QueueInner {
            client,
            layout,
            sequencer,
            claimants: OnceLock::new(),
            waiters: Arc::default(),
            last_check: Mutex::default(),
            generated_id: OnceLock::new(),
            discards: Arc::default(),
            latest_step: Mutex::default(),
        }
    }
}

impl TaskQueue {
    /// Creates a handle to the queue under `root`. The first submission or claim creates the root
    /// znode.
    pub fn new(client: Client, root: &str) -> TaskQueue {
        let inner = QueueInner::new(client.living(), Layout::new(root), Arc::default());
        TaskQueue { inner: Arc::new(Mutex::new(Arc::new(inner))) }
    }

    /// Returns the state for the current session, and resets it if the session has been replaced.
    pub(crate) fn inner(&self) -> Arc<QueueInner> {
        let mut inner = lock(&self.inner);
        let client = inner.client.living();
        if client != inner.client {
            *inner =
                Arc::new(QueueInner::new(client, inner.layout.clone(), inner.sequencer.clone()));
        }
        inner.clone()
    }

    /// Returns the client of the current session and the queue's layout.
    pub(crate) fn session(&self) -> (Client, Layout) {
        let inner = self.inner();
        (inner.client.clone(), inner.layout.clone())
    }

    /// Submits a job and returns its ID.
    ///
    /// If the reply is lost, the call finds its job again, in a new session if necessary. It never
    /// creates a duplicate. With an idempotence key, the job is also created only once if it is
    /// submitted repeatedly or by several clients.
    ///
    /// Concurrent calls on one handle and its clones create their jobs in the order in which the
    /// futures are first polled, unless the connection is lost, a request is rejected, a key is in
    /// use or a job has inputs. Calls with the same key always take effect in that order.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the payload exceeds [`crate::MAX_PAYLOAD`] bytes, an option
    /// is invalid or an input does not exist. Returns `QUEUE_FULL` if the queue has reached
    /// [`TaskOptions::max_waiting`], and `QUOTA_EXCEEDED` if its quota or the servers are full.
    /// Also fails if the server rejects a request, the client is closed or a new session cannot
    /// connect.
    ///
    /// The error's outcome is `MaybeApplied` if the call cannot tell whether it created the job.
    /// For example, the job may have finished and been deleted while the client was disconnected.
    pub async fn submit_with(&self, payload: Bytes, options: TaskOptions) -> Result<JobId, Error> {
        self.submit_batch_with(vec![(payload, options)]).await.and_then(only_job)
    }

    /// Submits several jobs in a pipeline and returns their IDs in the order of the payloads.
    ///
    /// Unless the connection is lost, the jobs are also numbered in that order.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::submit_with`]. The outcome is `MaybeApplied` if some
    /// of the jobs may have been created.
    pub async fn submit_many(&self, payloads: Vec<Bytes>) -> Result<Vec<JobId>, Error> {
        let plain = |payload| (payload, TaskOptions::new());
        self.submit_batch_with(payloads.into_iter().map(plain).collect()).await
    }

    /// Submits several jobs like [`TaskQueue::submit_many`], but with separate options for each
    /// job. If every job has its own key, the batch can safely be repeated after an error.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if two different payloads have the same key, and otherwise the
    /// same errors as [`TaskQueue::submit_many`].
    pub async fn submit_batch_with(
        &self,
        batch: Vec<(Bytes, TaskOptions)>,
    ) -> Result<Vec<JobId>, Error> {
        self.find_or_submit(batch).await.map(SubmittedJob::ids)
    }

    /// Submits several jobs like [`TaskQueue::submit_batch_with`], and also returns for each
    /// whether its key belonged to an existing job.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::submit_batch_with`].
    pub async fn find_or_submit(
        &self,
        batch: Vec<(Bytes, TaskOptions)>,
    ) -> Result<Vec<SubmittedJob>, Error> {
        let inner = self.inner();
        driven(&inner.client, self.clone().submit_in_order(inner.clone(), batch, 0)).await
    }

    /// `receipts_version` only matters for jobs with call receipts.
    async fn submit_in_order(
        self,
        inner: Arc<QueueInner>,
        batch: Vec<(Bytes, TaskOptions)>,
        receipts_version: i32,
    ) -> Result<Vec<SubmittedJob>, Error> {
        let QueueInner { client, layout, sequencer, latest_step, .. } = &*inner;
        check_distinct_keys(&batch)?;
        let policies = batch.iter().map(|(_, options)| options.key_policy());
        let policies = policies.collect::<Result<Vec<_>, Error>>()?;

        // The call takes its place before it first waits, so that calls with the same key keep
        // their order however long the reads below take.
        let keys = batch.iter().filter_map(|(_, options)| options.key.clone());
        let keys = keys.filter(|_| !is_planted(client, Failpoint::UnorderedKeys));
        let place = sequencer.join(keys.collect(), &policies);

        // The servers' time is only needed to compute when a delay ends.
        if batch.iter().any(|(_, options)| options.delay_ms > 0) && client.server_ms().is_none() {
            refresh_server_time(client, layout).await;
        }
        let limits = batch.iter().map(|(_, options)| options.max_waiting);
        let max_waiting = limits.filter(|limit| *limit > 0).min().unwrap_or(0);
        let task_keys = batch.iter().map(|(_, options)| options.task_keys()).enumerate();
        let renamed = task_keys.filter_map(|(index, keys)| Some((index, keys?))).collect();
        let now_ms = now(client);
        let max_bytes = max_payload(client);
        let records = batch
            .into_iter()
            .map(|(payload, options)| Ok((options.head(&payload, now_ms, max_bytes)?, payload)));
        let mut records = records.collect::<Result<Vec<_>, Error>>()?;

        let has_inputs = records.iter().any(|(head, _)| head.options.links.has_dependencies());
        if has_inputs && !lock(latest_step).is_some_and(|step| step.precedes(&records)) {
            check_inputs(client, layout, &mut records).await?;
        }

        let submission = Submission::new(client, layout, sequencer, records)?;
        if let Some(job) = place.wait().await {
            return Ok(vec![SubmittedJob::found(job)]);
        }
        let submission = submission.with_max_waiting(max_waiting.into()).with_former_keys(renamed);
        let submission = submission.with_receipts_version(receipts_version);
        let submission = submission.with_undriven_replies(place.is_empty());
        let started = Instant::now();
        let jobs = self.run_submission(submission.with_key_policies(policies)).await?;
        if has_inputs && let [SubmittedJob { id, existed: false }] = &jobs[..] {
            *lock(latest_step) = LatestStep::new(id, started.elapsed());
        }
        place.finish(&jobs);
        Ok(jobs)
    }

    /// Submits the job of a schedule. No other call may share the handle, because this one is not
    /// [`driven`].
    pub(crate) async fn submit_scheduled(
        &self,
        head: JobHead,
        payload: Bytes,
    ) -> Result<JobId, Error> {
        let QueueInner { client, layout, sequencer, .. } = &*self.inner();
        let submission = Submission::new(client, layout, sequencer, vec![(head, payload)])?;
        let submission = submission.with_key_policies(vec![KeyPolicy::SCHEDULED]);
        self.run_submission(submission).await.map(SubmittedJob::ids).and_then(only_job)
    }

    async fn run_submission(&self, submission: Submission<'_>) -> Result<Vec<SubmittedJob>, Error> {
        let jobs = submission.run().await?;
        if let Some(first) = jobs.iter().find(|job| !job.existed) {
            self.inner().waiters.on_created(&first.id);
        }
        if let Some(job) = jobs.last() {
            self.warn_if_unserved(&job.id);
        }
        Ok(jobs)
    }

    /// Schedules a delayed check of the job. The check logs a warning if the job is stuck because
    /// the queue has no master or no suitable worker.
    fn warn_if_unserved(&self, job: &JobId) {
        let inner = self.inner();
        let now = Instant::now();
        let mut last_check = lock(&inner.last_check);
        if last_check.is_some_and(|last| now.duration_since(last) < UNSERVED_CHECK_INTERVAL) {
            return;
        }
        *last_check = Some(now);

        // The pending check must not keep the queue and its client alive.
        let inner = Arc::downgrade(&inner);
        let job = job.clone();
        tokio::spawn(async move {
            sleep(UNSERVED_CHECK_DELAY).await;
            let Some(inner) = inner.upgrade() else { return };
            let client = &inner.client;
            let layout = &inner.layout;
            let reader = StateReader::new(client, layout);
            if let Ok(Some(found)) = reader.find(&job).await
                && let Ok((_, Some(wait))) = reader.explain(&found).await
                && let WaitReason { reason, is_unserved: true, .. } = wait
            {
                let root = layout.root();
                tracing::warn!(task = %job, root, "a submitted job is still waiting: {reason}");
            }
        });
    }

    /// Waits for a job to finish and returns its result.
    ///
    /// The call uses watches instead of polling, and continues in a new session if the session
    /// expires. A dead letter is returned as a [`JobResult`], not as an error.
    ///
    /// # Errors
    /// Returns `NO_NODE` after a short delay if the job does not exist or is deleted before its
    /// result has been read. Also fails if the server rejects a request, the client is closed or a
    /// new session cannot connect.
    pub async fn result(&self, job: &JobId) -> Result<JobResult, Error> {
        Ok(self.result_with_cause(job).await?.0)
    }

    /// Waits for a job like [`TaskQueue::result`], and also returns the cause if the job failed.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::result`].
    pub async fn result_with_cause(
        &self,
        job: &JobId,
    ) -> Result<(JobResult, Option<Cause>), Error> {
        let (kind, record) = self.final_record(job).await?;
        Ok(parse_result(job.clone(), kind, &record))
    }

    /// Waits for a job like [`TaskQueue::result`], and returns its result or dead letter undecoded.
    pub(crate) async fn final_record(&self, job: &JobId) -> Result<(RecordKind, Bytes), Error> {
        let QueueInner { client, layout, waiters, .. } = &*self.inner();
        let mut client = client.clone();
        let mut backoff = Backoff::new();
        let mut expected = RecordKind::Done;
        let mut is_new = waiters.is_new(job);
        loop {
            let waited = {
                let mut wait = pin!(waiters.wait_until_finished(&client, layout, job));
                // The first poll sets the watches, which then share a round trip with the read.
                // They would be wasted on a job that has finished.
                let early = if take(&mut is_new) { poll_immediate(&mut wait).await } else { None };
                match (read_record(&client, layout, job, expected).await, early) {
                    (Ok(Some(record)), _) => return Ok((expected, record)),
                    (Ok(None), Some(waited)) => waited,
                    (Ok(None), None) => wait.await,
                    (Err(error), _) => Err(error),
                }
            };
            match waited {
                Ok((kind, Some(record))) => return Ok((kind, record)),
                Ok((kind, None)) => expected = kind,
                Err(error) => backoff.retry_in_any_session(&mut client, error).await?,
            }
        }
    }

    /// Returns the state of a job and its last failure, or `None` if the job does not exist or
    /// has been forgotten.
    ///
    /// The call observes all writes that other sessions completed before it, and retries after a
    /// disconnect.
    ///
    /// # Errors
    /// Returns an error if the session ends or the server rejects a request.
    pub async fn status(&self, job: &JobId) -> Result<Option<JobStatus>, Error> {
        let QueueInner { client, layout, .. } = &*self.inner();
        Ok(StateReader::new(client, layout).describe(job).await?.map(JobStatus::from))
    }

    /// Returns the name of a job's task, which is empty for an unnamed job. Returns `None` if
    /// the job does not exist.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::status`].
    #[doc(hidden)]
    pub async fn name_of(&self, job: &JobId) -> Result<Option<String>, Error> {
        let QueueInner { client, layout, .. } = &*self.inner();
        let found = retry_on_disconnect(client, || locate_header(client, layout, job)).await?;
        let found = found.filter(|found| !found.is_deleted(job));
        Ok(found.map(|found| found.decode(job.clone()).task().to_owned()))
    }

    /// Finds the job that has the idempotence key `key`.
    pub(crate) async fn locate_by_key(
        &self,
        key: &str,
    ) -> Result<Option<(JobId, Location)>, Error> {
        let QueueInner { client, layout, .. } = &*self.inner();
        let read = retry_on_disconnect(client, || Key::read_with_job(client, layout, key)).await?;
        let Some((_, Some(job))) = read else { return Ok(None) };
        let found = retry_on_disconnect(client, || locate(client, layout, &job)).await?;
        Ok(found.filter(|found| !found.is_deleted(&job)).map(|found| (job, found)))
    }

    /// Cancels a waiting or assigned job.
    ///
    /// The job becomes a dead letter with the given reason. If a worker holds the job, it loses
    /// the job with [`crate::Cause::Cancelled`]. Returns `false` if the job had already finished
    /// or does not exist.
    ///
    /// The worker of an App keeps the assignment until its handler has ended, and then writes the
    /// dead letter. Calls that name the job treat it as cancelled at once, but
    /// [`TaskQueue::counts`] and the listings of dead letters only include it from then on.
    ///
    /// The call retries after a disconnect, and still returns `true` if only the reply was lost.
    ///
    /// # Errors
    /// Returns an error if the session ends or the server rejects a request.
    pub async fn cancel(&self, job: &JobId, reason: &str) -> Result<bool, Error> {
        let QueueInner { client, layout, waiters, .. } = &*self.inner();
        CancelCall { client, layout, waiters, job, reason, scope: Scope::Job }.run().await
    }

    /// Returns a stream of all existing results and dead letters, followed by new ones as they are
    /// created.
    ///
    /// The stream does not need a watch for each job. It continues on the next session if the
    /// session expires, and yields `CLOSED` when the client is closed.
    pub fn results(&self) -> Results {
        let inner = self.inner();
        Results::open(inner.client.clone(), inner.layout.clone())
    }

    /// Returns the job and worker counts without reading the jobs.
    ///
    /// # Errors
    /// Returns an error if the connection is lost, the session ends or the client lacks read
    /// permission.
    pub async fn counts(&self) -> Result<QueueCounts, Error> {
        let inner = self.inner();
        counts(&inner.client, &inner.layout).await
    }

    /// Returns the queue's counts, the age of its oldest job, its latencies and its storage use.
    ///
    /// This reads up to 1,000 results and 10,000 waiting jobs, so avoid calling it as often as
    /// every second. The call retries after a disconnect.
    ///
    /// # Errors
    /// Returns an error if the session ends or the server rejects a request.
    pub async fn metrics(&self) -> Result<QueueMetrics, Error> {
        let QueueInner { client, layout, .. } = &*self.inner();
        let counts = retry_on_disconnect(client, || self.counts()).await?;
        read_server_time(client, layout).await;
        let is_paused = self.is_paused().await?;

        let StateCounts { states, due_since_ms, .. } =
            StateReader::new(client, layout).count_unfinished(METRICS_SAMPLE_BYTES).await?;
        let age = |since_ms| u64::try_from(now(client).saturating_sub(since_ms)).unwrap_or(0);
        let oldest_waiting_ms = due_since_ms.map(age);

        let ResultSample { waited, worked, total_bytes: done_bytes } =
            retry_on_disconnect(client, || sample_results(client, layout)).await?;
        let dead_bytes = retry_on_disconnect(client, || dead_bytes(client, layout)).await?;

        Ok(QueueMetrics {
            counts,
            due: states[&JobState::Waiting],
            delayed: states[&JobState::Delayed],
            blocked: states[&JobState::Blocked],
            running: states[&JobState::Running],
            is_paused,
            oldest_waiting_ms,
            waited,
            worked,
            done_bytes,
            dead_bytes,
        })
    }

    /// Returns a stream of a job's progress reports, starting with the latest existing report.
    ///
    /// The stream ends when the job finishes, and is empty if the job has already finished. It
    /// continues in a new session if the session expires, and yields the same errors as
    /// [`TaskQueue::result`].
    pub fn progress(&self, job: &JobId) -> Progress {
        let inner = self.inner();
        let client = inner.client.clone();
        let layout = inner.layout.clone();
        Progress::open(client, layout, job.clone(), inner.waiters.clone())
    }

    /// Returns the latest progress report of a job without waiting for one. Returns `None` if the
    /// job has not reported progress, has finished or does not exist.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::status`].
    pub async fn last_progress(&self, job: &JobId) -> Result<Option<JobProgress>, Error> {
        let QueueInner { client, layout, .. } = &*self.inner();
        retry_on_disconnect(client, || read_progress(client, layout, job)).await
    }

    /// Waits for a job and claims it for `worker`, without involving a master.
    ///
    /// Only jobs that are due and require no abilities are claimed. They are ordered by priority
    /// and then by age, but priorities only apply among the oldest 1,024 jobs or the oldest 64 MiB
    /// of jobs. When several workers compete, each picks at random among the oldest jobs of the
    /// highest priority.
    ///
    /// The first claim registers the worker with an ephemeral znode. If `worker` is empty, a unique
    /// ID is generated and reused for all claims on this handle. When a worker vanishes, the other
    /// workers reclaim its jobs. If a quota or the servers are full, the call waits for room.
    ///
    /// This method is cancel safe. If the future is dropped just after claiming a job, the job is
    /// returned in the background and the attempt is not counted. Wait for [`TaskQueue::settled`]
    /// before closing the client, so that the return is not cut short.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the ID is not a valid znode name. Also fails if the session
    /// ends or the server rejects a request.
    pub async fn claim(&self, worker: &str) -> Result<Claim, Error> {
        self.claim_able(worker, &[]).await
    }

    /// Claims a job like [`TaskQueue::claim`], but also accepts jobs whose needs are covered by
    /// `abilities`.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::claim`].
    pub async fn claim_able(&self, worker: &str, abilities: &[String]) -> Result<Claim, Error> {
        let inner = self.inner();
        let worker = match worker {
            "" => inner.generated_id.get_or_init(|| generate_id(&inner.client)),
            worker => worker,
        };
        validate_id(worker)?;
        let start = || Claimants::start(inner.client.clone(), inner.layout.clone());
        let claimants = inner.claimants.get_or_init(start);
        retry_until_room("claim a job", || claimants.claim(worker, abilities)).await
    }

    /// Waits until every [`Claim`] of this handle and its clones has been dropped, and the jobs of
    /// dropped claims and cancelled calls have been settled.
    ///
    /// If the client is closed earlier, such a job uses an attempt as if its worker had crashed.
    pub async fn settled(&self) {
        // `Self::inner` would open a new session if this one has expired.
        let inner = lock(&self.inner).clone();
        if let Some(claimants) = inner.claimants.get() {
            claimants.settled().await;
        }
    }
}

/// Returns the ID of the job in a batch of one.
pub(crate) fn only_job(mut jobs: Vec<JobId>) -> Result<JobId, Error> {
    jobs.pop().ok_or_else(|| invalid_argument("the submission returned no job ID"))
}

/// Submits one job with default options to the queue under `root`. See [`TaskQueue::submit_with`].
///
/// # Errors
/// Returns the same errors as [`TaskQueue::submit_with`].
pub async fn submit(
    client: &Client,
    root: &str,
    payload: impl Into<Bytes>,
) -> Result<JobId, Error> {
    TaskQueue::new(client.clone(), root).submit_with(payload.into(), TaskOptions::new()).await
}
