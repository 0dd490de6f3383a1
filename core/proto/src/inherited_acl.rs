//! Pinfold's mark on a create that names no ACL, which lets the znode inherit that of its parent.
//!
//! A marked create still carries the open ACL. A server that does not know the mark ignores it.

/// Follows a single create. Inside a multi, it takes the place of the error code in the header of
/// the operation, which has no meaning in a request.
pub const INHERIT_ACL: i32 = i32::from_be_bytes(*b"heir");
