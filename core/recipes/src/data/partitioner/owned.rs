//! The items that a member owns, as shared by its background task and the application.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use pinfold_system::internal::lock;
use tokio::sync::Notify;

use super::PartitionEvent;
use crate::base::events::EventQueue;
use crate::base::failpoint::{Failpoint, is_planted};
use crate::lock::hold::{Hold, release_shared_claim};

/// The reasons that the work of a run receives when it must stop although its item is not lost.
const REVOKED: &str = "the item was assigned to another member";
const STOPPING: &str = "the partitioner is stopping";

/// The claims of a member. Their changes are reported as events until a run takes over.
#[derive(Debug)]
pub(super) struct OwnedItems {
    state: Mutex<State>,
    pub(super) events: EventQueue<PartitionEvent>,
    /// Notified when an item becomes ready for a run, and when the run is stopped.
    pub(super) run_changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    entries: BTreeMap<String, OwnedItem>,
    /// The items that were lost after they had been revoked, and whose release is still to come,
    /// each with the token of the lost claim.
    unreleased: BTreeMap<String, i64>,
    run: Option<RunState>,
}

#[derive(Debug)]
pub(super) struct OwnedItem {
    pub(super) hold: Arc<Hold>,
    /// Whether the item has left this member's share.
    pub(super) is_revoked: bool,
}

#[derive(Debug, Default)]
struct RunState {
    /// The owned items whose work has yet to be called.
    ready: BTreeSet<String>,
    /// The items whose work is running, or whose backoff has not passed. They are not claimed
    /// again, so two calls for one item never overlap.
    busy: BTreeSet<String>,
    is_stopping: bool,
}

/// The next action of a run.
pub(super) enum NextCall {
    /// Call the work for this item.
    Begin(String, Arc<Hold>),
    Wait,
    Stop,
}

impl OwnedItem {
    /// Returns `true` if this is the claim with `token`. `None` matches any claim.
    fn matches(&self, token: Option<i64>) -> bool {
        token.is_none_or(|token| token == self.hold.token())
    }
}

