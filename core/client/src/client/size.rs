//! Measures operations, so that callers can split bulk work into requests that fit.

use pinfold_proto::Acl;

use crate::request::acl_size;
use crate::shared::default_acl::on_the_wire;
use crate::{Client, MultiOp};

impl Client {
    /// Returns the number of bytes that `op` adds to a multi of this client, including the chroot
    /// and the default ACL.
    ///
    /// A multi takes 17 bytes plus the sizes of its operations. It is rejected if the total exceeds
    /// [`crate::Options::max_request`].
    pub fn multi_op_size(&self, op: &MultiOp) -> usize {
        let config = &self.shared.config;
        let size = op.size(config.hosts.chroot.len());
        match op {
            MultiOp::Create { acl, .. } if Acl::is_client_default(acl) => {
                let inherited = self.inherited_acl();
                let default = inherited.as_deref().unwrap_or(&config.options.default_acl);
                size - acl_size(on_the_wire(acl).0) + acl_size(default)
            }
            _ => size,
        }
    }
}
