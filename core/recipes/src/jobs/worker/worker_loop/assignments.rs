//! Follows a worker's assignments through a watch, reads each new, changed or revoked assignment,
//! and records the starts.

use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};
use std::future::ready;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::stream::{FuturesOrdered, FuturesUnordered, StreamExt};
use pinfold_client::{
    AddWatchMode, Client, Error, ErrorKind, EventKind, MultiOp, SessionState, Stat, Watch,
    WatchEvent,
};
use pinfold_system::internal::lock;
use tokio::sync::watch;
use tokio::time::timeout;

use super::WorkerLoop;
use super::starts::{StartOutcome, StartWriter};
use crate::base::bulk;
use crate::base::payload::decode;
use crate::base::retry::Backoff;
use crate::base::session::{ErrorClass, classify};
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::jobs::layout::QueueNode;
use crate::jobs::model::return_reason::ReturnReason;
use crate::jobs::read::locate::revocation_reason;
use crate::jobs::record::starts::StartRecord;
use crate::jobs::record::{Cause, JobHead, JobId};
use crate::jobs::settle::job_log;
use crate::jobs::settle::new_dead_letter::unreadable_letter_op;
use crate::jobs::settle::payload::Unresolved;
use crate::jobs::settle::settlement::{HeldJob, Settlement, commit_settlement};
use crate::jobs::worker::assignment::WorkerEvent;
use crate::jobs::worker::held_jobs::HeldJobs;
use crate::jobs::worker::table::JobTable;

/// How long a handler may keep running while the worker reads why its job was revoked. The reason
/// is stored with the payload, which can take long to read.
const REASON_TIMEOUT: Duration = Duration::from_secs(3);

impl WorkerLoop {
    /// Follows the worker's assignments until the session ends or the server rejects a request.
    pub(super) async fn follow_assignments(&self, registered: i64) -> Error {
        let mut backoff = Backoff::new();
        loop {
            let mut states = self.client.states();
            states.mark_unchanged();
            match self.follow(registered, &mut states).await {
                Ok(()) => backoff.reset(),
                Err(error) if classify(&error) == ErrorClass::Connection => {}
                Err(error) => return error,
            }
            if let Err(error) = backoff.wait_connected(&self.client).await {
                return error;
            }
        }
    }

    /// Lists the current assignments, then follows a watch until the connection is lost or the
    /// watch overflows.
    async fn follow(
        &self,
        registered: i64,
        states: &mut watch::Receiver<SessionState>,
    ) -> Result<(), Error> {
        // The watch is set before the listing, so that no assignment is missed.
        let parent = self.layout.assignments(&self.options.id);
        let mode = AddWatchMode::PersistentRecursive;
        let mut watch = self.client.add_watch_with_data(&parent, mode).await?;
        let mut reads = self.list_assignments(&parent, registered).await?;
        let last_listed = reads.queued;

        // At most one write of the start record is in flight, because each checks the version that
        // the previous one has left.
        let mut writes = FuturesUnordered::new();
        loop {
            // A start record describes every older assignment, so they must all have been read.
            if writes.is_empty() && reads.answered >= last_listed {
                writes.extend(reads.starts.write(self));
            }
            for held_job in self.held_jobs.apply(JobTable::take_unread) {
                let held_jobs = Arc::clone(&self.held_jobs);
                let client = self.client.clone();
                tokio::spawn(resolve_inputs(held_jobs, client, held_job, registered));
            }

            let mut fetched = Vec::new();
            let mut written = None;
            tokio::select! {
                biased;
                _ = states.changed() => return Ok(()),
                event = watch.next_with_data() => match event {
                    Some((event, node)) => reads.handle_event(&event, node),
                    None => return Ok(()),
                },
                Some(next) = writes.next() => written = Some(next?),
                Some(next) = reads.fetches.next() => fetched.push(next),
                () = self.held_jobs.starting.notified() => {}
            }
            fetched.extend(std::iter::from_fn(|| reads.fetches.next().now_or_never().flatten()));

            // All events that the server sent before the replies are queued by now. They come
            // first, so that no reply adds or starts a job that is known to be revoked.
            reads.handle_queued_events(&mut watch);
            if let Some(outcome) = written {
                reads.on_starts_written(outcome);
            }
            for reply in fetched {
                reads.on_fetched(reply)?;
            }
        }
    }

