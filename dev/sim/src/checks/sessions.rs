//! Checks session expiry and the lifetime of ephemeral znodes.
//!
//! If a server answers a request that was sent at time t, the session must not expire before t plus
//! its timeout, less the margin of the recipes' guard. An idle session must expire, and an election
//! must not restart its timeout while its own server is healthy. A live session must never be
//! reported as expired or lose its connection to an abandoned handshake. Ending a session must
//! delete all of its ephemeral znodes and nothing else.

use std::collections::BTreeMap;

use pinfold_state::{Body, Entry};

use crate::world::network::HostId;

/// How long an idle session may stay open after its timeout has elapsed. This covers a lease, and
/// the intervals of the servers' periodic checks.
const EXPIRY_GRACE_MS: u64 = 3500;
/// How long a failover or a pause of the disks may delay an expiry, besides restarting the timeout.
const FAILOVER_GRACE_MS: u64 = 12_000;
/// How long before a client's latest handshake a server may have read an earlier one, for the two
/// to count as concurrent. A server repeats a handshake for this long.
const CONCURRENT_MS: u64 = 500;

#[derive(Default)]
struct Session {
    timeout_ms: u64,
    /// The send time of the latest request that received a reply.
    answered_ms: Option<u64>,
    /// For how long the ensemble has been working since a server last heard from the client.
    idle_ms: u64,
    /// The time since a server last heard from the client, including all outages.
    silent_ms: u64,
    /// The server that times the session, or `None` if that may be left to the leader.
    server: Option<HostId>,
    /// The connection that the client is using, and the time at which it sent that handshake.
    connection: Option<(u64, u64)>,
    /// The latest handshakes that resume the session, each as its connection and the time at which
    /// a server read it.
    handshakes: Vec<(u64, u64)>,
    /// Whether the session may end before its timeout.
    may_end: bool,
    ended_ms: Option<u64>,
}

impl Session {
    fn is_open(&self) -> bool {
        self.timeout_ms > 0 && self.ended_ms.is_none()
    }

    fn check_expiry(&self, id: i64) -> Result<(), String> {
        let (Some(sent_ms), Some(ended_ms)) = (self.answered_ms, self.ended_ms) else {
            return Ok(());
        };
        let timeout_ms = self.timeout_ms;
        let margin_ms = (timeout_ms / 10).clamp(20, 2000);
        verify!(
            self.may_end || ended_ms + margin_ms >= sent_ms + timeout_ms,
            "session {id:#x} with a timeout of {timeout_ms} ms was expired at {ended_ms} ms, but a \
             request that was sent at {sent_ms} ms was answered"
        )
    }
}

/// The state of all sessions, derived from the log and from client traffic.
#[derive(Default)]
pub(crate) struct Sessions {
    by_id: BTreeMap<i64, Session>,
}

impl Sessions {
    /// Records that the log opened session `id` with the given timeout.
    pub(crate) fn on_opened(&mut self, id: i64, timeout_ms: u64) {
        let session = self.by_id.entry(id).or_default();
        (session.timeout_ms, session.idle_ms, session.server) = (timeout_ms, 0, None);
    }

    /// Checks that the log did not move session `id` away from a connection that its client uses.
    pub(crate) fn check_moved(&self, id: i64) -> Result<(), String> {
        let Some(session) = self.by_id.get(&id) else { return Ok(()) };
        let Some((current, sent_ms)) = session.connection else { return Ok(()) };
        let is_concurrent =
            |(other, read_ms): &(u64, u64)| *other != current && read_ms + CONCURRENT_MS >= sent_ms;
        verify!(
            session.handshakes.iter().any(is_concurrent),
            "an abandoned handshake took session {id:#x} from the connection that its client \
             opened at {sent_ms} ms"
        )
    }

    /// Records that a log entry ended session `id` at `now_ms`. Fails if that is too early.
    pub(crate) fn on_ended(&mut self, id: i64, now_ms: u64) -> Result<(), String> {
        let session = self.by_id.entry(id).or_default();
        session.ended_ms = Some(now_ms);
        session.check_expiry(id)
    }

    /// Allows session `id` to end at any time, for example because its client asked for that.
    pub(crate) fn allow_end(&mut self, id: i64) {
        self.by_id.entry(id).or_default().may_end = true;
    }

    /// Records that a request in session `id` received a reply. Fails if the session has already
    /// expired, too soon after the request.
    pub(crate) fn on_answered(&mut self, id: i64, sent_ms: u64) -> Result<(), String> {
        let session = self.by_id.entry(id).or_default();
        session.answered_ms = session.answered_ms.max(Some(sent_ms));
        session.check_expiry(id)
    }

    /// Records that `server` has read from `connection`, which belongs to session `id`.
    pub(crate) fn on_read(
        &mut self,
        id: i64,
        (server, connection): (HostId, u64),
        is_handshake: bool,
        now_ms: u64,
    ) {
        let session = self.by_id.entry(id).or_default();
        let is_current = session.connection.is_some_and(|(current, _)| current == connection);
        (session.idle_ms, session.server) = (0, (is_current && !is_handshake).then_some(server));
        session.silent_ms = 0;
        if is_handshake {
            session.handshakes.drain(..session.handshakes.len().saturating_sub(3));
            session.handshakes.push((connection, now_ms));
        }
    }

