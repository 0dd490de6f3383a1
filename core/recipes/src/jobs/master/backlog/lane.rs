//! The due jobs of one kind with the same needs, in the order of the ring and of their waits.
//!
//! A lane merges its open [queues](super::queue). A closed queue drops out of its indexes, so it
//! adds nothing to the cost of choosing the next job. The jobs of a lane without fairness keys
//! form one pair for each priority, which puts them in the order of their IDs.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap, VecDeque};

use rustc_hash::FxHashMap;

use super::cache::Records;
use super::promotion::{Age, Count};
use super::queue::{Heads, Queue, QueueId, Rank, UNLIMITED};
use super::ring::{ListedPlace, PairId, Ring};
use super::{LaneId, Slot};
use crate::base::packed_map::PackedMap;
use crate::jobs::record::compact::CompactId;

/// One of the longest-waiting jobs of a lane.
#[derive(Clone, Copy, Debug)]
pub(super) struct Waiter {
    pub(super) age: Age,
    /// The total of the lane's count from which the job can be promoted.
    pub(super) overdue_at: u64,
}

#[derive(Debug)]
pub(super) struct Lane {
    pub(super) id: LaneId,
    /// The positions of the ability lists that can run the lane. Empty unless it is served.
    pub(super) groups: Vec<usize>,
    /// The number of jobs in all queues.
    pub(super) len: usize,
    pub(super) records: Records,
    /// The assignments for which the lane was eligible.
    pub(super) count: Count,
    queues: FxHashMap<QueueId, Box<Queue>>,
    heads: Heads,
    /// For each open queue, a place that none of its unshown lines precedes.
    unshown: PackedMap<(ListedPlace, QueueId)>,
    /// The longest-waiting job of each open queue.
    ages: PackedMap<(Age, QueueId)>,
    /// The results of the methods of these names, or empty if the lane has changed since.
    first: Vec<Rank>,
    longest_waiting: Vec<Waiter>,
}

impl Lane {
    pub(super) fn new(id: LaneId, groups: Vec<usize>) -> Lane {
        Lane {
            id,
            groups,
            len: 0,
            records: Records::default(),
            count: Count::NEW,
            queues: FxHashMap::default(),
            heads: Heads::default(),
            unshown: PackedMap::default(),
            ages: PackedMap::default(),
            first: Vec::new(),
            longest_waiting: Vec::new(),
        }
    }

    /// Returns `true` if the limits allow one of the lane's jobs to start.
    pub(super) fn is_open(&self) -> bool {
        !self.ages.is_empty()
    }

    pub(super) fn runs_on(&self, group: usize) -> bool {
        self.groups.binary_search(&group).is_ok()
    }

    pub(super) fn queue(&self, id: QueueId) -> &Queue {
        &self.queues[&id]
    }

    /// Changes a queue, which exists for as long as it has jobs.
    pub(super) fn change<T>(
        &mut self,
        id: QueueId,
        change: impl FnOnce(&mut Queue, &mut Heads) -> T,
    ) -> T {
        self.first.clear();
        self.longest_waiting.clear();
        self.records.on_order_changed();
        self.reindex(id, change)
    }

    /// Applies `change` to a queue, and updates the queue's entries in the indexes.
    fn reindex<T>(&mut self, id: QueueId, change: impl FnOnce(&mut Queue, &mut Heads) -> T) -> T {
        let queue = self.queues.entry(id).or_insert_with(|| Box::new(Queue::new(id, self.count)));
        // The count is brought up to date first, because the change can open or close the queue.
        queue.count = queue.count_within(self.count);
        queue.counted_through = self.count.total;

        let bound =
            |queue: &Queue| if queue.is_open() { queue.unshown.lower_bound() } else { None };
        let age = |queue: &Queue| if queue.is_open() { queue.ages.first_key() } else { None };
        let bound_before = bound(queue);
        let age_before = age(queue);

        self.len -= queue.ages.len();
        let result = change(queue, &mut self.heads);
        self.len += queue.ages.len();

        replace_entry(&mut self.unshown, id, bound_before, bound(queue));
        replace_entry(&mut self.ages, id, age_before, age(queue));
        if queue.ages.is_empty() {
            self.queues.remove(&id);
        }
        result
    }

