//! Decides how each run ends.

use std::rc::Rc;
use std::time::Duration;

use pinfold_recipes::{Assignment, Cause, TaskId};
use tokio::time::Instant;

use super::child::{Slot, SlotStage, Verdict};
use super::{ChildId, Ending, Pool, PoolCommand, Run, after};

/// How long an overdue handler that shares its child has to return before the child is killed.
pub(super) const OVERDUE_GRACE: Duration = Duration::from_secs(1);

impl Pool {
    /// Returns the task of a run, unless its attempt has ended.
    pub(in crate::work) fn running(&self, id: ChildId, run: u64) -> Option<Rc<Assignment>> {
        let slot = self.children.get(&id)?.slots.iter().find(|slot| slot.run.id == run)?;
        matches!(slot.stage, SlotStage::Running { .. }).then(|| Rc::clone(&slot.run.task))
    }

    /// Handles the return of a handler. `resident` is the child's memory afterwards, in bytes.
    pub(in crate::work) fn on_answer(
        &mut self,
        id: ChildId,
        run: u64,
        ending: Ending,
        resident: Option<u64>,
        now: Instant,
    ) {
        let Some(child) = self.children.get_mut(&id) else { return };
        let Some(slot) = child.take_slot(run) else { return };
        child.is_retiring |=
            resident.zip(self.settings.max_memory).is_some_and(|(it, max)| it > max);
        match slot.stage {
            SlotStage::Running { since } => {
                if matches!(ending, Ending::Done(_)) {
                    self.pace.record_completed();
                }
                self.commands.push(PoolCommand::Finish(slot.run.task, ending, now - since));
            }
            SlotStage::Starting => self.commands.push(PoolCommand::Release(slot.run.task)),
            SlotStage::Abandoned { deferred, .. } => {
                self.commands.push(end_abandoned(slot.run.task, deferred));
            }
        }
    }

    /// Handles a task that was cancelled, missed a deadline or was lost with the session. Returns
    /// `false` if the task is not in any child.
    pub(in crate::work) fn on_revoked(
        &mut self,
        task: &TaskId,
        token: i64,
        cause: Cause,
        reason: String,
        now: Instant,
    ) -> bool {
        let is_revoked = |slot: &&Slot| slot.run.task.token == token && slot.run.task.task == *task;
        self.offers.retain(|offer| !is_revoked(&&offer.slot));
        let mut children = self.children.iter();
        let found = children
            .find_map(|(id, child)| Some((*id, child.slots.iter().find(is_revoked)?.run.id)));
        if let Some((id, run)) = found {
            self.abandon(id, run, Ending::Revoked(cause, reason.clone()), reason, now);
            self.expire_runs(id, now);
        }
        found.is_some()
    }

    /// Ends an attempt whose handler is still running, and asks the handler to stop.
    fn abandon(&mut self, id: ChildId, run: u64, ending: Ending, reason: String, now: Instant) {
        let Some(child) = self.children.get_mut(&id) else { return };
        let is_alone = child.slots.iter().all(|slot| slot.run.id == run || !slot.has_started());
        let Some(slot) = child.slots.iter_mut().find(|slot| slot.run.id == run) else { return };
        let since = match slot.stage {
            SlotStage::Running { since } => since,
            SlotStage::Starting => {
                let slot = child.take_slot(run);
                return self.commands.extend(slot.map(|it| PoolCommand::FreeSlot(it.run.task)));
            }
            SlotStage::Abandoned { .. } => return,
        };
        let is_overdue =
            matches!(ending, Ending::TimedOut(_) | Ending::Revoked(Cause::Deadline, _));
        let overdue_grace = if is_alone { Duration::ZERO } else { OVERDUE_GRACE };
        let kill_at = match is_overdue {
            true => now + overdue_grace,
            false => {
                let kill_at = after(now, self.settings.cancel_grace);
                slot.deadline().map_or(kill_at, |deadline| kill_at.min(deadline + overdue_grace))
            }
        };
        self.commands.push(PoolCommand::Cancel(id, run, reason));
        // Recording a timeout would let the key's next task start while this handler still runs.
        let deferred = if slot.has_running_limit && matches!(ending, Ending::TimedOut(_)) {
            Some((ending, now - since))
        } else {
            self.commands.push(PoolCommand::Finish(Rc::clone(&slot.run.task), ending, now - since));
            None
        };
        slot.stage = SlotStage::Abandoned { kill_at, is_overdue, deferred };
    }

    /// Fails the overdue tasks of a child, and kills it if an abandoned handler has not returned.
    pub(super) fn expire_runs(&mut self, id: ChildId, now: Instant) {
        let Some(child) = self.children.get(&id).filter(|child| child.is_member()) else { return };
        let overdue = child.slots.iter().filter(|slot| slot.deadline().is_some_and(|at| at <= now));
        let overdue: Vec<_> = overdue.filter_map(|it| Some((it.run.id, it.time_limit?))).collect();
        for (run, limit) in overdue {
            let reason = format!("not done within the time limit of {} ms", limit.as_millis());
            self.abandon(id, run, Ending::TimedOut(reason.clone()), reason, now);
        }
        let mut verdict = None;
        for slot in self.children.get(&id).iter().flat_map(|child| &child.slots) {
            self.wake_at = slot.deadline().map_or(self.wake_at, |at| at.min(self.wake_at));
            if let SlotStage::Abandoned { kill_at, is_overdue, .. } = slot.stage
                && kill_at <= now
            {
                let reason = format!("the process was killed to stop {}", slot.run.task.task);
                verdict = Some(match is_overdue {
                    true => Verdict::Suspect(reason),
                    false => Verdict::Innocent(reason),
                });
            }
        }
        if let Some(verdict) = verdict {
            self.kill(id, verdict);
        }
    }

    /// Settles the tasks of a child that has exited.
    pub(super) fn end_runs(&mut self, slots: Vec<Slot>, verdict: &Verdict, now: Instant) {
        let started = slots.iter().filter(|slot| slot.has_started()).count();
        for Slot { run: Run { task, .. }, stage, .. } in slots {
            let since = match stage {
                SlotStage::Running { since } => since,
                SlotStage::Starting => {
                    self.commands.push(PoolCommand::Release(task));
                    continue;
                }
                SlotStage::Abandoned { deferred, .. } => {
                    self.commands.push(end_abandoned(task, deferred));
                    continue;
                }
            };
            if !matches!(verdict, Verdict::Innocent(_)) {
                self.commands.push(PoolCommand::Suspect(Rc::clone(&task)));
            }
            let ending = match verdict.clone() {
                Verdict::Guilty(reason) if started == 1 => {
                    Ending::Failed { reason, trace: String::new(), is_retryable: true, delay: None }
                }
                Verdict::Guilty(reason) | Verdict::Suspect(reason) => {
                    Ending::Interrupted(format!("{reason}; the task runs alone next"))
                }
                Verdict::Innocent(reason) => Ending::Interrupted(reason),
            };
            self.commands.push(PoolCommand::Finish(task, ending, now - since));
        }
    }
}

/// Returns the command for an abandoned run whose handler has stopped. Both commands free its slot.
fn end_abandoned(task: Rc<Assignment>, deferred: Option<(Ending, Duration)>) -> PoolCommand {
    match deferred {
        Some((ending, duration)) => PoolCommand::Finish(task, ending, duration),
        None => PoolCommand::FreeSlot(task),
    }
}
