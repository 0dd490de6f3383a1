//! Resource limits for individual clients and for the server as a whole.

use std::time::Duration;

use crate::config::setting::Setting;
use crate::error::ServerError;

/// ZooKeeper's default for `jute.maxbuffer`, in bytes.
const DEFAULT_MAX_FRAME: usize = 0xf_ffff;
/// The default for `pinfold.totalUnreadBytes`, unless one connection may have more.
const DEFAULT_TOTAL_UNREAD: usize = 1 << 30;

/// Resource limits. Depending on the limit, excess requests are either delayed or rejected. Both
/// cases are counted in the metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of connections from one IP address (`maxClientCnxns`). The server closes
    /// further connections immediately. A value of 0 means unlimited. The default is 60 with a
    /// zoo.cfg, and 0 for a local server without a zoo.cfg.
    pub connections_per_address: usize,
    /// The maximum total number of client connections (`maxCnxns`). Further connections are closed
    /// immediately. The default of 0 means unlimited.
    pub connections: usize,
    /// The maximum size of a request frame in bytes (`jute.maxbuffer`). The server closes a
    /// connection that sends a larger frame. Defaults to 1,048,575, which is one byte less than 1
    /// MiB.
    pub frame_bytes: usize,
    /// The maximum number of pending requests across all clients (`globalOutstandingLimit`). The
    /// server stops reading requests while the limit is reached. The default of 0 means unlimited.
    pub outstanding_requests: usize,
    /// The maximum size in bytes of the pending requests across all clients
    /// (`pinfold.outstandingBytes`). The server stops reading requests while the limit is exceeded.
    /// Defaults to 256 MiB.
    pub outstanding_bytes: usize,
    /// The maximum memory for the requests of all connections that have not been decoded yet, in
    /// bytes (`pinfold.partialRequestBytes`). Defaults to 256 MiB, and 0 means unlimited.
    pub partial_request_bytes: usize,
    /// The maximum size in bytes of one connection's pending requests and unsent responses
    /// (`pinfold.connectionBytes`). The server stops reading from the connection while the limit is
    /// exceeded. Defaults to 8 MiB.
    pub connection_bytes: usize,
    /// The maximum size of a client's unread responses and events, in bytes
    /// (`pinfold.unreadBytes`). The server disconnects a client that exceeds this limit. Defaults
    /// to 1 GiB.
    pub unread_bytes: usize,
    /// The maximum memory for the unread output of all connections, in bytes
    /// (`pinfold.totalUnreadBytes`). 0 means unlimited. The default of `None` means 1 GiB, or
    /// `unread_bytes` if that is higher.
    pub total_unread_bytes: Option<usize>,
    /// The time limit for a new connection to send its handshake (`nio.sessionlessCnxnTimeout`, in
    /// milliseconds). Defaults to 10 seconds.
    pub sessionless_timeout: Duration,
    /// The maximum number of watches per connection (`pinfold.watchesPerConnection`). A watch
    /// counts one extra time for every full 256 bytes of its path. A request that would exceed the
    /// limit fails with `QUOTA_EXCEEDED`. Defaults to 1,000,000, and 0 means unlimited.
    pub watches_per_connection: usize,
    /// The limit on the memory of all watches, in bytes (`pinfold.watchBytes`). 0 means unlimited,
    /// and the default of `None` derives the limit from the memory that the process may use.
    pub watch_bytes: Option<usize>,
    /// The limit on the memory of the data, in bytes (`pinfold.dataBytes`). 0 means unlimited, and
    /// the default of `None` derives the limit from the memory that the process may use.
    pub data_bytes: Option<usize>,
    /// Whether writes that exceed a hard quota are rejected (`enforceQuota`). Defaults to `false`
    /// with a zoo.cfg, as in ZooKeeper, and to `true` without one.
    pub enforce_quota: bool,
}

impl Default for Limits {
    /// Returns the limits for a server that only listens on the loopback interface.
    fn default() -> Limits {
        Limits {
            connections_per_address: 0,
            connections: 0,
            frame_bytes: DEFAULT_MAX_FRAME,
            outstanding_requests: 0,
            outstanding_bytes: 256 << 20,
            partial_request_bytes: 256 << 20,
            connection_bytes: 8 << 20,
            unread_bytes: 1 << 30,
            total_unread_bytes: None,
            sessionless_timeout: Duration::from_secs(10),
            watches_per_connection: 1_000_000,
            watch_bytes: None,
            data_bytes: None,
            enforce_quota: true,
        }
    }
}

impl Limits {
    /// Returns the limits for a server that other hosts can reach.
    pub(crate) fn exposed() -> Limits {
        Limits { connections_per_address: 60, ..Limits::default() }
    }

    /// Returns `total_unread_bytes`, or its default if it is not set.
    pub(super) fn total_unread(&self) -> usize {
        self.total_unread_bytes.unwrap_or(self.unread_bytes.max(DEFAULT_TOTAL_UNREAD))
    }

    /// Applies a limit setting. Returns `false` if the setting is not recognized.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if the value is invalid.
    pub(crate) fn set(&mut self, setting: &Setting) -> Result<bool, ServerError> {
        match setting.name() {
            "maxClientCnxns" => self.connections_per_address = setting.limit()?,
            "maxCnxns" => self.connections = setting.limit()?,
            "jute.maxbuffer" => {
                // Each request must fit in a single log record.
                let max = pinfold_storage::MAX_RECORD_DATA / 2;
                let requested = setting.bytes(usize::MAX)?;
                if requested > max {
                    let place = setting.place;
                    tracing::warn!(
                        "{place}: jute.maxbuffer is too large; using the maximum, {max}"
                    );
                }
                self.frame_bytes = requested.min(max);
            }
            "globalOutstandingLimit" => self.outstanding_requests = setting.limit()?,
            "pinfold.outstandingBytes" => self.outstanding_bytes = setting.bytes(usize::MAX)?,
            "pinfold.partialRequestBytes" => {
                self.partial_request_bytes = setting.bytes(usize::MAX)?;
            }
            "pinfold.connectionBytes" => self.connection_bytes = setting.bytes(usize::MAX)?,
            "pinfold.unreadBytes" => self.unread_bytes = setting.bytes(usize::MAX)?,
            "pinfold.totalUnreadBytes" => {
                self.total_unread_bytes = Some(setting.bytes(usize::MAX)?);
            }
            "nio.sessionlessCnxnTimeout" => {
                self.sessionless_timeout = Duration::from_millis(setting.positive()?.into());
            }
            "pinfold.watchesPerConnection" => self.watches_per_connection = setting.number()?,
            "pinfold.watchBytes" => self.watch_bytes = Some(setting.bytes(usize::MAX)?),
            "pinfold.dataBytes" => self.data_bytes = Some(setting.bytes(usize::MAX)?),
            "enforceQuota" => self.enforce_quota = setting.is_true(),
            _ => return Ok(false),
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use crate::config::Config;

    #[test]
    fn total_unread_limit_follows_a_raised_limit_per_connection() {
        let total = |text: &str| Config::parse(text, "zoo.cfg").unwrap().limits.total_unread();
        assert_eq!(total("pinfold.unreadBytes=1000"), 1 << 30);
        assert_eq!(total("pinfold.unreadBytes=2000000000"), 2_000_000_000);
        assert_eq!(total("pinfold.totalUnreadBytes=1000\npinfold.unreadBytes=2000000000"), 1000);
    }
}
