//! The shared handle to a client connection.
//!
//! The handle tracks the client's identities and pending requests, and holds the output buffer that
//! responses and events are appended to.

mod allowance;
mod chunks;
mod output;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

pub(crate) use allowance::MAX_SMALL_DATA;
use bytes::BytesMut;
use output::{Buffer, MAX_INLINE_BYTES};
pub(crate) use output::{Output, Sink, Writer, write_now};
use pinfold_proto::Id;
use pinfold_system::internal::lock;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use crate::config::Limits;
use crate::connection::budget::Charge;
use crate::connection::request::{Ordered, Unlogged};
use crate::connection::session_clock::Activity;
use crate::statistics::{Statistics, Traffic};

/// The estimated size of a read response in bytes, used until an actual size is known.
const INITIAL_RESPONSE_ESTIMATE: usize = 16 << 10;
/// The maximum number of bytes to preallocate in the output buffer.
const MAX_PREALLOCATION: usize = 64 << 10;
/// The approximate memory that the pipeline needs for a request in addition to its frame, in bytes.
/// Without it, the limits on pending bytes would admit millions of tiny requests.
const REQUEST_OVERHEAD: usize = 256;
/// The maximum total size of a connection's identities, in bytes. The limit is needed because every
/// write copies the identities into the log.
const MAX_AUTH_BYTES: usize = 4 << 10;

/// The state of a client connection, shared between the connection's task and the pipeline.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) id: u64,
    pub(crate) peer: SocketAddr,
    pub(crate) traffic: Traffic,
    session: OnceLock<AttachedSession>,
    /// `true` if the client connected to the TLS-only port.
    is_secure: AtomicBool,
    /// `true` once the connection has ended. Only modified while the watch table is locked.
    retired: AtomicBool,
    /// `true` once the pipeline has received the connection's last request.
    is_drained: AtomicBool,
    auth: Mutex<Arc<Vec<Id>>>,
    output: Mutex<Buffer>,
    /// The number of this connection's requests in the pipeline. `submitted_bytes` is their size.
    submitted: AtomicUsize,
    submitted_bytes: AtomicUsize,
    /// The estimated size of the next read response in bytes, based on recent responses.
    response_estimate: AtomicUsize,
    output_ready: Notify,
    capacity: Notify,
    killed: Notify,
}

/// The session that a connection is attached to after its handshake.
#[derive(Debug)]
pub(crate) struct AttachedSession {
    pub(crate) session_id: i64,
    /// The generation of this connection within the session. It increases with each reconnect.
    pub(crate) attachment: u32,
    pub(crate) activity: Arc<Activity>,
    /// `true` if the connection was accepted in read-only mode. The log has no record of such a
    /// connection.
    pub(crate) read_only: bool,
}

impl Connection {
    /// Creates a connection.
    ///
    /// The server disconnects the client if its unread output exceeds `unread_bytes`. The session
    /// stays open in that case, and the client can reconnect. The memory of the output is added to
    /// `charge`.
    pub(crate) fn new(
        id: u64,
        peer: SocketAddr,
        auth: Vec<Id>,
        unread_bytes: usize,
        charge: Charge,
        wall_ms: i64,
    ) -> Connection {
        Connection {
            id,
            peer,
            traffic: Traffic::new(wall_ms),
            session: OnceLock::new(),
            is_secure: AtomicBool::new(false),
            retired: AtomicBool::new(false),
            is_drained: AtomicBool::new(false),
            auth: Mutex::new(Arc::new(auth)),
            output: Mutex::new(Buffer::new(unread_bytes, charge)),
            submitted: AtomicUsize::new(0),
            submitted_bytes: AtomicUsize::new(0),
            response_estimate: AtomicUsize::new(INITIAL_RESPONSE_ESTIMATE),
            output_ready: Notify::new(),
            capacity: Notify::new(),
            killed: Notify::new(),
        }
    }

    /// Returns the attached session, or `None` before the handshake.
    pub(crate) fn session(&self) -> Option<&AttachedSession> {
        self.session.get()
    }

    /// Returns the session ID, or 0 before the handshake.
    pub(crate) fn session_id(&self) -> i64 {
        self.session.get().map_or(0, |session| session.session_id)
    }

    /// Returns `true` if the client connected to the TLS-only port.
    pub(crate) fn is_secure(&self) -> bool {
        self.is_secure.load(Ordering::Relaxed)
    }

    /// Records that the client connected to the TLS-only port.
    pub(crate) fn set_secure(&self) {
        self.is_secure.store(true, Ordering::Relaxed);
    }

    /// Returns `true` if the connection has ended. The caller must hold the watch table lock.
    pub(crate) fn is_retired(&self) -> bool {
        self.retired.load(Ordering::Relaxed)
    }

    /// Marks the connection as ended. The caller must hold the watch table lock.
    pub(super) fn set_retired(&self) {
        self.retired.store(true, Ordering::Relaxed);
    }

    /// Returns `true` if the connection has ended and the pipeline has no request of it left to
    /// queue. Only the pipeline may call this.
    pub(crate) fn is_drained(&self) -> bool {
        self.is_drained.load(Ordering::Relaxed)
    }

