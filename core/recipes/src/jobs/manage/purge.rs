//! Deletion of jobs in bulk.
//!
//! A purge needs no new znode, so it works however full the queue or the servers are. Each job is
//! deleted in the same multi as its idempotence key and its progress report. If possible, an
//! assigned job is [marked](crate::jobs::settle::marked) instead, and its worker deletes it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, StreamExt};
use pinfold_client::ErrorCode::NoNode;
use pinfold_client::{Client, Error, MultiOp, Stat};
use serde::Deserialize;

use crate::base::bulk::{self, Batcher, HeadReader, window};
use crate::base::payload::decode;
use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::session::{ErrorClass, after_partial_write, classify};
use crate::base::znode::none_if_missing;
use crate::jobs::layout::Layout;
use crate::jobs::layout::listing::{FULL_PAGE, Listing};
use crate::jobs::manage::retention::release_key_ops;
use crate::jobs::manage::retention::{Deletion, is_conflict};
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::model::selection::JobSelection;
use crate::jobs::read::clock::{ensure_server_time, now};
use crate::jobs::read::scan::ListedPlace;
use crate::jobs::read::status::StateReader;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::mark::{Mark, Sequel};
use crate::jobs::record::{JobHead, JobId};
use crate::jobs::settle::marked::{MarkedJob, is_refusal, may_mark};
use crate::jobs::settle::new_dead_letter::delete_progress;
use crate::jobs::submit::call_receipts::receipt_deletion;
use crate::jobs::submit::discards::DiscardLog;
use crate::jobs::submit::submission::Key;

/// The maximum number of jobs that are read or deleted concurrently. The jobs of a whole page
/// then share their record as discarded. Their reads are paced by their size.
const MAX_IN_FLIGHT: usize = FULL_PAGE as usize;

/// The reason that the handler of a purged job receives.
const PURGED: &str = "the job was deleted";

/// Selects the jobs that [`crate::TaskQueue::purge`] deletes.
///
/// ```
/// use pinfold_recipes::{PurgeOptions, Place};
///
/// let options = PurgeOptions::new().states([Place::Waiting, Place::Dead]).names(["mail"]);
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct PurgeOptions {
    jobs: JobSelection,
    only: Option<BTreeSet<JobId>>,
    is_dry_run: bool,
}

impl Default for PurgeOptions {
    fn default() -> PurgeOptions {
        PurgeOptions::from(JobSelection::new([])).states([Place::Waiting])
    }
}

#[doc(hidden)]
impl From<JobSelection> for PurgeOptions {
    fn from(jobs: JobSelection) -> PurgeOptions {
        PurgeOptions { jobs, only: None, is_dry_run: false }
    }
}

impl PurgeOptions {
    /// Returns the options that select all waiting jobs, including delayed ones.
    pub fn new() -> PurgeOptions {
        PurgeOptions::default()
    }

    /// Selects the jobs in these states, instead of the waiting jobs.
    pub fn states(self, states: impl IntoIterator<Item = Place>) -> PurgeOptions {
        PurgeOptions { jobs: self.jobs.kinds(states), ..self }
    }

    /// Selects only the jobs with one of these names. An empty name selects unnamed jobs.
    pub fn names(self, names: impl IntoIterator<Item = impl Into<String>>) -> PurgeOptions {
        PurgeOptions { jobs: self.jobs.names(names), ..self }
    }

    /// Selects only among these jobs, so that the purge reads no others.
    pub fn only(self, jobs: impl IntoIterator<Item = JobId>) -> PurgeOptions {
        PurgeOptions { only: Some(jobs.into_iter().collect()), ..self }
    }

    /// Sets whether the selected jobs are only counted.
    pub fn dry_run(self, is_dry_run: bool) -> PurgeOptions {
        PurgeOptions { is_dry_run, ..self }
    }
}

/// Deletes the jobs that `options` selects, and returns how many were deleted.
pub(crate) async fn purge(
    client: &Client,
    layout: &Layout,
    discards: &Arc<DiscardLog>,
    options: &PurgeOptions,
) -> Result<u64, Error> {
    let batcher = Batcher::start(client);
    let count = AtomicU64::new(0);
    let reader = StateReader::new(client, layout);
    let purge = Purge { client, layout, discards, options, reader, batcher, count };
    let outcome = purge.run().await;
    let count = purge.count.into_inner();
    let has_deleted = count > 0 && !options.is_dry_run;
    outcome.map(|()| count).map_err(|error| after_partial_write(error, has_deleted))
}

