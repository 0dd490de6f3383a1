//! Turns the scheduler's actions into requests to the server.
//!
//! Each action needs one request or a short sequence of them. A write that moves a job or deletes
//! a znode checks the master's candidate znode in the same multi.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::future::{Either, try_join_all};
use futures::stream::{self, FuturesUnordered, Stream, StreamExt};
use pinfold_client::ErrorCode::NodeExists;
use pinfold_client::internal::{HeadPage, HeadRange, read_head_page};
use pinfold_client::{Client, CreateMode, Error, MultiOp, Stat};
use tokio::sync::Semaphore;

use crate::base::bulk::{self, window};
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::payload::decode;
use crate::base::registration::replacement;
use crate::base::session::{ErrorClass, classify};
use crate::base::znode::none_if_missing;
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::master::backlog::{Expired, PageRequest, Ready, decode_ready};
use crate::jobs::master::event::MasterEvent;
use crate::jobs::master::limiter::WindowWrite;
use crate::jobs::master::ordered_writes::{OrderedWrites, Planned, Unconfirmed};
use crate::jobs::master::scheduler::Action;
use crate::jobs::master::step::{Finding, Step, StepRunner};
use crate::jobs::master::workers::AssignmentTerms;
use crate::jobs::model::deadlines::{FoundStarts, Overdue};
use crate::jobs::read::controls::{Controls, read_controls};
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::option_set::OptionSet;
use crate::jobs::record::starts::StartRecord;
use crate::jobs::record::{Cause, DeadHead, JobHead, JobId, WorkerHead, worker_head};
use crate::jobs::settle::job_log;
use crate::jobs::settle::new_dead_letter::unreadable_letter_op;
use crate::jobs::settle::reclaim::{Keep, Reclaim, Reclaimed, vanished_failure};
use crate::jobs::settle::settlement::{AttemptFailure, commit_settlement, is_conflict_at};
use crate::jobs::settle::start_deadline::expire_waiting_job;

/// The maximum number of `assign/<id>` znodes that are deleted concurrently. Vanished workers may
/// have left thousands.
const MAX_CONCURRENT_DELETES: usize = 64;
/// The maximum number of offers that are looked up concurrently.
const MAX_CONCURRENT_LOOKUPS: usize = 256;

/// The result of executing an action.
pub(crate) enum Reply {
    /// A waiting job that was read, with its generation.
    Fetched(JobId, u64, Result<Option<Ready>, Error>),
    /// The headers of listed jobs, or `None` if the server has no such pages.
    PageFetched(PageRequest, Result<Option<HeadPage>, Error>),
    /// The reply to one multi of assignments.
    Assigned {
        assignments: Vec<Planned>,
        outcome: Result<(), Unconfirmed>,
    },
    WindowsWritten {
        writes: Vec<WindowWrite>,
        outcome: Result<(), Error>,
    },
    ControlsRead(Result<Controls, Error>),
    WorkerRead {
        worker: String,
        outcome: Result<Option<WorkerHead>, Error>,
    },
    AssignmentRead {
        worker: String,
        job: JobId,
        outcome: Result<Option<AssignmentTerms>, Error>,
    },
    StartsRead {
        worker: String,
        outcome: Result<FoundStarts, Error>,
    },
    DeadRead {
        job: JobId,
        outcome: Result<Option<DeadHead>, Error>,
    },
    StepRun {
        job: CompactId,
        outcome: Result<Finding, Error>,
    },
    /// The result of reclaiming a job or withdrawing an offer.
    Reclaimed {
        worker: String,
        job: JobId,
        outcome: Result<Reclaimed, Error>,
    },
    /// A round trip to the server has completed. The master has therefore received every watch
    /// event that the server sent before the reply.
    ProgressChecked {
        overdue: Overdue,
        outcome: Result<(), Error>,
    },
    /// The action is finished. If it produced an event, the event must be reported to the
    /// application.
    Event(Result<Option<MasterEvent>, Error>),
}

