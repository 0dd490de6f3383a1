//! The methods of [`TaskQueue`] that list, retry and delete the records of finished jobs.

use std::time::Duration;

use futures::future::join_all;
use futures::stream::{StreamExt, TryStreamExt};
use pinfold_client::ErrorCode::NoNode;
use pinfold_client::{Error, Outcome};

use crate::base::session::after_partial_write;
use crate::jobs::declared::periods::Periods;
use crate::jobs::layout::RecordKind;
use crate::jobs::layout::listing::Listing;
use crate::jobs::manage::purge::PurgeOptions;
use crate::jobs::manage::replay::replay_many;
use crate::jobs::manage::retention::RetentionSweep;
use crate::jobs::manage::retry::{RetryOutcome, retry_many};
use crate::jobs::model::job::Place;
use crate::jobs::queue::{QueueInner, TaskQueue};
use crate::jobs::read::clock::read_server_time;
use crate::jobs::read::dead_letter::{DeadLetter, dead_letter, list_dead, read_letters};
use crate::jobs::record::{Cause, JobId};

/// The maximum number of jobs that are forgotten concurrently.
const MAX_IN_FLIGHT: usize = 64;
/// The number of dead letters that are listed in one request.
const PAGE_LEN: u16 = 1_024;

impl TaskQueue {
    /// Returns up to `limit` dead letters in order of their job numbers, starting after the job
    /// `after`.
    ///
    /// The call retries after a disconnect. On Apache ZooKeeper, each call lists all dead letters.
    /// To read many pages there, call [`TaskQueue::dead_jobs`] once and pass slices of its result
    /// to [`TaskQueue::dead_letters_of`].
    ///
    /// # Errors
    /// Returns an error if the session ends or the server rejects a request.
    pub async fn dead_letters(
        &self,
        after: Option<&JobId>,
        limit: usize,
    ) -> Result<Vec<DeadLetter>, Error> {
        let QueueInner { client, layout, .. } = &*self.inner();
        let floor = after.map_or(0, |job| job.sequence().saturating_add(1));
        let mut listing = Listing::ascending(layout.dead(), PAGE_LEN).starting_at(floor);
        let mut letters = Vec::new();
        while letters.len() < limit
            && let Some(jobs) = listing.next_ids(client).await?
        {
            // A dead letter can be deleted after we list it but before we read it. Such a deletion
            // must not shorten the page, so we apply the limit after reading.
            let read = read_letters(client, layout, jobs).take(limit - letters.len());
            letters.extend(read.try_collect::<Vec<_>>().await?);
        }
        Ok(letters)
    }

    /// Returns the jobs whose dead letter has one of the given `causes`, in order of their
    /// numbers. If `causes` is empty, every job with a dead letter is returned.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::dead_letters`].
    pub async fn dead_jobs(&self, causes: &[Cause]) -> Result<Vec<JobId>, Error> {
        let inner = self.inner();
        let jobs = list_dead(&inner.client, &inner.layout).await?;
        if causes.is_empty() {
            return Ok(jobs);
        }
        let mut letters = read_letters(&inner.client, &inner.layout, jobs);
        let mut selected = Vec::new();
        while let Some(letter) = letters.try_next().await? {
            if causes.contains(&letter.cause) {
                selected.push(letter.job);
            }
        }
        Ok(selected)
    }

    /// Returns the dead letters of `jobs` in the same order, using pipelined reads. Jobs without
    /// a dead letter are skipped.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::dead_letters`].
    pub async fn dead_letters_of(&self, jobs: &[JobId]) -> Result<Vec<DeadLetter>, Error> {
        let inner = self.inner();
        read_letters(&inner.client, &inner.layout, jobs.to_vec()).try_collect().await
    }

    /// Returns the dead letter of a job, or `None` if it has none.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::dead_letters`].
    pub async fn dead_letter(&self, job: &JobId) -> Result<Option<DeadLetter>, Error> {
        let inner = self.inner();
        dead_letter(&inner.client, &inner.layout, job).await
    }

    /// Runs a failed or cancelled job again under the same ID, starting at attempt 1.
    ///
    /// A retry never repeats finished work. If the job has failed because of other jobs, the call
    /// retries those that failed by themselves, except cancelled ones. All jobs that have failed
    /// because of a retried one are waiting again when the call returns. A handler that has
    /// returned an output only runs again if a job that the output needs has been deleted. If the
    /// handler of a cancelled job is still running, the job starts once it has ended.
    ///
    /// Returns `false` if the job has no dead letter. Also returns `false`, and logs the reason,
    /// if the job has failed because of a cancelled one, if an unfinished job has its key, or if
    /// its schedule skips overlapping runs and has an unfinished one. The call retries after a
    /// disconnect.
    ///
    /// # Errors
    /// Returns an error if the session ends or the server rejects a request. The outcome is
    /// `MaybeApplied` if some jobs may have been revived. The others can be retried by their IDs.
    pub async fn retry(&self, job: &JobId) -> Result<bool, Error> {
        let outcome = self.retry_many(std::slice::from_ref(job)).await.pop().transpose()?;
        Ok(outcome.is_some_and(|outcome| outcome.is_revived(job)))
    }

    /// Retries several jobs together like [`TaskQueue::retry`], and returns the outcome for each.
    ///
    /// Unlike separate calls, this does not let a job with several failed inputs fail again in
    /// between.
    pub async fn retry_many(&self, jobs: &[JobId]) -> Vec<Result<RetryOutcome, Error>> {
        let QueueInner { client, layout, .. } = &*self.inner();
        retry_many(client, layout, jobs).await
    }

