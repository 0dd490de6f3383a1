//! The due jobs of one lane that have the same limit, or none.
//!
//! A queue is *open* while its limit has room. It has a line of jobs for each pair, and *shows*
//! the first job of a line to its lane once that pair's turn is near. Opening and closing a queue
//! therefore cost little, however many pairs share its limit.

use super::promotion::{Age, Count};
use super::ring::{Line, Lines, ListedPlace, PairId, Ring};
use crate::base::packed_map::PackedMap;
use crate::jobs::record::compact::CompactId;

pub(super) type QueueId = u64;

/// The queue of a lane's jobs without a limit.
pub(super) const UNLIMITED: QueueId = 0;

/// The jobs that the queues of a lane show.
pub(super) type Heads = Lines<QueueId>;

#[derive(Debug)]
pub(super) struct Queue {
    id: QueueId,
    /// The number of jobs that the limit allows to start now.
    pub(super) room: u32,
    pub(super) shown: PackedMap<PairId, Line>,
    pub(super) unshown: Lines,
    pub(super) ages: PackedMap<Age>,
    /// The assignments for which the queue was eligible.
    pub(super) count: Count,
    /// The total of the lane's count when `count` was last brought up to date.
    pub(super) counted_through: u64,
}

impl Queue {
    /// Creates an empty queue. With a limit, it is closed until it learns of its room.
    pub(super) fn new(id: QueueId, lane_count: Count) -> Queue {
        Queue {
            id,
            room: if id == UNLIMITED { u32::MAX } else { 0 },
            shown: PackedMap::default(),
            unshown: Lines::default(),
            ages: PackedMap::default(),
            count: Count::NEW,
            counted_through: lane_count.total,
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.room > 0
    }

    pub(super) fn line(&self, pair: PairId) -> Option<&Line> {
        self.shown.get(pair).or_else(|| self.unshown.get(pair))
    }

    /// Returns the jobs before and after `job`, which is in the line of `pair`.
    pub(super) fn neighbors(&self, pair: PairId, job: CompactId) -> [Option<CompactId>; 2] {
        match self.line(pair) {
            Some(line) => [line.key_before(job), line.keys_from(job).nth(1)],
            None => [None, None],
        }
    }

    pub(super) fn insert(&mut self, age: Age, place: ListedPlace, heads: &mut Heads) {
        self.ages.add(age);
        let Some(line) = self.shown.get_mut(place.pair) else {
            if self.id != UNLIMITED {
                return self.unshown.insert(place, age.job, ());
            }
            // This queue never closes, so it can show all of its lines.
            let mut line = Line::default();
            line.add(age.job);
            self.shown.insert(place.pair, line);
            return heads.insert(place, age.job, self.id);
        };
        if let Some(head) = line.first_key().filter(|head| age.job < *head) {
            heads.insert(place, age.job, self.id);
            heads.remove(place.pair, head);
        }
        line.add(age.job);
    }

    pub(super) fn remove(&mut self, age: Age, place: ListedPlace, heads: &mut Heads) {
        self.ages.remove(age);
        let Some(line) = self.shown.get_mut(place.pair) else {
            return self.unshown.remove(place.pair, age.job);
        };
        line.remove(age.job);
        if let Some(head) = line.first_key() {
            heads.insert(place, head, self.id);
        } else {
            self.shown.remove(place.pair);
        }
        heads.remove(place.pair, age.job);
    }

    pub(super) fn show(&mut self, place: ListedPlace, heads: &mut Heads) {
        if let Some(line) = self.unshown.remove_line(place.pair)
            && let Some(head) = line.first_key()
        {
            heads.insert(place, head, self.id);
            self.shown.insert(place.pair, line);
        }
    }

    pub(super) fn hide(&mut self, place: ListedPlace, heads: &mut Heads) {
        if let Some(line) = self.shown.remove(place.pair)
            && let Some(head) = line.first_key()
        {
            heads.remove(place.pair, head);
            self.unshown.insert_line(place, line);
        }
    }

    fn hide_all(&mut self, ring: &Ring, heads: &mut Heads) {
        while let Some(pair) = self.shown.first_key() {
            self.hide(ring.place(pair), heads);
        }
    }

    pub(super) fn set_room(&mut self, room: u32, ring: &Ring, heads: &mut Heads) {
        self.room = room;
        // With many pairs, the queue may open again before most have their turn. The lane then
        // hides each line only when it reaches it.
        if room == 0 && self.shown.len() == 1 {
            self.hide_all(ring, heads);
        }
    }

    /// Returns the first job in the order of the ring, even if the queue is closed.
    pub(super) fn first(&mut self, ring: &Ring, heads: &mut Heads) -> Option<Rank> {
        self.hide_all(ring, heads);
        let place = self.unshown.next(None, ring)?;
        Some(Rank { place, job: self.unshown.get(place.pair)?.first_key()? })
    }
}

/// The position of a job in the order of the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    pub(super) place: ListedPlace,
    pub(super) job: CompactId,
}
