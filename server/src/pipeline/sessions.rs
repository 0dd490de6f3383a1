//! Creates, resumes and expires sessions through the log.

mod queue_counters;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use pinfold_proto::OpCode;
use pinfold_replication::NodeId;
use pinfold_state::{Applied, Body, Entry, Outcome, zookeeper};
use tokio::sync::oneshot;

use crate::connection::{AttachedSession, Connection, SessionClock, UNKNOWN_SERVER, reply};
use crate::environment::Fault;
use crate::error::ServerError;
use crate::message::{Frame, Message, OperatorWrite, PendingHandshake};
use crate::pipeline::Pipeline;
use crate::pipeline::propose::Route;
use crate::pipeline::queue::Owner;
use crate::shared::{Shared, max_leaderless_time};
use crate::statistics::ResponseInfo;
use queue_counters::{QueueCounters, SUPPORT_MARK};

/// This server's view of all sessions in the ensemble.
pub(super) struct Sessions {
    clock: SessionClock,
    /// The connection of each session that is attached to this server.
    attached: BTreeMap<i64, Arc<Connection>>,
    next_id: i64,
    /// The time of the last activity report to the leader, in milliseconds on the monotonic clock.
    last_report_ms: i64,
    counters: QueueCounters,
}

impl Sessions {
    /// Starts tracking the sessions in the current state. `interval` is the time between expiry
    /// checks.
    pub(super) fn new(shared: &Shared, interval: Duration) -> Sessions {
        let max_leaderless_ms = max_leaderless_time(&shared.config).as_millis() as i64;
        let interval_ms = interval.as_millis() as i64;
        let now_ms = shared.clock.now_ms();
        let mut clock = SessionClock::new(shared.id, interval_ms, max_leaderless_ms, now_ms);
        for (id, session) in shared.state().sessions().iter() {
            clock.track(id, session.timeout_ms, now_ms);
        }
        // Session IDs use ZooKeeper's layout, which is the server ID, a timestamp and a counter.
        let time_bits = ((shared.environment.wall_ms() as u64) << 24) >> 8;
        let next_id = (time_bits & 0x00ff_ffff_ffff_0000 | shared.id << 56) as i64;
        let counters = QueueCounters::default();
        Sessions { clock, attached: BTreeMap::new(), next_id, last_report_ms: 0, counters }
    }

    /// Returns the ID and expiry time of each open session. The expiry time assumes that the
    /// session stays idle.
    pub(super) fn deadlines(&self) -> Vec<(i64, i64)> {
        self.clock.deadlines().collect()
    }

    /// Records a follower's report of the sessions that were active since its previous report.
    pub(super) fn record_report(&mut self, follower: NodeId, active: &[i64], now_ms: i64) {
        self.counters.record_support(follower, active.last() == Some(&SUPPORT_MARK));
        self.clock.record_report(follower, active, now_ms);
    }

    /// Handles a new link to a follower, which may have restarted and lost any unreported activity.
    pub(super) fn follower_reconnected(&mut self, follower: NodeId, now_ms: i64) {
        self.counters.record_support(follower, false);
        self.clock.follower_reconnected(follower, now_ms);
    }

    /// Detaches a closed connection from its session.
    pub(super) fn detach(&mut self, connection: &Connection) {
        let id = connection.session_id();
        if self.attached.get(&id).is_some_and(|current| current.id == connection.id) {
            self.attached.remove(&id);
        }
    }
}

impl Pipeline {
    /// Proposes the entry for a handshake, which either creates a session or moves one to a new
    /// connection.
    pub(super) fn open(&mut self, handshake: PendingHandshake) -> Result<(), ServerError> {
        let timeout_ms = handshake.timeout_ms;
        let (id, password, body) = match handshake.session {
            None => {
                let mut password = [0; 16];
                self.shared.environment.fill(&mut password)?;
                let id = self.new_session_id();
                (id, password, Body::CreateSession { password, timeout_ms })
            }
            // If the password is wrong, reject the handshake without a log entry. If the session is
            // missing from our state, the handshake must go through the log. The session may be so
            // new that this server has not yet applied the entry that created it.
            Some((id, presented)) => match presented
                .filter(|presented| self.password_may_match(id, presented, &handshake))
            {
                Some(password) => (id, password, Body::Attach { password, timeout_ms }),
                None => {
                    let _ = handshake.done.send(false);
                    return Ok(());
                }
            },
        };
        let entry = Entry::internal(self.time_ms(), id, body);
        self.propose(entry, Owner::Handshake { handshake, password });
        Ok(())
    }

