//! Counts the recent starts of each limit key. This module reads no clock.
//!
//! An offer can start at any time until the master learns that it has started or ended. It
//! therefore counts from the moment it is made until one period after that news. No interval of one
//! period can then contain more starts than the limit, however late each offer starts.
//!
//! The stored record of a window must include each offer before that offer exists. An offer's multi
//! therefore writes the record, and reserves a few more offers in it if the limit is large. The
//! record is written again shortly after its offers have started, because a new master must assume
//! that the offers in the record have only just started.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::time::Duration;

use tokio::time::Instant;

use crate::jobs::record::key_limit::KeyLimit;
use crate::jobs::record::window::WindowRecord;

/// The number of groups up to which each start keeps its exact time.
const EXACT_GROUPS: usize = 16;
/// Further starts share a group if they lie within this fraction of the period. This bounds the
/// size of a record, and delays a start by at most that fraction.
const GROUPS_PER_PERIOD: u32 = 64;
/// The fraction of `max_starts` that a write reserves for later offers, which then need no write.
/// After a failover, unused reservations count as starts.
const RESERVED_FRACTION: u32 = 16;
/// The bounds of the delay before a changed window is stored, which is a tenth of its period. Most
/// changes of a busy key are stored earlier, with its next offer.
const MIN_STORE_DELAY: Duration = Duration::from_secs(1);
const MAX_STORE_DELAY: Duration = Duration::from_secs(10);

/// A write to the znode of one window.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WindowWrite {
    pub(crate) kind: WriteKind,
    pub(crate) record: WindowRecord,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteKind {
    Create,
    Set,
    Delete,
}

/// Starts that would expire between `first` and `last`. They all count until `last`.
#[derive(Clone, Copy, Debug)]
struct StartGroup {
    first: Instant,
    last: Instant,
    count: u32,
}

/// The starts of one key within one period.
#[derive(Debug, Default)]
struct Window {
    period_ms: u64,
    groups: VecDeque<StartGroup>,
    /// The number of offers that are not known to have started or ended.
    offers: u32,
    /// The number of further offers that the latest write includes.
    reserved: u32,
    /// The generation of the job whose multi contains the latest write, until that multi succeeds.
    written_with: Option<u64>,
    /// Whether the znode exists once the writes in flight have been applied.
    is_stored: bool,
    /// The time at which to store the window, if its znode is outdated.
    store_at: Option<Instant>,
    /// The time of the window's entry in `Windows::timers`.
    timer: Option<Instant>,
}

impl Window {
    fn period(&self) -> Duration {
        Duration::from_millis(self.period_ms)
    }

    fn total(&self) -> u32 {
        self.groups.iter().fold(self.offers, |total, group| total.saturating_add(group.count))
    }

    fn add_starts(&mut self, count: u32, now: Instant) {
        let expiry = now + self.period();
        let span = self.period() / GROUPS_PER_PERIOD;
        let span = if self.groups.len() < EXACT_GROUPS { Duration::ZERO } else { span };
        match self.groups.back_mut().filter(|group| expiry <= group.first + span) {
            Some(group) => {
                group.last = expiry;
                group.count = group.count.saturating_add(count);
            }
            None => self.groups.push_back(StartGroup { first: expiry, last: expiry, count }),
        }
    }

    /// Schedules a write. The time is rounded up to whole seconds after `epoch`, so that the writes
    /// of many windows share a multi.
    fn set_outdated(&mut self, epoch: Instant, now: Instant) {
        let delay = (self.period() / 10).clamp(MIN_STORE_DELAY, MAX_STORE_DELAY);
        let seconds = (now + delay).duration_since(epoch).as_secs() + 1;
        self.store_at.get_or_insert(epoch + Duration::from_secs(seconds));
    }

