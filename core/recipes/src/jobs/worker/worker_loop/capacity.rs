//! Keeps the capacity, the abilities and the lingering handlers in the registration up to date.

use std::sync::atomic::Ordering;

use pinfold_client::{Error, Watch};

use super::{Intake, WorkerLoop};
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::payload::encode;
use crate::base::registration::Registration;
use crate::base::retry::{retry_on_disconnect, retry_until_room};
use crate::jobs::layout::identity::is_generated;
use crate::jobs::record::{WorkerHead, worker_head};
use crate::jobs::worker::pause_marker;
use crate::jobs::worker::table::JobTable;

impl WorkerLoop {
    /// Publishes the worker's capacity whenever it changes, and returns the jobs that exceed it.
    ///
    /// This method returns once the worker is draining and holds no jobs. If the master assigns
    /// another job at that moment, `shut_down` puts the job back in the queue.
    pub(super) async fn publish_demand(&self, registration: &Registration) {
        let mut demand = self.demand.subscribe();
        let mut usable = self.held_jobs.usable.subscribe();
        loop {
            let current = *demand.borrow_and_update();
            if !current.accepts_jobs() {
                self.held_jobs.update(JobTable::stop_prefetching);
            }
            let usable_now = *usable.borrow_and_update();
            let capacity = if current.accepts_jobs() { usable_now } else { 0 };
            let publish = || self.publish_capacity(registration, capacity);
            let publish = || retry_on_disconnect(&self.client, publish);
            let published = retry_until_room("publish the worker's capacity", publish).await;
            let Ok((mut marker, mut record)) = published else {
                // Another branch of `run` reports the loss of the session or the registration.
                return std::future::pending().await;
            };
            self.published.send_replace(current);
            // Publishing the capacity first keeps the master from assigning these jobs here again.
            self.settlements.give_back(self.held_jobs.update(JobTable::take_surplus));
            let is_leaving = current.intake == Intake::Leaving;
            tokio::select! {
                biased;
                () = self.held_jobs.wait_until(JobTable::is_empty), if is_leaving => return,
                Ok(()) = demand.changed() => {}
                Ok(()) = usable.changed() => {}
                _ = marker.next() => {}
                _ = record.next() => {}
            }
        }
    }

    /// Publishes `capacity`, or 0 if the worker has a pause marker. Returns watches on the marker
    /// and on the registration, whose capacity a master resets when it withdraws an offer.
    async fn publish_capacity(
        &self,
        registration: &Registration,
        capacity: u32,
    ) -> Result<(Watch, Watch), Error> {
        let marker_path = self.layout.paused_worker(&self.options.id);
        let marker = self.client.exists_watch(&marker_path);
        let record = self.client.get_watch(registration.path());
        let (paused, marker) = marker.await?;
        let (data, _, record) = record.await?;
        let owns_marker = paused.is_some() && is_generated(&self.options.id);
        self.owns_pause_marker.store(owns_marker, Ordering::Relaxed);
        if owns_marker {
            pause_marker::adopt(&self.client, &self.layout, &self.options.id).await?;
        }
        let capacity = if paused.is_some() { 0 } else { capacity };
        let revision = self.held_jobs.read(|table| table.left_work().revision());
        if worker_head(&data) != Some(self.head(capacity)) {
            self.write_capacity(registration, capacity).await?;
        }
        if !self.held_jobs.read(|table| table.left_work().is_published(revision)) {
            self.held_jobs.update(|table| table.left_work_mut().on_published(revision));
        }
        Ok((marker, record))
    }

    /// Writes the capacity to the worker's registration. Returns the new version, or `None` if the
    /// registration has been lost.
    pub(super) async fn write_capacity(
        &self,
        registration: &Registration,
        capacity: u32,
    ) -> Result<Option<i32>, Error> {
        registration.write(encode(&self.head(capacity), b"")).await
    }

    pub(super) fn head(&self, capacity: u32) -> WorkerHead {
        let mut head = self.options.head(capacity);
        self.held_jobs.read(|table| head.abilities.extend(table.provisions().listed().cloned()));
        WorkerHead {
            prefetch: self.held_jobs.read(JobTable::prefetch_depth),
            lingering_keys: self.held_jobs.lingering_keys(),
            lingering_jobs: if is_planted(&self.client, Failpoint::HideCancelledHandlers) {
                Vec::new()
            } else {
                self.held_jobs.lingering_jobs()
            },
            handles_marks: self.held_jobs.outlasts_outages.load(Ordering::Relaxed),
            isolates: self.held_jobs.isolates.load(Ordering::Relaxed),
            exclusive_slots: self.held_jobs.exclusive.borrow().clone(),
            definitions: self.definitions.published.clone(),
            ..head
        }
    }
}
