//! Runs failed jobs again under their own IDs, without repeating finished work.
//!
//! A retry first follows the jobs' inputs to the [causes](causes) of their failures. It then
//! revives those, and all jobs that have failed because of them. Before a dependent fails, the
//! dead letter of its input records a range of IDs that includes it. A retry follows these ranges,
//! and moves the jobs back to the queue in one multi. If they exceed a request, inputs are moved
//! before their dependents.

pub(crate) mod causes;
pub(crate) mod dependents;
pub(crate) mod exclusion;
pub(crate) mod report;
mod stopping;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use futures::future::{BoxFuture, try_join_all};
use futures::stream::{self, StreamExt};
use pinfold_client::ErrorCode::{BadVersion, NoNode, NodeExists, QuotaExceeded};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, MultiOp, Outcome};
use rustc_hash::FxHashMap;

use self::causes::{Causes, Fate, Origin};
use self::dependents::{DependentRange, list_ranges};
use self::exclusion::{Exclusion, Reservation};
use self::stopping::retry_stopping;
use crate::base::bulk::{self, max_batch_bytes, read_each, window};
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::session::{ErrorClass, after_partial_write, classify};
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::read::clock::{ensure_server_time, now};
use crate::jobs::read::dead_letter::{DeadJob, read_dead_estimated};
use crate::jobs::read::overlap::LatestJobs;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::{Cause, JobHead, JobId, Scheduling};
use crate::jobs::submit::discards::{Ending, ending};
use crate::jobs::submit::inputs::exists;
use crate::jobs::submit::submission::GuardedKey;

/// The maximum number of dead letters that are read concurrently.
const MAX_IN_FLIGHT: usize = 64;

/// The effect of [`crate::TaskQueue::retry_many`] on one job.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RetryOutcome {
    /// The job is back in the queue.
    Revived,
    /// The job has no dead letter, or another client has just retried it.
    NotFailed,
    /// The job keeps its dead letter, for this reason.
    Refused(String),
}

impl RetryOutcome {
    /// Returns `true` if the job was revived. Logs a refusal, whose reason the caller drops.
    pub(crate) fn is_revived(&self, job: &JobId) -> bool {
        if let RetryOutcome::Refused(reason) = self {
            tracing::warn!(task = %job, "a job is not retried, because {reason}");
        }
        *self == RetryOutcome::Revived
    }
}

/// The reason to revive a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Motive {
    Origin(Origin),
    /// This input is revived, which only matters if the job has failed because of it.
    Input(CompactId),
}

/// A job that is revived if its dead letter gives a [`Motive`].
#[derive(Clone, Copy)]
struct RetryCandidate {
    job: CompactId,
    /// `None` for a job that may have failed because of a revived input.
    origin: Option<Origin>,
}

/// The work that a retry has left.
#[derive(Clone, Default)]
struct Todo {
    candidates: VecDeque<RetryCandidate>,
    /// The dependents of revived jobs. Many inputs can have nearly the same range, so the ranges
    /// are collected until no candidate is left, and then listed together.
    ranges: Vec<DependentRange>,
}

/// A candidate whose dead letter gives a reason to revive it.
struct Found {
    candidate: RetryCandidate,
    motive: Motive,
    letter: DeadJob,
}

/// A job that a multi revives.
struct Revival {
    motive: Motive,
    /// The czxid of its dead letter.
    czxid: i64,
    /// The range of its failed dependents.
    dependents: Option<DependentRange>,
}

/// The jobs that one multi revives.
#[derive(Default)]
struct RevivalBatch {
    ops: Vec<MultiOp>,
    bytes: usize,
    /// The keys that the operations write.
    keys: Vec<GuardedKey>,
    members: BTreeMap<CompactId, Revival>,
    /// The work for which the multi has no room.
    rest: Todo,
}

/// Retries `jobs` together, and returns the outcome for each.
pub(crate) async fn retry_many(
    client: &Client,
    layout: &Layout,
    jobs: &[JobId],
) -> Vec<Result<RetryOutcome, Error>> {
    Retry::new(client, layout).run_all(jobs).await
}