    pub(super) fn new_session_id(&mut self) -> i64 {
        let next_id = &mut self.sessions.next_id;
        // Skip the ID 0, which means "no session". The counter starts at 0 if the server ID is 0
        // and the clock is at the Unix epoch.
        while *next_id == 0 || self.shared.state().sessions().get(*next_id).is_some() {
            *next_id += 1;
        }
        *next_id += 1;
        *next_id - 1
    }

    /// Returns `false` if the local state shows that the password cannot resume the session.
    fn password_may_match(
        &self,
        id: i64,
        presented: &[u8; 16],
        handshake: &PendingHandshake,
    ) -> bool {
        let state = self.shared.state();
        let is_mismatch = match state.sessions().get(id) {
            Some(known) => known.password != *presented || !known.is_resumable(),
            // A restore that this server has not applied yet may reopen the session with this
            // password, which any client can compute.
            None => *presented == zookeeper::password(id),
        };
        if is_mismatch {
            tracing::warn!(peer = %handshake.connection.peer, "wrong password for session {id:#x}");
        }
        !is_mismatch
    }

    /// Updates session tracking after an entry has been applied. If the entry closed or moved the
    /// session, this method returns the session's previous connection. The caller must close that
    /// connection.
    pub(super) fn update_session(
        &mut self,
        entry: &Entry,
        outcome: &Outcome,
    ) -> Option<Arc<Connection>> {
        let id = entry.session_id;
        match (outcome, &entry.body) {
            (Outcome::SessionClosed, _) => {
                self.sessions.clock.end(id);
                self.sessions.attached.remove(&id)
            }
            (_, Body::CreateSession { timeout_ms, .. } | Body::Attach { timeout_ms, .. })
                if !matches!(outcome, Outcome::Failed(_)) =>
            {
                let server = self.proposals.sender(entry.origin).unwrap_or(UNKNOWN_SERVER);
                let now_ms = self.shared.clock.now_ms();
                self.sessions.clock.begin(id, *timeout_ms, server, now_ms);
                // The session has moved to another server or to another connection on this server.
                self.sessions.attached.remove(&id)
            }
            _ => None,
        }
    }

    /// Completes a handshake after its entry has been applied. Returns the connection if it was
    /// attached to a session.
    pub(super) fn complete_handshake(
        &mut self,
        id: i64,
        applied: &Applied,
        handshake: PendingHandshake,
        password: [u8; 16],
    ) -> Option<Arc<Connection>> {
        // Another server has already used this session ID, so retry with a new one. This can happen
        // if two server IDs have the same low byte.
        if handshake.session.is_none() && applied.outcome != Outcome::SessionOpened {
            let _ = self.shared.pipeline().send(Message::Open(handshake));
            return None;
        }
        let PendingHandshake { connection, echo_read_only, done, timeout_ms, received, .. } =
            handshake;
        let attachment = match &applied.outcome {
            Outcome::SessionOpened => 0,
            Outcome::SessionAttached { attachment } => *attachment,
            _ => {
                let _ = done.send(false);
                return None;
            }
        };
        let (now_ms, statistics) = (self.shared.clock.now_ms(), &self.shared.statistics);
        if applied.outcome == Outcome::SessionOpened {
            let operation = Some(OpCode::CreateSession);
            let response = ResponseInfo { operation, xid: 0, zxid: applied.zxid };
            let took = received.elapsed();
            connection.traffic.record_responses(1, response, took.as_millis() as u64, now_ms);
            statistics.record_response(true, took);
        }
        connection.count_sent(statistics, 1);
        let activity = self.sessions.clock.begin(id, timeout_ms, self.shared.id, now_ms);
        connection.begin_session(AttachedSession {
            session_id: id,
            attachment,
            activity,
            read_only: false,
        });
        let response = (id, password, timeout_ms);
        connection
            .append(|out| reply::connected(out, Some(response), echo_read_only.then_some(false)));
        // If the client has already disconnected, the session is left to time out.
        if done.send(true).is_ok() {
            self.sessions.attached.insert(id, connection.clone());
        }
        Some(connection)
    }

    /// Starts tracking every session in the state. This includes any session that this server was
    /// about to expire when it lost leadership.
    ///
    /// If this server has just become the leader, this method restarts all timeouts. Clients could
    /// not reach a leader during the election, so that time must not count against them.
    pub(super) fn review_sessions(&mut self, is_leader: bool) {
        let now_ms = self.shared.clock.now_ms();
        for (id, session) in self.shared.state().sessions().iter() {
            self.sessions.clock.track(id, session.timeout_ms, now_ms);
        }
        if is_leader {
            let is_alone = self.is_alone();
            let Sessions { clock, attached, .. } = &mut self.sessions;
            clock.become_leader(|id| attached.contains_key(&id), is_alone, now_ms);
            // A standalone server has no reports to wait for.
            if !self.shared.config.is_distributed() {
                self.widen_queue_counters();
            }
        }
    }

