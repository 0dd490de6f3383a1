//! Resubmission of a job from its dead letter.
//!
//! A submission ID is normally random, but a replay derives it from the czxid of the dead letter.
//! After a lost reply, the caller uses this ID to find the new job. Concurrent replays of one dead
//! letter also derive the same ID, so they all return the same job.

use std::sync::Arc;

use futures::future::join_all;
use pinfold_client::ErrorCode::{BadVersion, NoNode};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, ErrorCode, MultiOp, Outcome};

use crate::base::bulk;
use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::session::{ErrorClass, after_partial_write, classify, wait_for_connection};
use crate::base::znode::none_if_missing;
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::manage::retry::exclusion::exclusive_schedule;
use crate::jobs::manage::retry::{RetryOutcome, retry_many};
use crate::jobs::read::clock::{ensure_server_time, now};
use crate::jobs::read::dead_letter::{DeadJob, read_dead};
use crate::jobs::record::{JobHead, JobId};
use crate::jobs::submit::discards::DiscardLog;
use crate::jobs::submit::submission::{
    GuardedKey, IncompleteKey, Key, complete_keys, created_job, find, new_job_path,
};

/// The maximum number of dead letters that are replayed concurrently.
const MAX_IN_FLIGHT: usize = 64;

/// Replays several dead letters with pipelined requests, and returns the outcome for each.
pub(crate) async fn replay_many(
    client: &Client,
    layout: &Layout,
    discards: &Arc<DiscardLog>,
    jobs: &[JobId],
) -> Vec<Result<JobId, Error>> {
    // The caller may have learned of a workflow from another server.
    let has_workflow = || async {
        let synced = client.sync(layout.root());
        let marker = client.exists(&layout.keep_ids());
        none_if_missing(synced.await)?;
        Ok(marker.await?.is_some())
    };
    let mut outcomes = match retry_on_disconnect(client, has_workflow).await {
        Ok(true) => vec![Ok(None); jobs.len()],
        Ok(false) => Vec::with_capacity(jobs.len()),
        Err(error) => return vec![Err(error); jobs.len()],
    };

    for jobs in jobs[outcomes.len()..].chunks(MAX_IN_FLIGHT) {
        let replays: Vec<_> =
            jobs.iter().map(|job| Replay { client, layout, discards, job }).collect();
        let since = latest_job_zxid(client, layout);
        // Finish all reads before the first write, so that the new jobs are numbered in order.
        let plans = join_all(replays.iter().map(Replay::plan));
        let plans = layout.keep_acl_fresh(client, plans).await;
        let since = since.await;
        let commits = replays.iter().zip(plans).map(|(replay, plan)| replay.commit(plan, since));
        outcomes.extend(join_all(commits).await);
    }

    // The remaining jobs must keep their IDs, so they are retried instead.
    let kept = jobs.iter().zip(&outcomes).filter(|(_, outcome)| matches!(outcome, Ok(None)));
    let kept: Vec<_> = kept.map(|(job, _)| job.clone()).collect();
    let retried =
        if kept.is_empty() { Vec::new() } else { retry_many(client, layout, &kept).await };
    let mut retried = retried.into_iter();

    let finish = |(job, outcome): (&JobId, Result<Option<JobId>, Error>)| {
        if let Some(new) = outcome? {
            return Ok(new);
        }
        match retried.next().transpose()? {
            Some(outcome) if outcome.is_revived(job) || outcome != RetryOutcome::NotFailed => {
                Ok(job.clone())
            }
            _ => Err(missing_error(layout, job)),
        }
    };
    jobs.iter().zip(outcomes).map(finish).collect()
}

fn missing_error(layout: &Layout, job: &JobId) -> Error {
    let message = format!("job {job} has no dead letter");
    Error::new(ErrorCode::NoNode, message).with_path(layout.dead_letter(job))
}

/// Returns the zxid of the latest change to the waiting jobs, or 0 if it is unknown. The request
/// is sent at once. A dead letter that a later read finds can only be replayed after that zxid.
fn latest_job_zxid(client: &Client, layout: &Layout) -> impl Future<Output = i64> + use<> {
    let read = client.exists(&layout.jobs());
    async { read.await.ok().flatten().map_or(0, |stat| stat.pzxid) }
}

/// Everything that the multi of a replay needs.
struct ReplayPlan {
    dead: DeadJob,
    /// Whether the job is retried instead. Other jobs may know it by its ID, or it must not run
    /// beside another job.
    keeps_id: bool,
    /// The idempotence key that the new job takes over.
    key: Option<GuardedKey>,
    /// The header of the new job.
    head: JobHead,
    /// The path of the new job, without its sequence number.
    path: String,
    creator: Creator,
}

/// The replay of one job in a queue without workflows.
struct Replay<'a> {
    client: &'a Client,
    layout: &'a Layout,
    discards: &'a Arc<DiscardLog>,
    job: &'a JobId,
}

