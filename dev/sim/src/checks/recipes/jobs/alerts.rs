//! Checks that each failure submits its `on_failure` job, in the same multi.
//!
//! A job with the key [`ALERT_KEY`] is only left out if another one was unfinished while the
//! failing job was in its last stage. A job that has been replaced need not submit one.

use std::collections::{BTreeMap, BTreeSet};

use pinfold_state::{TreeEvent, TreeEventKind};

use super::{ALERT_KEY, JobChecks, Sequel, Stage, parse};

/// The jobs with `on_failure` that one log entry fails, and whether each needs a new job.
pub(super) struct Failures(BTreeMap<String, bool>);

impl JobChecks {
    /// Returns the failures among `events`, which have not been processed yet.
    pub(super) fn failures(&self, events: &[TreeEvent]) -> Failures {
        let failure = |event: &TreeEvent| {
            let (name, stage) = parse(&event.path)?;
            let job = self.jobs.get(name).filter(|job| job.call.has_on_failure)?;
            let is_purged = match (stage, event.kind, job.mark) {
                (Stage::Dead, TreeEventKind::Created, _) => false,
                // The job leaves no dead letter, because an operator has already dealt with it.
                (Stage::Assigned, TreeEventKind::Deleted, Some(Sequel::Retry | Sequel::Forget)) => {
                    self.removals.selects(name, job)
                }
                _ => return None,
            };
            let mut alerts = self.jobs.values().filter(|other| other.head["key"] == ALERT_KEY);
            let is_duplicate =
                job.call.shares_alert && alerts.any(|it| it.was_unfinished_after(job.since));
            let is_replaced = job.head["replace"] == true && job.lost_key_at > 0;
            Some((name.to_owned(), !is_purged && !is_duplicate && !is_replaced))
        };
        Failures(events.iter().filter_map(failure).collect())
    }
}

impl Failures {
    /// Checks the failures that the new `on_failure` jobs of the log entry name.
    pub(super) fn check(&self, announced: &[String]) -> Result<(), String> {
        let distinct: BTreeSet<_> = announced.iter().collect();
        verify!(
            distinct.len() == announced.len()
                && distinct.iter().all(|name| self.0.contains_key(*name))
                && self.0.iter().all(|(name, is_due)| !is_due || distinct.contains(name)),
            "{:?} failed, but on_failure was called for {announced:?}",
            self.0.keys()
        )
    }
}
