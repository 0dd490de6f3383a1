//! Decides how many starts the pool records before a child is free. This module reads no clock.
//!
//! A child otherwise waits for a durable write before each task, which takes longer than a short
//! task. If the supervisor is killed, a recorded start uses an attempt even though its handler has
//! not run. The pool therefore records starts early only while children take them almost at once.

use std::time::Duration;

use tokio::time::Instant;

use super::PoolSettings;

/// The period over which completed tasks are counted.
pub(super) const PERIOD: Duration = Duration::from_millis(50);
/// The number of early starts for each child.
const EARLY_STARTS_PER_CHILD: usize = 2;
/// The number of tasks per child and period at which early starts begin.
const BEGIN_AT: usize = 6;
/// The number of tasks per child and period below which early starts end. At this rate, an early
/// start waits for half a period. The gap to `BEGIN_AT` keeps the pool from alternating.
const END_BELOW: usize = 4;
/// The lowest number of tasks per period at which early starts begin, even in a small pool.
const MIN_COMPLETED: usize = 16;
/// The number of short tasks that may wait for each child that they need to themselves.
const WAITING_PER_CHILD: usize = 8;

/// The rate at which a pool completes the tasks that have a child to themselves.
#[derive(Debug)]
pub(super) struct Pace {
    children: usize,
    /// A child with several slots has other work while it waits for a start.
    starts_early: bool,
    is_fast: bool,
    /// The number of tasks that have completed since `since`.
    completed: usize,
    since: Instant,
}

impl Pace {
    pub(super) fn new(settings: &PoolSettings, now: Instant) -> Pace {
        let (children, starts_early) = (settings.processes, settings.concurrency == 1);
        Pace { children, starts_early, is_fast: false, completed: 0, since: now }
    }

    /// Returns the number of tasks whose starts may be recorded early.
    pub(super) fn early_starts(&self) -> usize {
        if self.is_fast && self.starts_early { EARLY_STARTS_PER_CHILD * self.children } else { 0 }
    }

    /// Returns the number of tasks that may wait for a child of their own, because they would get
    /// one within two periods.
    pub(super) fn waiting_room(&self) -> usize {
        if self.is_fast { WAITING_PER_CHILD * self.children } else { 0 }
    }

    pub(super) fn record_completed(&mut self) {
        self.completed += 1;
    }

    /// Ends the current period if it has elapsed. Returns `true` if this ends the early starts.
    pub(super) fn tick(&mut self, now: Instant) -> bool {
        let (periods, before) = ((now - self.since).div_duration_f64(PERIOD), self.early_starts());
        if periods < 1.0 {
            return false;
        }
        let required = match self.is_fast {
            true => END_BELOW * self.children,
            false => MIN_COMPLETED.max(BEGIN_AT * self.children),
        };
        self.is_fast = self.completed as f64 / periods >= required as f64;
        (self.completed, self.since) = (0, now);
        self.early_starts() < before
    }

    /// Ends the early starts until a whole period has been fast again.
    pub(super) fn reset(&mut self, now: Instant) {
        (self.is_fast, self.completed, self.since) = (false, 0, now);
    }
}
