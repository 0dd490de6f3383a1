//! Decides who may call the console's API, and on which paths.
//!
//! These checks come before those of the znodes' ACLs, which every endpoint applies as well.

use hyper::StatusCode;
use pinfold_proto::{Id, Perms};
use pinfold_state::initial::SYSTEM;
use pinfold_state::{Node, StateMachine, acl};

use super::HttpError;
use crate::admin::access::{Access, AccessError, Caller};
use crate::shared::Shared;

/// The permissions that the console's writes can need. It never changes an ACL.
pub(super) const WRITE_PERMS: i32 = Perms::WRITE | Perms::CREATE | Perms::DELETE;

/// The data that an endpoint reveals or changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// Reads only znodes that the caller may read.
    Read,
    /// Changes only znodes that the caller may change.
    Write,
    /// Describes the server or its clients, which no ACL protects.
    Server,
}

/// The reason that a caller may use the console.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Administrator,
    /// Any other identity that the server knows, if `pinfold.consoleTeamLogin` is `true`. It is
    /// read-only if ACLs name it, but none of those entries allows a change.
    Team {
        is_read_only: bool,
    },
}

/// A caller that has been admitted to an endpoint.
#[derive(Clone, Debug)]
pub(super) struct ConsoleUser {
    /// The identities for ACL checks.
    pub(super) ids: Vec<Id>,
    pub(super) role: Role,
}

impl ConsoleUser {
    /// Checks that `caller` may use the endpoints of `scope`.
    pub(super) fn admit(
        shared: &Shared,
        caller: &Caller,
        scope: Scope,
    ) -> Result<ConsoleUser, AccessError> {
        let ids = caller.identities(shared);
        let Err(denial) = caller.authorize(Access::Full, shared) else {
            return Ok(ConsoleUser { ids, role: Role::Administrator });
        };
        if !shared.config.credentials.console_team_login {
            return Err(denial);
        }
        if !is_known(&shared.state(), &ids) {
            return Err(match denial {
                AccessError::MissingCredentials => AccessError::MissingLogin,
                _ => AccessError::UnknownUser,
            });
        }
        let granted = granted_by_name(&shared.state(), &ids);
        let is_read_only = granted.is_some_and(|perms| perms & WRITE_PERMS == 0);
        match scope {
            Scope::Server => Err(AccessError::AdministratorsOnly),
            Scope::Write if is_read_only => Err(AccessError::ReadOnlyUser),
            _ => Ok(ConsoleUser { ids, role: Role::Team { is_read_only } }),
        }
    }

    pub(super) fn is_team(&self) -> bool {
        matches!(self.role, Role::Team { .. })
    }

    /// Returns `true` if the user is a team from which `path` is hidden.
    ///
    /// A path that does not exist is hidden like its nearest ancestor that does. Otherwise, a team
    /// could count the jobs of another team by asking for one ID after the other. `/zookeeper` is
    /// always hidden, because it holds the members of the ensemble and the quotas of all teams.
    pub(super) fn is_hidden(&self, state: &StateMachine, path: &str) -> bool {
        if !self.is_team() {
            return false;
        }
        let nearest = nearest_existing(state, path);
        path.strip_prefix(SYSTEM).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
            || nearest.is_some_and(|node| !acl::allows(&node.acl, Perms::READ, &self.ids))
    }

    /// Rejects a request that names a hidden path.
    pub(super) fn check_path(&self, shared: &Shared, path: &str) -> Result<(), HttpError> {
        if self.is_hidden(&shared.state(), path) {
            Err((StatusCode::FORBIDDEN, format!("this user has no access to {path}")))
        } else {
            Ok(())
        }
    }
}

/// Returns the znode at `path`, or else its nearest ancestor that exists.
///
/// The search starts at the root, so that a path of many missing znodes costs only one lookup more.
pub(super) fn nearest_existing<'a>(state: &'a StateMachine, path: &str) -> Option<&'a Node> {
    // The first prefix is empty, which is an alias for the root.
    let prefixes = path.match_indices('/').map(|(end, _)| &path[..end]).chain([path]);
    state.node_at(path).or_else(|| prefixes.map_while(|prefix| state.node_at(prefix)).last())
}

/// Returns `true` if the server knows one of the identities.
///
/// The server has verified a SASL user or a certificate. The `digest` scheme, however, turns any
/// password into an identity. The only sign of a wrong password is that no ACL names the result.
fn is_known(state: &StateMachine, ids: &[Id]) -> bool {
    ids.iter().any(|id| match id.scheme.as_str() {
        "digest" => state.is_named_in_an_acl(id),
        scheme => matches!(scheme, "sasl" | "x509" | acl::SUPER_SCHEME),
    })
}

/// Returns all permissions that ACLs grant to the identities by name, or `None` if none names them.
fn granted_by_name(state: &StateMachine, ids: &[Id]) -> Option<i32> {
    ids.iter().filter_map(|id| state.permissions_by_name(id)).reduce(|all, perms| all | perms)
}
