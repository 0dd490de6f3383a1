//! The requests that a master or a dispatcher sends for its graph of dependent jobs.
//!
//! Every write checks the versions of the znodes on which it is based, so a step can be repeated,
//! and several clients can run it at once.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use pinfold_client::ErrorCode::{BadVersion, NoAuth, NoNode, QuotaExceeded};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, MultiOp, Stat};

use crate::base::bulk::{self, window};
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::payload::{decode, encode};
use crate::base::znode::none_if_missing;
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::read::clock::now;
use crate::jobs::read::locate::{Location, locate};
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::{Cause, DeadHead, JobHead, JobId, ResultHead, short_reason};
use crate::jobs::settle::new_dead_letter::NewDeadLetter;
use crate::jobs::settle::settlement::{HeldJob, Settlement, commit_settlement};
use crate::jobs::submit::discards::has_succeeded;
use crate::jobs::submit::inputs::{keep_ids, missing_input};

/// The maximum number of dependents that one step fails concurrently.
const MAX_IN_FLIGHT: usize = 32;

/// Work that concerns one job of the graph.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) job: CompactId,
    pub(crate) work: Work,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    /// Finds out whether the job has finished.
    LookUp,
    /// Completes the job with the result of this other job.
    Forward(CompactId),
    /// Fails the job, because it has returned the output of this job, which depends on it.
    BreakCycle(CompactId),
    /// Fails the dependents of a job that will have no result.
    Fail { dependents: Vec<CompactId>, ending: Ending },
}

/// The reason why a job will have no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    Dead,
    Missing,
    Unreadable,
}

/// The outcome of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    /// The job has had a result for this long.
    Done {
        age: Duration,
    },
    /// The job has succeeded, and its result has been deleted.
    Expired,
    Ended(Ending),
    Unfinished,
    /// The step has tried its writes. Watch events report the ones that were applied.
    Written,
}

/// The failure of a waiting job that is due to another job.
#[derive(Clone, Default)]
pub(crate) struct Consequence {
    reason: String,
    trace: String,
    /// The type of the other job's exception. Empty if there was none.
    error_type: String,
    /// The version and the cause of the other job's dead letter, if it has one.
    dead_input: Option<(i32, Cause)>,
}

impl Consequence {
    fn new(reason: String) -> Consequence {
        Consequence { reason, ..Consequence::default() }
    }

    pub(crate) fn of_missing(input: CompactId) -> Consequence {
        Consequence::new(missing_input(input))
    }

    /// Returns the failure of `job`, which has returned the output of its own dependent `input`.
    pub(crate) fn of_cycle(job: CompactId, input: CompactId) -> Consequence {
        let job = job.expand();
        let input = input.expand();
        Consequence::new(format!(
            "the returned output of {input} would close a cycle, because it depends on {job}"
        ))
    }

    /// Returns the failure of the dependents of `input`, whose dead letter has `version`.
    pub(crate) fn of_dead_letter(input: CompactId, letter: DeadHead, version: i32) -> Consequence {
        let reason = failure_reason(input, &letter);
        let dead_input = Some((version, letter.cause));
        let error_type = letter.error_type().to_owned();
        Consequence { reason, trace: letter.trace, error_type, dead_input }
    }

    /// Returns the form in which the failure is stored if there is no room for it.
    fn shortened(&self) -> Consequence {
        let reason = short_reason(&self.reason).to_owned();
        Consequence { reason, trace: String::new(), ..self.clone() }
    }
}

/// A waiting job that has just been read.
pub(crate) struct WaitingRecord {
    pub(crate) job: JobId,
    head: JobHead,
    payload: Bytes,
    stat: Stat,
}

impl WaitingRecord {
    /// Decodes the znode of `job`. Returns `None` unless the job is waiting for `input`.
    pub(crate) fn waiting_for(
        input: CompactId,
        job: JobId,
        data: &Bytes,
        stat: Stat,
    ) -> Option<WaitingRecord> {
        let (head, payload) = decode::<JobHead>(data).ok()?;
        head.awaited().contains(&input).then_some(WaitingRecord { job, head, payload, stat })
    }

    /// Returns the operations that store `result` for a job that has returned an output.
    pub(crate) fn forward_ops(
        &self,
        creator: &Creator,
        layout: &Layout,
        result: Bytes,
        now_ms: i64,
    ) -> Vec<MultiOp> {
        let WaitingRecord { job, head, payload, stat } = self;
        let worker = head.options.links.forwarding_worker();
        let record = (head.clone(), payload.clone());
        let held_job = HeldJob::new(layout, worker, job, record, stat);
        held_job.destination_ops(
            creator,
            &Settlement::Done(result),
            head.scheduling.has_progress,
            now_ms,
        )
    }

