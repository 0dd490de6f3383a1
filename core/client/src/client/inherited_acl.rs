//! Lets a recipe choose the ACL of its znodes if the application has chosen none.

use std::sync::{Arc, RwLock};

use pinfold_proto::Acl;
use pinfold_system::internal::ignore_poison;

use crate::Client;

/// Returns `true` if the application has set the default ACL of `client`.
pub fn has_default_acl(client: &Client) -> bool {
    client.shared.config.options.has_default_acl
}

/// The ACL that replaces [`Acl::client_default`] in the requests of some handles of a client. While
/// it is unset, those handles use the client's default ACL.
#[derive(Debug, Default)]
pub struct InheritedAcl(RwLock<Option<Arc<[Acl]>>>);

impl InheritedAcl {
    /// Returns a handle to the session of `client` that uses this ACL. The handle's clones and the
    /// results of its [`Client::living`] use it too.
    pub fn attach(self: &Arc<Self>, client: &Client) -> Client {
        Client { inherited_acl: Some(self.clone()), ..client.clone() }
    }

    /// Returns the ACL, or `None` while it is unset.
    pub fn get(&self) -> Option<Arc<[Acl]>> {
        ignore_poison(self.0.read()).clone()
    }

    /// Sets the ACL for the requests that are submitted from now on.
    pub fn set(&self, acl: &[Acl]) {
        *ignore_poison(self.0.write()) = Some(Arc::from(acl));
    }
}

impl Client {
    /// Returns the ACL that this handle uses instead of the client's default ACL.
    pub(super) fn inherited_acl(&self) -> Option<Arc<[Acl]>> {
        self.inherited_acl.as_ref()?.get()
    }
}
