//! Decides how many children the pool has, and how many tasks it asks for.
//!
//! With `--concurrency`, async tasks can occupy every child while they wait for a task that needs a
//! child to itself. The pool then starts extra children, at most `--processes` of them. They add no
//! capacity for shared tasks, which could otherwise occupy the extra children too.

use std::time::Duration;

use tokio::time::Instant;

use super::child::PoolChild;
use super::{Pool, PoolCommand, PoolPhase, after};

/// How long an extra child stays without a task.
pub(super) const EXTRA_IDLE_TIME: Duration = Duration::from_secs(30);
/// The maximum number of children that load at once. Hundreds would exceed `--import-timeout`
/// together, and each needs more descriptors while it starts.
pub(super) const MAX_LOADING: usize = 32;

impl Pool {
    fn count(&self, is_counted: impl Fn(&PoolChild) -> bool) -> usize {
        self.children.values().filter(|child| is_counted(child)).count()
    }

    /// Returns `true` if a child runs an async task alone that could otherwise share it.
    fn isolates(&self, child: &PoolChild) -> bool {
        let slot = child.slots.first().filter(|_| self.settings.concurrency > 1);
        slot.is_some_and(|slot| slot.is_async && slot.is_exclusive)
    }

    /// Returns the number of idle children that may take a task of any kind.
    fn vacancies(&self) -> usize {
        let is_busy = |it: &PoolChild| it.is_ready() && !it.slots.is_empty() && !self.isolates(it);
        self.settings.processes.saturating_sub(self.count(is_busy))
    }

    /// Returns `true` if another child may begin to run shared tasks.
    pub(super) fn may_share_another(&self) -> bool {
        self.settings.concurrency > 1 && self.count(PoolChild::is_shared) < self.settings.processes
    }

    /// Returns the number of tasks that the worker should hold.
    pub(in crate::work) fn capacity(&self) -> u32 {
        if self.is_ending() {
            return 0;
        }
        let concurrency = self.settings.concurrency;
        // If the next task may need a whole child, an idle child must not ask for more than one.
        let is_all_async =
            || self.catalog.iter().all(|catalog| catalog.tasks.values().all(|is_async| *is_async));
        let has_room = concurrency > 1 && self.crowded_until.is_none();
        let idle_slots = if has_room && is_all_async() { concurrency } else { 1 };
        let idle = self.count(PoolChild::is_available).min(self.vacancies());
        let busy = self.children.values().map(|child| match has_room && child.is_shared() {
            true => concurrency,
            false => child.slots.len(),
        });
        let slots = busy.sum::<usize>() + idle * idle_slots + self.pace.early_starts();
        u32::try_from(slots).unwrap_or(u32::MAX)
    }

    /// Returns the number of children that count towards `--processes`.
    ///
    /// A retiring child with async tasks is replaced at once, because its last task can run for
    /// hours. At most `--processes` children are left out for that reason.
    fn size(&self) -> usize {
        let is_leaving = |it: &PoolChild| it.is_member() && it.is_retiring && it.has_shared_tasks();
        self.count(PoolChild::is_member) - self.count(is_leaving).min(self.settings.processes)
    }

    fn needs_extra_child(&self) -> bool {
        let any = |is_match: &dyn Fn(&PoolChild) -> bool| self.children.values().any(is_match);
        if self.settings.concurrency == 1
            || self.phase != PoolPhase::Working
            || any(&|child| child.is_available() || child.is_loading())
        {
            return false;
        }
        let is_isolating = any(&|child| self.isolates(child));
        if self.offers.iter().any(|offer| offer.slot.is_exclusive) {
            return is_isolating || any(&PoolChild::has_shared_tasks);
        }
        // Tasks that run alone can wait for other tasks too, for which the worker must have room.
        let has_room =
            |it: &PoolChild| it.is_shared() && it.slots.len() < self.settings.concurrency;
        is_isolating && self.vacancies() > 0 && !any(&has_room)
    }

    /// Starts the missing children, unless a recent failure delays that.
    pub(super) fn replenish(&mut self, now: Instant) {
        let (size, processes) = (self.size(), self.settings.processes);
        let missing = match size < processes {
            true => (processes - size).min(MAX_LOADING - self.count(PoolChild::is_loading)),
            false => usize::from(size < 2 * processes && self.needs_extra_child()),
        };
        if self.respawn.is_due(now) {
            for _ in 0..missing {
                let (id, deadline) = (self.next_id(), after(now, self.settings.import_timeout));
                self.children.insert(id, PoolChild::new(deadline, now));
                self.commands.push(PoolCommand::Spawn(id));
            }
        }
    }

    /// Retires the extra children that have not been needed for a while.
    pub(super) fn shrink(&mut self, now: Instant) {
        let extra = self.count(PoolChild::is_ready).saturating_sub(self.settings.processes);
        let is_unused =
            |it: &PoolChild| it.is_available() && it.responded_at + EXTRA_IDLE_TIME <= now;
        for child in self.children.values_mut().rev().filter(|it| is_unused(it)).take(extra) {
            child.is_retiring = true;
        }
    }
}