impl Replay<'_> {
    /// Reads the dead letter and its idempotence key. Returns `None` if there is no dead letter. A
    /// retry then finds out whether the job's cancelled handler is still running.
    async fn plan(&self) -> Result<Option<ReplayPlan>, Error> {
        let Some(dead) = read_dead(self.client, self.layout, self.job.clone()).await? else {
            return Ok(None);
        };
        self.plan_for(dead).await.map(Some)
    }

    async fn plan_for(&self, dead: DeadJob) -> Result<ReplayPlan, Error> {
        let &Replay { client, layout, job, .. } = self;
        if dead.needs_server_time() {
            ensure_server_time(client, layout).await;
        }
        let creator = retry_on_disconnect(client, || layout.creator(client)).await?;
        let head = dead.replay_head(now(client));
        let has_key = !head.options.key.is_empty();
        let guard = || Key::guard_own(client, layout, &head.options.key, job, &dead.head.id);
        let key = retry_on_disconnect(client, guard).await?;
        let path = retry_on_disconnect(client, || new_job_path(client, layout)).await?;

        let failed = dead.head.job.as_ref();
        let keeps_id = dead.head.dependents.is_some()
            || failed.is_some_and(|failed| failed.options.links.has_dependencies())
            || (has_key && key.is_none())
            || retry_on_disconnect(client, || exclusive_schedule(client, layout, &dead))
                .await?
                .is_some();
        if !keeps_id {
            self.discards.record(client, layout, std::slice::from_ref(job)).await?;
        }
        Ok(ReplayPlan { dead, keeps_id, key, head, path, creator })
    }

    /// Carries out a plan. The first multi is sent when the future is first polled. Returns the
    /// new job, or `None` if the job must keep its ID.
    async fn commit(
        &self,
        plan: Result<Option<ReplayPlan>, Error>,
        since: i64,
    ) -> Result<Option<JobId>, Error> {
        let (Some(plan), mut is_reply_lost) = (plan?, false) else { return Ok(None) };
        let outcome = self.commit_with_retries(plan, since, &mut is_reply_lost).await;
        outcome.map_err(|error| after_partial_write(error, is_reply_lost))
    }

    async fn commit_with_retries(
        &self,
        mut plan: ReplayPlan,
        since: i64,
        is_reply_lost: &mut bool,
    ) -> Result<Option<JobId>, Error> {
        let mut backoff = Backoff::new();
        loop {
            if plan.keeps_id {
                return Ok(None);
            }
            let error = match self.attempt(&mut plan).await {
                Ok(job) => return Ok(Some(job)),
                Err(error) => error,
            };

            *is_reply_lost |= error.outcome() == Outcome::MaybeApplied;
            match classify(&error) {
                ErrorClass::Session => return Err(error),
                ErrorClass::Connection => wait_for_connection(self.client).await?,
                ErrorClass::Rejected => match (error.op_index(), error.kind()) {
                    (Some(_), Protocol(NoNode | BadVersion)) => {}
                    _ => return Err(error),
                },
            }

            match self.reread(&plan.dead, &plan.head, since).await? {
                ReplayState::Retry(dead) => {
                    *is_reply_lost = false;
                    backoff.wait().await;
                    plan = self.plan_for(*dead).await?;
                }
                ReplayState::Created(job) => return Ok(Some(job)),
            }
        }
    }

    /// Checks whether the dead letter still exists or has already been replayed. This is called
    /// after a replay attempt fails.
    async fn reread(
        &self,
        original: &DeadJob,
        head: &JobHead,
        since: i64,
    ) -> Result<ReplayState, Error> {
        let path = self.layout.dead_letter(self.job);
        retry_on_disconnect(self.client, || self.client.sync(&path)).await?;
        let found = read_dead(self.client, self.layout, self.job.clone()).await?;
        if let Some(next) = found.filter(|next| next.stat.czxid == original.stat.czxid) {
            return Ok(ReplayState::Retry(Box::new(next)));
        }
        let since = since.max(original.stat.czxid);
        let search = || find(self.client, self.layout, &head.id, since);
        let found = retry_on_disconnect(self.client, search).await?;
        // We do not update the job's idempotence key here. The next submission with that key
        // repairs the key's znode.
        found.map(ReplayState::Created).ok_or_else(|| missing_error(self.layout, self.job))
    }

    async fn attempt(&self, plan: &mut ReplayPlan) -> Result<JobId, Error> {
        let ReplayPlan { dead, key, head, path, creator, .. } = plan;
        let delete =
            MultiOp::Delete { path: self.layout.dead_letter(self.job), version: dead.stat.version };
        let mut ops = vec![delete];
        let key = key.take().map(|key| key.take_over(&head.id, &mut ops));
        ops.push(creator.new_job_op(path.clone(), head, &dead.payload));
        let job = created_job(&bulk::multi_in_order(self.client, ops).await?)?;
        let key = key.map(|key| IncompleteKey { key, id: head.id.clone(), job: job.clone() });
        complete_keys(self.client, Vec::from_iter(key));
        Ok(job)
    }
}

/// The state of a replay after a failed try.
enum ReplayState {
    Retry(Box<DeadJob>),
    Created(JobId),
}
