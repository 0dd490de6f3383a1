//! Creates, resumes and expires sessions through the log.

mod queue_counters;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use pinfold_proto::{ErrorCode, OpCode};
use pinfold_replication::NodeId;
use pinfold_state::{Applied, Body, Entry, Outcome, zookeeper};
use queue_counters::QueueCounters;
use tokio::sync::oneshot;

use crate::connection::{AttachedSession, Connection, LEASE, SessionClock, reply};
use crate::environment::Fault;
use crate::error::ServerError;
use crate::message::{Frame, Message, OperatorWrite, PendingHandshake, SessionCredentials};
use crate::pipeline::Pipeline;
use crate::pipeline::propose::Route;
use crate::pipeline::queue::Owner;
use crate::shared::Shared;
use crate::statistics::ResponseInfo;

/// The lateness of a check from which the server counts as having stood still.
const MIN_STALL_MS: i64 = 250;
/// The age up to which a handshake is repeated if this server did not know the latest move of its
/// session. The client of an older handshake may have made that move itself.
const HANDSHAKE_RETRY_TIME: Duration = Duration::from_millis(500);

/// This server's view of all sessions in the ensemble.
pub(super) struct Sessions {
    clock: SessionClock,
    /// The connection of each session that is attached to this server.
    attached: BTreeMap<i64, Arc<Connection>>,
    next_id: i64,
    /// The time between expiry checks, in milliseconds.
    interval_ms: i64,
    /// The time of the last expiry check, in milliseconds on the monotonic clock.
    checked_ms: i64,
    counters: QueueCounters,
}

impl Sessions {
    /// Starts tracking the sessions in the current state. `interval` is the time between expiry
    /// checks.
    pub(super) fn new(shared: &Shared, interval: Duration) -> Sessions {
        let lease = if shared.config.is_distributed() { LEASE } else { Duration::ZERO };
        // Session IDs use ZooKeeper's layout, which is the server ID, a timestamp and a counter.
        let time_bits = ((shared.environment.wall_ms() as u64) << 24) >> 8;
        let next_id = (time_bits & 0x00ff_ffff_ffff_0000 | shared.id << 56) as i64;
        let mut sessions = Sessions {
            clock: SessionClock::new(lease.as_millis() as i64),
            attached: BTreeMap::new(),
            next_id,
            interval_ms: interval.as_millis() as i64,
            checked_ms: shared.clock.now_ms(),
            counters: QueueCounters::default(),
        };
        sessions.reset(shared);
        sessions
    }

    /// Tracks exactly the sessions in the state, and restarts the timeouts of the remote ones.
    fn reset(&mut self, shared: &Shared) {
        let state = shared.state();
        self.clock.reset(state.sessions().iter(), shared.clock.now_ms());
    }

    /// Returns the ID and expiry time of each open session. The expiry time assumes that the
    /// session stays idle, and is rounded up to the time of a check.
    pub(super) fn deadlines(&self) -> Vec<(i64, i64)> {
        let round_up = |at_ms: i64| at_ms + (self.checked_ms - at_ms).rem_euclid(self.interval_ms);
        self.clock.deadlines().map(|(id, at_ms)| (id, round_up(at_ms))).collect()
    }

    /// Records a follower's report of its sessions, as [`SessionClock::record_report`] describes.
    pub(super) fn record_report(&self, sessions: &[i64], now_ms: i64) {
        self.clock.record_report(sessions, now_ms);
    }

    /// Closes the selected connections. Their clients are not at fault, so their timeouts restart.
    pub(super) fn disconnect(&self, now_ms: i64, is_selected: impl Fn(&Connection) -> bool) {
        for connection in self.attached.values().filter(|connection| is_selected(connection)) {
            connection.touch(now_ms);
            connection.kill();
        }
    }

    /// Restarts the timeouts of all sessions. Only planted bugs do so.
    pub(super) fn restart_timeouts(&self, now_ms: i64) {
        self.clock.postpone(now_ms, now_ms);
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
        if handshake.done.is_closed() {
            return Ok(());
        }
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
            Some(SessionCredentials { id, password }) => {
                let password =
                    password.filter(|password| self.password_may_match(id, password, &handshake));
                let Some(password) = password else {
                    let _ = handshake.done.send(false);
                    return Ok(());
                };
                (id, password, Body::Attach { password, timeout_ms })
            }
        };

