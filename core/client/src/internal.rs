//! The exports that only Pinfold's own crates use. They can change with any release.

pub use crate::client::capabilities::has_capability;
pub use crate::client::heads::{HeadPage, read_head_page};
pub use crate::client::inherited_acl::{InheritedAcl, has_default_acl};
pub use pinfold_proto::internal::{HeadRange, TEMPORARY};
