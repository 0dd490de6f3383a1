//! Deletes a job's receipts for the leading master, once no attempt of the job can follow.
//!
//! That is when the job has a result or has been deleted. Until then, retention keeps the results
//! of the jobs that it has submitted, because its next attempt may pass them on.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::future::ready;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use futures::stream::{self, StreamExt};
use pinfold_client::{Client, Error, EventKind};
use pinfold_system::internal::lock;
use tokio::time::sleep;

use super::pins::Pins;
use crate::base::bulk::{read_each, window};
use crate::base::session::{ErrorClass, classify};
use crate::jobs::layout::listing::{FULL_PAGE, Listing};
use crate::jobs::layout::{QueueNode, RecordKind};
use crate::jobs::manage::retention::RetentionSweep;
use crate::jobs::manage::retention::records::Record;
use crate::jobs::read::locate::{Location, locate};
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;
use crate::jobs::submit::call_receipts::CallReceiptStore;

/// The interval at which the master looks up the jobs that have moved. It sends no request if
/// there are none.
const INTERVAL: Duration = Duration::from_millis(500);
/// The delay before the master starts over after an error.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// The maximum number of jobs that are reviewed concurrently.
const MAX_IN_FLIGHT: usize = 16;

/// Follows the jobs that have receipts during one connection of the leading master.
#[derive(Debug)]
pub(crate) struct ReceiptKeeper {
    pins: Pins,
    state: Mutex<KeeperState>,
}

#[derive(Debug, Default)]
struct KeeperState {
    /// The jobs that have receipts.
    parents: BTreeMap<JobId, Parent>,
    /// The parents that may have ended.
    due: BTreeSet<JobId>,
}

#[derive(Debug, Default)]
struct Parent {
    /// The creation time of each result that retention has kept for this job.
    kept: BTreeMap<CompactId, i64>,
    /// Whether the latest search has not found the job, and no event has shown it since.
    is_missing: bool,
}

impl KeeperState {
    fn track(&mut self, job: &JobId) -> &mut Parent {
        if !self.parents.contains_key(job) {
            self.due.insert(job.clone());
        }
        self.parents.entry(job.clone()).or_default()
    }
}

impl ReceiptKeeper {
    pub(crate) fn new(pins: Pins) -> ReceiptKeeper {
        ReceiptKeeper { pins, state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, KeeperState> {
        lock(&self.state)
    }

    /// Notes that `job` has receipts.
    pub(crate) fn track(&self, job: &JobId) {
        self.state().track(job);
    }

    /// Notes a watch event.
    pub(crate) fn on_event(&self, node: &QueueNode, kind: EventKind) {
        use QueueNode::{Assignment, Dead, Job, Result};
        let (Job(job) | Assignment(_, job) | Result(job) | Dead(job)) = node else { return };
        let state = &mut *self.state();
        if kind != EventKind::DataChanged
            && let Some(parent) = state.parents.get_mut(job)
        {
            parent.is_missing = false;
            state.due.insert(job.clone());
        }
    }

    /// Removes the results that must be kept from `records`. [`Pins::take_released`] returns them
    /// once their parents have ended.
    pub(crate) async fn withhold(
        &self,
        sweep: &RetentionSweep,
        records: &mut Vec<Record>,
    ) -> Result<(), Error> {
        let RetentionSweep { client, layout, .. } = sweep;
        if records.is_empty() || !sweep.has_children(&layout.receipts()).await? {
            return Ok(());
        }
        sweep.read_heads(records, RecordKind::Done, |_| true).await?;
        let parent_of = |record: &Record| record.head.as_ref()?.parent();
        let parents: BTreeSet<_> = records.iter().filter_map(parent_of).collect();
        let paths = parents.iter().map(|parent| layout.receipts_of(parent)).collect();
        let stats = read_each(client, paths, Client::exists).await?;
        let live: BTreeSet<_> =
            parents.iter().zip(stats).filter_map(|(parent, stat)| stat?.map(|_| parent)).collect();
        let mut state = self.state();
        records.retain(|record| {
            let Some(parent) = parent_of(record).filter(|parent| live.contains(parent)) else {
                return true;
            };
            state.track(&parent).kept.insert(record.job, record.stat.ctime);
            false
        });
        Ok(())
    }

    /// Returns the number of results that [`ReceiptKeeper::withhold`] has removed and still keeps.
    pub(crate) fn withheld(&self) -> usize {
        self.state().parents.values().map(|parent| parent.kept.len()).sum()
    }

    /// Deletes receipts as their jobs end. The future can be dropped at any time.
    ///
    /// It survives every error, because the leader loop notices a lost session or leadership.
    pub(crate) async fn run(&self, sweep: &RetentionSweep) -> Infallible {
        loop {
            let Err(error) = self.follow(sweep).await;
            if classify(&error) == ErrorClass::Rejected && error.op_index() != Some(0) {
                tracing::warn!(%error, "cannot delete the receipts of a job; retrying later");
            }
            sleep(RETRY_DELAY).await;
            let state = &mut *self.state();
            state.due.extend(state.parents.keys().cloned());
        }
    }

    async fn follow(&self, sweep: &RetentionSweep) -> Result<Infallible, Error> {
        let listing = Listing::ascending(sweep.layout.receipts(), FULL_PAGE);
        for job in &listing.collect(&sweep.client).await? {
            self.track(job);
        }
        loop {
            sleep(INTERVAL).await;
            let due = std::mem::take(&mut self.state().due);
            let reviews = stream::iter(due).map(|job| self.review(sweep, job));
            let reviews = reviews.buffer_unordered(window(&sweep.client, MAX_IN_FLIGHT));
            // One job whose receipts cannot be deleted must not keep those of the others.
            reviews.fold(Ok(()), |all, one| ready(all.and(one))).await?;
        }
    }

    async fn review(&self, sweep: &RetentionSweep, job: JobId) -> Result<(), Error> {
        let RetentionSweep { client, layout, check, .. } = sweep;
        match locate(client, layout, &job).await? {
            Some(Location::Done(..)) => {}
            None if self.confirm_missing(&job) => {}
            _ => return Ok(()),
        }
        CallReceiptStore { client, layout, parent: &job }.delete_all(check.as_ref()).await?;
        let parent = self.state().parents.remove(&job).unwrap_or_default();
        self.pins.hand_back(parent.kept.into_iter().map(|(job, created_ms)| (created_ms, job)));
        Ok(())
    }

    /// Returns `true` if the previous search has not found `job` either, and it has not moved
    /// since. A single search can miss a job that moves.
    fn confirm_missing(&self, job: &JobId) -> bool {
        let state = &mut *self.state();
        let was_missing = std::mem::replace(&mut state.track(job).is_missing, true);
        if !was_missing {
            state.due.insert(job.clone());
        }
        was_missing
    }
}
