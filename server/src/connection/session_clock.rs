//! Tracks client activity and decides when sessions expire.
//!
//! If a server answers a request that was sent at time t, the session must not expire before t plus
//! its timeout. Two rules guarantee this.
//!
//! - A server times the *local* sessions, which last connected to it. It sees all of their
//!   requests, and stops answering a session in the same atomic step in which it expires it.
//! - The leader times the *remote* sessions too, in case their server has failed. A server answers
//!   a session only under a [lease](super::lease) that began with a report of that session. The
//!   leader therefore starts the timeout one lease after the last report, or after its own
//!   election.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use pinfold_state::Session;

/// The value of `last_seen_ms` in an expired session. The server's clock is never negative.
const EXPIRED: i64 = -1;

/// The timeout and last activity of a session.
#[derive(Debug)]
pub(crate) struct Activity {
    timeout_ms: i32,
    last_seen_ms: AtomicI64,
}

impl Activity {
    /// Creates the record of a session whose timeout starts at `start_ms`.
    pub(crate) fn new(timeout_ms: i32, start_ms: i64) -> Activity {
        Activity { timeout_ms, last_seen_ms: AtomicI64::new(start_ms) }
    }

    /// Records client activity at `now_ms` on the server's monotonic clock. Returns `false` if the
    /// session has expired, in which case the client must not receive an answer.
    pub(crate) fn touch(&self, now_ms: i64) -> bool {
        self.update(|last_ms| Some(last_ms.max(now_ms)))
    }

    /// Returns the negotiated session timeout, in milliseconds.
    pub(crate) fn timeout_ms(&self) -> i32 {
        self.timeout_ms
    }

    /// Returns the time at which the session expires if there is no further activity.
    pub(crate) fn expires_ms(&self) -> i64 {
        self.last_seen_ms.load(Ordering::Relaxed) + i64::from(self.timeout_ms)
    }

    /// Expires the session if it has been idle for longer than its timeout, and returns `true` if
    /// it did.
    fn expire_if_idle(&self, now_ms: i64) -> bool {
        self.update(|last_ms| (now_ms - last_ms > i64::from(self.timeout_ms)).then_some(EXPIRED))
    }

    /// Replaces the time of the last activity atomically, unless the session has expired.
    fn update(&self, next: impl Fn(i64) -> Option<i64>) -> bool {
        let next = |last_ms| if last_ms == EXPIRED { None } else { next(last_ms) };
        self.last_seen_ms.try_update(Ordering::Relaxed, Ordering::Relaxed, next).is_ok()
    }
}

#[derive(Debug)]
struct Tracked {
    activity: Arc<Activity>,
    /// The attachment number of a local session, or `None` for a remote session.
    attachment: Option<u32>,
}

/// Tracks the deadlines of all open sessions. All times are in milliseconds on the server's
/// monotonic clock.
#[derive(Debug)]
pub(crate) struct SessionClock {
    sessions: HashMap<i64, Tracked>,
    /// The time for which another server can answer a session without this server's knowledge.
    lease_ms: i64,
}

impl SessionClock {
    /// Creates an empty clock. `lease_ms` is 0 if there can be no other server.
    pub(crate) fn new(lease_ms: i64) -> SessionClock {
        SessionClock { sessions: HashMap::new(), lease_ms }
    }

    /// Records that a session has connected to this server, and restarts its timeout.
    pub(crate) fn begin_local(
        &mut self,
        id: i64,
        timeout_ms: i32,
        attachment: u32,
        now_ms: i64,
    ) -> Arc<Activity> {
        // The previous server of a resumed session may answer it until its lease ends.
        let start_ms = if attachment == 0 { now_ms } else { now_ms + self.lease_ms };
        let activity = Arc::new(Activity::new(timeout_ms, start_ms));
        let tracked = Tracked { activity: activity.clone(), attachment: Some(attachment) };
        self.sessions.insert(id, tracked);
        activity
    }

    /// Records that a session may be connected to another server, and restarts its timeout.
    pub(crate) fn begin_remote(&mut self, id: i64, timeout_ms: i32, now_ms: i64) {
        let activity = Arc::new(Activity::new(timeout_ms, now_ms + self.lease_ms));
        self.sessions.insert(id, Tracked { activity, attachment: None });
    }

    /// Makes the tracked sessions match `open`, which yields every session in the state with its
    /// ID. The timeouts of all remote sessions restart.
    pub(crate) fn reset<'a>(
        &mut self,
        open: impl Iterator<Item = (i64, &'a Session)>,
        now_ms: i64,
    ) {
        let mut previous = std::mem::take(&mut self.sessions);
        for (id, &Session { timeout_ms, attachment, .. }) in open {
            match previous.remove(&id).filter(|tracked| tracked.attachment == Some(attachment)) {
                Some(local) => {
                    self.sessions.insert(id, local);
                }
                None => self.begin_remote(id, timeout_ms, now_ms),
            }
        }
    }

