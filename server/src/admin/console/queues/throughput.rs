//! Keeps the last hour of each queue's throughput for the console's charts.
//!
//! Time is divided into slots of ten seconds on the monotonic clock. At the end of each slot, the
//! server records how many results and dead letters each queue has created in it.

use std::collections::{HashMap, VecDeque};
use std::sync::Mutex;
use std::time::Duration;

use pinfold_proto::Id;
use pinfold_recipes::internal::inspect::QueueTotals;
use pinfold_state::acl::SUPER_SCHEME;
use pinfold_system::internal::lock;
use serde::Serialize;

use super::due::DueCounts;
use super::reader::{CallerTree, CommonTree};
use crate::shared::Shared;

/// The length of a slot, which is the resolution of the charts.
const SLOT_MS: i64 = 10_000;
/// The number of slots in a history, which make one hour.
const MAX_SLOTS: usize = 360;
/// The maximum number of queues that have a history. A full history takes about 16 KB.
const MAX_QUEUES: usize = 1_000;
/// The number of bars in a chart.
const BARS: usize = 60;

/// The period that a chart covers. The value is the number of slots in each bar.
#[derive(Clone, Copy, Debug)]
pub(super) enum ChartRange {
    TenMinutes = 1,
    Hour = 6,
}

/// The activity of a queue in one period.
#[derive(Clone, Copy, Debug, Default, Serialize)]
struct Bar {
    done: u32,
    dead: u32,
    /// The number of waiting jobs at the end of the period.
    waiting: u32,
    /// How many of them were neither delayed nor blocked, if they have been counted.
    due: Option<u32>,
}

/// The activity of one or more queues, oldest period first. The last period is still in progress.
#[derive(Debug, Serialize)]
pub(super) struct Chart {
    /// The time at which the last period ends, in milliseconds since the Unix epoch.
    end_ms: i64,
    step_ms: i64,
    /// The activity in each period, or `None` if this server did not observe the period.
    bars: Vec<Option<Bar>>,
    #[serde(skip)]
    current_slot: i64,
}

impl Chart {
    pub(super) fn empty(shared: &Shared, range: ChartRange) -> Chart {
        let now_ms = shared.clock.now_ms();
        let step_ms = range as i64 * SLOT_MS;
        let end_ms = shared.environment.wall_ms() + step_ms - now_ms % step_ms;
        Chart { end_ms, step_ms, bars: vec![None; BARS], current_slot: now_ms / SLOT_MS }
    }

    /// Returns an empty chart of the same periods.
    pub(super) fn cleared(&self) -> Chart {
        Chart { bars: vec![None; BARS], ..*self }
    }

    /// Returns the number of results in the whole chart.
    pub(super) fn total_done(&self) -> u64 {
        self.bars.iter().flatten().map(|bar| u64::from(bar.done)).sum()
    }

    /// Returns the number of dead letters in the whole chart.
    pub(super) fn total_dead(&self) -> u64 {
        self.bars.iter().flatten().map(|bar| u64::from(bar.dead)).sum()
    }

    /// Adds the chart of another queue, which must have the same periods.
    pub(super) fn add(&mut self, other: &Chart) {
        for (sum, bar) in self.bars.iter_mut().zip(&other.bars) {
            let Some(bar) = bar else { continue };
            let sum = sum.get_or_insert_default();
            sum.done = sum.done.saturating_add(bar.done);
            sum.dead = sum.dead.saturating_add(bar.dead);
            sum.waiting = sum.waiting.saturating_add(bar.waiting);
            sum.due = sum.due.into_iter().chain(bar.due).reduce(u32::saturating_add);
        }
    }

    /// Adds the activity of one slot. Slots must be added oldest first.
    fn add_slot(&mut self, slot: i64, activity: Bar) {
        let slots_per_bar = self.step_ms / SLOT_MS;
        let age = (self.current_slot / slots_per_bar - slot / slots_per_bar).max(0) as usize;
        let Some(index) = (BARS - 1).checked_sub(age) else { return };
        let bar = self.bars[index].get_or_insert_default();
        bar.done = bar.done.saturating_add(activity.done);
        bar.dead = bar.dead.saturating_add(activity.dead);
        bar.waiting = activity.waiting;
        bar.due = activity.due.or(bar.due).map(|due| due.min(activity.waiting));
    }
}

/// The recorded slots of one queue, oldest first, and the reading that ended the last one.
#[derive(Debug)]
struct QueueHistory {
    totals: QueueTotals,
    slots: VecDeque<(i64, Bar)>,
}

