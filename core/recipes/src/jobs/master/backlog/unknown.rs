//! Finds the waiting jobs whose task no worker has. This module reads no clock.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::Backlog;
use crate::jobs::record::needs::task_ability;

/// The time between two checks. A task is reported if it is missing in two checks in a row,
/// which gives its worker time to start.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The number of tasks that one master reports at most.
const MAX_REPORTED: usize = 100;

/// The tasks that waiting jobs need and no registered worker has.
#[derive(Debug, Default)]
pub(crate) struct UnknownTasks {
    missing: BTreeSet<String>,
    reported: BTreeSet<String>,
    next_check: Option<Instant>,
}

impl UnknownTasks {
    pub(crate) fn next_timer(&self) -> Option<Instant> {
        self.next_check
    }

    /// Returns the names of the tasks to report. Each name is returned once.
    pub(crate) fn check(&mut self, backlog: &Backlog, now: Instant) -> Vec<String> {
        if self.next_check.is_some_and(|at| now < at) {
            return Vec::new();
        }
        let lanes = &backlog.lanes.unserved;
        let abilities = &backlog.lanes.abilities;
        // A queue without workers is not a sign of a wrong name.
        if lanes.is_empty() || abilities.is_empty() {
            self.missing = BTreeSet::new();
            self.next_check = None;
            return Vec::new();
        }

        let is_missing = |name: &&str| {
            let ability = task_ability(name);
            !name.is_empty() && !abilities.iter().any(|set| set.contains(&ability))
        };
        let names = lanes.keys().map(|lane| lane.needs.task()).filter(is_missing);
        let before = std::mem::replace(&mut self.missing, names.map(str::to_owned).collect());
        self.next_check = Some(now + CHECK_INTERVAL);

        let is_new = |name: &&String| {
            self.reported.len() < MAX_REPORTED && self.reported.insert((*name).clone())
        };
        self.missing.intersection(&before).filter(is_new).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::jobs::master::backlog::AbilitySet;
    use crate::jobs::master::backlog::lanes::LaneKey;
    use crate::jobs::model::isolation::JobKind;

    #[test]
    fn task_is_reported_once_if_it_stays_unknown() {
        let mut backlog = Backlog::new(16, 1_024, 0);
        let mut unknown = UnknownTasks::default();
        for needs in [&["typo()"][..], &["late()"], &["add()", "gpu"]] {
            let needs = needs.iter().map(|need| (*need).to_owned()).collect::<Vec<_>>().into();
            backlog.lanes.entry(&Arc::new(LaneKey {
                hash: 0,
                needs,
                needs_master: false,
                kind: JobKind::New,
                needs_own_process: false,
                is_fair: false,
                inherits_limit: false,
            }));
        }
        let start = Instant::now();
        assert!(unknown.check(&backlog, start).is_empty() && unknown.next_timer().is_none());
        let [add, late] = ["add()", "late()"].map(|task| AbilitySet::new(&[task.to_owned()]));
        backlog.serve(&[add.clone()].into(), &BTreeSet::new());
        assert!(unknown.check(&backlog, start).is_empty());
        backlog.serve(&[add, late].into(), &BTreeSet::new());
        assert_eq!(unknown.check(&backlog, start + CHECK_INTERVAL), ["typo"]);
        assert!(unknown.check(&backlog, start + 2 * CHECK_INTERVAL).is_empty());
    }
}
