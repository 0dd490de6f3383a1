//! Asks for tasks, records their starts and places them in children.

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
    /// Returns the number of tasks that the worker should hold.
    pub(in crate::work) fn capacity(&self) -> u32 {
        if self.is_ending() {
            return 0;
        }
        let concurrency = self.settings.concurrency;
        // If the next task may need a whole child, an idle child must not ask for more than one.
        let is_all_async =
            || self.catalog.iter().all(|catalog| catalog.tasks.values().all(|is_async| *is_async));
        let idle_slots = if concurrency > 1 && is_all_async() { concurrency } else { 1 };
        let capacity = |child: &PoolChild| {
            let room = match () {
                () if child.is_available() => idle_slots,
                () if child.is_shared() => concurrency - child.slots.len(),
                () => 0,
            };
            child.slots.len() + room
        };
        let slots: usize = self.children.values().map(capacity).sum();
        u32::try_from(slots + self.pace.early_starts()).unwrap_or(u32::MAX)
    }

    pub(in crate::work) fn on_offer(
        &mut self,
        task: Assignment,
        terms: AttemptTerms,
        now: Instant,
    ) {
        let is_async = self.catalog.as_ref().and_then(|catalog| catalog.tasks.get(&task.name));
        // A last attempt runs alone, so that a neighbour can neither make the task a dead letter
        // nor make it start again despite `max_attempts=1`.
        let is_exclusive = self.settings.concurrency == 1
            || is_async != Some(&true)
            || terms.is_last
            || terms.is_suspect;
        let run = Run { id: self.next_id(), task: Rc::new(task) };
        let AttemptTerms { time_limit, has_running_limit, .. } = terms;
        let stage = SlotStage::Starting;
        let slot = Slot { run, time_limit, is_exclusive, has_running_limit, stage };
        let start = if terms.may_start_early { EarlyStart::Allowed } else { EarlyStart::Forbidden };
        self.offers.push_back(Offer { slot, since: now, start });
    }

    /// Gives the waiting offers to the least loaded children that have room.
    pub(super) fn place_offers(&mut self, now: Instant) {
        let (concurrency, mut index) = (self.settings.concurrency, 0);
        while let Some(Offer { slot, .. }) = self.offers.get(index) {
            let can_share =
                |child: &PoolChild| child.is_shared() && child.slots.len() < concurrency;
            let has_room = |child: &PoolChild| {
                child.is_available() || (!slot.is_exclusive && can_share(child))
            };
            let candidates = self.children.iter().filter(|(_, child)| has_room(child));
            if let Some((&id, _)) = candidates.min_by_key(|(_, child)| child.slots.len()) {
                self.place(index, id, now);
                continue;
            }
            if slot.is_exclusive {
                self.drain_a_child();
            }
            if !self.children.values().any(can_share) {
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

    /// Makes sure that a child becomes idle, so that async tasks cannot starve the other tasks.
    fn drain_a_child(&mut self) {
        if self.children.values().all(|child| !child.is_draining) {
            let shared = self.children.values_mut().filter(|child| child.is_shared());
            if let Some(child) = shared.min_by_key(|child| child.slots.len()) {
                child.is_draining = true;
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
        if !may_run || !matches!(child.phase, ChildPhase::Ready) {
            self.commands.extend(child.take_slot(run).map(|it| PoolCommand::Release(it.run.task)));
        } else if let Some(slot) = child.slots.iter_mut().find(|slot| slot.run.id == run) {
            slot.stage = SlotStage::Running { since: now };
            self.wake_at = slot.deadline().map_or(self.wake_at, |at| at.min(self.wake_at));
            self.commands.push(PoolCommand::Start(id, slot.run.clone()));
        }
    }
}