    /// Counts an assignment for which the lane's open queues were eligible.
    pub(super) fn count_assignment(&mut self, is_promotion: bool) {
        self.count.total += 1;
        if is_promotion {
            self.count.restart();
            self.longest_waiting.clear();
        }
    }

    /// Returns the first pair in an open queue, or the one after the `previous` result. All open
    /// queues then show their lines of that pair, and its first head is in one of them.
    fn next_pair(&mut self, previous: Option<ListedPlace>, ring: &Ring) -> Option<ListedPlace> {
        loop {
            let next = self.heads.next(previous, ring);
            if let Some((bound, id)) = self.unshown.first_key()
                && next.is_none_or(|next| bound <= next)
            {
                self.reindex(id, |queue, heads| queue.show(ring.place(bound.pair), heads));
                continue;
            }

            let place = next?;
            let (_, id) = *self.heads.get(place.pair)?.first()?;
            if id == UNLIMITED || self.queue(id).is_open() {
                return Some(place);
            }
            self.reindex(id, |queue, heads| queue.hide(place, heads));
        }
    }

    /// Returns the jobs of a pair from [`Lane::next_pair`], oldest first.
    fn jobs_of(
        &self,
        pair: PairId,
    ) -> Merge<CompactId, impl Iterator<Item = (CompactId, QueueId)>> {
        let heads = self.heads.get(pair).into_iter().flat_map(|heads| heads.iter().copied());
        Merge::new(heads.filter(|(_, id)| self.queue(*id).is_open()))
    }

    /// Returns the jobs that can be assigned next without a promotion, in order.
    pub(super) fn first(&mut self, ring: &Ring) -> &[Rank] {
        // An assignment from another lane can have moved a pair.
        let has_moved = |rank: &Rank| ring.place(rank.place.pair) != rank.place;
        if self.id.is_fair && self.first.iter().any(has_moved) {
            self.first.clear();
        }
        if self.first.is_empty() {
            self.find_first(ring);
        }
        &self.first
    }

    fn find_first(&mut self, ring: &Ring) {
        let max_len = self.id.lookahead();
        if max_len == 1 {
            if let Some(place) = self.next_pair(None, ring)
                && let Some(job) = self.heads.get(place.pair).and_then(PackedMap::first_key)
            {
                self.first.push(Rank { place, job });
            }
            return;
        }

        let mut first = std::mem::take(&mut self.first);
        while first.len() < max_len
            && let Some(place) = self.next_pair(first.last().map(|rank| rank.place), ring)
        {
            let mut jobs = self.jobs_of(place.pair);
            while first.len() < max_len
                && let Some((job, _)) = jobs.next(|id| self.queue(id).shown.get(place.pair))
            {
                first.push(Rank { place, job });
            }
        }
        self.first = first;
    }

    /// Returns the longest wait in an open queue.
    pub(super) fn age(&self) -> Option<Age> {
        self.ages.first_key().map(|(age, _)| age)
    }

    /// Returns the jobs that can be promoted next, in order.
    pub(super) fn longest_waiting(&mut self, slots: &PackedMap<CompactId, Slot>) -> &[Waiter] {
        if self.longest_waiting.is_empty() {
            let mut ages = Merge::new(self.ages.keys());
            while self.longest_waiting.len() < self.id.lookahead()
                && let Some((age, id)) = ages.next(|id| Some(&self.queues[&id].ages))
                && let Some(metadata) = slots.get(age.job).and_then(Slot::metadata)
            {
                let missing = self.queues[&id].count_within(self.count).missing_for(metadata);
                self.longest_waiting.push(Waiter { age, overdue_at: self.count.total + missing });
            }
        }
        &self.longest_waiting
    }

