//! Checks that the sets, the slots and the counters of a table agree with its entries.

use std::collections::BTreeSet;

use super::{Entry, InputState, JobTable, Stage};
use crate::base::invariants::should_check;

impl JobTable {
    /// Panics if the table is inconsistent. Does nothing outside of tests and simulations.
    pub(crate) fn check_invariants(&self) {
        if !should_check(self.entries.len()) {
            return;
        }
        self.slots.check_invariants();
        for entry in self.entries.values() {
            self.check_entry(entry);
        }

        let keys = |is_in_set: fn(&Stage) -> bool| -> BTreeSet<_> {
            self.entries.values().filter(|entry| is_in_set(&entry.stage)).map(Entry::key).collect()
        };
        assert_eq!(self.waiting, keys(|stage| matches!(stage, Stage::Waiting)), "waiting jobs");
        assert_eq!(
            self.starting,
            keys(|stage| matches!(stage, Stage::Starting(_))),
            "starting jobs"
        );
        assert_eq!(self.ready, keys(|stage| matches!(stage, Stage::Ready)), "ready jobs");

        // More replies are awaited if a later assignment has replaced an entry that was settling.
        let settlements = self.entries.values().filter(|entry| entry.settling).count();
        let writes = settlements + usize::from(self.is_record_due);
        assert!(self.replies.awaited() >= writes, "a write is not counted as awaited");
    }

    /// Checks that an entry has what it needs to leave its stage.
    fn check_entry(&self, entry: &Entry) {
        let key = entry.key();
        let (_, job) = &key;
        let stage = &entry.stage;
        if entry.settling {
            let has_ended =
                matches!(stage, Stage::Running | Stage::Refused | Stage::Interrupted(_));
            assert!(has_ended, "{job} is {stage:?} during its settlement");
            return;
        }

        match stage {
            Stage::Offered => assert!(self.slots.has_offer(&key), "{job} has no deadline"),
            Stage::Starting(_) | Stage::Resolving(_) | Stage::Ready => {
                assert!(self.slots.has_handler(&key), "{job} is {stage:?} without a slot");
            }
            Stage::Handed => {
                assert!(self.handed.contains(&key), "{job} cannot be admitted");
                assert!(self.slots.has_offer(&key) && self.is_watched, "{job} is never taken back");
            }
            Stage::Running => {
                assert!(
                    entry.is_recorded || self.is_watched,
                    "the start of {job} is never recorded"
                );
            }
            Stage::Interrupted(_) => {
                assert!(self.interrupted.contains(&key), "{job} is never settled");
            }
            Stage::Waiting | Stage::Refused => {}
        }

        if matches!(stage, Stage::Ready | Stage::Handed | Stage::Running) {
            assert!(matches!(entry.inputs, InputState::Ready(_)), "{job} lacks its inputs");
        }
    }
}
