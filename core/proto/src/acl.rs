//! Access control lists (ACLs).

use serde::{Deserialize, Serialize};

/// The scheme of [`Acl::client_default`]. No server accepts it.
const CLIENT_DEFAULT_SCHEME: &str = "default_acl";

/// Permission bits of an ACL entry. They can be combined with bitwise OR.
pub struct Perms;

impl Perms {
    /// Allows reading the znode's data and listing its children.
    pub const READ: i32 = 1;
    /// Allows setting the znode's data.
    pub const WRITE: i32 = 2;
    /// Allows creating children.
    pub const CREATE: i32 = 4;
    /// Allows deleting children.
    pub const DELETE: i32 = 8;
    /// Allows setting the znode's ACL.
    pub const ADMIN: i32 = 16;
    /// Allows all operations.
    pub const ALL: i32 = 31;
}

/// An identity within an authentication scheme.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Id {
    /// The authentication scheme: `world`, `auth`, `digest`, `ip`, `x509`, `sasl` or `super`.
    pub scheme: String,
    /// The identity, in the format that the scheme defines.
    pub id: String,
}

impl Id {
    /// Creates an identity in the given scheme.
    pub fn new(scheme: impl Into<String>, id: impl Into<String>) -> Id {
        Id { scheme: scheme.into(), id: id.into() }
    }
}

/// An ACL entry, which grants a set of permissions to an identity.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Acl {
    /// The granted permissions, as a bitwise OR of [`Perms`] values.
    pub perms: i32,
    /// The identity that the permissions are granted to.
    pub id: Id,
}

impl Acl {
    /// Creates an entry that grants `perms` to the given identity.
    pub fn new(perms: i32, scheme: impl Into<String>, id: impl Into<String>) -> Acl {
        Acl { perms, id: Id::new(scheme, id) }
    }

    /// Returns a placeholder that stands for the client's `default_acl` option.
    ///
    /// Pass it wherever a request takes an ACL, also inside a multi. It is never sent to a server.
    /// An ACL that combines it with other entries is invalid.
    pub fn client_default() -> Vec<Acl> {
        vec![Acl::new(0, CLIENT_DEFAULT_SCHEME, "")]
    }

    /// Returns `true` if `acl` is the placeholder that [`Acl::client_default`] returns.
    pub fn is_client_default(acl: &[Acl]) -> bool {
        matches!(acl, [Acl { perms: 0, id }] if id.scheme == CLIENT_DEFAULT_SCHEME)
    }

    /// Returns an ACL that grants all permissions to every client.
    pub fn open_unsafe() -> Vec<Acl> {
        vec![Acl::new(Perms::ALL, "world", "anyone")]
    }

    /// Returns an ACL that grants all permissions to the creator's authenticated identities.
    pub fn creator_all() -> Vec<Acl> {
        vec![Acl::new(Perms::ALL, "auth", "")]
    }

    /// Returns an ACL that grants read permission to every client.
    pub fn read_unsafe() -> Vec<Acl> {
        vec![Acl::new(Perms::READ, "world", "anyone")]
    }
}
