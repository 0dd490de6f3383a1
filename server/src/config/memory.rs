//! Divides the memory that the process may use among the data, the watches and the buffers.

use crate::config::Limits;

/// The server-wide limits on memory, in bytes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct MemoryLimits {
    /// The limit on the data (`pinfold.dataBytes`), or 0 if there is none.
    pub(crate) data: usize,
    /// The limit on pending requests (`pinfold.outstandingBytes`).
    pub(crate) outstanding: usize,
    /// The limit on partly received requests (`pinfold.partialRequestBytes`).
    pub(crate) partial_requests: usize,
    /// The limit on unread output (`pinfold.totalUnreadBytes`).
    pub(crate) unread: usize,
    /// The limit on watches (`pinfold.watchBytes`), or 0 if there is none.
    pub(crate) watches: usize,
}

impl MemoryLimits {
    /// Returns the limits for a process that may use `cap` bytes. A limit that still has its
    /// default is lowered to its share of the cap.
    pub(crate) fn new(limits: &Limits, cap: Option<u64>) -> MemoryLimits {
        let share = |divisor| cap.and_then(|cap| usize::try_from(cap / divisor).ok());
        let fit = |value: usize, default, divisor| match share(divisor) {
            Some(share) if value == default => value.min(share),
            _ => value,
        };
        let defaults = Limits::default();
        MemoryLimits {
            // The reserves add more than half to the limit. A server can also hold two versions of
            // the data, while it writes a snapshot or installs the leader's.
            data: limits.data_bytes.or(share(4)).unwrap_or(0),
            // A pending write exists as a frame, as a log entry and as a message to each peer.
            outstanding: fit(limits.outstanding_bytes, defaults.outstanding_bytes, 64),
            partial_requests: fit(limits.partial_request_bytes, defaults.partial_request_bytes, 32),
            unread: fit(limits.total_unread(), defaults.total_unread(), 8),
            watches: limits.watch_bytes.or(share(8)).unwrap_or(0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    fn limits_in_mib(text: &str, cap_mib: Option<u64>) -> [usize; 5] {
        let config = Config::parse(text, "zoo.cfg").unwrap();
        let limits = MemoryLimits::new(&config.limits, cap_mib.map(|cap| cap << 20));
        let MemoryLimits { data, outstanding, partial_requests, unread, watches } = limits;
        [data, outstanding, partial_requests, unread, watches].map(|bytes| bytes >> 20)
    }

    #[test]
    fn defaults_follow_the_cap_and_settings_override_it() {
        assert_eq!(limits_in_mib("", Some(512)), [128, 8, 16, 64, 64]);
        assert_eq!(limits_in_mib("", Some(64 << 10)), [16 << 10, 256, 256, 1024, 8 << 10]);
        assert_eq!(limits_in_mib("", None), [0, 256, 256, 1024, 0]);
        let text = "pinfold.dataBytes=0\npinfold.outstandingBytes=104857600";
        assert_eq!(limits_in_mib(text, Some(512)), [0, 100, 16, 64, 64]);
    }
}
