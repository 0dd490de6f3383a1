//! The names by which a server tells a client what it offers beyond ZooKeeper's protocol.

/// Follows an `exists` request without a watch. The server then ignores the path, and replies with
/// an empty stat and a list of names. A server that does not know this extension ignores it.
pub const LIST_CAPABILITIES: i32 = i32::from_be_bytes(*b"able");

/// The server's data is deleted when it stops.
pub const TEMPORARY: &str = "temporary";