        // The entry may reach the log after the client has given up and resumed the session
        // elsewhere. With the attachment number, it then fails instead of taking the session back.
        let is_conditional = handshake.session.is_some()
            && !self.shared.environment.is_planted(Fault::LateHandshake);
        let attachment = is_conditional.then_some(handshake.attachment);
        let entry = Entry { attachment, ..Entry::internal(self.time_ms(), id, body) };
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
                self.shared.session_names.end(id);
                self.sessions.attached.remove(&id)
            }
            (_, Body::CreateSession { timeout_ms, .. } | Body::Attach { timeout_ms, .. })
                if !matches!(outcome, Outcome::Failed(_)) =>
            {
                self.sessions.clock.begin_remote(id, *timeout_ms, self.shared.clock.now_ms());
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
        mut handshake: PendingHandshake,
        password: [u8; 16],
    ) -> Option<Arc<Connection>> {
        if handshake.done.is_closed() {
            return None;
        }
        if applied.outcome == Outcome::Failed(ErrorCode::SessionMoved) {
            // Dropping the handshake closes its connection, and a waiting client tries again.
            if handshake.received.elapsed() < HANDSHAKE_RETRY_TIME {
                handshake.attachment = handshake.attachment.wrapping_add(1);
                let _ = self.shared.pipeline().send(Message::Open(handshake));
            }
            return None;
        }

        // Another server has already used this session ID, so retry with a new one. This can happen
        // if two server IDs have the same low byte.
        if handshake.session.is_none() && applied.outcome != Outcome::SessionOpened {
            let _ = self.shared.pipeline().send(Message::Open(handshake));
            return None;
        }

        let attachment = match &applied.outcome {
            Outcome::SessionOpened => 0,
            Outcome::SessionAttached { attachment } => *attachment,
            _ => {
                let _ = handshake.done.send(false);
                return None;
            }
        };
        Some(self.attach_connection(id, attachment, applied, handshake, password))
    }

    /// Attaches the connection of a successful handshake to its session, and appends the response.
    fn attach_connection(
        &mut self,
        id: i64,
        attachment: u32,
        applied: &Applied,
        handshake: PendingHandshake,
        password: [u8; 16],
    ) -> Arc<Connection> {
        let PendingHandshake { connection, echo_read_only, done, timeout_ms, received, .. } =
            handshake;
        let now_ms = self.shared.clock.now_ms();
        let statistics = &self.shared.statistics;
        if applied.outcome == Outcome::SessionOpened {
            let operation = Some(OpCode::CreateSession);
            let response = ResponseInfo { operation, xid: 0, zxid: applied.zxid };
            let took = received.elapsed();
            connection.traffic.record_responses(1, response, took.as_millis() as u64, now_ms);
            statistics.record_response(true, took);
        }
        connection.count_sent(statistics, 1);

        // `done` lets the connection read requests. By then it must have its session, and the
        // response to the handshake must be first in its output.
        let activity = self.sessions.clock.begin_local(id, timeout_ms, attachment, now_ms);
        connection.begin_session(AttachedSession {
            session_id: id,
            attachment,
            activity,
            read_only: false,
        });
        self.shared.session_names.attach(id, attachment, connection.peer);
        let response = reply::GrantedSession { session_id: id, password, timeout_ms };
        connection
            .append(|out| reply::connected(out, Some(response), echo_read_only.then_some(false)));

        // If the client has already disconnected, the session is left to time out.
        if done.send(true).is_ok() {
            self.sessions.attached.insert(id, connection.clone());
        }
        connection
    }

    /// Makes the session clock match the state, and restarts the timeouts of the remote sessions.
    ///
    /// This is needed when the state was replaced, and when this server becomes the leader: it does
    /// not know what the other servers reported to its predecessor.
    pub(super) fn review_sessions(&mut self) {
        self.sessions.reset(&self.shared);
        self.shared.session_names.doubt_all();
    }

    /// Resynchronizes session tracking with the state after a restore, and closes the sessions
    /// whose ephemeral znodes it changed. Every server does so, in case the leader fails first.
    pub(super) fn restore_sessions(&mut self) {
        self.review_sessions();
        let misled = self.shared.state().sessions_misled_by_restore();
        for id in misled {
            self.propose(Entry::internal(self.time_ms(), id, Body::CloseSession), Owner::Discard);
        }
    }

    /// Expires the idle sessions. Time in which this server stood still or could not serve does not
    /// count against a session.
    pub(super) fn check_sessions(&mut self) {
        let now_ms = self.shared.clock.now_ms();
        let elapsed_ms = now_ms - std::mem::replace(&mut self.sessions.checked_ms, now_ms);
        let late_ms = elapsed_ms - self.sessions.interval_ms;
        // With a slow disk, the lease lapses briefly during every sync. That only delays the
        // replies, and must not keep a dead client's session alive.
        let lease = &self.shared.lease;
        let is_answering = lease.is_held() || !lease.is_lost() && self.renewals.awaits_entries();
        let is_serving = self.proposals.route() != Route::Closed
            && is_answering
            && !self.shared.is_stalled()
            && !self.formation.is_waiting();
        if !is_serving {
            return self.sessions.clock.postpone(elapsed_ms, now_ms);
        }

        if late_ms > MIN_STALL_MS {
            tracing::warn!(late_ms, "the server was paused; extending all session timeouts");
            self.sessions.clock.postpone(late_ms, now_ms);
            if self.shared.environment.is_planted(Fault::StallRestartsTimeouts) {
                self.sessions.restart_timeouts(now_ms);
            }
        }
        self.expire(now_ms);
        if self.proposals.is_leading() {
            self.widen_queue_counters();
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
        let id = self.new_session_id();
        let time_ms = self.time_ms();
        let open = Body::CreateSession { password, timeout_ms: TIMEOUT_MS };
        self.propose(Entry::internal(time_ms, id, open), Owner::Discard);
        let enforce_quota = self.shared.config.limits.enforce_quota;
        let entry = Entry::internal(time_ms, id, Body::Multi(ops));
        let owner = Owner::Operator(reply_tx, address);
        self.propose(Entry { auth, enforce_quota, ..entry }, owner);
        self.propose(Entry::internal(time_ms, id, Body::CloseSession), Owner::Discard);
        Ok(())
    }

    fn expire(&mut self, now_ms: i64) {
        let is_planted = self.shared.environment.is_planted(Fault::DeposedExpiry);
        let is_leader = self.proposals.is_leading();
        for (id, local) in self.sessions.clock.expire(is_leader || is_planted, now_ms) {
            tracing::info!("session {id:#x} expired");
            self.shared.statistics.sessions_expired.add(1);
            // Record the session's attachment in the entry. If the client reconnects before the
            // entry is applied, the attachment changes and the entry has no effect.
            let current = || self.shared.state().sessions().get(id).map(|known| known.attachment);
            let close = Entry::internal(self.time_ms(), id, Body::CloseSession);
            let entry = Entry { attachment: local.or_else(current), ..close };
            if local.is_none() && is_leader {
                // The next leader may hear from the session, so it must not receive this entry.
                self.proposals.push(&entry);
            } else {
                self.propose(entry, Owner::Discard);
            }
        }
    }

    /// Reports the sessions that this server may answer under its next lease.
    pub(super) fn report_sessions(&self, leader: NodeId) {
        // Include the pending handshakes, which may complete during the next lease.
        let opening = self.queue.handshakes().filter(|(_, handshake)| !handshake.done.is_closed());
        let Sessions { attached, clock, .. } = &self.sessions;
        let connected = attached.keys().copied().filter(|id| clock.is_local(*id));
        let sessions = connected.chain(opening.map(|(id, _)| id));
        self.transport.send(leader, Frame::ConnectedSessions(sessions.collect()));
    }
}
