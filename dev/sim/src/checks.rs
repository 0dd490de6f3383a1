//! The invariants that every run must satisfy.
//!
//! Each invariant has its own module, and the crate documentation lists them all. The [`recorder`]
//! observes client traffic and the entries that servers apply. [`Checks`] forwards each observation
//! to the relevant modules.

mod consensus;
pub(crate) mod outcomes;
pub(crate) mod payload;
mod reads;
pub(crate) mod recipes;
pub(crate) mod recorder;
pub(crate) mod reference_model;
mod sessions;
mod watches;
mod writes;

use bytes::Bytes;
use consensus::Consensus;
use outcomes::Outcomes;
use pinfold_state::{Applied, Body, Entry, Outcome, StateMachine, TreeEventKind};
use recipes::RecipeChecks;
use reference_model::ReferenceModel;
use sessions::Sessions;
use writes::Writes;

/// The state of all invariant checks for one run.
#[derive(Default)]
pub(crate) struct Checks {
    /// The virtual time since the start of the run, in milliseconds.
    pub(crate) now_ms: u64,
    /// The number of completed changes to the members.
    pub(crate) membership_changes: u64,
    pub(crate) consensus: Consensus,
    pub(crate) model: ReferenceModel,
    pub(crate) sessions: Sessions,
    writes: Writes,
    pub(crate) outcomes: Outcomes,
    pub(crate) recipes: RecipeChecks,
    /// The restored sessions, from a restore until the restored server has gained other voters.
    forming: Option<Vec<i64>>,
}

impl Checks {
    /// Restarts the history with a restored state. Later writes must still have higher zxids than
    /// every write that was acknowledged before the restore.
    pub(crate) fn on_restored(&mut self, state: StateMachine) {
        self.sessions = Sessions::default();
        for (id, session) in state.sessions().iter() {
            self.sessions.on_opened(id, session.timeout_ms as u64);
            // A server expires the session if its client has seen the discarded history.
            self.sessions.allow_end(id);
        }
        self.forming = Some(state.sessions().iter().map(|(id, _)| id).collect());
        self.consensus = Consensus::restored();
        self.consensus.on_fault(false);
        self.model = ReferenceModel::restored(state);
    }

    /// Returns `true` if a restored server is still the only voter.
    pub(crate) fn is_forming(&self) -> bool {
        self.forming.is_some()
    }

    /// Checks that a restored server neither commits writes nor expires sessions on its own.
    fn check_formed(&mut self, entry: &Entry) -> Result<(), String> {
        let Some(sessions) = &self.forming else { return Ok(()) };
        let is_early = match entry.body {
            Body::Request(_) | Body::Multi(_) => true,
            Body::CloseSession => sessions.contains(&entry.session_id),
            Body::Activate { .. } => {
                self.forming = None;
                false
            }
            _ => false,
        };
        verify!(!is_early, "a restored server changed the data before other voters had joined")
    }

    /// Checks an entry that `server` has applied. `zxid` is the zxid that the server assigned to
    /// the entry.
    pub(crate) fn on_applied(
        &mut self,
        server: u64,
        (index, term): (u64, u64),
        bytes: &[u8],
        zxid: i64,
    ) -> Result<(), String> {
        let is_new = self.consensus.on_applied(server, (index, term), bytes, zxid)?;
        if !is_new {
            return Ok(());
        }
        let entry = Entry::decode(&Bytes::copy_from_slice(bytes))
            .map_err(|error| format!("cannot decode entry {index}: {error}"))?;
        let applied = self.model.apply(&entry);
        if applied.zxid != zxid {
            let expected = applied.zxid;
            return Err(format!(
                "entry {index} was assigned zxid {zxid:#x}, expected {expected:#x}"
            ));
        }
        self.check_formed(&entry)?;
        self.recipes.on_applied(&entry, &applied, (self.model.state(), self.now_ms))?;
        self.recipes.submits.on_change(&applied.events, self.now_ms, self.model.state())?;
        self.check_ephemerals(&entry, &applied)?;
        self.check_entry(&entry, &applied)
    }

    /// Checks the state digest that `server` reported after applying the entry at `index`.
    pub(crate) fn on_digest(&mut self, server: u64, index: u64, digest: u64) -> Result<(), String> {
        self.consensus.on_digest(server, index, digest)?;
        let expected = self.model.state().digest();
        // The model only knows its current digest, which belongs to the newest entry that any
        // server has applied. A digest for an older entry cannot be compared with the model.
        verify!(
            index < self.consensus.last_index() || digest == expected,
            "server {server} has state digest {digest:x} at entry {index}, but replaying the \
                 log gives {expected:x}"
        )
    }

    /// Records the entry's changes in the model. Also checks that each created or deleted ephemeral
    /// znode is consistent with the state of its session.
    fn check_ephemerals(&mut self, entry: &Entry, applied: &Applied) -> Result<(), String> {
        for event in &applied.events {
            let path = &*event.path;
            if event.kind == TreeEventKind::Deleted {
                self.sessions.check_deleted(path, self.model.owner(path), entry)?;
            }
            self.model.record_change(event, applied.zxid);
            if event.kind == TreeEventKind::Created {
                self.sessions.check_created(path, self.model.owner(path))?;
            }
        }
        Ok(())
    }

    fn check_entry(&mut self, entry: &Entry, applied: &Applied) -> Result<(), String> {
        let error = match &applied.outcome {
            Outcome::Failed(error) | Outcome::MultiFailed { error, .. } => error.code(),
            _ => 0,
        };
        if error == 0 {
            self.outcomes.on_applied(entry)?;
        }
        let session = entry.session_id;
        match &entry.body {
            Body::CreateSession { timeout_ms, .. } | Body::Attach { timeout_ms, .. }
                if error == 0 =>
            {
                self.sessions.on_opened(session, *timeout_ms as u64);
                return self.sessions.check_moved(session);
            }
            Body::Activate { .. } => {
                self.membership_changes += 1;
                return Ok(());
            }
            Body::CloseSession if applied.outcome == Outcome::SessionClosed => {
                self.sessions.on_ended(session, self.now_ms)?;
                if let Some(path) = self.model.ephemeral_of(session) {
                    return Err(format!("ephemeral {path} outlived its session {session:#x}"));
                }
            }
            Body::Request(_) | Body::Multi(_) | Body::Void(_) => {}
            Body::Found(_) => {
                self.model.record_bootstrap();
                return Ok(());
            }
            // The remaining entry types do not need to be recorded as writes. A client never
            // receives their zxids in the reply to a write.
            _ => return Ok(()),
        }
        self.writes.on_committed(applied.zxid, entry, error);
        Ok(())
    }
}
