//! Applies the master's rules for suspects, retries and failing workers to claims. This module
//! performs no I/O.
//!
//! A dispatcher cannot give a task to another worker. It can only leave the task in the queue, and
//! it cannot know whether a registered worker is asking for tasks. It therefore leaves a retry to
//! the others for a short time only.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::tasks::master::backlog::{Backlog, Placement, Ready};
use crate::tasks::master::isolation::{ISOLATION_PATIENCE, Suspects};
use crate::tasks::master::throttle::{RECONSIDER_INTERVAL, Throttle, avoid_workers};
use crate::tasks::record::{TaskId, WorkerHead};
use crate::tasks::settlement::Settlement;
use crate::tasks::worker::needs::can_run;

/// The longest time for which a worker leaves the retry of a task that it has failed to others.
const RETRY_PATIENCE: Duration = Duration::from_secs(5);

/// Whether a worker may claim the first task of a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Granted,
    SkipLane,
    /// The task is a suspect. No later task may be claimed until the current claims have ended.
    Drain,
}

#[derive(Debug)]
struct EndedClaim {
    worker: String,
    task: TaskId,
    /// Whether the attempt succeeded, or `None` if the task was returned or lost.
    succeeded: Option<bool>,
}

/// Counts as a running claim until it is ended or dropped.
#[derive(Debug)]
pub(crate) struct ClaimTicket {
    claim: Mutex<Option<EndedClaim>>,
    ended: mpsc::UnboundedSender<EndedClaim>,
}

impl ClaimTicket {
    /// Records how the worker tries to settle the claim.
    pub(crate) fn record(&self, settlement: &Settlement) {
        if let Some(claim) = &mut *self.claim.lock().unwrap_or_else(PoisonError::into_inner) {
            claim.succeeded = match settlement {
                Settlement::Done(_) => Some(true),
                Settlement::Failed(_) => Some(false),
                Settlement::Returned | Settlement::Declined => None,
            };
        }
    }

    pub(crate) fn end(&self) {
        if let Some(claim) = self.claim.lock().unwrap_or_else(PoisonError::into_inner).take() {
            // Sending fails if the dispatcher has stopped.
            drop(self.ended.send(claim));
        }
    }
}

impl Drop for ClaimTicket {
    fn drop(&mut self) {
        self.end();
    }
}

/// A worker that claims through this dispatcher.
#[derive(Debug, Default)]
struct LocalWorker {
    claims: usize,
    throttle: Throttle,
    /// Whether the worker's registration says that it is failing.
    published_failing: bool,
}

/// Decides which tasks the workers of one dispatcher may claim.
///
/// These workers share a process, so a suspect is kept apart from the claims of all of them.
#[derive(Debug)]
pub(crate) struct ClaimPolicy {
    local: BTreeMap<String, LocalWorker>,
    claims: usize,
    suspects: Suspects,
    /// The time since which a suspect has been waiting for the current claims to end.
    draining_since: Option<Instant>,
    /// The registrations that have been read, including those of the local workers.
    peers: BTreeMap<String, WorkerHead>,
    unread_peers: BTreeSet<String>,
    timer: Option<Instant>,
    ended: (mpsc::UnboundedSender<EndedClaim>, mpsc::UnboundedReceiver<EndedClaim>),
}

impl ClaimPolicy {
    pub(crate) fn new() -> ClaimPolicy {
        ClaimPolicy {
            local: BTreeMap::new(),
            claims: 0,
            suspects: Suspects::default(),
            draining_since: None,
            peers: BTreeMap::new(),
            unread_peers: BTreeSet::new(),
            timer: None,
            ended: mpsc::unbounded_channel(),
        }
    }

    /// Replaces the set of registered workers.
    pub(crate) fn set_peers(&mut self, workers: BTreeSet<String>) {
        self.peers.clear();
        self.unread_peers = workers;
    }

    pub(crate) fn on_peer_changed(&mut self, worker: String) {
        self.unread_peers.insert(worker);
    }

    pub(crate) fn on_peer_left(&mut self, worker: &str) {
        self.on_peer_read(worker, None);
        if self.local.get(worker).is_some_and(|local| local.claims == 0) {
            self.local.remove(worker);
        }
    }

    pub(crate) fn on_peer_read(&mut self, worker: &str, head: Option<WorkerHead>) {
        self.unread_peers.remove(worker);
        match head {
            Some(head) => self.peers.insert(worker.to_owned(), head),
            None => self.peers.remove(worker),
        };
    }

    /// Returns the workers whose registrations must be read before the next decision.
    pub(crate) fn peers_to_read(&self, backlog: &Backlog, now: Instant) -> Vec<String> {
        let is_needed = !self.unread_peers.is_empty()
            && (self.local.values().any(|local| local.throttle.is_failing(now))
                || backlog.fronts().any(|(_, lane)| !lane.avoid.is_empty()));
        if is_needed { self.unread_peers.iter().cloned().collect() } else { Vec::new() }
    }

