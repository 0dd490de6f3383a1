//! Simulated network conditions between clients and the server, for tests.
//!
//! Requests and responses are held back inside the server, above the socket. The connection itself
//! is not affected, so this works the same way with and without TLS.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

/// The simulated condition of the network between a client and the server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Link {
    /// Traffic flows normally.
    #[default]
    Open,
    /// Traffic is delayed by this duration in each direction. If new data arrives during the delay
    /// of earlier data, the new data can be delayed by up to twice this duration.
    Delayed(Duration),
    /// No traffic flows in either direction and neither side gets an error, as in a network
    /// partition. Pending data is delivered when the link reopens, unless the client has closed the
    /// connection.
    Paused,
    /// The connection is closed, and new connections are closed as well.
    Cut,
}

/// The simulated link conditions of all clients. Until a test sets a condition, the only overhead
/// is a flag check.
#[derive(Debug, Default)]
pub(crate) struct Links {
    is_active: AtomicBool,
    table: watch::Sender<Table>,
}

#[derive(Debug, Default)]
struct Table {
    /// The condition for sessions that have no entry in `per_session`.
    default: Link,
    /// The conditions of individual sessions, keyed by session ID.
    per_session: HashMap<i64, Link>,
}

impl Table {
    fn get(&self, session: i64) -> Link {
        self.per_session.get(&session).copied().unwrap_or(self.default)
    }
}

impl Links {
    /// Sets the condition for one session, or for all current and future clients if `session` is
    /// `None`.
    pub(crate) fn set(&self, session: Option<i64>, link: Link) {
        self.is_active.store(true, Ordering::Relaxed);
        self.table.send_modify(|table| match session {
            Some(session) => {
                table.per_session.insert(session, link);
            }
            None => *table = Table { default: link, per_session: HashMap::new() },
        });
    }

    /// Returns `true` if a condition has ever been set. If not, callers can skip `pass`.
    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Relaxed)
    }

    /// Returns the current condition for a session. The session ID is 0 before the handshake.
    pub(crate) fn get(&self, session: i64) -> Link {
        self.table.borrow().get(session)
    }

    /// Waits until data may cross the session's link. Returns `false` if the link is cut.
    pub(crate) async fn pass(&self, session: i64) -> bool {
        if let Link::Delayed(time) = self.get(session) {
            sleep(time).await;
        }
        let mut table = self.table.subscribe();
        let resumed = table.wait_for(|table| table.get(session) != Link::Paused).await;
        resumed.is_ok_and(|table| table.get(session) != Link::Cut)
    }
}
