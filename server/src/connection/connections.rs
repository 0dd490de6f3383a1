//! The registry of client connections and their watches.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use pinfold_proto::Id;
use pinfold_system::internal::lock;
use tokio::runtime::Handle;
use tokio::task::unconstrained;

use crate::config::Limits;
use crate::connection::Connection;
use crate::connection::budget::{Budget, Charge};
use crate::connection::watches::WatchTable;

/// The maximum number of connections that `Connections::flush` flushes on the calling thread.
const MAX_INLINE_FLUSHES: usize = 8;
/// The number of connections that one background task flushes. We only use background tasks if
/// there are too many connections to flush on the calling thread.
const FLUSH_BATCH: usize = 256;
/// The time that is added to each connection's blocked time when choosing one to disconnect. It
/// lets the size of the output decide among connections that have only just stopped reading.
const BASE_BLOCKED_TIME: Duration = Duration::from_millis(50);

/// The connections of this server and their watches.
///
/// Code that needs both locks must acquire `watches` before `table`.
#[derive(Debug)]
pub(crate) struct Connections {
    watches: Mutex<WatchTable>,
    table: Mutex<ConnectionTable>,
    last_id: AtomicU64,
    /// The memory of all unread responses and events (`pinfold.totalUnreadBytes`).
    unread: Arc<Budget>,
}

/// The open connections, keyed by connection ID.
#[derive(Debug, Default)]
pub(crate) struct ConnectionTable {
    connections: BTreeMap<u64, Arc<Connection>>,
    // The connection count per IP address, so that checking the limit does not require a scan.
    per_address: HashMap<IpAddr, usize>,
}

impl Connections {
    /// Creates an empty registry. All connections together may have `unread_bytes` of unread output
    /// and `watch_bytes` of watches. 0 means unlimited.
    pub(crate) fn new(unread_bytes: usize, watch_bytes: usize) -> Connections {
        let (table, last_id) = Default::default();
        let watches = Mutex::new(WatchTable::new(watch_bytes));
        Connections { watches, table, last_id, unread: Budget::new(unread_bytes) }
    }

    /// Returns the budget for the unread output of all connections.
    pub(crate) fn unread(&self) -> &Budget {
        &self.unread
    }

    /// Disconnects clients until the unread output fits its budget. Call this after appending
    /// output. The caller must not hold the table lock.
    pub(crate) fn enforce_budget(&self) {
        if self.unread.is_exceeded() {
            self.enforce_budget_in(&self.table());
        }
    }

    /// Like [`Connections::enforce_budget`], for a caller that holds the table lock.
    ///
    /// Connections are ranked by their memory multiplied by the time since they last read. Size
    /// alone would pick a client that is steadily reading large responses over many clients that
    /// have stalled with a little less.
    pub(crate) fn enforce_budget_in(&self, table: &ConnectionTable) {
        if !self.unread.is_exceeded() {
            return;
        }
        let mut ranked: Vec<_> = table.connections.values().collect();
        ranked.retain(|connection| connection.output_memory() > 0);
        ranked.sort_by_cached_key(|connection| {
            let blocked = connection.blocked_for() + BASE_BLOCKED_TIME;
            Reverse(connection.output_memory() as u128 * blocked.as_millis())
        });
        for connection in ranked.into_iter().take_while(|_| self.unread.is_exceeded()) {
            tracing::warn!(
                peer = %connection.peer,
                bytes = connection.output_memory(),
                limit = self.unread.limit(),
                "unread output exceeds pinfold.totalUnreadBytes; disconnecting the slowest client"
            );
            connection.evict();
        }
    }

    /// Registers a newly accepted socket. Returns `None` if a connection limit has been reached.
    ///
    /// The connection counts against the limits until it is passed to `retire`. The caller must
    /// therefore serve the connection and then retire it.
    pub(crate) fn admit(
        &self,
        peer: SocketAddr,
        auth: Vec<Id>,
        limits: &Limits,
        wall_ms: i64,
    ) -> Option<Arc<Connection>> {
        let id = self.last_id.fetch_add(1, Ordering::Relaxed) + 1;
        let limit = limits.unread_bytes;
        let charge = Charge::new(&self.unread);
        let connection = Arc::new(Connection::new(id, peer, auth, limit, charge, wall_ms));
        lock(&self.table).admit(&connection, limits).then_some(connection)
    }