    /// Returns the operations that create the dead letter of a job that fails because of `input`.
    pub(crate) fn failure_ops(
        &self,
        creator: &Creator,
        layout: &Layout,
        input: CompactId,
        Consequence { reason, trace, error_type, dead_input }: &Consequence,
        now_ms: i64,
    ) -> Vec<MultiOp> {
        let WaitingRecord { job, head, payload, .. } = self;
        let cause = match dead_input {
            Some((_, cause)) if head.options.links.forward().is_some() => *cause,
            _ => Cause::Failed,
        };
        let by = String::new();
        let letter = NewDeadLetter {
            job,
            head,
            payload,
            worker: "",
            cause,
            reason,
            trace,
            error_type: Some(error_type),
            by,
            now_ms,
        };
        let mut ops = letter.ops_with_input(creator, layout, dead_input.map(|_| input));
        // If the input is retried first, the job must stay waiting.
        let path = layout.dead_letter(&input.expand());
        ops.extend(dead_input.map(|(version, _)| MultiOp::Check { path, version }));
        ops
    }
}

/// Runs steps on one queue.
pub(crate) struct StepRunner {
    pub(crate) client: Client,
    pub(crate) layout: Layout,
    /// The leadership check if the steps run in a master, and `None` otherwise.
    pub(crate) check: Option<MultiOp>,
}

impl StepRunner {
    /// Runs a step.
    ///
    /// # Errors
    /// Returns an error if the connection is lost, the session ends or the server rejects a
    /// request for any reason other than a concurrent change.
    pub(crate) async fn run(&self, Step { job, work }: &Step) -> Result<Finding, Error> {
        match work {
            Work::LookUp => self.look_up(*job).await,
            Work::Forward(input) | Work::BreakCycle(input) => {
                let Some(waiting) = self.read_dependent(*job, *input).await? else {
                    return self.look_up(*job).await;
                };
                if matches!(work, Work::Forward(_)) {
                    self.forward(waiting, *input).await?;
                } else {
                    self.fail(waiting, *input, &Consequence::of_cycle(*job, *input)).await?;
                }
                Ok(Finding::Written)
            }
            Work::Fail { dependents, ending } => {
                self.fail_dependents(*job, dependents, *ending).await.map(|()| Finding::Written)
            }
        }
    }

    async fn look_up(&self, job: CompactId) -> Result<Finding, Error> {
        let StepRunner { client, layout, .. } = self;
        let done = |stat: Stat| {
            let age_ms = u64::try_from(now(client).saturating_sub(stat.ctime)).unwrap_or(0);
            Finding::Done { age: Duration::from_millis(age_ms) }
        };

        let job = job.expand();
        let found = async {
            if let Some(stat) = client.exists(&layout.result(&job)).await? {
                return Ok(done(stat));
            }
            Ok::<_, Error>(match locate(client, layout, &job).await? {
                Some(Location::Done(_, stat)) => done(stat),
                Some(Location::Dead(..)) if is_planted(client, Failpoint::IgnoreFailedInput) => {
                    Finding::Unfinished
                }
                Some(Location::Dead(..)) => Finding::Ended(Ending::Dead),
                Some(_) => Finding::Unfinished,
                None if has_succeeded(client, layout, &job).await? => Finding::Expired,
                None => Finding::Ended(Ending::Missing),
            })
        };

        match found.await {
            Err(error) if error.is(NoAuth) => Ok(Finding::Ended(Ending::Unreadable)),
            found => found,
        }
    }

    /// Reads `job`, and returns `None` unless it is waiting for `input`.
    async fn read_dependent(
        &self,
        job: CompactId,
        input: CompactId,
    ) -> Result<Option<WaitingRecord>, Error> {
        let job = job.expand();
        let found = none_if_missing(bulk::get(&self.client, &self.layout.job(&job)).await)?;
        Ok(found.and_then(|(data, stat)| WaitingRecord::waiting_for(input, job, &data, stat)))
    }

    async fn forward(&self, waiting: WaitingRecord, input: CompactId) -> Result<(), Error> {
        let StepRunner { client, layout, .. } = self;
        let reason = match bulk::get(client, &layout.result(&input.expand())).await {
            Err(error) if error.is(NoNode) => missing_input(input),
            Err(error) if error.is(NoAuth) => unreadable_input(input),
            read => match decode::<ResultHead>(&read?.0) {
                Err(problem) => format!("cannot read input {}: {problem}", input.expand()),
                Ok((_, result)) => {
                    let creator = layout.creator(client).await?;
                    let ops = waiting.forward_ops(&creator, layout, result, now(client));
                    return self.replace(&waiting, ops).await;
                }
            },
        };
        self.fail(waiting, input, &Consequence::new(reason)).await
    }