/// One call to [`retry_many`].
struct Retry<'a> {
    client: &'a Client,
    layout: &'a Layout,
    revived: BTreeSet<CompactId>,
    /// A job that fails again during the call is revived only once per revival of its input.
    handled: BTreeSet<(CompactId, Motive)>,
    /// The revived jobs that had failed dependents.
    inputs: BTreeSet<CompactId>,
    refusals: BTreeMap<CompactId, String>,
    /// The sizes of the named jobs' dead letters, which saves a request before each read.
    letter_bytes: FxHashMap<JobId, usize>,
    is_reply_lost: bool,
    /// Whether the queue is full, so that each dead letter must make room for its job.
    deletes_first: bool,
}

impl<'a> Retry<'a> {
    fn new(client: &'a Client, layout: &'a Layout) -> Retry<'a> {
        Retry {
            client,
            layout,
            revived: BTreeSet::new(),
            handled: BTreeSet::new(),
            inputs: BTreeSet::new(),
            refusals: BTreeMap::new(),
            letter_bytes: FxHashMap::default(),
            is_reply_lost: false,
            deletes_first: false,
        }
    }

    async fn run_all(&mut self, jobs: &[JobId]) -> Vec<Result<RetryOutcome, Error>> {
        let Retry { client, layout, .. } = *self;
        let together = layout.keep_acl_fresh(client, self.run(jobs)).await;
        let mut outcomes = Vec::with_capacity(jobs.len());
        for job in jobs {
            outcomes.push(match &together {
                Ok(causes) => Ok(self.outcome(job, causes)),
                // A job that the server rejects must not hold back the others.
                Err(error) if jobs.len() > 1 && classify(error) == ErrorClass::Rejected => {
                    let alone = self.run(std::slice::from_ref(job)).await;
                    alone.map(|causes| self.outcome(job, &causes))
                }
                Err(error) => Err(error.clone()),
            });
        }
        outcomes
    }

    fn run<'f>(&'f mut self, jobs: &'f [JobId]) -> BoxFuture<'f, Result<Causes, Error>> {
        Box::pin(async move {
            // The caller may have learned of the failure from another server.
            self.sync().await?;

            // These jobs come first. One whose handler ends meanwhile gets a dead letter, which
            // `find_causes` then reads.
            self.revive_stopping(jobs)
                .await
                .map_err(|error| after_partial_write(error, !self.revived.is_empty()))?;

            let causes = self.find_causes(jobs).await?;
            let candidate = |(job, origin)| RetryCandidate { job, origin: Some(origin) };
            let candidates = causes.origins().into_iter().map(candidate).collect();
            let revived = self.revive(Todo { candidates, ranges: Vec::new() }).await;
            let has_written = self.is_reply_lost || !self.revived.is_empty();
            revived.map(|()| causes).map_err(|error| after_partial_write(error, has_written))
        })
    }

    fn outcome(&self, job: &JobId, causes: &Causes) -> RetryOutcome {
        let Some(job) = CompactId::of(job) else { return RetryOutcome::NotFailed };
        if self.revived.contains(&job) {
            return RetryOutcome::Revived;
        }
        let reason = match (self.refusals.get(&job), causes.first_failure(job)) {
            (Some(reason), _) => Some(reason.clone()),
            (None, Some(first)) if first.stays_cancelled => {
                Some(format!("it needs the cancelled {}", first.job.expand()))
            }
            (None, Some(first)) => self.refusals.get(&first.job).map(|reason| {
                format!("it needs {}, which cannot run while {reason}", first.job.expand())
            }),
            (None, None) => None,
        };
        reason.map_or(RetryOutcome::NotFailed, RetryOutcome::Refused)
    }

    async fn sync(&self) -> Result<(), Error> {
        match retry_on_disconnect(self.client, || self.client.sync(self.layout.root())).await {
            Err(error) if !error.is(NoNode) => Err(error),
            _ => Ok(()),
        }
    }

    /// Retries those of `jobs` that are cancelled but have no dead letter yet.
    async fn revive_stopping(&mut self, jobs: &[JobId]) -> Result<(), Error> {
        let client = self.client;
        let layout = self.layout;
        let paths = || jobs.iter().map(|job| layout.dead_letter(job)).collect();
        let read = || read_each(client, paths(), Client::exists);
        let letters = retry_on_disconnect(client, read).await?;
        let sizes = jobs.iter().zip(&letters).filter_map(|(job, letter)| {
            Some((job.clone(), bulk::reply_bytes(letter.as_ref()?.as_ref()?)))
        });
        self.letter_bytes.extend(sizes);

        let latest = &LatestJobs::new(client, layout);
        let retries = jobs.iter().zip(letters).filter(|(_, letter)| matches!(letter, Some(None)));
        let retries = retries.filter_map(|(job, _)| CompactId::of(job)).map(|job| async move {
            (job, retry_stopping(client, layout, latest, &job.expand()).await)
        });
        let mut outcomes = stream::iter(retries.collect::<Vec<_>>())
            .buffer_unordered(window(client, 4 * MAX_IN_FLIGHT).div_ceil(4));

        while let Some((job, outcome)) = outcomes.next().await {
            match outcome? {
                RetryOutcome::Revived => {
                    self.revived.insert(job);
                }
                RetryOutcome::Refused(reason) => {
                    self.refusals.insert(job, reason);
                }
                RetryOutcome::NotFailed => {}
            }
        }
        Ok(())
    }

    async fn find_causes(&self, jobs: &[JobId]) -> Result<Causes, Error> {
        // A job that this call has revived may have failed again.
        let named = jobs.iter().filter_map(CompactId::of).filter(|job| !self.revived.contains(job));
        let mut causes = Causes::of(named);
        loop {
            let jobs = causes.next_reads(window(self.client, 4 * MAX_IN_FLIGHT).div_ceil(4));
            if jobs.is_empty() {
                return Ok(causes);
            }
            let read = |job: &CompactId| {
                let job = *job;
                retry_on_disconnect(self.client, move || self.fate(job))
            };
            let reads: Vec<_> = jobs.iter().map(read).collect();
            for (job, fate) in jobs.into_iter().zip(try_join_all(reads).await?) {
                causes.add(job, fate);
            }
            if is_planted(self.client, Failpoint::RetryWithoutCauses) {
                causes.next_reads(usize::MAX);
            }
        }
    }

    async fn read_letter(&self, job: JobId) -> Result<Option<DeadJob>, Error> {
        let bytes = self.letter_bytes.get(&job).copied();
        read_dead_estimated(self.client, self.layout, job, bytes).await
    }

    async fn fate(&self, job: CompactId) -> Result<Fate, Error> {
        let client = self.client;
        let layout = self.layout;
        let id = job.expand();
        Ok(match self.read_letter(id.clone()).await? {
            Some(mut letter) => {
                if is_planted(client, Failpoint::ReviveCancelled) && letter.is_cancelled() {
                    letter.head.cause = Cause::Deadline;
                }
                Fate::Dead(Box::new(letter))
            }
            None if exists(client, layout, &id).await? => Fate::Alive,
            None if ending(client, layout, &id).await? == Ending::Discarded => Fate::Discarded,
            None => Fate::Expired,
        })
    }

    /// Revives `todo` and the jobs that have failed because of them, one multi at a time.
    async fn revive(&mut self, mut todo: Todo) -> Result<(), Error> {
        let mut backoff = Backoff::new();
        let latest = LatestJobs::new(self.client, self.layout);
        loop {
            // `todo` only advances once a multi is known to be applied. After any error, the same
            // candidates are planned again from new reads.
            let mut batch = match self.plan(todo.clone(), &latest).await {
                Ok(batch) if batch.members.is_empty() => return Ok(()),
                Ok(batch) => batch,
                Err(error) => {
                    backoff.retry_on_disconnect(self.client, error).await?;
                    continue;
                }
            };

            match bulk::multi(self.client, std::mem::take(&mut batch.ops)).await {
                Ok(_) => {
                    for key in batch.keys.drain(..) {
                        key.applied();
                    }
                    todo = std::mem::take(&mut batch.rest);
                    backoff.reset();
                }
                Err(error) if error.is(QuotaExceeded) && !self.deletes_first => {
                    self.deletes_first = true;
                    continue;
                }
                Err(error) if is_conflict(self.layout, &error) => {
                    // Creating a job fails in the same way if its parent has been deleted.
                    if backoff.attempts() > 0 {
                        retry_on_disconnect(self.client, || self.layout.prepare(self.client))
                            .await?;
                    }
                    backoff.wait().await;
                    continue;
                }
                Err(error) => {
                    self.is_reply_lost |= error.outcome() == Outcome::MaybeApplied;
                    backoff.retry_on_disconnect(self.client, error).await?;
                    // The multi may have been applied, and its members then count as revived.
                    self.drop_unrevived(&mut batch.members).await?;
                }
            }
            self.record_revived(batch.members, &mut todo);
        }
    }

    /// Records that `members` are back in the queue, and adds their failed dependents to `todo`.
    fn record_revived(&mut self, members: BTreeMap<CompactId, Revival>, todo: &mut Todo) {
        // A member may have been revived before, and its dependents may have failed since.
        let is_member = |input: &CompactId| members.contains_key(input);
        self.handled
            .retain(|(_, motive)| !matches!(motive, Motive::Input(input) if is_member(input)));
        for (job, member) in members {
            self.handled.insert((job, member.motive));
            self.revived.insert(job);
            // A dependent may have failed after its range was listed. From now on, none can.
            if let Some(range) = member.dependents {
                self.inputs.insert(job);
                todo.ranges.push(range);
            }
        }
    }

    /// Removes the members that still have their dead letter, after a reply was lost.
    async fn drop_unrevived(
        &self,
        members: &mut BTreeMap<CompactId, Revival>,
    ) -> Result<(), Error> {
        self.sync().await?;
        let paths = || members.keys().map(|job| self.layout.dead_letter(&job.expand())).collect();
        let read = || read_each(self.client, paths(), Client::exists);
        let mut stats = retry_on_disconnect(self.client, read).await?.into_iter();
        members.retain(|_, member| {
            stats.next().flatten().flatten().is_none_or(|stat| stat.czxid != member.czxid)
        });
        Ok(())
    }

    /// Collects `todo` and the jobs that have failed because of them, until a multi is full.
    async fn plan(
        &mut self,
        mut todo: Todo,
        latest: &LatestJobs<'_>,
    ) -> Result<RevivalBatch, Error> {
        let client = self.client;
        let layout = self.layout;
        let mut batch = RevivalBatch::default();
        let mut exclusion = Exclusion::new(client, layout, latest);
        while self.refill(&mut todo).await? {
            let creator = layout.creator(client).await?;
            let mut found = self.read_next(&mut todo.candidates, &batch).await?;
            let letters: Vec<_> = found.iter().map(|found| &found.letter).collect();
            for admission in exclusion.admit(&letters).await? {
                let Some(Found { candidate, motive, letter }) = found.pop_front() else { break };
                let job = candidate.job;
                let Reservation { mut ops, key } = match admission {
                    Ok(reservation) => reservation,
                    Err(reason) => {
                        self.refusals.insert(job, reason);
                        continue;
                    }
                };

                let head = self.revived_head(&letter, motive).await;
                let mut moves = letter.retry_ops(&creator, layout, &head);
                if self.deletes_first {
                    // The deletion moves from the end to just after the check.
                    moves[1..].rotate_right(1);
                }
                ops.extend(moves);

                // The first job joins whatever its size. The rest keep their order, so that inputs
                // are still revived before their dependents.
                batch.bytes += ops.iter().map(|op| client.multi_op_size(op)).sum::<usize>();
                if !batch.members.is_empty() && batch.bytes > max_batch_bytes(client) {
                    let unused = found.into_iter().map(|found| found.candidate);
                    let candidates = [candidate].into_iter().chain(unused).chain(todo.candidates);
                    let rest = Todo { candidates: candidates.collect(), ranges: todo.ranges };
                    return Ok(RevivalBatch { rest, ..batch });
                }

                batch.ops.extend(ops);
                batch.keys.extend(key);
                let czxid = letter.stat.czxid;
                let dependents = letter.head.dependents;
                batch.members.insert(job, Revival { motive, czxid, dependents });
                todo.ranges.extend(dependents);
            }
        }
        Ok(batch)
    }

    /// Lists the ranges of `todo` if it has no candidates. Returns `true` if it then has any.
    async fn refill(&self, todo: &mut Todo) -> Result<bool, Error> {
        if todo.candidates.is_empty() && !is_planted(self.client, Failpoint::RetryAlone) {
            let ranges = std::mem::take(&mut todo.ranges);
            let jobs = list_ranges(self.client, self.layout, ranges).await?;
            let candidate = |job| RetryCandidate { job, origin: None };
            todo.candidates.extend(jobs.into_iter().map(candidate));
        }
        Ok(!todo.candidates.is_empty())
    }

    /// Takes some of `candidates`, and returns those that are to be revived.
    async fn read_next(
        &self,
        candidates: &mut VecDeque<RetryCandidate>,
        batch: &RevivalBatch,
    ) -> Result<VecDeque<Found>, Error> {
        let count = candidates.len().min(window(self.client, MAX_IN_FLIGHT));
        let mut candidates: Vec<_> = candidates.drain(..count).collect();
        candidates.retain(|candidate| !batch.members.contains_key(&candidate.job));
        let mut reads = Vec::with_capacity(count);
        for RetryCandidate { job, .. } in &candidates {
            reads.push(self.read_letter(job.expand()));
        }

        let mut found = VecDeque::new();
        let mut seen = BTreeSet::new();
        for (candidate, letter) in candidates.into_iter().zip(try_join_all(reads).await?) {
            if let Some(letter) = letter
                && let Some(motive) = self.motive(candidate, &letter, batch)
                && !self.handled.contains(&(candidate.job, motive))
                && seen.insert(candidate.job)
            {
                found.push_back(Found { candidate, motive, letter });
            }
        }
        Ok(found)
    }

    /// Returns the reason to revive a candidate that has the dead letter `letter`, if there is one.
    fn motive(
        &self,
        candidate: RetryCandidate,
        letter: &DeadJob,
        batch: &RevivalBatch,
    ) -> Option<Motive> {
        if let Some(origin) = candidate.origin {
            // Another czxid means that the job has been retried and has failed again.
            return (letter.stat.czxid == origin.czxid).then_some(Motive::Origin(origin));
        }
        let input = letter.head.failed_input?;
        let is_revived = self.inputs.contains(&input) || batch.members.contains_key(&input);
        is_revived.then_some(Motive::Input(input))
    }

    async fn revived_head(&self, letter: &DeadJob, motive: Motive) -> JobHead {
        let planted = |failpoint| is_planted(self.client, failpoint);
        if letter.needs_server_time() {
            ensure_server_time(self.client, self.layout).await;
        }
        let drops_output = matches!(motive, Motive::Origin(origin) if origin.drops_output)
            || planted(Failpoint::RerunReturnedHandler);
        let mut head = letter.retry_head(drops_output, now(self.client));
        head.options.key_limit.take_if(|_| planted(Failpoint::RetryDropsLimit));
        head
    }
}

