//! The endpoint with which the page checks a login.

use pinfold_proto::Id;
use pinfold_recipes::Place;
use pinfold_recipes::internal::inspect::Inspector;
use pinfold_state::acl;
use serde_json::{Value, json};

use super::CallerTree;
use super::permissions::{ConsoleUser, Role, WRITE_PERMS};
use crate::admin::commands::Query;
use crate::security::authentication;
use crate::shared::Shared;

/// Reports who the caller is and what the caller may do.
///
/// If the query has a `path`, a team's `may_write` applies to that znode or queue. The page only
/// uses it to disable buttons; each write is checked by itself.
pub(super) fn describe(shared: &Shared, query: &Query, user: &ConsoleUser) -> Value {
    let ids = &user.ids;
    let may_write = match user.role {
        Role::Administrator => true,
        Role::Team { is_read_only: false } => {
            query.get("path").is_none_or(|path| may_change(shared, path, ids))
        }
        Role::Team { is_read_only: true } => false,
    };
    json!({ "user": user_name(ids), "may_write": may_write, "is_team": user.is_team() })
}

/// Returns `true` if `ids` may change the znode at `path`, or the jobs of the queue there.
pub(super) fn may_change(shared: &Shared, path: &str, ids: &[Id]) -> bool {
    let tree = CallerTree { shared, ids };
    let jobs = Inspector::open(&tree, path).map(|queue| queue.parent_path(Place::Waiting));
    let state = shared.state();
    let paths = [path].into_iter().chain(jobs.as_deref().ok());
    paths
        .filter_map(|path| state.node_at(path))
        .any(|node| acl::allows(&node.acl, WRITE_PERMS, ids))
}

/// Returns the name under which the caller has authenticated, or else the caller's address.
pub(super) fn user_name(ids: &[Id]) -> String {
    let named = ids.iter().filter(|id| !id.id.is_empty()).min_by_key(|id| id.scheme == "ip");
    named.map(authentication::user_name).unwrap_or_default()
}
