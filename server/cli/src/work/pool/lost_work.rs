//! Ends the threads and programs of a lost job before another worker can start that job.
//!
//! A handler's return normally cancels its kill. If the child reports that work is left, the kill
//! stays in force, and the job is settled only when the child has exited. The child can use the
//! time until then for its clean-up.
//!
//! A child that reports nothing keeps its whole clean-up, which can hold the data of earlier jobs.

use tokio::time::Instant;

use super::child::{ChildPhase, PoolChild, Slot, Verdict};
use super::{ChildId, Pool, PoolCommand};

/// The threads and programs that lost jobs may have left running in a child.
#[derive(Debug)]
pub(super) struct LostWork {
    /// The earliest time at which a handler of those jobs would have been killed.
    kill_at: Instant,
    /// The commands that settle the jobs, and so allow their retries.
    pub(super) settlements: Vec<PoolCommand>,
}

impl LostWork {
    /// Brings the kill forward to `at`, unless it is due earlier.
    pub(super) fn hasten(&mut self, at: Instant) {
        self.kill_at = self.kill_at.min(at);
    }
}

impl PoolChild {
    /// Returns `true` if the handler of a lost job, or work that it has left, may be running.
    pub(super) fn has_lost_job(&self) -> bool {
        self.lost_work.is_some() || self.slots.iter().any(Slot::is_lost)
    }

    /// Returns `true` if the child has lost work, and no handler for whose sake it must stay alive.
    pub(super) fn must_end_for_lost_work(&self) -> bool {
        let may_continue = |slot: &Slot| slot.is_sent() && !slot.is_lost();
        self.lost_work.is_some() && !self.slots.iter().any(may_continue)
    }
}

impl Pool {
    /// Handles a child's report that a job may have left work running. It has no effect unless the
    /// child has a lost job.
    pub(in crate::work) fn on_left_work(&mut self, id: ChildId) {
        let Some(child) = self.children.get_mut(&id) else { return };
        let losses = child.slots.iter().filter_map(Slot::stop).filter(|stop| stop.is_loss());
        let Some(kill_at) = losses.map(|stop| stop.kill_at).min() else { return };

        if let Some(work) = &mut child.lost_work {
            work.hasten(kill_at);
        } else {
            tracing::warn!("a lost job may have left work running; replacing its process");
            child.lost_work = Some(LostWork { kill_at, settlements: Vec::new() });
        }
    }

    /// Kills a child that has not exited when the work of its lost jobs must end, unless that
    /// would also end a handler that may continue.
    pub(super) fn expire_lost_work(&mut self, id: ChildId, now: Instant) {
        let Some(child) = self.children.get_mut(&id) else { return };
        let Some(LostWork { kill_at, .. }) = child.lost_work else { return };
        if matches!(child.phase, ChildPhase::Killed(_)) {
            return;
        }

        if now < kill_at {
            self.wake_at = self.wake_at.min(kill_at);
        } else if child.must_end_for_lost_work() {
            tracing::warn!("a process with a lost job has not exited in time; killing it");
            self.kill(id, Verdict::Innocent("the process was killed to stop a lost job".into()));
        } else if let Some(work) = child.lost_work.take() {
            // The handler that continues may be waiting for one of the lost jobs.
            self.commands.extend(work.settlements);
        }
    }
}