    /// Resynchronizes session tracking with the state after a restore, and closes the sessions
    /// whose ephemeral znodes it changed. Every server does so, in case the leader fails first.
    pub(super) fn restore_sessions(&mut self) {
        self.review_sessions(false);
        let misled = self.shared.state().sessions_misled_by_restore();
        for id in misled {
            self.propose(Entry::internal(self.time_ms(), id, Body::CloseSession), Owner::Discard);
        }
        let state = self.shared.state();
        self.sessions.clock.retain(|id| state.sessions().get(id).is_some());
    }

    /// Expires idle sessions on the leader, and reports active sessions to the leader on a
    /// follower.
    pub(super) fn check_sessions(&mut self) {
        if self.shared.environment.is_planted(Fault::DeposedExpiry) {
            return self.expire();
        }
        match self.proposals.route() {
            Route::Own { .. } => {
                self.expire();
                self.widen_queue_counters();
            }
            Route::Leader { id, .. } => self.report_activity(id),
            Route::Closed => {}
        }
    }

    /// Expires a session immediately, even if its client is active.
    pub(super) fn expire_now(&mut self, id: i64, reply_tx: SyncSender<bool>) {
        if self.shared.state().sessions().get(id).is_none() {
            let _ = reply_tx.send(false);
            return;
        }
        self.shared.statistics.sessions_expired.add(1);
        let entry = Entry::internal(self.time_ms(), id, Body::CloseSession);
        self.propose(entry, Owner::Expiry(reply_tx));
    }

    /// Proposes a write from an operator. Every write needs a session, so this method creates a
    /// temporary session for the write.
    pub(super) fn write_for_operator(
        &mut self,
        write: OperatorWrite,
        reply_tx: oneshot::Sender<Outcome>,
    ) -> Result<(), ServerError> {
        const TIMEOUT_MS: i32 = 10_000;
        let OperatorWrite { ops, auth, address } = write;
        let mut password = [0; 16];
        self.shared.environment.fill(&mut password)?;
        let (id, time_ms) = (self.new_session_id(), self.time_ms());
        let open = Body::CreateSession { password, timeout_ms: TIMEOUT_MS };
        self.propose(Entry::internal(time_ms, id, open), Owner::Discard);
        let enforce_quota = self.shared.config.limits.enforce_quota;
        let entry = Entry::internal(time_ms, id, Body::Multi(ops));
        let owner = Owner::Operator(reply_tx, address);
        self.propose(Entry { auth, enforce_quota, ..entry }, owner);
        self.propose(Entry::internal(time_ms, id, Body::CloseSession), Owner::Discard);
        Ok(())
    }

    fn expire(&mut self) {
        for id in self.sessions.clock.expired(self.shared.clock.now_ms()) {
            tracing::info!("session {id:#x} expired");
            self.shared.statistics.sessions_expired.add(1);
            // Stop tracking the session so that it is not expired again while the entry is in
            // flight.
            self.sessions.clock.end(id);
            // Record the session's current attachment in the entry. If the client reconnects before
            // the entry is applied, the attachment changes and the entry has no effect.
            let attachment = self.shared.state().sessions().get(id).map(|known| known.attachment);
            let close = Entry::internal(self.time_ms(), id, Body::CloseSession);
            let mut entry = Entry { attachment, ..close };
            if self.proposals.is_leading() {
                self.proposals.push(&entry);
            } else {
                // This is only reachable with the planted `DeposedExpiry` fault.
                entry.origin = self.queue.next_origin();
                self.proposals.send(entry.encode());
            }
        }
    }

    /// Reports all active sessions to the leader. This is called after a leader change or a
    /// reconnect, because earlier reports may have been lost.
    pub(super) fn report_all_activity(&mut self, leader: NodeId) {
        self.sessions.last_report_ms = 0;
        self.report_activity(leader);
    }

    /// Reports the sessions that have been active since the last report.
    ///
    /// We send the report even if it is empty. The leader waits for a report from a follower before
    /// it expires any of that follower's sessions.
    fn report_activity(&mut self, leader: NodeId) {
        let now_ms = self.shared.clock.now_ms();
        let since_ms = std::mem::replace(&mut self.sessions.last_report_ms, now_ms);
        let mut active = self.sessions.clock.active_since(since_ms, now_ms);
        active.push(SUPPORT_MARK);
        self.transport.send(leader, Frame::ActiveSessions(active));
    }
}