    /// Returns `true` if the session is local and has not expired.
    pub(crate) fn is_local(&self, id: i64) -> bool {
        self.sessions.get(&id).is_some_and(|tracked| tracked.attachment.is_some())
    }

    pub(crate) fn end(&mut self, id: i64) {
        self.sessions.remove(&id);
    }

    /// Records another server's report of the sessions that it may answer under its next lease.
    pub(crate) fn record_report(&self, sessions: &[i64], now_ms: i64) {
        for Tracked { activity, .. } in sessions.iter().filter_map(|id| self.sessions.get(id)) {
            activity.touch(now_ms + self.lease_ms);
        }
    }

    /// Extends every timeout by `lost_ms`, a time in which no client could reach this server.
    pub(crate) fn postpone(&self, lost_ms: i64, now_ms: i64) {
        for Tracked { activity, attachment } in self.sessions.values() {
            let latest_ms = now_ms + attachment.map_or(self.lease_ms, |_| 0);
            activity.update(|last_ms| Some((last_ms + lost_ms).min(latest_ms).max(last_ms)));
        }
    }

    /// Returns the ID and expiry time of each open session. The expiry time assumes that the
    /// session stays idle.
    pub(crate) fn deadlines(&self) -> impl Iterator<Item = (i64, i64)> {
        self.sessions.iter().map(|(id, tracked)| (*id, tracked.activity.expires_ms()))
    }

    /// Expires the sessions that have been idle for longer than their timeout, and stops tracking
    /// them. Only the leader expires remote sessions.
    ///
    /// Returns the IDs in order, each with its attachment number if the session is local.
    pub(crate) fn expire(&mut self, is_leader: bool, now_ms: i64) -> Vec<(i64, Option<u32>)> {
        let expired = self.sessions.extract_if(|_, Tracked { activity, attachment }| {
            (is_leader || attachment.is_some()) && activity.expire_if_idle(now_ms)
        });
        let mut expired: Vec<_> = expired.map(|(id, tracked)| (id, tracked.attachment)).collect();
        expired.sort_unstable();
        expired
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_session_expires_when_idle_and_then_rejects_activity() {
        let mut clock = SessionClock::new(200);
        let first = clock.begin_local(1, 400, 0, 0);
        let second = clock.begin_local(2, 400, 0, 0);
        assert!(first.touch(350));
        assert_eq!(clock.expire(false, 400), []);
        assert_eq!(clock.expire(false, 401), [(2, Some(0))]);
        assert!(!second.touch(402));
        assert_eq!(clock.expire(false, 750), []);
        assert_eq!(clock.expire(false, 751), [(1, Some(0))]);
    }

    #[test]
    fn only_the_leader_expires_a_remote_session_one_lease_later() {
        let mut clock = SessionClock::new(200);
        clock.begin_remote(1, 400, 0);
        clock.record_report(&[1, 9], 50);
        assert_eq!(clock.expire(true, 650), []);
        assert_eq!(clock.expire(false, 9000), []);
        assert_eq!(clock.expire(true, 651), [(1, None)]);
    }

    #[test]
    fn stall_extends_a_timeout_without_restarting_it() {
        let mut clock = SessionClock::new(200);
        clock.begin_local(1, 400, 0, 0);
        clock.begin_local(2, 400, 0, 0).touch(1300);
        clock.postpone(1000, 1300);
        assert_eq!(clock.expire(true, 1400), []);
        assert_eq!(clock.expire(true, 1401), [(1, Some(0))]);
        assert_eq!(clock.expire(true, 1701), [(2, Some(0))]);
    }

    #[test]
    fn reset_keeps_only_the_sessions_that_are_still_local() {
        let mut clock = SessionClock::new(200);
        for id in 1..=3 {
            clock.begin_local(id, 400, 0, 0);
        }
        // Session 2 has moved, session 3 has ended and session 4 is new.
        let session = |attachment| Session { password: [0; 16], timeout_ms: 400, attachment };
        clock.reset([(1, &session(0)), (2, &session(1)), (4, &session(0))].into_iter(), 300);
        assert_eq!(clock.expire(true, 900), [(1, Some(0))]);
        assert_eq!(clock.expire(true, 901), [(2, None), (4, None)]);
        assert_eq!(clock.deadlines().count(), 0);
    }
}