    /// Returns whether a local worker is failing, if its registration says otherwise.
    pub(crate) fn unpublished_failing(&self, worker: &str, now: Instant) -> Option<bool> {
        let local = self.local.get(worker)?;
        Some(local.throttle.is_failing(now)).filter(|failing| *failing != local.published_failing)
    }

    pub(crate) fn mark_published(&mut self, worker: &str, failing: bool) {
        if let Some(local) = self.local.get_mut(worker) {
            local.published_failing = failing;
        }
    }

    /// Waits until a claim ends. This method is cancel safe.
    pub(crate) async fn claim_ended(&mut self) {
        // The channel never closes, because `self` holds a sender.
        if let Some(claim) = self.ended.1.recv().await {
            self.on_claim_ended(claim, Instant::now());
        }
    }

    fn on_claim_ended(&mut self, claim: EndedClaim, now: Instant) {
        self.claims -= 1;
        self.suspects.remove(&claim.task);
        let Some(local) = self.local.get_mut(&claim.worker) else { return };
        local.claims -= 1;
        match claim.succeeded {
            Some(true) => local.throttle.record_success(),
            Some(false) => local.throttle.record_failure(now),
            None => {}
        }
    }

    /// Prepares for a pass over the pending requests.
    pub(crate) fn begin_pass(&mut self, backlog: &Backlog, now: Instant) {
        while let Ok(claim) = self.ended.1.try_recv() {
            self.on_claim_ended(claim, now);
        }
        if self.draining_since.is_some() && backlog.fronts().all(|(_, lane)| !lane.is_suspect) {
            self.draining_since = None;
        }
    }

    pub(crate) fn finish_pass(&mut self) {
        self.suspects.owes_round = false;
    }

    /// Returns the time of the next pass, if the last one has held back a task.
    pub(crate) fn take_timer(&mut self) -> Option<Instant> {
        self.timer.take()
    }

    /// Decides whether `worker` may claim the first task of `lane`, which has been due for
    /// `waited`. `has_ordinary` tells whether the worker could claim a task that is not a suspect.
    pub(crate) fn admit(
        &mut self,
        worker: &str,
        lane: &Placement,
        waited: Duration,
        has_ordinary: bool,
        now: Instant,
    ) -> Admission {
        let is_admitted = match lane.is_suspect {
            true => {
                self.suspects.admits_suspect(now) && !(self.suspects.owes_round && has_ordinary)
            }
            false => self.suspects.admits_ordinary(now),
        };
        let admission = if !is_admitted || self.prefers_peer(worker, lane, waited, now) {
            Admission::SkipLane
        } else if lane.is_suspect && self.claims > 0 && !self.has_drained_too_long(now) {
            Admission::Drain
        } else {
            return Admission::Granted;
        };
        self.timer = Some(now + RECONSIDER_INTERVAL);
        admission
    }

    fn has_drained_too_long(&mut self, now: Instant) -> bool {
        now.duration_since(*self.draining_since.get_or_insert(now)) >= ISOLATION_PATIENCE
    }

    /// Returns `true` if `worker` should leave the task to another worker.
    fn prefers_peer(&self, worker: &str, lane: &Placement, waited: Duration, now: Instant) -> bool {
        let failing = self.local.get(worker).filter(|local| local.throttle.is_failing(now));
        if failing.is_none() && (lane.avoid.is_empty() || waited >= RETRY_PATIENCE) {
            return false;
        }
        let healthy = self.peers.iter().filter(|(id, head)| {
            *id != worker && !head.failing && can_run(&head.abilities, &lane.needs)
        });
        let mut pool: Vec<_> = healthy.map(|(id, _)| (id.as_str(), ())).collect();
        if let Some(local) = failing {
            let is_probe = !lane.is_retry() && local.claims == 0;
            return !(pool.is_empty() || (is_probe && local.throttle.admits_probe(now)));
        }
        pool.push((worker, ()));
        avoid_workers(&mut pool, &lane.avoid);
        pool.iter().all(|(id, ())| *id != worker)
    }

    /// Counts a new claim until the returned ticket ends.
    pub(crate) fn issue_ticket(
        &mut self,
        worker: &str,
        ready: &Ready,
        now: Instant,
    ) -> ClaimTicket {
        self.claims += 1;
        self.local.entry(worker.to_owned()).or_default().claims += 1;
        self.suspects.insert(&ready.task, ready.head.apart, now);
        if ready.head.apart > 0 {
            self.draining_since = None;
        }
        let (worker, task) = (worker.to_owned(), ready.task.clone());
        let claim = Mutex::new(Some(EndedClaim { worker, task, succeeded: None }));
        ClaimTicket { claim, ended: self.ended.0.clone() }
    }
}
