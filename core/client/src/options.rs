//! Connection and session options.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pinfold_proto::Acl;

use crate::simulation::World;
use crate::{Sasl, Tls};

/// The ID and password needed to resume a session on another connection or in another client.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SessionToken {
    /// The session ID.
    pub id: i64,
    /// The session password.
    pub password: [u8; 16],
}

impl std::fmt::Debug for SessionToken {
    /// Omits the password, so that it cannot end up in a log.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "SessionToken({:#x})", self.id)
    }
}

/// The configuration of a [`crate::Client`].
#[derive(Clone)]
pub struct Options {
    /// The connect string, in the form `host:port,host:port/chroot`. The port defaults to 2181.
    pub hosts: String,
    /// The requested session timeout. The server may grant a different timeout. The default is 10
    /// seconds.
    pub session_timeout: Duration,
    /// The maximum time that [`crate::Client::connect`] waits for a server. The limit also applies
    /// to each call that is made before the first connection. The default is 10 seconds.
    pub connect_timeout: Duration,
    /// The credentials to send on every connection, as pairs of scheme and authentication data.
    pub auth: Vec<(String, Bytes)>,
    /// The ACL of every znode that a recipe creates, and of every request that passes
    /// [`Acl::client_default`]. It must not be empty. The default is [`Acl::open_unsafe`], with
    /// which the znodes of a task queue get the queue's ACL instead. If the client has credentials,
    /// its other znodes then inherit the ACL of a parent that restricts who may create children.
    ///
    /// The server replaces an entry of the `auth` scheme with the identities of the client that
    /// creates the znode. If clients with different identities share a recipe, list all of those
    /// identities instead.
    pub default_acl: Vec<Acl>,
    /// Whether the client may connect to a read-only server. The default is `false`.
    pub read_only: bool,
    /// The maximum number of pending requests. Further calls fail with `IN_FLIGHT_FULL`. The
    /// default is 16,384.
    pub in_flight_limit: usize,
    /// The maximum number of events that a persistent watch holds for the application. An event
    /// counts once more for every 1,024 bytes of its path. The default is 100,000, and the minimum
    /// is 16.
    ///
    /// If another event arrives at the limit, the client removes the watch and logs a warning. The
    /// watch then ends with an event for which [`crate::WatchEvent::is_overflow`] returns `true`.
    pub unread_event_limit: usize,
    /// The maximum size of a response, in bytes. The default is the largest size that the protocol
    /// allows.
    ///
    /// If a response exceeds this limit, its request fails with `MARSHALLING_ERROR`. In a list of
    /// children, each child takes 4 bytes plus the length of its name.
    pub max_reply: usize,
    /// The maximum size of a request, in bytes. This should match the servers' `jute.maxbuffer`.
    /// The default is 1 MiB minus 1 byte. The recipes derive their batch sizes and their payload
    /// limit from it.
    pub max_request: usize,
    /// An existing session to resume, or `None` to create a new session.
    pub session: Option<SessionToken>,
    /// Whether to start a new session automatically when the session expires.
    ///
    /// When the session expires, its ephemeral nodes are deleted and requests in flight fail with
    /// `SESSION_EXPIRED`. So do the writes that were made while it held a lock or led an election.
    /// Other queued requests and watches move to the new session. Every one-shot watch on an
    /// existing node then fires, because the node may have changed.
    ///
    /// The default is `false`, which means that every call fails after the session has expired.
    pub renew_session: bool,
    /// The TLS configuration for all servers, or `None` for unencrypted connections.
    pub tls: Option<Tls>,
    /// The SASL credentials to authenticate with on every connection, or `None` to skip SASL.
    pub sasl: Option<Sasl>,
    /// A simulated environment to use instead of the operating system.
    #[doc(hidden)]
    pub world: Option<Arc<dyn World>>,
}

impl Options {
    /// Creates options with the given connect string and default values for everything else.
    pub fn new(hosts: impl Into<String>) -> Options {
        Options {
            hosts: hosts.into(),
            session_timeout: Duration::from_secs(10),
            connect_timeout: Duration::from_secs(10),
            auth: Vec::new(),
            default_acl: Acl::open_unsafe(),
            read_only: false,
            in_flight_limit: 16_384,
            unread_event_limit: 100_000,
            max_reply: i32::MAX as usize,
            max_request: pinfold_proto::frame::DEFAULT_MAX_FRAME,
            session: None,
            renew_session: false,
            tls: None,
            sasl: None,
            world: None,
        }
    }
}

impl std::fmt::Debug for Options {
    /// Omits secrets, so that they cannot end up in a log. For `auth`, only the schemes are shown.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let schemes: Vec<&str> = self.auth.iter().map(|(scheme, _)| scheme.as_str()).collect();
        formatter
            .debug_struct("Options")
            .field("hosts", &self.hosts)
            .field("session_timeout", &self.session_timeout)
            .field("connect_timeout", &self.connect_timeout)
            .field("auth", &schemes)
            .field("read_only", &self.read_only)
            .field("session", &self.session)
            .field("renew_session", &self.renew_session)
            .field("tls", &self.tls)
            .field("sasl", &self.sasl)
            .finish_non_exhaustive()
    }
}