    /// Logs a warning, now or later, if the masters keep results or dead letters for less time than
    /// the caller expects. `None` stands for no limit. The check ends when the client is closed.
    #[doc(hidden)]
    pub fn expect_retention(&self, results: Option<Duration>, dead: Option<Duration>) {
        let (client, layout) = self.session();
        tokio::spawn(async move {
            // A submitter may lack the permission to read the queue.
            drop(Periods::new(results, dead).warn_if_cut_short(client, &layout).await);
        });
    }

    /// Resubmits a dead letter as a new job and returns the new job's ID.
    ///
    /// The new job has the same payload and options, takes over the idempotence key, and starts at
    /// attempt 1. The dead letter is deleted in the same multi. The call retries after a
    /// disconnect, and only one job is created even if several clients replay the dead letter
    /// concurrently.
    ///
    /// In a queue that has ever had a workflow, the call acts like [`TaskQueue::retry`] and returns
    /// `job`. It also does so if another job has the key, for the job of a schedule that skips
    /// overlapping runs, and for a cancelled job of an App whose handler has not ended.
    ///
    /// # Errors
    /// Returns `NO_NODE` if the job has no dead letter. Also fails if the session ends or the
    /// server rejects a request.
    pub async fn replay(&self, job: &JobId) -> Result<JobId, Error> {
        self.replay_many(std::slice::from_ref(job)).await.remove(0)
    }

    /// Replays several dead letters with pipelined requests, and returns the outcome of
    /// [`TaskQueue::replay`] for each. Unless the connection is lost, the new jobs are numbered in
    /// the order of `jobs`.
    pub async fn replay_many(&self, jobs: &[JobId]) -> Vec<Result<JobId, Error>> {
        let inner = self.inner();
        replay_many(&inner.client, &inner.layout, &inner.discards, jobs).await
    }

    /// Replays the dead letters that have one of the given `causes`, and returns the IDs of the new
    /// jobs. If `causes` is empty, every dead letter is replayed, including cancelled jobs.
    ///
    /// Dead letters that are created during the call are not replayed.
    ///
    /// # Errors
    /// Returns an error if the session ends or the server rejects a request. The outcome is
    /// `MaybeApplied` if other dead letters were replayed.
    pub async fn replay_dead(&self, causes: &[Cause]) -> Result<Vec<JobId>, Error> {
        let mut replayed = Vec::new();
        let mut errors = Vec::new();
        for outcome in self.replay_many(&self.dead_jobs(causes).await?).await {
            match outcome {
                Ok(job) => replayed.push(job),
                // Another client deleted this dead letter after it was listed.
                Err(error) if error.is(NoNode) && error.outcome() == Outcome::NotApplied => {}
                Err(error) => errors.push(error),
            }
        }
        let is_uncertain = errors.iter().any(|error| error.outcome() != Outcome::NotApplied);
        match errors.into_iter().next() {
            Some(error) => Err(after_partial_write(error, is_uncertain || !replayed.is_empty())),
            None => Ok(replayed),
        }
    }

    /// Deletes the result or dead letter of a job, together with its idempotence key.
    ///
    /// Returns `false` if the job has neither. A waiting or assigned job is not affected. The
    /// call retries after a disconnect.
    ///
    /// # Errors
    /// Returns an error if the session ends or the server rejects a request.
    pub async fn forget(&self, job: &JobId) -> Result<bool, Error> {
        self.forget_many(std::slice::from_ref(job)).await.remove(0)
    }

    /// Forgets several jobs with pipelined requests, and returns the outcome of
    /// [`TaskQueue::forget`] for each.
    pub async fn forget_many(&self, jobs: &[JobId]) -> Vec<Result<bool, Error>> {
        let sweep = &self.sweep();
        let mut outcomes = Vec::with_capacity(jobs.len());
        for jobs in jobs.chunks(MAX_IN_FLIGHT) {
            let deletions = jobs.iter().map(|job| self.forget_with(sweep, job));
            outcomes.extend(join_all(deletions).await);
        }
        outcomes
    }

    /// Deletes all results that are at least `age` old, and returns how many were deleted.
    ///
    /// A master does this automatically if [`crate::MasterOptions::retention`] is set.
    ///
    /// # Errors
    /// Returns an error if the session ends. If the server rejects a deletion, the remaining
    /// results are still tried, and the first rejection is returned.
    pub async fn forget_results(&self, age: Duration) -> Result<u64, Error> {
        let sweep = self.sweep();
        read_server_time(&sweep.client, &sweep.layout).await;
        sweep.sweep(RecordKind::Done, age).await
    }

    /// Deletes all dead letters that are at least `age` old, and returns how many were deleted.
    ///
    /// # Errors
    /// Returns the same errors as [`TaskQueue::forget_results`].
    pub async fn forget_dead(&self, age: Duration) -> Result<u64, Error> {
        let sweep = self.sweep();
        read_server_time(&sweep.client, &sweep.layout).await;
        sweep.sweep(RecordKind::Dead, age).await
    }

    /// Deletes the result or the dead letter of a job. Returns `false` if it has neither.
    async fn forget_with(&self, sweep: &RetentionSweep, job: &JobId) -> Result<bool, Error> {
        if sweep.forget(job, RecordKind::Done).await? || sweep.forget(job, RecordKind::Dead).await?
        {
            return Ok(true);
        }
        // A cancelled job has no dead letter while its handler is running.
        if dead_letter(&sweep.client, &sweep.layout, job).await?.is_none() {
            return Ok(false);
        }
        let options = PurgeOptions::new().states([Place::Dead]).only([job.clone()]);
        Ok(Box::pin(self.purge(&options)).await? > 0)
    }

    fn sweep(&self) -> RetentionSweep {
        let inner = self.inner();
        let client = inner.client.clone();
        let layout = inner.layout.clone();
        RetentionSweep { client, layout, check: None, discards: inner.discards.clone() }
    }
}
