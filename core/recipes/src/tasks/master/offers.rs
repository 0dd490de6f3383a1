//! Tracks the assignments that are not known to have started. This module reads no clock.
//!
//! Most tasks finish before the master needs to know whether they have started. The master only
//! reads a start record for an offer that has a deadline, counts against a rate limit or has become
//! overdue.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use crate::tasks::record::starts::StartRecord;
use crate::tasks::record::{Limits, TaskId};
use crate::tasks::worker::slots::OFFER_TIMEOUT;

/// The time after which the master withdraws an offer. It gives a worker whose runtime still works
/// the chance to return the offer itself.
pub(crate) const WITHDRAWAL_DELAY: Duration = OFFER_TIMEOUT.saturating_add(Duration::from_secs(1));

/// A worker's start record, and the czxids of its offers, which were read afterwards.
#[derive(Debug)]
pub(crate) struct FoundStarts {
    pub(crate) record: StartRecord,
    pub(crate) czxids: Vec<(TaskId, i64)>,
}

#[derive(Debug)]
struct Offer {
    worker: String,
    /// The czxid of the assignment, once it has been read. It is kept because a prefetched offer
    /// is compared with many start records before it starts.
    czxid: Option<i64>,
    /// Whether this offer's czxid has been requested. A czxid that arrives before then belongs to
    /// an earlier offer of the same task, and is ignored.
    is_looked_up: bool,
    limits: Limits,
    /// How long the task has been running if it was started before this master took over.
    age: Duration,
    timer: Instant,
    is_overdue: bool,
    /// The time from which the master wants to know whether the offer has started.
    watch_at: Option<Instant>,
}

/// The offers of all workers.
#[derive(Debug, Default)]
pub(crate) struct Offers {
    open: BTreeMap<TaskId, Offer>,
    timers: BTreeSet<(Instant, TaskId)>,
    watch_timers: BTreeSet<(Instant, TaskId)>,
    /// The offers whose start the master wants to know, by worker.
    watched: BTreeMap<String, BTreeSet<TaskId>>,
    /// The workers whose start record must be read.
    outdated: BTreeSet<String>,
    /// The workers whose start record is being read.
    reading: BTreeSet<String>,
}

impl Offers {
    /// Adds an offer that was made `age` ago.
    pub(crate) fn insert(
        &mut self,
        task: &TaskId,
        worker: &str,
        limits: Limits,
        age: Duration,
        now: Instant,
    ) {
        self.remove(task);
        let (worker, timer) = (worker.to_owned(), now + WITHDRAWAL_DELAY);
        if limits.close > 0 || limits.beat > 0 {
            self.watched.entry(worker.clone()).or_default().insert(task.clone());
        }
        self.timers.insert((timer, task.clone()));
        let offer = Offer {
            worker,
            czxid: None,
            is_looked_up: false,
            limits,
            age,
            timer,
            is_overdue: false,
            watch_at: None,
        };
        self.open.insert(task.clone(), offer);
    }

    /// Finds out whether an offer has started if it still exists at time `at`.
    pub(crate) fn watch_from(&mut self, task: &TaskId, at: Instant) {
        if let Some(offer) = self.open.get_mut(task).filter(|offer| offer.watch_at.is_none()) {
            offer.watch_at = Some(at);
            self.watch_timers.insert((at, task.clone()));
        }
    }

    /// Forgets an offer, and returns its limits and age.
    pub(crate) fn remove(&mut self, task: &TaskId) -> Option<(Limits, Duration)> {
        let offer = self.open.remove(task)?;
        self.timers.remove(&(offer.timer, task.clone()));
        if let Some(at) = offer.watch_at {
            self.watch_timers.remove(&(at, task.clone()));
        }
        if let Some(watched) = self.watched.get_mut(&offer.worker)
            && watched.remove(task)
            && watched.is_empty()
        {
            self.watched.remove(&offer.worker);
        }
        Some((offer.limits, offer.age))
    }

    /// Notes that a worker may have started some of its offers.
    pub(crate) fn mark_outdated(&mut self, worker: &str) {
        if self.watched.contains_key(worker) {
            self.outdated.insert(worker.to_owned());
        }
    }

    /// Records that an offer has not been started. Returns `true` if it must be withdrawn now.
    pub(crate) fn on_unstarted(&mut self, task: &TaskId) -> bool {
        self.open.get_mut(task).is_some_and(|offer| {
            offer.age = Duration::ZERO;
            std::mem::take(&mut offer.is_overdue)
        })
    }

    /// Marks the offers whose time is up as overdue. This repeats for as long as an offer exists,
    /// because a withdrawal can fail.
    pub(crate) fn tick(&mut self, now: Instant) {
        while self.timers.first().is_some_and(|(at, _)| *at <= now) {
            let Some((_, task)) = self.timers.pop_first() else { break };
            let Some(offer) = self.open.get_mut(&task) else { continue };
            (offer.timer, offer.is_overdue) = (now + WITHDRAWAL_DELAY, true);
            self.timers.insert((offer.timer, task.clone()));
            self.watched.entry(offer.worker.clone()).or_default().insert(task);
            self.outdated.insert(offer.worker.clone());
        }
        while self.watch_timers.first().is_some_and(|(at, _)| *at <= now) {
            let Some((_, task)) = self.watch_timers.pop_first() else { break };
            let Some(offer) = self.open.get(&task) else { continue };
            self.watched.entry(offer.worker.clone()).or_default().insert(task);
            self.outdated.insert(offer.worker.clone());
        }
    }

    pub(crate) fn next_timer(&self) -> Option<Instant> {
        self.timers.first().into_iter().chain(self.watch_timers.first()).map(|(at, _)| *at).min()
    }

    /// Returns the workers whose start records must be read next, each with the offers whose czxid
    /// is unknown. A worker is not returned again until `finish_read` is called.
    pub(crate) fn next_reads(&mut self) -> Vec<(String, Vec<TaskId>)> {
        let due = self.outdated.extract_if(.., |worker| !self.reading.contains(worker));
        let mut reads = Vec::new();
        for worker in due {
            let Some(watched) = self.watched.get(&worker) else { continue };
            let mut unknown = Vec::new();
            for task in watched {
                if let Some(offer) = self.open.get_mut(task).filter(|offer| offer.czxid.is_none()) {
                    offer.is_looked_up = true;
                    unknown.push(task.clone());
                }
            }
            reads.push((worker, unknown));
        }
        self.reading.extend(reads.iter().map(|(worker, _)| worker.clone()));
        reads
    }

    /// Returns each watched offer of a worker whose czxid is known, and whether it has started.
    /// `found` is `None` if the read failed.
    pub(crate) fn finish_read(
        &mut self,
        worker: &str,
        found: Option<FoundStarts>,
    ) -> Vec<(TaskId, bool)> {
        self.reading.remove(worker);
        let Some(FoundStarts { record, czxids }) = found else { return Vec::new() };
        for (task, czxid) in czxids {
            if let Some(offer) = self
                .open
                .get_mut(&task)
                .filter(|offer| offer.is_looked_up && offer.worker == worker)
            {
                offer.czxid = Some(czxid);
            }
        }
        let compare =
            |task: &TaskId| Some((task.clone(), record.covers(task, self.open.get(task)?.czxid?)));
        self.watched.get(worker).into_iter().flatten().filter_map(compare).collect()
    }
}
