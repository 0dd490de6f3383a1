//! The abilities of a group of workers, in the form in which the lanes search them.
//!
//! A worker can provide thousands of shards, each of which has a lane. Every lane is matched again
//! when one shard moves, so a match must not scan the abilities.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::jobs::record::needs::Needs;

/// The distinct abilities of a set of workers.
pub(crate) type AbilitySets = BTreeSet<AbilitySet>;

/// The abilities of one worker, whatever the order in which it lists them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AbilitySet {
    sorted: Arc<[String]>,
    runs_unnamed_jobs: bool,
}

impl AbilitySet {
    pub(crate) fn new(abilities: &[String]) -> AbilitySet {
        let mut sorted = abilities.to_vec();
        // A registration usually consists of a few sorted runs, which the stable sort only merges.
        sorted.sort();
        AbilitySet {
            sorted: sorted.into(),
            runs_unnamed_jobs: Needs::default().task_is_in(abilities),
        }
    }

    pub(crate) fn to_vec(&self) -> Vec<String> {
        self.sorted.to_vec()
    }

    pub(super) fn contains(&self, ability: &String) -> bool {
        self.sorted.binary_search(ability).is_ok()
    }

    /// Returns the same as [`Needs::are_met_by`].
    pub(super) fn meets(&self, needs: &Needs) -> bool {
        // A named task is one of the entries.
        needs.as_slice().iter().all(|need| self.contains(need))
            && (self.runs_unnamed_jobs || !needs.task().is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn set_meets_the_same_needs_as_its_unsorted_list() {
        const ENTRIES: [&str; 5] = ["x86", "resize()", "()", "mail()", "gpu"];
        let subset = |bits: u32| -> Vec<String> {
            let chosen = ENTRIES.iter().enumerate().filter(|(at, _)| (bits >> at) & 1 == 1);
            chosen.map(|(_, entry)| (*entry).to_owned()).collect()
        };
        for abilities in (0..1 << ENTRIES.len()).map(subset) {
            let set = AbilitySet::new(&abilities);
            for needs in (0..1 << ENTRIES.len()).map(subset).map(Needs::from) {
                let expected = needs.are_met_by(&abilities);
                assert_eq!(set.meets(&needs), expected, "{needs:?} on {abilities:?}");
            }
        }
    }
}