    /// Records that the pipeline has handled the end of the connection.
    pub(crate) fn set_drained(&self) {
        self.is_drained.store(true, Ordering::Relaxed);
    }

    /// Records client activity at `now_ms` on the server's monotonic clock. A request counts as
    /// activity as soon as it arrives, even if the server processes the request much later.
    ///
    /// Returns `false` if this server has already expired the session.
    pub(crate) fn touch(&self, now_ms: i64) -> bool {
        self.session().is_none_or(|session| session.activity.touch(now_ms))
    }

    /// Attaches the connection to its session.
    pub(crate) fn begin_session(&self, session: AttachedSession) {
        let _ = self.session.set(session);
    }

    /// Returns `true` if the connection was accepted in read-only mode.
    pub(crate) fn is_read_only(&self) -> bool {
        self.session.get().is_some_and(|session| session.read_only)
    }

    /// Returns the session timeout in milliseconds, or 0 before the handshake.
    pub(crate) fn timeout_ms(&self) -> i32 {
        self.session.get().map_or(0, |session| session.activity.timeout_ms())
    }

    /// Returns the identities that the client has authenticated as so far.
    pub(crate) fn auth(&self) -> Arc<Vec<Id>> {
        lock(&self.auth).clone()
    }

    /// Adds identities to the connection. Returns `false` if their total size exceeds
    /// `MAX_AUTH_BYTES`.
    pub(crate) fn add_auth(&self, ids: &[Id]) -> bool {
        let mut auth = lock(&self.auth);
        let all = Arc::make_mut(&mut auth);
        for id in ids {
            if !all.contains(id) {
                all.push(id.clone());
            }
        }
        auth_bytes(all) <= MAX_AUTH_BYTES
    }

    /// Appends the response to a read and updates the response size estimate.
    pub(crate) fn append_read_response(&self, write: impl FnOnce(&mut BytesMut)) {
        let mut size = 0;
        self.append(|out| {
            let before = out.len();
            write(out);
            size = out.len() - before;
        });
        let estimate = self.response_estimate.load(Ordering::Relaxed);
        self.response_estimate.store(size.max(estimate / 8 * 7), Ordering::Relaxed);
    }

    /// Returns a future that completes when the connection is killed.
    pub(crate) fn killed(&self) -> Notified<'_> {
        self.killed.notified()
    }

    /// Records that a request is being sent to the pipeline. Returns the number of bytes to add to
    /// the backlog for this request.
    ///
    /// The number always includes the size of the request's frame. For a read, we add the estimated
    /// size of the response. For a write, we add the size of the client's identities, because they
    /// are sent to the leader and stored in the log.
    pub(crate) fn submit(&self, frame_bytes: usize, ordered: &Ordered, auth: &[Id]) -> usize {
        let bytes = frame_bytes
            + REQUEST_OVERHEAD
            + match ordered {
                Ordered::Unlogged(Unlogged::Read(_)) => {
                    self.response_estimate.load(Ordering::Relaxed)
                }
                _ => auth_bytes(auth),
            };
        self.submitted_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.submitted.fetch_add(1, Ordering::Relaxed);
        bytes
    }

    /// Records that requests in the pipeline have completed or were dropped.
    pub(crate) fn complete_requests(&self, requests: usize, bytes: usize) {
        self.submitted_bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.submitted.fetch_sub(requests, Ordering::Release);
    }

    /// Returns `true` if the connection has no requests in the pipeline. In that case, the
    /// connection's task can serve a read directly, because the read cannot overtake an earlier
    /// request.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.submitted.load(Ordering::Acquire) == 0
    }

    /// Returns `true` if the pending requests and unsent output exceed the per-connection limit, in
    /// which case the server stops reading from the client.
    ///
    /// The limit is much lower once all connections together have used half of the output budget.
    /// Clients that read their responses are then slowed down before they exhaust the budget.
    pub(crate) fn is_backlogged(&self, limits: &Limits) -> bool {
        let output = lock(&self.output);
        let pending = self.submitted_bytes.load(Ordering::Relaxed) + output.unsent();
        pending > limits.connection_bytes || pending > MAX_INLINE_BYTES && output.is_budget_tight()
    }

    /// Returns a future that completes when the connection's backlog may have shrunk.
    pub(crate) fn capacity_available(&self) -> Notified<'_> {
        self.capacity.notified()
    }

    /// Wakes the connection's task if it is waiting for the backlog to shrink.
    pub(crate) fn notify_capacity(&self) {
        self.capacity.notify_one();
    }

    /// Adds received frames and their total size in bytes to the statistics.
    pub(crate) fn count_received(&self, statistics: &Statistics, frames: u64, bytes: u64) {
        self.traffic.received.add(frames);
        statistics.received.add(frames);
        statistics.received_bytes.add(bytes);
    }

    /// Adds sent responses and events to the statistics.
    pub(crate) fn count_sent(&self, statistics: &Statistics, frames: u64) {
        self.traffic.sent.add(frames);
        statistics.sent.add(frames);
    }
}

/// Returns the total size of the identities, in bytes.
fn auth_bytes(ids: &[Id]) -> usize {
    ids.iter().map(|id| id.scheme.len() + id.id.len()).sum()
}
