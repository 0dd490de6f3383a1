//! Checks what the versions of one App keep through their deployments.
//!
//! - At every zxid, the remote jobs have no more assignments than the widest version's limit.
//! - A schedule that is renamed, or removed and declared again, continues with its due times.

use std::collections::{BTreeMap, BTreeSet};

use pinfold_state::{StateMachine, TreeEvent, TreeEventKind};

use super::assignments::read_head;

/// The root of the App.
pub(crate) const DEPLOYED: &str = "/deployed";
/// The highest `max_running` that a version defines.
pub(crate) const MAX_RUNNING: usize = 2;
/// The interval of the schedule that has a different name in each version, in milliseconds.
pub(crate) const INTERVAL_MS: i64 = 700;

#[derive(Default)]
pub(crate) struct DeploymentChecks {
    /// The paths of the assignments of remote jobs.
    assigned: BTreeSet<String>,
    /// The latest due time that has had a job, or 0, by the path of the schedule's current record.
    last_due: BTreeMap<String, i64>,
    latest_ms: i64,
    /// Whether the clock has gone back, after which a schedule may start over.
    was_set_back: bool,
}

impl DeploymentChecks {
    /// Processes the tree events of an entry that the leader stamped with `now_ms`.
    pub(crate) fn on_change(
        &mut self,
        events: &[TreeEvent],
        now_ms: i64,
        state: &StateMachine,
    ) -> Result<(), String> {
        self.was_set_back |= now_ms < self.latest_ms;
        self.latest_ms = self.latest_ms.max(now_ms);

        // A record that is deleted passes its due time on to one that the same entry creates.
        let mut moved = 0;
        for event in events {
            let path = &*event.path;
            let Some(rest) = path.strip_prefix(DEPLOYED) else { continue };
            let head = || read_head(state, path).unwrap_or_default();
            match (&rest.split('/').collect::<Vec<_>>()[1..], event.kind) {
                (["schedules" | "retired", _], TreeEventKind::Deleted) => {
                    moved = self.last_due.remove(path).unwrap_or(0);
                }
                (["schedules", _], TreeEventKind::Created)
                | (["retired", _], TreeEventKind::Created | TreeEventKind::DataChanged) => {
                    self.last_due.insert(path.to_owned(), moved);
                }
                (["tasks", _], TreeEventKind::Created) if head()["turn"].is_null() => {
                    self.on_submitted(head()["id"].as_str().unwrap_or_default())?;
                }
                (["assign", _, _], TreeEventKind::Created) if head()["own"].is_array() => {
                    self.assigned.insert(path.to_owned());
                    let count = self.assigned.len();
                    verify!(
                        count <= MAX_RUNNING,
                        "{count} remote jobs are assigned after {path}, but no version allows more \
                         than {MAX_RUNNING}"
                    )?;
                }
                (["assign", _, _], TreeEventKind::Deleted) => _ = self.assigned.remove(path),
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks a new job with this submission ID, if a schedule has submitted it.
    fn on_submitted(&mut self, id: &str) -> Result<(), String> {
        let Some((name, Ok(due))) = id.split_once('@').map(|(name, due)| (name, due.parse()))
        else {
            return Ok(());
        };
        let last = self.last_due.insert(format!("{DEPLOYED}/schedules/{name}"), due).unwrap_or(0);
        verify!(
            last == 0 || self.was_set_back || (last < due && (due - last) % INTERVAL_MS == 0),
            "schedule {name} has submitted a job for {due}, which does not follow {last}"
        )
    }
}
