//! Decides which addresses of its peers a server may contact.

use pinfold_proto::Configuration;

use crate::config::Ensemble;
use crate::pipeline::Pipeline;
use crate::pipeline::formation::RecordedMembers;
use crate::pipeline::static_members::shares_address;

impl Pipeline {
    /// Returns the current and the pending members, unless their addresses must not be contacted.
    pub(super) fn members_to_contact(
        &self,
        RecordedMembers { current, pending, is_outdated, .. }: RecordedMembers,
    ) -> (Configuration, Option<Configuration>) {
        match (is_outdated, self.is_relocated(&current)) {
            (true, _) => (Configuration::default(), pending),
            (false, true) => (Configuration::default(), None),
            (false, false) => (current, pending),
        }
    }

    /// Returns `true` if neither this server's configuration nor a peer names any address of the
    /// `recorded` members.
    ///
    /// The server then runs on a copy of a member's files, or the whole ensemble has moved. The
    /// recorded addresses may belong to the original ensemble, which would take a copy for the
    /// member, so the server neither contacts them nor passes them on.
    pub(in crate::pipeline) fn is_relocated(&self, recorded: &Configuration) -> bool {
        if self.members.is_at_recorded_place || recorded.members.is_empty() {
            return false;
        }
        let named = self.shared.config.ensemble.configuration();
        let has_no_address = |list: &Configuration| !shares_address(list, list);
        !(shares_address(recorded, &named)
            || shares_address(recorded, &self.members.reported)
            || has_no_address(recorded) && has_no_address(&named))
    }

    /// Records whether the `recorded` members are at known addresses. The replay at startup passes
    /// through former members, which prove nothing.
    pub(super) fn review_place(&mut self, recorded: &Configuration) {
        self.members.is_at_recorded_place |= self.shared.is_running()
            && !recorded.members.is_empty()
            && !self.is_relocated(recorded);
    }

    /// Reads the members that this server's configuration file lists now.
    pub(super) fn reread_members(&mut self) {
        let config = &self.shared.config;
        let file = config.file.as_ref().filter(|_| !config.reconfig_enabled);
        let edited =
            file.and_then(|file| Ensemble::reread(file)).unwrap_or_default().configuration();
        if edited != self.members.edited {
            self.members.edited = edited;
            self.members.have_changed = true;
        }
    }
}
