//! The replicated session table, which determines whether a session may write or be resumed.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::fingerprint;

/// The replicated state of an open session. This does not include the time when the session was
/// last active, because the servers do not replicate that time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// The password that a client must present to resume the session.
    pub password: [u8; 16],
    /// The negotiated session timeout, in milliseconds.
    pub timeout_ms: i32,
    /// The number of times the session has been resumed on a new connection. Only requests from the
    /// latest connection are accepted, even if earlier connections are still open on other servers.
    pub attachment: u32,
}

/// The table of open sessions. Clones share the table until one of them is modified.
#[derive(Clone, Debug, Default)]
pub struct SessionTable {
    sessions: Arc<BTreeMap<i64, Session>>,
    // The wrapping sum of the hashes of all sessions.
    fingerprint: u64,
}

impl SessionTable {
    /// Returns the session with the given ID, or `None` if it is not open.
    pub fn get(&self, id: i64) -> Option<&Session> {
        self.sessions.get(&id)
    }

    /// Returns all open sessions, ordered by ID.
    pub fn iter(&self) -> impl Iterator<Item = (i64, &Session)> {
        self.sessions.iter().map(|(id, session)| (*id, session))
    }

    /// Returns the number of open sessions.
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Returns `true` if there are no open sessions.
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Returns the wrapping sum of the hashes of all sessions.
    pub(crate) fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// Adds a session. Returns `false` without changing the table if the ID is already in use.
    pub(crate) fn open(&mut self, id: i64, session: Session) -> bool {
        if self.sessions.contains_key(&id) {
            return false;
        }
        self.fingerprint = self.fingerprint.wrapping_add(fingerprint::session(id, &session));
        Arc::make_mut(&mut self.sessions).insert(id, session);
        true
    }

    /// Resumes a session on a new connection and returns the new attachment number. Returns `None`
    /// without changing the table if the session is not open or the password is wrong.
    pub(crate) fn attach(&mut self, id: i64, password: &[u8; 16], timeout_ms: i32) -> Option<u32> {
        self.sessions.get(&id).filter(|session| session.password == *password)?;
        let session = Arc::make_mut(&mut self.sessions).get_mut(&id)?;
        let before = fingerprint::session(id, session);
        session.attachment = session.attachment.wrapping_add(1);
        session.timeout_ms = timeout_ms;
        let after = fingerprint::session(id, session);
        self.fingerprint = self.fingerprint.wrapping_add(after).wrapping_sub(before);
        Some(session.attachment)
    }

    pub(crate) fn close(&mut self, id: i64) -> bool {
        if !self.sessions.contains_key(&id) {
            return false;
        }
        let closed = Arc::make_mut(&mut self.sessions).remove(&id);
        let hash = closed.map_or(0, |session| fingerprint::session(id, &session));
        self.fingerprint = self.fingerprint.wrapping_sub(hash);
        true
    }
}