/// The fields that a purge needs from the header of a job, a result or a dead letter.
#[derive(Default, Deserialize)]
#[serde(default)]
struct PurgedHead {
    id: String,
    key: String,
    #[serde(rename = "progress")]
    has_progress: bool,
    follows: Option<CompactId>,
    /// The job in a dead letter.
    #[serde(rename = "task")]
    job: Option<Box<PurgedHead>>,
}

/// One call to [`crate::TaskQueue::purge`].
struct Purge<'a> {
    client: &'a Client,
    layout: &'a Layout,
    discards: &'a Arc<DiscardLog>,
    options: &'a PurgeOptions,
    reader: StateReader,
    batcher: Batcher,
    count: AtomicU64,
}

impl Purge<'_> {
    fn run(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let mut rejection = None;
            let places = retry_on_disconnect(self.client, || self.places()).await?;
            if self.options.jobs.depends_on_time() && !self.options.is_dry_run {
                // Whether a job is delayed must not depend on this machine's clock.
                ensure_server_time(self.client, self.layout).await;
            }
            for place in places {
                let only = self.options.only.as_ref();
                // A worker has few jobs, so listing them takes fewer requests than trying each ID.
                if place.0 != Place::Assigned
                    && let Some(jobs) = only
                {
                    self.delete_all(&place, jobs.iter().rev().cloned().collect(), &mut rejection)
                        .await?;
                    continue;
                }
                // The workers take the oldest jobs, so start at the other end.
                let heads = HeadReader::default();
                let mut listing = Listing::descending(self.parent(&place), FULL_PAGE);
                while let Some(mut jobs) = listing.next_ids(self.client).await? {
                    jobs.retain(|job| only.is_none_or(|only| only.contains(job)));
                    let jobs = self.preselect(&heads, &place, jobs).await;
                    self.delete_all(&place, jobs, &mut rejection).await?;
                }
            }
            rejection.map_or(Ok(()), Err)
        })
    }

    /// Leaves out the jobs whose headers are not selected, so that their payloads are not read.
    async fn preselect(
        &self,
        heads: &HeadReader,
        place: &ListedPlace,
        jobs: Vec<JobId>,
    ) -> Vec<JobId> {
        if !self.options.jobs.depends_on_record() || heads.reads_payloads() {
            return jobs;
        }
        let names: Vec<_> = jobs.iter().map(JobId::as_str).collect();
        let reads = heads.read(self.client, &self.parent(place), &names).await;
        let may_be_selected = |(job, read): (JobId, Result<_, _>)| {
            let Ok((data, stat)) = read else { return Some(job) };
            let found = FoundJob::new(job, place.0, place.1.clone(), data, stat);
            self.options.jobs.has_record(&found).then_some(found.id)
        };
        jobs.into_iter().zip(reads).filter_map(may_be_selected).collect()
    }

    /// Deletes `jobs` concurrently, and keeps the first request that the server rejects.
    async fn delete_all(
        &self,
        place: &ListedPlace,
        jobs: Vec<JobId>,
        rejection: &mut Option<Error>,
    ) -> Result<(), Error> {
        let mut deletions = stream::iter(jobs)
            .map(|job| self.delete(place, job))
            .buffer_unordered(window(self.client, MAX_IN_FLIGHT));
        while let Some(deleted) = deletions.next().await {
            match deleted {
                Err(error) if classify(&error) == ErrorClass::Rejected => {
                    rejection.get_or_insert(error);
                }
                deleted => deleted?,
            }
        }
        Ok(())
    }

    fn parent(&self, (state, worker): &ListedPlace) -> String {
        match state {
            Place::Assigned => self.layout.assignments(worker),
            _ => state.parent(self.layout),
        }
    }

    /// Returns the places of the selected states, in the order in which jobs pass them.
    async fn places(&self) -> Result<Vec<ListedPlace>, Error> {
        let client = self.client;
        let layout = self.layout;
        let synced = client.sync(layout.root());
        let workers = client.get_children(&layout.assign());
        none_if_missing(synced.await)?;
        let Some((workers, _)) = none_if_missing(workers.await)? else {
            return Err(Error::new(NoNode, "no task queue has this root").with_path(layout.root()));
        };
        let mut places = vec![(Place::Waiting, String::new())];
        places.extend(workers.into_iter().map(|worker| (Place::Assigned, worker)));
        places.extend([Place::Done, Place::Dead].map(|state| (state, String::new())));
        let selected = self.options.jobs.places();
        places.retain(|(place, _)| selected.contains(place));
        Ok(places)
    }

    /// Deletes and counts a listed job, unless it is not selected or has moved.
    async fn delete(&self, place: &ListedPlace, job: JobId) -> Result<(), Error> {
        let mut backoff = Backoff::new();
        let mut is_reply_lost = false;
        let mut marks = place.0 == Place::Assigned;
        loop {
            let Some((ops, key)) =
                retry_on_disconnect(self.client, || self.ops(place, &job, marks)).await?
            else {
                // After a lost reply, the job is probably gone because of that request.
                self.count.fetch_add(u64::from(is_reply_lost), Ordering::Relaxed);
                return Ok(());
            };

            // This precedes the deletion, because a job that is gone without such a record counts
            // as having succeeded.
            if !self.options.is_dry_run && place.0 != Place::Done {
                self.discards.record(self.client, self.layout, std::slice::from_ref(&job)).await?;
            }

            let len = ops.len();
            let deleted =
                if self.options.is_dry_run { Ok(()) } else { self.batcher.multi(ops).await };
            match deleted {
                Ok(()) => {
                    if let Some(key) = key {
                        key.applied();
                    }
                    break;
                }
                Err(error) if is_conflict(&error, len, &key) => {
                    backoff.wait().await;
                }
                Err(error) if marks && is_refusal(&error) => marks = false,
                Err(error) => {
                    backoff.retry_on_disconnect(self.client, error).await?;
                    is_reply_lost = true;
                }
            }
        }

        self.count.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Returns the operations that delete a listed job, or `None` if it is missing or is not
    /// selected. A znode that is not a valid record counts as an unnamed job. `marks` is whether
    /// to mark an assignment if its worker allows that.
    async fn ops(
        &self,
        place: &ListedPlace,
        job: &JobId,
        marks: bool,
    ) -> Result<Option<Deletion>, Error> {
        let client = self.client;
        let layout = self.layout;
        let path = FoundJob::path_of(layout, job, place.0, &place.1);
        let Some((data, stat)) = none_if_missing(bulk::get(client, &path).await)? else {
            return Ok(None);
        };
        let found = FoundJob::new(job.clone(), place.0, place.1.clone(), data.clone(), stat);
        if !self.is_selected(found).await? {
            return Ok(None);
        }
        let outer = decode::<PurgedHead>(&data).map(|(head, _)| head).unwrap_or_default();
        let head = outer.job.as_deref().unwrap_or(&outer);
        let marked = if marks { self.marked(job, &place.1, &data, &stat).await? } else { None };
        let mut ops = match &marked {
            Some(marked) => marked.write_ops(layout),
            None => vec![MultiOp::Delete { path, version: stat.version }],
        };
        if head.has_progress && client.exists(&layout.progress_of(job)).await?.is_some() {
            ops.push(delete_progress(layout, job));
        }
        if place.0 != Place::Done {
            ops.extend(receipt_deletion(client, layout, job, &head.id).await?);
        }
        // Guarding a key is a write, which a dry run must not make.
        let key = if self.options.is_dry_run || marked.is_some() { "" } else { &head.key };
        let key = Key::guard_own(client, layout, key, job, &head.id).await?;
        ops.extend(release_key_ops(client, layout, &key, head.follows).await?);
        Ok(Some((ops, key)))
    }

    /// Returns an assignment with the mark that deletes it, or `None` if it cannot have one.
    async fn marked(
        &self,
        job: &JobId,
        worker: &str,
        data: &Bytes,
        stat: &Stat,
    ) -> Result<Option<MarkedJob>, Error> {
        let Ok((head, payload)) = decode::<JobHead>(data) else { return Ok(None) };
        let mark = match head.mark() {
            Some(mark) => Mark::new(&mark.reason, &mark.writer_id, mark.at_ms, Sequel::Forget),
            None => Mark::new(PURGED, "", now(self.client), Sequel::Purge),
        };
        let marked = MarkedJob::new(job, worker, head, payload, stat, mark);
        Ok(may_mark(self.client, self.layout, worker, stat).await?.then_some(marked))
    }

    async fn is_selected(&self, job: FoundJob) -> Result<bool, Error> {
        let jobs = &self.options.jobs;
        if job.is_deleted() || !jobs.has_record(&job) {
            return Ok(false);
        }
        if jobs.has_kind_of(&job) {
            return Ok(true);
        }
        let classified = self.reader.classify(vec![job]).await?;
        Ok(classified.iter().any(|(job, standing)| jobs.has_state(job, standing.state())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::stored_form::read;

    #[test]
    fn partial_header_reads_the_stored_form() {
        let json =
            r#"{"task":{"id":"submission","key":"order-17","progress":true,"follows":"t-01"}}"#;
        let head = read::<PurgedHead>(json).job.expect("the job of a dead letter");
        assert_eq!((&*head.id, &*head.key), ("submission", "order-17"));
        assert!(head.has_progress);
        assert_eq!(head.follows, CompactId::parse("t-01"));
    }
}