    fn write(&mut self, key: &str, now: Instant) -> WindowWrite {
        let kind = match (self.total(), self.is_stored) {
            (0, _) => WriteKind::Delete,
            (_, true) => WriteKind::Set,
            (_, false) => WriteKind::Create,
        };
        self.is_stored = kind != WriteKind::Delete;
        self.store_at = None;
        self.reserved = 0;
        self.written_with = None;
        let remaining_ms = |group: &StartGroup| {
            let nanos = group.last.duration_since(now).as_nanos();
            u64::try_from(nanos.div_ceil(1_000_000)).unwrap_or(u64::MAX)
        };
        let starts = self.groups.iter().map(|group| (remaining_ms(group), group.count)).collect();
        let key = key.to_owned();
        let period_ms = self.period_ms;
        let offers = self.offers;
        WindowWrite { kind, record: WindowRecord { key, period_ms, starts, offers } }
    }
}

/// The windows of all keys that have a recent start. A key has one window for each period.
#[derive(Debug)]
pub(super) struct Windows {
    epoch: Instant,
    by_key: HashMap<String, Vec<Window>>,
    timers: BTreeSet<(Instant, String, u64)>,
}

impl Windows {
    pub(super) fn new(now: Instant) -> Windows {
        Windows { epoch: now, by_key: HashMap::new(), timers: BTreeSet::new() }
    }

    fn get(&self, key: &str, period_ms: u64) -> Option<&Window> {
        self.by_key.get(key)?.iter().find(|window| window.period_ms == period_ms)
    }

    /// Changes a window, which is created if necessary. Afterwards, sets the window's timer, or
    /// forgets the window if nothing is left to count or to store.
    fn update<T>(&mut self, key: &str, period_ms: u64, change: impl FnOnce(&mut Window) -> T) -> T {
        let windows = match self.by_key.get_mut(key) {
            Some(windows) => windows,
            None => self.by_key.entry(key.to_owned()).or_default(),
        };
        let found = windows.iter().position(|window| window.period_ms == period_ms);
        let index = found.unwrap_or_else(|| {
            windows.reserve_exact(1);
            windows.push(Window { period_ms, ..Window::default() });
            windows.len() - 1
        });

        let window = &mut windows[index];
        let outcome = change(window);

        let expiry = window.groups.front().map(|group| group.last);
        let timer = expiry.into_iter().chain(window.store_at).min();
        if timer != window.timer {
            if let Some(before) = std::mem::replace(&mut window.timer, timer) {
                self.timers.remove(&(before, key.to_owned(), period_ms));
            }
            self.timers.extend(timer.map(|at| (at, key.to_owned(), period_ms)));
        }

        if timer.is_none() && window.offers == 0 {
            windows.swap_remove(index);
            if windows.is_empty() {
                self.by_key.remove(key);
            }
        }
        outcome
    }

    /// Changes the window of `limit` like `update`, and schedules its write.
    fn modify(&mut self, limit: &KeyLimit, now: Instant, change: impl FnOnce(&mut Window)) {
        let epoch = self.epoch;
        self.update(&limit.key, limit.period_ms, |window| {
            change(window);
            window.set_outdated(epoch, now);
        });
    }

    /// Returns the number of starts and offers that count against `limit`.
    pub(super) fn count(&self, limit: &KeyLimit) -> u32 {
        self.get(&limit.key, limit.period_ms).map_or(0, Window::total)
    }

    /// Counts the offer of the job with the given generation. Returns the write that must be part
    /// of its multi, unless the stored record has a reservation for it.
    pub(super) fn offer(
        &mut self,
        limit: &KeyLimit,
        generation: u64,
        now: Instant,
    ) -> Option<WindowWrite> {
        self.update(&limit.key, limit.period_ms, |window| {
            window.offers += 1;
            if window.reserved > 0 && window.written_with.is_none() {
                window.reserved -= 1;
                return None;
            }
            let mut write = window.write(&limit.key, now);
            let room = limit.max_starts.saturating_sub(window.total());
            window.reserved = room.min(limit.max_starts / RESERVED_FRACTION);
            window.written_with = Some(generation);
            write.record.offers += window.reserved;
            Some(write)
        })
    }

    /// Makes the reservations of a write usable, because the multi of its offer has succeeded.
    pub(super) fn on_offer_stored(&mut self, limit: &KeyLimit, generation: u64) {
        let windows = self.by_key.get_mut(&limit.key).into_iter().flatten();
        for window in windows.filter(|window| window.written_with == Some(generation)) {
            window.written_with = None;
            window.is_stored = true;
        }
    }