impl Reply {
    /// Returns the number of actions that this reply answers.
    pub(crate) fn len(&self) -> usize {
        match self {
            Reply::Assigned { assignments, .. } => assignments.len(),
            _ => 1,
        }
    }

    /// Returns the last job of a page that has not reached the end of its range.
    pub(crate) fn page_continues_after(&self) -> Option<JobId> {
        let Reply::PageFetched(_, Ok(Some(page))) = self else { return None };
        JobId::parse(page.continues_after()?)
    }
}

type Request = Pin<Box<dyn Future<Output = Reply> + Send>>;

/// The requests that are in flight.
pub(crate) struct InFlight<'a> {
    pub(crate) writes: OrderedWrites<'a>,
    others: FuturesUnordered<Request>,
}

impl<'a> InFlight<'a> {
    pub(crate) fn new(writes: OrderedWrites<'a>) -> InFlight<'a> {
        InFlight { writes, others: FuturesUnordered::new() }
    }

    /// Returns the number of actions that have no reply yet.
    pub(crate) fn len(&self) -> usize {
        self.writes.len() + self.others.len()
    }
}

impl Stream for InFlight<'_> {
    type Item = Reply;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Reply>> {
        if let Poll::Ready(Some(reply)) = self.others.poll_next_unpin(context) {
            return Poll::Ready(Some(reply));
        }
        match self.writes.poll_reply(context) {
            Poll::Ready(None) if !self.others.is_empty() => Poll::Pending,
            reply => reply,
        }
    }
}

/// Sends requests on behalf of the leading master.
pub(crate) struct Requests<'a> {
    client: &'a Client,
    layout: &'a Layout,
    /// The operation that checks that this master still leads.
    check: MultiOp,
    max_attempts: u32,
    /// Limits the concurrent lookups of the offers of all workers together.
    lookups: Arc<Semaphore>,
}