    /// Predicts up to `max_len` successive assignments, as far as the limits have room for them.
    pub(super) fn upcoming(&mut self, max_len: usize, ring: &Ring) -> Vec<Rank> {
        let lookahead = self.id.lookahead();
        let quota = |queue: &Queue| (queue.room as usize).max(lookahead).min(queue.ages.len());
        let open = self.ages.keys().take(max_len);
        let max_len = max_len.min(open.map(|(_, id)| quota(self.queue(id))).sum());

        let mut places = Vec::new();
        while places.len() < max_len
            && let Some(place) = self.next_pair(places.last().copied(), ring)
        {
            places.push(place);
        }

        // The pairs of one priority take turns until they are empty or their limits are full.
        let mut upcoming = Vec::with_capacity(max_len);
        let mut quotas = FxHashMap::default();
        for places in places.chunk_by(|one, next| one.priority == next.priority) {
            let mut turns: VecDeque<_> =
                places.iter().map(|place| (*place, Box::new(self.jobs_of(place.pair)))).collect();
            while upcoming.len() < max_len
                && let Some((place, mut jobs)) = turns.pop_front()
            {
                let line = |id| self.queue(id).shown.get(place.pair).filter(|_| quotas[&id] > 0);
                let Some((job, id)) = jobs.next(line) else { continue };
                let left = quotas.entry(id).or_insert_with(|| quota(self.queue(id)));
                if *left > 0 {
                    *left -= 1;
                    upcoming.push(Rank { place, job });
                }
                turns.push_back((place, jobs));
            }
        }
        upcoming
    }

    pub(super) fn limited_queues(&self) -> impl Iterator<Item = QueueId> {
        self.queues.keys().copied().filter(|id| *id != UNLIMITED)
    }

    /// Checks that the lane's indexes hold exactly the entries that its queues imply.
    pub(super) fn check_invariants(&self) {
        let mut len = 0;
        let mut heads = 0;
        let mut ages = BTreeSet::new();
        let mut unshown = BTreeSet::new();
        for (&id, queue) in &self.queues {
            let mut jobs = queue.unshown.checked_job_count();
            for (pair, line) in queue.shown.iter() {
                let head = line.first_key().and_then(|head| self.heads.get(*pair)?.get(head));
                assert_eq!(head, Some(&id), "the head of a shown line");
                jobs += line.len();
                heads += 1;
            }
            assert!(jobs > 0, "queue {id} is empty");
            assert_eq!(queue.ages.len(), jobs, "the ages of queue {id}");

            len += jobs;
            if queue.is_open() {
                ages.extend(queue.ages.first_key().map(|age| (age, id)));
                unshown.extend(queue.unshown.lower_bound().map(|place| (place, id)));
            }
        }

        assert_eq!(self.len, len, "the length of a lane");
        assert_eq!(self.heads.checked_job_count(), heads, "the heads of a lane");
        assert!(self.ages.keys().eq(ages), "the ages of a lane differ from its open queues");
        assert!(
            self.unshown.keys().eq(unshown),
            "the bounds of a lane differ from its open queues"
        );
    }
}

fn replace_entry<K: Copy + Ord>(
    index: &mut PackedMap<(K, QueueId)>,
    queue: QueueId,
    before: Option<K>,
    after: Option<K>,
) {
    if before == after {
        return;
    }
    if let Some(after) = after {
        index.add((after, queue));
    }
    if let Some(before) = before {
        index.remove((before, queue));
    }
}

/// Merges one sorted set of each queue, and visits only the queues that it reaches.
struct Merge<K, I: Iterator> {
    /// The first key of each set, in ascending order.
    heads: std::iter::Peekable<I>,
    /// The next key of each set whose first key has been returned.
    successors: BinaryHeap<Reverse<(K, QueueId)>>,
    previous: Option<(K, QueueId)>,
}

impl<K: Copy + Ord + 'static, I: Iterator<Item = (K, QueueId)>> Merge<K, I> {
    fn new(heads: I) -> Self {
        Merge { heads: heads.peekable(), successors: BinaryHeap::new(), previous: None }
    }

    /// Returns the next key and its queue. `set_of` returns `None` to skip the rest of a set.
    fn next<'a>(
        &mut self,
        set_of: impl FnOnce(QueueId) -> Option<&'a PackedMap<K>>,
    ) -> Option<(K, QueueId)> {
        if let Some((key, id)) = self.previous
            && let Some(successor) = set_of(id).and_then(|set| set.keys_from(key).nth(1))
        {
            self.successors.push(Reverse((successor, id)));
        }
        let successor = self.successors.peek();
        let head = self.heads.next_if(|head| successor.is_none_or(|Reverse(other)| head < other));
        self.previous = head.or_else(|| Some(self.successors.pop()?.0));
        self.previous
    }
}
