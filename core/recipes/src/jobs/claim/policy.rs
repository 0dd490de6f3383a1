//! Applies the rules of `placement` and `isolation` to claims. This module performs no I/O.
//!
//! A dispatcher cannot give a job to another worker. It can only leave the job in the queue, and
//! it cannot know whether a registered worker is asking for jobs. It therefore leaves a retry to
//! the others for a short time only.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use pinfold_system::internal::lock;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::jobs::master::backlog::{AbilitySet, Backlog, Ready, Selection};
use crate::jobs::model::isolation::{ISOLATION_PATIENCE, JobKind, Suspects, Suspicion};
use crate::jobs::model::placement::{Health, RECONSIDER_INTERVAL, Throttle, acceptable};
use crate::jobs::record::{JobHead, JobId, WorkerHead};
use crate::jobs::settle::settlement::Settlement;

/// The longest time for which a worker leaves the retry of a job that it has failed to others.
const RETRY_PATIENCE: Duration = Duration::from_secs(5);

#[derive(Debug)]
struct EndedClaim {
    worker: String,
    job: JobId,
    /// Whether the attempt succeeded, or `None` if the job was returned or lost.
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
        if let Some(claim) = &mut *lock(&self.claim) {
            claim.succeeded = match settlement {
                Settlement::Done(_) | Settlement::Forwarded(_) => Some(true),
                Settlement::Failed(_) => Some(false),
                Settlement::Returned | Settlement::Declined | Settlement::Unfit(_) => None,
            };
        }
    }

    pub(crate) fn end(&self) {
        if let Some(claim) = lock(&self.claim).take() {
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

/// Decides which jobs the workers of one dispatcher may claim.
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
                || backlog.open_lanes().any(|lane| lane.is_retry()));
        if is_needed { self.unread_peers.iter().cloned().collect() } else { Vec::new() }
    }

    /// Returns whether a local worker is failing, if its registration says otherwise.
    pub(crate) fn unpublished_failing(&self, worker: &str, now: Instant) -> Option<bool> {
        let local = self.local.get(worker)?;
        Some(local.throttle.is_failing(now)).filter(|failing| *failing != local.published_failing)
    }

    pub(crate) fn on_published(&mut self, worker: &str, failing: bool) {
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
        self.suspects.remove(&claim.job);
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
        if self.draining_since.is_some() && backlog.open_lanes().all(|lane| !lane.is_isolated()) {
            self.draining_since = None;
        }
    }

    pub(crate) fn finish_pass(&mut self) {
        self.suspects.owes_round = false;
    }

    /// Returns the time of the next pass, if the last one has held back a job.
    pub(crate) fn take_timer(&mut self) -> Option<Instant> {
        self.timer.take()
    }

    /// Takes the first job from `backlog` that `worker` can and may run. Among new jobs of equal
    /// priority, it passes over up to `skip` jobs.
    pub(crate) fn take_job(
        &mut self,
        backlog: &mut Backlog,
        worker: &str,
        abilities: &AbilitySet,
        skip: usize,
        now: Instant,
    ) -> Option<Ready> {
        let group = backlog.group_of(abilities)?;
        let mut selection = Selection::default();
        selection.begin(backlog, vec![group]);
        selection.rank(backlog, |lane| !lane.is_isolated() || lane.accepts(abilities), now);
        let owes_round = self.suspects.owes_round
            && backlog.open_lanes().any(|lane| !lane.is_isolated() && lane.accepts(abilities));
        while let Some(mut candidate) = selection.next(backlog) {
            let is_isolated = candidate.lane.is_isolated();
            let is_admitted =
                self.suspects.admits(candidate.lane.kind, now) && !(owes_round && is_isolated);
            match backlog.record(&candidate, now) {
                Some((ready, waited))
                    if is_admitted && self.is_acceptable(worker, &ready.head, waited, now) =>
                {
                    // An isolated attempt holds back all later jobs until the current claims end.
                    if is_isolated && self.claims > 0 && !self.has_drained_too_long(now) {
                        self.timer = Some(now + RECONSIDER_INTERVAL);
                        return None;
                    }
                    backlog.skip_ahead(&mut candidate, skip);
                    return selection.take(backlog, &candidate, group, None);
                }
                Some(_) => selection.refuse(&candidate),
                None => selection.await_record(backlog, &candidate),
            }
            self.timer = Some(now + RECONSIDER_INTERVAL);
        }
        None
    }

    fn has_drained_too_long(&mut self, now: Instant) -> bool {
        now.duration_since(*self.draining_since.get_or_insert(now)) >= ISOLATION_PATIENCE
    }

    /// Returns `false` if `worker` should leave a job that has been due for `waited` to a peer.
    fn is_acceptable(&self, worker: &str, head: &JobHead, waited: Duration, now: Instant) -> bool {
        let local = self.local.get(worker);
        let health =
            local.map_or(Health::Healthy, |local| local.throttle.health(local.claims, now));
        if health == Health::Healthy && !head.is_retry() {
            return true;
        }
        let peers = self.peers.iter().filter(|(id, peer)| {
            *id != worker && !peer.failing && head.options.needs.are_met_by(&peer.abilities)
        });
        let peers = peers.map(|(id, _)| (id.as_str(), Health::Healthy, false));
        let pool = acceptable(peers.chain([(worker, health, true)]), head, waited < RETRY_PATIENCE);
        pool.iter().any(|(_, is_own)| *is_own)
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
        self.suspects.insert(&ready.job, Suspicion::of(&ready.head), now);
        if JobKind::of(&ready.head) == JobKind::Isolated {
            self.draining_since = None;
        }
        let worker = worker.to_owned();
        let job = ready.job.clone();
        let claim = Mutex::new(Some(EndedClaim { worker, job, succeeded: None }));
        ClaimTicket { claim, ended: self.ended.0.clone() }
    }
}