impl<'a> Requests<'a> {
    pub(crate) fn new(
        client: &'a Client,
        layout: &'a Layout,
        check: MultiOp,
        max_attempts: u32,
    ) -> Requests<'a> {
        let lookups = Arc::new(Semaphore::new(window(client, MAX_CONCURRENT_LOOKUPS)));
        Requests { client, layout, check, max_attempts, lookups }
    }

    /// Starts executing an action. The last assignments wait for [`OrderedWrites::flush`].
    pub(crate) fn send(&self, creator: &Creator, action: Action, in_flight: &mut InFlight<'_>) {
        if !matches!(action, Action::Assign { .. }) {
            in_flight.writes.flush();
        }
        let request = match action {
            Action::Emit(_) | Action::Fetch(_) => return,
            Action::Assign { worker, ready, windows, precedence, shares_token } => {
                job_log::assigning(&ready.job, &worker, &ready.head, precedence);
                let planned = Planned { worker, ready };
                return in_flight.writes.assign(creator, planned, &windows, shares_token);
            }
            Action::WriteWindows(writes) => return in_flight.writes.write_windows(creator, writes),
            Action::CreateWindowParent => self.create_parent(creator, &self.layout.limits()),
            Action::FetchPage(request) => self.fetch_page(request),
            Action::ReadControls => self.read_controls(),
            Action::ReadWorker { worker } => self.read_worker(worker),
            Action::SuspendWorker { worker } => self.suspend_worker(worker),
            Action::ReadStarts { worker, jobs } => self.read_starts(worker, jobs),
            Action::Withdraw { worker, job } => {
                let failure = vanished_failure(&worker, self.max_attempts);
                self.reclaim(worker, job, Keep::Started, failure)
            }
            Action::ReadAssignment { worker, job } => self.read_assignment(worker, job),
            Action::Reclaim { worker, job } => {
                let failure = vanished_failure(&worker, self.max_attempts);
                self.reclaim(worker, job, Keep::Registered, failure)
            }
            Action::ReclaimOverdue(Overdue { job, worker, reason }) => {
                let failure = AttemptFailure::new(Cause::Deadline, reason, self.max_attempts);
                self.reclaim(worker, job, Keep::Nothing, failure)
            }
            Action::CheckProgress(overdue) => self.check_progress(overdue),
            Action::Expire(expired) => self.expire_waiting_job(expired),
            Action::RunStep(step) => self.run_step(step),
            Action::ReadDead { job } => self.read_dead(job),
            Action::ReadOutcome { worker, job } => self.read_outcome(worker, job),
            Action::CreateAssignmentParent { worker } => {
                self.create_parent(creator, &self.layout.assignments(&worker))
            }
            Action::DeleteAssignmentParents { workers } => self.delete_assignment_parents(workers),
        };
        in_flight.others.push(request);
    }

    /// Starts reading a waiting job of about `bytes`, unless its `record` is known. The future can
    /// be dropped at any time.
    pub(crate) fn fetch(
        &self,
        job: JobId,
        generation: u64,
        record: Option<(Bytes, Stat)>,
        bytes: Option<usize>,
    ) -> impl Future<Output = Reply> {
        let Requests { client, layout, check, max_attempts, .. } = self;
        let pending = match record {
            Some(record) => Either::Left(std::future::ready(Ok(record))),
            None => Either::Right(bulk::get_estimated(client, &layout.job(&job), bytes)),
        };
        async move {
            let read = pending.await;
            let mut outcome = decode_job(client, layout, Some(check), &job, generation, read).await;
            if let Ok(Some(ready)) = &mut outcome {
                prepare_for_assignment(client, ready, *max_attempts);
            }
            Reply::Fetched(job, generation, outcome)
        }
    }

    fn fetch_page(&self, request: PageRequest) -> Request {
        let PageRequest { first, last, whole_bytes, .. } = &request;
        let range = HeadRange::new(first.as_str(), last.as_str(), *whole_bytes);
        let pending = read_head_page(self.client, &self.layout.jobs(), range);
        Box::pin(async move { Reply::PageFetched(request, pending.await) })
    }

    fn read_assignment(&self, worker: String, job: JobId) -> Request {
        let pending = bulk::get(self.client, &self.layout.assignment(&worker, &job));
        Box::pin(async move {
            let found = none_if_missing(pending.await);
            let outcome = found.map(|found| found.and_then(|(data, _)| assignment_terms(&data)));
            Reply::AssignmentRead { worker, job, outcome }
        })
    }

    fn read_starts(&self, worker: String, jobs: Vec<JobId>) -> Request {
        let client = self.client.clone();
        let layout = self.layout.clone();
        let starts = StartRecord::read(&client, &layout, &worker);
        let lookups = Arc::clone(&self.lookups);
        Box::pin(async move {
            let outcome = async {
                let (record, _) = starts.await?;
                let mut czxids = Vec::new();
                for jobs in jobs.chunks(window(&client, MAX_CONCURRENT_LOOKUPS)) {
                    let _permits = lookups.acquire_many(jobs.len() as u32).await;
                    let stats =
                        jobs.iter().map(|job| client.exists(&layout.assignment(&worker, job)));
                    for (job, stat) in jobs.iter().zip(try_join_all(stats).await?) {
                        czxids.extend(stat.map(|stat| (job.clone(), stat.czxid)));
                    }
                }
                Ok(FoundStarts { record, czxids })
            };
            let outcome = outcome.await;
            Reply::StartsRead { worker, outcome }
        })
    }

    /// Sets the capacity in a worker's registration to 0. Unlike a flag in this master's memory,
    /// this outlasts a change of master, and the worker can undo it.
    fn suspend_worker(&self, worker: String) -> Request {
        let client = self.client.clone();
        let check = self.check.clone();
        let path = self.layout.worker(&worker);
        Box::pin(async move {
            let outcome = async {
                loop {
                    let found = none_if_missing(client.get(&path).await)?;
                    let Some((data, stat)) = found else { return Ok(None) };
                    let head = match worker_head(&data) {
                        Some(head) if head.capacity > 0 => head,
                        head => return Ok(head),
                    };
                    let data = replacement(&data, &WorkerHead { capacity: 0, ..head });
                    let set = MultiOp::set(path.clone(), data, stat.version);
                    match client.multi(vec![check.clone(), set]).await {
                        Err(error) if !is_conflict_at(&error, 1) => return Err(error),
                        Err(_) => {}
                        // The watch event for this write causes another read.
                        Ok(_) => return Ok(None),
                    }
                }
            };
            Reply::WorkerRead { outcome: outcome.await, worker }
        })
    }

    fn reclaim(&self, worker: String, job: JobId, keep: Keep, failure: AttemptFailure) -> Request {
        let client = self.client.clone();
        let layout = self.layout.clone();
        let guard = vec![self.check.clone()];
        Box::pin(async move {
            let reclaim = Reclaim {
                client: &client,
                layout: &layout,
                worker: &worker,
                job: &job,
                guard,
                keep,
                failure,
            };
            let outcome = reclaim.run().await;
            Reply::Reclaimed { worker, job, outcome }
        })
    }

    fn check_progress(&self, overdue: Overdue) -> Request {
        let pending = self.client.exists(&self.layout.assignment(&overdue.worker, &overdue.job));
        Box::pin(
            async move { Reply::ProgressChecked { outcome: pending.await.map(drop), overdue } },
        )
    }

    fn expire_waiting_job(&self, expired: Expired) -> Request {
        let client = self.client.clone();
        let layout = self.layout.clone();
        let check = Some(self.check.clone());
        Box::pin(async move {
            // We return no event here, because the watch will report the change.
            Reply::Event(
                expire_waiting_job(&client, &layout, check, &expired.job, expired.version)
                    .await
                    .map(|_| None),
            )
        })
    }

    fn run_step(&self, step: Step) -> Request {
        let client = self.client.clone();
        let layout = self.layout.clone();
        let runner = StepRunner { client, layout, check: Some(self.check.clone()) };
        Box::pin(async move { Reply::StepRun { job: step.job, outcome: runner.run(&step).await } })
    }

    fn read_controls(&self) -> Request {
        let client = self.client.clone();
        let layout = self.layout.clone();
        Box::pin(async move { Reply::ControlsRead(read_controls(&client, &layout).await) })
    }

    fn read_worker(&self, worker: String) -> Request {
        let pending = self.client.get(&self.layout.worker(&worker));
        let ignores_lingering = is_planted(self.client, Failpoint::IgnoreLingeringJobs);
        Box::pin(async move {
            let found = none_if_missing(pending.await);
            let mut outcome = found.map(|found| found.and_then(|(data, _)| worker_head(&data)));
            if ignores_lingering && let Ok(Some(head)) = &mut outcome {
                head.lingering_jobs.clear();
            }
            Reply::WorkerRead { worker, outcome }
        })
    }

    fn read_dead(&self, job: JobId) -> Request {
        let pending = bulk::get(self.client, &self.layout.dead_letter(&job));
        Box::pin(async move {
            let dead = none_if_missing(pending.await);
            let outcome = dead.map(|found| found.map(|(data, _)| dead_head(&data)));
            Reply::DeadRead { job, outcome }
        })
    }

    fn read_outcome(&self, worker: String, job: JobId) -> Request {
        let result = self.client.exists(&self.layout.result(&job));
        let dead = bulk::get(self.client, &self.layout.dead_letter(&job));
        Box::pin(async move {
            let event = async {
                if result.await?.is_some() {
                    return Ok(Some(MasterEvent::Completed { task: job, worker }));
                }
                let reason = none_if_missing(dead.await)?.map(|(data, _)| dead_head(&data).reason);
                Ok(reason.map(|reason| MasterEvent::Dead { task: job, reason }))
            };
            Reply::Event(event.await)
        })
    }

    /// Creates a parent znode that an assignment needs. The request is sent at once, so that it
    /// precedes the next assignment.
    fn create_parent(&self, creator: &Creator, path: &str) -> Request {
        let pending = creator.create(self.client, path, Bytes::new(), CreateMode::Persistent);
        Box::pin(async move {
            match pending.await {
                Err(error) if !error.is(NodeExists) => Reply::Event(Err(error)),
                _ => Reply::Event(Ok(None)),
            }
        })
    }

    /// Deletes the `assign/<id>` znodes of the given workers. Znodes that are missing or have
    /// children are skipped.
    ///
    /// It is harmless if a worker has registered again, because the master recreates the znode for
    /// the worker's next assignment.
    fn delete_assignment_parents(&self, workers: Vec<String>) -> Request {
        let client = self.client.clone();
        let layout = self.layout.clone();
        let check = self.check.clone();
        Box::pin(async move {
            let delete_one = async |worker: String| {
                let delete = MultiOp::Delete { path: layout.assignments(&worker), version: -1 };
                match client.multi(vec![check.clone(), delete]).await {
                    Err(error)
                        if classify(&error) != ErrorClass::Rejected || is_deposed(&error) =>
                    {
                        Err(error)
                    }
                    _ => Ok(()),
                }
            };

            let concurrency = window(&client, MAX_CONCURRENT_DELETES);
            let mut deletes = stream::iter(workers).map(delete_one).buffer_unordered(concurrency);
            while let Some(deleted) = deletes.next().await {
                if let Err(error) = deleted {
                    return Reply::Event(Err(error));
                }
            }
            Reply::Event(Ok(None))
        })
    }
}

