//! The slots that limit how many handlers a worker runs at once. This module reads no clock.
//!
//! A slot is taken when a job is offered to the application, and stays taken until the application
//! is done with the job. Losing the job or the session does not free the slot, because the
//! handler may still be running.

use std::collections::BTreeMap;
use std::time::Duration;

use rustc_hash::FxHashSet;
use tokio::time::Instant;

use crate::jobs::record::{JobId, LimitKeys};
use crate::jobs::worker::left_work::LeftWork;

/// The time that the handler of a revoked job has to return, before the worker logs a warning and
/// advertises less capacity.
const REVOCATION_GRACE: Duration = Duration::from_millis(500);

/// Identifies an assignment by its fencing token and its job. Keys sort in order of assignment.
///
/// The token alone is not enough, because the assignments of one multi share it.
pub(crate) type AssignmentKey = (i64, JobId);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Occupant {
    /// A job that the application has received, and must answer by this time.
    Offer(Instant),
    Handler,
    /// The handler of a job that was revoked.
    RevokedHandler,
    /// The handler of a revoked job that did not return in time.
    LingeringHandler,
}

/// The revocation of a job whose handler is still running.
#[derive(Debug)]
struct Revocation {
    at: Instant,
    limit_keys: LimitKeys,
}

/// The slots of one worker.
#[derive(Debug)]
pub(crate) struct Slots {
    capacity: usize,
    taken: BTreeMap<AssignmentKey, Occupant>,
    /// The jobs that wait in another process for their handlers' calls.
    queued: FxHashSet<AssignmentKey>,
    revoked: BTreeMap<AssignmentKey, Revocation>,
    lingering_handlers: usize,
    pub(super) left_work: LeftWork,
    /// Whether the master may have assigned more jobs than `capacity`. This is set when the worker
    /// reduces its capacity or starts to prefetch, and is never cleared.
    may_be_exceeded: bool,
}

impl Slots {
    pub(crate) fn new(capacity: u32) -> Slots {
        Slots {
            capacity: capacity as usize,
            taken: BTreeMap::new(),
            queued: FxHashSet::default(),
            revoked: BTreeMap::new(),
            lingering_handlers: 0,
            left_work: LeftWork::default(),
            may_be_exceeded: false,
        }
    }

    pub(crate) fn set_capacity(&mut self, capacity: u32) {
        self.may_be_exceeded |= (capacity as usize) < self.capacity;
        self.capacity = capacity as usize;
    }

    /// Notes that the worker asks for more jobs than its capacity.
    pub(crate) fn expect_excess(&mut self) {
        self.may_be_exceeded = true;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.taken.is_empty()
    }

    /// Returns `true` if the handler of an assignment may be running.
    pub(crate) fn has_handler(&self, key: &AssignmentKey) -> bool {
        self.taken.get(key).is_some_and(|occupant| !matches!(occupant, Occupant::Offer(_)))
    }

    /// Returns `true` if the handler of an assignment, or work that it has left, may be running.
    pub(crate) fn has_work(&self, key: &AssignmentKey) -> bool {
        self.has_handler(key) || self.left_work.contains(key)
    }

    pub(crate) fn has_offer(&self, key: &AssignmentKey) -> bool {
        matches!(self.taken.get(key), Some(Occupant::Offer(_)))
    }

    pub(crate) fn is_lingering(&self, key: &AssignmentKey) -> bool {
        self.taken.get(key) == Some(&Occupant::LingeringHandler)
    }

    /// Returns the number of jobs that wait in another process.
    pub(crate) fn queued(&self) -> u32 {
        self.queued.len() as u32
    }

    pub(crate) fn set_queued(&mut self, key: AssignmentKey, is_queued: bool) {
        if is_queued {
            self.queued.insert(key)
        } else {
            self.queued.remove(&key)
        };
    }

    pub(crate) fn has_room(&self) -> bool {
        self.has_room_with(0)
    }

    /// Returns `true` if another job fits, given that `waiting` jobs may exceed the capacity.
    pub(crate) fn has_room_with(&self, waiting: u32) -> bool {
        self.taken.len() < self.capacity + waiting as usize
    }

    /// Returns the jobs that the application has not answered by their deadline.
    pub(crate) fn overdue_offers(&self, now: Instant) -> impl Iterator<Item = &AssignmentKey> {
        let is_overdue = move |occupant| matches!(occupant, Occupant::Offer(at) if at <= now);
        self.taken.iter().filter(move |(_, occupant)| is_overdue(**occupant)).map(|(key, _)| key)
    }

    /// Returns `true` if no slot is free because of a lingering handler or a reduced capacity.
    pub(crate) fn is_blocked(&self) -> bool {
        (self.lingering_handlers > 0 || self.may_be_exceeded) && !self.has_room()
    }

    /// Returns the number of slots that are not occupied by lingering handlers, not counting
    /// `ignored` of those.
    pub(crate) fn usable(&self, ignored: usize) -> u32 {
        let lingering = self.lingering_handlers - ignored;
        u32::try_from(self.capacity.saturating_sub(lingering)).unwrap_or(u32::MAX)
    }

