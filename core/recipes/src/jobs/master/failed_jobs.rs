//! Pins the inputs of the failed jobs, so that a retry finds them.
//!
//! The master reads a dead letter once per connection, and only when retention is about to delete a
//! record in a queue that has had a workflow.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard};

use futures::future::join_all;
use pinfold_client::ErrorCode::{NoAuth, NoNode};
use pinfold_client::{Client, Error, EventKind};
use pinfold_system::internal::lock;

use crate::base::bulk;
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::packed_map::PackedMap;
use crate::jobs::layout::Layout;
use crate::jobs::layout::listing::{FULL_PAGE, Listing};
use crate::jobs::master::pins::Pins;
use crate::jobs::read::dead_letter::DeadJob;
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;

/// The number of dead letters that are held in memory at once.
const BATCH_LEN: usize = 32;

/// The leading master's view of the dead letters during one connection.
#[derive(Debug)]
pub(crate) struct FailedJobs {
    pins: Pins,
    state: Mutex<FailedJobsState>,
}

#[derive(Debug, Default)]
struct FailedJobsState {
    is_listed: bool,
    /// The dead letters that were deleted during the listing, which may still include them.
    deleted_while_listing: Option<BTreeSet<CompactId>>,
    /// The unread dead letters, each with a serial number, because a job can fail again.
    unread: PackedMap<CompactId, u64>,
    last_number: u64,
    /// The number of dead letters that were deleted before they were read.
    missed: u64,
}

impl FailedJobsState {
    fn add(&mut self, job: CompactId) {
        self.last_number += 1;
        self.unread.insert(job, self.last_number);
    }
}

impl FailedJobs {
    pub(crate) fn new(pins: Pins) -> FailedJobs {
        FailedJobs { pins, state: Mutex::default() }
    }

    pub(crate) fn pins(&self) -> &Pins {
        &self.pins
    }

    fn state(&self) -> MutexGuard<'_, FailedJobsState> {
        lock(&self.state)
    }

    /// Notes a watch event for the dead letter of `job`.
    pub(crate) fn on_event(&self, job: &JobId, kind: EventKind) {
        let Some(job) = CompactId::of(job) else { return };
        let mut state = self.state();
        match kind {
            EventKind::Created => state.add(job),
            EventKind::Deleted => {
                state.missed += u64::from(state.unread.remove(job).is_some() || !state.is_listed);
                if let Some(deleted) = &mut state.deleted_while_listing {
                    deleted.insert(job);
                }
                self.pins.unpin_for_letter(job);
            }
            _ => {}
        }
    }

    /// Returns a number that grows whenever a dead letter is found to be deleted before it is read.
    /// Its job may be waiting again, with inputs that nothing has pinned yet.
    pub(crate) fn missed(&self) -> u64 {
        self.state().missed
    }

    /// Reads the dead letters that the master knows of now, and pins their inputs. Returns `false`
    /// without doing so if the queue has never had a workflow.
    pub(crate) async fn catch_up(&self, client: &Client, layout: &Layout) -> Result<bool, Error> {
        let is_pending = {
            let state = self.state();
            !state.is_listed || !state.unread.is_empty()
        };
        if !is_pending {
            return Ok(true);
        }
        if client.exists(&layout.keep_ids()).await?.is_none() {
            return Ok(false);
        }

        if !self.state().is_listed {
            self.list(client, layout).await?;
        }
        let unread: Vec<_> = self.state().unread.iter().copied().collect();
        for batch in unread.chunks(BATCH_LEN) {
            let paths = batch.iter().map(|(job, _)| layout.dead_letter(&job.expand()));
            let reads = join_all(paths.map(|path| bulk::get(client, &path))).await;

            let mut state = self.state();
            for (&(job, number), read) in batch.iter().zip(reads) {
                match read {
                    // The entry has changed during the read, so the reply may be outdated.
                    _ if state.unread.get(job) != Some(&number) => continue,
                    Ok(_) if is_planted(client, Failpoint::DropInputsOfFailed) => {}
                    Ok((data, stat)) => {
                        let inputs = DeadJob::decode(job.expand(), data, stat).needed_inputs();
                        self.pins.pin_for_letter(job, stat.czxid, inputs);
                    }
                    Err(error) if error.is(NoAuth) => {}
                    // The entry stays until its event, which also tells the master of the revival.
                    Err(error) if error.is(NoNode) => {
                        state.missed += 1;
                        continue;
                    }
                    Err(error) => return Err(error),
                }
                state.unread.remove(job);
            }
        }
        Ok(true)
    }

    /// Adds the dead letters that are older than the watch.
    async fn list(&self, client: &Client, layout: &Layout) -> Result<(), Error> {
        self.state().deleted_while_listing.get_or_insert_default();
        let mut listing = Listing::ascending(layout.dead(), FULL_PAGE);
        while let Some(jobs) = listing.next(client).await? {
            let mut state = self.state();
            for job in jobs {
                // If there is no such set, a concurrent call has completed the listing.
                let is_new = state
                    .deleted_while_listing
                    .as_ref()
                    .is_some_and(|deleted| !deleted.contains(&job));
                if is_new && !state.unread.contains(job) {
                    state.add(job);
                }
            }
        }
        // A dead letter that the listing lacks must count as missed, but the event of its deletion
        // may still be queued. The leader loop handles it during this round trip.
        client.exists(&layout.dead()).await?;
        let mut state = self.state();
        state.is_listed = true;
        state.deleted_while_listing = None;
        Ok(())
    }
}
