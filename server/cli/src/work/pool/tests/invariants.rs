//! The invariants that every test checks after each plan, and random histories that exercise them.

use std::collections::BTreeSet;
use std::time::Duration;

use fastrand::Rng;
use pinfold_recipes::Cause;
use pinfold_recipes::internal::HandlerOutcome;

use super::{Scene, job_id, settings, terms};
use crate::work::pool::child::{ChildPhase, PoolChild, Slot, SlotStage};
use crate::work::pool::offers::QUEUE_LENGTH;
use crate::work::pool::{ChildId, Pool, PoolEnd, PoolSettings};

impl Pool {
    fn all_slots(&self) -> impl Iterator<Item = &Slot> {
        let placed = self.children.values().flat_map(|child| &child.slots);
        placed.chain(self.offers.iter().map(|offer| &offer.slot))
    }

    pub(super) fn check_invariants(&self) {
        let taken_back = self.children.values().flat_map(|child| &child.taken_back);
        let runs = self.all_slots().map(|slot| &slot.run.id).chain(taken_back);
        let mut ids = BTreeSet::new();
        for id in runs.chain(self.children.keys()) {
            assert!(*id <= self.last_id && ids.insert(id), "the number {id} is not unique");
        }

        assert!(self.offers.iter().all(|offer| !offer.slot.is_sent()), "an offer has been sent");
        if self.is_ending() {
            assert!(self.offers.is_empty(), "an ending pool keeps an offer");
            assert!(self.children.values().all(|child| child.is_retiring), "a child stays");
        }
        for child in self.children.values() {
            self.check_child(child);
        }
    }

    fn check_child(&self, child: &PoolChild) {
        let slots = &child.slots;
        let max_handlers = child.max_handlers(self.settings.concurrency);
        assert!(slots.len() <= max_handlers + QUEUE_LENGTH, "a child has too many jobs");
        assert!(slots.len() + child.taken_back.len() <= child.jobs as usize, "a job is uncounted");
        assert!(self.settings.max_jobs.is_none_or(|max| child.jobs <= max), "a child is overused");
        if matches!(child.phase, ChildPhase::Loading { .. } | ChildPhase::Closing { .. }) {
            assert!(child.is_idle(), "a child has jobs while it is {:?}", child.phase);
        }

        for (position, slot) in slots.iter().enumerate() {
            let job = &slot.run.job.task;
            assert_eq!(slot.is_exclusive, slots[0].is_exclusive, "the kind of {job}");
            assert!(slot.is_sent() || slot.stopping.is_none(), "{job} is stopped but not sent");
            if slot.take_back_at.is_some() {
                let is_waiting = matches!(slot.stage, SlotStage::Sent | SlotStage::Receiving(_));
                assert!(is_waiting, "{job} can be taken back while it is {:?}", slot.stage);
            } else {
                assert!(position < max_handlers, "{job} is queued without a deadline");
            }
            if let (ChildPhase::Ready, Some((deadline, _))) = (&child.phase, slot.deadline()) {
                assert!(self.wake_at <= deadline, "the pool sleeps past the time limit of {job}");
            }
        }
    }
}

fn job_number(slot: &Slot) -> u32 {
    slot.run.job.task.as_str().trim_start_matches("t-").parse().unwrap()
}

impl Scene {
    fn offer_random_job(&mut self, job: u32, random: &mut Rng) -> Vec<String> {
        let terms = terms(|terms| {
            terms.runs_at_once = random.bool();
            terms.needs_own_process = !terms.runs_at_once && random.u8(..4) == 0;
            if random.bool() {
                terms.time_limit = Some(Duration::from_millis(random.u64(1..2_000)));
            }
        });
        self.offer(job, if random.bool() { "async" } else { "sync" }, terms)
    }

    /// Lets a child, or one of its jobs, take the next step that the protocol allows.
    fn advance_child(&mut self, id: ChildId, random: &mut Rng) -> Vec<String> {
        let child = &self.pool.children[&id];
        match child.phase {
            ChildPhase::Loading { .. } => return self.ready(id),
            ChildPhase::Closing { .. } | ChildPhase::Killed(_) => return self.crash(id),
            ChildPhase::Ready => {}
        }
        if let Some(&run) = child.taken_back.first() {
            self.pool.on_answer(id, run, HandlerOutcome::GivenBack, None, self.now);
            return self.plan();
        }

        let unqueued = child.slots.iter().take(child.max_handlers(self.pool.settings.concurrency));
        let Some(slot) = random.choice(unqueued) else { return Vec::new() };
        let job = job_number(slot);
        match slot.stage {
            SlotStage::Starting => self.confirm(job),
            SlotStage::Running => self.answer(job),
            SlotStage::Sent | SlotStage::Receiving(_) => {
                self.call(job);
                self.plan()
            }
        }
    }
}

/// Checks after each random event that the pool holds exactly the jobs that it has not settled.
fn run_history(seed: u64) {
    let random = &mut Rng::with_seed(seed);
    let max_jobs = [None, Some(5)][random.usize(..2)];
    let mut scene =
        Scene::new(PoolSettings { max_jobs, ..settings(random.usize(1..4), random.usize(1..4)) });
    let mut open = BTreeSet::new();

    for step in 0..300 {
        if step == 250 {
            scene.pool.stop(PoolEnd::Stopped, scene.now);
        }
        let child = random.choice(scene.pool.children.keys().copied());
        let commands = match (random.u8(..100), child) {
            (0..20, _) => {
                open.insert(job_id(step).to_string());
                scene.offer_random_job(step, random)
            }
            (20..75, Some(id)) => scene.advance_child(id, random),
            (75..77, Some(id)) => scene.crash(id),
            (77..85, Some(id)) => {
                scene.pool.on_caught_up(id, scene.now);
                scene.plan()
            }
            (85..90, Some(id)) => {
                let Some(slot) = random.choice(&scene.pool.children[&id].slots) else { continue };
                let cause = if random.bool() { Cause::Cancelled } else { Cause::Vanished };
                scene.revoke(job_number(slot), cause)
            }
            _ => scene.wait(Duration::from_millis(1 << random.u8(..13))),
        };

        for command in &commands {
            let words: Vec<_> = command.split(' ').collect();
            if let [
                "FreeSlot" | "Release" | "Done" | "Failed" | "TimedOut" | "Interrupted" | "Revoked",
                job,
                ..,
            ] = words[..]
            {
                assert!(open.remove(job), "seed {seed}: {job} is settled twice");
            }
        }
        let held: BTreeSet<_> =
            scene.pool.all_slots().map(|slot| slot.run.job.task.to_string()).collect();
        assert_eq!(held, open, "seed {seed}, after {commands:?}");
    }
}

#[test]
fn random_events_settle_each_job_once() {
    (0..100).for_each(run_history);
}