    /// Gives a slot to a job that the application must answer by `deadline`. The caller must have
    /// checked that there is room.
    pub(crate) fn offer(&mut self, key: AssignmentKey, deadline: Instant) {
        self.occupy(key, Occupant::Offer(deadline));
    }

    /// Records that the application is about to run the job in a slot.
    pub(crate) fn start(&mut self, key: AssignmentKey) {
        self.occupy(key, Occupant::Handler);
    }

    fn occupy(&mut self, key: AssignmentKey, occupant: Occupant) {
        if self.revoked.contains_key(&key) {
            self.free(&key);
        }
        self.taken.insert(key, occupant);
    }

    /// Records that a running handler has lost its job.
    pub(crate) fn revoke(&mut self, key: &AssignmentKey, limit_keys: LimitKeys, now: Instant) {
        if let Some(occupant @ Occupant::Handler) = self.taken.get_mut(key) {
            *occupant = Occupant::RevokedHandler;
            self.queued.remove(key);
            self.revoked.insert(key.clone(), Revocation { at: now, limit_keys });
        }
    }

    pub(crate) fn has_revoked_handlers(&self) -> bool {
        !self.revoked.is_empty()
    }

    /// Returns when `job` was last revoked from a handler that is still running.
    pub(crate) fn revoked_at(&self, job: &JobId) -> Option<Instant> {
        let (_, revocation) = self.revoked.iter().rfind(|((_, other), _)| other == job)?;
        Some(revocation.at)
    }

    /// Returns the limit keys of a revoked handler.
    pub(crate) fn limit_keys(&self, key: &AssignmentKey) -> Option<&LimitKeys> {
        self.revoked.get(key).map(|revocation| &revocation.limit_keys)
    }

    pub(crate) fn lingering_handlers(&self) -> usize {
        self.lingering_handlers
    }

    /// Returns the assignments with left work, and those with a lingering handler that is not
    /// ignored, each once.
    fn lingering(
        &self,
        is_ignored: impl Fn(&AssignmentKey) -> bool + Clone,
    ) -> impl Iterator<Item = (&AssignmentKey, &LimitKeys)> + Clone {
        let handlers = self.revoked.iter().map(|(key, revocation)| (key, &revocation.limit_keys));
        let handlers = handlers.filter(move |(key, _)| {
            self.is_lingering(key) && !self.left_work.contains(key) && !is_ignored(key)
        });
        handlers.chain(self.left_work.iter())
    }

    /// Returns the limit keys of the left work, and of the lingering handlers that are not ignored.
    /// The keys of their tasks come last, because a registration may not have room for all, and
    /// most tasks have no limit.
    pub(crate) fn lingering_keys(
        &self,
        is_ignored: impl Fn(&AssignmentKey) -> bool + Clone,
    ) -> impl Iterator<Item = &String> {
        let keys = self.lingering(is_ignored);
        let own = keys.clone().flat_map(|(_, [own, _])| own);
        own.chain(keys.flat_map(|(_, [_, task])| task))
    }

    /// Returns the jobs of the lingering handlers and of the left work.
    pub(crate) fn lingering_jobs(&self) -> impl Iterator<Item = &JobId> {
        self.lingering(|_| false).map(|((_, job), _)| job)
    }

    pub(crate) fn free(&mut self, key: &AssignmentKey) {
        self.queued.remove(key);
        self.revoked.remove(key);
        if self.taken.remove(key) == Some(Occupant::LingeringHandler) {
            self.lingering_handlers -= 1;
        }
    }

    /// Frees a slot unless a handler occupies it.
    pub(crate) fn free_offer(&mut self, key: &AssignmentKey) {
        if self.has_offer(key) {
            self.free(key);
        }
    }

    /// Returns the key of the oldest slot that is taken for `job`.
    pub(crate) fn find(&self, job: &JobId) -> Option<AssignmentKey> {
        self.taken.keys().find(|(_, taken)| taken == job).cloned()
    }

    /// Returns the jobs whose handlers have just begun to linger.
    pub(crate) fn tick(&mut self, now: Instant) -> Vec<JobId> {
        let mut lingering = Vec::new();
        for (key @ (_, job), Revocation { at, .. }) in &self.revoked {
            if let Some(occupant @ Occupant::RevokedHandler) = self.taken.get_mut(key)
                && now.duration_since(*at) >= REVOCATION_GRACE
            {
                *occupant = Occupant::LingeringHandler;
                self.lingering_handlers += 1;
                lingering.push(job.clone());
            }
        }
        lingering
    }

    /// Checks that the other fields describe exactly the occupants of the slots.
    pub(crate) fn check_invariants(&self) {
        let mut queued = 0;
        let mut revoked = Vec::new();
        for (key, occupant) in &self.taken {
            match occupant {
                Occupant::Offer(_) => {}
                Occupant::Handler => queued += usize::from(self.queued.contains(key)),
                Occupant::RevokedHandler | Occupant::LingeringHandler => revoked.push(key),
            }
        }

        assert_eq!(self.queued.len(), queued, "the queued jobs");
        assert_eq!(Vec::from_iter(self.revoked.keys()), revoked, "the revoked handlers");
        assert_eq!(
            self.lingering_handlers,
            self.revoked.keys().filter(|key| self.is_lingering(key)).count(),
            "the lingering handlers"
        );
    }
}
