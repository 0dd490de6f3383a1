//! Pins the inputs of the failed tasks, so that a retry finds them.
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
use crate::tasks::layout::Layout;
use crate::tasks::layout::listing::{FULL_PAGE, Listing};
use crate::tasks::master::pins::Pins;
use crate::tasks::operations::dead_letter::DeadTask;
use crate::tasks::record::TaskId;
use crate::tasks::record::compact::CompactId;

/// The number of dead letters that are held in memory at once.
const BATCH_LEN: usize = 32;

/// The leading master's view of the dead letters during one connection.
#[derive(Debug)]
pub(crate) struct FailedTasks {
    pins: Pins,
    state: Mutex<FailedTasksState>,
}

#[derive(Debug, Default)]
struct FailedTasksState {
    is_listed: bool,
    /// The dead letters that were deleted during the listing, which may still include them.
    deleted_while_listing: Option<BTreeSet<CompactId>>,
    /// The unread dead letters, each with a serial number, because a task can fail again.
    unread: PackedMap<CompactId, u64>,
    last_number: u64,
    /// The number of dead letters that were deleted before they were read.
    missed: u64,
}

impl FailedTasksState {
    fn add(&mut self, task: CompactId) {
        self.last_number += 1;
        self.unread.insert(task, self.last_number);
    }
}

impl FailedTasks {
    pub(crate) fn new(pins: Pins) -> FailedTasks {
        FailedTasks { pins, state: Mutex::default() }
    }

    pub(crate) fn pins(&self) -> &Pins {
        &self.pins
    }

    fn state(&self) -> MutexGuard<'_, FailedTasksState> {
        lock(&self.state)
    }

    /// Notes a watch event for the dead letter of `task`.
    pub(crate) fn on_event(&self, task: &TaskId, kind: EventKind) {
        let Some(task) = CompactId::of(task) else { return };
        let mut state = self.state();
        match kind {
            EventKind::Created => state.add(task),
            EventKind::Deleted => {
                state.missed += u64::from(state.unread.remove(task).is_some() || !state.is_listed);
                if let Some(deleted) = &mut state.deleted_while_listing {
                    deleted.insert(task);
                }
                self.pins.unpin_for_letter(task);
            }
            _ => {}
        }
    }

    /// Returns a number that grows whenever a dead letter is found to be deleted before it is read.
    /// Its task may be waiting again, with inputs that nothing has pinned yet.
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
            let paths = batch.iter().map(|(task, _)| layout.dead_letter(&task.expand()));
            let reads = join_all(paths.map(|path| bulk::get(client, &path))).await;

            let mut state = self.state();
            for (&(task, number), read) in batch.iter().zip(reads) {
                match read {
                    // The entry has changed during the read, so the reply may be outdated.
                    _ if state.unread.get(task) != Some(&number) => continue,
                    Ok(_) if is_planted(client, Failpoint::DropInputsOfFailed) => {}
                    Ok((data, stat)) => {
                        let inputs = DeadTask::decode(task.expand(), data, stat).needed_inputs();
                        self.pins.pin_for_letter(task, stat.czxid, inputs);
                    }
                    Err(error) if error.is(NoAuth) => {}
                    // The entry stays until its event, which also tells the master of the revival.
                    Err(error) if error.is(NoNode) => {
                        state.missed += 1;
                        continue;
                    }
                    Err(error) => return Err(error),
                }
                state.unread.remove(task);
            }
        }
        Ok(true)
    }

    /// Adds the dead letters that are older than the watch.
    async fn list(&self, client: &Client, layout: &Layout) -> Result<(), Error> {
        self.state().deleted_while_listing.get_or_insert_default();
        let mut listing = Listing::ascending(layout.dead(), FULL_PAGE);
        while let Some(tasks) = listing.next(client).await? {
            let mut state = self.state();
            for task in tasks {
                // If there is no such set, a concurrent call has completed the listing.
                let is_new = state
                    .deleted_while_listing
                    .as_ref()
                    .is_some_and(|deleted| !deleted.contains(&task));
                if is_new && !state.unread.contains(task) {
                    state.add(task);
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