#[derive(Debug)]
struct QueueHistories {
    by_root: HashMap<String, QueueHistory>,
    /// The time at which the server started, in milliseconds since the Unix epoch.
    started_ms: i64,
    /// The last zxid when the latest search for queues began, or `None` before the first search.
    searched_zxid: Option<i64>,
}

/// The activity of a queue since the last recorded slot.
struct Unrecorded {
    activity: Bar,
    /// Whether the activity continues the queue's history.
    is_continued: bool,
}

impl QueueHistories {
    /// Returns `None` for an old queue that has no history yet.
    fn unrecorded(&self, root: &str, totals: &QueueTotals) -> Option<Unrecorded> {
        let known =
            self.by_root.get(root).and_then(|history| totals.finished_since(&history.totals));
        let is_new = match self.searched_zxid {
            Some(zxid) => totals.created.czxid > zxid,
            None => totals.created.ctime >= self.started_ms,
        };
        let (done, dead) = match known {
            Some(finished) => finished,
            None if is_new => totals.finished_since(&totals.at_creation())?,
            None => return None,
        };
        let activity = Bar { done, dead, waiting: totals.waiting, due: None };
        Some(Unrecorded { activity, is_continued: known.is_some() })
    }
}

/// The throughput history of all queues.
#[derive(Debug)]
pub(in crate::admin::console) struct Throughput {
    histories: Mutex<QueueHistories>,
    /// Only the recording thread locks the counts, so no request waits while they advance.
    due: Mutex<DueCounts>,
}

impl Throughput {
    pub(in crate::admin::console) fn new(shared: &Shared) -> Throughput {
        let by_root = HashMap::new();
        let started_ms = shared.environment.wall_ms();
        let histories = Mutex::new(QueueHistories { by_root, started_ms, searched_zxid: None });
        Throughput { histories, due: Mutex::default() }
    }

    /// Returns the time until the current slot ends.
    pub(in crate::admin::console) fn until_next_slot(shared: &Shared) -> Duration {
        Duration::from_millis((SLOT_MS - shared.clock.now_ms() % SLOT_MS) as u64)
    }

    /// Records the slot that has just ended, and forgets the queues that have been deleted.
    pub(in crate::admin::console) fn record_slot(&self, shared: &Shared) {
        // A server that is replaying its log would count old jobs.
        if shared.mode().is_none() {
            return;
        }
        let slot = (shared.clock.now_ms() / SLOT_MS - 1).max(0);
        let searched_zxid = shared.state().last_zxid();
        let mut readings = Vec::new();
        let tree = CallerTree { shared, ids: &[Id::new(SUPER_SCHEME, "")] };
        tree.discover(None, MAX_QUEUES, |root, queue| {
            readings.push((root.to_owned(), queue.totals()?));
            Ok(())
        });

        // Counting can be slow, so it comes before locking the histories, which requests need.
        let mut due = lock(&self.due);
        due.advance(&CommonTree(tree), &readings);

        let mut histories = lock(&self.histories);
        let mut by_root = HashMap::with_capacity(readings.len());
        for (root, totals) in readings {
            let mut slots = VecDeque::new();
            if let Some(Unrecorded { activity, is_continued }) =
                histories.unrecorded(&root, &totals)
            {
                let earlier = histories.by_root.remove(&root).filter(|_| is_continued);
                slots = earlier.map(|history| history.slots).unwrap_or_default();
                if slots.len() == MAX_SLOTS {
                    slots.pop_front();
                }
                slots.push_back((slot, Bar { due: due.get(&root), ..activity }));
            }
            by_root.insert(root, QueueHistory { totals, slots });
        }
        histories.by_root = by_root;
        histories.searched_zxid = Some(searched_zxid);
    }

    /// Fills an empty chart with the history of a queue. `totals` is a current reading, which also
    /// proves that the caller may read the znodes that the history comes from.
    pub(super) fn chart(&self, root: &str, totals: &QueueTotals, mut chart: Chart) -> Chart {
        let histories = lock(&self.histories);
        let Some(Unrecorded { activity, is_continued }) = histories.unrecorded(root, totals) else {
            return chart;
        };
        if let Some(history) = histories.by_root.get(root).filter(|_| is_continued) {
            for (slot, activity) in &history.slots {
                chart.add_slot(*slot, *activity);
            }
        }
        chart.add_slot(chart.current_slot, activity);
        chart
    }
}
