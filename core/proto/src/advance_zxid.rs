//! Pinfold's extension of `sync` with which a client moves the ensemble's zxid to the clock.

/// Follows a `sync` request. The response has no body. A server that does not know this extension
/// performs an ordinary `sync`.
pub const ADVANCE_ZXID: i32 = i32::from_be_bytes(*b"leap");
