//! The client listen address from zoo.cfg.

use std::net::SocketAddr;

use crate::environment::resolve;

/// The source of the client listen address. The server's own `server.N` line can also contain a
/// client address. The source determines whether the server uses the address from that line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ListenSource {
    /// The program that started the server set the address. The `server.N` line is ignored.
    #[default]
    Chosen,
    /// The address comes from `clientPort` in zoo.cfg. The `server.N` line must agree with this
    /// address. If the address is a wildcard, the line is allowed to name a specific address
    /// instead.
    ClientPort,
    /// No address was configured, so the `server.N` line applies.
    Unsaid,
}

/// A host and a port that are configured by separate settings.
#[derive(Default)]
pub(crate) struct Listen {
    pub(crate) host: Option<String>,
    pub(crate) port: Option<i32>,
}

impl Listen {
    /// Returns the address as `host:port`. A missing host means all interfaces.
    ///
    /// Returns `None` if the port is missing, 0 or -1. As in ZooKeeper, these values disable the
    /// port.
    pub(crate) fn address(self) -> Option<String> {
        self.port.is_some_and(|port| port > 0).then(|| self.into_address())
    }

    /// Returns the address as `host:port`. Unlike `address`, this accepts port 0, which selects a
    /// free port.
    pub(crate) fn into_address(self) -> String {
        let port = self.port.unwrap_or_default();
        let host = match self.host {
            None => "0.0.0.0".to_owned(),
            // Java resolves an empty host name to the loopback address.
            Some(host) if host.is_empty() => "127.0.0.1".to_owned(),
            Some(host) => host,
        };
        if host.contains(':') && !host.starts_with('[') {
            format!("[{host}]:{port}")
        } else {
            format!("{host}:{port}")
        }
    }
}

/// Returns `true` if the client address in a `server.N` line is consistent with the `clientPort`
/// address. The addresses must be equal, or the `clientPort` address must be a wildcard that covers
/// the other address. Both arguments have the form `host:port`.
pub(crate) fn is_consistent(client_port: &str, line: &str) -> bool {
    if client_port == line {
        return true;
    }
    let resolved = |address: &str| resolve(address).unwrap_or_default();
    let others = resolved(line);
    let is_match = |configured: SocketAddr| {
        let covers =
            |other: &SocketAddr| configured.ip().is_unspecified() || configured.ip() == other.ip();
        others.iter().any(|other| configured.port() == other.port() && covers(other))
    };
    resolved(client_port).into_iter().any(is_match)
}