    async fn fail_dependents(
        &self,
        input: CompactId,
        dependents: &[CompactId],
        ending: Ending,
    ) -> Result<(), Error> {
        // The submitter may lack the permission.
        keep_ids(&self.client, &self.layout).await?;
        let consequence = match ending {
            Ending::Missing => Consequence::of_missing(input),
            Ending::Unreadable => Consequence::new(unreadable_input(input)),
            Ending::Dead => match self.record_dependents(input, dependents).await? {
                Some(consequence) => consequence,
                None => return Ok(()),
            },
        };
        let mut outcome = Ok(());
        for dependents in dependents.chunks(window(&self.client, MAX_IN_FLIGHT)) {
            let mut writes = Vec::with_capacity(dependents.len());
            for job in dependents {
                writes.push(self.fail_dependent(*job, input, &consequence));
            }
            // A dependent that cannot be written must not keep the others waiting.
            outcome = join_all(writes).await.into_iter().fold(outcome, Result::and);
        }
        outcome
    }

    async fn fail_dependent(
        &self,
        job: CompactId,
        input: CompactId,
        consequence: &Consequence,
    ) -> Result<(), Error> {
        let Some(waiting) = self.read_dependent(job, input).await? else { return Ok(()) };
        self.fail(waiting, input, consequence).await
    }

    /// Notes in the dead letter of `input` where a retry finds the `dependents` that are about to
    /// fail. Returns `None` if the dead letter has been deleted or has changed.
    async fn record_dependents(
        &self,
        input: CompactId,
        dependents: &[CompactId],
    ) -> Result<Option<Consequence>, Error> {
        let path = self.layout.dead_letter(&input.expand());
        let Some((data, stat)) = none_if_missing(bulk::get(&self.client, &path).await)? else {
            return Ok(None);
        };
        let Ok((mut letter, payload)) = decode::<DeadHead>(&data) else {
            let reason = format!("input {} failed", input.expand());
            return Ok(Some(Consequence::new(reason)));
        };
        let all = dependents.iter().copied().chain(letter.dependents.into_iter().flatten());
        let range = all.clone().min().zip(all.max()).map(<[CompactId; 2]>::from);
        let mut version = stat.version;
        if std::mem::replace(&mut letter.dependents, range) != range {
            let set = MultiOp::set(path, encode(&letter, &payload), version);
            let ops = self.check.iter().cloned().chain([set]).collect();
            if self.skip_conflict(bulk::multi(&self.client, ops).await)?.is_none() {
                return Ok(None);
            }
            version = version.wrapping_add(1);
        }
        Ok(Some(Consequence::of_dead_letter(input, letter, version)))
    }

    async fn fail(
        &self,
        waiting: WaitingRecord,
        input: CompactId,
        consequence: &Consequence,
    ) -> Result<(), Error> {
        let creator = self.layout.creator(&self.client).await?;
        let ops = |consequence: &Consequence| {
            waiting.failure_ops(&creator, &self.layout, input, consequence, now(&self.client))
        };
        match self.replace(&waiting, ops(consequence)).await {
            // Each dependent gets a copy of its input's stack trace, which can use up all room.
            Err(error) if error.is(QuotaExceeded) => {
                self.replace(&waiting, ops(&consequence.shortened())).await
            }
            outcome => outcome,
        }
    }

    /// Deletes a waiting job and applies `ops`, unless a znode has changed since it was read.
    async fn replace(&self, waiting: &WaitingRecord, ops: Vec<MultiOp>) -> Result<(), Error> {
        let delete = MultiOp::delete(self.layout.job(&waiting.job), waiting.stat.version);
        let ops = self.check.iter().cloned().chain([delete]).chain(ops).collect();
        let outcome = commit_settlement(&self.client, &self.layout, &waiting.job, ops).await;
        self.skip_conflict(outcome).map(drop)
    }

    /// Converts the failure of a version check to `None`, unless it is the leadership check.
    fn skip_conflict<T>(&self, outcome: Result<T, Error>) -> Result<Option<T>, Error> {
        match outcome {
            Err(error)
                if error.op_index() >= Some(usize::from(self.check.is_some()))
                    && matches!(error.kind(), Protocol(NoNode | BadVersion)) =>
            {
                Ok(None)
            }
            outcome => outcome.map(Some),
        }
    }
}

fn unreadable_input(input: CompactId) -> String {
    format!("cannot read input {}: permission denied", input.expand())
}

/// Returns the reason for a dependent of `input`. However long a chain is, the reason names only
/// the direct input and the job that failed first.
fn failure_reason(input: CompactId, letter: &DeadHead) -> String {
    let input = input.expand();
    let reason = &letter.reason;
    match letter.failed_input {
        Some(earlier) => {
            let first = reason.strip_prefix(&format!("input {} failed because ", earlier.expand()));
            format!("input {input} failed because {}", first.unwrap_or(reason))
        }
        None if letter.cause != Cause::Cancelled => format!("input {input} failed: {reason}"),
        None if reason.is_empty() => format!("input {input} was cancelled"),
        None => format!("input {input} was cancelled: {reason}"),
    }
}
