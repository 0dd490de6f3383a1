//! Determines whether the source of a backup has all writes of its ensemble.

use jiff::{SignedDuration, Timestamp};
use pinfold_server::log_store::{REGISTER, decode_membership};
use pinfold_storage::Inspection;

use super::completeness::{has_running_server, is_data_directory};
use super::output::{OfflineError, warn};
use super::target::{IDENTITY_FILE, read_id};

/// How long a running server may go without a sign that it is up to date. A server that serves
/// writes gives one every second.
const MAX_SILENCE: SignedDuration = SignedDuration::from_secs(5);

/// The state of a backup's source before the copy starts.
pub(super) struct Freshness<'a> {
    source: &'a Inspection,
    observed: Timestamp,
    /// Whether the source's server is running. `None` if that is unknown, or if the source is a
    /// backup.
    pub(super) is_running: Option<bool>,
    /// The time at which the running server last served writes.
    pub(super) last_served: Option<Timestamp>,
}

impl Freshness<'_> {
    pub(super) fn observe(source: &Inspection) -> Freshness<'_> {
        let observed = Timestamp::now();
        let is_running = if is_data_directory(source) { has_running_server(source) } else { None };
        // Without a server, the time of the identity file may be the one of a copy.
        let last_served = if is_running == Some(true) { identity_time(source) } else { None };
        Freshness { source, observed, is_running, last_served }
    }

    /// Reports a source that was stopped or cut off. The backup has every write up to `data_time`.
    ///
    /// # Errors
    ///
    /// Returns [`OfflineError::Stale`] if other servers may have accepted writes without the
    /// source. For a sole voter, this only warns.
    pub(super) fn check(&self, data_time: Option<Timestamp>) -> Result<(), OfflineError> {
        let directory = self.source.path().display();
        let silent_since =
            data_time.filter(|time| self.observed.duration_since(*time) > MAX_SILENCE);
        let problem = match (self.is_running, silent_since) {
            (Some(false), _) => format!("no server is running on {directory}"),
            (Some(true), Some(time)) => format!(
                "the server on {directory} has shown no contact with its ensemble since {time:.0}"
            ),
            _ => return Ok(()),
        };
        if has_other_voters(self.source) {
            return Err(OfflineError::Stale(format!(
                "{problem}, so the backup may lack writes that the other servers have accepted; \
                 back up a server that serves clients"
            )));
        }
        warn(problem);
        Ok(())
    }
}

/// Returns the modification time of the identity file, which a server sets while it serves writes.
fn identity_time(source: &Inspection) -> Option<Timestamp> {
    let metadata = source.path().join(IDENTITY_FILE).metadata().ok()?;
    metadata.modified().ok()?.try_into().ok()
}

/// Returns `true` if the saved membership has a voter other than the server of `source`.
fn has_other_voters(source: &Inspection) -> bool {
    let register = source.register(REGISTER).ok().flatten();
    let Some(members) = register.and_then(|bytes| decode_membership(&bytes)) else { return false };
    // A server without peers needs no `myid` file.
    let id = read_id(source.path()).ok().flatten().or(members.voters.first().copied());
    id.is_some_and(|id| !members.is_single(id))
}