    /// Counts an offer that exists already.
    pub(super) fn adopt_offer(&mut self, limit: &KeyLimit) {
        self.update(&limit.key, limit.period_ms, |window| window.offers += 1);
    }

    /// Turns an offer into a start that happened no later than `now`.
    pub(super) fn confirm(&mut self, limit: &KeyLimit, now: Instant) {
        self.modify(limit, now, |window| {
            window.offers = window.offers.saturating_sub(1);
            window.add_starts(1, now);
        });
    }

    /// Removes a start that was confirmed at `confirmed`, but is known not to have happened.
    pub(super) fn refund(&mut self, limit: &KeyLimit, confirmed: Instant, now: Instant) {
        self.modify(limit, now, |window| {
            let expiry = confirmed + window.period();
            let mut groups = window.groups.iter_mut().rev();
            if let Some(group) = groups.find(|group| (group.first..=group.last).contains(&expiry)) {
                group.count -= 1;
            }
            window.groups.retain(|group| group.count > 0);
        });
    }

    /// Removes an offer whose multi failed. `is_stored` tells whether the window's znode exists, if
    /// the failure has shown that.
    pub(super) fn cancel(&mut self, limit: &KeyLimit, is_stored: Option<bool>, now: Instant) {
        self.modify(limit, now, |window| {
            window.offers = window.offers.saturating_sub(1);
            window.is_stored = is_stored.unwrap_or(window.is_stored);
        });
    }

    /// Schedules another try of a write from `tick`, whose multi failed because of another write.
    pub(super) fn repeat(&mut self, record: &WindowRecord, now: Instant) {
        let epoch = self.epoch;
        self.update(&record.key, record.period_ms, |window| {
            window.is_stored = true;
            window.set_outdated(epoch, now);
        });
    }

    /// Restores a window from its record, after its unstarted offers have been adopted. The
    /// record's other offers count as starts at `now`.
    ///
    /// If this master already knew the window before it reconnected, the times in `before` are
    /// used, because they do not depend on the servers' clock.
    pub(super) fn restore(&mut self, record: &WindowRecord, before: &Windows, now: Instant) {
        let known = before.get(&record.key, record.period_ms);
        let epoch = self.epoch;
        let group = |&(remaining_ms, count): &(u64, u32)| {
            let expiry = now + Duration::from_millis(remaining_ms).min(record.period());
            (count > 0).then_some(StartGroup { first: expiry, last: expiry, count })
        };
        self.update(&record.key, record.period_ms, |window| {
            // Each side includes every offer that can have started. The record also has reserved
            // and confirmed offers, and `known` has those that never reached the server.
            let offers = known.map_or(record.offers, |known| known.offers.min(record.offers));
            window.is_stored = true;
            window.groups = match known {
                Some(known) => known.groups.clone(),
                None => record.starts.iter().filter_map(group).collect(),
            };
            if offers > window.offers {
                window.add_starts(offers - window.offers, now);
            }
            if record.offers > 0 || window.groups.is_empty() {
                window.set_outdated(epoch, now);
            }
        });
    }

    /// Forgets the starts that have left their window, and adds their keys to `changed`. Returns
    /// the writes that are due.
    pub(super) fn tick(&mut self, now: Instant, changed: &mut Vec<String>) -> Vec<WindowWrite> {
        let mut writes = Vec::new();
        let epoch = self.epoch;
        while let Some((_, key, period_ms)) = self.timers.first().filter(|(at, ..)| *at <= now) {
            let key = key.clone();
            let period_ms = *period_ms;
            self.update(&key, period_ms, |window| {
                while window.groups.pop_front_if(|group| group.last <= now).is_some() {}
                if window.store_at.take_if(|at| *at <= now).is_some() {
                    if window.is_stored {
                        writes.push(window.write(&key, now));
                    }
                } else if window.total() == 0 {
                    window.set_outdated(epoch, now);
                }
            });
            changed.push(key);
        }
        writes
    }

    pub(super) fn next_timer(&self) -> Option<Instant> {
        self.timers.first().map(|(at, ..)| *at)
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.by_key.is_empty() && self.timers.is_empty()
    }
}