/// Applies the master's rules to a job that it has just read.
pub(super) fn prepare_for_assignment(client: &Client, ready: &mut Ready, max_attempts: u32) {
    ready.limit.clone_from(&ready.head.options.key_limit);
    ready.head.options.max_attempts.get_or_insert(max_attempts);
    ready.head.scheduling.assignments =
        ready.head.scheduling.assignments.max(is_planted(client, Failpoint::IgnoreInputs).into());
    if is_planted(client, Failpoint::RetryTogether) {
        ready.head.scheduling.keep_apart_ms = 0;
    }
    if is_planted(client, Failpoint::IgnoreInheritedLimit) {
        ready.head.options.own = ready.head.options.own.map(|own| own | OptionSet::LIMIT);
    }
    ready.delay_if_returned();
}

/// Decodes the outcome of reading a waiting job.
///
/// Returns `None` if the job is gone or its record is invalid. An invalid record becomes a dead
/// letter, in a multi that begins with `check`.
pub(crate) async fn decode_job(
    client: &Client,
    layout: &Layout,
    check: Option<&MultiOp>,
    job: &JobId,
    generation: u64,
    read: Result<(Bytes, Stat), Error>,
) -> Result<Option<Ready>, Error> {
    let Some((data, stat)) = none_if_missing(read)? else { return Ok(None) };
    let reason = match decode_ready(client, job, generation, &data, &stat) {
        Ok(ready) => return Ok(Some(ready)),
        Err(reason) => reason,
    };
    let delete = MultiOp::Delete { path: layout.job(job), version: stat.version };
    let creator = Box::pin(layout.creator(client)).await?;
    let dead = unreadable_letter_op(&creator, client, layout, job, &data, reason);
    let ops = check.cloned().into_iter().chain([delete, dead]).collect();
    Box::pin(commit_settlement(client, layout, job, ops)).await.map(|_| None)
}

/// Returns `true` if a multi failed because the master lost leadership. The leadership check is
/// always the first operation.
pub(crate) fn is_deposed(error: &Error) -> bool {
    is_conflict_at(error, 0)
}

/// Decodes the terms of an assignment. Returns `None` if the data is not a valid record.
pub(crate) fn assignment_terms(data: &Bytes) -> Option<AssignmentTerms> {
    decode::<JobHead>(data).ok().map(|(head, _)| AssignmentTerms::from(&head))
}

fn dead_head(data: &Bytes) -> DeadHead {
    match decode::<DeadHead>(data) {
        Ok((head, _)) => head,
        Err(reason) => DeadHead { reason, cause: Cause::Unreadable, ..DeadHead::default() },
    }
}