impl OwnedItems {
    pub(super) fn new() -> OwnedItems {
        let state = Mutex::default();
        OwnedItems { state, events: EventQueue::new(), run_changed: Notify::new() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Returns each owned item with its hold, which may have been lost just now.
    pub(super) fn holds(&self) -> Vec<(String, Arc<Hold>)> {
        let state = self.state();
        state.entries.iter().map(|(item, entry)| (item.clone(), entry.hold.clone())).collect()
    }

    pub(super) fn hold(&self, item: &str) -> Option<Arc<Hold>> {
        self.state().entries.get(item).map(|entry| entry.hold.clone())
    }

    /// Returns `true` if `item` is not owned, and a run would accept it now.
    pub(super) fn can_claim(&self, item: &str) -> bool {
        let state = self.state();
        !state.entries.contains_key(item)
            && state.run.as_ref().is_none_or(|run| !run.is_stopping && !run.busy.contains(item))
    }

    pub(super) fn gain(&self, item: String, hold: Hold) {
        let token = hold.token();
        let mut state = self.state();
        state.entries.insert(item.clone(), OwnedItem { hold: Arc::new(hold), is_revoked: false });
        if let Some(run) = &mut state.run {
            run.ready.insert(item);
            self.run_changed.notify_waiters();
        } else {
            self.events.push(PartitionEvent::Gained { item, token });
        }
    }

    /// Revokes the items that are not in `share`.
    pub(super) fn revoke_outside(&self, share: &BTreeSet<String>) {
        let State { entries, run, .. } = &mut *self.state();
        entries.retain(|item, entry| {
            if share.contains(item) || std::mem::replace(&mut entry.is_revoked, true) {
                return true;
            }
            let Some(run) = run else {
                self.events.push(PartitionEvent::Revoked { item: item.clone() });
                return true;
            };
            entry.hold.dismiss(REVOKED);
            let is_in_use = run.busy.contains(item);
            if !is_in_use || is_planted(&entry.hold.client, Failpoint::ReleaseRunningItem) {
                tokio::spawn(release_shared_claim(entry.hold.clone()));
            }
            is_in_use
        });
    }

    /// Removes a lost item and reports the loss. Returns `None` if the item has since been released
    /// or claimed again.
    pub(super) fn take_lost(&self, item: &str, token: i64, reason: String) -> Option<Arc<Hold>> {
        let mut state = self.state();
        let entry = state.remove(item, token)?;
        if state.run.is_some() {
            entry.hold.report_loss(reason);
        } else {
            if entry.is_revoked {
                state.unreleased.insert(item.to_owned(), token);
            }
            self.events.push(PartitionEvent::Lost { item: item.to_owned(), reason });
        }
        Some(entry.hold)
    }

    /// Removes an item that the application releases. Returns `None` if the release belongs to an
    /// earlier claim, or if the item is not owned.
    pub(super) fn take_released(&self, item: &str, token: Option<i64>) -> Option<Arc<Hold>> {
        let State { entries, unreleased, .. } = &mut *self.state();
        let Some(entry) = entries.get(item).filter(|entry| entry.matches(token)) else {
            // The release of an even earlier claim is not the one that is still to come.
            if unreleased.get(item).is_some_and(|lost| token.is_none_or(|token| token >= *lost)) {
                unreleased.remove(item);
            }
            return None;
        };

        let is_late = unreleased.remove(item).is_some() && !entry.is_revoked;
        if is_late { None } else { entries.remove(item).map(|entry| entry.hold) }
    }

    pub(super) fn take_all(&self) -> Vec<Arc<Hold>> {
        let entries = std::mem::take(&mut self.state().entries);
        entries.into_values().map(|entry| entry.hold).collect()
    }

    /// Hands the current and all later claims to a run. Returns `false` if one has already begun.
    pub(super) fn begin_run(&self) -> bool {
        let mut state = self.state();
        if state.run.is_some() {
            return false;
        }
        state.entries.retain(|_, entry| !entry.is_revoked);
        state.unreleased.clear();
        let ready = state.entries.keys().cloned().collect();
        state.run = Some(RunState { ready, ..RunState::default() });
        true
    }

    /// Takes an item whose work must be called. It is busy until [`OwnedItems::set_idle`].
    pub(super) fn next_call(&self) -> NextCall {
        let State { entries, run, .. } = &mut *self.state();
        let Some(run) = run.as_mut().filter(|run| !run.is_stopping) else { return NextCall::Stop };
        while let Some(item) = run.ready.pop_first() {
            if let Some(entry) = entries.get(&item).filter(|entry| entry.hold.is_held()) {
                run.busy.insert(item.clone());
                return NextCall::Begin(item, entry.hold.clone());
            }
        }
        NextCall::Wait
    }

    /// Removes an item whose work has ended, so that the caller can release it. A stopping member
    /// keeps its share until it leaves, because no other member would claim those items.
    pub(super) fn take_finished(&self, item: &str, token: i64) -> Option<OwnedItem> {
        let mut state = self.state();
        let is_stopping = state.run.as_ref().is_some_and(|run| run.is_stopping);
        if is_stopping && !state.entries.get(item)?.is_revoked {
            return None;
        }
        state.remove(item, token)
    }

    /// Allows a busy item to be claimed again.
    pub(super) fn set_idle(&self, item: &str) {
        if let Some(run) = &mut self.state().run {
            run.busy.remove(item);
        }
    }

    /// Tells the work of all items to stop, and lets the run begin no further call.
    pub(super) fn stop_run(&self) {
        let State { entries, run, .. } = &mut *self.state();
        if let Some(run) = run
            && !std::mem::replace(&mut run.is_stopping, true)
        {
            entries.values().for_each(|entry| entry.hold.dismiss(STOPPING));
            self.run_changed.notify_waiters();
        }
    }
}

impl State {
    /// Removes `item` if it is owned under the claim with `token`.
    fn remove(&mut self, item: &str, token: i64) -> Option<OwnedItem> {
        self.entries.get(item).filter(|entry| entry.matches(Some(token)))?;
        self.entries.remove(item)
    }
}
