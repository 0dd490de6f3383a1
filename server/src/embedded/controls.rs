//! Fault injection for testing how an application handles server failures.

use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::sync::atomic::Ordering;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use socket2::{Domain, Socket, Type};

use super::Server;
use crate::environment::Link;
use crate::error::ServerError;
use crate::message::Message;

/// How long `expire_session` waits before it assumes that there is no leader.
const EXPIRE_TIMEOUT: Duration = Duration::from_secs(10);

/// Methods that inject faults, for use in application tests.
impl Server {
    /// Expires a session as if its client had timed out.
    ///
    /// When this method returns, the session's ephemeral znodes have been deleted. The client
    /// learns of the expiry the next time it contacts the server.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::NoSession`] if the session does not exist. Returns
    /// [`ServerError::NoLeader`] if no leader closes the session within 10 seconds. Returns
    /// [`ServerError::Crashed`] if the server is not running.
    pub fn expire_session(&self, id: i64) -> Result<(), ServerError> {
        let (reply_tx, reply_rx) = sync_channel(1);
        if self.shared.pipeline().send(Message::Expire(id, reply_tx)).is_err() {
            return Err(ServerError::Crashed);
        }
        match reply_rx.recv_timeout(EXPIRE_TIMEOUT) {
            Ok(true) => Ok(()),
            Ok(false) => Err(ServerError::NoSession(id)),
            Err(_) => Err(ServerError::NoLeader(id)),
        }
    }

    /// Sets the simulated network condition between this server and the client of a session.
    ///
    /// If `session` is `None`, the condition applies to all current and future clients and replaces
    /// any per-session conditions. It stays in effect until it is changed, even across
    /// [`Server::crash`] and [`Server::restart`].
    pub fn set_link(&self, session: Option<i64>, link: Link) {
        self.shared.environment.controls.links.set(session, link);
        if link == Link::Cut {
            let mut connections = self.shared.connections.all();
            connections.retain(|connection| session.is_none_or(|id| connection.session_id() == id));
            for connection in &connections {
                connection.kill();
            }
        }
    }

    /// Moves the server's wall clock by `by_ms` milliseconds, which may be negative.
    ///
    /// This affects znode timestamps and TTLs. It does not affect session timeouts, so use
    /// [`Server::expire_session`] to expire a session.
    pub fn step_clock(&self, by_ms: i64) {
        self.shared.environment.controls.clock_offset_ms.fetch_add(by_ms, Ordering::Relaxed);
    }

    /// Stops the server abruptly, as `kill -9` would.
    ///
    /// Connections are dropped, nothing further is written to disk, and unacknowledged writes may
    /// be lost. The address and the data directory are kept for [`Server::restart`].
    pub fn crash(&mut self) {
        self.shut_down(Message::Crash);
        // The tasks have been dropped, but the output of each connection still owns its socket.
        for connection in self.shared.connections.all() {
            connection.close_output();
        }
        let addresses = [Some(&*self.address), self.secure_address(), self.admin_address()];
        self.reserved = addresses.into_iter().flatten().filter_map(reserve).collect();
    }

    /// Restarts the server with the same address and data directory.
    ///
    /// If the server is still running, it is first stopped gracefully. This blocks in the same way
    /// as [`super::Builder::start`].
    ///
    /// # Errors
    ///
    /// See [`super::Builder::start`]. After an error the server is not running, and the call can be
    /// retried.
    pub fn restart(&mut self) -> Result<(), ServerError> {
        self.shut_down(Message::Stop);
        let mut config = self.shared.config.clone();
        if !config.listen.is_empty() {
            config.listen_on(&self.shared.config.listen);
        }
        let admin_port = self.admin_address().and_then(|address| address.rsplit_once(':'));
        if let Some(port) = admin_port.and_then(|(_, port)| port.parse().ok()) {
            config.admin.port = port;
        }
        let mut next = Server::launch(config, self.shared.environment.controls.clone())?;
        next.temporary = self.temporary.take();
        *self = next;
        Ok(())
    }
}

/// Reserves a port by binding it without listening. The system then cannot assign the port to
/// another socket, and it refuses connection attempts.
///
/// Only Linux behaves this way. On macOS, a reservation would keep the restarted server from
/// binding the port, so the port stays free.
fn reserve(address: &str) -> Option<OwnedFd> {
    if cfg!(not(target_os = "linux")) {
        return None;
    }
    let address: SocketAddr = address.parse().ok()?;
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None).ok()?;
    // `SO_REUSEADDR` lets the restarted server bind the port while it is still reserved.
    socket.set_reuse_address(true).ok()?;
    socket.bind(&address.into()).ok()?;
    Some(socket.into())
}
