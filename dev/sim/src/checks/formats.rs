//! Checks that the log has no entry that a member with the previous formats could not apply.

use std::collections::BTreeSet;

use pinfold_state::{Body, Entry, StateMachine};

/// The members that have not been upgraded.
#[derive(Default)]
pub(crate) struct Formats {
    previous: BTreeSet<u64>,
}

impl Formats {
    /// Records whether `server` has the previous formats.
    pub(crate) fn set_previous(&mut self, server: u64, is_previous: bool) {
        if is_previous {
            self.previous.insert(server);
        } else {
            self.previous.remove(&server);
        }
    }

    /// Returns `true` if `server` has never been upgraded or removed.
    pub(crate) fn is_previous(&self, server: u64) -> bool {
        self.previous.contains(&server)
    }

    /// Checks a newly committed entry. `state` includes its effect.
    pub(crate) fn on_applied(&mut self, entry: &Entry, state: &StateMachine) -> Result<(), String> {
        if matches!(entry.body, Body::Activate { .. }) {
            // The ensemble does not wait for a server that it has removed.
            let members = state.configuration().members;
            self.previous.retain(|server| members.contains_key(server));
        }
        let is_new = entry.body == Body::AdvanceZxid || entry.body.inherits_acl();
        verify!(
            !is_new || self.previous.is_empty(),
            "the log has an entry that the servers {:?} cannot apply",
            self.previous
        )
    }
}