    /// Lists the assignments under `parent`, revokes the held jobs that are not among them, and
    /// begins to read the listed ones.
    async fn list_assignments(
        &self,
        parent: &str,
        registered: i64,
    ) -> Result<PendingReads<'_>, Error> {
        // The parent znode may be missing if a previous worker with this ID deleted it on shutdown.
        // The master recreates it.
        let starts = StartRecord::read(&self.client, &self.layout, &self.options.id);
        let (names, _) =
            none_if_missing(self.client.get_children(parent).await)?.unwrap_or_default();
        let listed: HashSet<JobId> = names.iter().filter_map(|name| JobId::parse(name)).collect();
        let (record, version) = starts.await?;
        let mut reads = PendingReads::new(self, registered, StartWriter::new(record, version));

        for job in self.held_jobs.read(JobTable::open_jobs) {
            if !listed.contains(&job) {
                reads.revoke(job);
            }
        }

        // A job that is already held is read too. While there was no watch, it may have been
        // cancelled, or revoked and assigned again.
        let mut listed: Vec<JobId> = listed.into_iter().collect();
        listed.sort_unstable();
        for job in listed {
            reads.read_assignment(job);
        }
        Ok(reads)
    }
}

/// Reads the results that a starting job receives, or ends the attempt if that is impossible. This
/// outlasts a disconnect.
async fn resolve_inputs(
    held_jobs: Arc<HeldJobs>,
    client: Client,
    held_job: Arc<HeldJob>,
    registered: i64,
) {
    let known = lock(&held_jobs.recent_results).inputs_of(&held_job, registered);
    let settlement = match held_job.resolve_payload(&client, known).await {
        Ok(payload) => return held_jobs.update(|table| table.on_resolved(&held_job, payload)),
        // The worker loop drops all jobs when the session ends.
        Err(Unresolved::Interrupted(_)) => return,
        Err(Unresolved::Ended(settlement)) => settlement,
    };

    let job = &held_job.job;
    let token = Some(held_job.czxid);
    if held_jobs.update(|table| table.begin_settlement(job, token)).is_none() {
        return;
    }
    let mut held_job = Arc::unwrap_or_clone(held_job);
    held_job.return_reason = Some(ReturnReason::InputUnavailable);
    let outcome = held_job.settle(&client, &settlement).await;
    // A job that is kept returns to the queue, like any other that the worker does not run.
    let is_kept = outcome.is_err_and(|error| {
        classify(&error) == ErrorClass::Rejected && error.kind() != ErrorKind::ClaimLost
    });
    held_jobs.update(|table| table.finish_settlement(&held_job, is_kept));
}

/// The result of a background request. Results are processed in the order in which the requests
/// were sent.
enum Fetched {
    /// An assignment that was read, with the serial number of the read.
    Assignment { job: JobId, number: u64, outcome: Result<(Bytes, Stat), Error> },
    /// The cause and reason for the oldest pending revocation.
    Revocation(Cause, String),
    /// The result of declining or dead-lettering an assignment that this worker cannot run.
    Rejected(Result<(), Error>),
}

type Fetches = FuturesOrdered<Pin<Box<dyn Future<Output = Fetched> + Send>>>;

/// Tracks the reads of new assignments and of revocation reasons during one connection.
struct PendingReads<'a> {
    worker: &'a WorkerLoop,
    /// The czxid of the worker's registration.
    registered: i64,
    starts: StartWriter,
    fetches: Fetches,
    /// The number of the latest read for each job. The results of older reads are ignored.
    latest: BTreeMap<JobId, u64>,
    /// The assignments that must be read again, because a cancellation may have marked them.
    changed: BTreeSet<JobId>,
    /// The zxid of the latest new assignment, if the server has sent it. The multi that creates an
    /// assignment can also write it.
    created_zxid: Option<i64>,
    /// The revoked jobs and their fencing tokens, oldest first. Each job is waiting for the
    /// response to a read that fetches the reason for its revocation.
    revoked: VecDeque<(JobId, i64)>,
    /// The number of the last read that was queued.
    queued: u64,
    /// The number of the last read that was answered.
    answered: u64,
}

impl Drop for PendingReads<'_> {
    /// Reports pending revocations without waiting for their reasons, because the application must
    /// stop working on those jobs.
    fn drop(&mut self) {
        while !self.revoked.is_empty() {
            self.emit_revocation(
                Cause::Vanished,
                "revoked just before the connection was lost".to_owned(),
            );
        }
    }
}

