//! Accepts connections without using up the process's file descriptors.
//!
//! The server stops if it cannot open a log segment, so connections must leave some descriptors
//! free. Counting connections would not ensure that, because an embedded server shares its process
//! with an application. We rely on POSIX instead, which assigns the lowest unused number to each
//! new descriptor. A port closes every connection whose descriptor is among the highest numbers
//! that the limit allows. From the lowest to the highest, the numbers are available to:
//!
//! ```text
//! client, HTTP and peer connections, and files
//!         HTTP and peer connections, and files
//!                  peer connections, and files
//!                                        files
//! ```

use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::time::Duration;

use rustix::process::{Resource, getrlimit};

use crate::config::Config;
use crate::environment::{Listener, Socket};
use crate::statistics::{Counter, DistinctLog};

/// The delay before accepting again after an error. An error usually leaves the connection in the
/// listen queue, so an immediate retry would spin.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The kind of connections that a port accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PortKind {
    Client,
    Http,
    Peer,
}

/// The descriptors that one kind of connection must leave free.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DescriptorReserve {
    for_peers: bool,
    for_http: bool,
}

impl DescriptorReserve {
    pub(crate) fn new(kind: PortKind, config: &Config) -> DescriptorReserve {
        let has_http = config.admin.listen().is_some() || config.metrics.listen().is_some();
        DescriptorReserve {
            for_peers: kind != PortKind::Peer && config.is_distributed(),
            // A temporary server usually inherits a low limit on open files. Reserving descriptors
            // for its console would reduce the number of clients that it accepts.
            for_http: kind == PortKind::Client && has_http && !config.storage.is_temporary,
        }
    }

    /// Returns the size of the reserve under the current limit on open files.
    pub(crate) fn size(self) -> usize {
        self.size_under(descriptor_limit())
    }

    /// Reserves 1/8 of `limit` for files, 1/16 for peers and 1/4 for the HTTP ports. Each share has
    /// a cap, so that a high limit goes almost entirely to clients.
    fn size_under(self, limit: usize) -> usize {
        // The log keeps one descriptor open for each segment of 64 MiB.
        let files = (limit / 8).min(1024);
        let peers = if self.for_peers { peer_share(limit) } else { 0 };
        let http = if self.for_http { (limit / 4).min(160) } else { 0 };
        files + peers + http
    }
}

/// Returns the soft limit on open files. It can change while the server runs.
fn descriptor_limit() -> usize {
    let limit = getrlimit(Resource::Nofile).current;
    limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
}

fn peer_share(limit: usize) -> usize {
    (limit / 16).clamp(8, 128)
}

/// Returns how many connections to a peer port may be in their handshake at the same time. The
/// other half of the peers' descriptors remains available for established links.
pub(crate) fn max_peer_handshakes() -> usize {
    peer_share(descriptor_limit()) / 2
}

/// A listener that keeps a reserve of file descriptors free.
#[derive(Debug)]
pub(crate) struct Port {
    listener: Listener,
    kind: PortKind,
    reserve: DescriptorReserve,
    log: DistinctLog,
}

impl Port {
    pub(crate) fn new(listener: Listener, kind: PortKind, config: &Config) -> Port {
        let reserve = DescriptorReserve::new(kind, config);
        Port { listener, kind, reserve, log: DistinctLog::default() }
    }

    /// Waits for the next connection. Connections that would use the reserve are closed and counted
    /// in `rejected`.
    pub(crate) async fn accept(&self, rejected: Option<&Counter>) -> (Socket, SocketAddr) {
        let port = self.kind;
        loop {
            match self.listener.accept().await {
                Ok((socket, _)) if self.is_reserved(&socket) => {
                    rejected.inspect(|counter| counter.add(1));
                    if self.log.allows("reserved") {
                        tracing::warn!(
                            ?port,
                            limit = descriptor_limit(),
                            reserved = self.reserve.size(),
                            "rejecting connections: only reserved file descriptors are left; \
                             raise the limit on open files (ulimit -n, or LimitNOFILE in systemd)"
                        );
                    }
                }
                Ok(accepted) => return accepted,
                Err(error) => {
                    if self.log.allows(&error.to_string()) {
                        tracing::error!(?port, %error, "cannot accept a connection; retrying");
                    }
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    fn is_reserved(&self, socket: &Socket) -> bool {
        let Socket::Tcp(stream) = socket else { return false };
        let limit = descriptor_limit();
        stream.as_raw_fd() as usize >= limit.saturating_sub(self.reserve.size_under(limit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn console_of_a_temporary_server_takes_no_descriptors_from_clients() {
        let reserved =
            |config: &Config| DescriptorReserve::new(PortKind::Client, config).size_under(256);
        let mut config = Config::default();
        config.property("test", "admin.enableServer", "true").unwrap();
        assert_eq!(reserved(&config), 96);

        config.property("test", "pinfold.temporary", "true").unwrap();
        assert_eq!(reserved(&config), 32);
    }
}
