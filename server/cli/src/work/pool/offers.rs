//! Records the starts of tasks and places them in children.

use std::rc::Rc;
use std::time::Duration;

use pinfold_recipes::{Assignment, AttemptTerms};
use tokio::time::Instant;

use super::child::{ChildPhase, PoolChild, Slot, SlotStage};
use super::pace::PERIOD;
use super::{ChildId, Pool, PoolCommand, Run};

/// How long an offer waits for a child before it returns to the queue, for other workers. With
/// an early start, it waits for only one [`PERIOD`].
pub(super) const OFFER_PATIENCE: Duration = Duration::from_millis(250);

/// A task that the master has offered, and that no child has taken yet.
#[derive(Debug)]
pub(super) struct Offer {
    pub(super) slot: Slot,
    since: Instant,
    start: EarlyStart,
}

/// The state of an offer's start before a child has room for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EarlyStart {
    Forbidden,
    Allowed,
    Requested,
    Durable,
}

impl Offer {
    fn has_early_start(&self) -> bool {
        matches!(self.start, EarlyStart::Requested | EarlyStart::Durable)
    }

    /// Returns the command that returns the task to the queue.
    fn refuse(self) -> PoolCommand {
        match self.has_early_start() {
            true => PoolCommand::Release(self.slot.run.task),
            false => PoolCommand::FreeSlot(self.slot.run.task),
        }
    }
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
        let start = if terms.may_start_early { EarlyStart::Allowed } else { EarlyStart::Forbidden };
        self.offers.push_back(Offer { slot, since: now, start });
    }

    /// Gives the waiting offers to the least loaded children that have room.
    pub(super) fn place_offers(&mut self, now: Instant) {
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
                self.place(index, id, now);
                continue;
            }
            if !self.children.values().any(|child| child.is_available() || can_share(child)) {
                return;
            }
            index += 1;
        }
    }

    /// Moves the offer at `index` into a child.
    fn place(&mut self, index: usize, id: ChildId, now: Instant) {
        let Some(child) = self.children.get_mut(&id) else { return };
        let Some(Offer { slot, start, .. }) = self.offers.remove(index) else { return };
        let run = slot.run.clone();
        child.slots.push(slot);
        child.tasks += 1;
        child.is_retiring = self.settings.max_tasks.is_some_and(|max| child.tasks >= max);
        match start {
            EarlyStart::Forbidden | EarlyStart::Allowed => {
                self.commands.push(PoolCommand::RecordStart(run));
            }
            EarlyStart::Requested => {}
            EarlyStart::Durable => self.on_start_recorded(run.id, true, now),
        }
    }

    /// Records the starts of the offers that children are about to take.
    pub(super) fn start_early(&mut self) {
        for offer in self.offers.iter_mut().take(self.pace.early_starts()) {
            if offer.start == EarlyStart::Allowed {
                offer.start = EarlyStart::Requested;
                self.commands.push(PoolCommand::RecordStart(offer.slot.run.clone()));
            }
        }
    }

    /// Returns the offers to the queue if they wait too long, or if tasks are no longer short.
    pub(super) fn expire_offers(&mut self, now: Instant) {
        let has_slowed = self.pace.tick(now);
        let is_overdue = |offer: &Offer| {
            offer.since + if offer.has_early_start() { PERIOD } else { OFFER_PATIENCE } <= now
        };
        if has_slowed || self.offers.iter().any(is_overdue) {
            self.pace.reset(now);
            self.refuse_offers();
        }
    }

    pub(super) fn refuse_offers(&mut self) {
        self.commands.extend(self.offers.drain(..).map(Offer::refuse));
    }

    /// Handles the outcome of recording a start.
    pub(in crate::work) fn on_start_recorded(&mut self, run: u64, may_run: bool, now: Instant) {
        if let Some(index) = self.offers.iter().position(|offer| offer.slot.run.id == run) {
            match may_run {
                true => self.offers[index].start = EarlyStart::Durable,
                false => self.commands.extend(self.offers.remove(index).map(Offer::refuse)),
            }
            return;
        }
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
