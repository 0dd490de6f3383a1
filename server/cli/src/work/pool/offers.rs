//! Records the starts of tasks and places them in children.

use std::rc::Rc;
use std::time::Duration;

use pinfold_recipes::{Assignment, AttemptTerms};
use tokio::time::Instant;

use super::child::{ChildPhase, PoolChild, Slot, SlotStage};
use super::{ChildId, Pool, PoolCommand, Run};

/// How long an offer waits for a child before it returns to the queue, for other workers.
pub(super) const OFFER_PATIENCE: Duration = Duration::from_millis(250);

/// A task that the master has offered, and that no child has taken yet.
#[derive(Debug)]
pub(super) struct Offer {
    pub(super) slot: Slot,
    since: Instant,
}

impl Pool {
    pub(in crate::work) fn on_offer(
        &mut self,
        task: Assignment,
        terms: AttemptTerms,
        now: Instant,
    ) {
        let is_async = self.catalog.as_ref().and_then(|catalog| catalog.tasks.get(&task.name));
        let is_async = is_async == Some(&true);
        let is_exclusive = self.settings.concurrency == 1 || !is_async || terms.needs_own_process;
        let run = Run { id: self.next_id(), task: Rc::new(task) };
        let (stage, since, reported_at, stopping) = (SlotStage::Starting, now, now, None);
        let slot = Slot { run, terms, is_async, is_exclusive, stage, since, reported_at, stopping };
        self.offers.push_back(Offer { slot, since: now });
    }

    /// Gives the waiting offers to the least loaded children that have room.
    pub(super) fn place_offers(&mut self) {
        let (concurrency, mut index) = (self.settings.concurrency, 0);
        while let Some(Offer { slot, .. }) = self.offers.get(index) {
            let can_share =
                |child: &PoolChild| child.is_shared() && child.slots.len() < concurrency;
            let may_take_idle = match slot.is_exclusive {
                true => concurrency == 1 || self.may_isolate_another(),
                false => self.may_share_another(),
            };
            let has_room = |child: &PoolChild| {
                (may_take_idle && child.is_available()) || (!slot.is_exclusive && can_share(child))
            };
            let candidates = self.children.iter().filter(|(_, child)| has_room(child));
            if let Some((&id, _)) = candidates.min_by_key(|(_, child)| child.slots.len()) {
                self.place(index, id);
                continue;
            }
            if !self.children.values().any(|child| child.is_available() || can_share(child)) {
                return;
            }
            index += 1;
        }
    }

    /// Moves the offer at `index` into a child.
    fn place(&mut self, index: usize, id: ChildId) {
        let Some(child) = self.children.get_mut(&id) else { return };
        let Some(Offer { slot, .. }) = self.offers.remove(index) else { return };
        let run = slot.run.clone();
        child.slots.push(slot);
        child.tasks += 1;
        child.is_retiring = self.settings.max_tasks.is_some_and(|max| child.tasks >= max);
        self.commands.push(PoolCommand::RecordStart(run));
    }

    /// Returns the offers to the queue if one of them has waited too long.
    pub(super) fn expire_offers(&mut self, now: Instant) {
        if self.offers.front().is_some_and(|offer| offer.since + OFFER_PATIENCE <= now) {
            self.short_streak = 0;
            self.refuse_offers();
        }
    }

    pub(super) fn refuse_offers(&mut self) {
        self.commands
            .extend(self.offers.drain(..).map(|it| PoolCommand::FreeSlot(it.slot.run.task)));
    }

    /// Handles the outcome of recording a start.
    pub(in crate::work) fn on_start_recorded(&mut self, run: u64, may_run: bool, now: Instant) {
        let has_run = |child: &PoolChild| child.slots.iter().any(|slot| slot.run.id == run);
        let Some((&id, child)) = self.children.iter_mut().find(|(_, it)| has_run(it)) else {
            return;
        };
        if !child.owes_confirmation() {
            child.responded_at = now;
        }
        if !may_run || !matches!(child.phase, ChildPhase::Ready) || child.fault.is_some() {
            self.commands.extend(child.take_slot(run).map(|it| PoolCommand::Release(it.run.task)));
        } else if let Some(slot) = child.slots.iter_mut().find(|slot| slot.run.id == run) {
            slot.send(now);
            if !child.confirms_starts {
                slot.confirm(now);
            }
            self.wake_at = slot.deadline().map_or(self.wake_at, |(at, _)| at.min(self.wake_at));
            self.commands.push(PoolCommand::Start(id, slot.run.clone()));
        }
    }
}