/// Returns `true` if a multi failed because a znode has changed since it was read.
fn is_conflict(layout: &Layout, error: &Error) -> bool {
    let is_key = || error.path().is_some_and(|path| path.starts_with(&layout.keys()));
    error.op_index().is_some()
        && (matches!(error.kind(), Protocol(NoNode | BadVersion))
            || (error.is(NodeExists) && is_key()))
}

impl DeadJob {
    /// Returns the header with which the job waits again under its own ID. A job that had
    /// returned an output waits for that output, unless `drops_output` is set.
    pub(crate) fn retry_head(&self, drops_output: bool, now_ms: i64) -> JobHead {
        let mut head = self.replay_head(now_ms);
        if let Some(job) = &self.head.job {
            let keeps_output = self.returned_output().is_some() && !drops_output;
            if keeps_output || (self.head.failed_input.is_some() && job.scheduling.assignments == 0)
            {
                // The job has not failed for reasons of its own, so it continues as it was.
                let Scheduling { not_before_ms, delay_ms, .. } = head.scheduling;
                head = (**job).clone();
                head.scheduling = Scheduling { not_before_ms, delay_ms, ..head.scheduling };
                head.history.repeatable = false;
            }
            // Retention relies on submission times that ascend with the IDs.
            head.history.submitted_ms = job.history.submitted_ms;
            head.history.due_ms = now_ms;
            head.id = job.id.clone();
            head.scheduling.assignments = job.scheduling.assignments;
        }
        head.history.letter_version = self.next_version();
        head
    }

    /// Returns the operations that move the job from its dead letter back to the queue.
    ///
    /// The master must learn of the waiting job first, because the deletion unpins its inputs.
    pub(crate) fn retry_ops(
        &self,
        creator: &Creator,
        layout: &Layout,
        head: &JobHead,
    ) -> Vec<MultiOp> {
        let path = layout.dead_letter(&self.job);
        let version = self.stat.version;
        let mut ops = vec![MultiOp::Check { path: path.clone(), version }];
        ops.extend(creator.job_ops(layout.job(&self.job), head, &self.payload));
        ops.push(MultiOp::delete(path, version));
        ops
    }
}
