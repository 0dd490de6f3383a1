//! A server's right to answer its clients.
//!
//! A server in an ensemble takes up a request only while it holds a lease. The pipeline renews the
//! lease with a round trip which proves three things about the time at which it started: a majority
//! followed the leader, the leader has learned which sessions are connected here, and this server
//! has applied every write that was committed by then.
//!
//! A reply is therefore never older than [`LEASE`], and a leader knows that a server stops
//! answering within [`LEASE`] of its last report.
//!
//! While the lease has lapsed, a connection waits for up to half of its session timeout. No leader
//! can have expired the session by then, and its client still has time to move to another server.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::timeout;

use crate::config::Config;
use crate::environment::{Environment, ServerClock};

/// The length of a lease. It is not a setting, because a leader relies on the other servers' value.
pub(crate) const LEASE: Duration = Duration::from_secs(2);

/// The end of this server's lease. All times are in milliseconds on the clock of [`Lease::now_ms`].
#[derive(Debug)]
pub(crate) struct Lease {
    /// `false` on a standalone server, which no other server can replace.
    is_needed: bool,
    /// The clock of a simulated server.
    virtual_clock: Option<ServerClock>,
    until_ms: AtomicI64,
    /// The time after its end at which the lease counts as lost.
    grace_ms: i64,
    renewed: Notify,
}

impl Lease {
    /// Creates a lease that has just ended.
    pub(crate) fn new(config: &Config, environment: &Environment) -> Lease {
        let lease = Lease {
            is_needed: config.is_distributed(),
            virtual_clock: environment.observer().map(|_| ServerClock::start()),
            until_ms: AtomicI64::new(0),
            grace_ms: i64::from(config.session_timeouts_ms().0) / 4,
            renewed: Notify::new(),
        };
        lease.until_ms.store(lease.now_ms(), Ordering::Relaxed);
        lease
    }

    /// Reads a clock that keeps running while the process is paused or the machine is suspended.
    pub(crate) fn now_ms(&self) -> i64 {
        let system_ms = || pinfold_system::continuous_time().as_millis() as i64;
        self.virtual_clock.map_or_else(system_ms, ServerClock::now_ms)
    }

    /// Returns the time until the lease ends, which is negative afterwards.
    fn remaining_ms(&self) -> i64 {
        if self.is_needed { self.until_ms.load(Ordering::Acquire) - self.now_ms() } else { 1 }
    }

    /// Returns `true` if the server may take up the requests that it has read so far.
    pub(crate) fn is_held(&self) -> bool {
        self.remaining_ms() > 0
    }

    /// Returns `true` if the lease ended so long ago that the server must give up its role.
    pub(crate) fn is_lost(&self) -> bool {
        self.remaining_ms() + self.grace_ms <= 0
    }

    /// Returns `true` if the lease ended so long ago that a connection with this session timeout
    /// must be closed.
    pub(crate) fn is_overdue(&self, timeout_ms: i32) -> bool {
        self.remaining_ms() + max_wait_ms(timeout_ms) <= 0
    }

    /// Extends the lease after a round trip that started at `sent_ms`.
    pub(crate) fn renew(&self, sent_ms: i64) {
        self.until_ms.fetch_max(sent_ms + LEASE.as_millis() as i64, Ordering::Release);
        self.renewed.notify_waiters();
    }

    /// Waits until the lease is held, or [overdue](Self::is_overdue) for this session timeout.
    /// Returns `true` if it is held.
    pub(crate) async fn wait(&self, timeout_ms: i32) -> bool {
        loop {
            let renewed = self.renewed.notified();
            let remaining_ms = self.remaining_ms();
            let Ok(wait_ms @ 1..) = u64::try_from(remaining_ms + max_wait_ms(timeout_ms)) else {
                return false;
            };
            if remaining_ms > 0 {
                return true;
            }
            let _ = timeout(Duration::from_millis(wait_ms), renewed).await;
        }
    }
}

fn max_wait_ms(session_timeout_ms: i32) -> i64 {
    i64::from(session_timeout_ms) / 2
}

#[cfg(test)]
mod tests {
    use tokio::time::{advance, sleep};

    use super::*;

    fn lease() -> Lease {
        let virtual_clock = Some(ServerClock::start());
        Lease {
            is_needed: true,
            virtual_clock,
            until_ms: 0.into(),
            grace_ms: 1000,
            renewed: Notify::new(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn lease_is_dated_from_the_start_of_its_round_trip() {
        let lease = lease();
        advance(LEASE - Duration::from_millis(1)).await;
        lease.renew(0);
        assert!(lease.is_held());
        advance(Duration::from_millis(1)).await;
        assert!(!lease.is_held() && !lease.is_lost());
    }

    #[tokio::test(start_paused = true)]
    async fn connection_waits_for_half_of_its_session_timeout() {
        let lease = lease();
        assert!(!lease.wait(4000).await);
        assert_eq!(lease.now_ms(), 2000);
        assert!(lease.is_lost() && lease.is_overdue(4000) && !lease.is_overdue(4002));
    }

    #[tokio::test(start_paused = true)]
    async fn renewal_wakes_a_waiting_connection() {
        let lease = lease();
        let renew = async {
            sleep(Duration::from_millis(300)).await;
            lease.renew(250);
        };
        assert!(tokio::join!(lease.wait(4000), renew).0);
        assert_eq!(lease.now_ms(), 300);
    }
}