    /// Removes a connection and its watches.
    ///
    /// Call this method before closing the socket. The watches are then already gone when the
    /// client observes the disconnect.
    pub(crate) fn retire(&self, connection: &Connection) {
        lock(&self.table).remove(connection.id);
        let mut watches = self.watches();
        // Mark the connection as retired. The pipeline may still contain reads from this
        // connection. Those reads check the flag and do not register watches, since nothing would
        // ever remove the watches.
        connection.set_retired();
        watches.forget(connection.id);
    }

    /// Closes all connections immediately.
    pub(crate) fn kill_all(&self) {
        for connection in self.table().connections.values() {
            connection.kill();
        }
    }

    /// Closes all connections that were accepted in read-only mode.
    pub(crate) fn kill_read_only(&self) {
        let table = self.table();
        let readers = table.connections.values().filter(|connection| connection.is_read_only());
        for connection in readers {
            connection.kill();
        }
    }

    /// Flushes the output of the given connections.
    ///
    /// If there are many connections, background tasks flush them in batches. This prevents an
    /// event with thousands of watchers from delaying other responses. Batching also avoids waking
    /// one task per connection.
    pub(crate) fn flush(&self, mut connections: Vec<Arc<Connection>>, runtime: &Handle) {
        self.enforce_budget();
        if connections.len() <= MAX_INLINE_FLUSHES {
            for connection in &connections {
                connection.flush();
            }
            return;
        }
        while !connections.is_empty() {
            let batch = connections.split_off(connections.len().saturating_sub(FLUSH_BATCH));
            runtime.spawn(unconstrained(async move {
                for connection in &batch {
                    connection.flush();
                }
            }));
        }
    }

    pub(crate) fn watches(&self) -> MutexGuard<'_, WatchTable> {
        lock(&self.watches)
    }

    pub(crate) fn table(&self) -> MutexGuard<'_, ConnectionTable> {
        lock(&self.table)
    }

    /// Returns all connections, oldest first.
    pub(crate) fn all(&self) -> Vec<Arc<Connection>> {
        self.table().connections.values().cloned().collect()
    }

    /// Returns the number of open connections.
    pub(crate) fn count(&self) -> usize {
        self.table().connections.len()
    }
}

impl ConnectionTable {
    /// Returns an iterator over the connection IDs.
    pub(crate) fn ids(&self) -> impl Iterator<Item = u64> {
        self.connections.keys().copied()
    }

    /// Inserts a connection. Returns `false` if that would exceed a connection limit.
    fn admit(&mut self, connection: &Arc<Connection>, limits: &Limits) -> bool {
        if limits.connections > 0 && self.connections.len() >= limits.connections {
            return false;
        }
        let count = self.per_address.entry(connection.peer.ip()).or_default();
        let max = limits.connections_per_address;
        if max > 0 && *count >= max {
            return false;
        }
        *count += 1;
        self.connections.insert(connection.id, connection.clone());
        true
    }

    fn remove(&mut self, id: u64) {
        let Some(removed) = self.connections.remove(&id) else { return };
        let address = removed.peer.ip();
        if let Some(count) = self.per_address.get_mut(&address) {
            *count -= 1;
            if *count == 0 {
                self.per_address.remove(&address);
            }
        }
    }

    pub(crate) fn get(&self, id: u64) -> Option<&Arc<Connection>> {
        self.connections.get(&id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connection_with_output(connections: &Connections, bytes: usize) -> Arc<Connection> {
        let peer = "127.0.0.1:1".parse().unwrap();
        let connection = connections.admit(peer, Vec::new(), &Limits::default(), 0).unwrap();
        connection.append_event(&vec![0; bytes]);
        connection
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_clients_are_disconnected_before_a_larger_one_that_reads() {
        let connections = Connections::new(10_000, 0);
        let stalled = [1_000, 3_000, 2_000].map(|size| connection_with_output(&connections, size));
        for connection in &stalled {
            connection.set_blocked(true);
        }
        tokio::time::advance(Duration::from_secs(1)).await;
        let reader = connection_with_output(&connections, 8_000);
        connections.enforce_budget();
        assert_eq!(
            stalled.each_ref().map(|connection| connection.has_overrun()),
            [false, true, true]
        );
        assert!(!reader.has_overrun());
        assert_eq!(connections.unread().used(), 9_000);
    }

    #[test]
    fn budget_counts_allocated_memory_until_the_output_is_closed() {
        let connections = Connections::new(0, 0);
        let connection = connection_with_output(&connections, 1_000);
        connection.append_event(&[0]);
        assert_eq!(connections.unread().used(), 2_000, "the buffer should have doubled");
        connection.close_output();
        connection.append_event(&[0]);
        assert_eq!(connections.unread().used(), 0);
    }
}
