//! Carries a worker's jobs through an outage. See `HostHandle::outlast_outages`.
//!
//! A worker that hears nothing cannot tell whether the servers are down or have expired its
//! session. It therefore stops every handler that another attempt could overlap, but keeps the
//! assignments. If the session has survived, the worker returns those jobs without using an
//! attempt. Otherwise, a master has reclaimed them.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::WorkerLoop;
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::guard::{is_alive, wait_for_session_lapse};
use crate::base::session::has_ended;
use crate::jobs::record::JobHead;
use crate::jobs::settle::interruption::interruption_settlement;
use crate::jobs::settle::settlement::Settlement;
use crate::jobs::worker::table::{JobTable, StoppedJob};

/// How often a worker checks whether an outage has ended. A late response changes no session state,
/// so there is no event to wait for.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the settlement of a job whose handler an outage stops, or `None` if it continues.
fn outage_settlement(head: &JobHead) -> Option<Settlement> {
    let why = "max_running, skip_overlap or its key forbids running through an outage";
    (!head.may_run_through_outage()).then(|| interruption_settlement(head, why))
}

impl WorkerLoop {
    /// Waits until the worker must give up its registration, and returns the reason.
    pub(super) async fn wait_for_session_loss(&self) -> String {
        loop {
            let reason = wait_for_session_lapse(&self.client).await;
            let outlasts = self.held_jobs.outlasts_outages.load(Ordering::Relaxed);
            if !outlasts || has_ended(self.client.state()) {
                return reason;
            }
            if self.is_leaving() {
                self.held_jobs.require_confirmation();
            }
            let handlers = self.held_jobs.interrupt(&self.events, &reason, outage_settlement);
            tracing::warn!(
                worker = self.options.id,
                handlers,
                "{reason}; stopping the handlers that another attempt could overlap"
            );
            while !is_alive(&self.client) && !has_ended(self.client.state()) {
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Settles each interrupted job in the background, as soon as its handler has returned.
    pub(super) async fn settle_interrupted(&self) -> Infallible {
        loop {
            // Following every change of the table would slow down each job.
            while !self.held_jobs.read(JobTable::has_interrupted) {
                self.held_jobs.interrupted.notified().await;
            }
            let stopped = self.held_jobs.wait_for(|table| {
                let stopped = table.take_interrupted();
                if stopped.is_some() || !table.has_interrupted() { Some(stopped) } else { None }
            });
            let Some(StoppedJob { held_job, client, mut settlement }) = stopped.await else {
                continue;
            };
            if is_planted(&client, Failpoint::RestartOnlyAttempt) {
                settlement = Settlement::Returned;
            }
            let held_jobs = Arc::clone(&self.held_jobs);
            tokio::spawn(async move {
                // No master withdraws a started job from a live worker, so we must not give up.
                let settled = held_job.settle_persistently(&client, &settlement, pending());
                if let Err(error) = settled.await {
                    tracing::debug!(%error, task = %held_job.job, "cannot return a stopped job");
                }
                held_jobs.update(|table| table.finish_settlement(&held_job, false));
            });
        }
    }
}
