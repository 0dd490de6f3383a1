//! The counts of a queue, which come from the stats of its parent znodes.

use pinfold_client::{Error, Stat};
use serde::Serialize;

use super::excerpt::label;
use super::{Inspector, child_count};
use crate::lock::naming::ELECTION;

/// The number of jobs in each state, the number of workers, and the leading master.
#[derive(Debug, Serialize)]
pub struct QueueSummary {
    path: String,
    is_paused: bool,
    waiting: u64,
    assigned: u64,
    done: u64,
    dead: u64,
    workers: u64,
    /// The number of master candidates, including the leader.
    masters: usize,
    /// The ID of the leading master, if there is one and the user may read it.
    leader: Option<String>,
}

/// A reading of the counters from which a queue's throughput is computed.
///
/// The counters are those of the znodes ever created under `results` and `dead`, so deleting a
/// result or a dead letter does not change them.
#[derive(Clone, Copy, Debug)]
pub struct QueueTotals {
    /// The stat of the newest znode that [`Inspector::open`] requires. Its creation made the root a
    /// queue.
    pub created: Stat,
    /// The number of waiting jobs.
    pub waiting: u32,
    results: Stat,
    dead: Stat,
    /// The zxid of the latest restore, before and after the reading. A restore moves the counters.
    restore_zxids: [i64; 2],
}

impl QueueTotals {
    /// Returns the reading that the queue had when it was created.
    #[must_use]
    pub fn at_creation(&self) -> QueueTotals {
        let empty = |stat: &Stat| Stat { cversion: 0, num_children: 0, pzxid: 0, ..*stat };
        QueueTotals {
            waiting: 0,
            results: empty(&self.results),
            dead: empty(&self.dead),
            restore_zxids: self.restore_zxids.map(|zxid| zxid.min(self.created.czxid)),
            ..*self
        }
    }

    /// Returns how many results and how many dead letters were created since `earlier`. Returns
    /// `None` if the queue's znodes have been recreated or restored in between.
    pub fn finished_since(&self, earlier: &QueueTotals) -> Option<(u32, u32)> {
        // A znode that did not exist yet has a czxid of 0, and counters of 0.
        let is_same = |now: &Stat, earlier: &Stat| [0, now.czxid].contains(&earlier.czxid);
        let is_continued = self.created.czxid == earlier.created.czxid
            && self.restore_zxids == earlier.restore_zxids
            && is_same(&self.results, &earlier.results)
            && is_same(&self.dead, &earlier.dead);
        if !is_continued {
            return None;
        }
        let done = created_since(&self.results, &earlier.results);
        let dead = created_since(&self.dead, &earlier.dead);
        Some((done, dead))
    }
}

/// Returns how many children were created between two stats of one znode, modulo 2^31.
fn created_since(now: &Stat, earlier: &Stat) -> u32 {
    // `cversion` counts creations plus deletions, and `num_children` is their difference.
    let doubled = |stat: &Stat| stat.cversion.wrapping_add(stat.num_children);
    let difference = doubled(now).wrapping_sub(doubled(earlier));

    // The difference is negative after 2^30 creations, but also if `now` is the older reading.
    if difference < 0 && now.pzxid <= earlier.pzxid {
        return 0;
    }
    difference.cast_unsigned() / 2
}

pub(super) struct MasterElection {
    pub(super) candidates: usize,
    /// The ID of the leader.
    leader: Option<String>,
}

impl Inspector<'_> {
    /// Counts the jobs and workers without reading any job.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not read a parent znode.
    pub fn summary(&self) -> Result<QueueSummary, Error> {
        let layout = &self.layout;
        let count = |path: String| Ok::<_, Error>(child_count(self.tree.get(&path)?.as_ref()));
        let assignments = self.all_children(&layout.assign())?;
        let MasterElection { candidates: masters, leader } = self.masters()?;
        Ok(QueueSummary {
            path: layout.root().to_owned(),
            is_paused: self.has_marker(&layout.paused()),
            waiting: count(layout.jobs())?,
            assigned: assignments.iter().map(|(_, parent)| child_count(parent.as_ref())).sum(),
            done: count(layout.results())?,
            dead: count(layout.dead())?,
            workers: count(layout.workers())?,
            masters,
            leader,
        })
    }

    /// Reads the counters behind the queue's throughput.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not read a parent znode.
    pub fn totals(&self) -> Result<QueueTotals, Error> {
        let stat = |path: String| {
            Ok::<_, Error>(self.tree.get(&path)?.map(|znode| znode.stat).unwrap_or_default())
        };
        let jobs = stat(self.layout.jobs())?;
        let restore_zxid = self.tree.restore_zxid();
        Ok(QueueTotals {
            created: self.created,
            waiting: u32::try_from(jobs.num_children).unwrap_or(0),
            results: stat(self.layout.results())?,
            dead: stat(self.layout.dead())?,
            restore_zxids: [restore_zxid, self.tree.restore_zxid()],
        })
    }

    pub(super) fn masters(&self) -> Result<MasterElection, Error> {
        let (names, znodes): (Vec<_>, Vec<_>) =
            self.all_children(&self.layout.master())?.into_iter().unzip();
        let ranked = ELECTION.ranked(&names);
        let first =
            ranked.first().and_then(|first| names.iter().position(|name| name == first.name));
        let leader = first.and_then(|index| znodes[index].as_ref());
        Ok(MasterElection {
            candidates: ranked.len(),
            leader: leader.map(|znode| label(&String::from_utf8_lossy(&znode.data))),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn creations_are_counted_through_deletions_and_overflow() {
        let stat = |created: i32, deleted: i32| Stat {
            cversion: created.wrapping_add(deleted),
            num_children: created.wrapping_sub(deleted),
            ..Stat::default()
        };
        assert_eq!(created_since(&stat(25, 25), &stat(10, 0)), 15);
        assert_eq!(created_since(&stat((1 << 30) + 5, 1 << 30), &stat((1 << 30) - 5, 0)), 10);
        assert_eq!(created_since(&stat(10, 0), &stat(25, 0)), 0, "a restore lowers the counters");
    }

    #[test]
    fn total_keeps_rising_after_a_billion_jobs() {
        for count in [(1 << 30) - 1, 1 << 30, i32::MAX] {
            let stat = Stat { cversion: count.wrapping_mul(2), pzxid: 7, ..Stat::default() };
            let totals = QueueTotals {
                created: Stat::default(),
                waiting: 0,
                results: stat,
                dead: stat,
                restore_zxids: [0; 2],
            };
            let count = count.cast_unsigned();
            assert_eq!(totals.finished_since(&totals.at_creation()), Some((count, count)));
        }
    }
}