    /// Records the connection that the client of session `id` uses, and the send time of its
    /// handshake.
    pub(crate) fn set_connection(&mut self, id: i64, connection: Option<(u64, u64)>) {
        self.by_id.entry(id).or_default().connection = connection;
    }

    /// Checks a server's report that a session has expired. The session must really have ended.
    pub(crate) fn check_ended(&self, id: i64) -> Result<(), String> {
        match self.by_id.get(&id) {
            Some(known) if known.is_open() => {
                Err(format!("session {id:#x} was reported as expired but is still open"))
            }
            _ => Ok(()),
        }
    }

    /// Adds to the idle time of every open session. Fails if one of them is overdue.
    pub(crate) fn add_idle_time(&mut self, elapsed_ms: u64) -> Result<(), String> {
        for (id, session) in self.by_id.iter_mut().filter(|(_, session)| session.is_open()) {
            session.idle_ms += elapsed_ms;
            let Session { idle_ms, timeout_ms, .. } = *session;
            verify!(
                idle_ms <= timeout_ms + EXPIRY_GRACE_MS,
                "session {id:#x} with a timeout of {timeout_ms} ms is still open after the servers \
                 have worked for {idle_ms} ms without hearing from it"
            )?;
        }
        Ok(())
    }

    /// Adds to the silence of every open session. Fails if one of them has outlived its client for
    /// longer than a single failover can explain.
    pub(crate) fn add_silence(&mut self, elapsed_ms: u64) -> Result<(), String> {
        for (id, session) in self.by_id.iter_mut().filter(|(_, session)| session.is_open()) {
            session.silent_ms += elapsed_ms;
            let Session { silent_ms, timeout_ms, .. } = *session;
            verify!(
                silent_ms <= 2 * timeout_ms + FAILOVER_GRACE_MS,
                "session {id:#x} with a timeout of {timeout_ms} ms is still open {silent_ms} ms \
                 after its last request"
            )?;
        }
        Ok(())
    }

    /// Records a fault after which any server may restart the timeouts.
    pub(crate) fn on_outage(&mut self) {
        self.by_id.values_mut().for_each(|session| (session.idle_ms, session.server) = (0, None));
    }

    /// Records that the process of `server` has ended, so that the leader times its sessions.
    pub(crate) fn on_server_lost(&mut self, server: HostId) {
        for session in self.by_id.values_mut().filter(|it| it.server.is_none_or(|it| it == server))
        {
            (session.idle_ms, session.server) = (0, None);
        }
    }

    /// Records an election, which restarts only the timeouts that are left to the leader.
    pub(crate) fn on_election(&mut self) {
        let remote = self.by_id.values_mut().filter(|session| session.server.is_none());
        remote.for_each(|session| session.idle_ms = 0);
    }

    /// Checks that a newly created ephemeral znode belongs to an open session.
    pub(crate) fn check_created(&self, path: &str, owner: Option<i64>) -> Result<(), String> {
        let Some(owner) = owner else { return Ok(()) };
        match self.by_id.get(&owner) {
            Some(session) if session.ended_ms.is_none() => Ok(()),
            _ => Err(format!("{path} was created for session {owner:#x}, which is not open")),
        }
    }

    /// Checks the deletion of `path`. If `entry` closes a session, the deleted znode must be
    /// ephemeral and owned by that session.
    pub(crate) fn check_deleted(
        &self,
        path: &str,
        owner: Option<i64>,
        entry: &Entry,
    ) -> Result<(), String> {
        let session = entry.session_id;
        match entry.body {
            Body::CloseSession if owner != Some(session) => Err(format!(
                "closing session {session:#x} deleted {path}, whose owner is {owner:x?}"
            )),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answered_at(sent_ms: u64) -> Sessions {
        let mut sessions = Sessions::default();
        sessions.on_opened(1, 4000);
        sessions.on_answered(1, sent_ms).unwrap();
        sessions
    }

    #[test]
    fn expiry_within_the_timeout_of_an_answered_request_is_a_violation() {
        assert!(answered_at(10_000).check_ended(1).is_err());
        assert!(answered_at(10_000).on_ended(1, 13_599).is_err());
        let mut sessions = answered_at(10_000);
        sessions.on_ended(1, 13_600).unwrap();
        sessions.check_ended(1).unwrap();
        assert!(sessions.check_created("/e", Some(1)).is_err());
        assert!(sessions.on_answered(1, 10_001).is_err(), "the reply may arrive after the expiry");
    }

    #[test]
    fn idle_session_must_expire() {
        let mut sessions = answered_at(0);
        sessions.add_idle_time(7000).unwrap();
        sessions.on_read(1, (1, 5), false, 7000);
        sessions.add_idle_time(7500).unwrap();
        assert!(sessions.add_idle_time(1).is_err());
    }

    #[test]
    fn old_handshake_must_not_move_a_connected_session() {
        let mut sessions = answered_at(0);
        sessions.on_read(1, (1, 5), true, 1000);
        sessions.check_moved(1).unwrap();
        sessions.set_connection(1, Some((6, 1500)));
        sessions.check_moved(1).unwrap();
        sessions.set_connection(1, Some((7, 9000)));
        assert!(sessions.check_moved(1).is_err());
    }
}