impl<'a> PendingReads<'a> {
    fn new(worker: &'a WorkerLoop, registered: i64, starts: StartWriter) -> PendingReads<'a> {
        PendingReads {
            worker,
            registered,
            starts,
            fetches: Fetches::new(),
            latest: BTreeMap::new(),
            changed: BTreeSet::new(),
            created_zxid: None,
            revoked: VecDeque::new(),
            queued: 0,
            answered: 0,
        }
    }

    /// Handles the queued events, and then reads each changed assignment once.
    fn handle_queued_events(&mut self, watch: &mut Watch) {
        while let Some((event, node)) = watch.try_next_with_data() {
            self.handle_event(&event, node);
        }
        while let Some(job) = self.changed.pop_first() {
            self.read_assignment(job);
        }
    }

    fn handle_event(&mut self, event: &WatchEvent, node: Option<(Bytes, Stat)>) {
        let Some(QueueNode::Assignment(_, job)) = self.worker.layout.parse_path(&event.path) else {
            return;
        };
        match event.kind {
            EventKind::Created => {
                self.created_zxid = Some(event.zxid).filter(|zxid| *zxid > 0);
                self.on_created(job, node);
            }
            EventKind::DataChanged
                if self.created_zxid != Some(event.zxid) && self.knows_marks() =>
            {
                self.changed.insert(job);
            }
            EventKind::Deleted => {
                self.changed.remove(&job);
                self.latest.remove(&job);
                self.starts.remove(&job);
                self.revoke(job);
            }
            _ => {}
        }
    }

    fn on_created(&mut self, job: JobId, node: Option<(Bytes, Stat)>) {
        match node {
            Some((data, stat)) if self.answered == self.queued => {
                self.add_assignment(job, &data, &stat);
            }
            // A start record covers all older assignments, so none may overtake a pending read.
            Some(node) => self.await_assignment(job, ready(Ok(node))),
            None => self.read_assignment(job),
        }
    }

    fn knows_marks(&self) -> bool {
        self.worker.held_jobs.outlasts_outages.load(Ordering::Relaxed)
    }

    fn on_fetched(&mut self, fetched: Fetched) -> Result<(), Error> {
        match fetched {
            Fetched::Assignment { job, number, outcome } => {
                self.on_assignment_read(job, number, none_if_unreadable(outcome)?);
            }
            Fetched::Revocation(cause, reason) => self.emit_revocation(cause, reason),
            Fetched::Rejected(outcome) => self.on_rejected(outcome)?,
        }
        Ok(())
    }

    fn on_starts_written(&mut self, outcome: StartOutcome) {
        self.starts.finish(&outcome);
        match outcome {
            StartOutcome::Recorded(keys) => {
                self.worker.held_jobs.update(|table| table.confirm_starts(&keys));
            }
            // If the assignment still exists, the read offers it again at its new version.
            StartOutcome::Changed(job) => {
                self.revoke(job.clone());
                self.read_assignment(job);
            }
            StartOutcome::Retry(_) => {}
        }
    }

    /// Removes a revoked job from the worker's table. Any later attempt to commit its result then
    /// fails. If the job was running, we notify the application once we have read the reason.
    fn revoke(&mut self, job: JobId) {
        let Some(token) = self.worker.held_jobs.update(|table| table.remove(&job)) else {
            return;
        };
        let lookup = revocation_reason(&self.worker.client, &self.worker.layout, &job);
        self.revoked.push_back((job, token));
        self.fetches.push_back(Box::pin(async move {
            let unknown = |_| {
                (Cause::Vanished, "revoked for a reason that could not be read in time".to_owned())
            };
            let (cause, reason) = timeout(REASON_TIMEOUT, lookup).await.unwrap_or_else(unknown);
            Fetched::Revocation(cause, reason)
        }));
    }

    fn emit_revocation(&mut self, cause: Cause, reason: String) {
        if let Some((job, token)) = self.revoked.pop_front() {
            job_log::revoked(&job, &self.worker.options.id, cause);
            self.worker.events.push(WorkerEvent::Revoked { task: job, token, cause, reason });
        }
    }

    /// Logs and ignores the error if the server rejected the request, because a rejection only
    /// affects one assignment. Returns any other error.
    fn on_rejected(&self, outcome: Result<(), Error>) -> Result<(), Error> {
        match outcome {
            Err(error) if classify(&error) == ErrorClass::Rejected => {
                tracing::warn!(%error, "cannot give back an unsupported job; skipping it");
                Ok(())
            }
            outcome => outcome,
        }
    }

    fn dead_letter_unreadable(&mut self, job: &JobId, data: &Bytes, stat: &Stat, reason: String) {
        let worker = self.worker;
        let path = worker.layout.assignment(&worker.options.id, job);
        let delete = MultiOp::Delete { path, version: stat.version };
        let data = data.clone();
        let client = worker.client.clone();
        let layout = worker.layout.clone();
        let job = job.clone();
        self.fetches.push_back(Box::pin(async move {
            let committed = async {
                let creator = layout.creator(&client).await?;
                let dead = unreadable_letter_op(&creator, &client, &layout, &job, &data, reason);
                commit_settlement(&client, &layout, &job, vec![delete, dead]).await
            };
            Fetched::Rejected(committed.await.map(drop))
        }));
    }

    /// Declines a job because the worker does not have its task.
    ///
    /// This happens if the master has chosen an earlier worker with the same ID.
    fn decline(&mut self, held_job: HeldJob) {
        let client = self.worker.client.clone();
        self.fetches.push_back(Box::pin(async move {
            Fetched::Rejected(held_job.settle(&client, &Settlement::Declined).await)
        }));
    }

    fn read_assignment(&mut self, job: JobId) {
        let WorkerLoop { client, layout, options, .. } = self.worker;
        let read = bulk::get(client, &layout.assignment(&options.id, &job));
        self.await_assignment(job, read);
    }

    fn await_assignment(
        &mut self,
        job: JobId,
        read: impl Future<Output = Result<(Bytes, Stat), Error>> + Send + 'static,
    ) {
        self.queued += 1;
        let number = self.queued;
        self.latest.insert(job.clone(), number);
        let fetch = read.map(move |outcome| Fetched::Assignment { job, number, outcome });
        self.fetches.push_back(Box::pin(fetch));
    }

    fn on_assignment_read(&mut self, job: JobId, number: u64, found: Option<(Bytes, Stat)>) {
        self.answered = number;
        // The reply is obsolete if the assignment has since been deleted or is being read again.
        if self.latest.get(&job) == Some(&number) {
            self.latest.remove(&job);
            if let Some((data, stat)) = found {
                self.add_assignment(job, &data, &stat);
            }
        }
    }

    /// Accepts an assignment, unless it belongs to a previous worker or this one cannot run it.
    fn add_assignment(&mut self, job: JobId, data: &Bytes, stat: &Stat) {
        // The writer must learn of every unstarted assignment, even one that never reaches the
        // table. Otherwise, the record of a later start would cover it too.
        if stat.czxid <= self.registered {
            return self.starts.inherit(job, stat.czxid);
        }
        let is_recorded = self.worker.held_jobs.read(|table| table.is_recorded(&job, stat.czxid));
        if !is_recorded {
            self.starts.insert(job.clone(), stat.czxid);
        }

        let (head, payload) = match decode::<JobHead>(data) {
            Ok(record) => record,
            Err(reason) => return self.dead_letter_unreadable(&job, data, stat, reason),
        };
        let worker = self.worker;
        let held_job =
            HeldJob::new(&worker.layout, &worker.options.id, &job, (head, payload), stat);
        if !is_recorded {
            job_log::received(&held_job);
        }
        if !held_job.head.options.needs.task_is_in(&worker.options.abilities) {
            return self.decline(held_job);
        }
        worker.definitions.check(&job, &held_job.head.options);
        self.hold(job, held_job);
    }

    /// Adds a job to the table, and stops its handler if the assignment has a cancellation mark.
    fn hold(&self, job: JobId, held_job: HeldJob) {
        let worker = self.worker;
        let cancel_reason = held_job.head.mark().map(|mark| mark.reason.clone());

        // Both steps share one lock, so that no handler can take a cancelled job between them.
        let (replaced, cancelled) = worker.held_jobs.update(|table| {
            let replaced = table.add(held_job, worker.client.clone());
            (replaced, cancel_reason.as_ref().and_then(|_| table.cancel(&job)))
        });

        if let Some(token) = replaced {
            let job = job.clone();
            let cause = Cause::Vanished;
            let reason = "revoked and assigned again while the client was disconnected".to_owned();
            worker.events.push(WorkerEvent::Revoked { task: job, token, cause, reason });
        }

        // A marked assignment stays in place while its handler runs. `settle_interrupted` ends it
        // afterwards, and must also be woken for a job that has never started.
        let Some(reason) = cancel_reason else { return };
        worker.held_jobs.interrupted.notify_one();
        if let Some(token) = cancelled {
            worker.events.push(WorkerEvent::Revoked {
                task: job,
                token,
                cause: Cause::Cancelled,
                reason,
            });
        }
    }
}
